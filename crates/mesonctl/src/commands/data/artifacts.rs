//! `mesonctl artifacts`: lists, shows, uploads and downloads artifacts.

use std::os::unix::fs::PermissionsExt;
use std::path::{Component, Path, PathBuf};

use meson_artifacts::{BlobRef, Digest, is_program, unpack_download, verify_download};
use meson_core::owner::Owner;
use meson_protocol::api::{ArtifactView, Page, RegisterArtifact};
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};

use crate::api::client::Client;
use crate::api::paths::{owner_query, valid_name};
use crate::api::{transfers, whose};
use crate::failure::Failure;
use crate::output::show;

/// Artifacts per request.
const PAGE: usize = 1_000;

#[derive(clap::Subcommand)]
pub(crate) enum ArtifactCommand {
    /// List artifacts with the run and step that created them.
    List {
        /// Show only artifacts with this name.
        name: Option<String>,
    },
    /// Show one artifact.
    Show {
        /// Artifact name.
        name: String,
        /// Artifact id.
        id: String,
        /// Owner of the artifact, if several owners use this name and id. Default: an owner of your token.
        #[arg(long)]
        owner: Option<Owner>,
    },
    /// Download an artifact. After an interruption, the same command continues.
    Fetch {
        /// Artifact name.
        name: String,
        /// Artifact id, or an alias like `@champion`.
        id: String,
        /// Owner of the artifact, if several owners use this name and id. Default: an owner of your token.
        #[arg(long)]
        owner: Option<Owner>,
        /// File or folder to create. Default: the artifact's name, in the current folder.
        #[arg(long, value_name = "PATH", value_hint = clap::ValueHint::AnyPath)]
        to: Option<PathBuf>,
        /// Download only this file or subfolder of a folder. Its name is then the default of --to.
        #[arg(long, value_name = "PATH")]
        file: Option<PathBuf>,
    },
    /// Delete an artifact. Its content stays in the store while a run or an alias refers to it.
    Delete {
        /// Artifact name.
        name: String,
        /// Artifact id.
        id: String,
        /// Owner of the artifact, if several owners use this name and id.
        #[arg(long)]
        owner: Option<Owner>,
    },
    /// Upload a file or folder as an artifact. Sends only the chunks that the store does not have.
    Put {
        /// Artifact name.
        name: String,
        /// Artifact id. An artifact with this name and id is replaced.
        id: String,
        /// File or folder to upload.
        #[arg(value_hint = clap::ValueHint::AnyPath)]
        path: PathBuf,
        /// Owner of the artifact. Default: the first owner of your token.
        #[arg(long)]
        owner: Option<Owner>,
    },
}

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
            let scores = match json {
                true => String::new(),
                false => crate::commands::runs::ranking::of_version(client, &artifact).await,
            };
            show::print(json, &artifact, |it| show::artifact(it) + &scores)
        }
        ArtifactCommand::Fetch {
            name,
            id,
            owner,
            to,
            file,
        } => fetch(client, &name, &id, owner, to, file).await,
        ArtifactCommand::Delete { name, id, owner } => {
            let query = owner.map(|it| {
                format!(
                    "?owner={}",
                    utf8_percent_encode(&it.to_string(), NON_ALPHANUMERIC)
                )
            });
            let answer: serde_json::Value = client
                .delete(&(path(&name, &id)? + &query.unwrap_or_default()))
                .await?;
            show::print(json, &answer, |_| {
                format!("artifact {name} {id} is deleted")
            })
        }
        ArtifactCommand::Put {
            name,
            id,
            path: local,
            owner,
        } => {
            let route = path(&name, &id)?;
            if id.starts_with('@') {
                eprintln!(
                    "warning: {id} is only an id here, and moves no alias; choose another id, and run `mesonctl alias set {name}{id} ID`"
                );
            }
            let blob = transfers::upload(client, &local, owner.as_ref()).await?;
            let (digest, directory) = (blob.digest.to_string(), blob.is_directory());
            let stored: ArtifactView = client
                .put_json(
                    &route,
                    &RegisterArtifact {
                        digest,
                        directory,
                        owner,
                        task: None,
                        file: None,
                    },
                )
                .await?;
            show::print(json, &stored, show::artifact)
        }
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
    // A URL cannot have these parts.
    crate::api::paths::segment(name).and(crate::api::paths::segment(id))?;
    Ok(format!(
        "/v1/artifacts/{}/{}",
        valid_name(name)?,
        escape(id)
    ))
}

