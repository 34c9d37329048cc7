//! Requests to the coordinators. Each coordinator can answer them.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, Weak};
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use meson_artifacts::Digest;
use meson_http::silence::Silences;
use meson_protocol::api::{AUTHORITY_HEADER, ErrorBody};
use meson_protocol::task::TaskPayload;
use meson_protocol::token::Secret;
use reqwest::redirect::Policy;
use reqwest::{Certificate, Client, ClientBuilder, RequestBuilder, Response, StatusCode, Url};

use crate::client::meter::Meter;
use crate::client::retry::Retry;
use crate::failure::TaskFailure;
use crate::mutex::lock;

/// A small request ends after this time without progress, even if its coordinator answers probes.
pub(crate) const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);
/// The time limit for a bundle, including all retries.
const BUNDLE_WITHIN: Duration = Duration::from_secs(60);
/// The longest pause between two tries.
pub(crate) const LONGEST_PAUSE: Duration = Duration::from_secs(5);

/// The pause between two requests for the URLs of the coordinators.
const FOLLOW_EVERY: Duration = Duration::from_secs(10);

const MAX_AUTHORITY_BYTES: usize = 1 << 20;

/// Certificate authorities in PEM, and the client that trusts them.
type Cached = Mutex<Option<(String, Client)>>;

/// The HTTP clients of this executor.
#[derive(Debug)]
pub struct Clients {
    /// Trusts the certificate authorities of the system.
    pub system: Client,
    /// The clients for the authorities that the last attempt named. They rarely change.
    cluster: Cached,
    store: Cached,
    /// Lets each attempt avoid the coordinators that an earlier one has found silent.
    silences: Silences,
}

impl Clients {
    /// # Errors
    /// The system does not allow HTTP clients.
    pub fn new() -> Result<Self, reqwest::Error> {
        let system = meson_http::build::<reqwest::Error>(|| Ok(builder()))?;
        Ok(Self {
            system,
            cluster: Mutex::default(),
            store: Mutex::default(),
            silences: Silences::default(),
        })
    }

    /// Returns a client that trusts only these certificate authorities (PEM). `None`: those of the system.
    ///
    /// # Errors
    /// `authority` does not contain a certificate.
    fn trusting(&self, cached: &Cached, authority: Option<&str>) -> Result<Client, String> {
        let Some(authority) = authority else {
            return Ok(self.system.clone());
        };
        let mut cached = lock(cached);
        if let Some((known, client)) = &*cached
            && known == authority
        {
            return Ok(client.clone());
        }
        let client = client_trusting(authority)?;
        *cached = Some((authority.to_owned(), client.clone()));
        Ok(client)
    }
}

fn client_trusting(authority: &str) -> Result<Client, String> {
    let failed = |error: reqwest::Error| {
        let cause = root_cause(&error);
        format!("cannot use the certificate of an authority: {cause}")
    };
    let certificates = Certificate::from_pem_bundle(authority.as_bytes()).map_err(failed)?;
    builder()
        .tls_certs_only(certificates)
        .build()
        .map_err(failed)
}

fn digest(authority: &str) -> String {
    Digest::of(authority.as_bytes()).to_hex()
}

fn builder() -> ClientBuilder {
    // A coordinator redirects to the store, which needs another client.
    let redirects = Policy::custom(|attempt| {
        let is_coordinator = |url: &Url| url.path().contains("/v1/tasks/");
        match attempt.previous().iter().any(is_coordinator) {
            true => attempt.stop(),
            false => Policy::default().redirect(attempt),
        }
    });
    meson_http::client_builder()
        .redirect(redirects)
        .connect_timeout(Duration::from_secs(2))
        .pool_idle_timeout(Duration::from_secs(30))
}

/// The coordinators for one attempt, with its token. Cheap to clone.
#[derive(Debug, Clone)]
pub struct Coordinators(Arc<Shared>);

#[derive(Debug)]
struct Shared {
    /// The digest of the certificate authorities, and the client that trusts them.
    client: Mutex<(String, Client)>,
    /// For signed requests to the artifact store.
    store: Client,
    /// The number of failed requests to the store in a row, and of the detours after them.
    store_failures: AtomicUsize,
    /// The number of pieces that are on their way at a time.
    parallel: usize,
    meter: Meter,
    urls: Mutex<Arc<[String]>>,
    /// The index of the coordinator that receives the next request first.
    current: AtomicUsize,
    silences: Silences,
    /// The id of the task.
    task: String,
    token: Secret,
}

