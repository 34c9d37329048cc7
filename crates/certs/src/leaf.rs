//! Settings of certificates that are not authorities.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use rcgen::{
    Certificate, CertificateParams, DistinguishedName, DnType, ExtendedKeyUsagePurpose, IsCa,
    Issuer, KeyPair, KeyUsagePurpose, PKCS_ECDSA_P256_SHA256,
};
use time::OffsetDateTime;

/// Certificates are valid from this long before now. A node with a wrong clock must reach the others to get their time.
const BACKDATED: Duration = Duration::from_secs(30 * 86_400);
/// The longest common name of a certificate, in bytes (RFC 5280).
const MAX_COMMON_NAME: usize = 64;

pub(crate) struct Leaf {
    pub(crate) certificate: Certificate,
    pub(crate) key: KeyPair,
}

/// Makes a key, and a certificate for these host names and IP addresses.
pub(crate) fn issue(
    issuer: &Issuer<'_, KeyPair>,
    names: Vec<String>,
    usages: Vec<ExtendedKeyUsagePurpose>,
    now: SystemTime,
    not_after: SystemTime,
) -> Result<Leaf, rcgen::Error> {
    let mut common_name = names.first().cloned().unwrap_or_default();
    common_name.truncate(MAX_COMMON_NAME);
    let mut params = params(&common_name, now, not_after);
    params.subject_alt_names = CertificateParams::new(names)?.subject_alt_names;
    params.use_authority_key_identifier_extension = true;
    params.is_ca = IsCa::ExplicitNoCa;
    params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
    params.extended_key_usages = usages;
    let key = KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256)?;
    let certificate = params.signed_by(&key, issuer)?;
    Ok(Leaf { certificate, key })
}

/// Returns the settings that all certificates of a cluster share.
pub(crate) fn params(
    common_name: &str,
    now: SystemTime,
    not_after: SystemTime,
) -> CertificateParams {
    let mut params = CertificateParams::default();
    params.distinguished_name = DistinguishedName::new();
    params
        .distinguished_name
        .push(DnType::CommonName, common_name);
    params.not_before = OffsetDateTime::from(now.checked_sub(BACKDATED).unwrap_or(UNIX_EPOCH));
    params.not_after = OffsetDateTime::from(not_after);
    params
}
