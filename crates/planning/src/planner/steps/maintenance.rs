//! The steps of `tsinfra stop`, `start` and `vacate`.

pub mod relocate;
pub mod resize;
pub mod start;
pub mod stop;
pub mod vacate;