impl Coordinators {
    /// Returns the coordinators of an attempt.
    ///
    /// # Errors
    /// The description of the attempt has an invalid certificate.
    pub fn of(clients: &Clients, payload: &TaskPayload, task: &str) -> Result<Self, TaskFailure> {
        let trusting = |cached, authority: &Option<String>| {
            let client = clients.trusting(cached, authority.as_deref());
            client.map_err(TaskFailure::infrastructure)
        };
        let shared = Arc::new(Shared {
            client: Mutex::new((
                digest(payload.authority.as_deref().unwrap_or_default()),
                trusting(&clients.cluster, &payload.authority)?,
            )),
            store: trusting(&clients.store, &payload.store_authority)?,
            store_failures: AtomicUsize::new(0),
            // The pieces use a part of the step's memory, which is free before and after its process.
            parallel: (payload.spec.resources.mem.0 / (4 * (8 << 20))).clamp(2, 8) as usize,
            meter: Meter::default(),
            urls: Mutex::new(base_urls(&payload.coordinators)),
            current: AtomicUsize::new(0),
            silences: clients.silences.clone(),
            task: task.to_owned(),
            token: payload.token.clone(),
        });
        if let Ok(runtime) = tokio::runtime::Handle::try_current() {
            runtime.spawn(follow_members(Arc::downgrade(&shared)));
        }
        Ok(Self(shared))
    }

    fn urls(&self) -> Arc<[String]> {
        Arc::clone(&lock(&self.0.urls))
    }

