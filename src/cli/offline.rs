//! The commands that contact no cluster, one file each.

pub(crate) mod completions;
pub(crate) mod docs;
pub(crate) mod explain;
pub(crate) mod format;
pub(crate) mod images;
pub(crate) mod init;
pub(crate) mod monitoring;
pub(crate) mod rbac;
pub(crate) mod schema;
pub(crate) mod show;
pub(crate) mod validate;
pub(crate) mod version;
