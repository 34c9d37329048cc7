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
pub struct Identity {
    id: PeerId,
    cluster: String,
    chain: Vec<CertificateDer<'static>>,
    key: PrivateKeyDer<'static>,
    roots: Arc<RootCertStore>,
    not_after: SystemTime,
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
        let identity = Self {
            id,
            cluster,
            chain,
            key,
            roots,
            not_after,
        };
        identity.checked(now, &folder.join(NODE_CERTIFICATE))
    }

    /// Makes an identity of a certificate that a coordinator has issued to itself. `path` is the
    /// certificate that signed it.
    pub(crate) fn issued(
        id: PeerId,
        cluster: &str,
        keys: &ServerKeys,
        roots: Arc<RootCertStore>,
        now: SystemTime,
        path: &Path,
    ) -> Result<Self, CertError> {
        let identity = Self {
            id,
            cluster: cluster.to_owned(),
            chain: keys.chain.clone(),
            key: keys.key.clone_key(),
            roots,
            not_after: keys.not_after,
        };
        identity.checked(now, path)
    }

    /// Returns the identity if another node would accept it at `now`.
    fn checked(self, now: SystemTime, path: &Path) -> Result<Self, CertError> {
        match self.check(now) {
            Ok(()) => Ok(self),
            Err(Rejection::NotValidYet) => Err(CertError::NotValidYet {
                path: path.to_owned(),
            }),
            Err(Rejection::Other(reason, remedy)) => Err(CertError::wrong(path, reason, remedy)),
        }
    }

    /// Verifies the certificate at `now`, as another node does.
    fn check(&self, now: SystemTime) -> Result<(), Rejection> {
        let other = |error: &dyn fmt::Display| {
            Rejection::Other(format!("would not be accepted ({error})"), ISSUE)
        };
        let provider = crate::crypto::crypto();
        let verifier = WebPkiServerVerifier::builder_with_provider(self.roots.clone(), provider)
            .build()
            .map_err(|error| other(&error))?;
        let name = ServerName::try_from(dns_name(self.id, &self.cluster))
            .map_err(|error| other(&error))?;
        let since_epoch = now.duration_since(UNIX_EPOCH).unwrap_or(Duration::ZERO);
        let now = UnixTime::since_unix_epoch(since_epoch);
        match verifier.verify_server_cert(&self.chain[0], &self.chain[1..], &name, &[], now) {
            Ok(_) => Ok(()),
            Err(rustls::Error::InvalidCertificate(
                CertificateError::Expired | CertificateError::ExpiredContext { .. },
            )) => Err(Rejection::Other("has expired".to_owned(), ISSUE)),
            Err(rustls::Error::InvalidCertificate(
                CertificateError::NotValidYet | CertificateError::NotValidYetContext { .. },
            )) => Err(Rejection::NotValidYet),
            Err(rustls::Error::InvalidCertificate(
                CertificateError::UnknownIssuer | CertificateError::BadSignature,
            )) => Err(Rejection::Other(
                format!("was not signed by {AUTHORITY_CERTIFICATE} in the same folder"),
                COPY_AGAIN,
            )),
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
        &self.chain
    }

    #[must_use]
    pub fn key(&self) -> &PrivateKeyDer<'static> {
        &self.key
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
        self.not_after
    }
}

impl Clone for Identity {
    fn clone(&self) -> Self {
        Self {
            id: self.id,
            cluster: self.cluster.clone(),
            chain: self.chain.clone(),
            key: self.key.clone_key(),
            roots: self.roots.clone(),
            not_after: self.not_after,
        }
    }
}

/// Leaves out the key.
impl fmt::Debug for Identity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Identity")
            .field("id", &self.id)
            .field("cluster", &self.cluster)
            .field("not_after", &self.not_after)
            .finish_non_exhaustive()
    }
}

/// Why a certificate would be rejected.
enum Rejection {
    NotValidYet,
    /// Reason and remedy.
    Other(String, &'static str),
}
