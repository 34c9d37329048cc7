//! Empties, damages and rewinds the disk of one node at a time.

use std::{
    collections::BTreeMap,
    fs::{self, File},
    os::unix::fs::FileExt,
    path::PathBuf,
};

use anyhow::{Context, Result, ensure};
use futures::FutureExt;
use meson_consensus::{ConsensusNode, FailureKind, FolderId, LogIndex, Shard, ShardId};
use meson_engine::{machine::stored_version, standby::SET_ASIDE};
use rand::{RngExt, seq::IndexedRandom};

use super::World;
use crate::sim::node::{Request, copy_folder, shards};

/// Milliseconds for a repair without further faults.
const REPAIR: u64 = 120_000;
/// Milliseconds in which the load reaches each shard.
const COMMITS: u64 = 10_000;
/// Milliseconds in which the load commits entries with their times.
const DIVERGES: u64 = 2_000;
/// Milliseconds in which draining nodes give up their shards.
const HANDOVER: u64 = 1_000;
/// Most schedules start a run at each multiple of this time. The exchange of a disk comes a moment earlier.
const SCHEDULES_MEET: u64 = 3_000;
const BEFORE_STARTS: u64 = 60;

#[derive(Default)]
pub(super) struct Disks {
    /// The node that must get a later folder than this one.
    victim: Option<(u64, FolderId)>,
    /// The disk of the last victim before its fault.
    former: Option<(u64, PathBuf)>,
    /// The number of its shards.
    former_shards: usize,
    /// A node may notice an old copy at any later time, or never. So no other disk may fail after it.
    is_rewound: bool,
    /// The fault model is left, so Raft's promises do not hold.
    pub(super) has_lost_commits: bool,
}

impl World {
    /// Returns whether each node that had a bad disk has all its replicas again.
    fn is_repaired(&self) -> bool {
        let spoiled = self.directory.lock().spoiled.clone();
        spoiled
            .into_iter()
            .filter(|it| self.nodes.contains_key(it))
            .all(|node| {
                self.directory.get(node).is_some_and(|it| {
                    self.disks
                        .victim
                        .is_none_or(|(victim, bad)| victim != node || it.consensus.folder() > bad)
                        && it.with_engine(|it| it.repaired(drop).now_or_never()) == Some(Some(()))
                })
            })
    }

    fn pass_until(&mut self, ms: u64, is_reached: impl Fn(&Self) -> bool) -> Result<bool> {
        let limit = self.now + ms;
        while !is_reached(self) && self.now < limit {
            self.pass(100)?;
        }
        Ok(is_reached(self))
    }

    pub(in crate::sim) fn wait_for_repairs(&mut self) -> Result<()> {
        ensure!(
            self.pass_until(REPAIR, Self::is_repaired)?,
            "a node is not repaired"
        );
        Ok(())
    }

    /// Restarts a node that has left service, as `mesond` does.
    pub(super) fn restart_unfit(&mut self) -> Result<()> {
        let spoiled = self.directory.lock().spoiled.clone();
        for node in spoiled {
            let failure = self
                .directory
                .get(node)
                .and_then(|it| it.consensus.failures().borrow().clone());
            if let Some(failure) = failure.filter(|it| it.kind == FailureKind::Unfit) {
                self.note(format!("node {node} leaves service: {}", failure.cause));
                self.change(node, Request::Restart)?;
            }
        }
        Ok(())
    }

    /// Spoils a disk, unless the last one is still bad. Its repair runs during the following faults.
    pub(super) fn spoil_disk(&mut self) -> Result<()> {
        let is_outdated = self.let_former_disk_lead()?;
        let registered = Vec::from_iter(self.directory.lock().registered.clone());
        let former = self
            .disks
            .former
            .clone()
            .filter(|_| is_outdated || self.random.random_ratio(1, 4));
        let chosen = former
            .as_ref()
            .map(|it| &it.0)
            .or(registered.choose(&mut self.random));
        let Some((node, services)) = chosen.and_then(|it| Some((*it, self.directory.get(*it)?)))
        else {
            return Ok(());
        };
        let mut replicas = services.consensus.shards().iter();
        let has_data =
            replicas.any(|it| matches!(stored_version(it).now_or_never(), Some(Ok(Some(_)))));
        if self.disks.is_rewound || !self.is_repaired() || !has_data {
            return Ok(());
        }
        self.stop_aiming()?;
        self.kill(&[node], None)?;
        let (mut data, copy) = (self.nodes[&node].data.clone(), self.copy_disk(node)?);
        self.disks.former = Some((node, copy.clone()));
        self.disks.former_shards = services.consensus.shards().len();
        let journal = shards(&data).join("node/db/0.jnl");
        let name = match (&former, self.random.random_range(0..6)) {
            (Some((_, former)), _) => {
                data.clone_from(former);
                "replaced disk returns"
            }
            (_, 0) => return self.rewind(node, copy),
            (_, 1) => {
                fs::remove_dir_all(shards(&data))?;
                "shards of a node deleted"
            }
            (_, 2) => {
                let file = File::options().write(true).open(journal)?;
                file.write_all_at(&[0xa5; 32], self.random.random_range(0..500))?;
                "journal damaged"
            }
            (_, 3) => {
                let files = ["birth.json", "topology.json", "shards/node/identity"];
                fs::write(
                    data.join(files[self.random.random_range(0..files.len())]),
                    "{",
                )?;
                "small file damaged"
            }
            _ => {
                data = self.next_folder(node)?;
                "disk emptied"
            }
        };
        self.disks.victim = Some((node, services.consensus.folder()));
        self.insert_disk(node, data, name, former.is_none())
    }

