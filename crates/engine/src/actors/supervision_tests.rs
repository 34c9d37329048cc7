//! Tests of crashing actors. Runs continue and no task is launched twice. If the actor of a run keeps
//! crashing, the run gets stuck. If a guardian keeps crashing, the coordinator stops.

use std::any::Any;
use std::time::Duration;

use meson_actors::ChildRef;
use meson_consensus::{ClusterId, NodeId, Options, ShardId};
use meson_core::definition::NotifyOn;
use meson_core::ids::RunId;
use meson_core::run::{Input, RunHeader};
use meson_core::units::Timestamp;
use meson_protocol::api::{DeployWorkflow, StartRun};

use super::guardian::{Guardian, PanicGuardian};
use super::messages::{EnsureActor, GetSteps, Report};
use super::run::{LoseProposal, PanicRun, RunActor};
use super::step::{PanicStep, StepActor};
use super::submit::CreateRun;
use crate::flows::{child, for_each, noop, parallel, sequence, task, workflow};
use crate::foundation::layout::ShardKey;
use crate::foundation::options::EngineOptions;
use crate::scripted::Cluster;
use crate::service::{Coverage, Submitter};
use crate::world::{World, until};

async fn actor_of(world: &World, run: &RunId) -> Option<ChildRef<RunActor>> {
    let shard = world.engine.node.shard_at(&ShardKey::run(run))?;
    let guardian = guardian_of(world, shard.id())?;
    let actor = guardian.send(EnsureActor(run.clone())).await.ok()??;
    (&*actor as &dyn Any).downcast_ref().cloned()
}

fn guardian_of(world: &World, shard: ShardId) -> Option<ChildRef<Guardian>> {
    let guardian = world.engine.node.guardian(shard)?;
    (&*guardian as &dyn Any).downcast_ref().cloned()
}

/// Waits until the run has `count` step actors, and returns them.
async fn steps_of(world: &World, run: &RunId, count: usize) -> Vec<ChildRef<StepActor>> {
    let mut found = Vec::new();
    until("step actors", async || {
        let Some(actor) = actor_of(world, run).await else {
            return false;
        };
        let Ok(supervisor) = actor.send(GetSteps).await else {
            return false;
        };
        found = supervisor
            .keys()
            .iter()
            .filter_map(|key| supervisor.child(key.as_str()))
            .collect();
        found.len() == count
    })
    .await;
    found
}

async fn running(world: &World, run: &RunId, count: usize) {
    until("running steps", async || {
        let run = world.engine.run(run).await.unwrap();
        run.live
            .iter()
            .filter(|live| live.state == "running")
            .count()
            == count
    })
    .await;
}

/// A cluster whose tasks run until the test clears `are_held`.
fn holding() -> std::sync::Arc<Cluster> {
    let cluster = Cluster::willing();
    cluster.tasks().are_held = true;
    cluster
}

#[actix::test]
async fn restarted_step_actor_adopts_its_attempt() {
    let (dir, cluster) = (tempfile::tempdir().unwrap(), holding());
    let world = World::open(dir.path(), &cluster).await;
    let run = world
        .submit("w-1", &workflow("w", for_each(2, None, task("a"))))
        .await;
    running(&world, &run, 2).await;
    for step in steps_of(&world, &run, 2).await {
        let _ = step.try_send(PanicStep);
    }
    cluster.tasks().are_held = false;
    assert_eq!(world.ended(&run).await.state, "succeeded");
    cluster.assert_launched_once_each();
    assert_eq!(cluster.tasks().launches.len(), 2);
    let text = world.engine.metrics_text();
    assert!(
        text.contains("meson_actor_restarts_total{actor=\"step\"} 2"),
        "{text}"
    );
    world.close().await;
}

#[actix::test]
async fn restarted_run_actor_loads_the_stored_state() {
    let (dir, cluster) = (tempfile::tempdir().unwrap(), holding());
    let world = World::open(dir.path(), &cluster).await;
    let flow = sequence([
        noop("a").into(),
        for_each(3, None, task("b")),
        noop("c").into(),
    ]);
    let run = world.submit("w-1", &workflow("w", flow)).await;
    running(&world, &run, 3).await;
    actor_of(&world, &run)
        .await
        .unwrap()
        .try_send(PanicRun)
        .unwrap();
    cluster.tasks().are_held = false;
    assert_eq!(world.ended(&run).await.state, "succeeded");
    cluster.assert_launched_once_each();
    assert_eq!(cluster.tasks().launches.len(), 3);
    world.close().await;
}

