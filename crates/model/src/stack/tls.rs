//! The source of a cluster's TLS certificate.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum TlsSource {
    /// tsinfra issues the certificate, and adds these DNS names and IP addresses to the cluster's
    /// own names.
    Generated(BTreeSet<String>),
    /// The name of a Secret with `tls.crt`, `tls.key` and optionally `ca.crt`.
    Secret(String),
}

impl super::Cluster {
    /// Returns the name of the Secret in `tls.secret`.
    pub fn tls_secret(&self) -> Option<&str> {
        match &self.tls {
            Some(TlsSource::Secret(name)) => Some(name),
            _ => None,
        }
    }

    /// Returns the names in `tls.names`.
    pub fn tls_names(&self) -> Vec<&str> {
        match &self.tls {
            Some(TlsSource::Generated(names)) => names.iter().map(String::as_str).collect(),
            _ => Vec::new(),
        }
    }
}
