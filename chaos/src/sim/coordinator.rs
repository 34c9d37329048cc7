//! The process of a coordinator, without HTTP and QUIC.

use std::{
    fmt::Display,
    sync::{Arc, atomic::Ordering::SeqCst},
    time::Duration,
};

use meson_actors::{Spawner, SpawnerTask};
use meson_broker::{Brokers, Settings};
use meson_consensus::{ConsensusNode, NodeId, Options, ShardId, SnapshotPolicy, StateMachine};
use meson_core::{clock::Clock, definition::Replication, units::Timestamp};
use meson_engine::{
    Engine, EngineError, EngineOptions, Group, Layout, Topology,
    bootstrap::{BootstrapError, Newcomer, check_data, record_first_data},
    clock::TokioClock,
    cluster_clock,
    standby::Outage,
};
use meson_protocol::token::ClusterSecret;
use tokio::{runtime::Handle, sync::mpsc, task::spawn_local, time::sleep};

use super::{
    node::{Link, Request, Services, Start, options},
    pool::{Cluster, SimulatedPool},
    world::EPOCH,
};

pub(super) const SHARDS: u16 = 2;
/// Time between two deletions of expired runs.
const DELETE_EVERY: Duration = Duration::from_secs(5);

/// Like an arbiter, it takes work from any task. A job starts the actors of new shards, and cannot spawn local tasks itself.
struct Thread(mpsc::Sender<SpawnerTask>);

impl Thread {
    fn current() -> Self {
        let (sender, mut tasks) = mpsc::channel::<SpawnerTask>(1_024);
        spawn_local(async move {
            while let Some(task) = tasks.recv().await {
                spawn_local(task());
            }
        });
        Self(sender)
    }
}

impl Spawner for Thread {
    fn spawn(&self, task: SpawnerTask) -> bool {
        self.0.try_send(task).is_ok()
    }
}

pub(super) async fn serve(start: Start, cluster: Cluster) {
    let Err(error) = Box::pin(work(&start, cluster)).await else {
        return;
    };
    let (node, directory) = (start.node, &start.link.directory);
    let is_spoiled = directory.lock().spoiled.contains(&node);
    let reason = error.damage().filter(|_| is_spoiled).ok_or(error);
    let outage = Outage::new(started(node, reason), true);
    directory.witness().disk_replaced(node, true);
    directory.lock().standby.insert(node, outage.encode());
    let repaired = outage.repair(&start.data, options(&start, SHARDS), &*start.link, drop);
    started(node, repaired.await);
    directory.lock().requests.push((node, Request::Restart));
}