    fn client(&self) -> MutexGuard<'_, (String, Client)> {
        lock(&self.0.client)
    }

    /// Trusts the authorities that the coordinators have now, if their digest is `announced`.
    async fn follow_authority(&self, announced: &str) -> Result<(), String> {
        let response = self.call("authority", |client, url| client.get(url));
        let pem = body(response.await?, MAX_AUTHORITY_BYTES).await?;
        let pem = String::from_utf8_lossy(&pem);
        if digest(&pem) == announced {
            *self.client() = (announced.to_owned(), client_trusting(&pem)?);
        }
        Ok(())
    }

    /// Returns the number of coordinators.
    pub fn count(&self) -> usize {
        self.urls().len()
    }

    /// Returns the id of the task.
    pub(crate) fn task(&self) -> &str {
        &self.0.task
    }

    /// Sends the next request to another coordinator first.
    pub(crate) fn skip(&self) {
        self.0.current.fetch_add(1, Ordering::Relaxed);
    }

    /// Returns the client for signed requests to the artifact store.
    pub(crate) fn store(&self) -> &Client {
        &self.0.store
    }

    pub(crate) fn store_answered(&self, has_succeeded: bool) {
        match has_succeeded {
            true => self.0.store_failures.store(0, Ordering::Relaxed),
            false => drop(self.0.store_failures.fetch_add(1, Ordering::Relaxed)),
        }
    }

    /// Returns whether a new transfer should try the store first. After many failures in a row, only a few do.
    pub(crate) fn tries_store(&self) -> bool {
        const MANY: usize = 16;
        let failures = &self.0.store_failures;
        failures.load(Ordering::Relaxed) < MANY
            || failures.fetch_add(1, Ordering::Relaxed) % MANY == 1
    }

    /// Returns the number of pieces that are on their way at a time.
    pub(crate) fn parallel(&self) -> usize {
        self.0.parallel
    }

    /// Returns the progress of the attempt's downloads and uploads.
    pub(crate) fn meter(&self) -> &Meter {
        &self.0.meter
    }

    /// Sends a small [request](Self::request) to a route of the task, like `secrets`. `request` gets the whole URL.
    pub(crate) async fn call(
        &self,
        route: &str,
        request: impl Fn(&Client, String) -> RequestBuilder,
    ) -> Result<Response, String> {
        let path = format!("/v1/tasks/{}/{route}", self.task());
        let request = move |client: &Client, url: &str| request(client, format!("{url}{path}"));
        self.request(REQUEST_TIMEOUT, request).await
    }

    /// Sends a request to one coordinator after the other, until one returns a response other than a temporary
    /// error. Starts with the coordinator that responded last, and leaves one that is [silent](meson_http::silence).
    /// `limit` is the longest time without progress, for the request and for the body of its response.
    pub(crate) async fn request(
        &self,
        limit: Duration,
        request: impl Fn(&Client, &str) -> RequestBuilder,
    ) -> Result<Response, String> {
        let shared = &*self.0;
        let (urls, client) = (self.urls(), self.client().1.clone());
        let current = shared.current.load(Ordering::Relaxed);
        let mut failure = "the task has no coordinators".to_owned();
        // A coordinator that responds knows the cause, such as a lost store. One that is down must not hide it.
        let mut explanation = None;
        for index in shared.silences.order(&urls, current) {
            let url = &urls[index];
            let request = request(&client, url)
                .bearer_auth(shared.token.expose())
                .header("X-Meson-Task", &shared.task);
            let watch = shared.silences.watch(&urls, index).within(limit);
            match Box::pin(watch.send(request)).await {
                Ok(response) if !is_temporary(response.status()) => {
                    shared.current.store(index, Ordering::Relaxed);
                    return Ok(response);
                }
                Ok(response) => {
                    failure = format!("{url} returned {}", response.status());
                    if explanation.is_none() {
                        explanation = message_in(response)
                            .await
                            .map(|it| format!("{failure}: {it}"));
                    }
                }
                Err(error) => failure = format!("{url}: {}", root_cause(&error)),
            }
        }
        Err(explanation.unwrap_or(failure))
    }

    /// Downloads a bundle. The caller must verify its digest.
    ///
    /// # Errors
    /// No coordinator has sent the bundle within a minute, or the token was refused.
    pub async fn bundle(&self, digest: &str, max_bytes: usize) -> Result<Bytes, TaskFailure> {
        let mut retry = Retry::within(BUNDLE_WITHIN, LONGEST_PAUSE);
        loop {
            let response = self.request(REQUEST_TIMEOUT, |client, url| {
                client.get(format!("{url}/v1/bundles/{digest}"))
            });
            let failure = match response.await {
                Ok(response) if response.status().is_success() => {
                    match body(response, max_bytes).await {
                        Ok(bytes) => return Ok(bytes),
                        Err(failure) => failure,
                    }
                }
                Ok(response) => {
                    let status = response.status();
                    let failure = format!("{status} {}", short_body(response).await);
                    if matches!(status, StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN) {
                        return Err(TaskFailure::infrastructure(format!(
                            "cannot fetch the workflow's files (bundle {digest}): {failure}"
                        )));
                    }
                    // Another coordinator may have the bundle.
                    self.skip();
                    failure
                }
                Err(failure) => failure,
            };
            tracing::debug!(digest, failure, "cannot download a bundle");
            if !retry.wait().await {
                return Err(TaskFailure::infrastructure(format!(
                    "cannot fetch the workflow's files (bundle {digest}): {failure}; check that the agent can reach \
                     {}",
                    self.urls().join(", ")
                )));
            }
        }
    }
}

fn base_urls(urls: &[String]) -> Arc<[String]> {
    let urls = urls.iter().map(|url| url.trim_end_matches('/').to_owned());
    urls.collect()
}

/// Updates the URLs and the authorities while they are in use. A long attempt can outlive those that it has started with.
async fn follow_members(shared: Weak<Shared>) {
    loop {
        tokio::time::sleep(FOLLOW_EVERY).await;
        let Some(coordinators) = shared.upgrade().map(Coordinators) else {
            return;
        };
        let response = coordinators.call("coordinators", |client, url| client.get(url));
        let Ok(response) = response.await else {
            continue;
        };
        let announced = response.headers().get(AUTHORITY_HEADER).cloned();
        let list = body(response, 64 << 10).await.unwrap_or_default();
        if let Some(announced) = announced.as_ref().and_then(|it| it.to_str().ok())
            && announced != coordinators.client().0
            && let Err(failure) = coordinators.follow_authority(announced).await
        {
            tracing::debug!(failure, "cannot read the new certificate authorities");
        }
        let urls: Vec<String> = serde_json::from_slice(&list).unwrap_or_default();
        if !urls.is_empty() {
            let (mut known, urls) = (lock(&coordinators.0.urls), base_urls(&urls));
            if *known != urls {
                // The list begins with the live coordinators of this region.
                coordinators.0.current.store(0, Ordering::Relaxed);
                *known = urls;
            }
        }
    }
}

