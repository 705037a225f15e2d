//! Facts that the databases report: identity, versions, regions and replication.

pub mod certificates;
pub mod database;
pub mod locations;
pub mod restores;
pub mod versions;
pub mod regions;
pub mod layout_change;
pub mod placement_record;
pub mod sizes;
pub mod effects;
pub mod copies;
pub mod identity_record;
