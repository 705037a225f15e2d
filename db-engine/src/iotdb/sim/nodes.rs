//! The node list of a simulated cluster, indexed so that an event on one node needs no scan of all
//! nodes.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Deref;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::member::{IotdbNode, MemberKind};
use crate::iotdb::releases;
use crate::iotdb::sim::IotdbSim;

/// The nodes, keyed by ID. Addresses are unique.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "BTreeMap<i64, IotdbNode>", into = "BTreeMap<i64, IotdbNode>")]
pub(super) struct IotdbNodes(Arc<NodeIndex>);

#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct NodeIndex {
    by_id: BTreeMap<i64, IotdbNode>,
    by_address: BTreeMap<String, i64>,
    config_nodes: BTreeSet<i64>,
    waiting: BTreeSet<i64>,
    departing: BTreeSet<i64>,
}

impl IotdbNodes {
    pub(super) fn insert(&mut self, id: i64, node: IotdbNode) {
        let all = Arc::make_mut(&mut self.0);
        all.by_address.insert(node.address.clone(), id);
        all.config_nodes.extend((node.kind == MemberKind::ConfigNode).then_some(id));
        all.waiting.extend(node.is_waiting.then_some(id));
        all.departing.extend(node.removal_started_ms.map(|_| id));
        all.by_id.insert(id, node);
    }

    pub(super) fn remove(&mut self, id: i64) -> Option<IotdbNode> {
        let all = Arc::make_mut(&mut self.0);
        let node = all.by_id.remove(&id)?;
        all.by_address.remove(&node.address);
        for ids in [&mut all.config_nodes, &mut all.waiting, &mut all.departing] {
            ids.remove(&id);
        }
        Some(node)
    }

    pub(super) fn update(
        &mut self,
        ids: impl IntoIterator<Item = i64>,
        change: impl Fn(&mut IotdbNode),
    ) {
        for id in ids {
            if let Some(mut node) = self.remove(id) {
                change(&mut node);
                self.insert(id, node);
            }
        }
    }

    pub(super) fn find_by_address(&self, address: &str) -> Option<(i64, &IotdbNode)> {
        self.entry(self.0.by_address.get(address)?)
    }

    pub(super) fn config_nodes(&self) -> impl Iterator<Item = (i64, &IotdbNode)> {
        self.0.config_nodes.iter().filter_map(|id| self.entry(id))
    }

    pub(super) fn departing(&self) -> impl Iterator<Item = (i64, &IotdbNode)> {
        self.0.departing.iter().filter_map(|id| self.entry(id))
    }

    /// Returns the IDs of the nodes that are waiting for a ConfigNode leader.
    pub(super) fn waiting(&self) -> BTreeSet<i64> {
        self.0.waiting.clone()
    }

    fn entry(&self, id: &i64) -> Option<(i64, &IotdbNode)> {
        Some((*id, self.get(id)?))
    }
}

impl Deref for IotdbNodes {
    type Target = BTreeMap<i64, IotdbNode>;

    fn deref(&self) -> &Self::Target {
        &self.0.by_id
    }
}

impl From<BTreeMap<i64, IotdbNode>> for IotdbNodes {
    fn from(by_id: BTreeMap<i64, IotdbNode>) -> Self {
        let mut nodes = Self::default();
        by_id.into_iter().for_each(|(id, node)| nodes.insert(id, node));
        nodes
    }
}

impl From<IotdbNodes> for BTreeMap<i64, IotdbNode> {
    fn from(nodes: IotdbNodes) -> Self {
        Arc::unwrap_or_clone(nodes.0).by_id
    }
}

/// The nodes run different releases during an upgrade.
impl IotdbSim {
    pub(super) fn version_of<'a>(&'a self, node: Option<&'a IotdbNode>) -> &'a str {
        let version = node.map(|node| &node.version).filter(|version| !version.is_empty());
        version.unwrap_or(&self.bootstrap.version)
    }

    pub(super) fn version_at(&self, address: &str) -> &str {
        self.version_of(self.nodes.find_by_address(address).map(|(_, node)| node))
    }

    pub(super) fn leader_version(&self, now_ms: u64) -> &str {
        self.version_of(self.leader(now_ms).and_then(|id| self.nodes.get(&id)))
    }

    /// Whether a DataNode of this release can read the ConfigNode leader's list of databases
    /// (recorded with 2.0.10 and 2.0.12).
    pub(super) fn can_list_databases(&self, version: &str, now_ms: u64) -> bool {
        let has_counts = |version| releases::for_version(version).lists_min_group_counts;
        !has_counts(version) || has_counts(self.leader_version(now_ms))
    }
}
