//! The simulated controllers, scheduler and kubelets.

pub(crate) mod idle;
pub(crate) mod stateful_sets;
pub(crate) mod budgets;
pub(crate) mod volumes;
pub(crate) mod occupancy;
pub(crate) mod scheduler;
pub(crate) mod jobs;
pub(crate) mod nodes;
pub(crate) mod ticks;
mod resizer;
