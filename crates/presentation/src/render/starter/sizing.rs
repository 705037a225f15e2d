//! Sizes the pools of a starter stack, so that one member of each pool fits on each node.

use db_engine::cluster::Role;
use db_engine::drivers::driver;
use tsinfra_model::observed::node_size::NodeSize;
use tsinfra_model::stack::quantity::Quantity;
use tsinfra_model::wording::bytes;

use super::options::{Redundancy, StarterOptions};

const MIB: u64 = 1 << 20;
const GIB: u64 = 1 << 30;

/// The CPU limit of a member, and its request on a node with enough CPUs.
const CPU_MILLI: u64 = 2000;
const CPU_REQUEST_MIN_MILLI: u64 = 100;
const CONTROL_MEMORY: u64 = 2 * GIB;
const DATA_MEMORY: u64 = 8 * GIB;
const MEMORY_STEP: u64 = 256 * MIB;

/// The part of a node that is left for system pods and backup Jobs. A single node also runs the
/// pods of the control plane.
const RESERVE: NodeSize = NodeSize { cpu_milli: 1000, memory_bytes: GIB };

/// The node that `--nodes 1` assumes without a cluster: 2 CPUs and 4 GiB, less what the operating
/// system keeps.
const SMALL_NODE: NodeSize = NodeSize { cpu_milli: 2000, memory_bytes: 3584 * MIB };

pub(super) struct StarterPool {
    pub(super) name: &'static str,
    pub(super) role: Role,
    pub(super) tier: &'static str,
    pub(super) volume_size: &'static str,
    cpu_request_milli: u64,
    memory_bytes: u64,
}

impl StarterPool {
    /// Returns the value of the pool's `resources` key.
    pub(super) fn resources(&self) -> String {
        let cpu = CPU_MILLI / 1000;
        let memory = Quantity::from_bytes(self.memory_bytes);
        let limits = format!("{{ cpu = \"{cpu}\", memory = \"{memory}\" }}");
        if self.cpu_request_milli == CPU_MILLI {
            return limits;
        }
        format!("{{ requests = {{ cpu = \"{}m\" }}, limits = {limits} }}", self.cpu_request_milli)
    }
}

fn node_size(starter: &StarterOptions) -> Option<NodeSize> {
    starter.node_size.or((starter.redundancy == Redundancy::SingleNode).then_some(SMALL_NODE))
}

pub(super) fn pools(starter: &StarterOptions) -> Vec<StarterPool> {
    let engine = driver(starter.engine);
    let has_control_pool = engine.info().voters_count().is_none()
        && engine.info().roles.iter().any(|info| info.role == Role::Control);
    let node = node_size(starter);
    let cpu_request_milli = node.map_or(CPU_MILLI, |node| {
        let free = node.cpu_milli.saturating_sub(RESERVE.cpu_milli);
        cpu_request(free / if has_control_pool { 2 } else { 1 })
    });
    let mut free_memory =
        node.map_or(u64::MAX, |node| node.memory_bytes.saturating_sub(RESERVE.memory_bytes));
    let fit = |role: Role, available: u64, wanted: u64| {
        (available / MEMORY_STEP * MEMORY_STEP).clamp(engine.min_memory_bytes(role), wanted)
    };
    let mut pools = Vec::new();
    // Control members need little space, so they get their own tier and cannot take a data volume.
    if has_control_pool {
        let memory_bytes = fit(Role::Control, free_memory / 3, CONTROL_MEMORY);
        free_memory = free_memory.saturating_sub(memory_bytes);
        pools.push(StarterPool {
            name: "config",
            role: Role::Control,
            tier: "meta",
            volume_size: "10Gi",
            cpu_request_milli,
            memory_bytes,
        });
    }
    pools.push(StarterPool {
        name: "data",
        role: Role::Mixed,
        tier: "data",
        volume_size: match starter.redundancy {
            Redundancy::SingleNode => "20Gi",
            Redundancy::ThreeNodes => "100Gi",
        },
        cpu_request_milli,
        memory_bytes: fit(Role::Mixed, free_memory, DATA_MEMORY),
    });
    pools
}

/// On a small node, a member requests half of its share, so that an application still fits.
fn cpu_request(share_milli: u64) -> u64 {
    if share_milli >= CPU_MILLI {
        return CPU_MILLI;
    }
    let half = share_milli / 2;
    (half - half % 50).max(CPU_REQUEST_MIN_MILLI)
}

/// Returns a warning if even the smallest members leave too little memory on a node.
pub(super) fn shortage(starter: &StarterOptions) -> Option<String> {
    let available = node_size(starter)?.memory_bytes;
    let needed: u64 = pools(starter).iter().map(|pool| pool.memory_bytes).sum();
    (needed + RESERVE.memory_bytes > available).then(|| {
        format!(
            "Warning: the members need {} of memory on each node, but a node has only {} for all \
             of its pods. The pods may stay Pending. Use nodes with at least 4 GiB.",
            bytes(needed),
            bytes(available)
        )
    })
}
