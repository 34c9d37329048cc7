//! A limit is never exceeded, and each waiter gets its turn.
//!
//! The agents count the processes, so these checks need no clock and no answer of Meson.

use std::collections::BTreeSet;

use anyhow::{Result, ensure};
use futures::future::join_all;
use meson_core::ids::RunId;
use meson_engine::Engine;
use meson_protocol::api::{RunSummary, StartRun};
use serde_json::json;

use super::users::{Users, compile, have_ended};

const QUEUE: &str = "queue";
/// More waiters than the coordinators put into the stored queue of a limit.
const MANY: u64 = 200;
const FEW: u64 = 10;
/// One of this many stories has [`MANY`] waiters.
const RARELY: u64 = 8;

fn waiters(users: &Users) -> u64 {
    if users.one_in(RARELY) { MANY } else { FEW }
}

/// Queues runs under `max_runs`, behind runs that are paused. They continue during the faults, or after them.
pub(super) async fn queue(users: Users) -> Result<String> {
    let waiters = waiters(&users);
    // With a distant leader, a turn takes nearly a second.
    let slots = users.draw(if waiters == MANY { 2 } else { 1 }..4);
    let workflow = format!(
        "turn = work('sleep 0.05')
         workflow(name = '{QUEUE}', flow = turn, max_runs = {slots})"
    );
    users.deploy("ads", compile(&workflow)?).await;
    let holders = join_all((0..slots).map(|number| {
        let request = StartRun {
            key: Some(format!("holder{number}")),
            pause_before: vec!["turn".to_owned()],
            ..StartRun::default()
        };
        users.start_with(QUEUE, request)
    }));
    let holders = holders.await;
    let are_paused = |runs: &[RunSummary]| runs.iter().all(|run| run.state == "paused");
    users.until_runs("the holders", QUEUE, are_paused).await;
    join_all((0..waiters).map(|number| users.start(QUEUE, number, json!({})))).await;
    match users.one_in(2) {
        true => users.until_faults_are_over().await,
        false => users.rest(15_000).await,
    }
    let early = users.executions("turn").into_iter().next();
    if let Some(task) = early.map(|it| it.spec.task) {
        anyhow::bail!("max_runs is exceeded: {task} has passed the paused runs");
    }
    for holder in holders {
        users.request(holder, resume).await;
    }
    let runs = users.until_runs("each turn", QUEUE, have_ended).await;
    let keys = slots + waiters;
    ensure!(
        runs.len() as u64 == keys,
        "{keys} keys have {} runs",
        runs.len()
    );
    let started = within(&users, "turn", slots)?;
    for RunSummary { id, state, .. } in runs {
        ensure!(state == "succeeded", "{id} has {state}");
        ensure!(started.contains(&format!("{id}/")), "{id} had no turn");
    }
    Ok(format!("{waiters} queued runs"))
}

async fn resume(engine: Engine, run: RunId) -> Result<(), meson_engine::EngineError> {
    match engine.summary(&run).await?.finished_at {
        Some(_) => Ok(()),
        None => engine.resume(&run, "").await,
    }
}

/// Runs loops of two owners whose steps share a limit. An attempt on an agent that is cut off is replaced, but keeps its slot.
pub(super) async fn shared(users: Users) -> Result<String> {
    let waiters = waiters(&users);
    let (slots, seconds) = match waiters {
        MANY => (users.draw(3..6), "0.3"),
        _ => (users.draw(1..4), "3"),
    };
    let definition = compile(&format!(
        "query = work('sleep {seconds}', limits = {{'warehouse': 1}}, unreachable = '1s')
         each = for_each(over = {{'part': range({0})}}, do = query, max_parallel = {0})
         workflow(name = 'queries', flow = each)",
        waiters / 2
    ))?;
    let submit = |owner| users.submit(owner, &definition, owner, json!({}));
    let runs = join_all(["ml", "ads"].map(submit)).await;
    // Until the limit exists, all steps wait.
    users.rest(5_000).await;
    within(&users, "query", 0)?;
    let set = async |engine: Engine, slots| engine.set_limit("warehouse", slots).await;
    users.request(u32::try_from(slots)?, set).await;
    for run in &runs {
        users.succeeded(run).await?;
    }
    let started = within(&users, "query", slots)?.len() as u64;
    ensure!(
        started == waiters,
        "{started} of {waiters} steps had a turn"
    );
    let is_free = async || {
        let list = async |engine: Engine, ()| engine.limits(None, 100).await;
        let limits = users.request((), list).await.0.items;
        let limit = limits.into_iter().find(|it| it.name == "warehouse")?;
        (limit.used == 0 && limit.waiting.is_empty()).then_some(())
    };
    users.until("the release of all slots", is_free).await;
    Ok(format!("{waiters} steps under a limit"))
}

/// Checks that a step never had more processes than slots. Returns `RUN/ITERATION` of those that were started.
fn within(users: &Users, step: &str, slots: u64) -> Result<BTreeSet<String>> {
    let mut started = BTreeSet::new();
    for execution in users.executions(step) {
        let tasks = execution.concurrent.iter().map(ToString::to_string);
        let tasks: Vec<String> = tasks.collect();
        ensure!(
            tasks.len() as u64 <= slots,
            "the limit of {slots} is exceeded by {tasks:?}"
        );
        let task = execution.spec.task;
        started.insert(format!("{}/{}", task.run, task.path));
    }
    Ok(started)
}
