//! `mesonctl artifacts`: lists, shows, uploads and downloads artifacts.

use std::os::unix::fs::PermissionsExt;
use std::path::{Component, Path, PathBuf};

use meson_artifacts::{BlobRef, Digest, is_program, unpack_download, verify_download};
use meson_core::owner::Owner;
use meson_protocol::api::{ArtifactView, Page, RegisterArtifact, VersionFacts};

use crate::api::client::Client;
use crate::api::paths::{escape, owner_query, valid_name};
use crate::api::{transfers, whose};
use crate::commands::data::record;
use crate::commands::runs::run_names;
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
    /// Show a version, with the time, parameters, scores, data, code and approvals that have made it.
    Show(NamedVersion),
    /// Download an artifact. After an interruption, the same command continues.
    Fetch {
        #[command(flatten)]
        version: NamedVersion,
        /// File or folder to create. Default: the artifact's name, in the current folder.
        #[arg(long, value_name = "PATH", value_hint = clap::ValueHint::AnyPath)]
        to: Option<PathBuf>,
        /// Download only this file or subfolder of a folder. Its name is then the default of --to.
        #[arg(long, value_name = "PATH")]
        file: Option<PathBuf>,
        /// Download the files of the workflow that has made it instead. The default of --to is then `code`.
        #[arg(long, conflicts_with = "file")]
        code: bool,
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

#[derive(clap::Args)]
pub(crate) struct NamedVersion {
    /// Artifact name, or an alias like `model@champion`.
    pub(crate) name: String,
    /// Artifact id, an alias like `@champion`, or the run that has produced it, like `last`.
    pub(crate) id: Option<String>,
    /// Owner of the artifact, if several owners use this name and id. Default: an owner of your token.
    #[arg(long)]
    pub(crate) owner: Option<Owner>,
}

impl NamedVersion {
    fn name_and_id(&self) -> Result<(&str, &str), Failure> {
        let name = &self.name;
        match (&self.id, name.find('@')) {
            (Some(id), _) => Ok((name, id)),
            (None, Some(at)) => Ok(name.split_at(at)),
            (None, None) => Err(Failure::input(format!(
                "cannot choose a version of {name}: add an id, or write an alias like {name}@champion"
            ))),
        }
    }

    /// Returns what names the found version in a path. An alias keeps its content even if the artifact with that id is replaced.
    fn id_of<'a>(&'a self, found: &'a ArtifactView) -> Result<&'a str, Failure> {
        let (_, id) = self.name_and_id()?;
        Ok(if id.starts_with('@') { id } else { &found.id })
    }

    async fn facts(&self, client: &Client, found: &ArtifactView) -> Result<VersionFacts, Failure> {
        let path = format!("{}/record", path(&found.name, self.id_of(found)?)?);
        client
            .get(&path, &owner_query(Some(found.owner.clone())))
            .await
    }

    /// Returns the version. One with exactly this id comes before that of a run.
    pub(crate) async fn find(&self, client: &Client) -> Result<ArtifactView, Failure> {
        let (name, id) = self.name_and_id()?;
        let missing = match client
            .get(&path(name, id)?, &owner_query(self.owner.clone()))
            .await
        {
            Err(missing @ Failure::Input(_)) if !id.contains('@') => missing,
            Err(missing @ Failure::Input(_)) => {
                return Err(missing.and("note: `mesonctl alias` lists the aliases"));
            }
            found => return found,
        };
        let Ok(run) = run_names::resolve(client, id, run_names::Purpose::Read).await else {
            return Err(missing);
        };
        let found = all(client, Some(name.to_owned())).await?;
        show::require_all_shards("artifacts", &found.missing)?;
        let mut found = found.items;
        found.retain(|it| {
            it.run.as_str() == run && self.owner.as_ref().is_none_or(|own| *own == it.owner)
        });
        match &found[..] {
            [] => Err(missing),
            [only] => Ok(only.clone()),
            several => Err(Failure::input(format!(
                "cannot choose a version: run {run} has several; use one of these ids\n{}",
                show::artifacts(several)
            ))),
        }
    }
}

#[derive(serde::Serialize)]
struct Shown {
    #[serde(flatten)]
    artifact: ArtifactView,
    #[serde(flatten)]
    facts: VersionFacts,
}

/// Runs `command`, by default `list`.
pub(crate) async fn run(
    command: Option<ArtifactCommand>,
    client: &Client,
    json: bool,
) -> Result<(), Failure> {
    match command.unwrap_or(ArtifactCommand::List { name: None }) {
        ArtifactCommand::List { name } => {
            let page = all(client, name).await?;
            show::print(json, &page.items, |it| show::artifacts(it))?;
            show::require_all_shards("artifacts", &page.missing)
        }
        ArtifactCommand::Show(version) => {
            let artifact = version.find(client).await?;
            let facts = version.facts(client, &artifact).await?;
            let text = show::artifact(&artifact) + &record::text(&facts);
            show::print(json, &Shown { artifact, facts }, |_| text)
        }
        ArtifactCommand::Fetch {
            version,
            to,
            code: true,
            ..
        } => {
            let artifact = version.find(client).await?;
            let (facts, target) = (
                version.facts(client, &artifact).await?,
                to.unwrap_or_else(|| "code".into()),
            );
            record::fetch_code(
                client,
                (&artifact, version.id_of(&artifact)?),
                facts,
                &target,
            )
            .await
        }
        ArtifactCommand::Fetch {
            version, to, file, ..
        } => fetch(client, &version, &version.find(client).await?, to, file).await,
        ArtifactCommand::Delete { name, id, owner } => {
            let query = owner.map(|it| format!("?owner={}", escape(&it)));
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

async fn all(client: &Client, name: Option<String>) -> Result<Page<ArtifactView>, Failure> {
    let mut query = vec![("partial", "true".to_owned())];
    query.extend(name.map(|name| ("name", name)));
    client.list("/v1/artifacts", &query, PAGE, usize::MAX).await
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

/// Downloads an artifact, or its `file`, to `to` or to its name in the current folder.
pub(crate) async fn fetch(
    client: &Client,
    named: &NamedVersion,
    artifact: &ArtifactView,
    to: Option<PathBuf>,
    file: Option<PathBuf>,
) -> Result<(), Failure> {
    let (name, id) = (artifact.name.as_str(), named.id_of(artifact)?);
    let query = owner_query(named.owner.clone());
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
    save(client, (&content, query), &what, &blob, file, &target).await?;
    println!("{}", target.display());
    Ok(())
}

/// Downloads `blob`, or its `file`, from a route with a query. `target` must not exist.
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
    saved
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
