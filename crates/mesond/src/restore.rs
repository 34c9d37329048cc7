//! `mesond restore`: creates the data of a node of a new cluster from a backup of the old cluster.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use anyhow::{Context, bail, ensure};
use clap::Args;
use meson_consensus::{ConsensusNode, OfflineReplicas, Options as Raft, ShardId};
use meson_engine::bootstrap::{new_incarnation, write_filled_record};
use meson_engine::error::listed;
use meson_engine::{ShardMachine, StoredState, Topology};
use meson_protocol::backup::{MANIFEST, Manifest, Part, digests, file, file_name};

use crate::config::{Config, ConfigError};
use crate::notes::Notes;
use crate::{stored_backups, takeover, topology};

const SAME_GROUPS: &str = "use the shards and groups of the old cluster";

#[derive(Debug, Args)]
pub(crate) struct Options {
    /// Configuration file of the new cluster.
    #[arg(long, value_name = "FILE")]
    config: PathBuf,
    /// Number of this node, if all nodes use the same file.
    #[arg(long, value_name = "NUMBER")]
    node: Option<u64>,
    /// Only try the backup. The cluster starts no steps, schedules or notifications, and the store stays with its owner.
    #[arg(long)]
    drill: bool,
    /// Take over the store, even if the address of an old node accepts connections, or the store has another address or backup for a new one.
    #[arg(long, conflicts_with = "drill")]
    force: bool,
    /// Restore confined runs even onto nodes outside of their regions.
    #[arg(long)]
    unconfine: bool,
    /// `newest`, the name of a backup in the stores, or a folder that `mesonctl backup` has written.
    #[arg(value_name = "BACKUP")]
    backup: PathBuf,
}

pub(crate) async fn run(options: Options) -> anyhow::Result<()> {
    let config = Config::read(&options.config, options.node)?;
    let (id, data) = (config.node.id, &config.node.data);
    let (configured, mut raft) = topology::configured(&config)?;
    let create_data = || {
        let created = std::fs::create_dir_all(data);
        created.with_context(|| format!("cannot create the data folder {}", data.display()))
    };
    let download;
    let (folder, (mut manifest, skipped)) = match stored_backups::name_in(&options.backup) {
        Some(name) => {
            create_data()?;
            download = tempfile::tempdir_in(data)?;
            let voters = |shard| raft.voters.get(&ShardId::new(shard));
            let needs = |shard| voters(shard).is_none_or(|it| it.contains(&raft.node_id));
            let to = download.path();
            (
                to,
                stored_backups::download(&config, name, needs, to).await?,
            )
        }
        None => (
            &*options.backup,
            (stored_backups::read(&options.backup)?, Vec::new()),
        ),
    };
    let has_files = |shard: &u16| !manifest.missing.contains(shard) && !skipped.contains(shard);
    for (shard, part) in skipped
        .iter()
        .flat_map(|it| Part::ALL.map(|part| (*it, part)))
    {
        manifest.digests.remove(&file_name(shard, part));
    }
    ensure!(
        manifest.shards == raft.shards,
        "the backup has {} shards, but the configuration has {}; {SAME_GROUPS}",
        manifest.shards,
        raft.shards
    );
    if manifest.nodes.contains(&id) {
        bail!("node {id} was a member of the old cluster; use node numbers that it never had");
    }
    let shards = data.join("shards");
    ensure!(
        ConsensusNode::is_new(&shards),
        "{} has data already; use a new folder",
        data.display()
    );
    create_data()?;
    let with_all_shards = Raft::single(raft.cluster_id.clone(), raft.node_id, raft.shards);
    if config.cluster.is_some() {
        raft.incarnation = new_incarnation();
    }
    let backups: BTreeMap<ShardId, Vec<PathBuf>> = (0..manifest.shards)
        .map(|shard| {
            let files = Part::of_format(manifest.format)
                .iter()
                .map(|part| file(folder, shard, *part))
                .filter(|_| has_files(&shard));
            (ShardId::new(shard), files.collect())
        })
        .collect();
    // Writes to another folder first, so that an interrupted restore does not look complete.
    let unfinished = data.join("shards.unfinished");
    let write = |raft: &Raft| {
        remove(&unfinished)?;
        anyhow::Ok(ConsensusNode::restore(&unfinished, raft, &backups)?)
    };
    // The takeover reads all shards, also those of other regions.
    let has_all = raft.voters.values().all(|it| it.contains(&raft.node_id));
    write(if has_all { &raft } else { &with_all_shards })?;
    check_digests(folder, &manifest, has_files)?;
    let replicas = OfflineReplicas::open(&unfinished, &raft, Arc::new(ShardMachine))?;
    let mut topology = restored_topology(&replicas, configured, &manifest)?;
    let mut members = raft.members.clone();
    if let Some(own) = members.get_mut(&raft.node_id) {
        own.region.clone_from(&config.node.region);
    }
    if let Some(problem) = topology.unconfine(&members).filter(|_| !options.unconfine) {
        drop(replicas);
        remove(&unfinished)?;
        let remedy = "use the regions of the old cluster; if this data may leave, add --unconfine";
        return Err(ConfigError::Argument(format!("cannot restore: {problem}; {remedy}")).into());
    }
    let notes = if options.drill {
        Notes {
            is_drill: true,
            ..Notes::default()
        }
    } else {
        let taken = takeover::after_restore(
            &config,
            topology.layout(),
            (&manifest, &skipped),
            &replicas,
            options.force,
        );
        match taken.await {
            Err(error) if error.is::<meson_artifacts::Error>() => {
                eprintln!("warning: cannot take over the store: {error}");
                eprintln!(
                    "warning: old nodes can still start, and logs may show lost executions; if the store returns before you start, delete the data folder and restore again"
                );
                Notes::default()
            }
            taken => taken.context("cannot take over the store")?,
        }
    };
    drop(replicas);
    if !has_all {
        write(&raft)?;
    }
    notes.write(data)?;
    topology.write(data)?;
    remove(&shards)?;
    std::fs::rename(&unfinished, &shards)
        .with_context(|| format!("cannot create {}", shards.display()))?;
    if config.cluster.is_some() {
        write_filled_record(data, raft.incarnation)?;
    }
    for gap in manifest.gaps() {
        eprintln!("warning: {gap}");
    }
    if options.drill {
        println!("this is a drill: the cluster starts no steps, and deletes nothing in the store");
    } else {
        println!(
            "all changes after the backup are lost: steps and scheduled times may run again, and revoked tokens work again"
        );
    }
    println!(
        "restored node {id} from the backup of {}; restore the other nodes too, then start all of them",
        manifest.taken_at
    );
    Ok(())
}

