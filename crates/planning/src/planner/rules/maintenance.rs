//! Rules for `tsinfra stop`, `start` and `vacate`, and for plans of a stack that has a stopped
//! cluster.

pub mod shutdown;
pub mod stopped_clusters;
pub mod vacating;

pub mod relocation;
