//! Tests of the event stream.

use std::collections::BTreeSet;

use futures::StreamExt;
use futures::stream::BoxStream;
use meson_engine::{EventBatch, StreamEvent, Watched};

use crate::flows::{noop, task, workflow};
use crate::scripted::Cluster;
use crate::world::{DEADLINE, World};

type Stream = BoxStream<'static, EventBatch>;

fn all() -> Watched {
    Watched {
        all: true,
        ..Watched::default()
    }
}

/// Reads events up to the first one that fits. Returns the position after them.
async fn read(
    stream: &mut Stream,
    seen: &mut Vec<StreamEvent>,
    fits: impl Fn(&StreamEvent) -> bool,
) -> String {
    loop {
        let batch = tokio::time::timeout(DEADLINE, stream.next()).await;
        let batch = batch.expect("an event in time").expect("an open stream");
        let is_last = batch.events.iter().any(&fits);
        seen.extend(batch.events);
        if is_last {
            return batch.position;
        }
    }
}

fn ended(id: &'static str) -> impl Fn(&StreamEvent) -> bool {
    move |event| matches!(event, StreamEvent::Run(run) if run.id.as_str() == id && run.state != "running")
}

async fn deploy(world: &World, name: &str) {
    world.deploy(&workflow(name, noop("a"))).await;
}

#[actix::test]
async fn client_only_gets_what_it_watches() {
    let dir = tempfile::tempdir().unwrap();
    let cluster = Cluster::hanging();
    let world = World::open(dir.path(), &cluster).await;
    let engine = &world.engine;
    let run = world.submit_flow("w-1", task("a")).await;
    let watched = Watched {
        runs: BTreeSet::from([run.clone()]),
        workflows: BTreeSet::from(["mine".to_owned()]),
        all: false,
    };
    let mut stream = engine.watch(watched, None).await.unwrap();
    deploy(&world, "other").await;
    deploy(&world, "mine").await;
    world.submit("other-1", &workflow("other", noop("a"))).await;
    world.submit("mine-1", &workflow("mine", noop("a"))).await;
    let mut seen = Vec::new();
    read(&mut stream, &mut seen, ended("mine-1")).await;
    engine.cancel(&run, "").await.unwrap();
    read(&mut stream, &mut seen, ended("w-1")).await;
    let is_last = |event: &StreamEvent| matches!(event, StreamEvent::Step(step) if step.event.kind == "run_ended");
    if !seen.iter().any(is_last) {
        read(&mut stream, &mut seen, is_last).await;
    }
    engine.delete_workflow("mine").await.unwrap();
    let is_deleted =
        |event: &StreamEvent| matches!(event, StreamEvent::WorkflowDeleted(name) if name == "mine");
    read(&mut stream, &mut seen, is_deleted).await;

    let mut steps = Vec::new();
    for event in &seen {
        match event {
            StreamEvent::Run(run) => assert_ne!(run.workflow, "other"),
            StreamEvent::Workflow(workflow) => assert_eq!(workflow.name, "mine"),
            StreamEvent::Step(step) => {
                assert_eq!(step.run, run);
                steps.push(step.event.seq);
            }
            StreamEvent::WorkflowDeleted(_) => {}
            StreamEvent::Reset => panic!("nothing was missed"),
        }
    }
    let first = steps[0];
    let expected: Vec<u64> = (first..).take(steps.len()).collect();
    assert_eq!(steps, expected, "no event is missing or repeated");
    world.close().await;
}

#[actix::test]
async fn pauses_of_runs_are_reported() {
    let dir = tempfile::tempdir().unwrap();
    let cluster = Cluster::hanging();
    let world = World::open(dir.path(), &cluster).await;
    let engine = &world.engine;
    let run = world.submit_flow("w-1", task("a")).await;
    let mut stream = engine.watch(all(), None).await.unwrap();
    stream.next().await.unwrap();
    let is = |state: &'static str| move |event: &StreamEvent| matches!(event, StreamEvent::Run(run) if run.state == state);
    engine.pause(&run, "ann", "").await.unwrap();
    read(&mut stream, &mut Vec::new(), is("paused")).await;
    engine.resume(&run, "ann").await.unwrap();
    read(&mut stream, &mut Vec::new(), is("running")).await;
    world.close().await;
}

#[actix::test]
async fn slow_client_gets_the_newest_state_of_each_object() {
    let dir = tempfile::tempdir().unwrap();
    let world = World::open(dir.path(), &Cluster::willing()).await;
    let engine = &world.engine;
    deploy(&world, "w").await;
    let mut slow = engine.watch(all(), None).await.unwrap();
    let first = slow.next().await.unwrap();
    let mut fast = engine.watch(all(), Some(&first.position)).await.unwrap();
    for n in 0..100 {
        engine
            .pause_workflow("w", "", &n.to_string())
            .await
            .unwrap();
        engine.resume_workflow("w", "").await.unwrap();
    }
    engine.pause_workflow("w", "", "last").await.unwrap();
    let is_last = |event: &StreamEvent| match event {
        StreamEvent::Workflow(workflow) => workflow
            .paused
            .as_ref()
            .is_some_and(|pause| pause.note == "last"),
        _ => false,
    };
    // The feed has published the last change when another client gets it.
    read(&mut fast, &mut Vec::new(), is_last).await;
    let mut seen = Vec::new();
    read(&mut slow, &mut seen, is_last).await;
    assert_eq!(seen.len(), 1, "{seen:#?}");
    world.close().await;
}

#[actix::test]
async fn changes_before_a_restart_reset_the_stream() {
    let dir = tempfile::tempdir().unwrap();
    let cluster = Cluster::willing();
    let open = async || World::open_with(dir.path(), &cluster, 1, |_| {}).await;
    let world = open().await;
    let mut stream = world.engine.watch(all(), None).await.unwrap();
    let begin = stream.next().await.unwrap().position;
    world.submit_flow("w-1", task("a")).await;
    read(&mut stream, &mut Vec::new(), ended("w-1")).await;
    drop(stream);
    world.close().await;

    // The changes before the restart are not in memory any more.
    let world = open().await;
    let mut old = world.engine.watch(all(), Some(&begin)).await.unwrap();
    let is_reset = |event: &StreamEvent| *event == StreamEvent::Reset;
    let position = read(&mut old, &mut Vec::new(), is_reset).await;
    world.submit_flow("w-2", noop("a")).await;
    let mut new = world.engine.watch(all(), Some(&position)).await.unwrap();
    read(&mut new, &mut Vec::new(), ended("w-2")).await;
    read(&mut old, &mut Vec::new(), ended("w-2")).await;
    world.close().await;
}
