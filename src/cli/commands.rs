//! The commands that contact a cluster or the sandbox, one file each.

pub(crate) mod apply;
pub(crate) mod backup;
pub(super) mod connect;
pub(crate) mod destroy;
pub(crate) mod eject;
pub(crate) mod graph;
pub(crate) mod import;
pub(crate) mod load;
pub(crate) mod maintenance;
pub(crate) mod ownership;
pub(crate) mod plan;
pub(crate) mod rehearse;
pub(crate) mod repair;
pub(crate) mod replace;
pub(crate) mod restart;
pub(crate) mod restore;
pub(super) mod sandbox;
pub(crate) mod status;
pub(crate) mod unlock;
pub(crate) mod unattended;
