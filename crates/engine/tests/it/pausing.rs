//! Tests of pauses, breakpoints and skipped steps.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use meson_core::definition::Definition;
use meson_core::ids::RunId;
use meson_core::run::FailureClass;
use meson_engine::ErrorKind;
use meson_protocol::api::SubmitRun;

use crate::flows::{child, sequence, task, workflow};
use crate::scripted::{Cluster, Fate};
use crate::world::{World, request, until};

fn abc() -> Definition {
    workflow("w", sequence(["a", "b", "c"].map(|name| task(name).into())))
}

async fn is_in(world: &World, run: &RunId, state: &str) {
    until(state, async || {
        world.engine.summary(run).await.unwrap().state == state
    })
    .await;
}

#[actix::test]
async fn paused_run_continues_after_a_restart() {
    let (dir, cluster) = (tempfile::tempdir().unwrap(), Cluster::willing());
    let world = World::open(dir.path(), &cluster).await;
    let stops = SubmitRun {
        pause_before: vec!["b".to_owned()],
        ..request("w-1", &abc())
    };
    let run = world.engine.submit(stops).await.unwrap().id;
    is_in(&world, &run, "paused").await;
    world.close().await;

    let world = World::open(dir.path(), &cluster).await;
    let engine = &world.engine;
    let pause = engine.summary(&run).await.unwrap().paused.unwrap();
    assert_eq!(pause.to_string(), "paused: breakpoint before b");
    let explained = engine.explain_run(&run).await.unwrap();
    assert_eq!(
        (explained.state.as_str(), explained.summary.as_deref()),
        (
            "paused",
            Some("the run is paused: breakpoint before b; continue with `mesonctl resume w-1`")
        )
    );
    let step = engine.explain(&run, "b", None).await.unwrap();
    assert!(
        step.summary
            .starts_with("ready to start; the run is paused"),
        "{}",
        step.summary
    );
    let refused = engine.retry(&run, None).await.unwrap_err();
    assert!(refused.remedy().contains("mesonctl resume"), "{refused}");
    assert_eq!(cluster.steps_launched(), ["a"]);

    engine.resume(&run, "ada").await.unwrap();
    assert_eq!(world.ended(&run).await.state, "succeeded");
    assert_eq!(cluster.steps_launched(), ["a", "b", "c"]);
    cluster.assert_launched_once_each();
    let refused = engine.pause(&run, "ada", "").await.unwrap_err();
    assert_eq!(refused.kind(), ErrorKind::Conflict);
    world.close().await;
}

#[actix::test]
async fn unknown_breakpoints_are_refused() {
    let (dir, cluster) = (tempfile::tempdir().unwrap(), Cluster::willing());
    let world = World::open(dir.path(), &cluster).await;
    let stops = SubmitRun {
        pause_before: vec!["publsh".to_owned()],
        ..request("w-1", &workflow("w", task("publish")))
    };
    let refused = world.engine.submit(stops).await.unwrap_err();
    assert_eq!(refused.remedy(), "did you mean publish?");
    world.close().await;
}

#[actix::test]
async fn queued_attempts_are_not_launched_during_a_pause() {
    let dir = tempfile::tempdir().unwrap();
    let room = Arc::new(AtomicBool::new(false));
    let has_room = Arc::clone(&room);
    let cluster = Cluster::with_room(
        move |_| has_room.load(Ordering::SeqCst),
        Duration::ZERO,
        |_, _| Fate::Succeed(BTreeMap::new()),
    );
    let world = World::open(dir.path(), &cluster).await;
    let inner = child("sub", workflow("inner", task("a")));
    let parent = world.submit_flow("w-1", inner).await;
    let children = async || world.runs_of("inner").await;
    until("a child run", async || !children().await.is_empty()).await;
    let run = children().await[0].id.clone();
    let is_queued = async || {
        let explained = world.engine.explain(&run, "a", None).await.unwrap();
        explained.state == "requested"
    };
    until("a request in the queue", async || is_queued().await).await;
    world.engine.pause(&run, "ada", "").await.unwrap();
    room.store(true, Ordering::SeqCst);
    // The broker places all requests again.
    cluster.set_session(false);
    cluster.set_session(true);
    until("a withdrawn attempt", async || !is_queued().await).await;
    is_in(&world, &run, "paused").await;
    is_in(&world, &parent, "running").await;
    assert!(cluster.steps_launched().is_empty());
    world.engine.resume(&run, "ada").await.unwrap();
    assert_eq!(world.ended(&parent).await.state, "succeeded");
    assert_eq!(cluster.steps_launched(), ["a"]);
    world.close().await;
}

#[actix::test]
async fn failed_run_continues_after_a_skipped_step() {
    let dir = tempfile::tempdir().unwrap();
    let cluster = Cluster::new(Duration::ZERO, |task, _| match task.step.as_str() {
        "b" => Fate::Fail(FailureClass::Step),
        _ => Fate::Succeed(BTreeMap::new()),
    });
    let world = World::open(dir.path(), &cluster).await;
    let mut b = task("b");
    b.retries = Some(0);
    let flow = sequence([task("a").into(), b.into(), task("c").into()]);
    let run = world.submit_flow("w-1", flow).await;
    assert_eq!(world.ended(&run).await.state, "failed");
    let engine = &world.engine;
    let unknown = engine.skip(&run, "bb", None, "ada").await.unwrap_err();
    assert_eq!(unknown.code(), "step_not_found");
    let refused = engine.skip(&run, "a", None, "ada").await.unwrap_err();
    assert!(refused.to_string().contains("has already succeeded"));
    engine.skip(&run, "b", None, "ada").await.unwrap();
    engine.retry(&run, None).await.unwrap();
    assert_eq!(world.ended(&run).await.state, "succeeded");
    assert_eq!(cluster.steps_launched(), ["a", "b", "c"]);
    let step = engine.explain(&run, "b", None).await.unwrap();
    assert_eq!(
        (&*step.state, &*step.summary),
        ("skipped", "skipped by ada")
    );
    world.close().await;
}
