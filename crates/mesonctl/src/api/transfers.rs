//! Uploads and downloads of large files, with a progress bar. Both continue after an interruption.

use std::collections::BTreeSet;
use std::fs::File;
use std::io::{self, Seek, Write};
use std::path::Path;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use futures::{StreamExt, TryStreamExt};
use indicatif::{ProgressBar, ProgressFinish, ProgressStyle};
use meson_artifacts::{BlobRef, BlobSink, Digest, Error, Links, PIECE_BYTES, PendingUpload};
use meson_core::definition::{Definition, Replication, StepKind};
use meson_core::owner::Owner;
use meson_core::residency::Residency;
use meson_protocol::task::UploadPlace;
use reqwest::header::RANGE;
use reqwest::{Body, Method, StatusCode};
use tokio::sync::mpsc;
use tokio::time::timeout;

use crate::api::client::Client;
use crate::api::connection::reason;
use crate::api::paths::owner_query;
use crate::failure::Failure;

/// A slower request is cancelled.
const SLOWEST_BYTES_PER_SECOND: u64 = 25_000;

/// The query that selects the store and the area.
pub(crate) type Place = [(&'static str, String)];

/// Returns a bar on standard error, if that is a terminal and the transfer is large.
pub(crate) fn progress(verb: &'static str, bytes: u64) -> ProgressBar {
    if bytes <= PIECE_BYTES {
        return ProgressBar::hidden();
    }
    let template = "{msg} {wide_bar} {decimal_bytes} of {decimal_total_bytes}, {decimal_bytes_per_sec}, {eta} left";
    let style =
        ProgressStyle::with_template(template).unwrap_or_else(|_| ProgressStyle::default_bar());
    ProgressBar::new(bytes)
        .with_style(style)
        .with_message(verb)
        .with_finish(ProgressFinish::AndClear)
}

/// Stores a file or folder. `owner` is `None` for the first owner of the token.
pub(crate) async fn upload(
    client: &Client,
    path: &Path,
    owner: Option<&Owner>,
) -> Result<BlobRef, Failure> {
    send(client, path, &owner_query(owner.cloned())).await
}

async fn send(client: &Client, path: &Path, place: &Place) -> Result<BlobRef, Failure> {
    let sink = Files {
        client: &client.for_uploads()?,
        place,
        bar: Mutex::new(ProgressBar::hidden()),
    };
    let sent = meson_artifacts::send(&sink, path, Links::FollowOutside).await;
    sent.map_err(not_sent)
}

fn not_sent(error: Error) -> Failure {
    let of_request = std::error::Error::source(&error).and_then(|it| it.downcast_ref::<Failure>());
    of_request
        .cloned()
        .unwrap_or_else(|| Failure::input(error.to_string()))
}

/// Stores the chunks of a project, which have `bytes` bytes together.
pub(crate) async fn upload_chunks(
    client: &Client,
    mut chunks: mpsc::Receiver<(Digest, Bytes)>,
    bytes: u64,
    place: &Place,
) -> Result<(), Failure> {
    let sink = Files {
        client: &client.for_uploads()?,
        place,
        bar: Mutex::new(progress("uploading", bytes)),
    };
    let chunks = futures::stream::poll_fn(move |cx| chunks.poll_recv(cx)).map(Ok::<_, Error>);
    let sent =
        chunks.try_for_each_concurrent(sink.parallel(), |(digest, chunk)| sink.put(digest, chunk));
    sent.await.map_err(not_sent)
}

/// Stores a file or folder whose digest is in a request already.
pub(crate) async fn upload_known(
    client: &Client,
    content: &PendingUpload,
    place: &Place,
) -> Result<(), Failure> {
    let stored = send(client, content.path(), place).await?;
    match stored == content.blob() {
        true => Ok(()),
        false => Err(Failure::input(content.changed().to_string())),
    }
}

/// Returns the query that selects the store for the files of a workflow.
pub(crate) fn place_of(definition: &Definition) -> Vec<(&'static str, String)> {
    let mut place = vec![
        ("owner", definition.owner.to_string()),
        ("region", definition.region.clone()),
        ("residency", residency_of_files(definition).to_string()),
        (
            "step_owners",
            Vec::from_iter(step_owners(definition)).join(","),
        ),
    ];
    if definition.replication == Replication::Global {
        place.push(("replication", "global".to_owned()));
    }
    place.retain(|(_, value)| !value.is_empty());
    place
}

struct Files<'a> {
    client: &'a Client,
    place: &'a Place,
    bar: Mutex<ProgressBar>,
}

fn failed(failure: Failure) -> Error {
    Error::Store {
        action: "write",
        object: "a file".to_owned(),
        store: "the cluster".to_owned(),
        source: Box::new(failure),
    }
}

impl Files<'_> {
    fn moved(&self, bytes: u64) {
        self.bar
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .inc(bytes);
    }

    async fn put_body(
        &self,
        path: &str,
        bytes: u64,
        body: impl Fn() -> Body + Sync,
    ) -> Result<(), Error> {
        let limit = self.client.timeout() + Duration::from_secs(bytes / SLOWEST_BYTES_PER_SECOND);
        let request = |it: reqwest::RequestBuilder| {
            it.query(self.place).query(&[("bytes", bytes)]).body(body())
        };
        self.client
            .transfer(Method::PUT, path, limit, request)
            .await
            .map(drop)
            .map_err(failed)
    }
}

