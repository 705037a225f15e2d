//! Formats plans, progress, status and graphs for users and scripts. The functions return text and
//! do no I/O.

pub mod keys;
pub mod explain;
pub mod sections;
pub mod backups;
pub mod clients;
pub mod events;
pub mod graph;
pub mod html;
pub mod json;
pub mod manifests;
pub mod monitoring;
pub mod outcome;
pub mod paint;
pub mod plan;
pub mod progress;
pub mod roles;
pub mod stack;
pub mod starter;
mod replication;
pub mod status;
pub mod text;
