//! Tests of user requests: submit, cancel, retry, explain, bundles, and invalid requests.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::Bytes;
use meson_core::ids::TaskId;
use meson_core::run::FailureClass;
use meson_engine::Coverage;
use meson_engine::ErrorKind;
use meson_engine::machine::digest_of;

use crate::flows::{child, for_each, noop, sequence, task, workflow};
use crate::scripted::{Cluster, Fate};
use crate::world::{DEADLINE, World, launches, request, until};

#[actix::test]
async fn repeated_submission_creates_one_run() {
    let dir = tempfile::tempdir().unwrap();
    let world = World::open(dir.path(), &Cluster::hanging()).await;
    let definition = workflow("w", task("a"));
    let first = world
        .engine
        .submit(request("w-1", &definition))
        .await
        .unwrap();
    let again = world
        .engine
        .submit(request("w-1", &definition))
        .await
        .unwrap();
    assert_eq!(first, again);
    assert_eq!(
        world
            .engine
            .runs(None, 10, None, None, Coverage::Whole)
            .await
            .unwrap()
            .items
            .len(),
        1
    );
    let other = request("w-1", &workflow("w", task("b")));
    let refused = world.engine.submit(other).await.unwrap_err();
    assert_eq!(
        (refused.code(), refused.kind()),
        ("run_exists", ErrorKind::Conflict)
    );
    let mut unnamed = request("w-1", &definition);
    unnamed.id = None;
    let chosen = world.engine.submit(unnamed).await.unwrap().id;
    assert!(
        chosen.as_str().starts_with("w-") && chosen != first.id,
        "{chosen}"
    );
    world.close().await;
}

#[actix::test]
async fn invalid_requests_get_specific_errors() {
    let dir = tempfile::tempdir().unwrap();
    let world = World::open(dir.path(), &Cluster::hanging()).await;
    let engine = &world.engine;
    let unknown = "unknown-1".parse().unwrap();
    assert_eq!(
        engine.run(&unknown).await.unwrap_err().code(),
        "run_not_found"
    );
    assert_eq!(
        engine.cancel(&unknown, "").await.unwrap_err().code(),
        "run_not_found"
    );

    let mut broken = workflow("w", task("a"));
    broken.nodes[0].parent = Some(meson_core::ids::NodeId(7));
    assert_eq!(
        engine
            .submit(request("w-1", &broken))
            .await
            .unwrap_err()
            .code(),
        "workflow_rejected"
    );
    let mut extra = request("w-1", &workflow("w", task("a")));
    extra.params = BTreeMap::from([("cohort".to_owned(), 1.into())]);
    assert_eq!(
        engine.submit(extra).await.unwrap_err().code(),
        "workflow_rejected"
    );
    let mut bundled = request("w-1", &workflow("w", task("a")));
    bundled.bundle = Some(digest_of(b"never uploaded"));
    assert_eq!(
        engine.submit(bundled).await.unwrap_err().code(),
        "bundle_not_found"
    );
    assert!(
        engine
            .runs(None, 10, None, None, Coverage::Whole)
            .await
            .unwrap()
            .items
            .is_empty(),
        "a rejected run was stored"
    );

    let run = world.submit_flow("w-1", task("train_all")).await;
    let error = engine.explain(&run, "train_al", None).await.unwrap_err();
    assert_eq!(
        (error.code(), error.remedy().as_str()),
        ("step_not_found", "did you mean train_all?")
    );
    let error = engine
        .explain(&run, "train_all", Some("3"))
        .await
        .unwrap_err();
    assert_eq!(error.code(), "iteration_not_found");
    assert_eq!(
        engine
            .explain(&run, "train_all", Some("x"))
            .await
            .unwrap_err()
            .code(),
        "bad_input"
    );
    assert_eq!(
        engine.retry(&run, None).await.unwrap_err().code(),
        "wrong_state"
    );
    assert_eq!(
        engine
            .runs(Some("x"), 10, None, None, Coverage::Whole)
            .await
            .unwrap_err()
            .code(),
        "bad_input"
    );
    world.close().await;
}

#[actix::test]
async fn last_node_is_not_removed_and_continues() {
    let (dir, cluster) = (tempfile::tempdir().unwrap(), Cluster::willing());
    let world = World::open(dir.path(), &cluster).await;
    let node = world.node.node_id();
    world.node.shards()[0].wait_until_leader().await.unwrap();
    world.engine.transfer(0, node).await.unwrap();
    let refused = world.engine.remove(node).await.unwrap_err();
    assert!(refused.to_string().contains("last voter"), "{refused}");
    assert_eq!(world.engine.cluster().nodes[0].state, "up");
    let run = world.submit_flow("w-1", task("a")).await;
    assert_eq!(world.ended(&run).await.state, "succeeded");
    world.close().await;
}

