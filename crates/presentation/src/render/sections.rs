//! The sections of a plan's text.

pub mod drift;
pub(crate) mod impact;
pub(crate) mod layout;
pub mod leaders;
pub mod region_impact;
pub(crate) mod stages;
pub(crate) mod step_groups;
pub mod steps;
pub mod values;
