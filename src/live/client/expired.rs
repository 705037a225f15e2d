//! Detects an expired client certificate. The API server rejects one with a plain 401, which does not show the cause.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use kube::Config;
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, UnixTime};
use webpki::{EndEntityCert, KeyUsage};

/// The error for a request that the server rejected, if its client certificate has expired.
#[derive(Debug, thiserror::Error)]
#[error(
    "the client certificate in the kubeconfig expired at {0}; get a new kubeconfig from the \
     Kubernetes administrator, or select different credentials with --kubeconfig or --context"
)]
pub(crate) struct ExpiredClientCertificate(jiff::Timestamp);

impl ExpiredClientCertificate {
    /// Returns the error if the client certificate in `config` has expired.
    pub(crate) fn find(config: &Config) -> Option<Self> {
        let pem = match &config.auth_info.client_certificate_data {
            Some(data) => STANDARD.decode(data).ok()?,
            None => std::fs::read(config.auth_info.client_certificate.as_ref()?).ok()?,
        };
        let der = CertificateDer::from_pem_slice(&pem).ok()?;
        let certificate = EndEntityCert::try_from(&der).ok()?;
        // webpki exposes the expiry time only in this error, and checks the time before it looks for an issuer.
        let usage = KeyUsage::client_auth();
        match certificate.verify_for_usage(&[], &[], &[], UnixTime::now(), usage, None, None) {
            Err(webpki::Error::CertExpired { not_after, .. }) => {
                jiff::Timestamp::from_second(not_after.as_secs().try_into().ok()?).ok().map(Self)
            }
            _ => None,
        }
    }
}