#[actix::test]
async fn cancelled_run_kills_its_tasks_and_starts_no_others() {
    let dir = tempfile::tempdir().unwrap();
    let cluster = Cluster::hanging();
    let world = World::open(dir.path(), &cluster).await;
    let inner = child("sub", workflow("inner", task("deep")));
    let flow = sequence([
        crate::flows::parallel([for_each(3, None, task("a")), inner.into()]),
        task("never").into(),
    ]);
    let run = world.submit_flow("w-1", flow).await;
    launches(&cluster, 4).await;
    world.engine.cancel(&run, "not needed").await.unwrap();
    assert_eq!(world.ended(&run).await.state, "cancelled");
    world.engine.cancel(&run, "again").await.unwrap();
    until("four killed tasks", async || {
        cluster.tasks().killed.len() == 4
    })
    .await;
    assert_eq!(cluster.steps_launched().len(), 4);
    let inner = world.runs_of("inner").await;
    assert_eq!(world.ended(&inner[0].id).await.state, "cancelled");
    until("no actors", async || {
        let text = world.engine.metrics_text();
        text.contains("meson_active_steps 0") && text.contains("meson_active_runs 0")
    })
    .await;
    world.close().await;
}

#[actix::test]
async fn cancelled_child_run_fails_its_step() {
    let dir = tempfile::tempdir().unwrap();
    let cluster = Cluster::hanging();
    let world = World::open(dir.path(), &cluster).await;
    let sub = child("sub", workflow("inner", task("deep")));
    let run = world.submit_flow("w-1", sub).await;
    launches(&cluster, 1).await;
    let inner = async || world.runs_of("inner").await;
    let child = inner().await[0].id.clone();
    world.engine.cancel(&child, "wrong month").await.unwrap();
    assert_eq!(world.ended(&run).await.state, "failed");
    let error = world.engine.run(&run).await.unwrap().run.error.unwrap();
    assert!(error.contains("was cancelled: wrong month"), "{error}");
    assert_eq!(inner().await.len(), 1);
    world.close().await;
}

#[actix::test]
async fn run_with_more_attempts_than_actors_ends() {
    let dir = tempfile::tempdir().unwrap();
    let broken = Arc::new(AtomicBool::new(false));
    let hangs = Arc::clone(&broken);
    let cluster = Cluster::new(Duration::ZERO, move |_, _| {
        if hangs.load(Ordering::Relaxed) {
            return Fate::Hang;
        }
        Fate::Succeed(BTreeMap::new())
    });
    let world = World::open_with(dir.path(), &cluster, 1, |options| {
        options.limits.run_attempts = 2;
    })
    .await;
    let definition = workflow("w", for_each(9, None, task("a")));
    let run = world.submit("w-1", &definition).await;
    assert_eq!(world.ended(&run).await.state, "succeeded");
    broken.store(true, Ordering::Relaxed);
    let run = world.submit("w-2", &definition).await;
    launches(&cluster, 11).await;
    world.engine.cancel(&run, "").await.unwrap();
    assert_eq!(world.ended(&run).await.state, "cancelled");
    assert_eq!(cluster.steps_launched().len(), 11);
    world.close().await;
}

#[actix::test]
async fn large_loop_waits_without_starting_all_iterations() {
    let dir = tempfile::tempdir().unwrap();
    let has_place = |task: &TaskId| task.step != "big";
    let cluster = Cluster::with_room(has_place, Duration::ZERO, |_, _| Fate::Hang);
    let world = World::open_with(dir.path(), &cluster, 1, |options| {
        let limits = &mut options.limits.backlog;
        (limits.ordinary, limits.requests, limits.starts) = (10, 2, 4);
    })
    .await;
    let run = world
        .submit_flow("w-1", for_each(100, None, task("big")))
        .await;
    until("a requested step", async || {
        world.engine.explain(&run, "big", None).await.unwrap().state == "requested"
    })
    .await;
    for iteration in ["3", "99"] {
        let found = world.engine.explain(&run, "big", Some(iteration)).await;
        let found = found.unwrap();
        assert!(found.summary.contains("behind other"), "{}", found.summary);
        let counts = found.iterations.unwrap();
        assert_eq!((counts.begun, counts.waiting), (4, 100));
    }
    world
        .submit_flow("w-2", for_each(20, None, task("small")))
        .await;
    launches(&cluster, 20).await;
    world.engine.cancel(&run, "").await.unwrap();
    assert_eq!(world.ended(&run).await.state, "cancelled");
    world.close().await;
}

