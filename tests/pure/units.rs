//! Unit tests of the crates in `crates/`. Inside those crates, they would make Cargo compile each crate twice.

mod invocation;
mod k8s;
mod leaders;
mod observed;
mod render;
mod backup_batches;
mod backup_choice;
mod backup_databases;
mod backup_jobs;
mod backup_slices;
mod backup_transfers;
mod manifests;
mod retention;
mod records;
mod redundancy;
mod sample;
mod schedules;
mod spread;
mod stack;
mod state;
mod typed_values;
