//! The engine's interface for the HTTP API and for other coordinators.
//!
//! ```text
//!   HTTP API ──► Engine::run, submit, … ──► Node::call ──► leader of the shard
//!   other coordinators ──► Engine::answer ──► ShardCall::serve
//! ```
//!
//! * [`runs`]: submit, change and show runs; [`pause`]: pause them and skip steps; [`run_detail`]:
//!   one run in detail; [`events`]: its history; [`time_left`]: when it will probably end;
//!   [`changes`]: what changed since it last worked.
//! * [`lists`]: lists of runs and artifacts from all shards. [`run_filter`]: which runs they contain.
//! * [`iterations`]: states, failures and retries of a loop's iterations. [`sweeps`]: searches and summarizes them.
//! * [`data`]: single artifacts and bundles. [`tasks`]: requests of executors.
//! * [`workflows`]: registered workflows; [`workflow_views`]: reads them. [`secrets`]: secrets of steps. [`stream`]: changes of runs and
//!   workflows, as they happen.
//!   [`slots`]: limits that steps and runs share.
//! * [`gates`]: signals, and steps that wait for a decision.
//! * [`explain`]: why a step is not running. [`profile`]: the resource usage of steps.
//! * [`pools`]: the state of pools. [`tokens`]: tokens of the HTTP API; [`sign_on`]: those from sign-ons.
//! * [`aliases`]: movable names of artifacts. [`cost`]: what a run has reserved, and its price.
//! * [`owners`]: the settings of owners. [`residency`]: their regions. [`stores`]: the stores of regions. [`space`]: their usage.
//! * [`privacy`]: leaves out the data of private owners.
//! * [`cluster`]: nodes, shards and leaders; [`membership`]: adds and removes nodes; [`replicas`]:
//!   the replicas of this node; [`backup`]: copies of shards; [`health`]: whether this node is
//!   ready.
//! * [`agreement`]: the settings and stores of the members.
//! * [`answer`]: serves requests of other coordinators. [`new_shards`]: opens the shards of new groups.
//!
//! A read needs two places: a method of [`Engine`], and the implementation of its
//! [`ShardCall`](crate::routing::ShardCall), which is usually in the same file.

mod agreement;
mod aliases;
mod answer;
mod backup;
mod changes;
mod cluster;
mod cost;
mod data;
mod days;
mod events;
mod explain;
mod gates;
mod health;
mod iterations;
mod lists;
mod logs;
mod membership;
mod named_calls;
mod new_shards;
mod owners;
mod pause;
mod pools;
mod privacy;
mod profile;
mod records;
mod repairs;
mod replicas;
mod residency;
mod results;
mod run_detail;
mod run_filter;
mod run_names;
mod runs;
mod scores;
mod secrets;
mod shape;
mod sign_on;
mod slots;
mod space;
mod stacks;
mod stale;
mod starts;
mod stores;
mod stream;
mod sweeps;
mod taken_over;
mod tasks;
mod time_left;
mod tokens;
mod verdicts;
mod workflow_views;
mod workflows;

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use meson_actors::{Supervisor, SupervisorOptions};
use meson_consensus::ConsensusNode;
use tokio::sync::watch;

pub use self::health::Health;
pub use self::lists::Coverage;
pub use self::run_filter::RunFilter;
pub use self::runs::Submitter;
pub use self::starts::Code;
pub use self::stream::{EventBatch, StreamEvent, Watched};
pub use self::sweeps::{IterationFilter, MatrixRequest};
pub use self::tokens::TokenError;
use crate::actors::{ActorNode, guardian};
use crate::cluster::monitor;
use crate::foundation::metrics::Metrics;
use crate::foundation::options::EngineOptions;
use crate::foundation::supervision::{AtLimit, Jobs};
use crate::foundation::{boxed, lock};
use crate::jobs::verify::Verifier;
use crate::jobs::{retention, signals, traces};
use crate::pools::remote_broker;
use crate::routing::Node;

/// A running engine. Cheap to clone.
#[derive(Clone)]
pub struct Engine {
    pub(crate) node: ActorNode,
    supervisors: Arc<Mutex<Vec<Supervisor>>>,
    jobs: Jobs,
    feed: stream::Feed,
    verifier: Verifier,
    /// See [`privacy`].
    hidden: Arc<std::collections::BTreeSet<meson_core::owner::Owner>>,
    durations: time_left::KnownDurations,
}

