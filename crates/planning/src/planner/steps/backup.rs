//! The steps of backups, restores and drills.

pub mod chain;
pub mod create;
pub mod client_access;
pub mod restore;
pub mod commands;
pub mod safeguard;
pub mod wipe_scratch;
