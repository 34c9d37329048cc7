//! Each time of a schedule has one run, also if the workflow is deployed again and again.

use anyhow::{Context, Result, ensure};
use meson_core::units::Timestamp;
use meson_protocol::api::RunSummary;

use super::users::{Users, compile, have_ended};

const BEAT: &str = "beat";
const PERIOD_MS: u64 = 2_000;

pub(super) async fn story(users: Users) -> Result<String> {
    let is_queued = users.one_in(2);
    let version = |jitter_ms: usize| {
        let overlap = if is_queued { "queue" } else { "allow" };
        compile(&format!(
            "pulse = work('sleep 0.8')
             times = every('{PERIOD_MS}ms', overlap = '{overlap}', catchup = '1d', jitter = '{jitter_ms}ms')
             workflow(name = '{BEAT}', flow = pulse, schedule = times)"
        ))
    };
    users.deploy("ml", version(1)?).await;
    let begin = users.now();
    let mut deployments = 0;
    while users.go_on(deployments) {
        users.rest(8_000).await;
        deployments += 1;
        let owner = if users.one_in(2) { "ml" } else { "" };
        users.deploy(owner, version(1 + deployments)?).await;
    }
    let end = users.now();
    let has_caught_up = |runs: &[RunSummary]| runs.iter().filter_map(time).any(|it| it > end);
    users.until_runs("the last time", BEAT, has_caught_up).await;
    users.set_paused(BEAT, true).await;
    let runs = users.until_runs("the end", BEAT, have_ended).await;
    let mut times = Vec::new();
    for run in &runs {
        ensure!(run.owner == "ml", "{} belongs to {:?}", run.id, run.owner);
        ensure!(run.state == "succeeded", "{} has {}", run.id, run.state);
        times.push(time(run).with_context(|| format!("{} has no time", run.id))?);
    }
    // The clock of the leader decides about the first time, and may differ a little.
    let first = (begin + PERIOD_MS).next_multiple_of(PERIOD_MS);
    for due in (first..=end).step_by(usize::try_from(PERIOD_MS)?) {
        let count = times.iter().filter(|time| **time == due).count();
        let due = Timestamp(due).to_rfc3339();
        ensure!(count == 1, "{due} has {count} runs");
    }
    let overlap = users.executions("pulse").into_iter();
    let mut overlap = overlap.filter(|it| is_queued && it.concurrent.len() > 1);
    if let Some(execution) = overlap.next() {
        anyhow::bail!("queued times overlap: {:?}", execution.concurrent);
    }
    Ok(format!("{} scheduled runs", runs.len()))
}

pub(super) fn time(run: &RunSummary) -> Option<u64> {
    Some(run.scheduled_at.as_ref()?.parse::<Timestamp>().ok()?.0)
}
