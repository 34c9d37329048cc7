//! HTTP and TLS connections to coordinators, and readable reasons for failed ones.

use std::error::Error;
use std::fmt;
use std::io;
use std::time::Duration;

use meson_http::listener::Listener;
use reqwest::Certificate;
use reqwest::header::{AUTHORIZATION, HeaderMap, HeaderValue};
use rustls::CertificateError;
use serde::{Deserialize, Serialize};

use crate::api::members::Members;
use crate::failure::Failure;

/// The coordinator that `mesonctl local` starts, and the default.
pub(crate) const LOCAL: &str = "http://127.0.0.1:7070";

/// Address and credentials of a cluster.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Target {
    /// URLs of coordinators, in the order in which they are tried.
    pub(crate) urls: Vec<String>,
    /// CA certificate in PEM. `None`: the authorities that the operating system trusts.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) ca: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) token: Option<String>,
    /// `None` without a context.
    #[serde(skip)]
    pub(crate) members: Option<Members>,
    /// The user has named no cluster, so any user of this machine could listen at the URL.
    #[serde(skip)]
    pub(crate) is_default: bool,
}

/// Does not print the token.
impl fmt::Debug for Target {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Target")
            .field("urls", &self.urls)
            .field("ca", &self.ca.is_some())
            .field("token", &self.token.is_some())
            .finish()
    }
}

impl Target {
    /// Refuses the default URL if another user may listen there. Returns the error of a connection if no program does.
    pub(crate) fn check_listener(&self) -> Result<Option<io::Error>, Failure> {
        let Some(url) = self.urls.first().filter(|_| self.is_default) else {
            return Ok(None);
        };
        let problem = match Listener::at(url) {
            Listener::Trusted => return Ok(None),
            Listener::Absent(error) => return Ok(Some(error)),
            Listener::OfOtherUser(user) => format!(
                "it belongs to the user {user}; start your own coordinator with `mesonctl local start`"
            ),
            Listener::Unknown => "the kernel does not report which user listens there".to_owned(),
        };
        Err(Failure::unreachable(format!(
            "cannot use {url}: {problem}; if you trust this address, set MESON_URL={url}"
        )))
    }
}

/// Time limit for opening a connection. It is shorter if the request has little time.
const CONNECT: Duration = Duration::from_secs(5);

/// Creates an HTTP client that trusts the cluster's CA and sends the token.
pub(crate) fn http(target: &Target, timeout: Duration) -> Result<reqwest::Client, Failure> {
    let mut builder = meson_http::client_builder()
        .connect_timeout(CONNECT.min(timeout / 4))
        .read_timeout(timeout);
    let invalid_ca = |reason: &str| {
        Failure::input(format!(
            "cannot use the CA certificate: {reason}; use a copy of the cluster's ca.pem"
        ))
    };
    if let Some(pem) = &target.ca {
        let certificates = Certificate::from_pem_bundle(pem.as_bytes())
            .map_err(|error| invalid_ca(&innermost(&error)))?;
        if certificates.is_empty() {
            return Err(invalid_ca("the file contains no certificate"));
        }
        builder = builder.tls_certs_only(certificates);
    } else if target
        .urls
        .iter()
        .all(|url| url.starts_with("http://127.0.0.1:"))
    {
        // Reading the authorities of the operating system takes longer than most requests.
        builder = builder.tls_certs_only([]);
    }
    if let Some(token) = &target.token {
        let mut value = HeaderValue::from_str(&format!("Bearer {token}"))
            .map_err(|_| Failure::input("invalid token: it contains an invalid character"))?;
        value.set_sensitive(true);
        builder = builder.default_headers(HeaderMap::from_iter([(AUTHORIZATION, value)]));
    }
    builder.build().map_err(|error| match target.ca {
        Some(_) => invalid_ca(&innermost(&error)),
        None => Failure::unreachable(format!("cannot set up HTTP: {}", innermost(&error))),
    })
}

