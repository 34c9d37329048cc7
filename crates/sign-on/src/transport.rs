//! HTTP requests to a provider, with limits for time and size.

use std::pin::Pin;
use std::time::Duration;

use openidconnect::{AsyncHttpClient, HttpRequest, HttpResponse};
use reqwest::Certificate;
use serde::de::DeserializeOwned;
use tokio::sync::Semaphore;

use crate::error::with_causes;
use crate::options::{ProviderOptions, check_url};

/// Time limit of a request, including the wait for its turn.
const TIMEOUT: Duration = Duration::from_secs(10);
const MAX_RESPONSE_BYTES: usize = 1 << 20;
/// Maximum number of simultaneous requests. Callers without a token can cause them.
const MAX_REQUESTS: usize = 16;

pub(crate) struct Transport {
    client: reqwest::Client,
    turns: Semaphore,
}

#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub(crate) struct RequestError(pub(crate) String);

impl Transport {
    pub(crate) fn new(options: &ProviderOptions) -> Result<Self, String> {
        // A redirect could send the secret of the client to another server.
        let mut builder = meson_http::client_builder()
            .redirect(reqwest::redirect::Policy::none())
            .user_agent(concat!("meson/", env!("CARGO_PKG_VERSION")));
        if let Some(pem) = &options.ca {
            let certificates = Certificate::from_pem_bundle(pem).unwrap_or_default();
            if certificates.is_empty() {
                return Err("the file in `ca` contains no certificate in PEM".to_owned());
            }
            builder = builder.tls_certs_only(certificates);
        }
        Ok(Self {
            client: builder.build().map_err(|error| with_causes(&error))?,
            turns: Semaphore::new(MAX_REQUESTS),
        })
    }

    pub(crate) async fn get<T: DeserializeOwned>(&self, url: &str) -> Result<T, String> {
        let request = http::Request::get(url).header("accept", "application/json");
        let request = request
            .body(Vec::new())
            .map_err(|error| format!("{url}: {error}"))?;
        let response = self.call(request).await.map_err(|error| error.0)?;
        if !response.status().is_success() {
            return Err(format!("{url} returns status {}", response.status()));
        }
        serde_json::from_slice(response.body())
            .map_err(|error| format!("{url} returns an invalid document: {error}"))
    }

    async fn send(&self, request: HttpRequest) -> Result<HttpResponse, String> {
        let failed = |error: reqwest::Error| with_causes(&error.without_url());
        // The semaphore is never closed.
        let _turn = self.turns.acquire().await;
        let request = request.try_into().map_err(failed)?;
        let mut received = self.client.execute(request).await.map_err(failed)?;
        let mut response = HttpResponse::default();
        *response.status_mut() = received.status();
        *response.headers_mut() = received.headers().clone();
        while let Some(chunk) = received.chunk().await.map_err(failed)? {
            if response.body().len() + chunk.len() > MAX_RESPONSE_BYTES {
                return Err(format!(
                    "the response has more than {MAX_RESPONSE_BYTES} bytes"
                ));
            }
            response.body_mut().extend_from_slice(&chunk);
        }
        Ok(response)
    }
}

impl<'c> AsyncHttpClient<'c> for Transport {
    type Error = RequestError;
    type Future = Pin<Box<dyn Future<Output = Result<HttpResponse, RequestError>> + Send + 'c>>;

    fn call(&'c self, request: HttpRequest) -> Self::Future {
        Box::pin(async move {
            let url = request.uri().to_string();
            check_url(&url).map_err(RequestError)?;
            let sent = tokio::time::timeout(TIMEOUT, self.send(request)).await;
            let sent = sent.unwrap_or_else(|_| Err(format!("no response in {TIMEOUT:?}")));
            sent.map_err(|reason| RequestError(format!("{url}: {reason}")))
        })
    }
}
