//! The RBAC permissions that a plan requires, which are checked before an apply.

pub mod missing;
pub mod required;