impl BlobSink for Files<'_> {
    fn parallel(&self) -> usize {
        4
    }

    fn begin(&self, bytes: u64) {
        *self.bar.lock().unwrap_or_else(PoisonError::into_inner) = progress("uploading", bytes);
    }

    async fn put(&self, digest: Digest, content: Bytes) -> Result<(), Error> {
        let (path, bytes) = (format!("/v1/files/{digest}"), content.len() as u64);
        self.put_body(&path, bytes, || content.clone().into())
            .await?;
        self.moved(bytes);
        Ok(())
    }

    async fn put_piece(&self, digest: Digest, content: Bytes) -> Result<(), Error> {
        let (path, bytes) = (format!("/v1/files/{digest}"), content.len() as u64);
        let request = |it: reqwest::RequestBuilder| {
            it.query(self.place)
                .query(&[("bytes", bytes)])
                .timeout(self.client.timeout())
        };
        let response = self
            .client
            .transfer(Method::POST, &path, self.client.timeout(), request);
        let place: UploadPlace = response
            .await
            .map_err(failed)?
            .json()
            .await
            .unwrap_or_default();
        if !place.is_stored {
            return self.put(digest, content).await;
        }
        self.moved(bytes);
        Ok(())
    }

    async fn put_list(&self, blob: &BlobRef, list: Bytes) -> Result<(), Error> {
        let path = format!("/v1/files/{}/pieces", blob.digest);
        // The coordinator may have to read all pieces.
        self.put_body(&path, blob.bytes, || list.clone().into())
            .await
    }
}

/// Downloads `path` to the file `part`, and continues after the bytes that it has. Returns the file with its lock.
///
/// After a failure, the file stays if it has content, and a note on standard error names it.
pub(crate) async fn download(
    client: &Client,
    path: &str,
    query: &[(&str, String)],
    part: &Path,
) -> Result<File, Failure> {
    let mut file = File::options()
        .create(true)
        .append(true)
        .open(part)
        .map_err(|error| unwritable(part, &error))?;
    if file
        .try_lock()
        .is_err_and(|error| matches!(error, std::fs::TryLockError::WouldBlock))
    {
        return Err(Failure::input(format!(
            "cannot write {}: another process downloads this artifact; wait for it",
            part.display()
        )));
    }
    let Err(failure) = append(client, path, query, part, &mut file).await else {
        return Ok(file);
    };
    match file.metadata().map_or(0, |it| it.len()) {
        0 => drop(std::fs::remove_file(part)),
        bytes => eprintln!(
            "note: {} has the first {bytes} bytes; repeat the command to continue, or delete this file",
            part.display()
        ),
    }
    Err(failure)
}

