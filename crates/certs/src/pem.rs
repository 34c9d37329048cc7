//! Reads certificates and keys in PEM format.
//!
//! Errors are the ends of sentences that begin with the name of the file, for example "holds no
//! certificate".

use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use rustls::RootCertStore;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::sign::CertifiedKey;
use x509_parser::prelude::{FromDer, X509Certificate};

use crate::name::check_cluster;

/// Reads all certificates of a file. There is at least one.
pub(crate) fn certificates(pem: &str) -> Result<Vec<CertificateDer<'static>>, String> {
    let all: Vec<_> = CertificateDer::pem_slice_iter(pem.as_bytes())
        .collect::<Result<_, _>>()
        .map_err(|error| format!("holds a damaged certificate ({error})"))?;
    if all.is_empty() {
        return Err("holds no certificate".to_owned());
    }
    Ok(all)
}

/// Reads the certificates of trusted authorities.
pub(crate) fn authorities(pem: &str) -> Result<Arc<RootCertStore>, String> {
    let mut roots = RootCertStore::empty();
    for authority in certificates(pem)? {
        roots
            .add(authority)
            .map_err(|error| format!("is not an authority ({error})"))?;
    }
    Ok(Arc::new(roots))
}

/// Reads a private key.
pub(crate) fn key(pem: &str) -> Result<PrivateKeyDer<'static>, String> {
    PrivateKeyDer::from_pem_slice(pem.as_bytes()).map_err(|error| format!("holds no key ({error})"))
}

/// Returns when a certificate expires.
pub(crate) fn not_after(certificate: &CertificateDer<'_>) -> Result<SystemTime, String> {
    let (_, parsed) =
        X509Certificate::from_der(certificate).map_err(|error| format!("is damaged ({error})"))?;
    let seconds = parsed.validity().not_after.timestamp();
    Ok(UNIX_EPOCH + Duration::from_secs(u64::try_from(seconds).unwrap_or(0)))
}

/// Returns the cluster of an authority's certificate, and when it expires. The cluster follows
/// `prefix` in the certificate's common name.
pub(crate) fn cluster_of(pem: &str, prefix: &str) -> Result<(String, SystemTime), String> {
    let certificate = &certificates(pem)?[0];
    let (_, parsed) = X509Certificate::from_der(certificate)
        .map_err(|error| format!("holds a damaged certificate ({error})"))?;
    let cluster = parsed
        .subject()
        .iter_common_name()
        .find_map(|found| found.as_str().ok()?.strip_prefix(prefix))
        .filter(|cluster| check_cluster(cluster).is_ok())
        .ok_or("is not the certificate of a Meson cluster's authority")?;
    Ok((cluster.to_owned(), not_after(certificate)?))
}

/// Returns whether an authority may have intermediate authorities.
pub(crate) fn allows_intermediates(pem: &str) -> bool {
    let Ok(certificates) = certificates(pem) else {
        return false;
    };
    let Ok((_, parsed)) = X509Certificate::from_der(&certificates[0]) else {
        return false;
    };
    match parsed.basic_constraints() {
        Ok(Some(found)) => found.value.path_len_constraint != Some(0),
        _ => false,
    }
}

/// Checks that a key belongs to the first certificate of a chain.
pub(crate) fn certified(
    chain: &[CertificateDer<'static>],
    key: &PrivateKeyDer<'static>,
) -> Result<CertifiedKey, rustls::Error> {
    let provider = crate::crypto::crypto();
    CertifiedKey::from_der(chain.to_vec(), key.clone_key(), &provider)
}

/// Returns whether a key belongs to a certificate.
pub(crate) fn belong_together(certificate: &str, key_pem: &str) -> bool {
    match (certificates(certificate), key(key_pem)) {
        (Ok(chain), Ok(key)) => certified(&chain, &key).is_ok(),
        _ => false,
    }
}
