//! A node of the simulated cluster: its data folder, and its connections to the other nodes.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs, io,
    path::{Path, PathBuf},
    sync::{Arc, Mutex, MutexGuard, PoisonError, atomic::AtomicI64},
    time::Duration,
};

use bytes::Bytes;
use futures::future::BoxFuture;
use meson_consensus::{
    ClusterId, ConsensusNode, FrameStream, Member, Network, NetworkError, NodeId, Options,
    PeerRequest, ShardId, Timing,
};
use meson_core::version::ClusterVersion;
use meson_engine::{Coordinators, Engine, PeerLink, PeerTraffic, bootstrap::History};
use meson_protocol::notification::Notification;
use serde::{Deserialize, de::IgnoredAny};
use tokio::{sync::watch, time::timeout};

use super::{
    spread::Spread,
    wire::{Place, Process, Reply, Wire, answered},
    witness::Witness,
};
use crate::crash::tracker;

/// Everything that the process of a node gets when it starts.
pub(super) struct Start {
    pub(super) node: u64,
    pub(super) release: Release,
    pub(super) link: Arc<Link>,
    /// Its data folder.
    pub(super) data: PathBuf,
    /// Seed for the random choices of the node.
    pub(super) seed: u64,
    pub(super) clock: MachineClock,
    /// The first member that is far away from the others.
    pub(super) far: Option<u64>,
}

/// Milliseconds that the clock of a machine is ahead.
pub(super) type MachineClock = Arc<AtomicI64>;

impl Start {
    /// Returns the folder for all shards.
    pub(super) fn shards(&self) -> PathBuf {
        shards(&self.data)
    }

    /// Returns the region of a node. Empty: the cluster has only one.
    pub(super) fn region(&self, node: u64) -> &'static str {
        if let Some(spread) = self.link.directory.lock().spread {
            return spread.region(node);
        }
        match self.far {
            None => "",
            Some(far) if far == node => "us",
            Some(_) => "eu",
        }
    }
}

pub(super) fn shards(data: &Path) -> PathBuf {
    data.join("shards")
}

/// The parts of a running node that answer requests.
#[derive(Clone)]
pub(super) struct Services {
    pub(super) consensus: ConsensusNode,
    /// `None` if only the consensus is simulated.
    pub(super) engine: Option<Engine>,
    /// It has the node's time.
    pub(super) runtime: tokio::runtime::Handle,
}

impl Services {
    /// Lets the world call the engine between two steps of the node. Outside of its runtime, the engine would see the real time.
    pub(super) fn with_engine<T>(&self, call: impl FnOnce(&Engine) -> T) -> Option<T> {
        let _context = self.runtime.enter();
        self.engine.as_ref().map(call)
    }
}

/// All nodes whose processes have started.
#[derive(Clone, Default)]
pub(super) struct Directory(Arc<Mutex<Nodes>>);

#[derive(Default)]
pub(super) struct Nodes {
    /// The first members of the cluster.
    pub(super) founders: u64,
    /// Nodes that have opened their data.
    pub(super) running: BTreeMap<u64, Services>,
    /// Whether each node had data when its process started.
    pub(super) had_data: BTreeMap<u64, bool>,
    /// Nodes whose data folder the cluster knows.
    pub(super) registered: BTreeSet<u64>,
    /// Nodes that had a bad disk. No other one may ask for a repair.
    pub(super) spoiled: BTreeSet<u64>,
    /// What the nodes that are out of service answer instead of their history.
    pub(super) standby: BTreeMap<u64, Bytes>,
    /// Whether the second shard has replicas on nodes 1 and 2 only.
    pub(super) is_regional: bool,
    /// `None`: the cluster has two shards.
    pub(super) spread: Option<Spread>,
    /// `Some`: calls to the leader of the first shard are lost. It has their names.
    pub(super) far_calls: Option<Vec<String>>,
    /// A node whose requests for the topology are lost.
    pub(super) uninformed: Option<u64>,
    /// Whether each loop counts as large.
    pub(super) has_backlogs: bool,
    pub(super) task: Task,
    witness: Witness,
    /// A former leader that is cut off from all other nodes, and the time at which that ends.
    pub(super) minority: Option<(u64, u64)>,
    /// Whether the load reaches the limit for new runs, and fills the windows of links.
    pub(super) has_small_limits: bool,
    /// The time of a write on each node.
    pub(super) disks: BTreeMap<u64, watch::Sender<Duration>>,
    /// Requests to the world, each for a node.
    pub(super) requests: Vec<(u64, Request)>,
    /// The number of notifications that have reached a target.
    pub(super) sent_notifications: u64,
    /// The accepted ones, with their targets.
    pub(super) notifications: Vec<(String, Notification)>,
}

/// What the operator does after an upgrade.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Task {
    /// Adds a node, and removes one.
    #[default]
    Replace,
    /// Gives the cluster random shapes.
    Reshape,
    /// Only stops the node that would join.
    Nothing,
}

