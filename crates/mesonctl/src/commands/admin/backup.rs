//! `mesonctl backup`: copies the state of all shards into a folder.

use std::fs::{self, File};
use std::io::Write;
use std::path::{Path, PathBuf};

use futures::StreamExt;
use meson_protocol::api::ClusterView;
use meson_protocol::backup::{MANIFEST, Manifest, NO_REPLICA, Part, digests, file, format_of};

use crate::api::client::Client;
use crate::clock;
use crate::failure::Failure;

#[derive(clap::Args)]
pub(crate) struct BackupArgs {
    /// Folder to create.
    #[arg(value_hint = clap::ValueHint::DirPath)]
    pub(crate) dir: PathBuf,
    /// Continue if shards have no leader: copy a surviving replica, or leave the shard out.
    #[arg(long)]
    pub(crate) partial: bool,
}

/// Deletes the folder of a backup that has failed.
struct Unfinished<'p>(&'p Path);

impl Drop for Unfinished<'_> {
    fn drop(&mut self) {
        // After a success, the folder has another name.
        let _ = fs::remove_dir_all(self.0);
    }
}

/// Writes into `FOLDER.unfinished` and renames it at the end, so that `folder` is always complete.
pub(crate) async fn run(
    client: &Client,
    folder: &Path,
    partial: bool,
    json: bool,
) -> Result<(), Failure> {
    if folder.exists() {
        return Err(Failure::input(format!(
            "{} exists already: use a new folder for each backup",
            folder.display()
        )));
    }
    let taken_at = clock::timestamp().to_rfc3339();
    let cluster: ClusterView = client.get("/v1/cluster", &[]).await?;
    let shards = u16::try_from(cluster.shards.len())
        .map_err(|_| Failure::unreachable("cannot back up: the cluster has too many shards"))?;
    let name = folder.file_name().unwrap_or_default().to_string_lossy();
    let unfinished = folder.with_file_name(format!("{name}.unfinished"));
    let failed = |error: std::io::Error| {
        Failure::input(format!("cannot write {}: {error}", unfinished.display()))
    };
    if unfinished.exists() {
        fs::remove_dir_all(&unfinished).map_err(failed)?;
    }
    fs::create_dir_all(&unfinished).map_err(failed)?;
    let _unfinished = Unfinished(&unfinished);
    let leaderless = cluster.shards.iter().filter(|it| it.leader.is_none());
    let mut unconfirmed: Vec<u16> = leaderless.map(|it| it.id).collect();
    let (mut bytes, mut missing) = (0, Vec::new());
    let format = format_of(cluster.version);
    for &part in Part::of_format(format) {
        for shard in 0..shards {
            let (path, is_leaderless) =
                (file(&unfinished, shard, part), unconfirmed.contains(&shard));
            match copy(client, shard, part, partial && is_leaderless, &path).await {
                Ok(copied) => bytes += copied,
                Err(failure) if failure.reason().contains(NO_REPLICA) => missing.push(shard),
                Err(failure @ Failure::Unreachable(_)) if is_leaderless && !partial => {
                    return Err(Failure::unreachable(format!(
                        "{failure}\nhelp: if its nodes stay down, use --partial"
                    )));
                }
                Err(failure) => return Err(failure),
            }
        }
    }
    // The copies of the shards would not agree about the groups of runs.
    let now: ClusterView = client.get("/v1/cluster", &[]).await?;
    if !cluster.groups.is_empty() && !now.groups.is_empty() && now.groups != cluster.groups {
        return Err(Failure::unreachable(
            "cannot back up: the groups of shards have changed meanwhile; repeat the command",
        ));
    }
    missing.sort_unstable();
    missing.dedup();
    unconfirmed.retain(|shard| partial && !missing.contains(shard));
    let manifest = Manifest {
        format,
        taken_at,
        shards,
        nodes: cluster.nodes.iter().map(|node| node.id).collect(),
        version: cluster.version,
        digests: digests(
            &unfinished,
            format,
            (0..shards).filter(|it| !missing.contains(it)),
        )
        .map_err(failed)?,
        unconfirmed,
        missing,
        confined: Vec::new(),
    };
    let text = serde_json::to_vec_pretty(&manifest).unwrap_or_default();
    File::create(unfinished.join(MANIFEST))
        .and_then(|mut file| file.write_all(&text).and_then(|()| file.sync_all()))
        .and_then(|()| File::open(&unfinished)?.sync_all())
        .and_then(|()| fs::rename(&unfinished, folder))
        .map_err(failed)?;
    for gap in manifest.gaps() {
        eprintln!("warning: {gap}");
    }
    let shards = usize::from(shards) - manifest.missing.len();
    if json {
        println!("{}", String::from_utf8_lossy(&text));
    } else {
        println!(
            "backed up {shards} shards to {}: {:.1} MB",
            folder.display(),
            bytes as f64 / 1e6
        );
    }
    Ok(())
}

/// Downloads one part of a shard's state. Returns its size in bytes.
async fn copy(
    client: &Client,
    shard: u16,
    part: Part,
    unconfirmed: bool,
    path: &Path,
) -> Result<u64, Failure> {
    let local =
        |error: std::io::Error| Failure::input(format!("cannot write {}: {error}", path.display()));
    let route = format!("/v1/cluster/shards/{shard}/backup");
    let query = [
        ("part", part.name().to_owned()),
        ("unconfirmed", unconfirmed.to_string()),
    ];
    let (_, body) = client.bytes(&route, &query).await?;
    let mut body = std::pin::pin!(body);
    let mut file = File::create(path).map_err(local)?;
    let mut bytes = 0;
    while let Some(chunk) = body.next().await {
        let chunk = chunk.map_err(|error| {
            Failure::unreachable(format!(
                "cannot copy shard {shard}: {error}; start the backup again"
            ))
        })?;
        file.write_all(&chunk).map_err(local)?;
        bytes += chunk.len() as u64;
    }
    file.sync_all().map_err(local)?;
    Ok(bytes)
}
