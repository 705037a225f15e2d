//! Steps that move or split regions when a cluster's members change.

pub mod await_rebalance;
pub mod move_regions;
pub mod clear_compute_pools;
pub mod separate_replicas;
pub mod split_regions;
pub mod raise_group_counts;
pub mod redistribute;
pub mod temporary_settings;