/// Returns why a request got no response, and what to do.
pub(crate) fn reason(error: &reqwest::Error) -> String {
    if error.is_timeout() {
        return match error.is_connect() {
            true => "timed out while connecting".to_owned(),
            false => "timed out while waiting for the response".to_owned(),
        };
    }
    if let Some(reason) = find_tls_error(error).and_then(tls_reason) {
        return reason;
    }
    let cause = innermost(error);
    // An HTTPS server answers plain HTTP with bytes that are not valid HTTP.
    let plain = error.url().is_some_and(|url| url.scheme() == "http");
    let not_http =
        cause.contains("invalid HTTP version") || cause.contains("connection closed before");
    match plain && not_http {
        true => format!("{cause}; if the server uses HTTPS, write https:// in its URL"),
        false => cause,
    }
}

fn tls_reason(error: &rustls::Error) -> Option<String> {
    use rustls::Error::{InvalidCertificate, InvalidMessage};
    let text = match error {
        InvalidCertificate(CertificateError::UnknownIssuer | CertificateError::BadSignature) => {
            "its certificate is signed by an unknown authority; name a copy of the cluster's ca.pem \
             with --ca or MESON_CA"
                .to_owned()
        }
        InvalidCertificate(CertificateError::Expired | CertificateError::ExpiredContext { .. }) => {
            "its certificate has expired, or the clock of this machine is wrong; an operator renews \
             the certificate: docs/operations/certificates.md"
                .to_owned()
        }
        InvalidCertificate(
            CertificateError::NotValidYet | CertificateError::NotValidYetContext { .. },
        ) => "its certificate is not valid yet; set the clocks of both machines".to_owned(),
        InvalidCertificate(
            CertificateError::NotValidForName | CertificateError::NotValidForNameContext { .. },
        ) => format!(
            "{error}; use a name from the certificate, or add this name to `tls = {{ names = [\"…\"] }}` \
             in [http] of the coordinator's configuration"
        ),
        InvalidMessage(rustls::InvalidMessage::InvalidContentType) => {
            "the server uses plain HTTP; write http:// in its URL".to_owned()
        }
        _ => return None,
    };
    Some(text)
}

/// Finds the TLS error in the chain of causes. `io::Error::source` skips the error that it wraps.
fn find_tls_error<'a>(error: &'a (dyn Error + 'static)) -> Option<&'a rustls::Error> {
    let mut next = Some(error);
    while let Some(error) = next {
        if let Some(found) = error.downcast_ref() {
            return Some(found);
        }
        let wrapped = error.downcast_ref().and_then(io::Error::get_ref);
        next = match wrapped {
            Some(inner) => Some(inner),
            None => error.source(),
        };
    }
    None
}

/// Returns the innermost cause. The outer ones only repeat the address.
fn innermost(error: &reqwest::Error) -> String {
    let mut cause: &dyn Error = error;
    while let Some(next) = cause.source() {
        cause = next;
    }
    cause.to_string()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn invalid_ca_certificate_or_token_is_an_input_error() {
        let bad = "-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----\n";
        for (ca, token, word) in [
            (Some("nothing"), None, "ca.pem"),
            (Some(bad), None, "ca.pem"),
            (None, Some("a\nb"), "invalid token"),
        ] {
            let target = Target {
                urls: Vec::new(),
                ca: ca.map(str::to_owned),
                token: token.map(str::to_owned),
                ..Target::default()
            };
            match http(&target, CONNECT) {
                Err(Failure::Input(text)) => assert!(text.contains(word), "{text}"),
                other => panic!("expected Input, got {other:?}"),
            }
        }
    }

    #[test]
    fn debug_output_hides_the_token() {
        let target = Target {
            token: Some("hush".to_owned()),
            ..Target::default()
        };
        assert!(!format!("{target:?}").contains("hush"));
    }
}
