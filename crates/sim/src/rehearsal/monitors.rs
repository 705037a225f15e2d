//! The monitors that detect violations of the safety rules.

pub(crate) mod actor_monitor;
pub(crate) mod queries;
pub mod rules;
