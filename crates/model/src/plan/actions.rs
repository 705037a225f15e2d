//! The precondition checks and patches for the actions of plan steps, shared by the real and the simulated Kubernetes backend.

pub mod takeover;
pub mod update;
pub mod expansion;
pub mod job;
pub mod labels;
pub mod scale;
pub mod volume;
