//! Downloads of inputs, in several parts at a time. After an error, a part continues where it stopped.
//!
//! ```text
//!  GET  /v1/tasks/T/inputs/D/pieces  ──► the sizes of the pieces of a large input
//!  GET  /v1/tasks/T/inputs/D         ──► a range of the content, or a redirect to a signed request for the store
//!  POST /v1/tasks/T/inputs/D/check   ──► after a wrong digest: the damaged piece
//! ```

use std::collections::BTreeMap;
use std::ops::Range;
use std::path::PathBuf;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use futures::stream::BoxStream;
use futures::{StreamExt, TryStreamExt};
use meson_artifacts::{BlobRef, BlobSource, Digest, Error, PIECE_BYTES};
use meson_protocol::api::ErrorBody;
use meson_protocol::task::{InputPieces, TaskPayload};
use meson_protocol::token::Secret;
use reqwest::header::{LOCATION, RANGE};
use reqwest::{Response, StatusCode};
use tokio_util::task::AbortOnDropHandle;

use crate::client::coordinators::{Coordinators, REQUEST_TIMEOUT, root_cause};
use crate::client::meter::Direction;
use crate::client::transfers::{Failed, STORE, TransferRetry, time_limit};

/// A download fails if it makes no progress for this time.
const RETRY_FOR: Duration = Duration::from_secs(300);

/// Provides the inputs of an attempt.
#[derive(Debug)]
pub struct Inputs<'a> {
    coordinators: &'a Coordinators,
    /// The permissions from the task description, by digest.
    grants: &'a BTreeMap<String, Secret>,
    /// The permission for all chunks of a project: the digest of its bundle.
    bundle: Option<Secret>,
    scope: String,
    /// Whether the store is a folder on this machine.
    is_beside_store: bool,
}

/// Returns the [scope](BlobSource::scope) of an attempt. A step must not get the file of a private owner from the
/// cache, if it only knows the digest.
pub fn scope(payload: &TaskPayload) -> String {
    payload.spec.owner.area_key()
}

impl<'a> Inputs<'a> {
    pub fn new(
        coordinators: &'a Coordinators,
        payload: &'a TaskPayload,
        is_beside_store: bool,
    ) -> Self {
        Self {
            coordinators,
            grants: &payload.grants,
            bundle: None,
            scope: scope(payload),
            is_beside_store,
        }
    }

    /// Provides the chunks of the attempt's project.
    pub fn of_project(coordinators: &'a Coordinators, payload: &'a TaskPayload) -> Self {
        Self {
            bundle: payload.bundle.clone().map(Secret::from),
            ..Self::new(coordinators, payload, false)
        }
    }

    fn input(&self, blob: &BlobRef) -> Input {
        let grant = self.grants.get(&blob.digest.to_string());
        Input {
            coordinators: self.coordinators.clone(),
            digest: blob.digest,
            bytes: blob.bytes,
            grant: self.bundle.as_ref().or(grant).cloned().unwrap_or_default(),
        }
    }

    /// Lets a coordinator search for the cause of a wrong digest. It moves damaged pieces away, so that the next upload
    /// sends them. Returns its error, or `None` if it has found none.
    pub async fn find_damage(&self, blob: &BlobRef) -> Option<String> {
        let input = self.input(blob);
        let check = |client: &reqwest::Client, url: &str| client.post(input.url(url, "/check"));
        let response = self
            .coordinators
            .request(time_limit(blob.bytes), check)
            .await
            .ok()?;
        let response = Some(response).filter(|it| it.status() == StatusCode::GONE)?;
        let error = response.json::<ErrorBody>().await.ok()?.error;
        Some(format!("{}; {}", error.message, error.remedy))
    }
}

impl BlobSource for Inputs<'_> {
    fn stream(&self, blob: &BlobRef) -> BoxStream<'static, Result<Bytes, Error>> {
        let input = self.input(blob);
        let download = async move {
            input
                .coordinators
                .meter()
                .start(Direction::Down, input.bytes);
            let (parts, parallel) = (input.parts().await?, input.coordinators.parallel());
            // A task continues while the reader of this stream is busy.
            let start =
                move |part| AbortOnDropHandle::new(tokio::spawn(input.clone().download(part)));
            let parts = futures::stream::iter(parts).map(start).buffered(parallel);
            Ok(parts.map(|ended| {
                ended.unwrap_or(Err(Error::Cancelled {
                    action: "download an input",
                }))
            }))
        };
        futures::stream::once(download).try_flatten().boxed()
    }

    fn location(&self, _: &BlobRef) -> String {
        STORE.to_owned()
    }

    fn scope(&self) -> &str {
        &self.scope
    }

    async fn local_file(&self, blob: &BlobRef) -> Option<PathBuf> {
        if !self.is_beside_store || blob.is_directory() || blob.bytes <= PIECE_BYTES {
            return None;
        }
        let input = self.input(blob);
        let mut retry = TransferRetry::new(self.coordinators, "read", blob.digest, RETRY_FOR);
        input.pieces(&mut retry).await.ok()?.file.map(PathBuf::from)
    }
}

