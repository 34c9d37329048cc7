//! The certificate of an HTTPS server. It can be replaced while the server runs.

use std::fmt;
use std::path::Path;
use std::sync::{Arc, PoisonError, RwLock};
use std::time::SystemTime;

use rustls::ServerConfig;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::server::{ClientHello, ResolvesServerCert};
use rustls::sign::CertifiedKey;

use crate::errors::CertError;
use crate::files;
use crate::pem;

const NEEDED: &str = "`[http] tls` names the certificate and the key, both in PEM format";
const RENEW: &str = "renew it, and write the new one into the same file";

/// A certificate, followed by intermediate authorities if there are any, and its key.
pub struct ServerKeys {
    pub(crate) chain: Vec<CertificateDer<'static>>,
    pub(crate) key: PrivateKeyDer<'static>,
    pub(crate) not_after: SystemTime,
}

impl ServerKeys {
    /// Loads a certificate and a key that an operator provides. Checks that they belong together
    /// and that the certificate has not expired at `now`.
    ///
    /// # Errors
    /// A file is missing or wrong.
    pub fn load(certificate: &Path, key: &Path, now: SystemTime) -> Result<Self, CertError> {
        let wrong = |reason: String| CertError::wrong(certificate, reason, NEEDED);
        let chain = pem::certificates(&files::read(certificate, NEEDED)?).map_err(wrong)?;
        let loaded = pem::key(&files::read(key, NEEDED)?)
            .map_err(|reason| CertError::wrong(key, reason, NEEDED))?;
        let not_after = pem::not_after(&chain[0]).map_err(wrong)?;
        if now >= not_after {
            return Err(CertError::wrong(certificate, "has expired", RENEW));
        }
        pem::certified(&chain, &loaded).map_err(|error| {
            let reason = format!("is not the key of {} ({error})", certificate.display());
            CertError::wrong(key, reason, NEEDED)
        })?;
        Ok(Self {
            chain,
            key: loaded,
            not_after,
        })
    }

    /// Returns when the certificate expires.
    #[must_use]
    pub fn not_after(&self) -> SystemTime {
        self.not_after
    }
}

/// Leaves out the key.
impl fmt::Debug for ServerKeys {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ServerKeys")
            .field("not_after", &self.not_after)
            .finish_non_exhaustive()
    }
}

/// The certificate that an HTTPS server shows to its clients. Clones share one certificate.
#[derive(Clone, Debug)]
pub struct ServerCertificate(Arc<Current>);

#[derive(Debug)]
struct Current(RwLock<Arc<CertifiedKey>>);

impl ServerCertificate {
    /// # Errors
    /// TLS cannot use the key.
    pub fn new(keys: &ServerKeys) -> Result<Self, CertError> {
        let key = Arc::new(certified(keys)?);
        Ok(Self(Arc::new(Current(RwLock::new(key)))))
    }

    /// Uses another certificate for new connections.
    ///
    /// # Errors
    /// TLS cannot use the key. The old certificate stays in use.
    pub fn replace(&self, keys: &ServerKeys) -> Result<(), CertError> {
        let key = Arc::new(certified(keys)?);
        *self.0.0.write().unwrap_or_else(PoisonError::into_inner) = key;
        Ok(())
    }

    /// Returns the TLS configuration of a server with this certificate, for TLS 1.2 and 1.3.
    ///
    /// # Errors
    /// The crypto library does not support one of these versions.
    pub fn config(&self) -> Result<ServerConfig, CertError> {
        let provider = crate::crypto::crypto();
        let current: Arc<dyn ResolvesServerCert> = self.0.clone();
        let config = ServerConfig::builder_with_provider(provider)
            .with_safe_default_protocol_versions()
            .map_err(|error| failed(&error))?
            .with_no_client_auth()
            .with_cert_resolver(current);
        Ok(config)
    }
}

fn certified(keys: &ServerKeys) -> Result<CertifiedKey, CertError> {
    pem::certified(&keys.chain, &keys.key).map_err(|error| failed(&error))
}

fn failed(error: &rustls::Error) -> CertError {
    CertError::Make {
        subject: "the HTTPS server".to_owned(),
        reason: error.to_string(),
    }
}

impl ResolvesServerCert for Current {
    fn resolve(&self, _: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        let key = self.0.read().unwrap_or_else(PoisonError::into_inner);
        Some(key.clone())
    }
}
