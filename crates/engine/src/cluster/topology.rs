//! This node's copy of the [`Topology`].
//!
//! The copy is a file in the data folder, because a node must know its shards before it opens them. Each node reports the
//! revision of its copy, and fetches a later one from any node that has it. So this works without a replica, and without a leader.

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use meson_consensus::{ConsensusNode, Members, NodeId, Shard, ShardId};
use meson_core::automation::workflows::WorkflowEntry;
use tokio::sync::{Mutex, watch};

use super::files::{self, FileError};
use super::wire::fetch_topology;
use super::{Cluster, other_nodes, shape};
use crate::foundation::boxed;
use crate::foundation::error::EngineError;
use crate::foundation::layout::{Layout, ShardKey};
use crate::foundation::lock;
use crate::foundation::topology::Topology;
use crate::machine::Reader;

const FILE: &str = "topology.json";
const LOOK_EVERY: Duration = Duration::from_secs(1);
/// The same during a change, whose end all nodes should see at about the same time.
pub(super) const LOOK_DURING_CHANGE: Duration = Duration::from_millis(200);
const FETCH_WITHIN: Duration = Duration::from_secs(2);
/// Runs and workflows of each shard that [`Layout::hidden_in`] tries.
const SAMPLE: usize = 64;

/// The copy in memory.
pub(super) struct Known {
    pub(super) present: watch::Sender<Arc<Topology>>,
    writing: Mutex<()>,
}

impl Known {
    pub(super) fn new(topology: Topology) -> Self {
        Self {
            present: watch::Sender::new(Arc::new(topology)),
            writing: Mutex::default(),
        }
    }

    pub(super) fn get(&self) -> Arc<Topology> {
        Arc::clone(&self.present.borrow())
    }
}

impl Topology {
    /// Reads the copy in a data folder. `None`: it has none yet.
    ///
    /// # Errors
    /// The file cannot be read.
    pub fn read(data: &Path) -> Result<Option<Self>, FileError> {
        files::read(&data.join(FILE))
    }

    /// Writes the copy in a data folder. Blocks the thread.
    ///
    /// # Errors
    /// The file cannot be written.
    pub fn write(&self, data: &Path) -> Result<(), FileError> {
        files::write(&data.join(FILE), self)
    }

    pub(super) fn in_use<'c>(&self, consensus: &'c ConsensusNode) -> &'c [Shard] {
        let opened = consensus.shards();
        opened.get(..self.layout.shards().into()).unwrap_or(opened)
    }

    /// Returns the topology in the state of a shard.
    pub(crate) fn stored(reader: &Reader) -> Result<Option<(u64, Self)>, EngineError> {
        let stored = reader.entry::<Self>(Self::NAME)?;
        Ok(stored.map(|it| (it.revision, it.value)))
    }
}

impl Layout {
    /// Returns a run or a workflow on this node that this layout would look for in another shard.
    ///
    /// Data of release 0.3 has no topology, so only this shows that its groups were changed in the configuration.
    ///
    /// # Errors
    /// A replica cannot be read.
    #[boxed]
    pub async fn hidden_in(
        &self,
        consensus: &ConsensusNode,
    ) -> Result<Option<String>, EngineError> {
        for shard in consensus.shards() {
            let reader = Reader::local(shard).await?;
            let runs = reader.run_index(None, SAMPLE)?.into_iter();
            let runs = runs.map(|(_, run)| (ShardKey::run(&run), format!("run {run}")));
            let workflows = reader
                .entries::<WorkflowEntry>("", None, SAMPLE)?
                .into_iter();
            let workflows = workflows.map(|it| {
                (
                    ShardKey::workflow(&it.name),
                    format!("workflow {}", it.name),
                )
            });
            let mut all = runs.chain(workflows);
            if let Some((_, hidden)) = all.find(|(key, _)| self.shard_of(key) != shard.id()) {
                return Ok(Some(hidden));
            }
        }
        Ok(None)
    }
}

impl Cluster {
    pub(crate) fn topology(&self) -> Arc<Topology> {
        self.inner.topology.get()
    }

    /// Returns the numbers that no node may get: those that were removed, and those that were given up and are no `members`.
    pub(crate) fn retired(&self, topology: &Topology, members: &Members) -> BTreeSet<NodeId> {
        let mut given_up = lock(&self.peer_table().given_up).clone();
        given_up.retain(|it| !members.contains_key(it));
        &given_up | &topology.removed
    }

    pub(crate) fn watch_topology(&self) -> watch::Receiver<Arc<Topology>> {
        self.inner.topology.present.subscribe()
    }

