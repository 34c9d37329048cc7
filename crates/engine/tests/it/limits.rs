//! Tests of limits that steps take, and of workflows with `max_runs`.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures::StreamExt;
use meson_core::definition::{Definition, Step, UnreachablePolicy};
use meson_core::ids::RunId;
use meson_core::run::FailureClass;
use meson_core::units;
use meson_engine::{Coverage, StreamEvent, Watched};
use meson_protocol::api::LimitView;

use crate::flows::{child, for_each, parallel, sequence, task, workflow};
use crate::scripted::{Cluster, Fate, Regions};
use crate::world::{DEADLINE, World, launches, until};

fn limited(step: Step, slots: u32) -> Step {
    Step {
        limits: BTreeMap::from([("warehouse".to_owned(), slots)]),
        ..step
    }
}

async fn limit(world: &World) -> LimitView {
    let mut limits = world.engine.limits(None, 10).await.unwrap().items;
    limits.pop().unwrap_or_default()
}

#[actix::test]
async fn attempts_never_exceed_a_limit() {
    let dir = tempfile::tempdir().unwrap();
    // The first attempts of some iterations fail.
    let cluster = Cluster::new(Duration::from_millis(3), |task, _| {
        match task.attempt.0 == 1 && task.path.0.first().is_some_and(|n| n % 3 == 0) {
            true => Fate::Fail(FailureClass::Infrastructure),
            false => Fate::Succeed(BTreeMap::new()),
        }
    });
    let mut world = World::open(dir.path(), &cluster).await;
    world.engine.set_limit("warehouse", 2).await.unwrap();
    let mut runs = Vec::new();
    for n in 0..4 {
        let inner = child("sub", workflow("inner", task("deep")));
        let flow = parallel([
            for_each(6, None, limited(task("load"), 1)),
            limited(task("wide"), 2).into(),
            limited(inner, 1).into(),
        ]);
        let id = format!("w-{n}");
        runs.push(world.submit_flow(&id, flow).await);
    }
    // The steps of the last run wait for those of the others.
    world.engine.cancel(&runs[3], "").await.unwrap();
    for pause in [1, 8, 21, 40] {
        tokio::time::sleep(Duration::from_millis(pause)).await;
        world.close().await;
        world = World::open(dir.path(), &cluster).await;
    }
    assert_eq!(world.ended(&runs[3]).await.state, "cancelled");
    world.engine.retry(&runs[3], None).await.unwrap();
    for run in &runs {
        assert_eq!(world.ended(run).await.state, "succeeded");
    }
    cluster.assert_launched_once_each();
    assert!(cluster.tasks().most_alive <= 2);
    until("released slots", async || limit(&world).await.used == 0).await;
    world.close().await;
}

#[actix::test]
async fn step_waits_until_its_limit_is_created() {
    let (dir, cluster) = (tempfile::tempdir().unwrap(), Cluster::willing());
    let world = World::open(dir.path(), &cluster).await;
    let run = world.submit_flow("w-1", limited(task("load"), 1)).await;
    until("a waiting step", async || {
        !limit(&world).await.waiting.is_empty()
    })
    .await;
    let explained = world.engine.explain(&run, "load", None).await.unwrap();
    let remedy = "create it with `mesonctl limit set warehouse N`";
    assert!(explained.summary.contains(remedy), "{}", explained.summary);
    assert_eq!(limit(&world).await.slots, None);
    world.engine.set_limit("warehouse", 1).await.unwrap();
    assert_eq!(world.ended(&run).await.state, "succeeded");
    world.engine.remove_limit("warehouse").await.unwrap();
    let error = world.engine.remove_limit("warehouse").await.unwrap_err();
    assert_eq!(error.code(), "limit_not_found");
    for (name, slots) in [("a/b", 1), ("a", 1_001)] {
        let error = world.engine.set_limit(name, slots).await.unwrap_err();
        assert_eq!(error.code(), "bad_input");
    }
    world.close().await;
}

