//! The context of all actors on this coordinator.

use std::collections::BTreeSet;
use std::ops::Deref;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use dashmap::{DashMap, DashSet};
use meson_actors::ChildRef;
use meson_consensus::{ConsensusNode, ShardId};
use meson_core::ids::RunId;
use meson_protocol::token::ClusterSecret;
use rand::distr::{Distribution, StandardUniform};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use tokio::sync::{broadcast, watch};

use super::inbox::Inboxes;
use super::updates::{RunUpdates, Updates};
use crate::actors::cleanup::CleanupQueue;
use crate::actors::guardian::Guardian;
use crate::actors::progress::ProgressTable;
use crate::catalog::limits::Lines;
use crate::cluster::Cluster;
use crate::foundation::options::EngineOptions;
use crate::machine::Definitions;
use crate::pools::BrokerDirectory;

/// Pause before a crashed task is started again.
const RESTART_AFTER: Duration = Duration::from_secs(10);
/// Number of changes that a slow subscriber may miss before it has to read everything again.
const CHANGES: usize = 1_024;

/// Changed entries: their shard and their keys.
pub(crate) type EntryChanges = (ShardId, Arc<[String]>);

/// Shared by everything that runs on this coordinator. Cheap to clone. Dereferences to its [`Cluster`].
#[derive(Clone)]
pub(crate) struct Node {
    cluster: Cluster,
    inner: Arc<Inner>,
}

struct Inner {
    definitions: Definitions,
    brokers: BrokerDirectory,
    progress: ProgressTable,
    updates: RunUpdates,
    signals: Updates<String>,
    approvals: DashSet<RunId>,
    changes: broadcast::Sender<EntryChanges>,
    cleanup: CleanupQueue,
    untraced: DashMap<ShardId, BTreeSet<RunId>>,
    inboxes: Inboxes,
    lines: Lines,
    guardians: DashMap<ShardId, ChildRef<Guardian>>,
    random: Mutex<StdRng>,
    failed: watch::Sender<Option<Arc<str>>>,
}

impl Deref for Node {
    type Target = Cluster;

    fn deref(&self) -> &Cluster {
        &self.cluster
    }
}

impl Node {
    pub(crate) fn new(consensus: ConsensusNode, options: EngineOptions) -> Self {
        let inner = Inner {
            definitions: Definitions::new(options.limits.cached_definitions),
            brokers: BrokerDirectory::default(),
            progress: ProgressTable::new(options.limits.progress_entries),
            updates: RunUpdates::default(),
            signals: Updates::default(),
            approvals: DashSet::new(),
            changes: broadcast::Sender::new(CHANGES),
            cleanup: CleanupQueue::new(),
            untraced: DashMap::new(),
            inboxes: Inboxes::default(),
            lines: Lines::default(),
            guardians: DashMap::new(),
            random: Mutex::new(StdRng::seed_from_u64(options.seed)),
            failed: watch::Sender::new(None),
        };
        Self {
            cluster: Cluster::new(consensus, options),
            inner: Arc::new(inner),
        }
    }

    pub(crate) fn cluster(&self) -> &Cluster {
        &self.cluster
    }

    pub(crate) fn secret(&self) -> &ClusterSecret {
        &self.options().secret
    }

    pub(crate) fn definitions(&self) -> &Definitions {
        &self.inner.definitions
    }

    pub(crate) fn brokers(&self) -> &BrokerDirectory {
        &self.inner.brokers
    }

    pub(crate) fn progress(&self) -> &ProgressTable {
        &self.inner.progress
    }

    pub(crate) fn updates(&self) -> &RunUpdates {
        &self.inner.updates
    }

    /// Wakes attempts that wait for a signal, by its name.
    pub(crate) fn signals(&self) -> &Updates<String> {
        &self.inner.signals
    }

    /// Active runs on this coordinator in which a step has waited for a decision.
    pub(crate) fn approvals(&self) -> &DashSet<RunId> {
        &self.inner.approvals
    }

    /// The entries that leaders on this coordinator have changed.
    pub(crate) fn changes(&self) -> &broadcast::Sender<EntryChanges> {
        &self.inner.changes
    }

    /// Runs a task until it ends normally. Restarts it after a panic.
    pub(crate) fn supervise<F>(&self, what: &'static str, task: impl Fn(Self) -> F + Send + 'static)
    where
        F: Future<Output = ()> + Send + 'static,
    {
        let node = self.clone();
        tokio::spawn(async move {
            while let Err(error) = tokio::spawn(task(node.clone())).await {
                tracing::error!(%error, "cannot {what}: the task crashed, restarting it");
                tokio::time::sleep(RESTART_AFTER).await;
            }
        });
    }

    pub(crate) fn cleanup(&self) -> &CleanupQueue {
        &self.inner.cleanup
    }

    /// Runs with committed events that are not in their traces yet. Empty without traces.
    pub(crate) fn untraced(&self) -> &DashMap<ShardId, BTreeSet<RunId>> {
        &self.inner.untraced
    }

    pub(crate) fn inboxes(&self) -> &Inboxes {
        &self.inner.inboxes
    }

    pub(crate) fn lines(&self) -> &Lines {
        &self.inner.lines
    }

    /// Returns the guardian of a shard. `None`: it has not started, or the engine is shutting down.
    pub(crate) fn guardian(&self, shard: ShardId) -> Option<ChildRef<Guardian>> {
        self.inner
            .guardians
            .get(&shard)
            .map(|guardian| guardian.clone())
    }

    pub(crate) fn set_guardian(&self, shard: ShardId, guardian: ChildRef<Guardian>) {
        self.inner.guardians.insert(shard, guardian);
    }

    /// Breaks the reference cycle between this node and its guardians.
    pub(crate) fn forget_guardians(&self) {
        self.inner.guardians.clear();
    }

    /// Reports that actors cannot be restarted any more. The process should exit. The first reason
    /// is kept.
    pub(crate) fn fail(&self, reason: Arc<str>) {
        self.inner.failed.send_if_modified(|failed| {
            let first = failed.is_none();
            if first {
                *failed = Some(reason);
            }
            first
        });
    }

    pub(crate) fn failures(&self) -> watch::Receiver<Option<Arc<str>>> {
        self.inner.failed.subscribe()
    }

    pub(crate) fn random<T>(&self) -> T
    where
        StandardUniform: Distribution<T>,
    {
        let random = self.inner.random.lock();
        random.unwrap_or_else(PoisonError::into_inner).random()
    }
}
