//! The steps of `tsinfra stop`, `start` and `vacate`.

pub mod resize;
pub mod start;
pub mod stop;
