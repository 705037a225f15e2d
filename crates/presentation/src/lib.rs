//! The output of tsinfra: plans, status reports and advice.
//!
//! The Rust items of this crate are internal. Any release may change or remove them.

pub mod advice;
pub mod render;
