//! The cluster: which coordinators exist, which of them are up, and which should lead a shard.
//!
//! ```text
//!   monitor ── once a second: PeerCall::State ──► other coordinators
//!      │                                               │
//!      │◄──────────── NodeState ───────────────────────┘
//!      ├─► peer_table: who is up, who leads what ──► leaders
//!      └─► placement: who should lead ──► transfer of leadership
//! ```
//!
//! * [`Cluster`]: gives all layers above access to the replicas, the options and the peers.
//! * [`wire`]: requests between coordinators and their encoding; [`checks`]: those that verify data.
//! * [`peer_table`]: the last reported state of each coordinator; [`monitor`]: keeps it up to date.
//! * [`bootstrap`]: decides how a node without data starts; [`time`]: agrees on the time with the others.
//! * [`standby`]: what a node does whose data cannot be used; [`history`]: what it answers meanwhile.
//! * [`placement`]: selects the leader of a shard; [`upgrade`]: compares the releases of the members.
//! * [`leaders`]: the leader of each shard; [`stall`]: watches the disk of this node; [`space`]: its reserve.
//! * [`topology`]: the groups of shards, as this node knows them; [`shape`]: plans their changes; [`files`]: small files.
//! * [`danger`]: finds the replicas that do not count now, and the shards that need a node.
//! * [`recovery`]: decides how shards continue after the loss of their majority.
//! * [`stores`]: selects the store for the data of a region. [`places`]: the open pools and stores.
//! * [`identity`]: decides whether a store is that of the cluster; [`stand_in`]: which node serves for one that lacks it.
//! * [`settings`]: compares the settings of the members. [`addresses`]: notices nodes that have moved.
//! * [`serving`]: the nodes that can run the broker of a pool.
//! * [`copies`]: the files that lack a second copy.
//! * [`collector`]: metrics of the log, the disk and the network.

mod addresses;
pub mod bootstrap;
pub(crate) mod checks;
mod collector;
pub(crate) mod copies;
mod danger;
pub mod files;
mod history;
pub mod identity;
mod leaders;
pub(crate) mod monitor;
mod peer_table;
mod placement;
mod places;
pub(crate) mod recovery;
mod serving;
pub mod settings;
pub(crate) mod shape;
mod space;
pub(crate) mod stall;
mod stand_in;
pub mod standby;
mod stores;
pub(crate) mod time;
mod topology;
pub(crate) mod upgrade;
pub(crate) mod wire;

use std::collections::BTreeMap;
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::sync::{Arc, Mutex};

use meson_consensus::{ConsensusNode, NodeId, Shard, ShardId};
use meson_core::definition::Replication;
use meson_core::ids::TaskId;
use meson_core::residency::Residency;
use meson_core::units::Timestamp;
use meson_protocol::token::ClusterSecret;
use rand::distr::{Distribution, StandardUniform};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use tokio::sync::watch;

use self::collector::NodeCollector;
use self::leaders::{Leaders, has_majority};
use self::peer_table::Lead;
pub(crate) use self::peer_table::{NodeState, PeerTable};
use self::stall::DiskState;
use self::topology::Known;
use crate::foundation::cluster_clock::ClusterClock;
use crate::foundation::coordinators::Coordinators;
use crate::foundation::layout::{Layout, ShardKey};
use crate::foundation::lock;
use crate::foundation::metrics::Metrics;
use crate::foundation::options::{EngineLimits, EngineOptions, EngineTiming};
use crate::foundation::topology::Topology;
use crate::machine::{self, Definitions};

/// This coordinator as a member of the cluster. It cannot call the leader of a shard. Cheap to clone.
#[derive(Clone)]
pub(crate) struct Cluster {
    inner: Arc<Inner>,
}

struct Inner {
    consensus: ConsensusNode,
    topology: Arc<Known>,
    options: EngineOptions,
    metrics: Metrics,
    leaders: Arc<Leaders>,
    definitions: Definitions,
    random: Mutex<StdRng>,
    closing: watch::Sender<bool>,
    copies: copies::CopyReports,
    /// `None`: this node's replica may be outdated.
    settings: watch::Sender<Option<settings::Records>>,
    spools: watch::Sender<stand_in::Sights>,
}

