//! Steps that delete objects and data.

pub mod remove;
pub mod purge_volume;
pub mod purge_data;
pub mod delete_storage;
pub mod delete_objects;
