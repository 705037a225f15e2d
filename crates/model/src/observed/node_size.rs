//! The allocatable resources of a Node.

use super::LiveObject;
use crate::stack::quantity::Quantity;

/// The CPU and memory that all pods of a node can request together.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct NodeSize {
    pub cpu_milli: u64,
    pub memory_bytes: u64,
}

impl NodeSize {
    pub fn of(node: &LiveObject) -> Option<Self> {
        let cpu: Quantity = node.as_node().allocatable_cpu()?.parse().ok()?;
        let memory: Quantity = node.as_node().allocatable_memory()?.parse().ok()?;
        Some(Self { cpu_milli: cpu.milli(), memory_bytes: memory.bytes() })
    }

    /// Returns the size that fits into each of the nodes.
    pub fn smallest(nodes: impl Iterator<Item = Self>) -> Option<Self> {
        nodes.reduce(|one, other| Self {
            cpu_milli: one.cpu_milli.min(other.cpu_milli),
            memory_bytes: one.memory_bytes.min(other.memory_bytes),
        })
    }
}
