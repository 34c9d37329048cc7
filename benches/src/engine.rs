//! Measures the engine in this process with no-op steps. The log is real, with its fsyncs. Processes, HTTP
//! and resource managers are left out.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, bail};
use futures::future::join_all;
use meson_consensus::{ClusterId, ConsensusNode, NodeId, Options, StateMachine};
use meson_core::clock::Clock;
use meson_core::definition::Definition;
use meson_core::ids::RunId;
use meson_core::units::Timestamp;
use meson_engine::clock::TokioClock;
use meson_engine::{Engine, EngineOptions, ShardMachine};
use meson_harness::cluster::Reading;
use meson_protocol::api::SubmitRun;
use meson_protocol::token::ClusterSecret;
use tokio::time::Instant;

use crate::figures::Table;
use crate::usage::{bytes_below, temporary};
use crate::workflows::{chain, wide as loop_of};

/// Enough shards to spread the runs, and few enough that each commits in large groups.
const SHARDS: u16 = 4;
/// Submissions that run at the same time.
const CLIENTS: usize = 64;
/// Pause between two checks whether a run has ended.
const POLL: Duration = Duration::from_millis(2);
/// A run that takes longer is considered hung.
const DEADLINE: Duration = Duration::from_secs(120);

pub(crate) fn measure(table: &mut Table, data: Option<&Path>) -> anyhow::Result<()> {
    actix_rt::System::new().block_on(async {
        // The wide run comes first, because peak memory never shrinks.
        wide(table, data).await?;
        overhead(table, data).await?;
        throughput(table, data).await
    })
}

/// A new coordinator for each figure, so that none inherits the state of another.
pub(crate) struct Bench {
    engine: Engine,
    node: ConsensusNode,
    arbiter: actix_rt::Arbiter,
    dir: tempfile::TempDir,
}

impl Bench {
    pub(crate) async fn open(
        data: Option<&Path>,
        change: impl FnOnce(&mut EngineOptions),
    ) -> anyhow::Result<Self> {
        Self::open_in(temporary(data)?, Arc::new(ShardMachine), change).await
    }

    #[expect(
        clippy::disallowed_methods,
        reason = "a benchmark is a binary: it starts its arbiters"
    )]
    pub(crate) async fn open_in(
        dir: tempfile::TempDir,
        machine: Arc<dyn StateMachine>,
        change: impl FnOnce(&mut EngineOptions),
    ) -> anyhow::Result<Self> {
        let options = Options::single(ClusterId::new("bench"), NodeId::new(1), SHARDS);
        let node = ConsensusNode::open(dir.path(), options, machine).await?;
        let clock = TokioClock::starting_at(Timestamp(1_795_449_600_000));
        let secret =
            ClusterSecret::new(*b"secret of a benchmark").context("the secret is long enough")?;
        let arbiter = actix_rt::Arbiter::new();
        let mut options =
            EngineOptions::new(move || clock.now(), 7, secret).on_arbiters([arbiter.handle()]);
        change(&mut options);
        let engine = Engine::start(node.clone(), options);
        for shard in node.shards() {
            shard.wait_until_leader().await?;
        }
        Ok(Self {
            engine,
            node,
            arbiter,
            dir,
        })
    }

    /// Returns the data folder, which is deleted when it is dropped.
    pub(crate) async fn close(self) -> tempfile::TempDir {
        self.engine.shutdown().await;
        self.node.shutdown().await;
        self.arbiter.stop();
        self.dir
    }

    pub(crate) fn disk_mb(&self) -> anyhow::Result<f64> {
        Ok(bytes_below(self.dir.path())? as f64 / 1e6)
    }

    pub(crate) fn node(&self) -> &ConsensusNode {
        &self.node
    }

    pub(crate) fn metrics(&self) -> String {
        self.engine.metrics_text()
    }

    pub(crate) fn engine(&self) -> &Engine {
        &self.engine
    }

    /// Submits a run and waits until it ends.
    pub(crate) async fn run(&self, id: String, definition: &Definition) -> anyhow::Result<()> {
        let run = self.submit(id, definition).await?;
        self.wait(&run).await
    }

    /// Waits until a run ends.
    pub(crate) async fn wait(&self, run: &RunId) -> anyhow::Result<()> {
        let mut seen = 0;
        // Waits for new events. Polling would be most of the load.
        while self.engine.summary(run).await?.state == "running" {
            let events = self.engine.events(run, seen, 1_000, DEADLINE).await?;
            seen = events.last().map_or(seen, |event| event.seq);
        }
        Ok(())
    }

    async fn submit(&self, id: String, definition: &Definition) -> anyhow::Result<RunId> {
        let request = SubmitRun {
            id: Some(id.parse()?),
            ..SubmitRun::new(definition.clone())
        };
        Ok(self.engine.submit(request).await?.id)
    }

    async fn ended(&self, run: &RunId) -> anyhow::Result<()> {
        let ended = async {
            loop {
                match self.engine.summary(run).await?.state.as_str() {
                    "running" => tokio::time::sleep(POLL).await,
                    "succeeded" => return Ok(()),
                    other => bail!("run {run} {other}"),
                }
            }
        };
        tokio::time::timeout(DEADLINE, ended)
            .await
            .with_context(|| format!("run {run} hangs"))?
    }
}

