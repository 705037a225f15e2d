//! TDengine's workload and protocol, tested against recordings of a real cluster.

mod password;
mod durability;
mod globals;
mod removal;
mod lifecycle;
mod lost;
mod moments;
mod moves;
mod options;
mod due_changes;
mod rest;
mod streams;
mod topology;
mod vgroups;
mod workload;
