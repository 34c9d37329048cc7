//! A coordinator with a data folder, which can be closed and opened again.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use meson_consensus::{ClusterId, ConsensusNode, NodeId, Options};
use meson_core::clock::Clock;
use meson_core::definition::Definition;
use meson_core::ids::RunId;
use meson_core::units::Timestamp;
use meson_engine::clock::TokioClock;
use meson_engine::{Coverage, Engine, EngineOptions, ShardMachine, Submitter};
use meson_protocol::api::{DeployWorkflow, EventView, RunSummary, StartRun, SubmitRun};
use meson_protocol::token::ClusterSecret;

use crate::flows::{Flow, workflow};
use crate::scripted::{Cluster, Factory};

/// Long enough for a busy machine. A passing test never waits this long.
pub(crate) const DEADLINE: Duration = Duration::from_secs(300);

pub(crate) struct World {
    pub(crate) node: ConsensusNode,
    pub(crate) engine: Engine,
}

impl World {
    pub(crate) async fn open(dir: &Path, cluster: &Arc<Cluster>) -> Self {
        Self::open_with(dir, cluster, 2, |_| {}).await
    }

    pub(crate) async fn open_with(
        dir: &Path,
        cluster: &Arc<Cluster>,
        shards: u16,
        change: impl FnOnce(&mut EngineOptions),
    ) -> Self {
        let options = Options::single(ClusterId::new("test"), NodeId::new(1), shards);
        Self::open_node(dir, cluster, options, change).await
    }

    pub(crate) async fn open_node(
        dir: &Path,
        cluster: &Arc<Cluster>,
        options: Options,
        change: impl FnOnce(&mut EngineOptions),
    ) -> Self {
        let node = ConsensusNode::open(dir, options, Arc::new(ShardMachine))
            .await
            .unwrap();
        let clock = TokioClock::starting_at(Timestamp(1_795_449_600_000));
        let secret = ClusterSecret::new(*b"a secret of test").unwrap();
        let mut options = EngineOptions::new(move || clock.now(), 7, secret);
        options.brokers = Some(Arc::new(Factory(Arc::clone(cluster))));
        change(&mut options);
        let engine = Engine::start(node.clone(), options);
        Self { node, engine }
    }

    /// Shuts down the coordinator.
    pub(crate) async fn close(self) {
        self.engine.shutdown().await;
        self.node.shutdown().await;
    }

    pub(crate) async fn submit(&self, id: &str, definition: &Definition) -> RunId {
        self.engine
            .submit(request(id, definition))
            .await
            .unwrap()
            .id
    }

    /// Submits a workflow with the name `w`.
    pub(crate) async fn submit_flow(&self, id: &str, flow: impl Into<Flow>) -> RunId {
        self.submit(id, &workflow("w", flow)).await
    }

    /// Returns the version, and whether it is new.
    pub(crate) async fn deploy(&self, definition: &Definition) -> (u32, bool) {
        let request = deployment(definition);
        let deployed = self.engine.deploy(request, Submitter::default());
        let deployed = deployed.await.unwrap();
        (deployed.version, deployed.is_new)
    }

    pub(crate) async fn start_run(&self, workflow: &str) -> RunId {
        let started = self
            .engine
            .start_run(workflow, StartRun::default(), Submitter::default());
        started.await.unwrap().id
    }

    pub(crate) async fn runs_of(&self, workflow: &str) -> Vec<RunSummary> {
        let page = self
            .engine
            .runs(None, 1_000, Some(workflow), None, Coverage::Whole);
        page.await.unwrap().items
    }

    pub(crate) async fn history(&self, run: &RunId) -> Vec<EventView> {
        let events = self.engine.events(run, 0, 1_000, Duration::ZERO);
        events.await.unwrap()
    }

    /// Waits until the run has ended, and returns its final state.
    pub(crate) async fn ended(&self, run: &RunId) -> RunSummary {
        let ended = async {
            let mut seen = 0;
            loop {
                let events = self
                    .engine
                    .events(run, seen, 1_000, Duration::from_secs(5))
                    .await;
                seen = events.unwrap().last().map_or(seen, |event| event.seq);
                let summary = self.engine.summary(run).await.unwrap();
                if !matches!(summary.state.as_str(), "running" | "queued") {
                    return summary;
                }
            }
        };
        match tokio::time::timeout(DEADLINE, ended).await {
            Ok(summary) => summary,
            Err(_) => panic!(
                "{run} did not end: {:#?}",
                serde_json::to_value(self.engine.run(run).await.unwrap()).unwrap()
            ),
        }
    }
}

pub(crate) fn request(id: &str, definition: &Definition) -> SubmitRun {
    SubmitRun {
        id: Some(id.parse().unwrap()),
        ..SubmitRun::new(definition.clone())
    }
}

pub(crate) fn deployment(definition: &Definition) -> DeployWorkflow {
    DeployWorkflow {
        code: Default::default(),
        tags: Default::default(),
        definition: definition.clone(),
        bundle: None,
        note: String::new(),
    }
}

/// Waits until the cluster has launched exactly this number of tasks.
pub(crate) async fn launches(cluster: &Cluster, count: usize) {
    let what = format!("{count} launches");
    until(&what, async || cluster.steps_launched().len() == count).await;
}

/// Waits until `holds` returns true. `what` is the expected state, for the error message.
pub(crate) async fn until(what: &str, mut holds: impl AsyncFnMut() -> bool) {
    let waited = async {
        while !holds().await {
            tokio::time::sleep(Duration::from_millis(2)).await;
        }
    };
    assert!(
        tokio::time::timeout(DEADLINE, waited).await.is_ok(),
        "timeout while waiting for {what}"
    );
}
