//! The state that the actors of a coordinator share, and how a call reaches it.

use std::collections::BTreeSet;
use std::ops::Deref;
use std::sync::Arc;
use std::time::Duration;

use dashmap::{DashMap, DashSet};
use meson_actors::SendError;
use meson_consensus::{Shard, ShardId, Term};
use meson_core::ids::RunId;
use serde::Serialize;
use tokio::sync::Notify;

use super::cleanup::CleanupQueue;
use super::load::Load;
use super::messages::{EnsureActor, GuardianRef, RunRef};
use super::progress::ProgressTable;
use super::recorder::Recorder;
use super::refusals::Refusals;
use crate::catalog::limits::Lines;
use crate::cluster::Cluster;
use crate::foundation::error::EngineError;
use crate::foundation::layout::ShardKey;
use crate::machine::Reader;
use crate::pools::BrokerDirectory;
use crate::routing::updates::Updates;
use crate::routing::{Declared, Handler, Leader, Node, OnReplicas, ReadCall, ShardCall};

/// Pause before a message to an actor that is starting is repeated.
pub(super) const RETRY: Duration = Duration::from_millis(10);

/// Runs with committed events that are not in their traces yet. Empty without traces.
pub(crate) type Untraced = Arc<DashMap<ShardId, BTreeSet<RunId>>>;

/// A [`Node`] with its actors. Cheap to clone.
#[derive(Clone)]
pub(crate) struct ActorNode {
    node: Node,
    inner: Arc<Inner>,
}

struct Inner {
    guardians: DashMap<ShardId, GuardianRef>,
    brokers: BrokerDirectory,
    progress: ProgressTable,
    signals: Updates<String>,
    approvals: DashSet<RunId>,
    cleanup: CleanupQueue,
    untraced: Untraced,
    lines: Arc<Lines>,
    load: Arc<Load>,
    outbox: Notify,
    recorder: Recorder,
    refusals: Refusals,
    retention: Notify,
}

impl Deref for ActorNode {
    type Target = Node;

    fn deref(&self) -> &Node {
        &self.node
    }
}

impl ActorNode {
    pub(crate) fn new(node: Node) -> Self {
        let inner = Arc::new(Inner {
            guardians: DashMap::new(),
            brokers: BrokerDirectory::default(),
            progress: ProgressTable::new(node.limits().progress_entries),
            signals: Updates::default(),
            approvals: DashSet::new(),
            cleanup: CleanupQueue::new(),
            untraced: Arc::default(),
            lines: Arc::default(),
            load: Load::new(node.limits().max_load, node.metrics()),
            outbox: Notify::new(),
            recorder: Recorder::new(),
            refusals: Refusals::default(),
            retention: Notify::new(),
        });
        Self { node, inner }
    }

    pub(crate) fn brokers(&self) -> &BrokerDirectory {
        &self.inner.brokers
    }

    pub(crate) fn progress(&self) -> &ProgressTable {
        &self.inner.progress
    }

    /// Wakes attempts that wait for a signal, by its name.
    pub(crate) fn signals(&self) -> &Updates<String> {
        &self.inner.signals
    }

    /// Active runs on this coordinator in which a step has waited for a decision.
    pub(crate) fn approvals(&self) -> &DashSet<RunId> {
        &self.inner.approvals
    }

    pub(crate) fn cleanup(&self) -> &CleanupQueue {
        &self.inner.cleanup
    }

    pub(crate) fn recorder(&self) -> &Recorder {
        &self.inner.recorder
    }

    pub(crate) fn untraced(&self) -> &Untraced {
        &self.inner.untraced
    }

    pub(crate) fn load(&self) -> &Arc<Load> {
        &self.inner.load
    }

    /// Wakes the job that registers artifacts.
    pub(crate) fn outbox_work(&self) -> &Notify {
        &self.inner.outbox
    }

    pub(crate) fn refusals(&self) -> &Refusals {
        &self.inner.refusals
    }

    /// Wakes the retention before its next round, because a run was deleted.
    pub(crate) fn retention_work(&self) -> &Notify {
        &self.inner.retention
    }

