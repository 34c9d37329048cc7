//! The handle for calls to the leaders of shards.

use std::ops::Deref;
use std::sync::Arc;
use std::time::Duration;

use meson_consensus::{ConsensusNode, ShardId};
use tokio::sync::{Notify, broadcast, watch};

use super::inbox::Inboxes;
use super::updates::RunUpdates;
use crate::cluster::Cluster;
use crate::foundation::options::EngineOptions;

/// Pause before a crashed task is started again.
const RESTART_AFTER: Duration = Duration::from_secs(10);
/// Number of changes that a slow subscriber may miss before it has to read everything again.
const CHANGES: usize = 1_024;

/// Changed entries: their shard and their keys.
pub(crate) type EntryChanges = (ShardId, Arc<[String]>);

/// Calls the leaders of shards, and announces the commits of those on this coordinator. Cheap to clone. Dereferences to its [`Cluster`].
#[derive(Clone)]
pub(crate) struct Node {
    cluster: Cluster,
    inner: Arc<Inner>,
}

struct Inner {
    updates: RunUpdates,
    changes: broadcast::Sender<EntryChanges>,
    inboxes: Inboxes,
    retention: Notify,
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
            updates: RunUpdates::default(),
            changes: broadcast::Sender::new(CHANGES),
            inboxes: Inboxes::default(),
            retention: Notify::new(),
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

    pub(crate) fn updates(&self) -> &RunUpdates {
        &self.inner.updates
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

    /// Wakes the retention before its next round: a run was deleted, or the cluster version was raised.
    pub(crate) fn retention_work(&self) -> &Notify {
        &self.inner.retention
    }

    pub(crate) fn inboxes(&self) -> &Inboxes {
        &self.inner.inboxes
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
}