#[derive(Clone)]
struct Input {
    coordinators: Coordinators,
    digest: Digest,
    bytes: u64,
    grant: Secret,
}

/// A range of an input.
struct Part {
    range: Range<u64>,
    /// Whether it is an object of its own in the store.
    is_piece: bool,
}

impl Input {
    fn url(&self, coordinator: &str, route: &str) -> String {
        let (task, digest, grant) = (self.coordinators.task(), self.digest, self.grant.expose());
        format!("{coordinator}/v1/tasks/{task}/inputs/{digest}{route}?grant={grant}")
    }

    async fn parts(&self) -> Result<Box<dyn Iterator<Item = Part> + Send>, Error> {
        let mut retry = TransferRetry::new(&self.coordinators, "read", self.digest, RETRY_FOR);
        let mut sizes = Vec::new();
        if self.bytes > PIECE_BYTES {
            sizes = loop {
                match self.pieces(&mut retry).await {
                    Ok(found) => break found.pieces,
                    Err(failed) => retry.wait(failed).await?,
                }
            };
        }
        let total = self.bytes;
        if sizes.is_empty() {
            let starts = (0..total).step_by(PIECE_BYTES as usize);
            return Ok(Box::new(starts.map(move |at| Part {
                range: at..total.min(at + PIECE_BYTES),
                is_piece: false,
            })));
        }
        Ok(Box::new(sizes.into_iter().scan(0, |end, bytes| {
            *end += bytes;
            Some(Part {
                range: *end - bytes..*end,
                is_piece: true,
            })
        })))
    }

    async fn pieces(&self, retry: &mut TransferRetry<'_>) -> Result<InputPieces, Failed> {
        let response = self
            .coordinators
            .request(3 * REQUEST_TIMEOUT, |client, url| {
                client.get(self.url(url, "/pieces"))
            });
        let response = response.await.map_err(Failed::Now)?;
        match response.status() {
            StatusCode::OK => response
                .json()
                .await
                .map_err(|error| Failed::Now(root_cause(&error))),
            _ => Err(self.refused(response, retry).await),
        }
    }

    async fn download(self, part: Part) -> Result<Bytes, Error> {
        let mut retry = TransferRetry::new(&self.coordinators, "read", self.digest, RETRY_FOR);
        let mut content = BytesMut::with_capacity((part.range.end - part.range.start) as usize);
        while let Err(failed) = self.receive(&part, &mut content, &mut retry).await {
            retry.wait(failed).await?;
        }
        Ok(content.freeze())
    }

    /// Adds the rest of a part to `content`.
    async fn receive(
        &self,
        part: &Part,
        content: &mut BytesMut,
        retry: &mut TransferRetry<'_>,
    ) -> Result<(), Failed> {
        let (from, end) = (part.range.start + content.len() as u64, part.range.end);
        let range = |offset: u64| format!("bytes={}-{}", from - offset, end - 1 - offset);
        let limit = time_limit(end - from);
        let options = [
            ("direct", std::mem::replace(&mut retry.is_direct, true)),
            ("piece", part.is_piece),
        ];
        let response = self.coordinators.request(limit, |client, url| {
            client
                .get(self.url(url, ""))
                .query(&options)
                .header(RANGE, range(0))
        });
        let mut response = response.await.map_err(Failed::Now)?;
        if let Some(url) = response
            .headers()
            .get(LOCATION)
            .and_then(|it| it.to_str().ok())
        {
            let range = range(if part.is_piece { part.range.start } else { 0 });
            let request = self.coordinators.store().get(url).header(RANGE, range);
            response = retry.ask_store(request, limit).await?;
        } else if response.status() != StatusCode::PARTIAL_CONTENT {
            return Err(self.refused(response, retry).await);
        }
        let size = (end - part.range.start) as usize;
        while content.len() < size {
            let chunk = response.chunk().await;
            let chunk = chunk.map_err(|error| Failed::Now(root_cause(&error.without_url())))?;
            let Some(mut chunk) = chunk else {
                // The object is too short, so its digest is wrong.
                content.resize(size, 0);
                break;
            };
            chunk.truncate(size - content.len());
            content.extend_from_slice(&chunk);
            self.coordinators.meter().moved(chunk.len());
            retry.progressed();
        }
        Ok(())
    }

    async fn refused(&self, response: Response, retry: &mut TransferRetry<'_>) -> Failed {
        match response.status() {
            StatusCode::GONE | StatusCode::RANGE_NOT_SATISFIABLE => {
                Failed::Finally(Error::NotFound {
                    object: self.digest.to_string(),
                    store: STORE.to_owned(),
                })
            }
            StatusCode::CONFLICT => match response.json::<ErrorBody>().await {
                Ok(ErrorBody { error }) => Failed::Finally(Error::External {
                    url: self.digest.to_string(),
                    problem: format!("{}; {}", error.message, error.remedy),
                    is_temporary: false,
                }),
                Err(error) => Failed::Now(root_cause(&error)),
            },
            _ => retry.refused(response).await,
        }
    }
}
