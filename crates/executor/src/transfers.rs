//! Downloads of inputs and uploads of outputs. Only coordinators have the credentials of the artifact store.
//!
//! ```text
//!  GET  /v1/tasks/T/inputs/D   ──► the content, or a redirect to a signed request for the store
//!  POST /v1/tasks/T/outputs/D  ──► where to send the content: a signed request for the store, or …
//!  PUT  /v1/tasks/T/outputs/D  ──► … the coordinator
//! ```
//!
//! After an error, a download continues where it stopped, and an upload starts again. If the store has failed, the next
//! request takes a detour through a coordinator, because the agent may have no access to the store.

use std::collections::BTreeMap;
use std::ops::ControlFlow;
use std::time::Duration;

use bytes::Bytes;
use futures::stream::BoxStream;
use futures::{StreamExt, TryStreamExt};
use meson_artifacts::{BlobRef, BlobSource, Error, PendingUpload};
use meson_core::owner::Owner;
use meson_protocol::task::UploadPlace;
use meson_protocol::token::Secret;
use reqwest::header::{CONTENT_LENGTH, LOCATION, RANGE};
use reqwest::{Body, RequestBuilder, Response, StatusCode};

use crate::coordinators::{Coordinators, LONGEST_PAUSE, REQUEST_TIMEOUT, root_cause, short_body};
use crate::meter::Direction;
use crate::retry::Retry;

/// The part of a download that one request asks for. It limits the time of a request.
const WINDOW_BYTES: u64 = 256 << 20;
/// A slower request is cancelled and repeated.
const MIN_BYTES_PER_SECOND: u64 = 1 << 20;
/// A download fails if it makes no progress for this time.
const RETRY_DOWNLOAD_FOR: Duration = Duration::from_secs(300);
/// An upload is repeated for this time after its first failure. If it fails, the finished step runs again.
const RETRY_UPLOAD_FOR: Duration = Duration::from_secs(90 * 60);
const STORE: &str = "the artifact store";

/// Returns the time limit for a request that transfers `bytes`.
fn time_limit(bytes: u64) -> Duration {
    REQUEST_TIMEOUT * 3 + Duration::from_secs(bytes / MIN_BYTES_PER_SECOND)
}

/// Decides whether a failed transfer is tried again.
struct TransferRetry {
    retry: Retry,
    /// Begins with the first failure.
    limit: Duration,
    /// The number of responses by coordinators of release 0.1, which do not have these routes.
    unknown_routes: usize,
}

impl TransferRetry {
    fn new(limit: Duration) -> Self {
        Self {
            retry: Retry::new(LONGEST_PAUSE),
            limit,
            unknown_routes: 0,
        }
    }

    /// Sends the next request to another coordinator first.
    fn unknown_route(&mut self, coordinators: &Coordinators) {
        coordinators.skip();
        self.unknown_routes += 1;
    }

    /// Waits before the next try. Returns false if there is none.
    ///
    /// If the cluster was downgraded to release 0.1, no coordinator can take the transfer. The attempt then fails
    /// soon, so that a coordinator of that release starts it again. Each coordinator must have responded twice,
    /// because a newer one may be restarting.
    async fn wait(&mut self, coordinators: &Coordinators, failure: &str) -> bool {
        coordinators.meter().failed(failure);
        self.retry.limit(self.limit);
        self.unknown_routes < 2 * coordinators.count() && self.retry.wait().await
    }
}

/// Provides the inputs of an attempt.
#[derive(Debug)]
pub struct Inputs<'a> {
    coordinators: &'a Coordinators,
    grants: &'a BTreeMap<String, Secret>,
    scope: String,
}

impl<'a> Inputs<'a> {
    /// `grants` are the permissions from the task description, by digest.
    pub fn new(
        coordinators: &'a Coordinators,
        grants: &'a BTreeMap<String, Secret>,
        owner: &Owner,
    ) -> Self {
        Self {
            coordinators,
            grants,
            scope: if owner.is_default() {
                String::new()
            } else {
                owner.key()
            },
        }
    }
}

impl BlobSource for Inputs<'_> {
    fn stream(&self, blob: &BlobRef) -> BoxStream<'static, Result<Bytes, Error>> {
        let digest = blob.digest.to_string();
        let grant = self.grants.get(&digest).map_or("", Secret::expose);
        self.coordinators.meter().start(Direction::Down, blob.bytes);
        let download = Download {
            coordinators: self.coordinators.clone(),
            path: format!(
                "/v1/tasks/{}/inputs/{digest}?grant={grant}",
                self.coordinators.task()
            ),
            digest,
            from: 0,
            size: blob.bytes,
            body: None,
            through_coordinator: false,
            retry: TransferRetry::new(RETRY_DOWNLOAD_FOR),
        };
        futures::stream::try_unfold(download, |mut download| async move {
            let piece = download.next().await?;
            Ok(piece.map(|piece| (piece, download)))
        })
        .boxed()
    }

    fn location(&self, _: &BlobRef) -> String {
        STORE.to_owned()
    }

    /// A step must not get the file of a private owner from the cache, if it only knows the digest.
    fn scope(&self) -> &str {
        &self.scope
    }
}