/// Starts a run with a step that runs and a step that waits. Returns it with its actor.
async fn endless_run(world: &World, number: usize) -> (RunId, ChildRef<RunActor>) {
    // This limit does not exist, so the step keeps waiting for it.
    let mut waits = task("b");
    waits.limits.insert("warehouse".to_owned(), 1);
    let flow = workflow("w", parallel([task("a").into(), waits.into()]));
    let run = world.submit(&format!("w-{number}"), &flow).await;
    running(world, &run, 1).await;
    let actor = actor_of(world, &run).await.unwrap();
    (run, actor)
}

/// Crashes an actor after the other tasks of this thread have had this number of turns.
async fn crash_after(turns: usize, actor: &ChildRef<RunActor>) {
    for _ in 0..turns {
        tokio::task::yield_now().await;
    }
    // The actor never replies.
    actor.send(PanicRun).await.unwrap_err();
}

#[actix::test]
async fn cancel_takes_effect_if_the_run_actor_crashes_meanwhile() {
    let (dir, cluster) = (tempfile::tempdir().unwrap(), holding());
    let world = World::open(dir.path(), &cluster).await;
    for turns in [0, 1, 2, 4, 8, 16] {
        let (run, actor) = endless_run(&world, turns).await;
        let cancel = world.engine.cancel(&run, "not needed");
        let (cancelled, ()) = tokio::join!(cancel, crash_after(turns, &actor));
        cancelled.unwrap();
        assert_eq!(world.ended(&run).await.state, "cancelled");
    }
    cluster.assert_launched_once_each();
    world.close().await;
}

/// The shard drops a proposal whose actor crashes while it waits in the queue. The caller gets no acknowledgement then,
/// and repeats it. This test repeats nothing, so it crashes actors later and later, until a cancel has reached the log.
#[actix::test]
async fn next_run_actor_carries_out_a_cancel_in_the_log() {
    let (dir, cluster) = (tempfile::tempdir().unwrap(), holding());
    let world = World::open_with(dir.path(), &cluster, 1, |_| {}).await;
    for turns in 0..1_000 {
        let (run, actor) = endless_run(&world, turns).await;
        let input = Input::Cancel {
            reason: "not needed".to_owned(),
        };
        actor.try_send(Report { input }).unwrap();
        crash_after(turns, &actor).await;
        // The shard commits in order. After this commit, the cancel is committed or dropped.
        world
            .submit(&format!("later-{turns}"), &workflow("later", noop("a")))
            .await;
        let events = world.engine.events(&run, 0, 100, Duration::ZERO).await;
        if events
            .unwrap()
            .iter()
            .any(|it| it.kind == "cancel_requested")
        {
            assert_eq!(world.ended(&run).await.state, "cancelled");
            return world.close().await;
        }
    }
    panic!("no cancel has reached the log");
}

#[actix::test]
async fn missing_run_actors_are_started_in_the_same_term() {
    let (dir, cluster) = (tempfile::tempdir().unwrap(), holding());
    let world = World::open_with(dir.path(), &cluster, 1, |_| {}).await;
    let shard = world.node.shards()[0].clone();
    let term = shard.wait_until_leader().await.unwrap();
    let mut runs = Vec::new();
    for id in ["w-1", "w-2"] {
        let flow = for_each(2, None, task("a"));
        runs.push(world.submit(id, &workflow("w", flow)).await);
    }
    for run in &runs {
        running(&world, run, 2).await;
        let actor = actor_of(&world, run).await.unwrap();
        actor.try_send(LoseProposal).unwrap();
    }
    cluster.tasks().are_held = false;
    // Reading a summary does not start an actor.
    for run in &runs {
        assert_eq!(world.ended(run).await.state, "succeeded");
    }
    cluster.assert_launched_once_each();
    assert_eq!(shard.wait_until_leader().await.unwrap(), term);
    world.close().await;
}

#[actix::test]
async fn crashed_guardian_steps_down_and_restarts() {
    let (dir, cluster) = (tempfile::tempdir().unwrap(), holding());
    let world = World::open_with(dir.path(), &cluster, 1, |_| {}).await;
    let run = world
        .submit("w-1", &workflow("w", for_each(2, None, task("a"))))
        .await;
    running(&world, &run, 2).await;
    let shard = world.node.shards()[0].clone();
    let before = shard.wait_until_leader().await.unwrap();
    guardian_of(&world, shard.id())
        .unwrap()
        .try_send(PanicGuardian)
        .unwrap();
    until("a new term", async || {
        shard.wait_until_leader().await.unwrap() > before
    })
    .await;
    cluster.tasks().are_held = false;
    assert_eq!(world.ended(&run).await.state, "succeeded");
    cluster.assert_launched_once_each();
    world.close().await;
}

