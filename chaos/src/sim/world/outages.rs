//! The faults of the subject `regions`: work of operators, bad disks, and a pool that no node reaches.

use std::{collections::BTreeMap, fs, time::Duration};

use anyhow::{Context, Result, ensure};
use futures::FutureExt;
use meson_consensus::{ClusterId, ConsensusNode, Consistency, NodeId, Options, Shard};
use meson_engine::Engine;
use rand::RngExt;

use super::{Fault, World, shards};
use crate::sim::{client::FOUNDERS, wire::Place};

const STALLED: Duration = Duration::from_secs(3_600);
const SLOW: Duration = Duration::from_secs(5);
/// Milliseconds after which a stalled node must have given up a shard, and after which it is well again.
const YIELDS_WITHIN: u64 = 10_000;
const WELL_WITHIN: u64 = 12_000;

impl World {
    /// Injects one of the faults, and ends it.
    pub(super) fn outage(&mut self) -> Result<()> {
        let (node, lasts) = (
            self.random.random_range(1..=FOUNDERS),
            self.random.random_range(1..=6_000),
        );
        match self.random.random_range(0..7) {
            0 | 1 => {
                self.timeline
                    .fault(self.now, "node drained", format!("node {node}"));
                self.drain(node, true);
                self.pass(lasts)?;
                self.drain(node, false);
                Ok(())
            }
            2 => self.rolling_restart(),
            3 => self.bad_disk(node),
            4 => {
                self.timeline
                    .fault(self.now, "all disks slow", String::new());
                (1..=FOUNDERS).for_each(|node| self.delay_writes(node, SLOW));
                self.pass(2 * lasts)?;
                (1..=FOUNDERS).for_each(|node| self.delay_writes(node, Duration::ZERO));
                self.pass(WELL_WITHIN)
            }
            5 => {
                let nodes = (1..=FOUNDERS).map(Place::Node);
                let cut = Fault::Cut(
                    nodes
                        .flat_map(|it| [(it, Place::Mesos), (Place::Mesos, it)])
                        .collect(),
                );
                self.begin(&cut)?;
                self.pass(lasts)?;
                self.end(&cut)
            }
            _ => self.restore(),
        }
    }

    pub(in crate::sim) fn drain(&self, node: u64, on: bool) {
        if let Some(services) = self.directory.get(node) {
            // A node drains itself without a wait.
            services.with_engine(|it| it.drain(NodeId::new(node), on).now_or_never());
        }
    }

    fn rolling_restart(&mut self) -> Result<()> {
        self.timeline
            .fault(self.now, "rolling restart", String::new());
        for node in 1..=FOUNDERS {
            self.drain(node, true);
            self.pass(1_000)?;
            self.kill(&[node], None)?;
            self.start(node)?;
            self.pass(2_000)?;
        }
        Ok(())
    }

    fn delay_writes(&self, node: u64, delay: Duration) {
        self.directory
            .lock()
            .disks
            .entry(node)
            .or_default()
            .send_replace(delay);
    }

    /// Stalls or slows down a disk. The other nodes must take the first shard, which has a majority without this one.
    fn bad_disk(&mut self, node: u64) -> Result<()> {
        let (name, delay) = if self.random.random() {
            ("disk stalled", STALLED)
        } else {
            ("disk slow", SLOW)
        };
        self.timeline.fault(self.now, name, format!("node {node}"));
        self.delay_writes(node, delay);
        self.directory
            .get(node)
            .inspect(|it| it.consensus.probe_disk());
        self.pass(YIELDS_WITHIN)?;
        let other = self.directory.get(node % FOUNDERS + 1);
        let view = other.and_then(|it| it.with_engine(Engine::cluster));
        let leader = view.and_then(|it| it.shards.first()?.leader);
        ensure!(
            leader != Some(node),
            "node {node} keeps a shard in spite of its disk"
        );
        self.delay_writes(node, Duration::ZERO);
        self.pass(WELL_WITHIN)
    }

    /// Replaces the data of all nodes by a backup of this moment. So no acknowledged run may be lost.
    fn restore(&mut self) -> Result<()> {
        let nodes: Option<Vec<_>> = (1..=FOUNDERS)
            .map(|node| Some(self.directory.get(node)?.consensus))
            .collect();
        let has_begun = |it: &Shard| it.status().applied_index.is_some();
        let Some(nodes) = nodes.filter(|it| it[0].shards().iter().all(has_begun)) else {
            return Ok(());
        };
        self.timeline
            .fault(self.now, "backup restored", String::new());
        self.kill(&Vec::from_iter(1..=FOUNDERS), None)?;
        let (mut backups, mut voters) = (BTreeMap::new(), BTreeMap::new());
        for shard in nodes[0].shards() {
            let read = |node: &ConsensusNode| {
                node.shard(shard.id())?
                    .read(Consistency::Stale)
                    .now_or_never()?
                    .ok()
            };
            let view = nodes
                .iter()
                .filter_map(read)
                .max_by_key(|it| it.applied())
                .context("no replica can be read")?;
            let file = self.next_folder(0)?.join("backup");
            view.write_backup(|_| true, &mut fs::File::create(&file)?)?;
            backups.insert(shard.id(), vec![file]);
            voters.insert(shard.id(), shard.status().voters.into_iter().collect());
        }
        let (members, count) = (
            nodes[0].shards()[0].members(),
            u16::try_from(backups.len())?,
        );
        for (number, old) in (1..).zip(&nodes) {
            let options = Options {
                members: members.clone(),
                voters: voters.clone(),
                incarnation: old.incarnation().to_owned(),
                ..Options::single(ClusterId::new("sim"), old.node_id(), count)
            };
            let folder = shards(&self.nodes[&number].data);
            fs::remove_dir_all(&folder)?;
            self.witness.disk_replaced(number, false);
            ConsensusNode::restore(folder, &options, &backups)?;
            self.start(number)?;
        }
        Ok(())
    }
}