/// A change of a node that the simulated processes decide.
#[derive(Clone, Copy, Debug)]
pub(super) enum Request {
    /// Its process ends, and starts again.
    Restart,
    /// Its disk is replaced by an empty one.
    LoseData,
    /// It was removed from the cluster, so its process ends forever.
    Remove,
    /// It restarts with this release.
    Install(Release),
}

/// The release that a node runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Release {
    Previous,
    Present,
}

impl Release {
    /// Returns the newest cluster version that it supports.
    pub(super) fn version(self) -> ClusterVersion {
        match self {
            Self::Previous => ClusterVersion(ClusterVersion::NEWEST.0 - 1),
            Self::Present => ClusterVersion::NEWEST,
        }
    }
}

impl Nodes {
    /// Returns whether a node accepts requests of another one. It refuses those that are not members.
    fn accepts(&self, node: u64, from: NodeId) -> bool {
        let known = self.running.get(&node).map(|node| node.consensus.members());
        let is_member = known.is_some_and(|known| known.borrow().contains_key(&from));
        is_member || from.get() <= self.founders || self.spoiled.contains(&node)
    }
}

impl Directory {
    pub(super) fn lock(&self) -> MutexGuard<'_, Nodes> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn witness(&self) -> Witness {
        self.lock().witness.clone()
    }

    /// Returns a node that clients ask. `None`: it is starting.
    pub(super) fn get(&self, node: u64) -> Option<Services> {
        self.lock().running.get(&node).cloned()
    }

    /// Returns a node that another one asks. `None`: it refuses the request.
    fn ask(&self, node: u64, from: NodeId) -> Option<Services> {
        let is_accepted = self.lock().accepts(node, from);
        self.get(node).filter(|_| is_accepted)
    }

    /// Returns the history of a node that another one asks.
    fn history(&self, node: u64, from: NodeId) -> Option<Bytes> {
        let nodes = self.lock();
        let consensus = nodes.running.get(&node).map(|node| &node.consensus);
        let had_data = nodes.had_data.get(&node) == Some(&true);
        let history = nodes
            .standby
            .get(&node)
            .cloned()
            .unwrap_or_else(|| History::of(consensus, had_data).encode());
        nodes.accepts(node, from).then_some(history)
    }
}

/// Returns a member of the cluster.
pub(super) fn member(node: u64, region: &str) -> Member {
    Member {
        region: region.to_owned(),
        ..Member::at(format!("node-{node}:7071"))
    }
}

/// Returns the options of a node that starts a cluster with all of its first members.
pub(super) fn options(start: &Start, shards: u16) -> Options {
    let founders = start.link.directory.lock().founders;
    let member = |node| (NodeId::new(node), member(node, start.region(node)));
    let members = (1..=founders).map(member).collect();
    let mut nodes = start.link.directory.lock();
    let regional = (ShardId::new(1), [1, 2].map(NodeId::new).into());
    Options {
        members,
        timing: Timing {
            heartbeat: Duration::from_millis(100),
            election_min: Duration::from_millis(300),
            election_max: Duration::from_millis(600),
        },
        network: start.link.clone(),
        voters: nodes.is_regional.then_some(regional).into_iter().collect(),
        write_delay: Some(nodes.disks.entry(start.node).or_default().subscribe()),
        track_synced: Some(tracker(&start.shards())),
        ..Options::single(ClusterId::new("sim"), NodeId::new(start.node), shards)
    }
}

/// The connections of a node.
#[derive(Clone)]
pub(super) struct Link {
    pub(super) wire: Wire,
    pub(super) own: Process,
    pub(super) directory: Directory,
}

impl Link {
    /// Calls another node. `serve` answers there.
    pub(super) fn ask<F: Future<Output = Bytes> + Send + 'static>(
        &self,
        to: NodeId,
        bytes: usize,
        serve: impl FnOnce(Services) -> F + Send + 'static,
    ) -> BoxFuture<'_, Result<Bytes, NetworkError>> {
        let (directory, from) = (self.directory.clone(), number(self.own));
        let answer = self
            .wire
            .call(self.own, Place::Node(to.get()), bytes, move |reply| {
                let Some(services) = directory.ask(to.get(), from) else {
                    return;
                };
                tokio::task::spawn_local(async move {
                    let answer = serve(services).await;
                    reply.send(answer.len(), answer);
                });
            });
        Box::pin(answered(to, answer))
    }

    fn stream<F: Future<Output = ()> + Send + 'static>(
        &self,
        to: NodeId,
        serve: impl FnOnce(Services, FrameStream) -> F + Send + 'static,
    ) -> BoxFuture<'_, Result<FrameStream, NetworkError>> {
        let (directory, from) = (self.directory.clone(), number(self.own));
        let accept = move |stream| {
            if let Some(services) = directory.ask(to.get(), from) {
                tokio::task::spawn_local(serve(services, stream));
            }
        };
        let opening = self.wire.open(self.own, Place::Node(to.get()), accept);
        Box::pin(async move { Ok(opening.await) })
    }
}

