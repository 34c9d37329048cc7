//! Checks that a regional run does not wait for another region, and that its artifacts follow.
//!
//! Nodes 1 and 2 are the region. Node 3 leads the first shard, and no call reaches that leader while the runs work.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use meson_core::{
    ids::{RunId, TaskId},
    owner::Owner,
};
use meson_engine::{Coverage, Engine, EngineError};
use meson_harness::load::compile_text;
use meson_protocol::{api::SubmitRun, token::Secret};
use tokio::time::sleep;

use super::{
    client::{Client, FOUNDERS},
    node::Request,
    steps::{PASSWORD, digest},
    world::World,
};

const FLOW: &str = "\
SMALL = {'cpus': 0.1, 'mem': '64m'}
prepare = command(run = 'sleep 1', outputs = ['by'], cache = True, env = {'KEY': secret('key')}, resources = SMALL)
fit = command(run = 'true', produces = artifact('model', id = 'one'), resources = auto(cpus = 0.1, mem = '64m', max_mem = '1g'))
report = command(run = 'true', cache = True, produces = artifact('page'), resources = SMALL)
workflow(name = 'alone', flow = prepare >> fit >> report)";
/// The last character selects the regional group. The second run reuses all results.
const RUNS: [&str; 2] = ["alone-1", "alone-3"];
const CODE: &str = "the code of a regional run";
/// The calls that a run could give up on. If it waits for any other one, it does not end.
const CALLS_OF_RUNS: [&str; 9] = [
    "Artifact",
    "Bundle",
    "FindResult",
    "HasBundle",
    "NewestSignal",
    "Profiles",
    "PutResult",
    "ReadSealed",
    "Secrets",
];
const POLL: Duration = Duration::from_millis(100);

/// Needs a cluster without faults.
pub(super) fn check(world: &mut World) -> Result<()> {
    (1..FOUNDERS).for_each(|node| world.drain(node, true));
    world
        .play(prepare)
        .context("cannot prepare the regional runs")?;
    world.note("no call reaches the leader of the first shard");
    world.directory.lock().far_calls = Some(Vec::new());
    let ended = world.play(run_twice);
    let mut calls = world.directory.lock().far_calls.take().unwrap_or_default();
    calls.retain(|it| CALLS_OF_RUNS.contains(&it.as_str()));
    let count = calls.len();
    calls.sort();
    calls.dedup();
    ensure!(
        count == 0,
        "a regional run has made {count} calls that wait for another region: {calls:?}"
    );
    ended.context("a regional run does not work without the other region")?;
    // The next leader must find the records.
    let restarts = (1..FOUNDERS).map(|node| (node, Request::Restart));
    world.directory.lock().requests.extend(restarts);
    world
        .play(find_artifacts)
        .context("the artifacts of a regional run are not listed")
}

/// Sends a request to a node of the region.
async fn ask<T, F>(client: &Client, request: impl FnOnce(Engine) -> F + Send + 'static) -> Result<T>
where
    T: Send + 'static,
    F: Future<Output = Result<T, EngineError>> + Send + 'static,
{
    let answer = client.ask(1, request).await;
    Ok(answer.context("node 1 does not answer")??)
}

async fn prepare(client: Client) -> Result<()> {
    let is_far =
        |engine: Engine| async move { engine.cluster().shards[0].leader == Some(FOUNDERS) };
    client.insist(is_far).await;
    let store = |engine: Engine| async move {
        let (value, owner) = (Secret::from(PASSWORD), Owner::default());
        engine.set_secret("key", &value, &owner, "").await?;
        engine.put_bundle(&digest(CODE), Bytes::from(CODE)).await
    };
    ask(&client, store).await?;
    // The replicas in the region apply both.
    sleep(10 * POLL).await;
    Ok(())
}

async fn run_twice(client: Client) -> Result<()> {
    for (run, expected) in RUNS.into_iter().zip(["succeeded", "memoized"]) {
        let id: RunId = run.parse().ok().context("invalid run id")?;
        let request = SubmitRun {
            id: Some(id.clone()),
            bundle: Some(digest(CODE)),
            ..SubmitRun::new(compile_text(FLOW)?)
        };
        let submit = |engine: Engine| async move { engine.submit(request).await };
        ask(&client, submit).await?;
        if run == RUNS[0] {
            act_as_executor(&client, format!("{run}.prepare.1")).await?;
        }
        let view = loop {
            let id = id.clone();
            let read = |engine: Engine| async move {
                let has_ended = engine.summary(&id).await?.state == "succeeded";
                engine.run(&id).await.map(|it| has_ended.then_some(it.run))
            };
            match ask(&client, read).await? {
                Some(view) => break view,
                None => sleep(POLL).await,
            }
        };
        let states = Vec::from_iter(view.steps.iter().map(|it| it.state.as_str()));
        ensure!(states == [expected; 3], "the steps of {run} are {states:?}");
    }
    Ok(())
}

/// Reads the bundle and the secrets of an attempt. The simulated executors do not.
async fn act_as_executor(client: &Client, task: String) -> Result<()> {
    let task: TaskId = task.parse().ok().context("invalid task id")?;
    loop {
        let task = task.clone();
        let read = |engine: Engine| async move {
            engine.bundle(&digest(CODE)).await?;
            engine.task_secrets(&task).await
        };
        if ask(client, read).await?.is_some() {
            return Ok(());
        }
        sleep(POLL).await;
    }
}

async fn find_artifacts(client: Client) -> Result<()> {
    let has_both = |engine: Engine| async move {
        let page = engine.artifacts(None, None, 10, Coverage::Whole).await;
        page.is_ok_and(|page| {
            let own = page.items.iter().filter(|it| it.digest == digest(RUNS[0]));
            own.map(|it| it.name.as_str()).eq(["model", "page"])
        })
    };
    client.insist(has_both).await;
    Ok(())
}
