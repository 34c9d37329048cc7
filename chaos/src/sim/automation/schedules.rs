//! Each time of a schedule has one run, also if the workflow is deployed again and again.

use std::ops::RangeInclusive;

use anyhow::{Result, ensure};
use meson_core::units::Timestamp;
use meson_protocol::api::RunSummary;

use super::users::{Users, compile, have_ended};

const BEAT: &str = "beat";
const PERIOD_MS: u64 = 2_000;
const CLOCKS_APART_MS: u64 = 1_000;

pub(super) async fn story(users: Users) -> Result<String> {
    let is_queued = users.one_in(2);
    let version = |jitter_ms: usize| {
        // A queue is nearly full, so that a time often waits.
        let (overlap, seconds) = if is_queued {
            ("queue", "1.7")
        } else {
            ("allow", "0.8")
        };
        compile(&format!(
            "pulse = work('sleep {seconds}')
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
    for run in &runs {
        ensure!(run.owner == "ml", "{} belongs to {:?}", run.id, run.owner);
        ensure!(run.state == "succeeded", "{} has {}", run.id, run.state);
        ensure!(time(run).is_some(), "{} has no time", run.id);
    }
    check_times(&users, &runs, begin..=end, PERIOD_MS)?;
    let overlap = users.executions("pulse").into_iter();
    let mut overlap = overlap.filter(|it| is_queued && it.concurrent.len() > 1);
    if let Some(execution) = overlap.next() {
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
