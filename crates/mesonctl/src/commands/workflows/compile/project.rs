//! Uploads the files of a workflow that needs no Python. sdk/python/src/meson/_client/sending.py has the same rules.

use std::collections::BTreeSet;
use std::io;
use std::path::Path;

use bytes::Bytes;
use meson_artifacts::Digest;
use meson_artifacts::bundle::{self, Packing};
use meson_artifacts::project::{Index, Memo, Project, is_large};
use meson_protocol::api::MissingChunks;
use reqwest::Method;
use tokio::sync::mpsc;

use super::Workflow;
use crate::api::client::Client;
use crate::api::transfers::{Place, upload_chunks};
use crate::failure::Failure;

fn not_packed(error: impl std::fmt::Display) -> Failure {
    Failure::input(format!("cannot pack the workflow's files: {error}"))
}

/// Opens the digests of the last upload of a workflow from the current folder.
fn memo(workflow: &str) -> Memo {
    let folder = std::path::absolute(Path::new(".")).unwrap_or_default();
    let name = format!(
        "{} {workflow} {}",
        env!("CARGO_PKG_VERSION"),
        folder.display()
    );
    Memo::open(&std::env::temp_dir(), &name).unwrap_or_default()
}

/// Returns the digest of the bundle.
async fn put_bundle(client: &Client, bundle: Bytes, place: &Place) -> Result<String, Failure> {
    let digest = Digest::of(&bundle).to_string();
    client
        .put(&format!("/v1/bundles/{digest}"), place, bundle)
        .await?;
    Ok(digest)
}

/// Sends a large project in chunks, or else as a whole. Returns the digest of its bundle. `None`: there are no files.
pub(super) async fn upload(
    client: &Client,
    workflow: &Workflow,
    place: &Place,
) -> Result<Option<String>, Failure> {
    let Workflow { folder, files, .. } = workflow;
    if files.is_empty() {
        return Ok(None);
    }
    if !is_large(folder, files) {
        let (_, bytes) = bundle::pack(folder, files, Packing::Gzip).map_err(not_packed)?;
        return put_bundle(client, bytes, place).await.map(Some);
    }
    let mut memo = memo(&workflow.definition.name);
    let project = &Project::read(folder, files, &mut memo).map_err(not_packed)?;
    let index = project.index(&mut memo).map_err(not_packed)?;
    memo.save();
    let failure = match Box::pin(send(client, project, index, place)).await {
        Ok(digest) => return Ok(Some(digest)),
        Err(failure) => failure,
    };
    match bundle::pack_project(project).map_err(not_packed)? {
        Some(whole) => {
            let digest = put_bundle(client, whole, place).await?;
            eprintln!("warning: the project was sent as a whole: {failure}");
            Ok(Some(digest))
        }
        None => Err(failure.and("a project above 16 MB, compressed, needs the object store")),
    }
}

async fn send(
    client: &Client,
    project: &Project,
    index: Index,
    place: &Place,
) -> Result<String, Failure> {
    let bundle = index.encode();
    let path = format!("/v1/bundles/{}", Digest::of(&bundle));
    let request = |it: reqwest::RequestBuilder| it.query(place).body(bundle.clone());
    let response = client
        .transfer(Method::POST, &path, client.timeout(), request)
        .await?;
    let answer: MissingChunks = response.json().await.map_err(|error| {
        Failure::unreachable(format!(
            "cannot read which chunks are missing: {error}; try again"
        ))
    })?;
    if let Some(problem) = answer.problem {
        return Err(Failure::unreachable(problem));
    }
    let missing: BTreeSet<Digest> = answer
        .missing
        .iter()
        .filter_map(|it| it.parse().ok())
        .collect();
    let chunks = index
        .chunks()
        .into_iter()
        .filter(|it| missing.contains(&it.digest));
    let bytes = chunks.map(|it| it.bytes).sum();
    let ((sender, chunks), project) = (mpsc::channel(1), project.clone());
    let reading = tokio::task::spawn_blocking(move || {
        project.send(&index, missing, |digest, chunk| {
            sender
                .blocking_send((digest, chunk))
                .map_err(|_| io::Error::from(io::ErrorKind::BrokenPipe))
        })
    });
    upload_chunks(client, chunks, bytes, place).await?;
    reading.await.map_err(not_packed)?.map_err(not_packed)?;
    put_bundle(client, bundle, place).await
}
