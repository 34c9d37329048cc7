//! The handle for calls to the leaders of shards.

use std::ops::Deref;
use std::sync::Arc;

use meson_consensus::{ConsensusNode, ShardId};
use tokio::sync::{Notify, broadcast};

use super::inbox::Inboxes;
use super::updates::RunUpdates;
use crate::cluster::Cluster;
use crate::foundation::options::EngineOptions;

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

    /// Wakes the retention before its next round: a run was deleted, or the cluster version was raised.
    pub(crate) fn retention_work(&self) -> &Notify {
        &self.inner.retention
    }

    pub(crate) fn inboxes(&self) -> &Inboxes {
        &self.inner.inboxes
    }
}
