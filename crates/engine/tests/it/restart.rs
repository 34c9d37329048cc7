//! Tests that runs continue after a restart of the coordinator, and that no task is launched twice.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use meson_engine::{Coverage, EngineOptions};

use crate::flows::{for_each, noop, sequence, task, workflow};
use crate::scripted::{Cluster, Factory, Failing, Fate};
use crate::world::{World, request, until};

#[actix::test]
async fn runs_survive_restarts_without_a_second_launch() {
    let dir = tempfile::tempdir().unwrap();
    let cluster = Cluster::new(Duration::from_millis(3), |_, _| {
        Fate::Succeed(BTreeMap::new())
    });
    let flow = || {
        sequence([
            noop("begin").into(),
            for_each(
                20,
                Some(6),
                sequence([task("train").into(), noop("check").into()]),
            ),
            task("publish").into(),
        ])
    };
    let mut world = World::open(dir.path(), &cluster).await;
    let mut runs = Vec::new();
    for n in 0..3 {
        runs.push(world.submit_flow(&format!("w-{n}"), flow()).await);
    }
    // Restarts the coordinator at different stages of the runs.
    for pause in [0, 1, 2, 3, 5, 8, 13, 21, 4, 7, 11] {
        tokio::time::sleep(Duration::from_millis(pause)).await;
        world.close().await;
        world = World::open(dir.path(), &cluster).await;
    }
    for run in &runs {
        assert_eq!(world.ended(run).await.state, "succeeded");
        let view = world.engine.run(run).await.unwrap();
        let train = view
            .run
            .steps
            .iter()
            .find(|step| step.name == "train")
            .unwrap();
        assert_eq!(train.iterations.unwrap().succeeded, 20);
    }
    cluster.assert_launched_once_each();
    world.close().await;
}

#[actix::test]
async fn attempt_that_ended_during_a_restart_is_recognized() {
    let dir = tempfile::tempdir().unwrap();
    let cluster = Cluster::new(Duration::from_millis(50), |_, _| {
        Fate::Succeed(BTreeMap::new())
    });
    let world = World::open(dir.path(), &cluster).await;
    let run = world
        .submit(
            "w-1",
            &workflow("w", sequence([task("a").into(), task("b").into()])),
        )
        .await;
    until("a launch", async || cluster.steps_launched() == ["a"]).await;
    world.close().await;
    let world = World::open(dir.path(), &cluster).await;
    assert_eq!(world.ended(&run).await.state, "succeeded");
    assert_eq!(cluster.steps_launched(), ["a", "b"]);
    cluster.assert_launched_once_each();
    world.close().await;
}

#[actix::test]
async fn ended_runs_do_not_change_after_a_restart() {
    let dir = tempfile::tempdir().unwrap();
    let cluster = Cluster::willing();
    let world = World::open(dir.path(), &cluster).await;
    let run = world.submit_flow("w-1", task("a")).await;
    world.ended(&run).await;
    let before = serde_json::to_value(world.engine.run(&run).await.unwrap()).unwrap();
    world.close().await;
    let world = World::open(dir.path(), &cluster).await;
    let after = serde_json::to_value(world.engine.run(&run).await.unwrap()).unwrap();
    assert_eq!(before, after);
    world.close().await;
}

#[actix::test]
async fn failed_start_of_a_broker_is_repeated() {
    let dir = tempfile::tempdir().unwrap();
    let cluster = Cluster::willing();
    let factory = Failing(3.into(), Factory(Arc::clone(&cluster)));
    let brokers = |options: &mut EngineOptions| options.brokers = Some(Arc::new(factory));
    let world = World::open_with(dir.path(), &cluster, 2, brokers).await;
    let run = world.submit_flow("w-1", task("a")).await;
    assert_eq!(world.ended(&run).await.state, "succeeded");
    world.close().await;
}

#[actix::test]
async fn stored_runs_with_invalid_ids_break_no_list() {
    let dir = tempfile::tempdir().unwrap();
    let cluster = Cluster::willing();
    let mut world = World::open_with(dir.path(), &cluster, 1, |_| {}).await;
    let first = world.submit_flow("w-1", noop("a")).await;
    // The API of release 0.4 passed such ids on. The paused runs stay active.
    for (id, is_paused) in [("", true), ("a.b", false), ("a/b", true), ("w-2", true)] {
        let mut request = request("w-0", &workflow("w", noop("a")));
        request.id = Some(serde_json::from_value(id.into()).unwrap());
        request
            .pause_before
            .extend(is_paused.then(|| "a".to_owned()));
        let run = world.engine.submit(request).await.unwrap().id;
        if !is_paused {
            world.ended(&run).await;
        }
    }
    world.ended(&first).await;
    for _ in 0..2 {
        for (workflow, state, expected) in [
            (None, None, &["w-1", "w-2"][..]),
            (Some("w"), None, &["w-1", "w-2"]),
            (None, Some("running,paused"), &["w-2"]),
            (None, Some("succeeded"), &["w-1"]),
        ] {
            let (mut listed, mut after) = (Vec::new(), None::<String>);
            loop {
                let page = world
                    .engine
                    .runs(after.as_deref(), 1, workflow, state, Coverage::Whole);
                let page = page.await.unwrap();
                listed.extend(page.items.iter().map(|it| it.id.to_string()));
                after = page.next;
                if after.is_none() {
                    break;
                }
            }
            listed.sort();
            assert_eq!(listed, expected, "{workflow:?}, {state:?}");
        }
        world.close().await;
        world = World::open_with(dir.path(), &cluster, 1, |_| {}).await;
    }
    world.close().await;
}