struct Download {
    coordinators: Coordinators,
    path: String,
    digest: String,
    /// The number of bytes received.
    from: u64,
    size: u64,
    /// The response to the current request.
    body: Option<Response>,
    /// Set if the store did not respond to a signed request: the agent may have no access to it.
    through_coordinator: bool,
    retry: TransferRetry,
}

impl Download {
    /// Returns the next bytes, or `None` at the end.
    async fn next(&mut self) -> Result<Option<Bytes>, Error> {
        while self.from < self.size {
            let failure = match &mut self.body {
                None => match self.open().await? {
                    ControlFlow::Continue(()) => continue,
                    ControlFlow::Break(failure) => failure,
                },
                Some(body) => match body.chunk().await {
                    Ok(Some(piece)) => {
                        self.from += piece.len() as u64;
                        self.coordinators.meter().moved(piece.len());
                        self.retry = TransferRetry::new(RETRY_DOWNLOAD_FOR);
                        return Ok(Some(piece));
                    }
                    Ok(None) => {
                        self.body = None;
                        continue;
                    }
                    Err(error) => {
                        self.body = None;
                        root_cause(&error)
                    }
                },
            };
            tracing::debug!(
                digest = self.digest,
                offset = self.from,
                failure,
                "a download was interrupted"
            );
            if !self.retry.wait(&self.coordinators, &failure).await {
                return Err(failed("read", &self.digest, failure));
            }
        }
        Ok(None)
    }

    /// Sends the next request. Breaks with the failure if it can be repeated.
    async fn open(&mut self) -> Result<ControlFlow<String>, Error> {
        let to = self.size.min(self.from + WINDOW_BYTES);
        let range = format!("bytes={}-{}", self.from, to - 1);
        let limit = time_limit(to - self.from);
        let direct = if self.through_coordinator {
            "&direct=false"
        } else {
            ""
        };
        let response = self.coordinators.request(limit, |client, url| {
            client
                .get(format!("{url}{}{direct}", self.path))
                .header(RANGE, &range)
        });
        let response = match response.await {
            Ok(response) => response,
            Err(failure) => {
                self.through_coordinator = false;
                return Ok(ControlFlow::Break(failure));
            }
        };
        let status = response.status();
        if status == StatusCode::PARTIAL_CONTENT {
            self.body = Some(response);
            return Ok(ControlFlow::Continue(()));
        }
        if let Some(url) = response
            .headers()
            .get(LOCATION)
            .and_then(|it| it.to_str().ok())
        {
            let request = self.coordinators.store().get(url).header(RANGE, &range);
            return Ok(
                match to_store(request.timeout(limit), StatusCode::PARTIAL_CONTENT).await {
                    Ok(response) => {
                        self.body = Some(response);
                        ControlFlow::Continue(())
                    }
                    Err(failure) => {
                        self.through_coordinator = true;
                        ControlFlow::Break(failure)
                    }
                },
            );
        }
        let failure = format!("{status} {}", short_body(response).await);
        if is_unknown_route(status) {
            self.retry.unknown_route(&self.coordinators);
            return Ok(ControlFlow::Break(failure));
        }
        if status == StatusCode::GONE {
            return Err(Error::NotFound {
                object: self.digest.clone(),
                store: STORE.to_owned(),
            });
        }
        Err(failed("read", &self.digest, failure))
    }
}

/// Sends a signed request. The failure does not contain its URL, which gives access to the store.
async fn to_store(request: RequestBuilder, expected: StatusCode) -> Result<Response, String> {
    let failure = match request.send().await {
        Ok(response) if response.status() == expected => return Ok(response),
        Ok(response) => response.status().to_string(),
        Err(error) => root_cause(&error.without_url()),
    };
    tracing::warn!(failure, "a request to the artifact store failed");
    Err(format!("{STORE}: {failure}"))
}

fn failed(action: &'static str, digest: &str, failure: String) -> Error {
    Error::Store {
        action,
        object: digest.to_owned(),
        store: STORE.to_owned(),
        source: failure.into(),
    }
}

