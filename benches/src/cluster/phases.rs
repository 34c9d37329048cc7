//! The loads that are measured.

use std::time::Duration;

use anyhow::Context;
use meson_core::definition::Definition;
use meson_harness::cluster::Reading;
use tokio::time::{Instant, sleep};

use super::rig::{FIRST_VERIFICATION, Rig};

/// Length of the idle phase.
const IDLE: Duration = Duration::from_secs(5);

/// Cost per second of all coordinators while they are idle.
#[derive(Clone, Copy)]
pub(super) struct Idle {
    /// Bytes in UDP packets.
    pub(super) bytes: f64,
    /// Encoded bytes of heartbeats and their responses.
    pub(super) heartbeats: f64,
    /// Processor time in seconds.
    pub(super) cpu: f64,
}

/// Measures the cluster without work.
pub(super) async fn idle(rig: &Rig) -> anyhow::Result<Idle> {
    // Shards rest some seconds after their last entry, and a verification adds entries.
    sleep(FIRST_VERIFICATION + IDLE).await;
    let (before, cpu, start) = (rig.read().await?, rig.cpu_time(), Instant::now());
    sleep(IDLE).await;
    let since = rig.read().await?.since(&before);
    let (cpu, took) = (rig.cpu_time() - cpu, start.elapsed().as_secs_f64());
    Ok(Idle {
        bytes: since.sum("meson_peer_bytes_total", SENT) / took,
        heartbeats: raft(&since, "heartbeat") / took,
        cpu: cpu.as_secs_f64() / took,
    })
}

const SENT: &str = "direction=\"sent\"";

fn raft(reading: &Reading, kind: &str) -> f64 {
    let kind = format!("kind=\"{kind}\",{SENT}");
    reading.sum("meson_raft_bytes_total", &kind)
}

/// Cost of steps.
#[derive(Clone, Copy)]
pub(super) struct Steps {
    /// Steps per second, including their submission.
    pub(super) per_second: f64,
    /// Overhead of the engine, in milliseconds.
    pub(super) p50: f64,
    pub(super) p99: f64,
    pub(super) mean: f64,
    /// Mean time from a proposal to its commit, in milliseconds.
    pub(super) commit: f64,
    /// Encoded bytes of log entries sent to followers, per step.
    pub(super) entries: f64,
    /// Bytes in UDP packets per step, without the idle traffic.
    pub(super) bytes: f64,
}

/// Runs many runs of this workflow at the same time.
pub(super) async fn steps(
    rig: &Rig,
    idle: Idle,
    definition: &Definition,
    runs: u32,
    steps: u32,
) -> anyhow::Result<Steps> {
    let start = Instant::now();
    let since = rig.run(definition, runs as usize).await?;
    let took = start.elapsed().as_secs_f64();
    let steps = f64::from(runs) * f64::from(steps);
    let ms = |name: &str, share| {
        let value = since.quantile(name, share).context("it is counted")?;
        anyhow::Ok(value * 1000.0)
    };
    let mean = |name| since.mean(name).unwrap_or_default() * 1000.0;
    let sent = since.sum("meson_peer_bytes_total", SENT) - idle.bytes * took;
    Ok(Steps {
        per_second: steps / took,
        p50: ms("meson_step_overhead_seconds", 0.5)?,
        p99: ms("meson_step_overhead_seconds", 0.99)?,
        mean: mean("meson_step_overhead_seconds"),
        commit: mean("meson_commit_seconds"),
        entries: raft(&since, "append") / steps,
        bytes: sent.max(0.0) / steps,
    })
}
