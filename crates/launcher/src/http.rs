//! A client of the HTTP API.

use std::fs::File;
use std::io::Write;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result};
use bytes::Bytes;
use reqwest::{Method, redirect::Policy};
use serde::de::DeserializeOwned;

/// Default limit for a response.
const TIMEOUT: Duration = Duration::from_secs(5);

/// An HTTP client. Cheap to clone.
#[derive(Clone)]
pub struct Http {
    client: reqwest::Client,
}

/// A response.
#[derive(Clone, Debug)]
pub struct Answer {
    pub status: u16,
    pub body: Bytes,
}

impl Answer {
    /// Returns the body as JSON, if the status is a success.
    #[must_use]
    pub fn json<T: DeserializeOwned>(&self) -> Option<T> {
        (200..300).contains(&self.status).then_some(())?;
        serde_json::from_slice(&self.body).ok()
    }

    /// Returns whether this response of `/health` is ready, and shows no problem that a fault can cause.
    pub fn is_healthy(&self) -> bool {
        let problems = String::from_utf8_lossy(&self.body);
        self.status == 200
            && !["shard", "stalled", "object store"]
                .iter()
                .any(|it| problems.contains(it))
    }

    /// Returns the body as text.
    #[must_use]
    pub fn text(&self) -> String {
        let text = String::from_utf8_lossy(&self.body);
        let short: String = text.chars().take(300).collect();
        format!("{} {short}", self.status)
    }
}

impl Http {
    /// Creates a client.
    ///
    /// # Errors
    /// HTTP cannot be set up.
    pub fn new() -> Result<Self> {
        Self::with_access(None, None)
    }

    /// Creates a client with a token, which trusts the certificate authority `ca` (PEM).
    pub fn with_access(token: Option<&str>, ca: Option<&str>) -> Result<Self> {
        let mut builder = meson_http::client_builder().no_proxy();
        if let Some(token) = token {
            let value = format!("Bearer {token}").parse().context("invalid token")?;
            builder = builder.default_headers(
                [(reqwest::header::AUTHORIZATION, value)]
                    .into_iter()
                    .collect(),
            );
        }
        if let Some(ca) = ca {
            builder = builder.tls_certs_only(reqwest::Certificate::from_pem_bundle(ca.as_bytes())?);
        }
        let client = builder
            .connect_timeout(Duration::from_secs(1))
            .timeout(TIMEOUT)
            // A connection to a restarted process is useless.
            .pool_idle_timeout(Duration::from_secs(2))
            .build()
            .context("set up HTTP")?;
        Ok(Self { client })
    }

    /// Sends a `GET`. `None`: no response.
    pub async fn get(&self, url: &str) -> Option<Answer> {
        self.get_within(url, TIMEOUT).await
    }

    /// Sends a `GET` with this time limit.
    pub async fn get_within(&self, url: &str, limit: Duration) -> Option<Answer> {
        answer(self.client.get(url).timeout(limit).send().await)
            .await
            .ok()
    }

    /// Sends a `GET`, and returns the status without waiting for the body.
    pub async fn status(&self, url: &str) -> Result<u16> {
        Ok(self.client.get(url).send().await?.status().as_u16())
    }

    /// Writes the body of a successful `GET` to a file, without keeping it in memory.
    pub async fn download(&self, url: &str, to: &Path, limit: Duration) -> Result<()> {
        let response = self.client.get(url).timeout(limit).send().await?;
        let (mut response, mut file) = (response.error_for_status()?, File::create(to)?);
        while let Some(chunk) = response.chunk().await? {
            file.write_all(&chunk)?;
        }
        Ok(())
    }

    /// Sends a `POST` with JSON and this time limit.
    ///
    /// # Errors
    /// There was no response, for this reason.
    pub async fn post(&self, url: &str, body: Vec<u8>, limit: Duration) -> Result<Answer> {
        self.send(Method::POST, url, body, limit).await
    }

    /// Sends a request with JSON and this time limit.
    ///
    /// # Errors
    /// There was no response, for this reason.
    pub async fn send(
        &self,
        method: Method,
        url: &str,
        body: Vec<u8>,
        limit: Duration,
    ) -> Result<Answer> {
        let request = self
            .client
            .request(method, url)
            .header("content-type", "application/json")
            .timeout(limit)
            .body(body);
        answer(request.send().await).await
    }
}

/// Returns the builder of a client for plain HTTP, without time limits.
pub fn plain() -> reqwest::ClientBuilder {
    meson_http::client_builder()
        .no_proxy()
        // The server closes an idle connection after five seconds, even if a request is on its way.
        .pool_idle_timeout(Duration::from_secs(1))
        .tls_certs_only([])
}

/// Sends a request with JSON from a thread without a runtime. Does not follow redirects.
#[tokio::main(flavor = "current_thread")]
pub async fn fetch(method: &str, url: &str, body: &str, limit: Duration) -> Result<Answer> {
    let client = plain().redirect(Policy::none()).build()?;
    let http = Http { client };
    http.send(method.parse()?, url, body.into(), limit).await
}

async fn answer(response: reqwest::Result<reqwest::Response>) -> Result<Answer> {
    let response = response?;
    let status = response.status().as_u16();
    let body = response.bytes().await?;
    Ok(Answer { status, body })
}
