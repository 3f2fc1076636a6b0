//! The cryptography of every TLS connection.

use rustls::crypto::CryptoProvider;

/// Returns the crypto provider.
#[expect(
    deprecated,
    reason = "ring lacks post-quantum key exchange; certificates and the tunnel need it too"
)]
pub fn provider() -> CryptoProvider {
    rustls::crypto::ring::default_provider()
}

/// Makes [`provider`] the default of this process, for libraries that take none as an argument.
pub fn install_provider() {
    // Only fails if there is one.
    drop(provider().install_default());
}
