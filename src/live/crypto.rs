//! The cryptography behind every TLS connection and every generated password.

use rustls::crypto::CryptoProvider;

/// Returns the provider that uses ring.
#[expect(
    deprecated,
    reason = "ring has no post-quantum key exchange, but the alternative has a far larger C build"
)]
pub fn provider() -> CryptoProvider {
    rustls::crypto::ring::default_provider()
}
