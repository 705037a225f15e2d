//! Rules for the databases: identity, credentials, versions, settings and replicas.

pub mod setting_changes;
pub mod login;
pub mod clients;
pub mod certificates;
pub mod client_tls;
pub mod versions;
pub mod cluster_files;
pub mod colocation;
pub mod database_identity;
pub mod identity;
pub mod database;
pub mod database_consents;
pub mod database_pools;
pub mod pool_capacity;
pub mod fill_levels;
pub mod replica_space;
pub mod releases;
pub mod release_limits;
pub mod replication;
pub mod stuck_replicas;

pub mod backups;
pub mod drills;
pub mod durations;
pub mod backup_changes;
mod restore_capacity;
pub mod restore_rules;
pub mod running_backups;
pub mod setting_effects;
pub mod users;
