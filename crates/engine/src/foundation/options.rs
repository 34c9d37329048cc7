//! The settings of an engine.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use actix_rt::ArbiterHandle;
use meson_actors::{ArbiterSpawner, Intensity, LocalSpawner, Spawner};
use meson_artifacts::Stores;
use meson_broker::BrokerFactory;
use meson_core::clock::{Clock, SharedClock};
use meson_core::run::backlog::BacklogLimits;
use meson_core::run::view::Prices;
use meson_core::units;
use meson_core::version::ClusterVersion;
use meson_protocol::api::SharedSettings;
use meson_protocol::serving::Address;
use meson_protocol::token::ClusterSecret;
use opentelemetry_proto::tonic::trace::v1::Span;
use serde::{Deserialize, Serialize};
use tokio::sync::{mpsc, watch};

use super::cluster_clock::ClusterClock;
use super::coordinators::{Coordinators, NoPeers};
use super::layout::Group;
use super::notifier::{LogNotifier, Notifier};
use super::topology::Topology;

/// Settings and dependencies of an engine.
#[derive(Clone)]
pub struct EngineOptions {
    /// The threads of the shards. All actors of a shard run on the same thread. For new groups, they must take work from any task.
    pub spawners: Vec<Arc<dyn Spawner>>,
    /// Wall time.
    pub clock: SharedClock,
    /// The source of `clock` in a cluster. `None`: this node does not compare its time with others.
    pub cluster_clock: Option<Arc<ClusterClock>>,
    /// Seed of run ids and back-off jitter.
    pub seed: u64,
    /// Signs the tokens of attempts.
    pub secret: ClusterSecret,
    /// Base URLs of the coordinators, for executors.
    pub coordinators: Vec<String>,
    /// Whether the URLs of the present members replace `coordinators`.
    pub follows_members: bool,
    /// Certificate authorities (PEM) of the coordinators' HTTPS certificates, for executors. `None`:
    /// executors use the authorities that their operating system trusts.
    pub authority: watch::Receiver<Option<String>>,
    /// Problems from outside the engine, such as a certificate that expires soon. The node's health
    /// and its cluster status list them, but the node stays ready.
    pub warnings: Vec<watch::Receiver<Vec<String>>>,
    /// The ways in which steps can read the files of this coordinator.
    pub dangers: watch::Receiver<Vec<String>>,
    /// `None`: this node takes no backups while it leads, and reports no old ones.
    pub backups: Option<Backups>,
    /// The data folder, to keep the topology. `None`: it is not kept.
    pub data: Option<PathBuf>,
    /// The stores of artifacts and logs. `None`: nothing is deleted or copied there.
    pub stores: Option<Stores>,
    /// All regions are this machine, as in `mesond dev`. So each residency is kept.
    pub is_one_machine: bool,
    /// The folder with the user's [shells](meson_protocol::shell). Set if steps see the same files as this coordinator.
    pub shells: Option<PathBuf>,
    /// The cluster is a copy for a drill: schedules and triggers start no runs.
    pub is_drill: bool,
    /// How long this node would keep data. The longest time of any member counts.
    pub retention: Retention,
    /// The settings that all members should have in common.
    pub settings: SharedSettings,
    /// By section, the URLs at which this node has seen the marker of its cluster. `None`: the stores are not identified.
    pub marked_stores: Option<BTreeMap<String, String>>,
    /// The addresses of this node in its configuration. `None`: it has none.
    pub addresses: Option<Addresses>,
    /// By pool.
    pub prices: BTreeMap<String, Prices>,
    /// By pool. Each node can serve the others.
    pub pool_addresses: BTreeMap<String, Address>,
    /// By pool, the shared folders that this node needs to serve it.
    pub spools: BTreeMap<String, PathBuf>,
    /// The topology with which this node starts. `None`: all shards form one group.
    pub topology: Option<Topology>,
    /// The groups in the configuration, to report a difference from the topology. `None`: it has none.
    pub configured_groups: Option<Vec<Group>>,
    /// Connections to other coordinators.
    pub peers: Arc<dyn Coordinators>,
    /// Sends notifications about runs.
    pub notifier: Arc<dyn Notifier>,
    /// Where the traces of runs go. `None`: there are no traces.
    pub traces: Option<Traces>,
    /// Starts brokers. `None`: only steps without a task can run.
    pub brokers: Option<Arc<dyn BrokerFactory>>,
    /// The release of this program. If one release marks a run as stuck, another release tries it
    /// again.
    pub release: String,
    /// The newest cluster version that this coordinator supports. Simulations of upgrades lower it.
    pub newest_version: ClusterVersion,
    /// The pool of steps that name neither a pool nor a region.
    pub default_pool: String,
    /// The region of this coordinator.
    pub region: String,
    /// The HTTP address of this coordinator, for the cluster status.
    pub http_addr: String,

