//! The planner of tsinfra: desired objects, rules and steps.
//!
//! The Rust items of this crate are internal. Any release may change or remove them.

pub mod desired;
pub mod model;
pub mod planner;
pub mod survey;
pub mod health;
pub mod advice;