/// Fails if a file is whole, but from another backup.
fn check_digests(
    folder: &Path,
    manifest: &Manifest,
    has_files: impl Fn(&u16) -> bool,
) -> anyhow::Result<()> {
    let shards = (0..manifest.shards).filter(|it| !manifest.digests.is_empty() && has_files(it));
    let found = digests(folder, manifest.format, shards)
        .with_context(|| format!("cannot read {}", folder.display()))?;
    match manifest.digests.iter().find(|(name, it)| found.get(*name) != Some(it)) {
        Some((name, _)) => Err(ConfigError::Argument(format!(
            "cannot restore: {name} belongs to another backup than {MANIFEST}; copy the whole folder again"
        ))
        .into()),
        None => Ok(()),
    }
}

/// Returns the topology of the new cluster. A backup of release 0.3 has none, so the configuration counts.
fn restored_topology(
    replicas: &OfflineReplicas,
    configured: Topology,
    manifest: &Manifest,
) -> anyhow::Result<Topology> {
    for shard in (0..manifest.shards).map(ShardId::new) {
        if let Some(stored) = StoredState::new(replicas.view(shard)?).topology()? {
            let restored = stored.restored(&configured, manifest.taken_at.parse()?);
            return restored.map_err(|problem| {
                let cause = problem.cause;
                let groups = stored.layout().groups().iter().map(|it| it.shards);
                let text = format!(
                    "{cause}; {SAME_GROUPS}, which have these numbers of shards: {}",
                    listed(groups)
                );
                ConfigError::Argument(text).into()
            });
        }
    }
    Ok(configured)
}

fn remove(folder: &Path) -> anyhow::Result<()> {
    if !folder.exists() {
        return Ok(());
    }
    std::fs::remove_dir_all(folder).with_context(|| format!("cannot remove {}", folder.display()))
}
