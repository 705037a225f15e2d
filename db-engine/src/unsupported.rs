//! The error for a request that a database cannot carry out.

/// Why a database cannot do what was requested, and the fix.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Unsupported {
    /// Why the request is unsupported, as a clause for an error message.
    pub reason: String,
    pub help: String,
    /// True if the fix is to add a storage member.
    pub needs_member: bool,
}

impl Unsupported {
    pub fn new(reason: impl Into<String>, help: impl Into<String>) -> Self {
        Self { reason: reason.into(), help: help.into(), needs_member: false }
    }
}
