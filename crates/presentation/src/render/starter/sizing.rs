//! Sizes the pools of a starter stack, so that one member of each pool fits on each node.

use db_engine::cluster::Role;
use db_engine::drivers::driver;
use tsinfra_model::observed::node_size::NodeSize;
use tsinfra_model::stack::quantity::Quantity;
use tsinfra_model::wording::bytes;

use super::options::{Redundancy, StarterLayout, StarterOptions};

const MIB: u64 = 1 << 20;
const GIB: u64 = 1 << 30;

/// The CPU limit of a member, and its request on a node with enough CPUs.
const CPU_MILLI: u64 = 2000;
const CPU_REQUEST_MIN_MILLI: u64 = 100;
const CONTROL_MEMORY: u64 = 2 * GIB;
const COMPUTE_MEMORY: u64 = 4 * GIB;
const DATA_MEMORY: u64 = 8 * GIB;
const MEMORY_STEP: u64 = 256 * MIB;

/// Clients keep an endpoint while one of two compute members restarts.
const COMPUTE_MEMBERS: usize = 2;

/// The part of a node that is left for system pods and backup Jobs. A single node also runs the
/// pods of the control plane.
const RESERVE: NodeSize = NodeSize { cpu_milli: 1000, memory_bytes: GIB };

/// The node that `--nodes 1` assumes without a cluster: 2 CPUs and 4 GiB, less what the operating
/// system keeps.
const SMALL_NODE: NodeSize = NodeSize { cpu_milli: 2000, memory_bytes: 3584 * MIB };

pub(super) struct StarterPool {
    pub(super) name: &'static str,
    pub(super) role: Role,
    pub(super) members: usize,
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

/// A pool before it is sized for the nodes.
struct PoolShape {
    name: &'static str,
    role: Role,
    /// Each pool has its own tier, so that no member can bind a local volume of another pool.
    tier: &'static str,
    /// The pool's share of a node's memory, relative to the other pools.
    memory_weight: u64,
    max_memory_bytes: u64,
}

const CONTROL: PoolShape = PoolShape {
    name: "config",
    role: Role::Control,
    tier: "meta",
    memory_weight: 1,
    max_memory_bytes: CONTROL_MEMORY,
};
const COMPUTE: PoolShape = PoolShape {
    name: "query",
    role: Role::Compute,
    tier: "query",
    memory_weight: 1,
    max_memory_bytes: COMPUTE_MEMORY,
};
const MIXED: PoolShape = PoolShape {
    name: "data",
    role: Role::Mixed,
    tier: "data",
    memory_weight: 2,
    max_memory_bytes: DATA_MEMORY,
};
const STORAGE: PoolShape = PoolShape { role: Role::Storage, ..MIXED };
const SEED: PoolShape = PoolShape { name: "seed", tier: "seed", ..MIXED };

fn shapes(starter: &StarterOptions) -> &'static [PoolShape] {
    let engine = driver(starter.engine).info();
    let has_control_role = engine.roles.iter().any(|info| info.role == Role::Control);
    let needs_control_pool = has_control_role && engine.voters_count().is_none();

    match starter.layout {
        StarterLayout::Mixed if needs_control_pool => &[CONTROL, MIXED],
        StarterLayout::Mixed => &[MIXED],
        StarterLayout::Separate if has_control_role => &[CONTROL, COMPUTE, STORAGE],
        // Only a control pool or a mixed pool can bootstrap a cluster.
        StarterLayout::Separate => &[COMPUTE, SEED, STORAGE],
    }
}

pub(super) fn pools(starter: &StarterOptions) -> Vec<StarterPool> {
    let shapes = shapes(starter);
    let node = node_size(starter);
    let cpu_request_milli = node.map_or(CPU_MILLI, |node| {
        cpu_request(node.cpu_milli.saturating_sub(RESERVE.cpu_milli) / shapes.len() as u64)
    });

    // Each pool gets its share of the memory that the pools before it have left.
    let mut free_memory =
        node.map_or(u64::MAX, |node| node.memory_bytes.saturating_sub(RESERVE.memory_bytes));
    let mut remaining_weight: u64 = shapes.iter().map(|shape| shape.memory_weight).sum();
    let mut pools = Vec::new();
    for shape in shapes {
        let share = free_memory / remaining_weight * shape.memory_weight;
        let min_memory_bytes = driver(starter.engine).min_memory_bytes(shape.role);
        let memory_bytes =
            (share / MEMORY_STEP * MEMORY_STEP).clamp(min_memory_bytes, shape.max_memory_bytes);
        free_memory = free_memory.saturating_sub(memory_bytes);
        remaining_weight -= shape.memory_weight;

        pools.push(StarterPool {
            name: shape.name,
            role: shape.role,
            members: members(shape.role, starter.redundancy),
            tier: shape.tier,
            volume_size: volume_size(shape.role, starter.redundancy),
            cpu_request_milli,
            memory_bytes,
        });
    }
    pools
}

fn members(role: Role, redundancy: Redundancy) -> usize {
    if role == Role::Compute { COMPUTE_MEMBERS } else { redundancy.members() }
}

fn volume_size(role: Role, redundancy: Redundancy) -> &'static str {
    match redundancy {
        // The default disk types of Alibaba Cloud start at 20 GiB.
        _ if !role.stores_data() => "20Gi",
        Redundancy::SingleNode => "20Gi",
        Redundancy::ThreeNodes => "100Gi",
    }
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
    let node_gib = match starter.layout {
        StarterLayout::Mixed => 4,
        StarterLayout::Separate => 8,
    };
    (needed + RESERVE.memory_bytes > available).then(|| {
        format!(
            "Warning: the members need {} of memory on each node, but a node has only {} for all \
             of its pods. The pods may stay Pending. Use nodes with at least {node_gib} GiB.",
            bytes(needed),
            bytes(available)
        )
    })
}
