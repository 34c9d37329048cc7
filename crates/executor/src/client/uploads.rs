//! Uploads of outputs. Each piece is repeated on its own.
//!
//! ```text
//!  POST /v1/tasks/T/outputs/D         ──► where to send a blob or a piece: nowhere, to the store, or …
//!  PUT  /v1/tasks/T/outputs/D         ──► … to the coordinator
//!  PUT  /v1/tasks/T/outputs/D/pieces  ──► the list of pieces, at the end
//! ```

use std::path::PathBuf;
use std::time::Duration;

use bytes::Bytes;
use futures::TryStreamExt;
use meson_artifacts::{BlobRef, BlobSink, Digest, Error, PendingUpload};
use meson_protocol::task::UploadPlace;
use reqwest::header::CONTENT_LENGTH;
use reqwest::{Body, StatusCode};

use crate::client::coordinators::{Coordinators, REQUEST_TIMEOUT, root_cause};
use crate::client::meter::Direction;
use crate::client::transfers::{Failed, TransferRetry, time_limit};

/// A request is repeated for this time after its first failure. Then the finished step runs again.
const RETRY_FOR: Duration = Duration::from_secs(90 * 60);

/// Receives the outputs of an attempt.
pub struct Outputs<'a>(pub &'a Coordinators);

/// A blob without pieces, or a piece.
struct Object<F> {
    digest: Digest,
    bytes: u64,
    is_piece: bool,
    body: F,
    /// The error if the receiver finds another digest. `None`: the damage has happened on the way.
    changed: Option<PathBuf>,
}

impl Outputs<'_> {
    fn url(&self, coordinator: &str, digest: Digest) -> String {
        format!("{coordinator}/v1/tasks/{}/outputs/{digest}", self.0.task())
    }

    /// Returns the path of a blob in a store on this machine. `None`: there is none, or no coordinator responds.
    pub async fn local_file(&self, blob: &BlobRef) -> Option<PathBuf> {
        let mut retry = TransferRetry::new(self.0, "write", blob.digest, RETRY_FOR);
        let place = self.place(blob.digest, blob.bytes, false, &mut retry).await;
        place.ok()?.file.map(PathBuf::from)
    }

    async fn place(
        &self,
        digest: Digest,
        bytes: u64,
        is_piece: bool,
        retry: &mut TransferRetry<'_>,
    ) -> Result<UploadPlace, Failed> {
        let response = self.0.request(REQUEST_TIMEOUT, |client, url| {
            let request = client.post(self.url(url, digest));
            request
                .query(&[("bytes", bytes)])
                .query(&[("piece", is_piece)])
        });
        let response = response.await.map_err(Failed::Now)?;
        if !response.status().is_success() {
            return Err(retry.refused(response).await);
        }
        response
            .json()
            .await
            .map_err(|error| Failed::Now(root_cause(&error)))
    }

    async fn store(&self, object: Object<impl Fn() -> Body + Sync>) -> Result<(), Error> {
        let mut retry = TransferRetry::new(self.0, "write", object.digest, RETRY_FOR);
        let mut is_first = true;
        while let Err(failed) = self.try_store(&object, &mut is_first, &mut retry).await {
            retry.wait(failed).await?;
        }
        Ok(())
    }

    async fn store_bytes(
        &self,
        digest: Digest,
        content: Bytes,
        is_piece: bool,
    ) -> Result<(), Error> {
        let (bytes, body) = (content.len() as u64, || content.clone().into());
        self.store(Object {
            digest,
            bytes,
            is_piece,
            body,
            changed: None,
        })
        .await?;
        self.0.meter().moved(content.len());
        Ok(())
    }

    /// `is_first` is true until a coordinator has returned a place.
    async fn try_store(
        &self,
        object: &Object<impl Fn() -> Body + Sync>,
        is_first: &mut bool,
        retry: &mut TransferRetry<'_>,
    ) -> Result<(), Failed> {
        let &Object {
            digest,
            bytes,
            is_piece,
            ..
        } = object;
        let limit = time_limit(bytes);
        let is_direct = std::mem::replace(&mut retry.is_direct, true);
        if is_direct || *is_first {
            let place = self.place(digest, bytes, is_piece, retry).await?;
            *is_first = false;
            if is_piece && !place.takes_pieces {
                return Err(Failed::Finally(Error::NoPieces));
            }
            if place.is_stored {
                return Ok(());
            }
            if let Some(url) = place.url.filter(|_| is_direct) {
                let request = self
                    .0
                    .store()
                    .put(url.expose())
                    .header(CONTENT_LENGTH, bytes);
                let request = place
                    .headers
                    .iter()
                    .fold(request, |request, (name, value)| {
                        request.header(name, value)
                    });
                return retry
                    .ask_store(request.body((object.body)()), limit)
                    .await
                    .map(drop);
            }
        }
        let response = self.0.request(limit, |client, url| {
            let request = client.put(self.url(url, digest)).query(&[("bytes", bytes)]);
            request.header(CONTENT_LENGTH, bytes).body((object.body)())
        });
        let response = response.await.map_err(Failed::Now)?;
        match (response.status(), object.changed.clone()) {
            (status, _) if status.is_success() => Ok(()),
            (StatusCode::UNPROCESSABLE_ENTITY, Some(path)) => {
                Err(Failed::Finally(Error::Changed { path }))
            }
            (StatusCode::UNPROCESSABLE_ENTITY, None) => {
                Err(Failed::Now("the data was damaged on its way".to_owned()))
            }
            _ => Err(retry.refused(response).await),
        }
    }
}

impl BlobSink for Outputs<'_> {
    fn parallel(&self) -> usize {
        self.0.parallel()
    }

    fn begin(&self, bytes: u64) {
        self.0.meter().start(Direction::Up, bytes);
    }

    async fn put(&self, digest: Digest, content: Bytes) -> Result<(), Error> {
        self.store_bytes(digest, content, false).await
    }

    async fn put_piece(&self, digest: Digest, content: Bytes) -> Result<(), Error> {
        self.store_bytes(digest, content, true).await
    }

    async fn put_list(&self, blob: &BlobRef, list: Bytes) -> Result<(), Error> {
        let digest = blob.digest;
        let mut retry = TransferRetry::new(self.0, "write", digest, RETRY_FOR);
        loop {
            // The coordinator may have to read all pieces.
            let response = self.0.request(time_limit(blob.bytes / 256), |client, url| {
                client
                    .put(self.url(url, digest) + "/pieces")
                    .body(list.clone())
            });
            let failed = match response.await {
                Ok(response) if response.status().is_success() => return Ok(()),
                Ok(response) if response.status() == StatusCode::CONFLICT => {
                    return Err(Error::MissingPiece { digest });
                }
                Ok(response) => retry.refused(response).await,
                Err(failure) => Failed::Now(failure),
            };
            retry.wait(failed).await?;
        }
    }

    async fn put_whole(&self, content: &PendingUpload) -> Result<(), Error> {
        let BlobRef { digest, bytes, .. } = content.blob();
        let body = || {
            self.begin(bytes);
            let meter = self.0.meter().clone();
            let blocks = content.stream().inspect_ok(move |it| meter.moved(it.len()));
            Body::wrap_stream(blocks.map_err(std::io::Error::other))
        };
        let changed = Some(content.path().to_owned());
        self.store(Object {
            digest,
            bytes,
            is_piece: false,
            body,
            changed,
        })
        .await
    }
}