/// Measures one run with one step after the other. Only the engine and the disk matter here.
async fn overhead(table: &mut Table, data: Option<&Path>) -> anyhow::Result<()> {
    const STEPS: u32 = 1_000;
    let bench = Bench::open(data, |_| {}).await?;
    let run = bench.submit("chain-1".to_owned(), &chain(STEPS)).await?;
    bench.ended(&run).await?;
    let reading = Reading::of(&bench.engine.metrics_text());
    for (share, name, goal) in [(0.5, "p50", "0.6 ms"), (0.99, "p99", "3 ms")] {
        let overhead = reading
            .quantile("meson_step_overhead_seconds", share)
            .context("the overhead is measured")?;
        let figure = format!("engine overhead per step, in one process, {name}");
        table.add(figure, format!("{:.2} ms", overhead * 1000.0), goal);
    }
    bench.close().await;
    Ok(())
}

/// Measures many runs at the same time. They share fsyncs.
async fn throughput(table: &mut Table, data: Option<&Path>) -> anyhow::Result<()> {
    const RUNS: usize = 1_000;
    const STEPS: u32 = 20;
    let bench = Bench::open(data, |_| {}).await?;
    let definition = chain(STEPS);
    let start = Instant::now();
    let mut runs = Vec::with_capacity(RUNS);
    for first in (0..RUNS).step_by(CLIENTS) {
        let ids = (first..RUNS.min(first + CLIENTS)).map(|n| format!("chain-{n}"));
        let submitted = ids.map(|id| bench.submit(id, &definition));
        for run in join_all(submitted).await {
            runs.push(run?);
        }
    }
    for run in &runs {
        bench.ended(run).await?;
    }
    let steps = RUNS as f64 * f64::from(STEPS);
    let rate = steps / start.elapsed().as_secs_f64();
    let figure =
        format!("durable no-op steps per second, {RUNS} runs of {STEPS}, submissions included");
    table.add(figure, format!("{rate:.0}"), "20,000");
    let io = bench.node.status().io;
    let figure = "commands per fsync during that run";
    table.add(
        figure,
        format!("{:.0}", io.commands as f64 / io.fsyncs.max(1) as f64),
        "",
    );
    bench.close().await;
    Ok(())
}

/// Measures a for-each over no-op steps. The cost per iteration must not grow with the width.
async fn wide(table: &mut Table, data: Option<&Path>) -> anyhow::Result<()> {
    for width in [100, 3_000, 30_000] {
        let bench = Bench::open(data, |_| {}).await?;
        let start = Instant::now();
        let run = bench.submit("wide-1".to_owned(), &loop_of(width)).await?;
        bench.ended(&run).await?;
        let took = start.elapsed();
        let per = took.as_secs_f64() * 1e6 / f64::from(width);
        let figure = format!("{width} iterations in one run");
        let goal = if width == 30_000 {
            "< 2 s, cost flat"
        } else {
            ""
        };
        table.add(
            figure,
            format!("{:.3} s, {per:.0} µs each", took.as_secs_f64()),
            goal,
        );
        bench.close().await;
    }
    Ok(())
}
