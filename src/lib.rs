//! tsinfra: declarative infrastructure as code for time-series databases on Kubernetes.
//!
//! This library exists for the `tsinfra` binary and its tests. Its Rust items are internal and
//! carry no compatibility promise: any release may change or remove them.
//!
//! The crate connects the other crates with each other and with the outside, and re-exports their
//! modules.

pub use tsinfra_execution::*;
pub use tsinfra_language as language;
pub use tsinfra_model::*;
pub use tsinfra_planning::*;
pub use tsinfra_presentation::*;
pub use tsinfra_reconcile::*;
pub use tsinfra_sim::*;

pub mod import;
pub mod live;
pub mod cli;
