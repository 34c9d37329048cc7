//! Tests of the limit for new runs.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::SeqCst};

use meson_consensus::{ClusterId, NodeId, Options};
use meson_core::schedule::{Overlap, Schedule, Times};
use meson_core::units::Timestamp;

use crate::flows::{child, for_each, noop, task, workflow};
use crate::scripted::Cluster;
use crate::world::{World, launches, request, until};

async fn until_metric(world: &World, line: &str) {
    let has_line = async || world.engine.metrics_text().lines().any(|it| it == line);
    until(line, has_line).await;
}

fn reports_overload(world: &World) -> bool {
    let problems = world.engine.health().problems;
    problems.iter().any(|it| it.contains("refuses new runs"))
}

#[actix::test]
async fn overload_refuses_only_new_runs_of_its_owner() {
    let (dir, cluster) = (tempfile::tempdir().unwrap(), Cluster::hanging());
    let world = World::open_with(dir.path(), &cluster, 1, |it| it.limits.max_load = 2).await;
    let mut small = workflow("small", noop("a"));
    let ended = world.submit("small-1", &small).await;
    world.ended(&ended).await;
    until_metric(&world, "meson_load 0").await;
    // Its child runs start above the limit.
    let call = child("call", workflow("inner", task("a")));
    let wide = workflow("wide", for_each(3, None, call));
    let run = world.submit("wide-1", &wide).await;
    launches(&cluster, 3).await;
    assert!(reports_overload(&world));

    let refused = world.engine.submit(request("small-2", &small)).await;
    assert_eq!(refused.unwrap_err().code(), "overloaded");
    let stored = world.engine.summary(&"small-2".parse().unwrap()).await;
    assert_eq!(stored.unwrap_err().code(), "run_not_found");
    let retried = world.engine.retry(&ended, Some("a")).await;
    assert_eq!(retried.unwrap_err().code(), "overloaded");
    // The engine has not repeated them.
    until_metric(&world, "meson_runs_refused_total 2").await;
    assert_eq!(world.submit("wide-1", &wide).await, run);
    small.owner = "ads".into();
    let other = world.submit("small-3", &small).await;
    assert_eq!(world.ended(&other).await.state, "succeeded");

    world.engine.cancel(&run, "").await.unwrap();
    until_metric(&world, "meson_load 0").await;
    assert!(!reports_overload(&world));
    world.engine.retry(&ended, Some("a")).await.unwrap();
    world.close().await;
}

#[actix::test]
async fn cluster_status_names_a_disk_below_its_reserve() {
    let (dir, cluster) = (tempfile::tempdir().unwrap(), Cluster::hanging());
    let mut options = Options::single(ClusterId::new("test"), NodeId::new(1), 1);
    options.limits.disk_reserve_bytes = Some(1 << 60);
    let world = World::open_node(dir.path(), &cluster, options, |_| {}).await;
    let is_named = async || {
        let text = world.engine.cluster().problems.concat();
        text.contains("its reserve on node 1") && text.contains("new runs are refused")
    };
    until("the problem", is_named).await;
    world.close().await;
}

#[actix::test]
async fn refused_run_of_a_schedule_starts_later() {
    let (dir, cluster) = (tempfile::tempdir().unwrap(), Cluster::hanging());
    // Shortly before a full hour.
    let time = Arc::new(AtomicU64::new(1_795_449_599_900));
    let clock = Arc::clone(&time);
    let world = World::open_with(dir.path(), &cluster, 1, |options| {
        options.limits.max_load = 1;
        options.clock = Arc::new(move || Timestamp(clock.load(SeqCst)));
    })
    .await;
    let run = world.submit_flow("w-1", task("a")).await;
    launches(&cluster, 1).await;
    let mut hourly = workflow("hourly", noop("a"));
    hourly.automation.schedule = Some(Schedule {
        times: Times::Cron {
            line: "0 * * * *".to_owned(),
            timezone: "Europe/Berlin".to_owned(),
        },
        overlap: Overlap::Allow,
        catchup: None,
        jitter: None,
    });
    world.deploy(&hourly).await;
    time.fetch_add(1_000, SeqCst);
    until_metric(&world, "meson_runs_refused_total 1").await;
    assert!(world.runs_of("hourly").await.is_empty());
    let problem = async || world.engine.workflow("hourly").await.unwrap().problem;
    until("the cause", async || problem().await.is_some()).await;
    assert!(problem().await.unwrap().contains("node 1 has"));

    world.engine.cancel(&run, "").await.unwrap();
    until_metric(&world, "meson_load 0").await;
    time.fetch_add(60_000, SeqCst);
    // Any request makes the driver read the clock.
    world.deploy(&workflow("other", noop("a"))).await;
    until("the run", async || world.runs_of("hourly").await.len() == 1).await;
    until("no problem", async || problem().await.is_none()).await;
    world.close().await;
}

#[actix::test]
async fn run_that_replaces_another_one_is_not_refused() {
    let (dir, cluster) = (tempfile::tempdir().unwrap(), Cluster::hanging());
    // Shortly before a full minute.
    let time = Arc::new(AtomicU64::new(1_795_449_599_900));
    let clock = Arc::clone(&time);
    let world = World::open_with(dir.path(), &cluster, 1, |options| {
        options.limits.max_load = 3;
        options.clock = Arc::new(move || Timestamp(clock.load(SeqCst)));
    })
    .await;
    let mut often = workflow("often", task("a"));
    often.automation.schedule = Some(Schedule {
        times: Times::Cron {
            line: "* * * * *".to_owned(),
            timezone: "Europe/Berlin".to_owned(),
        },
        overlap: Overlap::Cancel,
        catchup: None,
        jitter: None,
    });
    world.deploy(&often).await;
    time.fetch_add(1_000, SeqCst);
    launches(&cluster, 1).await;
    // This run alone reaches the limit.
    world.submit_flow("w-1", for_each(2, None, task("a"))).await;
    until_metric(&world, "meson_load 5").await;
    time.fetch_add(60_000, SeqCst);
    world.deploy(&workflow("other", noop("a"))).await;
    until("the run", async || world.runs_of("often").await.len() == 2).await;
    world.close().await;
}
