//! The faults of a trial, and their injection into the sandbox.

pub mod fault;
pub mod schedule;
pub(crate) mod write_request;
pub mod faulty;
pub(crate) mod fault_injection;
