//! The loop of tsinfra that plans, gets approval, applies and plans again.
//!
//! The Rust items of this crate are internal. Any release may change or remove them.

pub mod reconcile;
