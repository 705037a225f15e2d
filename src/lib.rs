//! tsinfra: declarative infrastructure as code for time-series databases on Kubernetes.
//!
//! This crate has the two rooms that face the outside, ground first. All other rooms are in `tsinfra-core`.

pub use tsinfra_core::*;

pub mod live;
pub mod cli;
