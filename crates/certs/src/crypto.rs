//! The algorithms of each TLS connection.

use std::sync::Arc;

use rustls::crypto::CryptoProvider;

#[expect(
    deprecated,
    reason = "ring has no post-quantum key exchange, but `deny.toml` rules out the libraries that have one"
)]
fn ring() -> CryptoProvider {
    rustls::crypto::ring::default_provider()
}

/// Returns the algorithms for a configuration of rustls.
pub fn crypto() -> Arc<CryptoProvider> {
    Arc::new(ring())
}

/// Makes these algorithms the default of the process. Libraries need one before they build an HTTP client.
pub fn install_crypto() {
    // An error means that they are the default already.
    let _ = ring().install_default();
}
