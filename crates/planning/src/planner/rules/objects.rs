//! Rules for changing Kubernetes objects: ownership, admission, drift and consents.

pub mod immutable;
pub mod reasons;
pub mod refused;
pub mod admission;
pub mod changes;
pub mod adoption;
pub mod drift;
pub mod renamed;
pub mod consent;
pub mod network;
pub mod omissions;
pub mod takeover;
pub mod unmanaged;
pub mod warnings;
pub mod state_size;
pub mod copied;
pub mod forgotten_inputs;
pub mod pod_patch;
pub mod job_images;
