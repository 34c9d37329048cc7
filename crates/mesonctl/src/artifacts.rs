//! `mesonctl artifacts`: lists, shows and downloads artifacts.

use std::io::Write;
use std::path::{Path, PathBuf};

use futures::StreamExt;
use meson_artifacts::BlobRef;
use meson_core::owner::Owner;
use meson_protocol::api::{ArtifactView, Page};

use crate::args::ArtifactCommand;
use crate::client::Client;
use crate::failure::Failure;
use crate::paths::{owner_query, valid_name};
use crate::show;

/// Artifacts per request.
const PAGE: usize = 1_000;

/// Runs `command`, by default `list`.
pub(crate) async fn run(
    command: Option<ArtifactCommand>,
    client: &Client,
    json: bool,
) -> Result<(), Failure> {
    match command.unwrap_or(ArtifactCommand::List { name: None }) {
        ArtifactCommand::List { name } => list(client, name, json).await,
        ArtifactCommand::Show { name, id, owner } => {
            let artifact: ArtifactView =
                client.get(&path(&name, &id)?, &owner_query(owner)).await?;
            show::print(json, &artifact, show::artifact)
        }
        ArtifactCommand::Fetch {
            name,
            id,
            owner,
            to,
        } => fetch(client, &name, &id, owner, to).await,
    }
}

async fn list(client: &Client, name: Option<String>, json: bool) -> Result<(), Failure> {
    let mut query = vec![("partial", "true".to_owned())];
    query.extend(name.map(|name| ("name", name)));
    let all: Page<ArtifactView> = client
        .list("/v1/artifacts", &query, PAGE, usize::MAX)
        .await?;
    show::warn_missing_shards("artifacts", &all.missing);
    show::print(json, &all.items, |list| show::artifacts(list))
}

fn path(name: &str, id: &str) -> Result<String, Failure> {
    Ok(format!(
        "/v1/artifacts/{}/{}",
        valid_name(name)?,
        escape(id)
    ))
}

/// Percent-encodes an artifact id, which may contain any character.
fn escape(text: &str) -> String {
    text.bytes()
        .map(|byte| match byte {
            b'a'..=b'z' | b'A'..=b'Z' | b'0'..=b'9' | b'-' | b'_' | b'.' | b'~' => {
                char::from(byte).to_string()
            }
            _ => format!("%{byte:02X}"),
        })
        .collect()
}

/// Downloads an artifact to `to`, or to its name in the current folder, and checks its digest.
async fn fetch(
    client: &Client,
    name: &str,
    id: &str,
    owner: Option<Owner>,
    to: Option<PathBuf>,
) -> Result<(), Failure> {
    let query = owner_query(owner);
    let artifact: ArtifactView = client.get(&path(name, id)?, &query).await?;
    let target = to.unwrap_or_else(|| PathBuf::from(name));
    if target.exists() {
        return Err(Failure::input(format!(
            "{} exists already; choose another path with --to",
            target.display()
        )));
    }
    let folder = target
        .parent()
        .filter(|folder| !folder.as_os_str().is_empty())
        .unwrap_or(Path::new("."));
    let local = |error: std::io::Error| {
        Failure::input(format!("cannot write {}: {error}", target.display()))
    };
    let mut file = tempfile::NamedTempFile::new_in(folder).map_err(local)?;
    let (_, body) = client
        .bytes(&format!("{}/content", path(name, id)?), &query)
        .await?;
    let mut body = std::pin::pin!(body);
    while let Some(bytes) = body.next().await {
        let bytes = bytes.map_err(|error| {
            Failure::unreachable(format!("cannot download the artifact: {error}; try again"))
        })?;
        file.write_all(&bytes).map_err(local)?;
    }
    let downloaded = file.into_temp_path();
    let blob = BlobRef::from_parts(&artifact.digest, artifact.bytes, artifact.directory).map_err(
        |error| {
            Failure::unreachable(format!(
                "the coordinator returned an invalid digest: {error}"
            ))
        },
    )?;
    meson_artifacts::finish_download(&blob, &downloaded, &target)
        .map_err(|error| Failure::unreachable(format!("cannot store {name} {id}: {error}")))?;
    println!("{}", target.display());
    Ok(())
}
