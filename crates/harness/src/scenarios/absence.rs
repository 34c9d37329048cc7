//! A coordinator is away for long, and comes back while the others continue their work.

use std::{
    collections::BTreeMap,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use anyhow::Result;
use meson_protocol::api::ReplicasView;
use tokio::{
    task::JoinSet,
    time::{Instant, sleep},
};

use super::stage::Stage;
use crate::{
    cluster::Reading,
    history::What,
    load::{SWEEP, Submitter},
};

/// Sweeps that run at the same time.
const SWEEPS: u64 = 4;

/// Events before the absence and after the return, for a comparison of commit times.
const COMPARED: f64 = 10_000.0;

/// Pause between two checks.
const CHECK_INTERVAL: Duration = Duration::from_millis(100);

/// Limit for a phase or an absence.
const LIMIT: Duration = Duration::from_secs(900);

pub(super) async fn long_absence(stage: &mut Stage) -> Result<()> {
    let leaders = stage.cluster.leaders().await;
    let nodes = stage.others(&[]);
    let follower = nodes.into_iter().min_by_key(|node| leaders.led_by(*node));
    let Some(node) = follower else { return Ok(()) };
    let work = Work::start(stage);
    let before = phase(stage, node, COMPARED).await?;

    let wanted = stage.settings.absence_events;
    let text = format!("SIGKILL for node {node}, which misses {wanted} events or more");
    stage.kill(&[node], text).await?;
    let without = phase(stage, node, wanted as f64).await?;

    let missed = committed(stage, node).await;
    stage.start_again(node)?;
    let begun = Instant::now();
    let start = reading(stage, node).await?;
    let kept = start.sum("meson_log_kept_entries", "");
    let limit = Duration::from_millis(stage.settings.recover_ms);
    let mut caught_up = true;
    while !has_all(stage, node, &missed).await {
        if begun.elapsed() > limit {
            let text = format!("node {node} did not catch up within {} s", limit.as_secs());
            stage.recorder.note(What::NotRecovered { text });
            caught_up = false;
            break;
        }
        stage.pass(CHECK_INTERVAL).await?;
    }
    let back = begun.elapsed();
    let during = Phase::between(&start, &reading(stage, node).await?, back);
    let snapshots = snapshots(stage, node).await;
    let after = phase(stage, node, COMPARED).await?;
    work.stop().await;

    let how = match snapshots {
        0 => "from the log of the others".to_owned(),
        count => format!("from {count} snapshots and the log after them"),
    };
    let text = format!(
        "node {node} missed {:.0} events in {:.1} s, and {} {:.2} s after its start, {how}; the others then kept {kept:.0} \
         entries of the log; their commits, ms p50 / p99: before {before}, without it {without}, while it caught up \
         {during}, afterwards {after}",
        without.events,
        without.took.as_secs_f64(),
        if caught_up {
            "caught up"
        } else {
            "still missed some"
        },
        back.as_secs_f64(),
    );
    stage.recorder.note(What::Measured { text });
    Ok(())
}

/// Work of the remaining nodes during a period.
struct Phase {
    events: f64,
    took: Duration,
    /// Median and maximum time from a proposal to its commit, in milliseconds.
    commit: Option<(f64, f64)>,
}

impl Phase {
    fn between(start: &Reading, end: &Reading, took: Duration) -> Self {
        let since = end.since(start);
        let commit = |share| Some(since.quantile("meson_commit_seconds", share)? * 1000.0);
        Self {
            events: events(&since),
            took,
            commit: commit(0.5).zip(commit(0.99)),
        }
    }
}

impl std::fmt::Display for Phase {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let rate = self.events / self.took.as_secs_f64().max(f64::MIN_POSITIVE);
        match self.commit {
            Some((half, most)) => write!(f, "{half:.1} / {most:.1} at {rate:.0} events/s"),
            None => f.write_str("none"),
        }
    }
}

