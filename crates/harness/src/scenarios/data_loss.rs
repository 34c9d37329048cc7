//! Each node in turn loses its data, and gets no help but its restart.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use anyhow::{Context, Result, ensure};
use meson_core::definition::Replication;
use meson_protocol::api::{ClusterView, ReplicasView};
use tokio::time::Instant;

use super::stage::Stage;
use crate::history::{FaultKind, What};
use crate::settings::{Group, Settings, Snapshots};
use crate::waiting::repeat;

const SET_ASIDE: &str = "set-aside";
const PAUSE: Duration = Duration::from_millis(200);
/// More than the header of a batch, which has no checksum.
const FLIPPED_BYTES: usize = 32;

#[derive(Clone, Copy, PartialEq)]
enum Damage {
    Emptied,
    Flipped,
    Cut,
    /// The cluster cannot always notice this one.
    OldCopy,
    /// Needs a repair in an earlier round.
    FormerFolder,
}

const ROUNDS: [(Damage, &str); 5] = [
    (Damage::Emptied, "an empty data folder"),
    (Damage::Flipped, "flipped bits in synced data"),
    (Damage::Cut, "a journal without its end"),
    (Damage::OldCopy, "an old copy of its data"),
    (Damage::FormerFolder, "its data from before the last repair"),
];

pub(super) fn prepare(settings: &mut Settings) {
    settings.recover_ms = settings.recover_ms.max(120_000);
    // The first repairs can copy logs, and later ones need snapshots.
    settings.snapshots.get_or_insert(Snapshots {
        every_entries: 200,
        keep_entries: 20,
    });
}

/// Returns whether each shard has a majority without any one of its replicas.
pub(super) fn can_repair(settings: &Settings) -> bool {
    let has_three = |group: &Group| {
        let eligible = (1..=settings.founders()).filter(|node| {
            group.replication == Replication::Global
                || settings.region(*node) == group.home
                || group.witnesses.contains(node)
        });
        eligible.count() >= 3 && group.replicas.is_none_or(|it| it >= 3)
    };
    settings.founders() >= 3 && settings.groups.iter().all(has_three)
}

pub(super) async fn data_loss(stage: &mut Stage) -> Result<()> {
    let (damage, name) = ROUNDS[(stage.turn as usize - 1) % ROUNDS.len()];
    let limit = Duration::from_millis(stage.settings.recover_ms);
    for node in stage.others(&[]) {
        let data = stage.cluster.data(node);
        let [old, intact, former] = ["old", "intact", "former"].map(|it| data.with_extension(it));
        if damage == Damage::OldCopy {
            let text = format!("SIGKILL for node {node}, to copy its data");
            stage.kill(&[node], text).await?;
            replace(&old, &data)?;
            stage.start_again(node)?;
            stage.cluster.wait_healthy(node, limit).await?;
        }
        stage.hold().await?;
        let deadline = Instant::now() + limit;
        let before = repeat(deadline, async || State::of(stage, node).await).await?;
        let text = format!("SIGKILL for node {node}, which gets {name}");
        stage.fault(FaultKind::Disk, &[node], text);
        stage.cluster.kill_node(node).await?;
        replace(&intact, &data)?;
        let mut journal = Vec::new();
        match damage {
            Damage::Emptied => empty(&data)?,
            Damage::Flipped | Damage::Cut => journal = damage_journal(&data, damage)?,
            Damage::OldCopy => replace(&data, &old)?,
            Damage::FormerFolder => replace(&data, &former)?,
        }
        stage.hold().await?;
        stage.start_again(node)?;
        let began = Instant::now();
        let returned = wait_for_return(stage, node, &before, damage).await;
        match returned.and_then(|it| it.kept_data(&before, damage, &journal)) {
            Ok(after) => {
                let mut result = "caught up";
                if after.repaired_at > before.repaired_at {
                    replace(&former, &intact)?;
                    result = "was repaired";
                }
                let text = format!(
                    "node {node} with {name} {result} in {:.1?}",
                    began.elapsed()
                );
                stage.recorder.note(What::Measured { text });
            }
            Err(error) => {
                let text = format!("node {node} with {name}: {error:#}");
                stage.recorder.note(What::BadlyRecovered { text });
                // The other checks need an answer from each node.
                stage.cluster.kill_node(node).await?;
                fs::rename(&data, data.with_extension("failed"))?;
                fs::rename(&intact, &data)?;
                stage.cluster.start_node(node)?;
                return stage.cluster.wait_healthy(node, limit).await;
            }
        }
    }
    Ok(())
}

/// A node that is ready.
struct State {
    /// In RFC 3339 and UTC, so a later time is greater.
    repaired_at: Option<String>,
    /// The applied index of each shard.
    applied: BTreeMap<u16, u64>,
    /// Each file with its length and its last change.
    set_aside: BTreeSet<(PathBuf, u64, SystemTime)>,
}

impl State {
    async fn of(stage: &Stage, node: u64) -> Result<Self> {
        let replicas: ReplicasView = stage.get(node, "/v1/cluster/replicas").await?;
        let cluster: ClusterView = stage.get(node, "/v1/cluster").await?;
        let own = cluster.nodes.into_iter().find(|it| it.id == node);
        let mut set_aside = BTreeSet::new();
        for file in files(&stage.cluster.data(node).join(SET_ASIDE))? {
            let metadata = file.metadata()?;
            set_aside.insert((file, metadata.len(), metadata.modified()?));
        }
        Ok(Self {
            repaired_at: own.and_then(|it| it.last_repair).map(|it| it.at),
            applied: replicas
                .shards
                .iter()
                .map(|it| (it.shard, it.applied_index))
                .collect(),
            set_aside,
        })
    }

