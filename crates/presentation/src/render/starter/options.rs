//! The choices from which a starter stack is generated.

use db_engine::cluster::EngineKind;
use tsinfra_model::observed::node_size::NodeSize;
use tsinfra_model::stack::Reclaim;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StarterOptions {
    pub name: String,
    /// The namespace, or `None` to use the stack's name.
    pub namespace: Option<String>,
    /// The kubeconfig context that the stack is pinned to.
    pub context: Option<String>,
    /// The stack's file name, for the example commands.
    pub file: String,
    pub engine: EngineKind,
    pub disks: VolumeSource,
    pub profile: StarterProfile,
    pub redundancy: Redundancy,
    pub layout: StarterLayout,
    /// The smallest of the nodes that get a member, if their sizes are known.
    pub node_size: Option<NodeSize>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StarterLayout {
    /// One pool stores the data and serves the clients.
    Mixed,
    /// A compute pool and a storage pool, which scale independently. Requires three nodes.
    Separate,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Redundancy {
    SingleNode,
    /// Enough members to survive the loss of one node.
    ThreeNodes,
}

impl Redundancy {
    /// Two nodes have no quorum after a failure. Without any node, the cluster is unknown.
    pub fn for_nodes(schedulable: usize) -> Self {
        if matches!(schedulable, 1 | 2) { Self::SingleNode } else { Self::ThreeNodes }
    }

    /// The number of nodes that the stack uses. Each node runs at most one member of a pool.
    pub fn members(self) -> usize {
        match self {
            Self::SingleNode => 1,
            Self::ThreeNodes => 3,
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StarterProfile {
    /// A disposable cluster: it has no deletion protection, and its CSI volumes are deleted with
    /// it.
    Throwaway,
    Protected,
    /// A protected cluster in three zones, with backups and unattended runs.
    Production,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum VolumeSource {
    /// Local directories on the named Kubernetes nodes. If too few nodes are named, placeholder
    /// names fill the gap.
    Local(Vec<String>),
    /// An existing StorageClass with its reclaim policy, or `None` to create one with a placeholder
    /// driver.
    Csi(Option<(String, Reclaim)>),
}