#[actix::test]
async fn retry_repeats_only_the_failed_steps() {
    let dir = tempfile::tempdir().unwrap();
    let broken = Arc::new(AtomicBool::new(true));
    let still = Arc::clone(&broken);
    let cluster = Cluster::new(Duration::ZERO, move |task, _| {
        if task.step == "b" && still.load(Ordering::SeqCst) {
            Fate::Fail(FailureClass::Step)
        } else {
            Fate::Succeed(BTreeMap::new())
        }
    });
    let world = World::open(dir.path(), &cluster).await;
    let mut b = task("b");
    b.retries = Some(0);
    let flow = sequence([task("a").into(), b.into(), noop("c").into()]);
    let run = world.submit_flow("w-1", flow).await;
    assert_eq!(world.ended(&run).await.state, "failed");
    broken.store(false, Ordering::SeqCst);
    world.engine.retry(&run, None).await.unwrap();
    assert_eq!(world.ended(&run).await.state, "succeeded");
    assert_eq!(cluster.steps_launched(), ["a", "b", "b"]);
    cluster.assert_launched_once_each();
    let error = world.engine.retry(&run, None).await.unwrap_err();
    assert_eq!(error.kind(), ErrorKind::Conflict, "no step failed");
    world.engine.retry(&run, Some("b")).await.unwrap();
    assert_eq!(world.ended(&run).await.state, "succeeded");
    assert_eq!(cluster.steps_launched(), ["a", "b", "b", "b"]);
    world.close().await;
}

#[actix::test]
async fn explain_names_the_reason_of_waiting_steps() {
    let dir = tempfile::tempdir().unwrap();
    let has_place = |task: &TaskId| task.step != "big";
    let cluster = Cluster::with_room(has_place, Duration::ZERO, |_, _| Fate::Hang);
    let world = World::open(dir.path(), &cluster).await;
    let flow = crate::flows::parallel([
        sequence([task("big").into(), task("after").into()]),
        for_each(5, Some(2), task("many")),
    ]);
    let run = world.submit_flow("w-1", flow).await;
    launches(&cluster, 2).await;
    until("a requested step", async || {
        world.engine.explain(&run, "big", None).await.unwrap().state == "requested"
    })
    .await;
    let big = world.engine.explain(&run, "big", None).await.unwrap();
    assert_eq!(big.reasons[0].text, "mem: needs 64g, at most 8g free");
    assert_eq!(big.would_fit, ["mem = 8g"]);
    assert!(big.summary.contains("64g"), "{}", big.summary);
    let after = world.engine.explain(&run, "after", None).await.unwrap();
    assert_eq!(
        (after.state.as_str(), after.summary.as_str()),
        ("waiting", "waiting for big (requested)")
    );
    let many = world.engine.explain(&run, "many", Some("4")).await.unwrap();
    assert!(
        many.summary.contains("max_parallel is 2"),
        "{}",
        many.summary
    );
    let many = world.engine.explain(&run, "many", None).await.unwrap();
    assert!(
        many.summary.starts_with("iteration 0: "),
        "{}",
        many.summary
    );
    world.close().await;
}

#[actix::test]
async fn bundle_is_stored_in_pieces_and_read_completely() {
    let dir = tempfile::tempdir().unwrap();
    let cluster = Cluster::hanging();
    let world = World::open(dir.path(), &cluster).await;
    let bytes: Bytes = (0..1_500_000u32)
        .map(|n| (n % 251) as u8)
        .collect::<Vec<u8>>()
        .into();
    let digest = digest_of(&bytes);
    let engine = &world.engine;
    assert_eq!(
        engine.bundle(&digest).await.unwrap_err().code(),
        "bundle_not_found"
    );
    let wrong = engine
        .put_bundle(&digest_of(b"other"), bytes.clone())
        .await
        .unwrap_err();
    assert_eq!(wrong.code(), "digest_mismatch");
    let large = Bytes::from(vec![0; (16 << 20) + 1]);
    let refused = engine
        .put_bundle(&digest_of(&large), large)
        .await
        .unwrap_err();
    assert_eq!(refused.kind(), ErrorKind::TooLarge);
    engine.put_bundle(&digest, bytes.clone()).await.unwrap();
    engine.put_bundle(&digest, bytes.clone()).await.unwrap();
    let empty = digest_of(b"");
    engine.put_bundle(&empty, Bytes::new()).await.unwrap();
    assert!(engine.bundle(&empty).await.unwrap().is_empty());
    world.close().await;

    let world = World::open(dir.path(), &cluster).await;
    assert_eq!(world.engine.bundle(&digest).await.unwrap(), bytes);
    let mut bundled = request("w-1", &workflow("w", task("a")));
    bundled.bundle = Some(digest);
    world.engine.submit(bundled).await.unwrap();
    world.close().await;
}