fn unwritable(part: &Path, error: &io::Error) -> Failure {
    Failure::input(format!("cannot write {}: {error}", part.display()))
}

async fn append(
    client: &Client,
    path: &str,
    query: &[(&str, String)],
    part: &Path,
    file: &mut File,
) -> Result<(), Failure> {
    let local = |error: io::Error| unwritable(part, &error);
    loop {
        let mut start = file.seek(io::SeekFrom::End(0)).map_err(local)?;
        let request =
            |it: reqwest::RequestBuilder| it.query(query).header(RANGE, format!("bytes={start}-"));
        let mut response = client
            .transfer(Method::GET, path, client.timeout(), request)
            .await?;
        if response.status() != StatusCode::PARTIAL_CONTENT {
            start = 0;
            file.set_len(0).map_err(local)?;
        }
        let bar = progress(
            "downloading",
            start + response.content_length().unwrap_or(0),
        );
        bar.set_position(start);
        bar.tick();
        bar.reset_eta();
        let problem = loop {
            match timeout(client.timeout(), response.chunk()).await {
                Ok(Ok(Some(bytes))) => file
                    .write_all(&bytes)
                    .map(|()| bar.inc(bytes.len() as u64))
                    .map_err(local)?,
                Ok(Ok(None)) => return Ok(()),
                Ok(Err(error)) => break reason(&error),
                Err(_) => break "no data has arrived in time".to_owned(),
            }
        };
        if bar.position() == start || response.status() != StatusCode::PARTIAL_CONTENT {
            return Err(Failure::unreachable(format!(
                "cannot download the artifact: {problem}; repeat the command to continue; if that fails too, check the store"
            )));
        }
    }
}

/// Returns the regions that a workflow and its called workflows allow. Their files arrive before the cluster checks the run.
fn residency_of_files(definition: &Definition) -> Residency {
    let mut residency = definition.residency.clone();
    for (_, step) in definition.steps() {
        if let StepKind::Workflow { definition, .. } = &step.kind {
            let called = residency_of_files(definition);
            residency = residency.and(&called).unwrap_or(called);
        }
    }
    residency
}

/// Returns the owners of all steps and called workflows. Only the cluster knows their regions.
fn step_owners(definition: &Definition) -> BTreeSet<&str> {
    let mut owners = BTreeSet::new();
    for (_, step) in definition.steps() {
        owners.insert(step.owner.as_str());
        if let StepKind::Workflow { definition, .. } = &step.kind {
            owners.insert(definition.owner.as_str());
            owners.extend(step_owners(definition));
        }
    }
    owners.remove("");
    owners
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::TcpListener;

    use super::*;
    use crate::api::connection::Target;

    #[tokio::test]
    async fn upload_may_take_longer_than_other_requests() {
        const LIMIT: Duration = Duration::from_secs(1);
        const BYTES: usize = 2_000_000;
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let target = Target {
            urls: vec![format!("http://{}", listener.local_addr().unwrap())],
            ..Target::default()
        };
        tokio::spawn(async move {
            let (mut stream, _) = listener.accept().await?;
            tokio::time::sleep(2 * LIMIT).await;
            stream.read_exact(&mut vec![0; BYTES]).await?;
            stream.write_all(b"HTTP/1.1 204 No Content\r\n\r\n").await?;
            stream.read_to_end(&mut Vec::new()).await
        });
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, vec![7; BYTES]).unwrap();
        let client = Client::new(&target, LIMIT).unwrap();
        let stored = upload(&client, file.path(), None).await.unwrap();
        assert_eq!(stored.digest, Digest::of(&vec![7; BYTES]));
    }
}