/// Returns whether another coordinator, or the same one later, may return another status.
fn is_temporary(status: StatusCode) -> bool {
    status.is_server_error()
        || status == StatusCode::TOO_MANY_REQUESTS
        || status == StatusCode::REQUEST_TIMEOUT
}

pub(crate) async fn body(mut response: Response, max_bytes: usize) -> Result<Bytes, String> {
    let mut bytes = BytesMut::new();
    while let Some(chunk) = response.chunk().await.map_err(|error| root_cause(&error))? {
        if bytes.len() + chunk.len() > max_bytes {
            return Err(format!("the response is longer than {max_bytes} bytes"));
        }
        bytes.extend_from_slice(&chunk);
    }
    Ok(bytes.freeze())
}

/// Returns the message of a coordinator's error. `None`: the response has none, like that of a proxy.
async fn message_in(response: Response) -> Option<String> {
    let bytes = body(response, 64 << 10).await.ok()?;
    let mut message = serde_json::from_slice::<ErrorBody>(&bytes)
        .ok()?
        .error
        .message;
    crate::failure::truncate(&mut message, 500);
    Some(message)
}

/// Returns the beginning of an error message in a response.
pub(crate) async fn short_body(response: Response) -> String {
    let mut text = match body(response, 64 << 10).await {
        Ok(bytes) => String::from_utf8_lossy(&bytes).trim().to_owned(),
        Err(failure) => failure,
    };
    crate::failure::truncate(&mut text, 300);
    text
}

/// Returns the innermost cause. The outer errors of `reqwest` only state that a request failed.
pub fn root_cause(error: &dyn std::error::Error) -> String {
    let mut cause = error;
    while let Some(inner) = cause.source() {
        cause = inner;
    }
    cause.to_string()
}

#[cfg(test)]
mod tests {
    use std::io::{BufRead, BufReader, Write};

    use super::*;

    /// Returns the URL of a server that reads one request, sends this text, and closes the connection.
    fn server(response: &'static str) -> String {
        let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        std::thread::spawn(move || {
            let (mut stream, _) = listener.accept().unwrap();
            assert!(
                BufReader::new(&stream)
                    .lines()
                    .any(|it| it.unwrap().is_empty())
            );
            stream.write_all(response.as_bytes()).unwrap();
        });
        url
    }

    #[tokio::test]
    async fn dead_coordinator_does_not_hide_an_explanation() {
        let live = concat!(
            "HTTP/1.1 503 Service Unavailable\r\n\r\n",
            r#"{"error": {"code": "unavailable", "message": "[store.eu] is down"}}"#
        );
        let client = Clients::new().unwrap().system;
        let coordinators = Coordinators(Arc::new(Shared {
            client: Mutex::new((String::new(), client.clone())),
            store: client,
            store_failures: AtomicUsize::new(0),
            parallel: 1,
            meter: Meter::default(),
            urls: Mutex::new(base_urls(&["", live, ""].map(server))),
            current: AtomicUsize::new(0),
            silences: Silences::default(),
            task: "task".to_owned(),
            token: serde_json::from_str(r#""token""#).unwrap(),
        }));
        let response = coordinators.request(REQUEST_TIMEOUT, |client, url| client.get(url));
        let error = response.await.unwrap_err();
        assert!(error.ends_with("[store.eu] is down"), "{error}");
    }

    #[test]
    fn an_authority_without_a_certificate_is_refused() {
        let clients = Clients::new().unwrap();
        assert!(clients.trusting(&clients.cluster, None).is_ok());
        let bad = "-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----\n";
        let error = clients.trusting(&clients.cluster, Some(bad)).unwrap_err();
        assert!(error.contains("of an authority"), "{error}");
    }
}
