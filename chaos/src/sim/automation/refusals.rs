//! Each scheduled time and each event has a run, while a secret of its workflow comes and goes. A refused one notifies, and
//! succeeds after a retry.

use std::collections::BTreeSet;

use anyhow::{Result, ensure};
use meson_core::{ids::RunId, owner::Owner};
use meson_engine::{Engine, EngineError};
use meson_protocol::api::RunSummary;

use super::{
    schedules::{check_times, time},
    users::{Users, compile, have_ended},
};

pub(super) const WORKFLOW: &str = "guarded";
const SECRET: &str = "guard";
const PERIOD_MS: u64 = 3_000;

async fn set_secret(engine: &Engine, exists: bool) -> Result<(), EngineError> {
    if exists {
        let value = String::from("made-up-word").into();
        return engine
            .set_secret(SECRET, &value, &Owner::default(), "")
            .await;
    }
    match engine.remove_secret(SECRET).await {
        Err(EngineError::SecretNotFound { .. }) => Ok(()),
        removed => removed,
    }
}

pub(super) async fn story(users: Users) -> Result<String> {
    let change = async |engine: Engine, exists: bool| set_secret(&engine, exists).await;
    users.request(true, change).await;
    let definition = compile(&format!(
        "unlock = work('true', env = {{'WORD': secret('{SECRET}')}})
         times = every('{PERIOD_MS}ms', overlap = 'allow', catchup = '1d')
         events = [on_signal('{WORKFLOW}')]
         notify = {{'chat': ['failed']}}
         workflow(name = '{WORKFLOW}', flow = unlock, schedule = times, triggers = events, notify = notify)"
    ))?;
    users.deploy("ml", definition).await;
    let (begin, mut signals) = (users.now(), Vec::new());
    while users.go_on(signals.len()) {
        users.request(signals.len() % 2 == 1, change).await;
        signals.push(
            users
                .signal("ml", WORKFLOW, &format!("w{}", signals.len()))
                .await,
        );
        users.rest(6_000).await;
    }
    let end = users.now();

    let of_signal = |run: &RunSummary, signal: &str| {
        run.tags.get("cause").is_some_and(|it| it.ends_with(signal))
    };
    let has_caught_up = |runs: &[RunSummary]| {
        let has_run = |signal: &String| runs.iter().any(|it| of_signal(it, signal));
        runs.iter().filter_map(time).any(|it| it > end) && signals.iter().all(has_run)
    };
    users
        .until_runs("the last time and all events", WORKFLOW, has_caught_up)
        .await;
    users.set_paused(WORKFLOW, true).await;
    let runs = users.until_runs("the end", WORKFLOW, have_ended).await;
    check_times(&users, &runs, begin..=end, PERIOD_MS)?;
    for signal in &signals {
        let count = runs.iter().filter(|it| of_signal(it, signal)).count();
        ensure!(count == 1, "the signal {signal} has {count} runs");
    }

    let refused = Vec::from_iter(
        runs.iter()
            .filter(|it| it.state != "succeeded")
            .map(|it| &it.id),
    );
    for run in &refused {
        let error = users.ended(run, "failed").await?.error.unwrap_or_default();
        ensure!(error.contains(SECRET), "{run} has failed with {error:?}");
    }
    let are_reported = async || {
        let nodes = users.shared.client.directory.lock();
        let reported = BTreeSet::from_iter(
            nodes
                .notifications
                .iter()
                .filter_map(|(_, it)| Some(it.data.run.as_ref()?.to_string())),
        );
        refused
            .iter()
            .all(|it| reported.contains(it.as_str()))
            .then_some(())
    };
    users.until("the notifications", are_reported).await;
    let retry = async |engine: Engine, run: RunId| {
        // A late request may have removed it again.
        set_secret(&engine, true).await?;
        match engine.summary(&run).await?.retries {
            0 => engine.retry(&run, None).await,
            _ => Ok(()),
        }
    };
    for run in &refused {
        users.request((*run).clone(), retry).await;
    }
    for run in &refused {
        users.succeeded(run).await?;
    }
    Ok(format!("{} refused starts", refused.len()))
}
