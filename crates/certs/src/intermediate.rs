//! The intermediate authority, which coordinators use to issue their own certificates.
//!
//! All coordinators have the same folder: the authority's certificate, the intermediate authority's
//! certificate, and the latter's key, encrypted with the cluster's secret. Certificates are issued
//! in memory, at each start and long before they expire. So no operator has to renew them, and none
//! is written to a disk.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use rcgen::{ExtendedKeyUsagePurpose, Issuer, KeyPair};
use rustls::RootCertStore;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};

use crate::authority::{INTERMEDIATE_NAME, make_error};
use crate::errors::CertError;
use crate::files::{self, AUTHORITY_CERTIFICATE, INTERMEDIATE_CERTIFICATE, INTERMEDIATE_KEY};
use crate::identity::Identity;
use crate::leaf;
use crate::name::{PeerId, dns_name};
use crate::pem;
use crate::seal::SealingKey;
use crate::server::ServerKeys;

/// How long a certificate is valid that a coordinator issues to itself.
pub const OWN_VALIDITY: Duration = Duration::from_secs(90 * 86_400);
/// A coordinator issues a new certificate when the current one expires within this time.
pub const RENEW_BEFORE: Duration = Duration::from_secs(60 * 86_400);

const MAKE_ONE: &str =
    "make it with `mesonctl certs init`, and copy the folder `coordinators` here";
const COPY_AGAIN: &str = "copy the whole folder `coordinators` again";
const NEW_AUTHORITY: &str =
    "move the cluster to a new authority: `mesonctl certs init`, in another folder, makes it";

/// An intermediate authority with its decrypted key.
#[derive(Debug)]
pub struct Intermediate {
    cluster: String,
    path: PathBuf,
    certificate: CertificateDer<'static>,
    roots: Arc<RootCertStore>,
    not_after: SystemTime,
    issuer: Issuer<'static, KeyPair>,
}

impl Intermediate {
    /// Returns whether `folder` contains an intermediate authority.
    #[must_use]
    pub fn exists(folder: &Path) -> bool {
        folder.join(INTERMEDIATE_CERTIFICATE).exists()
    }

    /// Loads the intermediate authority from a coordinator's folder.
    ///
    /// # Errors
    /// A file is missing or wrong.
    pub fn load(folder: &Path, seal: &SealingKey, now: SystemTime) -> Result<Self, CertError> {
        let wrong = |name: &str, reason: String, remedy: &'static str| {
            CertError::wrong(&folder.join(name), reason, remedy)
        };
        let [ca, certificate, sealed] = [
            AUTHORITY_CERTIFICATE,
            INTERMEDIATE_CERTIFICATE,
            INTERMEDIATE_KEY,
        ]
        .map(|name| files::read(&folder.join(name), MAKE_ONE));
        let (ca, certificate, sealed) = (ca?, certificate?, sealed?);
        let roots = pem::authorities(&ca)
            .map_err(|reason| wrong(AUTHORITY_CERTIFICATE, reason, COPY_AGAIN))?;
        let damaged = |reason: String| wrong(INTERMEDIATE_CERTIFICATE, reason, COPY_AGAIN);
        let (cluster, not_after) =
            pem::cluster_of(&certificate, INTERMEDIATE_NAME).map_err(damaged)?;
        if now >= not_after {
            let reason = "has expired, with the cluster's authority".to_owned();
            return Err(wrong(INTERMEDIATE_CERTIFICATE, reason, NEW_AUTHORITY));
        }
        let key = seal.open(&sealed).ok_or_else(|| {
            wrong(
                INTERMEDIATE_KEY,
                "cannot be decrypted with this cluster's secret".to_owned(),
                "copy the folder `coordinators` and the secret that were made together",
            )
        })?;
        if !pem::belong_together(&certificate, &key) {
            let reason = format!("is not the key of {INTERMEDIATE_CERTIFICATE} in the same folder");
            return Err(wrong(INTERMEDIATE_KEY, reason, COPY_AGAIN));
        }
        let key = KeyPair::from_pem(&key).map_err(|error| {
            let reason = format!("holds no key ({error})");
            wrong(INTERMEDIATE_KEY, reason, COPY_AGAIN)
        })?;
        Ok(Self {
            cluster,
            path: folder.join(INTERMEDIATE_CERTIFICATE),
            issuer: Issuer::from_ca_cert_pem(&certificate, key)
                .map_err(|error| damaged(format!("is damaged ({error})")))?,
            certificate: pem::certificates(&certificate)
                .map_err(damaged)?
                .swap_remove(0),
            roots,
            not_after,
        })
    }

    #[must_use]
    pub fn cluster(&self) -> &str {
        &self.cluster
    }

    /// Returns when the intermediate authority expires.
    #[must_use]
    pub fn not_after(&self) -> SystemTime {
        self.not_after
    }

    /// Issues the certificate that this coordinator shows to others.
    ///
    /// # Errors
    /// `ca.pem` and `intermediate.pem` do not belong together.
    pub fn identity(&self, id: PeerId, now: SystemTime) -> Result<Identity, CertError> {
        let usages = vec![
            ExtendedKeyUsagePurpose::ServerAuth,
            ExtendedKeyUsagePurpose::ClientAuth,
        ];
        let keys = self.issue(vec![dns_name(id, &self.cluster)], usages, now)?;
        let (cluster, roots) = (self.cluster.clone(), self.roots.clone());
        Identity::checked(id, cluster, keys, roots, now, &self.path)
    }

    /// Issues the certificate of an HTTPS server for these host names and IP addresses.
    ///
    /// # Errors
    /// One of the names is not allowed in a certificate.
    pub fn server(&self, names: &[String], now: SystemTime) -> Result<ServerKeys, CertError> {
        let usages = vec![ExtendedKeyUsagePurpose::ServerAuth];
        self.issue(names.to_vec(), usages, now)
    }

    fn issue(
        &self,
        names: Vec<String>,
        usages: Vec<ExtendedKeyUsagePurpose>,
        now: SystemTime,
    ) -> Result<ServerKeys, CertError> {
        let failed = make_error(names.join(", "));
        let end = now.checked_add(OWN_VALIDITY);
        let not_after = end.map_or(self.not_after, |end| end.min(self.not_after));
        let leaf = leaf::issue(&self.issuer, names, usages, now, not_after).map_err(failed)?;
        Ok(ServerKeys {
            chain: vec![leaf.certificate.der().clone(), self.certificate.clone()],
            key: PrivateKeyDer::from(leaf.key),
            not_after,
        })
    }
}
