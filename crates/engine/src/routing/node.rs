//! The handle for calls to the leaders of shards.

use std::ops::Deref;
use std::sync::Arc;

use meson_consensus::{ConsensusNode, ShardId};
use tokio::sync::broadcast;

use super::inbox::Inboxes;
use super::leases::Leases;
use super::log_news::LogNews;
use super::offers::Offers;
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
    log_news: LogNews,
    changes: broadcast::Sender<EntryChanges>,
    inboxes: Inboxes,
    leases: Leases,
    offers: Offers,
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
            log_news: LogNews::default(),
            changes: broadcast::Sender::new(CHANGES),
            inboxes: Inboxes::default(),
            leases: Leases::default(),
            offers: Offers::default(),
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

    pub(crate) fn log_news(&self) -> &LogNews {
        &self.inner.log_news
    }

    /// The entries that leaders on this coordinator have changed.
    pub(crate) fn changes(&self) -> &broadcast::Sender<EntryChanges> {
        &self.inner.changes
    }

    pub(crate) fn inboxes(&self) -> &Inboxes {
        &self.inner.inboxes
    }

    pub(crate) fn leases(&self) -> &Leases {
        &self.inner.leases
    }

    pub(crate) fn offers(&self) -> &Offers {
        &self.inner.offers
    }
}