    /// Returns whether the former disk lacks shards. Its node then leads them, so that it gets their calls after the exchange.
    fn let_former_disk_lead(&mut self) -> Result<bool> {
        let Some(node) = self.disks.former.as_ref().map(|it| it.0) else {
            return Ok(false);
        };
        let services = self.directory.get(node);
        let shards = services.and_then(|it| it.with_engine(|it| it.cluster().shards.len()));
        let is_outdated = shards > Some(self.disks.former_shards) && self.is_repaired();
        if is_outdated {
            let due = (self.now + HANDOVER).next_multiple_of(SCHEDULES_MEET);
            self.let_lead(node, due - BEFORE_STARTS - self.now)?;
        }
        Ok(is_outdated)
    }

    fn copy_disk(&mut self, node: u64) -> Result<PathBuf> {
        let copy = self.next_folder(node)?;
        copy_folder(&self.nodes[&node].data, &copy)?;
        Ok(copy)
    }

    /// Starts a stopped node with another disk. `is_obvious`: the disk itself shows the loss.
    fn insert_disk(
        &mut self,
        node: u64,
        data: PathBuf,
        name: &str,
        is_obvious: bool,
    ) -> Result<()> {
        self.timeline.fault(self.now, name, format!("node {node}"));
        self.directory.lock().spoiled.insert(node);
        self.witness.disk_replaced(node, is_obvious);
        self.nodes.get_mut(&node).context("it is removed")?.data = data;
        self.start(node)
    }

    /// Returns the highest index of each shard on the running nodes.
    fn highest(
        &self,
        index: impl Fn(&Shard) -> Option<LogIndex>,
    ) -> BTreeMap<ShardId, Option<LogIndex>> {
        let mut highest = BTreeMap::new();
        let nodes = self.directory.lock().running.clone();
        for shard in nodes.values().flat_map(|it| it.consensus.shards()) {
            let known: &mut Option<LogIndex> = highest.entry(shard.id()).or_default();
            *known = index(shard).max(*known);
        }
        highest
    }

    /// Returns whether each shard commits a new entry soon.
    fn shards_commit(&mut self) -> Result<bool> {
        let before = self.highest(|it| it.status().last_index);
        self.pass_until(COMMITS, |world| {
            let now = world.highest(|it| it.status().applied_index);
            before
                .iter()
                .all(|(shard, last)| now.get(shard) > Some(last))
        })
    }

    /// Lets a stopped node work for a while, and then puts the `copy` back, once the others have committed without it.
    fn rewind(&mut self, node: u64, copy: PathBuf) -> Result<()> {
        self.disks.former = None;
        self.start(node)?;
        let works = self.random.random_range(500..4_000);
        self.pass(works)?;
        self.kill(&[node], None)?;
        // The operator may have restarted or removed it.
        if !self.shards_commit()? || self.nodes.get(&node).is_none_or(|it| it.running.is_some()) {
            return self.start(node);
        }
        self.disks.is_rewound = true;
        self.insert_disk(node, copy, "disk rewound", false)
    }

    /// Leaves the fault model: node 2 forgets commits that node 3 has missed. Node 1 must then keep them, and report that.
    pub(in crate::sim) fn lose_commits(&mut self) -> Result<()> {
        self.kill(&[2, 3], None)?;
        let old = self.copy_disk(2)?;
        self.start(2)?;
        while !(self.shards_commit()? && self.shards_commit()?) {
            ensure!(self.now < 5 * REPAIR, "nodes 1 and 2 commit nothing");
        }
        // From the same disk, node 2 can lead the same term again, and begin it with the same entries.
        self.pass(DIVERGES)?;
        self.kill(&[2], None)?;
        self.pass(1_000)?;
        let logs =
            |it: &ConsensusNode| Vec::from_iter(it.shards().iter().map(|it| it.replica_log().last));
        let first = |world: &Self| Some(world.directory.get(1)?.consensus);
        let intact = first(self).context("node 1 does not run")?;
        self.kill(&[1], None)?;
        let aside = |world: &Self| {
            fs::read_dir(world.nodes[&1].data.join(SET_ASIDE)).map_or(0, Iterator::count)
        };
        let before = (logs(&intact), aside(self));
        self.disks.has_lost_commits = true;
        self.insert_disk(2, old, "commits lost", false)?;
        self.start(3)?;
        let alone = self.random.random_range(3_000..15_000);
        self.pass(alone)?;
        self.start(1)?;
        let failure = |world: &Self| first(world)?.status().failure;
        self.pass_until(COMMITS, |world| failure(world).is_some())?;
        let kind = failure(self).map(|it| it.kind);
        ensure!(
            kind == Some(FailureKind::Diverged),
            "the intact node reports {:?}",
            failure(self)
        );
        let after = first(self).map(|it| (logs(&it), aside(self)));
        ensure!(
            after.as_ref() == Some(&before),
            "the intact node had {before:?}, and has {after:?}"
        );
        Ok(())
    }
}
