//! TLS for the server.

use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::server::WebPkiClientVerifier;
use rustls::{RootCertStore, ServerConfig};
use std::path::{Path, PathBuf};

/// Certificate files in PEM.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ServerTls {
    /// The server's certificate with its intermediate certificates.
    pub certificate: PathBuf,
    pub key: PathBuf,
    /// If set, clients must have a certificate of this CA.
    pub client_authority: Option<PathBuf>,
}

/// Cannot set up TLS.
#[derive(Debug, thiserror::Error)]
#[error("cannot set up TLS with {path}: {reason}")]
pub struct TlsError {
    pub path: PathBuf,
    pub reason: String,
}

impl ServerTls {
    pub(super) fn load(&self) -> Result<ServerConfig, TlsError> {
        let at = |path: &Path| {
            let path = path.to_owned();
            move |reason: String| TlsError { path, reason }
        };
        let certificates = certificates(&self.certificate).map_err(at(&self.certificate))?;
        let key = PrivateKeyDer::from_pem_file(&self.key)
            .map_err(|error| at(&self.key)(error.to_string()))?;
        let provider = meson_certs::crypto();
        let builder = ServerConfig::builder_with_provider(provider.clone())
            .with_safe_default_protocol_versions()
            .map_err(|error| at(&self.certificate)(error.to_string()))?;
        let builder = match &self.client_authority {
            None => builder.with_no_client_auth(),
            Some(path) => {
                let mut roots = RootCertStore::empty();
                for certificate in self::certificates(path).map_err(at(path))? {
                    let added = roots.add(certificate);
                    added.map_err(|error| at(path)(error.to_string()))?;
                }
                let verifier = WebPkiClientVerifier::builder_with_provider(roots.into(), provider)
                    .build()
                    .map_err(|error| at(path)(error.to_string()))?;
                builder.with_client_cert_verifier(verifier)
            }
        };
        builder
            .with_single_cert(certificates, key)
            .map_err(|error| at(&self.key)(error.to_string()))
    }
}

fn certificates(path: &Path) -> Result<Vec<CertificateDer<'static>>, String> {
    let certificates = CertificateDer::pem_file_iter(path)
        .and_then(Iterator::collect::<Result<Vec<_>, _>>)
        .map_err(|error| error.to_string())?;
    if certificates.is_empty() {
        return Err("the file contains no certificate".to_owned());
    }
    Ok(certificates)
}