/// Stores a file or a directory. It is durable when this returns.
///
/// # Errors
/// [`Error::Changed`] if the content has changed since its digest was computed; otherwise the error of the last
/// try.
pub async fn upload(coordinators: &Coordinators, content: &PendingUpload) -> Result<(), Error> {
    let digest = content.blob().digest.to_string();
    coordinators
        .meter()
        .start(Direction::Up, content.blob().bytes);
    let mut retry = TransferRetry::new(RETRY_UPLOAD_FOR);
    let mut direct = true;
    loop {
        let failure = match send(coordinators, content, &mut direct, &mut retry).await? {
            ControlFlow::Continue(()) => return Ok(()),
            ControlFlow::Break(failure) => failure,
        };
        tracing::debug!(digest, failure, "an upload was interrupted");
        if !retry.wait(coordinators, &failure).await {
            return Err(failed("write", &digest, failure));
        }
    }
}

/// Tries to upload the content once. Breaks with the failure if the upload can be repeated. With `direct`, the
/// content is sent to the store if that accepts signed requests.
async fn send(
    coordinators: &Coordinators,
    content: &PendingUpload,
    direct: &mut bool,
    retry: &mut TransferRetry,
) -> Result<ControlFlow<String>, Error> {
    let blob = content.blob();
    let digest = blob.digest.to_string();
    let path = format!(
        "/v1/tasks/{}/outputs/{digest}?bytes={}",
        coordinators.task(),
        blob.bytes
    );
    let body = || {
        let meter = coordinators.meter().clone();
        let blocks = content.stream().inspect_ok(move |it| meter.moved(it.len()));
        Body::wrap_stream(blocks.map_err(std::io::Error::other))
    };
    let limit = time_limit(blob.bytes);

    if *direct {
        let response = coordinators.request(REQUEST_TIMEOUT, |client, url| {
            client.post(format!("{url}{path}"))
        });
        let response = match response.await {
            Ok(response) if response.status().is_success() => response,
            Ok(response) => return refused(coordinators, &digest, response, retry).await,
            Err(failure) => return Ok(ControlFlow::Break(failure)),
        };
        let place = match response.json::<UploadPlace>().await {
            Ok(place) => place,
            Err(error) => return Ok(ControlFlow::Break(root_cause(&error))),
        };
        if let Some(url) = place.url {
            *direct = false;
            let request = coordinators.store().put(url.expose());
            let request = place
                .headers
                .iter()
                .fold(request, |request, (name, value)| {
                    request.header(name, value)
                });
            let sent = request
                .header(CONTENT_LENGTH, blob.bytes)
                .timeout(limit)
                .body(body());
            return Ok(match to_store(sent, StatusCode::OK).await {
                Ok(_) => ControlFlow::Continue(()),
                Err(failure) => ControlFlow::Break(failure),
            });
        }
    }

    *direct = true;
    let response = coordinators.request(limit, |client, url| {
        client
            .put(format!("{url}{path}"))
            .header(CONTENT_LENGTH, blob.bytes)
            .body(body())
    });
    match response.await {
        Ok(response) if response.status().is_success() => Ok(ControlFlow::Continue(())),
        Ok(response) if response.status() == StatusCode::UNPROCESSABLE_ENTITY => {
            Err(content.changed())
        }
        Ok(response) => refused(coordinators, &digest, response, retry).await,
        Err(failure) => Ok(ControlFlow::Break(failure)),
    }
}

/// Handles an error response of a coordinator.
async fn refused(
    coordinators: &Coordinators,
    digest: &str,
    response: Response,
    retry: &mut TransferRetry,
) -> Result<ControlFlow<String>, Error> {
    let status = response.status();
    let failure = format!("{status} {}", short_body(response).await);
    if is_unknown_route(status) {
        retry.unknown_route(coordinators);
        return Ok(ControlFlow::Break(failure));
    }
    Err(failed("write", digest, failure))
}

/// Returns whether a coordinator does not have these routes, because it runs release 0.1.
fn is_unknown_route(status: StatusCode) -> bool {
    matches!(
        status,
        StatusCode::NOT_FOUND | StatusCode::METHOD_NOT_ALLOWED
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::coordinators::Clients;

    #[tokio::test(start_paused = true)]
    async fn long_upload_is_repeated_for_an_hour_after_its_first_failure() {
        let mut payload = crate::fixtures::payload("r-1.a.1", "true");
        payload.coordinators = vec!["http://127.0.0.1:9".to_owned()];
        let coordinators = Coordinators::of(&Clients::new().unwrap(), &payload, "t").unwrap();
        let mut retry = TransferRetry::new(RETRY_UPLOAD_FOR);
        for (hours, is_repeated) in [(3, true), (1, true), (1, false)] {
            tokio::time::advance(Duration::from_secs(hours * 3600)).await;
            assert_eq!(retry.wait(&coordinators, "reset").await, is_repeated);
        }
    }
}
