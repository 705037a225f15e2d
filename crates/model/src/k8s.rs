//! Kubernetes objects as plain data: kinds, keys, typed views and field ownership.

pub mod version;
pub mod rbac;
pub mod kinds;
pub mod object;
pub mod fields;
pub mod views;
pub mod traffic;
pub mod scheduling;
pub mod patch;
pub mod pod_patch;
pub mod job;
