//! Each time of a schedule has one run, also if the workflow is deployed again and again.

use std::ops::RangeInclusive;

use anyhow::{Result, ensure};
use meson_core::units::Timestamp;
use meson_protocol::api::RunSummary;

use super::users::{Users, compile, have_ended};

const PERIOD_MS: u64 = 2_000;
const CLOCKS_APART_MS: u64 = 1_000;

pub(super) async fn story(users: Users) -> Result<String> {
    // A queue is nearly full, so that a time often waits.
    let (overlap, seconds) = if users.one_in(2) {
        ("queue", 1.7)
    } else {
        ("allow", 0.8)
    };
    follow(users, "beat", overlap, seconds).await
}

/// A time always waits in this queue, so a leader that lacks the new groups looks for the active run.
pub(super) async fn slow_queue(users: Users) -> Result<String> {
    follow(users, "tide", "queue", 2.3).await
}

async fn follow(users: Users, name: &'static str, overlap: &str, seconds: f64) -> Result<String> {
    let step = format!("{name}_step");
    let version = |jitter_ms: usize| {
        compile(&format!(
            "{step} = work('sleep {seconds}')
             times = every('{PERIOD_MS}ms', overlap = '{overlap}', catchup = '1d', jitter = '{jitter_ms}ms')
             workflow(name = '{name}', flow = {step}, schedule = times)"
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
    users.until_runs("the last time", name, has_caught_up).await;
    users.set_paused(name, true).await;
    let runs = users.until_runs("the end", name, have_ended).await;
    for run in &runs {
        ensure!(run.owner == "ml", "{} belongs to {:?}", run.id, run.owner);
        ensure!(run.state == "succeeded", "{} has {}", run.id, run.state);
        ensure!(time(run).is_some(), "{} has no time", run.id);
    }
    check_times(&users, &runs, begin..=end, PERIOD_MS)?;
    let mut executions = users.executions(&step).into_iter();
    if let Some(execution) = executions.find(|it| overlap == "queue" && it.concurrent.len() > 1) {
        anyhow::bail!("queued times overlap: {:?}", execution.concurrent);
    }
    Ok(format!("{} scheduled runs", runs.len()))
}

/// Checks that each time in a span has one run, and that no time in the future has one.
pub(super) fn check_times(
    users: &Users,
    runs: &[RunSummary],
    span: RangeInclusive<u64>,
    period: u64,
) -> Result<()> {
    // The clock of the leader decides about the first time, and may differ a little.
    let first = (span.start() + period).next_multiple_of(period);
    for due in (first..=*span.end()).step_by(usize::try_from(period)?) {
        let count = runs.iter().filter(|it| time(it) == Some(due)).count();
        let due = Timestamp(due).to_rfc3339();
        ensure!(count == 1, "{due} has {count} runs");
    }
    for run in runs {
        ensure!(
            time(run) <= Some(users.now() + CLOCKS_APART_MS),
            "{} has started early",
            run.id
        );
    }
    Ok(())
}

pub(super) fn time(run: &RunSummary) -> Option<u64> {
    Some(run.scheduled_at.as_ref()?.parse::<Timestamp>().ok()?.0)
}