    /// Fails unless all earlier files are still set aside, and a repair has added a journal that begins with these bytes.
    fn kept_data(self, before: &Self, damage: Damage, journal: &[u8]) -> Result<Self> {
        let lost = Vec::from_iter(before.set_aside.difference(&self.set_aside).map(|it| &it.0));
        ensure!(lost.is_empty(), "it has deleted or changed {lost:?}");
        if damage != Damage::Emptied && self.repaired_at > before.repaired_at {
            let mut added = self.set_aside.difference(&before.set_aside);
            let is_kept = added.any(|(file, ..)| {
                is_journal(file) && fs::read(file).is_ok_and(|it| it.starts_with(journal))
            });
            ensure!(is_kept, "its journal is not in {SET_ASIDE}");
        }
        Ok(self)
    }
}

async fn wait_for_return(
    stage: &mut Stage,
    node: u64,
    before: &State,
    damage: Damage,
) -> Result<State> {
    let limit = Duration::from_millis(stage.settings.recover_ms);
    let (began, process) = (Instant::now(), stage.cluster.pid(node));
    loop {
        stage.pass(PAUSE).await?;
        ensure!(stage.cluster.pid(node) == process, "its process has ended");
        match check_return(stage, node, before, damage).await {
            Err(_) if began.elapsed() < limit => {}
            result => return result.with_context(|| format!("it is not back after {limit:?}")),
        }
    }
}

/// A node with old data can be ready before the cluster notices that. So it must also have all that it had before.
async fn check_return(stage: &Stage, node: u64, before: &State, damage: Damage) -> Result<State> {
    let now = State::of(stage, node).await?;
    ensure!(
        damage == Damage::OldCopy || now.repaired_at > before.repaired_at,
        "it serves without a repair"
    );
    let leaders = stage.cluster.leaders().await;
    for (shard, index) in &before.applied {
        let has_all = now.applied.get(shard) >= Some(index);
        ensure!(
            has_all || !leaders.has_replica(node, *shard),
            "it is behind in shard {shard}"
        );
    }
    let url = format!("{}/readyz", stage.submitter.directory.nodes[&node]);
    let status = stage.submitter.http.status(&url).await?;
    ensure!(status == 200, "/readyz returns {status}");
    Ok(now)
}

/// Damages the longest journal at a quarter of its length, which was synced long ago. Returns its first bytes.
fn damage_journal(data: &Path, damage: Damage) -> Result<Vec<u8>> {
    let mut journals = Vec::new();
    for file in files(&data.join("shards"))?
        .into_iter()
        .filter(|it| is_journal(it))
    {
        let mut bytes = fs::read(&file)?;
        // A new journal is preallocated with zeros.
        while bytes.ends_with(&[0; 1_024]) {
            bytes.truncate(bytes.len() - 1_024);
        }
        journals.push((bytes.len() / 4, file, bytes));
    }
    let longest = journals.into_iter().max().filter(|it| it.0 > FLIPPED_BYTES);
    let (at, file, mut bytes) = longest.context("the node has no journal")?;
    if damage == Damage::Cut {
        fs::write(file, &bytes[..at])?;
        // The node may remove the incomplete batch.
        bytes.truncate(FLIPPED_BYTES);
    } else {
        bytes[at..at + FLIPPED_BYTES]
            .iter_mut()
            .for_each(|it| *it ^= 1);
        fs::write(file, &bytes)?;
    }
    Ok(bytes)
}

fn is_journal(file: &Path) -> bool {
    file.extension().is_some_and(|it| it == "jnl")
}

/// Returns the content of a folder, except for the data that is set aside. A missing folder is empty.
fn entries(folder: &Path) -> Result<Vec<PathBuf>> {
    let mut paths = Vec::new();
    if folder.exists() {
        for entry in fs::read_dir(folder)? {
            paths.push(entry?.path());
        }
    }
    paths.retain(|it| !it.ends_with(SET_ASIDE));
    Ok(paths)
}

fn files(folder: &Path) -> Result<Vec<PathBuf>> {
    let mut found = Vec::new();
    for path in entries(folder)? {
        match path.is_dir() {
            true => found.extend(files(&path)?),
            false => found.push(path),
        }
    }
    Ok(found)
}

fn empty(folder: &Path) -> Result<()> {
    for path in entries(folder)? {
        match path.is_dir() {
            true => fs::remove_dir_all(path)?,
            false => fs::remove_file(path)?,
        }
    }
    Ok(())
}

/// Replaces the content of `folder` by a copy of that of `source`.
fn replace(folder: &Path, source: &Path) -> Result<()> {
    empty(folder)?;
    fs::create_dir_all(folder)?;
    for path in entries(source)? {
        let target = folder.join(path.strip_prefix(source)?);
        if path.is_dir() {
            replace(&target, &path)?;
        } else {
            fs::copy(path, target)?;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn shards_with_fewer_than_three_replicas_cannot_repair() {
        let regional = "regions = ['eu', 'eu', 'us']\n[[group]]\nhome = 'eu'\nreplication = 'regional'\nshards = 1";
        let with_witness = format!("{regional}\nwitnesses = [3]");
        for (text, expected) in [
            (
                include_str!("../../../../cluster-config/three-nodes.toml"),
                true,
            ),
            ("nodes = 1", false),
            ("nodes = 2", false),
            (
                "[[group]]\nreplication = 'global'\nshards = 1\nreplicas = 1",
                false,
            ),
            (regional, false),
            (with_witness.as_str(), true),
        ] {
            assert_eq!(
                can_repair(&Settings::parse(text).unwrap()),
                expected,
                "{text}"
            );
        }
    }
}