impl Cluster {
    /// Returns the URLs at which executors and clients reach the coordinators. For the executor of a task in a pool, live
    /// coordinators come first, and among them those of the pool's region. The task decides the rest of the order, so that
    /// executors spread. Confined executors get only the addresses of the members in their regions, because an advertised
    /// address may lead anywhere.
    pub(crate) fn urls(&self, of: Option<(&TaskId, &str)>, residency: &Residency) -> Vec<String> {
        let mut urls = Vec::new();
        if self.options().follows_members || !residency.is_anywhere() {
            let members = self.consensus().members().borrow().clone();
            let mut members = Vec::from_iter(members);
            members.retain(|(_, it)| residency.allows(&it.region));
            if let Some((task, pool)) = of {
                let (own, table, region) = (
                    self.consensus().node_id(),
                    self.peer_table(),
                    self.region_of(pool),
                );
                members.sort_by_cached_key(|(node, member)| {
                    let works = if *node == own {
                        !table.is_stalled()
                    } else {
                        table.works(*node)
                    };
                    let lot = BuildHasherDefault::<DefaultHasher>::new().hash_one((task, node));
                    (!works, member.region != region, lot)
                });
            }
            urls.extend(members.into_iter().map(|(_, member)| member.http));
            urls.retain(|url| !url.is_empty());
        }
        if urls.is_empty() {
            urls.clone_from(&self.options().coordinators);
        }
        urls
    }