async fn work(start: &Start, cluster: Cluster) -> Result<(), BootstrapError> {
    let Link {
        wire,
        own,
        directory,
    } = (*start.link).clone();
    let mut options = options(start, SHARDS);
    let founded = found(start, &mut options);
    let joins = start.node > directory.lock().founders;
    let newcomer = Newcomer {
        node: NodeId::new(start.node),
        data: &start.data,
        pinned: &start.data,
        members: &options.members,
        joins,
        peers: &*start.link,
    };
    let (start_mode, incarnation) = newcomer.decide(drop).await?;
    let exact = TokioClock::starting_at(Timestamp(EPOCH + wire.now()));
    let ahead = Arc::clone(&start.clock);
    let machine = move || Timestamp(exact.now().0.saturating_add_signed(ahead.load(SeqCst)));
    let node = NodeId::new(start.node);
    let clock = cluster_clock(machine, &start.data, node, &options.members, &*start.link).await;
    // With a short log, other nodes often need a snapshot.
    let entries = if start.seed.is_multiple_of(2) {
        50
    } else {
        200
    };
    let stored = Topology::read(&start.data)?;
    let first_shards = options.shards;
    let mut options = Options {
        shards: (stored.as_ref()).map_or(first_shards, Topology::shards_to_open),
        start_mode,
        incarnation,
        may_lead: clock.agreed(),
        snapshots: SnapshotPolicy {
            every_entries: entries,
            every_log_bytes: 1 << 20,
            keep_entries: entries / 10,
        },
        ..options
    };
    options.shards = ConsensusNode::add_shards(start.shards(), &options)?;
    options
        .voters
        .extend((first_shards..options.shards).map(|it| (ShardId::new(it), [].into())));
    let opened = ConsensusNode::open(start.shards(), options, Arc::new(start.release)).await;
    let consensus = opened?;
    started(start.node, check_data(&consensus, &start.data));
    directory
        .witness()
        .examine(&consensus, start.release.short_lived());
    spawn_local(record_first_data(consensus.clone(), start.data.clone()));

    let Some(secret) = ClusterSecret::new(*b"the secret of a simulation") else {
        panic!("the secret is too short");
    };
    let runtime = Handle::current().id();
    let cluster_clock = Arc::clone(&clock);
    let clock = move || {
        let is_own = Handle::try_current().is_ok_and(|it| it.id() == runtime);
        assert!(
            is_own,
            "this is not the time of node {node}; use `with_engine`"
        );
        clock.now()
    };
    let mut options = EngineOptions::new(clock, start.seed, secret);
    options.cluster_clock = Some(cluster_clock);
    options.spawners = vec![Arc::new(Thread::current())];
    options.region = start.region(start.node).to_owned();
    options.topology = stored.or(founded);
    options.data = Some(start.data.clone());
    options.newest_version = start.release.version();
    options.peers = start.link.clone();
    options.notifier = start.link.clone();
    if directory.lock().has_small_limits {
        (options.limits.max_load, options.limits.link_window) = (12, 2);
    }
    options.retention.every = DELETE_EVERY;
    if directory.lock().has_backlogs {
        let limits = &mut options.limits.backlog;
        (limits.ordinary, limits.requests, limits.starts) = (0, 1, 2);
    }
    options.brokers = Some(Arc::new(Brokers(vec![Arc::new(SimulatedPool {
        wire,
        own,
        cluster,
        settings: Settings::new("*"),
    })])));
    let engine = Engine::start(consensus.clone(), options);
    let services = Services {
        consensus,
        engine: Some(engine.clone()),
        runtime: Handle::current(),
    };
    directory.lock().running.insert(start.node, services);
    loop {
        match engine.register().await {
            Ok(()) => {
                directory.lock().registered.insert(start.node);
                return std::future::pending().await;
            }
            error @ Err(EngineError::NodeTaken { .. }) => started(start.node, error),
            Err(_) => sleep(Duration::from_secs(1)).await,
        }
    }
}

/// Returns the topology of a new cluster. If the cluster has many nodes, also sets its shards in the options.
fn found(start: &Start, options: &mut Options) -> Option<Topology> {
    let (spread, is_regional) = {
        let nodes = start.link.directory.lock();
        (nodes.spread, nodes.is_regional)
    };
    if let Some(spread) = spread {
        let layout = started(start.node, Layout::new(spread.groups()));
        options.shards = layout.shards();
        let topology;
        (topology, options.voters) = Topology::found(layout, &options.members);
        return Some(topology);
    }
    let groups = if is_regional {
        // The broker is in the regional group.
        [Replication::Global, Replication::Regional]
            .map(|it| Group::new("", it, 1))
            .to_vec()
    } else if start.far.is_none() {
        vec![Group::new("", Replication::Global, SHARDS)]
    } else {
        ["eu", "us"]
            .map(|it| Group::new(it, Replication::Global, SHARDS / 2))
            .to_vec()
    };
    Layout::new(groups).ok().map(Topology::of)
}

/// Panics if a node cannot start, which is a violation.
fn started<T, E: Display>(node: u64, result: Result<T, E>) -> T {
    match result {
        Ok(value) => value,
        Err(error) => panic!("node {node} does not start: {error}"),
    }
}
