//! The database-specific logic of tsinfra, as pure functions without Kubernetes types, I/O or
//! clocks.
//!
//! The Rust items of this crate are internal. Any release may change or remove them.
//!
//! Each module may import only the modules that are listed before it.

pub mod wording;
pub mod unsupported;
pub mod cluster;
pub mod secret;
pub mod statement;
pub mod workload;
pub mod placement;
pub mod topology;
pub mod replication;
pub mod database_change;
pub mod backup;
pub mod users;
pub mod engine;
pub mod removal;
pub mod rows;
pub mod census;
pub mod process;
mod admission;
pub mod iotdb;
pub mod tdengine;
pub mod kaiwudb;
pub mod drivers;
pub mod simulated;
