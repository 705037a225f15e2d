//! The output of tsinfra: plans, progress and status reports.
//!
//! The Rust items of this crate are internal. Any release may change or remove them.

pub mod render;