#[actix::test]
async fn explain_names_steps_that_hold_a_limit() {
    let (dir, cluster) = (tempfile::tempdir().unwrap(), Cluster::hanging());
    let world = World::open(dir.path(), &cluster).await;
    world.engine.set_limit("warehouse", 1).await.unwrap();
    let definition = workflow("w", limited(task("load"), 1));
    let first = world.submit("w-1", &definition).await;
    launches(&cluster, 1).await;
    let inner = workflow("inner", task("deep"));
    let sub = workflow("w", limited(child("sub", inner), 1));
    let mut waiting = Vec::new();
    for (id, definition, step) in [("w-2", &definition, "load"), ("w-3", &sub, "sub")] {
        let run = world.submit(id, definition).await;
        let mut explained = Default::default();
        until("a waiting step", async || {
            explained = world.engine.explain(&run, step, None).await.unwrap();
            !explained.reasons.is_empty()
        })
        .await;
        let holder = &explained.reasons[0].text;
        assert!(
            holder.starts_with("run w-1 step load holds 1 slot"),
            "{holder}"
        );
        waiting.push(run);
    }
    // Cancelled steps leave the queue.
    for run in waiting.iter().chain([&first]) {
        world.engine.cancel(run, "").await.unwrap();
        assert_eq!(world.ended(run).await.state, "cancelled");
    }
    until("an unused limit", async || {
        let limit = limit(&world).await;
        limit.used == 0 && limit.waiting.is_empty()
    })
    .await;
    assert_eq!(cluster.steps_launched().len(), 1);
    world.close().await;
}

#[actix::test]
async fn replacement_waits_for_the_unreachable_attempt() {
    let dir = tempfile::tempdir().unwrap();
    let eu = Cluster::new(Duration::ZERO, |task, _| match task.attempt.0 {
        1 => Fate::Hang,
        _ => Fate::Succeed(BTreeMap::new()),
    });
    let us = Cluster::willing();
    eu.tasks().allows_unknown_claims = true;
    let open = async || {
        let regions = vec![("eu", Arc::clone(&eu)), ("us", Arc::clone(&us))];
        World::open_with(dir.path(), &eu, 2, |options| {
            options.brokers = Some(Arc::new(Regions(regions)));
            options.default_pool = "mesos-eu".to_owned();
            options.timing.pool_failover = Duration::from_millis(50);
            options.timing.check_holders = Duration::from_millis(20);
        })
        .await
    };
    let world = open().await;
    world.engine.set_limit("warehouse", 1).await.unwrap();
    let step = Step {
        regions: vec!["eu".to_owned(), "us".to_owned()],
        unreachable: UnreachablePolicy::ReplaceAfter(units::Duration(50)),
        ..limited(task("load"), 1)
    };
    let run = world.submit_flow("w-1", step).await;
    launches(&eu, 1).await;
    eu.set_session(false);
    until("a replacement", async || {
        limit(&world).await.waiting.len() == 1
    })
    .await;
    world.close().await;

    // The first attempt has no actor now, but its process may be running.
    eu.tasks().killed.clear();
    let world = open().await;
    until("a kill request", async || !eu.tasks().killed.is_empty()).await;
    assert_eq!(limit(&world).await.used, 1);
    assert_eq!(eu.steps_launched().len() + us.steps_launched().len(), 1);
    eu.set_session(true);
    assert_eq!(world.ended(&run).await.state, "succeeded");
    eu.assert_launched_once_each();
    us.assert_launched_once_each();
    world.close().await;
}

async fn deploy(world: &World, max_runs: u32, flow: impl Into<crate::flows::Flow>) {
    let mut definition: Definition = workflow("report", flow);
    definition.automation.max_runs = Some(max_runs);
    world.deploy(&definition).await;
}

async fn state(world: &World, run: &RunId) -> String {
    world.engine.summary(run).await.unwrap().state
}