#[actix::test]
async fn restarted_broker_gets_the_requests_again() {
    let (dir, cluster) = (tempfile::tempdir().unwrap(), Cluster::willing());
    cluster.tasks().panic_next = true;
    let world = World::open(dir.path(), &cluster).await;
    let run = world
        .submit("w-1", &workflow("w", for_each(3, None, task("a"))))
        .await;
    assert_eq!(world.ended(&run).await.state, "succeeded");
    cluster.assert_launched_once_each();
    world.close().await;
}

/// Crashes the run's actor until the run is stuck.
async fn make_stuck(world: &World, run: &RunId) {
    until("the run is stuck", async || {
        if let Some(actor) = actor_of(world, run).await {
            let _ = actor.send(PanicRun).await;
        }
        world.engine.summary(run).await.unwrap().state == "stuck"
    })
    .await;
}

#[actix::test]
async fn crashing_run_gets_stuck_and_others_continue() {
    let (dir, cluster) = (tempfile::tempdir().unwrap(), holding());
    let few = |options: &mut EngineOptions| options.timing.run_intensity.restarts = 2;
    let world = World::open_with(dir.path(), &cluster, 1, few).await;
    let term = world.node.shards()[0].wait_until_leader().await.unwrap();
    let parent = workflow("parent", child("sub", workflow("w", task("a"))));
    let parent = world.submit("parent-1", &parent).await;
    let other = workflow("other", for_each(3, Some(1), task("b")));
    let other = world.submit("other-1", &other).await;
    let mut found = Vec::new();
    until("a child run", async || {
        let runs = world.engine.runs(None, 9, Some("w"), None, Coverage::Whole);
        found = runs.await.unwrap().items;
        !found.is_empty()
    })
    .await;
    let run = found.remove(0).id;
    make_stuck(&world, &run).await;
    assert_eq!(
        world.node.shards()[0].wait_until_leader().await.unwrap(),
        term
    );

    // The state and the reason are visible in all views.
    let stuck = world
        .engine
        .runs(None, 9, None, Some("stuck"), Coverage::Whole);
    assert_eq!(stuck.await.unwrap().items[0].id, run);
    let view = world.engine.run(&run).await.unwrap().run;
    let reason = view.error.unwrap();
    assert!(reason.contains("a test asked this run's actor"), "{reason}");
    let explained = world.engine.explain_run(&run).await.unwrap();
    assert!(explained.summary.unwrap().contains(&reason));
    assert!(world.engine.metrics_text().contains("meson_runs_stuck 1"));
    until("the reason in the parent's step", async || {
        let live = world.engine.run(&parent).await.unwrap().live;
        live.iter().any(|live| live.message.contains("is stuck"))
    })
    .await;
    cluster.tasks().are_held = false;
    assert_eq!(world.ended(&other).await.state, "succeeded");
    world.close().await;

    // The next leader does not start its actor until the run is retried.
    let world = World::open_with(dir.path(), &cluster, 1, few).await;
    assert_eq!(world.engine.summary(&run).await.unwrap().state, "stuck");
    assert!(actor_of(&world, &run).await.is_none());
    world.engine.retry(&run, None).await.unwrap();
    assert_eq!(world.ended(&run).await.state, "succeeded");
    assert_eq!(world.ended(&parent).await.state, "succeeded");
    assert!(world.engine.metrics_text().contains("meson_runs_stuck 0"));
    cluster.assert_launched_once_each();

    // Another release tries the run again.
    cluster.tasks().are_held = true;
    let run = world.submit("w-2", &workflow("w", task("a"))).await;
    make_stuck(&world, &run).await;
    world.close().await;
    cluster.tasks().are_held = false;
    let newer = |options: &mut EngineOptions| options.release = "newer".to_owned();
    let world = World::open_with(dir.path(), &cluster, 1, newer).await;
    until("the run has succeeded", async || {
        world.engine.summary(&run).await.unwrap().state == "succeeded"
    })
    .await;
    world.close().await;
}