fn events(reading: &Reading) -> f64 {
    reading.sum("meson_transitions_total", "")
}

/// Waits until the remaining nodes have committed this number of events.
async fn phase(stage: &mut Stage, away: u64, wanted: f64) -> Result<Phase> {
    let (start, begun) = (reading(stage, away).await?, Instant::now());
    loop {
        stage.pass(CHECK_INTERVAL).await?;
        let now = reading(stage, away).await?;
        if events(&now.since(&start)) >= wanted || begun.elapsed() > LIMIT {
            return Ok(Phase::between(&start, &now, begun.elapsed()));
        }
    }
}

/// Reads the metrics of the remaining nodes.
async fn reading(stage: &Stage, away: u64) -> Result<Reading> {
    let nodes = &stage.submitter.directory.nodes;
    let stay = nodes.iter().filter(|(node, _)| **node != away);
    Reading::take(&stage.submitter.http, stay.map(|(_, url)| url)).await
}

async fn replicas(stage: &Stage, node: u64) -> Option<ReplicasView> {
    stage.get(node, "/v1/cluster/replicas").await.ok()
}

/// Returns the last committed position of each shard, as the remaining nodes see it.
async fn committed(stage: &Stage, away: u64) -> BTreeMap<u16, u64> {
    let mut committed = BTreeMap::new();
    for node in stage.others(&[away]) {
        for shard in replicas(stage, node)
            .await
            .into_iter()
            .flat_map(|view| view.shards)
        {
            let known: &mut u64 = committed.entry(shard.shard).or_default();
            *known = shard.commit_index.max(*known);
        }
    }
    committed
}

/// Returns whether a node has applied the logs of all shards up to these positions.
async fn has_all(stage: &Stage, node: u64, missed: &BTreeMap<u16, u64>) -> bool {
    let Some(view) = replicas(stage, node).await else {
        return false;
    };
    view.shards.iter().all(|shard| {
        let wanted = missed.get(&shard.shard).copied().unwrap_or_default();
        shard.applied_index >= wanted
    })
}

/// Returns the number of snapshots that a node received since its start.
async fn snapshots(stage: &Stage, node: u64) -> u64 {
    let url = stage.submitter.directory.nodes.get(&node);
    let reading = Reading::take(&stage.submitter.http, url).await;
    reading.map_or(0, |reading| {
        reading.sum("meson_snapshots_installed_total", "") as u64
    })
}

/// Submits one sweep after the other until it is stopped.
struct Work {
    over: Arc<AtomicBool>,
    tasks: JoinSet<()>,
}

impl Work {
    fn start(stage: &Stage) -> Self {
        let over = Arc::new(AtomicBool::new(false));
        let mut tasks = JoinSet::new();
        for task in 0..SWEEPS {
            let name = format!("{SWEEP}-{:x}r{}t{task}", stage.seed, stage.round);
            let (submitter, over) = (stage.submitter.clone(), Arc::clone(&over));
            tasks.spawn(async move { sweep(&submitter, &name, &over).await });
        }
        Self { over, tasks }
    }

    async fn stop(mut self) {
        self.over.store(true, Ordering::Relaxed);
        while self.tasks.join_next().await.is_some() {}
    }
}

async fn sweep(submitter: &Submitter, name: &str, over: &AtomicBool) {
    let nodes: Vec<u64> = submitter.directory.nodes.keys().copied().collect();
    let mut number = 0;
    while !over.load(Ordering::Relaxed) {
        number += 1;
        let run = format!("{name}n{number}");
        match submitter.submit(&run, SWEEP, &nodes).await {
            Ok(true) => {}
            Ok(false) => continue,
            Err(error) => {
                eprintln!("cannot submit {run}: {error:#}");
                return;
            }
        }
        let running = || async { submitter.state(&run).await.is_none_or(|it| it == "running") };
        while !over.load(Ordering::Relaxed) && running().await {
            sleep(CHECK_INTERVAL).await;
        }
    }
}
