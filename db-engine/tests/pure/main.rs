//! The `db-engine` tests that need no cluster, in one binary.

#![allow(clippy::unwrap_used, reason = "a panic fails the test")]

mod backup;
mod closer;
mod comparison;
mod config;
mod databases;
mod downgrade;
mod estimate;
mod evacuate;
mod extremes;
mod few_targets;
mod fill;
mod memory;
mod forecast;
mod golden;
mod followers;
mod golden_file;
mod replica_map;
mod kaiwudb;
mod kaiwudb_backup;
mod dialects;
mod leaders;
mod load;
mod removal;
mod lost;
mod migrate;
mod recorded;
mod releases;
mod repair_files;
mod replication;
mod rest;
mod rounds;
mod idle;
mod info;
mod interrupted_join;
mod separate;
mod sim;
mod simulated;
mod split;
mod tdengine;
mod tdengine_backup;
mod tdengine_sim;
mod topology;
mod zero_weight;
mod why;