    pub limits: EngineLimits,

    pub timing: EngineTiming,
}

/// The backups that the cluster writes into its stores.
#[derive(Debug, Clone)]
pub struct Backups {
    pub every: Duration,
    /// Number of backups to keep.
    pub keep: usize,
    /// Gets the texts for the health.
    pub problems: watch::Sender<Vec<String>>,
}

/// Where a coordinator listens.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Addresses {
    /// For other coordinators.
    pub addr: String,
    pub http: String,
}

/// The warning of a cluster with [`EngineOptions::is_drill`].
pub const DRILL: &str = "this cluster is a drill: it starts no steps, schedules or notifications";

/// Limits on requests and memory. An error about a limit contains its value.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct EngineLimits {
    /// Bytes of a definition as JSON.
    pub definition_bytes: usize,
    /// Bytes of a bundle.
    pub bundle_bytes: usize,
    /// Bytes of a bundle in one command.
    pub bundle_piece_bytes: usize,
    /// Bytes of events in one proposal of a run. Further events wait for the next proposal.
    pub proposal_bytes: usize,
    /// Runs per shard that load their state at the same time.
    pub starting_runs: usize,
    /// Messages that may wait for a run's actor. Further senders get an error and try again.
    pub run_mailbox: usize,
    /// Attempts per run with an actor. Further attempts stay `ready` until others end.
    pub run_attempts: usize,
    /// Iterations of large loops that have records and requests while they wait.
    pub backlog: BacklogLimits,
    /// Attempts with stored progress.
    pub progress_entries: usize,
    /// Items on one page of a list.
    pub page_items: usize,
    /// Index entries read for one page of a list.
    pub page_scan: usize,
    /// Parsed definitions in memory.
    pub cached_definitions: usize,
    /// Received messages of one link to a broker that wait for an actor. Further ones wait at their sender.
    pub link_window: usize,
    /// Runs and attempts with an actor on this coordinator, from which it refuses new runs.
    pub max_load: usize,
}

impl Default for EngineLimits {
    fn default() -> Self {
        Self {
            definition_bytes: 2 << 20,
            bundle_bytes: 16 << 20,
            bundle_piece_bytes: 512 << 10,
            proposal_bytes: 512 << 10,
            starting_runs: 64,
            run_mailbox: 4_096,
            run_attempts: 10_000,
            backlog: BacklogLimits::default(),
            progress_entries: 100_000,
            page_items: 1_000,
            page_scan: 20_000,
            cached_definitions: 256,
            link_window: 256,
            max_load: 100_000,
        }
    }
}

/// Where the traces of runs go.
#[derive(Debug, Clone)]
pub struct Traces {
    /// Name of the cluster. The ids of traces are derived from it.
    pub cluster: String,
    /// Gets finished spans. While it is full, spans are dropped.
    pub queue: mpsc::Sender<Span>,
}

/// How long data is kept.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Retention {
    /// Ended runs, unless their workflow sets its own retention. `None`: forever.
    pub runs: Option<units::Duration>,
    /// Artifacts in the registry that no run refers to, since their creation. `None`: forever.
    pub artifacts: Option<units::Duration>,
    /// Definitions and bundles without a reference. Must be longer than the time between the upload
    /// of a bundle and the submission of its run.
    pub idle_state: units::Duration,
    /// Blobs without a reference. Must be longer than the time until the result of a step is
    /// committed, and than the age of the oldest backup that may be restored.
    pub idle_blobs: units::Duration,
    /// Checkpoints without a reference. `None`: like other blobs.
    pub replaced_checkpoints: Option<units::Duration>,
    /// Interval between deletions of expired runs.
    pub every: Duration,
    /// Interval between searches for data without references. A search reads the whole state.
    pub search_every: Duration,
}

