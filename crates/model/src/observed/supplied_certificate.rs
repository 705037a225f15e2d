//! The public facts about the certificate in a user's Secret. The Secret itself is never part of an observation.

use jiff::Timestamp;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SuppliedCertificate {
    /// The SHA-256 fingerprint of the server certificate, in hex.
    pub fingerprint: String,
    pub valid_from: Timestamp,
    pub expiry: Timestamp,
}