impl Engine {
    /// Starts the engine on an open consensus node. The node must have been opened with
    /// [`ShardMachine`](crate::machine::ShardMachine).
    ///
    /// Must be called in a tokio runtime. If the options contain a spawner for the current thread,
    /// the thread needs a `LocalSet`.
    #[must_use]
    pub fn start(consensus: ConsensusNode, options: EngineOptions) -> Self {
        let node = ActorNode::new(Node::new(consensus, options));
        let jobs = Jobs::new(node.options().spawners.first(), node.metrics().clone());
        let mut supervisors = Vec::new();
        for shard in node.consensus().shards() {
            let Some(supervisor) = guardian::start(&node, shard) else {
                jobs.fail("the engine's options contain no threads".into());
                break;
            };
            fail_with(
                &jobs,
                &supervisor,
                format!("the guardian of shard {}", shard.id()),
            );
            supervisors.push(supervisor);
        }
        supervisors.extend(start_remote_brokers(&jobs, &node));
        let (name, cluster) = ("monitor the cluster", node.cluster().clone());
        jobs.start(name, AtLimit::FailNode, cluster, monitor::run);
        crate::jobs::agreement::start(&jobs, &node);
        crate::jobs::reshape::start(&jobs, &node);
        crate::jobs::copies::start(&jobs, &node);
        crate::jobs::migration::start(&jobs, &node);
        retention::start(&jobs, &node);
        crate::jobs::backups::start(&jobs, &node);
        crate::jobs::former_ids::start(&jobs, &node);
        signals::start(&jobs, &node, node.signals());
        crate::jobs::artifacts::start(&jobs, &node);
        traces::start(&jobs, &node, node.untraced());
        crate::jobs::automation::start(&jobs, &node);
        Self {
            feed: stream::Feed::start(&jobs, &node),
            verifier: Verifier::start(&jobs, &node),
            jobs,
            node,
            supervisors: Arc::new(Mutex::new(supervisors)),
            hidden: Arc::default(),
            durations: time_left::KnownDurations::default(),
        }
        .with_new_shards()
        .with_records()
    }

    /// Stops all jobs and actors. The caller then shuts down the consensus node.
    #[boxed]
    pub async fn shutdown(&self) {
        self.jobs.shutdown().await;
        self.node.close();
        let supervisors = std::mem::take(&mut *lock(&self.supervisors));
        for supervisor in &supervisors {
            supervisor.close();
        }
        for supervisor in &supervisors {
            supervisor.shutdown().await;
        }
        self.node.forget_guardians();
    }

    /// Becomes `Some` when actors or essential jobs crashed too often. Then the process should exit, so that its
    /// service manager restarts it.
    #[must_use]
    pub fn failures(&self) -> watch::Receiver<Option<Arc<str>>> {
        self.jobs.failures()
    }

    #[must_use]
    pub fn jobs(&self) -> &Jobs {
        &self.jobs
    }

    #[must_use]
    pub fn metrics(&self) -> &Metrics {
        self.node.metrics()
    }

    /// Returns all metrics in the text format of Prometheus.
    #[must_use]
    pub fn metrics_text(&self) -> String {
        self.node.metrics().text()
    }
}

/// Reports a failure of the node if the supervisor gives up.
fn fail_with(jobs: &Jobs, supervisor: &Supervisor, name: String) {
    let (jobs, escalated) = (jobs.clone(), supervisor.escalated());
    tokio::spawn(async move {
        if let Some(reason) = escalated.await {
            jobs.fail(format!("{name} crashed too often: {reason}"));
        }
    });
}

/// Starts the clients for brokers on other coordinators.
fn start_remote_brokers(jobs: &Jobs, node: &ActorNode) -> Option<Supervisor> {
    let factory = node.options().brokers.clone()?;
    let spawner = node.options().spawners.first()?;
    let options = SupervisorOptions::new("remote-brokers").intensity(node.timing().intensity);
    let supervisor = Supervisor::start_on(&**spawner, options);
    for pool in factory.pools() {
        node.brokers().add(&pool);
        remote_broker::start(node.cluster(), node.brokers(), &pool, &supervisor);
    }
    fail_with(
        jobs,
        &supervisor,
        "the client of a remote broker".to_owned(),
    );
    Some(supervisor)
}

impl std::fmt::Debug for Engine {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let shards: BTreeMap<_, _> = self
            .node
            .consensus()
            .shards()
            .iter()
            .map(|shard| (shard.id().get(), *shard.leadership().borrow()))
            .collect();
        f.debug_struct("Engine")
            .field("shards", &shards)
            .finish_non_exhaustive()
    }
}
