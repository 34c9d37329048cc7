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
use meson_artifacts::{BlobRef, BlobSink, Digest, Error};
use meson_protocol::task::UploadPlace;
use reqwest::StatusCode;
use reqwest::header::CONTENT_LENGTH;

use crate::client::coordinators::{Coordinators, REQUEST_TIMEOUT, root_cause};
use crate::client::meter::Direction;
use crate::client::transfers::{Failed, TransferRetry, time_limit};

/// A request is repeated for this time after its first failure. Then the finished step runs again.
const RETRY_FOR: Duration = Duration::from_secs(90 * 60);

/// Receives the outputs of an attempt.
pub struct Outputs<'a>(pub &'a Coordinators);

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

    /// Stores a blob without pieces, or a piece.
    async fn store(&self, digest: Digest, content: Bytes, is_piece: bool) -> Result<(), Error> {
        let mut retry = TransferRetry::new(self.0, "write", digest, RETRY_FOR);
        let mut is_first = true;
        while let Err(failed) = self
            .try_store(digest, &content, is_piece, &mut is_first, &mut retry)
            .await
        {
            retry.wait(failed).await?;
        }
        self.0.meter().moved(content.len());
        Ok(())
    }

    /// `is_first` is true until a coordinator has returned a place.
    async fn try_store(
        &self,
        digest: Digest,
        content: &Bytes,
        is_piece: bool,
        is_first: &mut bool,
        retry: &mut TransferRetry<'_>,
    ) -> Result<(), Failed> {
        let bytes = content.len() as u64;
        let limit = time_limit(bytes);
        let is_direct = std::mem::replace(&mut retry.is_direct, true);
        if is_direct || *is_first {
            let place = self.place(digest, bytes, is_piece, retry).await?;
            *is_first = false;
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
                    .ask_store(request.body(content.clone()), limit)
                    .await
                    .map(drop);
            }
        }
        let response = self.0.request(limit, |client, url| {
            let request = client.put(self.url(url, digest)).query(&[("bytes", bytes)]);
            request.header(CONTENT_LENGTH, bytes).body(content.clone())
        });
        let response = response.await.map_err(Failed::Now)?;
        match response.status() {
            status if status.is_success() => Ok(()),
            StatusCode::UNPROCESSABLE_ENTITY => {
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
        self.store(digest, content, false).await
    }

    async fn put_piece(&self, digest: Digest, content: Bytes) -> Result<(), Error> {
        self.store(digest, content, true).await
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
}
