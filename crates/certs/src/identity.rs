//! The certificate and key that a node shows to other nodes.

use std::fmt;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use rustls::client::WebPkiServerVerifier;
use rustls::client::danger::ServerCertVerifier;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime};
use rustls::{CertificateError, RootCertStore};

use crate::errors::CertError;
use crate::files::{self, AUTHORITY_CERTIFICATE, NODE_CERTIFICATE, NODE_KEY};
use crate::name::{PeerId, dns_name, peer_name};
use crate::pem;
use crate::server::ServerKeys;

const MAKE_ONE: &str = "make one with `mesonctl certs init`";
const COPY_AGAIN: &str =
    "copy the node's whole folder again, or make a new one with `mesonctl certs issue`";
const ISSUE: &str = "make a new certificate with `mesonctl certs issue`";

/// A node's certificate, its key, and the authorities that it trusts. All parts have been checked
/// to fit together.
#[derive(Clone)]
pub struct Identity {
    id: PeerId,
    cluster: String,
    keys: Arc<ServerKeys>,
    roots: Arc<RootCertStore>,
}

impl Identity {
    /// Loads a node's folder that `mesonctl certs` wrote. Checks that the key belongs to the
    /// certificate, that the authority signed the certificate, and that it is valid at `now`.
    ///
    /// # Errors
    /// A file is missing or wrong.
    pub fn load(folder: &Path, now: SystemTime) -> Result<Self, CertError> {
        let [ca, certificate, key] = [AUTHORITY_CERTIFICATE, NODE_CERTIFICATE, NODE_KEY]
            .map(|name| files::read(&folder.join(name), MAKE_ONE));
        let (ca, certificate, key) = (ca?, certificate?, key?);
        let wrong = |name: &str, remedy: &'static str| {
            let path = folder.join(name);
            move |reason: String| CertError::wrong(&path, reason, remedy)
        };

        let roots = pem::authorities(&ca).map_err(wrong(AUTHORITY_CERTIFICATE, COPY_AGAIN))?;
        let chain = pem::certificates(&certificate).map_err(wrong(NODE_CERTIFICATE, COPY_AGAIN))?;
        let key = pem::key(&key).map_err(wrong(NODE_KEY, COPY_AGAIN))?;
        let (id, cluster) = peer_name(&chain[0])
            .map_err(|error| format!("does not belong to a node: {error}"))
            .map_err(wrong(NODE_CERTIFICATE, ISSUE))?;
        let not_after = pem::not_after(&chain[0]).map_err(wrong(NODE_CERTIFICATE, ISSUE))?;
        pem::certified(&chain, &key)
            .map_err(|error| {
                format!("is not the key of {NODE_CERTIFICATE} in the same folder ({error})")
            })
            .map_err(wrong(NODE_KEY, COPY_AGAIN))?;
        let keys = ServerKeys {
            chain,
            key,
            not_after,
        };
        let path = folder.join(NODE_CERTIFICATE);
        Self::checked(id, cluster, keys, roots, now, &path)
    }

    /// Returns the identity if another node would accept its certificate at `now`. Errors name `path`.
    pub(crate) fn checked(
        id: PeerId,
        cluster: String,
        keys: ServerKeys,
        roots: Arc<RootCertStore>,
        now: SystemTime,
        path: &Path,
    ) -> Result<Self, CertError> {
        let other = |error: &dyn fmt::Display| {
            CertError::wrong(path, format!("would not be accepted ({error})"), ISSUE)
        };
        let provider = crate::crypto::crypto();
        let verifier = WebPkiServerVerifier::builder_with_provider(roots.clone(), provider)
            .build()
            .map_err(|error| other(&error))?;
        let name = ServerName::try_from(dns_name(id, &cluster)).map_err(|error| other(&error))?;
        let since_epoch = now.duration_since(UNIX_EPOCH).unwrap_or(Duration::ZERO);
        let now = UnixTime::since_unix_epoch(since_epoch);
        match verifier.verify_server_cert(&keys.chain[0], &keys.chain[1..], &name, &[], now) {
            Ok(_) => Ok(Self {
                id,
                cluster,
                keys: Arc::new(keys),
                roots,
            }),
            Err(rustls::Error::InvalidCertificate(
                CertificateError::Expired | CertificateError::ExpiredContext { .. },
            )) => Err(CertError::wrong(path, "has expired", ISSUE)),
            Err(rustls::Error::InvalidCertificate(
                CertificateError::NotValidYet | CertificateError::NotValidYetContext { .. },
            )) => Err(CertError::NotValidYet {
                path: path.to_owned(),
            }),
            Err(rustls::Error::InvalidCertificate(
                CertificateError::UnknownIssuer | CertificateError::BadSignature,
            )) => {
                let reason =
                    format!("was not signed by {AUTHORITY_CERTIFICATE} in the same folder");
                Err(CertError::wrong(path, reason, COPY_AGAIN))
            }
            Err(error) => Err(other(&error)),
        }
    }

    #[must_use]
    pub fn id(&self) -> PeerId {
        self.id
    }

    #[must_use]
    pub fn cluster(&self) -> &str {
        &self.cluster
    }

    /// Returns the certificate, followed by intermediate authorities if there are any.
    #[must_use]
    pub fn chain(&self) -> &[CertificateDer<'static>] {
        &self.keys.chain
    }

    #[must_use]
    pub fn key(&self) -> &PrivateKeyDer<'static> {
        &self.keys.key
    }

    /// Returns the authorities that this node trusts. There are two while a new authority replaces
    /// the old one.
    #[must_use]
    pub fn roots(&self) -> &Arc<RootCertStore> {
        &self.roots
    }

    /// Returns when the certificate expires.
    #[must_use]
    pub fn not_after(&self) -> SystemTime {
        self.keys.not_after
    }
}

/// Leaves out the key.
impl fmt::Debug for Identity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Identity")
            .field("id", &self.id)
            .field("cluster", &self.cluster)
            .field("not_after", &self.keys.not_after)
            .finish_non_exhaustive()
    }
}
