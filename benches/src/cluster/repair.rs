//! Measures a verification and a repair with two sizes of state, and what they leave of the steps per second.

use std::hash::{BuildHasher, RandomState};
use std::time::Duration;

use anyhow::{Context, ensure};
use futures::StreamExt;
use meson_harness::cluster::{Http, Reading};
use meson_harness::load::compile_text;
use meson_protocol::api::{RunAccepted, SubmitRun};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout};

use super::rig::{ACCEPT, DEADLINE, FIRST_VERIFICATION, Rig, until};
use super::{Plan, growth};
use crate::figures::Table;
use crate::workflows::chain;

/// Each of its runs stores the parameter once.
const STATE: &str =
    r#"workflow(name = "state", params = [param("text")], flow = noop(name = "one"))"#;
const RUNS_PER_MB: u32 = 10;
/// The load: runs at the same time, and steps of each.
const CLIENTS: usize = 32;
const STEPS: u32 = 500;
const PAUSE: Duration = Duration::from_millis(500);
/// The time before and after each task.
const WINDOW: Duration = Duration::from_secs(10);
/// The node that loses its data. The clients use the others.
const NODE: u64 = 3;
const TASKS: [&str; 2] = ["verification", "repair"];

pub(crate) async fn measure(table: &mut Table, plan: &Plan) -> anyhow::Result<()> {
    let small = Box::pin(with_state(table, plan, plan.amount(100))).await?;
    let large = Box::pin(with_state(table, plan, 10 * plan.amount(100))).await?;
    for (task, (small, large)) in TASKS.into_iter().zip(small.into_iter().zip(large)) {
        table.add(
            format!("{task} with ten times the state"),
            format!("{:.1} times as long", large / small),
            "at most 12",
        );
    }
    Ok(())
}

/// Returns the seconds of each task.
async fn with_state(table: &mut Table, plan: &Plan, mb: u32) -> anyhow::Result<[f64; 2]> {
    let mut rig = Rig::start(plan, &growth::settings(3), 1).await?;
    sleep(FIRST_VERIFICATION).await;
    fill(&rig, mb).await?;
    let body = serde_json::to_vec(&SubmitRun::new(chain(STEPS)))?;
    let mut clients = JoinSet::new();
    for url in rig.urls[..2].iter().cycle().take(CLIENTS) {
        clients.spawn(client(
            rig.http.clone(),
            format!("{url}/v1/runs"),
            body.clone(),
        ));
        // Their runs must not all end at once.
        sleep(WINDOW / CLIENTS as u32).await;
    }
    let mut show = |task: &str, (seconds, during): (f64, f64), [before, after]: [f64; 2]| {
        table.add(
            format!("{task} with {mb} MB"),
            format!("{seconds:.1} s"),
            "",
        );
        let ratio = during / before;
        table.add(
            format!("{task} with {mb} MB: share of the steps per second"),
            format!("{ratio:.2} ({before:.0} before, {during:.0} during, {after:.0} after)"),
            "at least 0.7",
        );
        seconds
    };

    let before = undisturbed(&rig).await?;
    println!("verifying");
    let window = Window::open(&rig).await?;
    let verified = timeout(3 * DEADLINE, rig.cluster.mesonctl(&["cluster", "verify"])).await;
    verified.context("the verification does not end")??;
    let during = window.close(&rig).await?;
    let between = undisturbed(&rig).await?;
    let verification = show(TASKS[0], during, [before, between]);

    rig.kill(NODE).await?;
    std::fs::remove_dir_all(rig.cluster.data(NODE))?;
    let window = Window::open(&rig).await?;
    rig.restart(NODE).await?;
    let during = window.close(&rig).await?;
    let nodes = rig.view(0).await?.nodes;
    ensure!(
        nodes
            .iter()
            .all(|it| it.last_repair.is_some() == (it.id == NODE)),
        "node {NODE} must be the only repaired one: {nodes:?}"
    );
    let repair = show(TASKS[1], during, [between, undisturbed(&rig).await?]);
    clients.shutdown().await;
    rig.stop().await;
    Ok([verification, repair])
}

/// Stores finished runs with random text, and waits until the nodes have written their tables and snapshots.
async fn fill(rig: &Rig, mb: u32) -> anyhow::Result<()> {
    let random = RandomState::new();
    let words = (0..1_000_000 / RUNS_PER_MB / 16).map(|it| format!("{:016x}", random.hash_one(it)));
    let mut request = SubmitRun::new(compile_text(STATE)?);
    request
        .params
        .insert("text".to_owned(), Vec::from_iter(words).concat().into());
    let body = &serde_json::to_vec(&request)?;
    let urls = rig.urls.iter().cycle().take((mb * RUNS_PER_MB) as usize);
    let runs = urls.map(|url| async move {
        let url = format!("{url}/v1/runs");
        until("a submission", PAUSE, async || {
            let answer = rig.http.post(&url, body.clone(), ACCEPT).await?;
            ensure!(answer.status == 201, "{}", answer.text());
            Ok(())
        })
        .await
    });
    let mut runs = futures::stream::iter(runs).buffer_unordered(8);
    let (mut stored, began) = (0_u32, Instant::now());
    while let Some(result) = runs.next().await {
        result?;
        stored += 1;
        if stored.is_multiple_of(50 * RUNS_PER_MB) {
            println!(
                "stored {} of {mb} MB in {:.0?}",
                stored / RUNS_PER_MB,
                began.elapsed()
            );
        }
    }
    until("idle nodes", Duration::ZERO, async || {
        let before = rig.cpu_time();
        sleep(4 * PAUSE).await;
        let cores = rig
            .cpu_time()
            .saturating_sub(before)
            .div_duration_f64(4 * PAUSE);
        ensure!(cores < 0.4, "they use {cores:.1} cores");
        Ok(())
    })
    .await
}

/// Starts one run after the other. Deletes each when it has ended, so that the state keeps its size.
async fn client(http: Http, url: String, body: Vec<u8>) -> anyhow::Result<()> {
    loop {
        let answer = http.post(&url, body.clone(), ACCEPT).await;
        let Some(RunAccepted { id }) = answer.ok().and_then(|it| it.json()) else {
            sleep(PAUSE).await;
            continue;
        };
        let run = format!("{url}/{id}");
        loop {
            sleep(PAUSE).await;
            let deleted = http.send("DELETE".parse()?, &run, Vec::new(), ACCEPT);
            if deleted.await.is_ok_and(|it| matches!(it.status, 200 | 404)) {
                break;
            }
        }
    }
}

struct Window(Reading, Instant);

impl Window {
    async fn open(rig: &Rig) -> anyhow::Result<Self> {
        Ok(Self(rig.read().await?, Instant::now()))
    }

    /// Returns its seconds, and its steps per second.
    async fn close(self, rig: &Rig) -> anyhow::Result<(f64, f64)> {
        let since = rig.read().await?.since(&self.0);
        let seconds = self.1.elapsed().as_secs_f64();
        Ok((
            seconds,
            since.sum("meson_step_overhead_seconds_count", "") / seconds,
        ))
    }
}

async fn undisturbed(rig: &Rig) -> anyhow::Result<f64> {
    let window = Window::open(rig).await?;
    sleep(WINDOW).await;
    let (_, rate) = window.close(rig).await?;
    ensure!(rate > 0.0, "the cluster runs no steps");
    println!("{rate:.0} steps per second");
    Ok(rate)
}
