//! Reads from the API server: lists, watches, events and permission checks.

mod version;
pub(crate) mod informer;
pub(crate) mod item;
pub(crate) mod listing;
pub(crate) mod observe;
pub(crate) mod reads;
pub(crate) mod diagnostics;
pub(crate) mod access_review;
pub(crate) mod watch;