impl Default for Retention {
    fn default() -> Self {
        const DAY: units::Duration = units::Duration::from_secs(86_400);
        Self {
            runs: Some(units::Duration(90 * DAY.0)),
            artifacts: Some(units::Duration(90 * DAY.0)),
            idle_state: units::Duration::from_secs(3_600),
            idle_blobs: units::Duration(7 * DAY.0),
            replaced_checkpoints: Some(units::Duration::from_secs(60)),
            every: Duration::from_secs(600),
            search_every: DAY.to_std(),
        }
    }
}

/// Time limits.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct EngineTiming {
    /// Default time limit of a call to the leader of a shard.
    pub call: Duration,
    /// Longest time that a request may wait for new events.
    pub long_poll: Duration,
    /// The broker reconciles a launched task without status updates after this time.
    pub launch: Duration,
    /// Longest wait for the outputs of a task after a reconciliation reported that it has ended. Agents
    /// repeat the update with the outputs after 10, 20, 40 and 80 s.
    pub result: Duration,
    /// A kill request without a reply is repeated after this time.
    pub kill: Duration,
    /// Pause before a step actor contacts a new broker. It doubles each time a broker is lost.
    pub broker_retry: Duration,
    /// Pause before a refused notification is sent again. It doubles with each attempt.
    pub notify_retry: Duration,
    /// When a pool has been unreachable for this time, steps with several regions use the next region.
    /// Waiting attempts move at once. Launched attempts are reported as unreachable, and the step's
    /// `unreachable` setting decides when they are replaced.
    pub pool_failover: Duration,
    /// How often the leader of a limit checks whether its holders are gone.
    pub check_holders: Duration,
    /// How often a node reads all its files, and compares the replicas of the shards that it leads.
    pub verify_every: Duration,
    /// Restarts of actors that each supervisor tolerates. Restarts of runs' actors do not count.
    pub intensity: Intensity,
    /// Restarts of a run's actor before the run is marked as stuck.
    pub run_intensity: Intensity,
    /// Restarts of a shard's guardian before this coordinator stops.
    pub guardian_intensity: Intensity,
}

impl Default for EngineTiming {
    fn default() -> Self {
        Self {
            call: Duration::from_secs(10),
            long_poll: Duration::from_secs(30),
            launch: Duration::from_secs(30),
            result: Duration::from_secs(180),
            kill: Duration::from_secs(10),
            broker_retry: Duration::from_millis(50),
            notify_retry: Duration::from_secs(2),
            pool_failover: Duration::from_secs(30),
            check_holders: Duration::from_secs(10),
            verify_every: Duration::from_secs(86_400),
            intensity: Intensity::default(),
            run_intensity: Intensity {
                restarts: 5,
                window: Duration::from_secs(600),
            },
            guardian_intensity: Intensity {
                restarts: 5,
                window: Duration::from_secs(60),
            },
        }
    }
}

impl EngineOptions {
    /// Returns options with default limits, all actors on the current thread, and no broker.
    pub fn new(clock: impl Clock, seed: u64, secret: ClusterSecret) -> Self {
        Self {
            spawners: vec![Arc::new(LocalSpawner)],
            clock: Arc::new(clock),
            cluster_clock: None,
            seed,
            secret,
            coordinators: Vec::new(),
            follows_members: false,
            authority: watch::channel(None).1,
            warnings: Vec::new(),
            dangers: watch::channel(Vec::new()).1,
            backups: None,
            data: None,
            stores: None,
            is_one_machine: false,
            shells: None,
            is_drill: false,
            retention: Retention::default(),
            settings: SharedSettings::new(),
            marked_stores: None,
            addresses: None,
            topology: None,
            configured_groups: None,
            peers: Arc::new(NoPeers),
            notifier: Arc::new(LogNotifier),
            traces: None,
            brokers: None,
            prices: BTreeMap::new(),
            pool_addresses: BTreeMap::new(),
            spools: BTreeMap::new(),
            release: env!("CARGO_PKG_VERSION").to_owned(),
            newest_version: ClusterVersion::NEWEST,
            default_pool: "default".to_owned(),
            region: String::new(),
            http_addr: String::new(),
            limits: EngineLimits::default(),
            timing: EngineTiming::default(),
        }
    }

    /// Distributes the shards over the threads of these arbiters.
    #[must_use]
    pub fn on_arbiters(mut self, arbiters: impl IntoIterator<Item = ArbiterHandle>) -> Self {
        self.spawners = arbiters
            .into_iter()
            .map(|arbiter| Arc::new(ArbiterSpawner(arbiter)) as Arc<dyn Spawner>)
            .collect();
        self
    }
}