/// Percent-encodes an artifact id, which may contain any character.
pub(crate) fn escape(text: &str) -> String {
    text.bytes()
        .map(|byte| match byte {
            b'a'..=b'z' | b'A'..=b'Z' | b'0'..=b'9' | b'-' | b'_' | b'.' | b'~' => {
                char::from(byte).to_string()
            }
            _ => format!("%{byte:02X}"),
        })
        .collect()
}

/// Downloads an artifact, or its `file`, to `to` or to its name in the current folder.
async fn fetch(
    client: &Client,
    name: &str,
    id: &str,
    owner: Option<Owner>,
    to: Option<PathBuf>,
    file: Option<PathBuf>,
) -> Result<(), Failure> {
    let query = owner_query(owner);
    let artifact: ArtifactView = client.get(&path(name, id)?, &query).await?;
    if query.is_empty() && !whose::is_own(client, &artifact.owner).await? {
        eprintln!(
            "warning: {name} {id} belongs to another owner; if you mean that one, add --owner {:?}",
            artifact.owner
        );
    }
    let blob = BlobRef::from_parts(&artifact.digest, artifact.bytes, artifact.directory);
    let blob = blob.map_err(|error| {
        Failure::unreachable(format!(
            "the coordinator returned an invalid digest: {error}"
        ))
    })?;
    let file: Option<PathBuf> = file.map(|it| {
        it.components()
            .filter(|it| *it != Component::CurDir)
            .collect()
    });
    if file.is_some() && !artifact.directory {
        return Err(Failure::input(format!(
            "{name} {id} is a file, not a folder; remove --file"
        )));
    }
    let own_name = file
        .as_deref()
        .and_then(Path::file_name)
        .unwrap_or(name.as_ref());
    let target = to.unwrap_or_else(|| own_name.into());
    let (content, what) = (
        format!("{}/content", path(name, id)?),
        format!("{name} {id}"),
    );
    save(client, (&content, query), &what, &blob, file, &target).await
}

/// Downloads `blob`, or its `file`, from a route with a query. Prints `target`, which must not exist.
pub(crate) async fn save(
    client: &Client,
    (content, mut query): (&str, Vec<(&str, String)>),
    what: &str,
    blob: &BlobRef,
    file: Option<PathBuf>,
    target: &Path,
) -> Result<(), Failure> {
    if target.exists() {
        return Err(Failure::input(format!(
            "{} exists already; choose another path with --to",
            target.display()
        )));
    }
    query.extend(
        file.as_ref()
            .map(|it| ("path", it.to_string_lossy().into_owned())),
    );
    // Only a download of the same content may continue this file.
    let key = Digest::of(format!("{} {file:?}", blob.digest).as_bytes()).to_hex();
    let part = target.with_file_name(format!(".meson-{}.part", &key[..16]));
    let _lock = transfers::download(client, content, &query, &part).await?;
    // The coordinator has verified the pieces of a part.
    let is_part = file.is_some() && part.metadata().is_ok_and(|it| it.len() < blob.bytes);
    let verified = if is_part {
        Ok(())
    } else {
        verify_download(blob, &part)
    };
    let saved = verified.map_err(|_| {
        Failure::unreachable(format!(
            "cannot store {what}: the download does not have the digest {}; repeat the command",
            blob.digest
        ))
    });
    let saved = saved.and_then(|()| match blob.is_directory() {
        true => unpack_download(&part, file.as_deref(), target)
            .map_err(|error| Failure::input(error.to_string())),
        false => save_file(&part, target)
            .map_err(|error| Failure::input(format!("cannot write {}: {error}", target.display()))),
    });
    let _ = std::fs::remove_file(&part);
    saved.map(|()| println!("{}", target.display()))
}

/// Gives a download its name. A program becomes executable, as for a step.
fn save_file(part: &Path, target: &Path) -> std::io::Result<()> {
    if is_program(part) {
        // The permissions to read follow the umask.
        let mode = part.metadata()?.permissions().mode();
        std::fs::set_permissions(part, PermissionsExt::from_mode(mode | (mode & 0o444) >> 2))?;
    }
    std::fs::rename(part, target)
}