impl Network for Link {
    fn call(
        &self,
        target: NodeId,
        request: PeerRequest,
    ) -> BoxFuture<'_, Result<Bytes, NetworkError>> {
        let witness = self.directory.witness();
        witness.calls(number(self.own).get(), &request);
        self.ask(target, request.body.len(), |node| async move {
            witness.handle(&node.consensus, request).await
        })
    }

    fn open(
        &self,
        target: NodeId,
        shard: ShardId,
    ) -> BoxFuture<'_, Result<FrameStream, NetworkError>> {
        let witness = self.directory.witness();
        self.stream(target, move |node, stream| async move {
            let stream = witness.tap(target.get(), shard, stream);
            node.consensus.serve(shard, stream).await;
        })
    }

    fn received(&self, from: NodeId) -> u64 {
        self.wire.received(Place::Node(from.get()), self.own.place)
    }

    fn process(&self, of: NodeId) -> Option<u64> {
        self.wire.life(Place::Node(of.get()))
    }

    fn round_trip(&self, to: NodeId) -> Duration {
        self.wire.round_trip(self.own.place, Place::Node(to.get()))
    }
}

async fn in_time(
    target: NodeId,
    limit: Duration,
    answer: impl Future<Output = Result<Bytes, NetworkError>>,
) -> Result<Bytes, NetworkError> {
    let late = |_| NetworkError::Interrupted {
        target,
        reason: "the node did not answer in time".to_owned(),
    };
    timeout(limit, answer).await.map_err(late)?
}

fn number(process: Process) -> NodeId {
    match process.place {
        Place::Node(node) => NodeId::new(node),
        _ => NodeId::new(0),
    }
}

/// Returns the name of a call to the leader of the first shard. `None`: it is another request.
fn call_to_first_shard(body: &[u8]) -> Option<String> {
    #[derive(Deserialize)]
    enum Call {
        Shard {
            shard: u16,
            call: BTreeMap<String, IgnoredAny>,
        },
    }
    let Call::Shard { shard, call } =
        meson_protocol::wire::decode::<Call>("a call", usize::MAX, body).ok()?;
    call.into_keys().next().filter(|_| shard == 0)
}

fn asks_for_topology(body: &[u8]) -> bool {
    #[derive(Deserialize)]
    enum Call {
        Topology,
    }
    meson_protocol::wire::decode::<Call>("a call", usize::MAX, body).is_ok()
}

impl Coordinators for Link {
    fn call(
        &self,
        to: NodeId,
        body: Bytes,
        _: bool,
        limit: Duration,
    ) -> BoxFuture<'_, Result<Bytes, NetworkError>> {
        if let Some(calls) = &mut self.directory.lock().far_calls
            && let Some(name) = call_to_first_shard(&body)
        {
            calls.push(name);
            return Box::pin(in_time(to, limit, std::future::pending()));
        }
        let from = number(self.own);
        if self.directory.lock().uninformed == Some(from.get()) && asks_for_topology(&body) {
            return Box::pin(in_time(to, limit, std::future::pending()));
        }
        let answer = self.ask(to, body.len(), move |node| async move {
            match node.engine {
                Some(engine) => engine.answer(from, body).await,
                None => Bytes::new(),
            }
        });
        Box::pin(in_time(to, limit, answer))
    }

    fn open(
        &self,
        to: NodeId,
        opening: Bytes,
        _: Duration,
    ) -> BoxFuture<'_, Result<FrameStream, NetworkError>> {
        let from = number(self.own);
        self.stream(to, move |node, stream| async move {
            if let Some(engine) = node.engine {
                engine.converse(from, opening, stream).await;
            }
        })
    }

    fn history(&self, of: NodeId, limit: Duration) -> BoxFuture<'_, Result<Bytes, NetworkError>> {
        let (directory, from) = (self.directory.clone(), number(self.own));
        let serve = move |reply: Reply<Bytes>| {
            if let Some(history) = directory.history(of.get(), from) {
                reply.send(1, history);
            }
        };
        let answer = self.wire.call(self.own, Place::Node(of.get()), 1, serve);
        Box::pin(in_time(of, limit, answered(of, answer)))
    }

    fn links(&self) -> Vec<PeerLink> {
        let nodes = &self.directory.lock().running;
        let others = nodes.keys().map(|node| NodeId::new(*node));
        others
            .filter(|node| *node != number(self.own))
            .map(|node| PeerLink {
                node,
                round_trip: Some(Duration::from_millis(1)),
                problem: None,
            })
            .collect()
    }

    fn traffic(&self) -> Vec<PeerTraffic> {
        Vec::new()
    }
}

/// Copies a data folder. The killed process still has the old one open.
pub(super) fn copy_folder(from: &Path, to: &Path) -> io::Result<()> {
    fs::create_dir_all(to)?;
    for entry in fs::read_dir(from)? {
        let entry = entry?;
        let target = to.join(entry.file_name());
        if entry.file_type()?.is_dir() {
            copy_folder(&entry.path(), &target)?;
        } else {
            fs::copy(entry.path(), target)?;
        }
    }
    Ok(())
}
