//! Each time of a schedule has one run, which calls a workflow that calls another one. No fault refuses any of them.

use anyhow::{Result, ensure};
use meson_protocol::api::RunSummary;

use super::{
    schedules::{check_times, time},
    users::{Users, compile_files, have_ended},
};

const CALLER: &str = "caller";
const PERIOD_MS: u64 = 3_000;

pub(super) async fn story(users: Users) -> Result<String> {
    let caller = format!(
        "middle = run_workflow('middle.star', retries = 0)
         times = every('{PERIOD_MS}ms', overlap = 'allow', catchup = '1d')
         workflow(name = '{CALLER}', flow = middle, schedule = times)"
    );
    let middle = "callee = run_workflow('callee.star', retries = 0)
                  workflow(name = 'middle', flow = callee)";
    let callee = "called = work('sleep 0.3')
                  workflow(name = 'callee', flow = called)";
    let files = [
        ("caller.star", caller.as_str()),
        ("middle.star", middle),
        ("callee.star", callee),
    ];
    users.deploy("ml", compile_files(&files)?).await;
    let begin = users.now();
    users.until_faults_are_over().await;
    let end = users.now();
    let has_caught_up = |runs: &[RunSummary]| runs.iter().filter_map(time).any(|it| it > end);
    users
        .until_runs("the last time", CALLER, has_caught_up)
        .await;
    users.set_paused(CALLER, true).await;
    let runs = users.until_runs("the end", CALLER, have_ended).await;
    check_times(&users, &runs, begin..=end, PERIOD_MS)?;
    for run in &runs {
        users.succeeded(&run.id).await?;
    }
    // A run that was decided before the pause may have started since.
    let callees = users.runs("callee").await.len();
    ensure!(
        callees >= runs.len(),
        "{} runs have {callees} callees",
        runs.len()
    );
    Ok(format!("{} calling runs", runs.len()))
}