    pub(crate) fn new(consensus: ConsensusNode, options: EngineOptions) -> Self {
        let shards = u16::try_from(consensus.shards().len()).unwrap_or(u16::MAX);
        let topology = options.topology.clone();
        let topology = topology.unwrap_or_else(|| Topology::of(Layout::single(shards)));
        consensus.set_removed(topology.removed.clone());
        let topology = Arc::new(Known::new(topology));
        let metrics = Metrics::new();
        let leaders = Arc::new(Leaders::new(
            consensus.node_id(),
            Arc::clone(&options.peers),
        ));
        let collector = NodeCollector {
            leaders: Arc::clone(&leaders),
            topology: Arc::clone(&topology),
            consensus: consensus.clone(),
            peers: Arc::clone(&options.peers),
        };
        metrics.register(|registry| registry.register_collector(Box::new(collector)));
        let cluster = Self {
            inner: Arc::new(Inner {
                definitions: Definitions::new(options.limits.cached_definitions),
                random: Mutex::new(StdRng::seed_from_u64(options.seed)),
                topology,
                consensus,
                options,
                metrics,
                leaders,
                closing: watch::Sender::new(false),
                copies: Mutex::default(),
                settings: watch::Sender::new(None),
                spools: watch::Sender::default(),
            }),
        };
        cluster.mark_stores(&cluster.topology());
        cluster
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

    /// Returns the time of the machine's clock, which may be wrong.
    fn machine_time(&self) -> Timestamp {
        let clock = self.options().cluster_clock.as_ref();
        clock.map_or_else(|| self.now(), |it| it.machine_time())
    }

    /// Returns the clock while this node has not agreed on the time with the others.
    pub(crate) fn doubtful_clock(&self) -> Option<&ClusterClock> {
        let clock = self.options().cluster_clock.as_deref();
        clock.filter(|it| !it.has_agreed() && !other_nodes(self).is_empty())
    }

    pub(crate) fn metrics(&self) -> &Metrics {
        &self.inner.metrics
    }

    pub(crate) fn secret(&self) -> &ClusterSecret {
        &self.options().secret
    }

    pub(crate) fn definitions(&self) -> &Definitions {
        &self.inner.definitions
    }

    pub(crate) fn random<T>(&self) -> T
    where
        StandardUniform: Distribution<T>,
    {
        lock(&self.inner.random).random()
    }

    pub(crate) fn peers(&self) -> &dyn Coordinators {
        &*self.inner.options.peers
    }

    pub(crate) fn peer_table(&self) -> &PeerTable {
        &self.inner.leaders.table
    }

    pub(crate) fn leaders(&self) -> &Leaders {
        &self.inner.leaders
    }

    /// Returns the shards of the groups that take runs. A change may have opened further ones, which have no leader yet.
    pub(crate) fn shards(&self) -> &[Shard] {
        self.topology().in_use(self.consensus())
    }

    /// Returns the number of the shard that stores `key`.
    pub(crate) fn shard_of(&self, key: &ShardKey) -> ShardId {
        self.topology().shard_of(key)
    }

    /// Returns the shards of the regional groups whose home is the region of this node.
    pub(crate) fn regional_shards(&self) -> Vec<Shard> {
        let (topology, mut shards) = (self.topology(), self.shards().to_vec());
        shards.retain(|shard| {
            topology.group(shard.id()).is_some_and(|it| {
                it.replication == Replication::Regional && it.home == self.options().region
            })
        });
        shards
    }

    /// Returns the shard that stores `key`. `None`: this node has not opened it yet.
    pub(crate) fn shard_at(&self, key: &ShardKey) -> Option<Shard> {
        self.inner.consensus.shard(self.shard_of(key))
    }

    /// Returns the region that should lead a shard. `None`: any region may.
    pub(crate) fn home_of(&self, shard: ShardId) -> Option<String> {
        let home = self.topology().group(shard)?.home.clone();
        (!home.is_empty()).then_some(home)
    }

    /// Returns the state of a node. `None`: it is down or has failed.
    pub(crate) fn reported_state(&self, node: NodeId) -> Option<NodeState> {
        let consensus = self.consensus();
        if node == consensus.node_id() {
            (consensus.status().failure.is_none()).then(|| self.own_state())
        } else {
            self.peer_table().get(node).map(|peer| peer.state)
        }
    }

    pub(crate) fn is_up(&self, node: NodeId) -> bool {
        node == self.consensus().node_id() || self.peer_table().works(node)
    }

    /// Returns the key of a pool. The leader of its shard runs the pool's broker.
    pub(crate) fn pool_key(&self, pool: &str) -> ShardKey {
        ShardKey::pool(pool, &self.region_of(pool))
    }

    /// Returns the region of a pool. Empty: it has none.
    pub(crate) fn region_of(&self, pool: &str) -> String {
        let factory = self.options().brokers.as_ref();
        factory
            .and_then(|factory| factory.region(pool))
            .unwrap_or_default()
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
        let led = self
            .consensus()
            .shards()
            .iter()
            .filter(|it| it.leadership().borrow().local);
        let details: BTreeMap<_, _> = led.map(|it| (it.id().get(), Lead::of(it))).collect();
        let links = self.leaders().links();
        let alone = details
            .iter()
            .filter(|(_, it)| !has_majority(&it.voters, &links));
        let clock = self.options().cluster_clock.as_ref();
        NodeState {
            draining: *self.peer_table().draining.borrow(),
            leads: details.keys().copied().collect(),
            without_majority: alone.map(|(shard, _)| *shard).collect(),
            details,
            damage: self.consensus().damage(),
            disk: *self.peer_table().disk.borrow(),
            low_space: self.low_space(),
            copies: Box::new(self.own_missing_copies()),
            region: self.options().region.clone(),
            topology: self.topology().revision,
            stores: self.regions_with_store(),
            places: Some(Box::new(self.configured().places)),
            sights: Some(self.own_sights()),
            moved_to: self.own_move().map(Box::new),
            shards: u16::try_from(self.consensus().shards().len()).unwrap_or(u16::MAX),
            version: machine::RELEASE.to_owned(),
            knows: self.options().newest_version,
            clock: self.machine_time(),
            agreed_time: clock.is_some_and(|it| it.has_agreed()).then(|| self.now()),
            passed_time: clock.filter(|it| !it.has_agreed()).map(|it| it.passed()),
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
        let draining = &self.peer_table().draining;
        draining.send_if_modified(|it| std::mem::replace(it, on) != on);
    }

    /// Returns the shards of the first group. They have all data except runs and pools.
    pub(crate) fn shared_shards(&self) -> &[Shard] {
        let (all, topology) = (self.consensus().shards(), self.topology());
        let first = topology.layout.groups().first();
        all.get(..first.map_or(0, |it| it.shards.into()))
            .unwrap_or(all)
    }

    /// Returns whether the disk of this node is stalled, while a majority of these nodes can work without it.
    pub(crate) fn is_stalled_among(&self, nodes: &[NodeId]) -> bool {
        let table = self.peer_table();
        let is_well = |node: &&NodeId| {
            table
                .get(**node)
                .is_some_and(|it| it.state.disk == DiskState::Well)
        };
        table.is_stalled() && 2 * nodes.iter().filter(is_well).count() > nodes.len()
    }
}

pub(crate) fn other_nodes(cluster: &Cluster) -> Vec<NodeId> {
    let own = cluster.consensus().node_id();
    let members = cluster.consensus().members();
    let members = members.borrow();
    members.keys().filter(|id| **id != own).copied().collect()
}
