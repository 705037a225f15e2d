//! The simulated API server, and its errors.

pub(crate) mod selectors;
pub(crate) mod defaults;
pub(crate) mod validation;
pub(crate) mod services;
pub(crate) mod requests;

use std::fmt::Display;

use tsinfra_model::k8s::object::ObjectKey;
use tsinfra_model::world::{Preview, WriteError};

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum SimApiError {
    /// The object has changed, or unexpectedly exists or does not exist.
    #[error("{0}")]
    Stale(String),
    #[error("namespaces \"{0}\" not found")]
    NoNamespace(String),
    /// A server-side apply conflicts with fields that other field managers own. Lists each manager
    /// and field path.
    #[error("{}", conflict_message(.0, .1))]
    Conflict(ObjectKey, Vec<(String, String)>),
    /// The API server or a database rejected the request.
    #[error("{0}")]
    Invalid(String),
    /// A database did not respond.
    #[error("{0}")]
    NoResponse(String),
}

impl SimApiError {
    /// Creates the error for a failed precondition.
    pub(crate) fn stale(reason: impl Display) -> Self {
        Self::Stale(reason.to_string())
    }
}

impl From<SimApiError> for WriteError {
    fn from(error: SimApiError) -> Self {
        match error {
            SimApiError::Stale(message) => Self::Stale(message),
            SimApiError::NoResponse(message) => Self::Unknown(message),
            SimApiError::NoNamespace(_) | SimApiError::Conflict(..) | SimApiError::Invalid(_) => {
                Self::Denied(error.to_string())
            }
        }
    }
}

impl From<SimApiError> for Preview {
    fn from(error: SimApiError) -> Self {
        match error {
            SimApiError::Stale(message) => Self::Stale(message),
            SimApiError::Invalid(message) => Self::Rejected(message),
            SimApiError::NoNamespace(name) => {
                Self::Unchecked(format!("namespace `{name}` does not exist yet"))
            }
            SimApiError::NoResponse(message) => Self::Unchecked(message),
            SimApiError::Conflict(_, fields) => Self::Conflict(fields),
        }
    }
}

/// Formats server-side apply conflicts as the API server does.
fn conflict_message(key: &ObjectKey, fields: &[(String, String)]) -> String {
    let api = key.kind.api_version();
    if let [(manager, path)] = fields {
        return format!(
            "Apply failed with 1 conflict: conflict with \"{manager}\" using {api}: {path}"
        );
    }
    let mut text = format!("Apply failed with {} conflicts:", fields.len());
    let mut last = None;
    for (manager, path) in fields {
        if last != Some(manager) {
            text.push_str(&format!(" conflicts with \"{manager}\" using {api}:"));
            last = Some(manager);
        }
        text.push_str(&format!("\n- {path}"));
    }
    text
}