#[actix::test]
async fn ended_attempt_may_append_to_its_log_for_two_hours() {
    use std::sync::atomic::{AtomicU64, Ordering};

    let dir = tempfile::tempdir().unwrap();
    let cluster = Cluster::new(Duration::ZERO, |_, _| Fate::Succeed([].into()));
    let minutes = Arc::new(AtomicU64::new(1));
    let clock = Arc::clone(&minutes);
    let now = move || meson_core::units::Timestamp(clock.load(Ordering::SeqCst) * 60_000);
    let world = World::open_with(dir.path(), &cluster, 2, |it| it.clock = Arc::new(now)).await;
    let run = world.submit_flow("w-1", task("a")).await;
    world.ended(&run).await;
    let (engine, task) = (&world.engine, "w-1.a.1".parse().unwrap());
    for (minute, may_append) in [(100, true), (122, false)] {
        minutes.store(minute, Ordering::SeqCst);
        assert_eq!(engine.attempt(&task).await.unwrap(), None);
        let access = engine.attempt_for_log(&task).await.unwrap();
        assert_eq!(access.is_some(), may_append, "{minute}");
    }
    world.close().await;
}

#[actix::test]
async fn task_token_is_valid_for_its_attempt_only() {
    let dir = tempfile::tempdir().unwrap();
    let seen = Arc::new(std::sync::Mutex::new(None));
    let keep = Arc::clone(&seen);
    let cluster = Cluster::new(Duration::ZERO, move |task, payload| {
        *keep.lock().unwrap() = Some((task.clone(), payload.token.expose().to_owned()));
        Fate::Hang
    });
    let world = World::open(dir.path(), &cluster).await;
    world.submit_flow("w-1", task("a")).await;
    until("a launch", async || seen.lock().unwrap().is_some()).await;
    let (task, token) = seen.lock().unwrap().clone().unwrap();
    assert!(world.engine.verify_task_token(&task, &token).is_some());
    assert!(
        world
            .engine
            .verify_task_token(&"w-1.a.2".parse().unwrap(), &token)
            .is_none()
    );
    for (task, lives) in [("w-1.a.1", true), ("w-1.a.2", false), ("w-2.a.1", false)] {
        let access = world.engine.attempt(&task.parse().unwrap()).await.unwrap();
        assert_eq!(access.is_some(), lives, "{task}");
    }
    assert!(world.engine.health().ready, "{:?}", world.engine.health());
    let view = world.engine.cluster();
    assert_eq!((view.nodes.len(), view.shards.len()), (1, 2));
    assert!(view.shards.iter().all(|shard| shard.leader == Some(1)));
    world.close().await;
}

#[actix::test]
async fn long_poll_ends_with_new_events_or_after_its_time() {
    let dir = tempfile::tempdir().unwrap();
    let world = World::open(dir.path(), &Cluster::hanging()).await;
    let run = world.submit_flow("w-1", task("a")).await;
    until("a running step", async || {
        let view = world.engine.run(&run).await.unwrap();
        view.live.iter().any(|live| live.state == "running")
    })
    .await;
    let seen = world.history(&run).await;
    let last = seen.last().unwrap().seq;
    let none = world
        .engine
        .events(&run, last, 10, Duration::from_millis(20))
        .await
        .unwrap();
    assert!(none.is_empty());
    let waiting = world.engine.events(&run, last, 10, DEADLINE);
    let cancel = async {
        tokio::task::yield_now().await;
        world.engine.cancel(&run, "").await.unwrap();
    };
    let (news, ()) = tokio::join!(waiting, cancel);
    assert_eq!(news.unwrap()[0].kind, "cancel_requested");
    world.close().await;
}
