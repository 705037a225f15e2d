//! Steps that send statements to a database or repair it.

pub mod unblock_database;
pub mod around_removal;
pub mod change_database;
pub mod change_users;
pub mod prepare_upgrade;
pub mod initial_password;
pub mod clear_stall;
pub mod set_online;
mod rebuild_replicas;
pub mod repair_replicas;
