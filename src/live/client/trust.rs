//! Verifies the API server's certificate. It must be signed by a CA in the kubeconfig, or be listed
//! there itself.
//!
//! Gateways often have a self-signed CA certificate, and users often list a server's certificate
//! instead of its CA. kubectl accepts both, because Go treats a certificate in the pool as a
//! complete chain (`crypto/x509`, `Certificate.Verify`: `opts.Roots.contains(c)`). webpki requires
//! a separate CA.

use std::sync::Arc;

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{VerifierBuilderError, WebPkiServerVerifier, verify_server_name};
use rustls::crypto::CryptoProvider;
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::{DigitallySignedStruct, Error, RootCertStore, SignatureScheme};
use webpki::{EndEntityCert, KeyUsage};

#[derive(Debug)]
pub(crate) struct KubeconfigVerifier {
    listed: Vec<CertificateDer<'static>>,
    webpki_verifier: Arc<WebPkiServerVerifier>,
}

impl KubeconfigVerifier {
    /// Creates a verifier that trusts `listed`. As in kubectl, invalid certificates are ignored if
    /// at least one is valid.
    pub(crate) fn new(
        listed: Vec<CertificateDer<'static>>,
        provider: &Arc<CryptoProvider>,
    ) -> Result<Self, VerifierBuilderError> {
        let mut roots = RootCertStore::empty();
        roots.add_parsable_certificates(listed.iter().cloned());
        let roots = Arc::new(roots);
        let signed = WebPkiServerVerifier::builder_with_provider(roots, Arc::clone(provider));
        Ok(Self { listed, webpki_verifier: signed.build()? })
    }
}

impl ServerCertVerifier for KubeconfigVerifier {
    fn verify_server_cert(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let signed =
            self.webpki_verifier.verify_server_cert(certificate, intermediates, name, ocsp, now);
        let is_listed = || self.listed.iter().any(|listed| listed.as_ref() == certificate.as_ref());
        if signed.is_err() && is_listed() && is_valid(certificate, now) {
            verify_server_name(&ParsedCertificate::try_from(certificate)?, name)?;
            return Ok(ServerCertVerified::assertion());
        }
        signed
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.webpki_verifier.verify_tls12_signature(message, certificate, signature)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.webpki_verifier.verify_tls13_signature(message, certificate, signature)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.webpki_verifier.supported_verify_schemes()
    }
}

/// True if a certificate is currently valid for a server, regardless of its issuer. With no trust
/// anchors, webpki returns `UnknownIssuer` or `CaUsedAsEndEntity` only after the dates have passed
/// its check. webpki does not check a CA certificate's usage, which is harmless: the holder of a CA
/// key could sign a certificate for any usage.
fn is_valid(certificate: &CertificateDer<'_>, now: UnixTime) -> bool {
    let Ok(certificate) = EndEntityCert::try_from(certificate) else { return false };
    let usage = KeyUsage::server_auth();
    let verdict = certificate.verify_for_usage(&[], &[], &[], now, usage, None, None);
    matches!(verdict, Err(webpki::Error::UnknownIssuer | webpki::Error::CaUsedAsEndEntity))
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use rcgen::{
        BasicConstraints, Certificate, CertificateParams, CertifiedIssuer, ExtendedKeyUsagePurpose,
        IsCa, KeyPair, date_time_ymd,
    };

    use super::*;
    use crate::live::crypto;

    fn key() -> KeyPair {
        KeyPair::generate().expect("a key")
    }

    fn gateway_params() -> CertificateParams {
        let names = ["10.0.0.7".to_owned(), "gate.plant".to_owned()];
        let mut params = CertificateParams::new(names).expect("names");
        params.not_before = date_time_ymd(2026, 1, 1);
        params.not_after = date_time_ymd(2027, 1, 1);
        params
    }

    /// Returns a self-signed CA certificate, as `openssl req -x509` creates it.
    fn self_signed_ca(mut params: CertificateParams) -> Certificate {
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        params.self_signed(&key()).expect("a certificate")
    }

    /// Verifies the server certificate `presented` against `trusted` on `day`, and returns the
    /// result as text.
    fn verify(trusted: &[&Certificate], presented: &Certificate, name: &str, day: u64) -> String {
        let listed = trusted.iter().map(|certificate| certificate.der().clone()).collect();
        let trust =
            KubeconfigVerifier::new(listed, &Arc::new(crypto::provider())).expect("certificates");
        let name = ServerName::try_from(name).expect("a name");
        // `day` counts from 2026-01-01.
        let now = UnixTime::since_unix_epoch(Duration::from_secs(1_767_225_600 + day * 86_400));
        match trust.verify_server_cert(presented.der(), &[], &name, &[], now) {
            Ok(_) => "trusted".to_owned(),
            Err(error) => error.to_string(),
        }
    }

    #[test]
    fn trusts_valid_listed_certificate() {
        let plain = gateway_params().self_signed(&key()).expect("a certificate");
        let mut ca = CertificateParams::default();
        ca.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        let ca = CertifiedIssuer::self_signed(ca, key()).expect("a CA certificate");
        let signed = gateway_params().signed_by(&key(), &ca).expect("a certificate");
        let other = self_signed_ca(gateway_params());
        for listed in [self_signed_ca(gateway_params()), plain, signed] {
            assert_eq!(verify(&[&listed], &listed, "10.0.0.7", 9), "trusted");
            assert_eq!(verify(&[&other, &listed], &listed, "gate.plant", 9), "trusted");
            for (trusted, presented, name, day, why) in [
                (&listed, &listed, "10.0.0.8", 9, "not valid for name"),
                (&listed, &listed, "api.plant", 9, "not valid for name"),
                (&listed, &listed, "10.0.0.7", 400, "certificate expired"),
                (&other, &listed, "10.0.0.7", 9, ""),
                (&listed, &other, "10.0.0.7", 9, ""),
            ] {
                let result = verify(&[trusted], presented, name, day);
                assert!(result.starts_with("invalid peer certificate: "), "{result}");
                assert!(result.contains(why), "{result}");
            }
        }
    }

    #[test]
    fn rejects_client_certificate() {
        let mut client = gateway_params();
        client.extended_key_usages = vec![ExtendedKeyUsagePurpose::ClientAuth];
        let client = client.self_signed(&key()).expect("a certificate");
        assert_ne!(verify(&[&client], &client, "10.0.0.7", 9), "trusted");
    }

    #[test]
    fn trusts_certificate_from_listed_ca() {
        let mut params = CertificateParams::default();
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        let ca = CertifiedIssuer::self_signed(params, key()).expect("a CA certificate");
        let signed = gateway_params().signed_by(&key(), &ca).expect("a certificate");
        assert_eq!(verify(&[ca.as_ref()], &signed, "10.0.0.7", 9), "trusted");
        assert!(verify(&[ca.as_ref()], &signed, "10.0.0.8", 9).contains("not valid for"));
    }
}