    /// Completes when `value` is another one for the topology of this node than for `since`.
    pub(crate) async fn topology_changes<T: PartialEq>(
        &self,
        since: &Topology,
        value: impl Fn(&Topology) -> T,
    ) {
        let before = value(since);
        // The sender lives as long as `self`.
        let _ = self
            .watch_topology()
            .wait_for(|it| value(it) != before)
            .await;
    }

    /// Replaces the copy of this node, unless it is as new. The file is written first, so a node never forgets a revision
    /// that it has reported.
    pub(crate) async fn adopt(&self, topology: Topology) -> Result<(), EngineError> {
        let _writing = self.inner.topology.writing.lock().await;
        if topology.revision <= self.topology().revision {
            return Ok(());
        }
        let topology = Arc::new(topology);
        if let Some(data) = self.options().data.clone() {
            let copy = Arc::clone(&topology);
            let written =
                meson_consensus::blocking(move || copy.write(&data).map_err(|it| it.to_string()));
            let written = written.await.unwrap_or_else(|error| Err(error.to_string()));
            written.map_err(|reason| EngineError::Internal {
                action: "keep the topology",
                reason,
            })?;
        }
        self.consensus().set_removed(topology.removed.clone());
        self.mark_stores(&topology);
        self.inner.topology.present.send_replace(topology);
        Ok(())
    }

    /// Returns the groups with too few replicas, each with its number of such shards. A change may be adding some.
    pub(crate) fn lacking_replicas(&self) -> Vec<(String, usize)> {
        lacking_replicas(self.consensus(), self.leaders(), &self.topology())
    }

    /// Returns what an operator should correct in the shape of the cluster, or in the configuration of this node.
    pub(crate) fn shape_problems(&self) -> Vec<String> {
        let topology = self.topology();
        let mut problems = Vec::from_iter(self.lacking_replicas().into_iter().map(|it| it.0));
        problems.extend(self.store_problems());
        problems.extend(self.peers_without_store());
        problems.extend(self.unserved_pools());
        problems.extend(self.setting_problems());
        problems.extend(self.address_problems());
        if !self.options().is_drill {
            problems.extend(topology.missing_in(&self.configured()));
        }
        let configured = self.options().configured_groups.as_deref();
        if topology.change.is_none() && configured.is_some_and(|it| it != topology.layout.groups())
        {
            problems.push("the groups in the configuration of this node have no effect, because the cluster has other ones; copy them from `mesonctl cluster shape` and restart the node, or change the cluster with `mesonctl cluster apply`".to_owned());
        }
        problems
    }
}

pub(super) fn lacking_replicas(
    consensus: &ConsensusNode,
    leaders: &super::Leaders,
    topology: &Topology,
) -> Vec<(String, usize)> {
    if topology.is_changing() {
        return Vec::new();
    }
    let voters = consensus
        .shards()
        .iter()
        .map(|it| leaders.lead(it).voters.len());
    let members = consensus.members().borrow().clone();
    shape::lacking(&topology.layout, &members, &Vec::from_iter(voters))
}

/// Keeps the copy up to date, and creates the new shards of a change. Never returns.
pub(super) async fn follow(cluster: &Cluster) {
    loop {
        let revision = |node: NodeId| Some((cluster.peer_table().get(node)?.state.topology, node));
        let revisions = other_nodes(cluster).into_iter().filter_map(revision);
        if let Err(error) = fetch_later(cluster, revisions.collect()).await {
            tracing::warn!(%error, "cannot update the topology");
        }
        let (topology, consensus) = (cluster.topology(), cluster.consensus());
        if consensus.folder() < topology.folder_of(consensus.node_id()) {
            consensus.leave_service(super::standby::REPLACED);
        }
        if let Some(change) = topology.change.as_ref().filter(|it| it.is_creating) {
            let new = (topology.layout.shards()..change.layout.shards()).map(ShardId::new);
            for shard in new.filter_map(|it| cluster.consensus().shard(it)) {
                if let Err(error) = shard.create(&change.members_of(shard.id().get())).await {
                    tracing::warn!(shard = %shard.id(), %error, "cannot create the shard");
                }
            }
        }
        tokio::time::sleep(if topology.is_changing() {
            LOOK_DURING_CHANGE
        } else {
            LOOK_EVERY
        })
        .await;
    }
}

/// Fetches the copy of the node with the highest of these revisions, if it is later than that of this node.
pub(super) async fn fetch_later(
    cluster: &Cluster,
    revisions: BTreeSet<(u64, NodeId)>,
) -> Result<(), EngineError> {
    match revisions
        .last()
        .filter(|it| it.0 > cluster.topology().revision)
    {
        Some((_, node)) => match fetch_topology(cluster.peers(), *node, FETCH_WITHIN).await {
            Ok(topology) => cluster.adopt(topology).await,
            // The status of the cluster shows a node that does not answer.
            Err(_) => Ok(()),
        },
        None => Ok(()),
    }
}