#[actix::test]
async fn queued_runs_start_in_the_order_of_submission() {
    let dir = tempfile::tempdir().unwrap();
    let is_first = AtomicBool::new(true);
    let cluster = Cluster::new(Duration::from_millis(5), move |_, _| {
        match is_first.swap(false, Ordering::Relaxed) {
            true => Fate::Hang,
            false => Fate::Succeed(BTreeMap::new()),
        }
    });
    let mut world = World::open(dir.path(), &cluster).await;
    deploy(&world, 1, sequence([task("a").into(), task("b").into()])).await;
    let first = world.start_run("report").await;
    launches(&cluster, 1).await;
    let mut runs = Vec::new();
    for count in 1..8 {
        runs.push(world.start_run("report").await);
        until("a queued run", async || {
            limit(&world).await.waiting.len() == count
        })
        .await;
    }
    world.engine.cancel(&first, "").await.unwrap();
    for pause in [0, 9] {
        tokio::time::sleep(Duration::from_millis(pause)).await;
        world.close().await;
        world = World::open(dir.path(), &cluster).await;
    }
    for run in &runs {
        assert_eq!(world.ended(run).await.state, "succeeded");
    }
    let launched = cluster
        .tasks()
        .order
        .iter()
        .skip(1)
        .map(|it| it.run.clone())
        .collect::<Vec<_>>();
    let expected = runs.iter().flat_map(|run| [run.clone(), run.clone()]);
    assert_eq!(launched, expected.collect::<Vec<_>>());
    world.close().await;
}

#[actix::test]
async fn queued_run_is_explained_and_can_be_cancelled() {
    let (dir, cluster) = (tempfile::tempdir().unwrap(), Cluster::hanging());
    let world = World::open(dir.path(), &cluster).await;
    deploy(&world, 1, task("a")).await;
    let first = world.start_run("report").await;
    launches(&cluster, 1).await;
    let second = world.start_run("report").await;
    assert_eq!(state(&world, &second).await, "queued");
    let detail = world.engine.run(&second).await.unwrap().run;
    assert_eq!((detail.state.as_str(), detail.started_at), ("queued", None));
    assert!(!detail.created_at.is_empty());
    until("the run in the queue", async || {
        !limit(&world).await.waiting.is_empty()
    })
    .await;
    let explained = world.engine.explain_run(&second).await.unwrap();
    let summary = explained.summary.unwrap();
    assert!(
        summary.contains(&format!("run {first} is active")),
        "{summary}"
    );
    let queued = world
        .engine
        .runs(None, 9, None, Some("queued"), Coverage::Whole);
    let queued = queued.await.unwrap().items.remove(0);
    assert_eq!((queued.id, queued.started_at), (second.clone(), None));
    assert_eq!(
        world.engine.retry(&second, None).await.unwrap_err().code(),
        "wrong_state"
    );
    world.engine.cancel(&second, "").await.unwrap();
    assert_eq!(world.ended(&second).await.state, "cancelled");

    // A retried run takes a slot again.
    world.engine.retry(&second, None).await.unwrap();
    until("the run in the queue", async || {
        let waiting = limit(&world).await.waiting;
        waiting.len() == 1 && waiting[0].run == second.as_str()
    })
    .await;
    assert_eq!(cluster.steps_launched().len(), 1);
    world.engine.cancel(&first, "").await.unwrap();
    launches(&cluster, 2).await;
    assert_eq!(cluster.tasks().most_alive, 1);
    // Runs of a workflow file do not count.
    let mut file = workflow("report", task("a"));
    file.automation.max_runs = Some(1);
    world.submit("report-1", &file).await;
    launches(&cluster, 3).await;
    world.close().await;
}

#[actix::test]
async fn event_stream_reports_when_a_queued_run_starts() {
    let (dir, cluster) = (tempfile::tempdir().unwrap(), Cluster::hanging());
    let world = World::open(dir.path(), &cluster).await;
    deploy(&world, 1, task("a")).await;
    let first = world.start_run("report").await;
    launches(&cluster, 1).await;
    let second = world.start_run("report").await;
    let watched = Watched {
        runs: BTreeSet::from([second.clone()]),
        ..Watched::default()
    };
    let mut events = world.engine.watch(watched, None).await.unwrap();
    world.engine.cancel(&first, "").await.unwrap();
    let started = async {
        while let Some(batch) = events.next().await {
            let is_start = |event: &StreamEvent| matches!(event, StreamEvent::Run(run) if run.state == "running");
            if batch.events.iter().any(is_start) {
                return true;
            }
        }
        false
    };
    assert_eq!(tokio::time::timeout(DEADLINE, started).await, Ok(true));
    world.close().await;
}
