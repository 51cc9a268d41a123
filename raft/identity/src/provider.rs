//! The cryptographic algorithms of TLS.

use rustls::crypto::CryptoProvider;

/// The algorithms of ring, which Tandem also uses outside TLS. They include no post-quantum key exchange.
#[expect(
    deprecated,
    reason = "rustls prefers aws-lc-rs, which would be a second cryptographic library"
)]
pub fn crypto_provider() -> CryptoProvider {
    rustls::crypto::ring::default_provider()
}
