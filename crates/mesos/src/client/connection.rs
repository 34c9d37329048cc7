//! HTTP clients for masters and agents, with TLS, and the text of their errors.

use std::fmt;
use std::time::Duration;

use reqwest::{Certificate, Identity, Url, header};

use crate::encoding::Encoding;

/// Cannot create an HTTP client.
#[derive(Debug, thiserror::Error)]
pub enum HttpClientError {
    #[error("cannot create an HTTP client for Mesos: {}", chain(.0))]
    Build(#[from] reqwest::Error),
    #[error("cannot create an HTTP client for Mesos: the CA certificate is not valid PEM: {}", chain(.0))]
    Authority(#[source] reqwest::Error),
    #[error("cannot create an HTTP client for Mesos: the CA file contains no certificate")]
    NoAuthority,
    #[error("cannot create an HTTP client for Mesos: the client certificate or key is not valid PEM: {}", chain(.0))]
    Identity(#[source] reqwest::Error),
}

/// Certificates for `https`. The `Debug` output hides the key.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct Tls {
    /// CA certificates in PEM. `None` uses the CAs of the system.
    pub authority: Option<Vec<u8>>,
    /// The client's certificate and key in PEM, for masters that require one.
    pub identity: Option<Vec<u8>>,
}

impl fmt::Debug for Tls {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Tls")
            .field("authority", &self.authority.is_some())
            .field("identity", &self.identity.is_some())
            .finish()
    }
}

/// Creates an HTTP client for masters and agents. It uses HTTP/1 without proxies. It does not
/// follow redirects, because the request body must be sent again.
pub fn http_client(
    connect_timeout: Duration,
    tls: Option<&Tls>,
) -> Result<reqwest::Client, HttpClientError> {
    meson_http::build(|| builder(connect_timeout, tls))
}

/// Creates a client that does not verify the server. Executors use it for the agent that started
/// them, as the executors of Mesos do, unless the operator requires verification.
pub(super) fn trusting_http_client(
    connect_timeout: Duration,
    tls: Option<&Tls>,
) -> Result<reqwest::Client, HttpClientError> {
    let builder = builder(connect_timeout, tls)?;
    Ok(builder.tls_danger_accept_invalid_certs(true).build()?)
}

fn builder(
    connect_timeout: Duration,
    tls: Option<&Tls>,
) -> Result<reqwest::ClientBuilder, HttpClientError> {
    let mut client = meson_http::client_builder()
        .http1_only()
        .no_proxy()
        .tcp_nodelay(true)
        .connect_timeout(connect_timeout)
        .redirect(reqwest::redirect::Policy::none());
    if let Some(pem) = tls.and_then(|tls| tls.authority.as_deref()) {
        let certificates = Certificate::from_pem_bundle(pem).map_err(HttpClientError::Authority)?;
        if certificates.is_empty() {
            return Err(HttpClientError::NoAuthority);
        }
        client = client.tls_certs_only(certificates);
    }
    if let Some(pem) = tls.and_then(|tls| tls.identity.as_deref()) {
        client = client.identity(Identity::from_pem(pem).map_err(HttpClientError::Identity)?);
    }
    Ok(client)
}

/// Creates a request in one of the encodings of Mesos.
pub(super) fn post(
    http: &reqwest::Client,
    url: Url,
    encoding: Encoding,
    body: Vec<u8>,
) -> reqwest::RequestBuilder {
    http.post(url)
        .header(header::CONTENT_TYPE, encoding.media_type())
        .header(header::ACCEPT, encoding.media_type())
        .body(body)
}

/// Limits for reading the body of an error response.
const TEXT_BYTES: usize = 1000;
const TEXT_WAIT: Duration = Duration::from_secs(2);

/// Reads the first part of an error response. Its body may be endless.
pub(super) async fn text_of(mut response: reqwest::Response) -> String {
    let mut text = Vec::new();
    let read = async {
        while let Ok(Some(chunk)) = response.chunk().await {
            text.extend_from_slice(&chunk[..chunk.len().min(TEXT_BYTES)]);
            if text.len() >= TEXT_BYTES {
                break;
            }
        }
    };
    let _ = tokio::time::timeout(TEXT_WAIT, read).await;
    text.truncate(TEXT_BYTES);
    let mut text = String::from_utf8_lossy(&text).into_owned();
    text.truncate(text.floor_char_boundary(TEXT_BYTES));
    text
}

/// Returns the delay that a `Retry-After` header requests.
pub(super) fn retry_after(response: &reqwest::Response) -> Option<Duration> {
    let header = response.headers().get(header::RETRY_AFTER)?;
    let seconds: f64 = header.to_str().ok()?.trim().parse().ok()?;
    Duration::try_from_secs_f64(seconds).ok()
}

/// Formats an error and its causes on one line.
pub(super) fn chain(error: &dyn std::error::Error) -> String {
    let mut text = error.to_string();
    let mut cause = error.source();
    while let Some(inner) = cause {
        let inner_text = inner.to_string();
        // Some errors include their cause in their own text.
        if !text.ends_with(&inner_text) {
            text.push_str(": ");
            text.push_str(&inner_text);
        }
        cause = inner.source();
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn errors_name_the_invalid_certificate() {
        let make = |authority: &str, identity: Option<&str>| {
            let tls = Tls {
                authority: Some(authority.into()),
                identity: identity.map(Into::into),
            };
            let error = http_client(Duration::from_secs(1), Some(&tls)).unwrap_err();
            error.to_string()
        };
        assert!(
            make("", None).contains("no certificate"),
            "{}",
            make("", None)
        );
        let bad = "-----BEGIN CERTIFICATE-----\n!!\n-----END CERTIFICATE-----\n";
        assert!(
            make(bad, None).contains("CA certificate"),
            "{}",
            make(bad, None)
        );
    }

    #[test]
    fn debug_output_hides_the_key() {
        let tls = Tls {
            authority: None,
            identity: Some(b"-----BEGIN PRIVATE KEY-----".to_vec()),
        };
        assert_eq!(
            format!("{tls:?}"),
            "Tls { authority: false, identity: true }"
        );
    }
}
