//! Builds the steps of a plan and their dependencies.

pub mod backup;
pub mod repairs;
pub mod stuck_runs;
pub mod waits;
pub mod stateful_set;
pub mod provision;
pub mod restart;
pub mod databases;
pub mod teardown;
pub mod storage;
pub mod rebalance;
pub mod scale_in;
pub mod replace;
pub mod ownership;
pub mod pool;
pub mod maintenance;
pub mod patch_objects;
