//! Steps that bootstrap a cluster and add members to it.

pub mod partial_join;
pub mod join;
pub mod admit_members;
pub mod bootstrap_cluster;
