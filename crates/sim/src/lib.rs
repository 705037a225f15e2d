//! The sandbox, a simulated Kubernetes cluster, and rehearsals, which inject faults into sandbox
//! runs.
//!
//! The Rust items of this crate are internal. Any release may change or remove them.

pub mod sandbox;
pub mod rehearsal;
