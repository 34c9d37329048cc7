//! The cluster: which coordinators exist, which of them are up, and which should lead a shard.
//!
//! ```text
//!   monitor ── once a second: PeerCall::State ──► other coordinators
//!      │                                               │
//!      │◄──────────── NodeState ───────────────────────┘
//!      ├─► peer_table: who is up, who leads what ──► used to find the leader of a shard
//!      └─► placement: who should lead ──► transfer of leadership
//! ```
//!
//! * [`Cluster`]: gives all layers above access to the replicas, the options and the peers.
//! * [`wire`]: requests between coordinators and their encoding.
//! * [`peer_table`]: the last reported state of each coordinator; [`monitor`]: keeps it up to date.
//! * [`bootstrap`]: decides how a node without data starts; [`time`]: compares its clock with the others.
//! * [`placement`]: selects the leader of a shard; [`upgrade`]: checks before the cluster version
//!   is raised.
//! * [`collector`]: metrics of the log, the disk and the network.
//!
//! May import [`foundation`](crate::foundation) and [`machine`].

pub mod bootstrap;
mod collector;
pub(crate) mod monitor;
mod peer_table;
mod placement;
pub(crate) mod time;
pub(crate) mod upgrade;
pub(crate) mod wire;

use std::sync::Arc;
use std::time::Duration;

use meson_consensus::{ConsensusNode, NodeId, Shard, ShardId};
use meson_core::units::Timestamp;
use tokio::sync::watch;

use self::collector::NodeCollector;
pub(crate) use self::peer_table::{NodeState, PeerTable};
use crate::foundation::coordinators::Coordinators;
use crate::foundation::disk::Disk;
use crate::foundation::layout::{Layout, ShardKey};
use crate::foundation::metrics::Metrics;
use crate::foundation::options::{EngineLimits, EngineOptions, EngineTiming};
use crate::machine;

/// A wait for news about leaders ends after this time, because the last news may have come just
/// before it.
const LEADER_NEWS: Duration = Duration::from_millis(500);

/// This coordinator as a member of the cluster. Cheap to clone.
#[derive(Clone)]
pub(crate) struct Cluster {
    inner: Arc<Inner>,
}

struct Inner {
    consensus: ConsensusNode,
    layout: Layout,
    options: EngineOptions,
    metrics: Metrics,
    peer_table: PeerTable,
    closing: watch::Sender<bool>,
}

impl Cluster {
    /// Returns the URLs at which executors and clients reach the coordinators.
    pub(crate) fn urls(&self) -> Vec<String> {
        let mut urls = Vec::new();
        if self.options().follows_members {
            let members = self.consensus().members();
            urls.extend(members.borrow().values().map(|it| it.http.clone()));
            urls.retain(|url| !url.is_empty());
        }
        if urls.is_empty() {
            urls.clone_from(&self.options().coordinators);
        }
        urls
    }

    pub(crate) fn new(consensus: ConsensusNode, options: EngineOptions) -> Self {
        let shards = u16::try_from(consensus.shards().len()).unwrap_or(u16::MAX);
        let layout = options.layout.clone();
        let metrics = Metrics::new();
        let collector = NodeCollector {
            consensus: consensus.clone(),
            peers: Arc::clone(&options.peers),
            disk: Disk(options.data.clone()),
        };
        metrics.register(|registry| registry.register_collector(Box::new(collector)));
        Self {
            inner: Arc::new(Inner {
                layout: layout.unwrap_or_else(|| Layout::single(shards)),
                consensus,
                options,
                metrics,
                peer_table: PeerTable::new(),
                closing: watch::Sender::new(false),
            }),
        }
    }

    pub(crate) fn consensus(&self) -> &ConsensusNode {
        &self.inner.consensus
    }

    pub(crate) fn options(&self) -> &EngineOptions {
        &self.inner.options
    }

    pub(crate) fn limits(&self) -> &EngineLimits {
        &self.inner.options.limits
    }

    pub(crate) fn timing(&self) -> &EngineTiming {
        &self.inner.options.timing
    }

    pub(crate) fn now(&self) -> Timestamp {
        self.inner.options.clock.now()
    }

    pub(crate) fn metrics(&self) -> &Metrics {
        &self.inner.metrics
    }

    pub(crate) fn disk(&self) -> Disk {
        Disk(self.inner.options.data.clone())
    }

    pub(crate) fn peers(&self) -> &dyn Coordinators {
        &*self.inner.options.peers
    }

    pub(crate) fn peer_table(&self) -> &PeerTable {
        &self.inner.peer_table
    }

    pub(crate) fn layout(&self) -> &Layout {
        &self.inner.layout
    }

    /// Returns the shard that stores `key`.
    pub(crate) fn shard_at(&self, key: &ShardKey) -> Option<Shard> {
        self.inner.consensus.shard(self.layout().shard_of(key))
    }

    /// Returns the region that should lead a shard. `None`: any region may.
    pub(crate) fn home_of(&self, shard: ShardId) -> Option<&str> {
        let home = self.layout().group(shard)?.home.as_str();
        (!home.is_empty()).then_some(home)
    }

    /// Returns the key of a pool. The leader of its shard runs the pool's broker.
    pub(crate) fn pool_key(&self, pool: &str) -> ShardKey {
        let factory = self.options().brokers.as_ref();
        let region = factory.and_then(|factory| factory.region(pool));
        ShardKey::pool(pool, &region.unwrap_or_default())
    }

    /// Completes when the engine shuts down.
    pub(crate) async fn closed(&self) {
        let mut closing = self.inner.closing.subscribe();
        // The sender lives as long as `self`.
        let _ = closing.wait_for(|closing| *closing).await;
    }

    pub(crate) fn close(&self) {
        self.inner.closing.send_replace(true);
    }

    /// Returns the state that this coordinator reports to the others.
    pub(crate) fn own_state(&self) -> NodeState {
        NodeState {
            draining: *self.peer_table().draining().borrow(),
            leads: self.led_shards(),
            version: machine::RELEASE.to_owned(),
            knows: self.options().newest_version,
            clock: self.now(),
        }
    }

    /// Returns the numbers of the shards that this coordinator leads.
    pub(crate) fn led_shards(&self) -> Vec<u16> {
        self.consensus()
            .shards()
            .iter()
            .filter(|shard| shard.leadership().borrow().local)
            .map(|shard| shard.id().get())
            .collect()
    }

    /// Gives up leadership of all shards, or with `on = false` accepts leadership again.
    pub(crate) fn drain(&self, on: bool) {
        tracing::info!(on, "drain mode changed");
        self.peer_table().set_draining(on);
    }

    /// Returns the leader of a shard as another coordinator reported it. Needed for shards without a
    /// replica here.
    pub(crate) fn reported_leader(&self, shard: ShardId) -> Option<NodeId> {
        self.peer_table().leader_of(shard)
    }

    /// Waits until another coordinator reports a change of the shards that it leads, or half a second.
    pub(crate) async fn leader_news(&self) {
        let mut changes = self.peer_table().leader_changes();
        // The table lives as long as `self`.
        let _ = tokio::time::timeout(LEADER_NEWS, changes.changed()).await;
    }
}
