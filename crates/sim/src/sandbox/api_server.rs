//! The simulated API server.

pub(crate) mod selectors;
pub(crate) mod errors;
pub(crate) mod defaults;
pub(crate) mod validation;
pub(crate) mod services;
pub(crate) mod requests;