    pub(super) fn lines(&self) -> &Arc<Lines> {
        &self.inner.lines
    }

    /// Reports that events of a run were committed.
    pub(super) fn run_changed(&self, shard: ShardId, run: &RunId) {
        self.updates().publish(run);
        if self.options().traces.is_some() {
            let mut changed = self.inner.untraced.entry(shard).or_default();
            changed.insert(run.clone());
        }
    }

    /// Returns the guardian of a shard. `None`: it has not started, or the engine is shutting down.
    pub(super) fn guardian(&self, shard: ShardId) -> Option<GuardianRef> {
        self.inner.guardians.get(&shard).map(|it| it.clone())
    }

    pub(super) fn set_guardian(&self, shard: ShardId, guardian: GuardianRef) {
        self.inner.guardians.insert(shard, guardian);
    }

    /// Breaks the reference cycle between this node and its guardians.
    pub(crate) fn forget_guardians(&self) {
        self.inner.guardians.clear();
    }

    /// Calls the actors on the leader of the shard that stores `key`.
    pub(crate) async fn ask<C>(&self, key: &ShardKey, call: C) -> Result<C::Reply, EngineError>
    where
        C: ShardCall<ActorLeader>,
    {
        self.call(key, self.attach(call)).await
    }

    /// Prepares such a call for the other methods of [`Node`].
    pub(crate) fn attach<C>(&self, call: C) -> Attached<C> {
        Attached(call, self.clone())
    }

    /// Returns this coordinator as the leader of a shard in a known term.
    pub(super) fn leader_in(&self, shard: &Shard, term: Term) -> ActorLeader {
        let (node, shard) = (self.node.clone(), shard.clone());
        self.clone().lead(Leader { node, shard, term })
    }

    pub(crate) fn lead(self, leader: Leader) -> ActorLeader {
        ActorLeader { node: self, leader }
    }
}

/// A [`Leader`] with the actors of its coordinator.
#[derive(Clone)]
pub(crate) struct ActorLeader {
    pub(crate) node: ActorNode,
    leader: Leader,
}

inventory::collect!(Handler<ActorLeader>);

impl Deref for ActorLeader {
    type Target = Leader;

    fn deref(&self) -> &Leader {
        &self.leader
    }
}

impl ActorLeader {
    /// Returns the actor of a run and starts it if necessary. `None`: the shard's actors are not
    /// running here. The run's actor starts together with them.
    pub(super) async fn actor(&self, run: &RunId) -> Option<RunRef> {
        let guardian = self.node.guardian(self.shard.id())?;
        loop {
            match guardian.send(EnsureActor(run.clone())).await {
                Ok(actor) => return actor,
                Err(SendError::Busy { .. }) => tokio::time::sleep(RETRY).await,
                Err(error) => {
                    tracing::debug!(%run, %error, "cannot start the run's actor now");
                    return None;
                }
            }
        }
    }
}

/// A call with the actors that serve it if this coordinator is the leader. Only the call is sent to another one.
#[derive(Clone, Serialize)]
#[serde(transparent)]
pub(crate) struct Attached<C>(C, #[serde(skip)] ActorNode);

impl<C: Declared> Declared for Attached<C> {
    type Reply = C::Reply;
    const NAME: &'static str = C::NAME;
    const REPLY_NAME: &'static str = C::REPLY_NAME;
}

impl<C: ShardCall<ActorLeader>> ShardCall for Attached<C> {
    const ACTION: &'static str = C::ACTION;
    const BULK: bool = C::BULK;

    fn wait(&self) -> Duration {
        self.0.wait()
    }

    async fn serve(self, leader: Leader) -> Result<C::Reply, EngineError> {
        self.0.serve(self.1.lead(leader)).await
    }
}

impl<C: OnReplicas> OnReplicas for Attached<C> {}

impl<C: ReadCall> ReadCall for Attached<C> {
    fn read(self, reader: &Reader, cluster: &Cluster) -> Result<C::Reply, EngineError> {
        self.0.read(reader, cluster)
    }
}
