//! The executor of tsinfra, which runs the steps of a plan.
//!
//! The Rust items of this crate are internal. Any release may change or remove them.

pub mod apply;
pub mod permissions;