#[actix::test]
async fn stuck_run_is_reported_to_its_target() {
    let (dir, cluster) = (tempfile::tempdir().unwrap(), holding());
    let world = World::open_with(dir.path(), &cluster, 1, |options| {
        options.timing.run_intensity.restarts = 1;
    })
    .await;
    let mut definition = workflow("w", task("a"));
    definition.automation.notify = [("ops".to_owned(), [NotifyOn::Stuck].into())].into();
    let request = DeployWorkflow {
        code: Default::default(),
        tags: Default::default(),
        definition,
        bundle: None,
        note: String::new(),
    };
    let (engine, user) = (&world.engine, Submitter::default());
    engine.deploy(request, user.clone()).await.unwrap();
    let started = engine.start_run("w", StartRun::default(), user).await;
    make_stuck(&world, &started.unwrap().id).await;
    until("a notification", async || {
        let text = engine.metrics_text();
        text.contains("meson_notifications_sent_total 1")
    })
    .await;
    world.close().await;
}

#[actix::test]
async fn unreadable_run_gets_stuck_and_can_be_cancelled() {
    let (dir, cluster) = (tempfile::tempdir().unwrap(), holding());
    let world = World::open_with(dir.path(), &cluster, 1, |options| {
        options.timing.run_intensity.restarts = 1;
    })
    .await;
    let run: RunId = "w-1".parse().unwrap();
    let definition = workflow("w", task("a"));
    let header = RunHeader::new(
        run.clone(),
        &definition,
        "sha256:00",
        Default::default(),
        Timestamp(1),
    );
    let call = CreateRun {
        generation: None,
        is_replacement: false,
        header: Box::new(header),
        definition: bytes::Bytes::from_static(b"{}"),
    };
    let node = &world.engine.node;
    node.ask(&ShardKey::run(&run), call).await.unwrap();
    until("the run is stuck", async || {
        world.engine.summary(&run).await.unwrap().state == "stuck"
    })
    .await;
    let view = world.engine.run(&run).await.unwrap().run;
    assert!(view.error.unwrap().contains("read a definition"));
    world.engine.cancel(&run, "not needed").await.unwrap();
    world.engine.cancel(&run, "not needed").await.unwrap();
    assert_eq!(world.engine.summary(&run).await.unwrap().state, "cancelled");
    let refused = world.engine.retry(&run, None).await.unwrap_err();
    assert!(
        refused.to_string().contains("read a definition"),
        "{refused}"
    );
    world.close().await;
}

#[actix::test]
async fn too_large_change_fails_only_its_run() {
    let (dir, cluster) = (tempfile::tempdir().unwrap(), Cluster::willing());
    let mut options = Options::single(ClusterId::new("test"), NodeId::new(1), 1);
    options.limits.command_bytes = 8 << 10;
    let world = World::open_node(dir.path(), &cluster, options, |_| {}).await;
    let wide = world
        .submit("w-1", &workflow("w", for_each(1_000, None, task("a"))))
        .await;
    let small = world.submit("w-2", &workflow("w", task("a"))).await;
    assert_eq!(world.ended(&wide).await.state, "failed");
    let error = world.engine.run(&wide).await.unwrap().run.error.unwrap();
    assert!(error.contains("above the limit of 8192 bytes"), "{error}");
    assert_eq!(world.ended(&small).await.state, "succeeded");
    assert!(
        world
            .engine
            .metrics_text()
            .contains("meson_actor_crashes_total 0")
    );
    world.close().await;
}

#[actix::test]
async fn guardian_that_keeps_crashing_stops_the_node() {
    let (dir, cluster) = (tempfile::tempdir().unwrap(), holding());
    let world = World::open_with(dir.path(), &cluster, 1, |options| {
        options.timing.guardian_intensity.restarts = 2;
    })
    .await;
    let shard = world.node.shards()[0].clone();
    let mut terms = vec![shard.wait_until_leader().await.unwrap()];
    until("a failed node", async || {
        if let Some(guardian) = guardian_of(&world, shard.id()) {
            let _ = guardian.try_send(PanicGuardian);
        }
        let term = shard.wait_until_leader().await.unwrap();
        if terms.last() != Some(&term) {
            terms.push(term);
        }
        world.engine.failures().borrow().is_some()
    })
    .await;
    assert!(terms.len() >= 2, "it did not step down first: {terms:?}");
    assert!(!world.engine.health().ready);
    world.close().await;
}
