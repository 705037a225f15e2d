//! Facts about Kubernetes objects: their owners, their differences from the stack, and the nodes.

pub mod ownership;
pub mod foreign;
pub mod field_managers;
pub mod recreation;
pub mod differences;
pub mod nodes;
pub mod parts;
pub mod scope;
