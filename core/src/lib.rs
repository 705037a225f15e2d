//! The parts of tsinfra that need no network or terminal: stacks, plans and the executor.
//!
//! The Rust items of this crate are internal. Any release may change or remove them.
//!
//! A module may import only the modules declared before it in `lib.rs`. A test enforces this order.

pub mod k8s;
pub mod names;
pub mod wording;
pub mod sealed;
pub mod stack;
pub mod inventory;
pub mod observed;
pub mod lock;
pub mod backup;
pub mod plan;
pub mod world;
pub mod desired;
pub mod planner;
pub mod survey;
pub mod apply;
pub mod permissions;
pub mod advice;
pub mod reconcile;
pub mod render;
