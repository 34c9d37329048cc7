//! Tests of filters for runs, and of the iterations of a loop as a whole.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use meson_core::ids::TaskId;
use meson_core::run::{FailureClass, StepState};
use meson_engine::{Coverage, Engine, EngineError, IterationFilter, MatrixRequest, RunFilter};
use meson_protocol::api::{Page, RunSummary, SubmitRun};

use crate::flows::{for_each, sequence, task, workflow};
use crate::scripted::{Cluster, Fate};
use crate::world::{World, request, until};

async fn page(
    engine: &Engine,
    condition: &str,
    after: Option<&str>,
    limit: usize,
) -> Result<Page<RunSummary>, EngineError> {
    let filter = RunFilter {
        condition: Some(condition.to_owned()),
        ..RunFilter::default()
    };
    engine
        .find_runs(filter, after, limit, Coverage::Whole)
        .await
}

/// Returns the ids of all matching runs, read in pages of one run.
async fn find(engine: &Engine, condition: &str) -> Vec<String> {
    let (mut found, mut after) = (Vec::new(), None);
    loop {
        let page = page(engine, condition, after.as_deref(), 1).await.unwrap();
        found.extend(page.items.into_iter().map(|run| run.id.to_string()));
        match page.next {
            Some(next) => after = Some(next),
            None => {
                found.sort();
                return found;
            }
        }
    }
}

#[actix::test]
async fn condition_selects_runs_from_all_shards() {
    let dir = tempfile::tempdir().unwrap();
    let cluster = Cluster::new(Duration::ZERO, |task, _| match task.step.as_str() {
        "hangs" => Fate::Hang,
        "fails" => Fate::Fail(FailureClass::Step),
        _ => Fate::Succeed(BTreeMap::new()),
    });
    // Each page reads few runs, so that searches need several.
    let world = World::open_with(dir.path(), &cluster, 2, |options| {
        options.limits.page_scan = 3;
    })
    .await;
    for n in 0..12 {
        let (name, step) = [("a", "works"), ("b", "fails"), ("c", "hangs")][n % 3];
        let mut step = task(step);
        step.retries = Some(0);
        let mut tags = BTreeMap::from([("n".to_owned(), n.to_string())]);
        if n < 6 {
            tags.insert("team".to_owned(), "ads".to_owned());
        }
        let id = format!("{name}-{n}");
        let run = SubmitRun {
            tags,
            ..request(&id, &workflow(name, step))
        };
        let run = world.engine.submit(run).await.unwrap().id;
        if name != "c" {
            world.ended(&run).await;
        }
    }
    let engine = &world.engine;
    let detail = engine.run(&"a-0".parse().unwrap()).await.unwrap().run;
    assert_eq!(detail.tags["team"], "ads");
    for (condition, expected) in [
        ("workflow == 'a'", vec!["a-0", "a-3", "a-6", "a-9"]),
        (
            "state == 'failed' && tags.team == 'ads'",
            vec!["b-1", "b-4"],
        ),
        ("state == 'running'", vec!["c-11", "c-2", "c-5", "c-8"]),
        ("state == 'running' && !has(tags.team)", vec!["c-11", "c-8"]),
        (
            "workflow == 'b' && error.contains('scripted')",
            vec!["b-1", "b-10", "b-4", "b-7"],
        ),
        (
            "int(tags.n) > 9 || id == 'a-0'",
            vec!["a-0", "b-10", "c-11"],
        ),
        (
            "finished_at == null && started_at > '2026-01-01' && seconds >= 0 && retries == 0",
            vec!["c-11", "c-2", "c-5", "c-8"],
        ),
        ("params.lr > 1", vec![]),
    ] {
        assert_eq!(find(engine, condition).await, expected, "{condition}");
    }
    for (condition, words) in [
        (
            "stat == 'failed'",
            "unknown variable `stat`; use id, workflow",
        ),
        ("state = 'failed'", "use `==` to compare"),
        ("retries", "must be true or false"),
    ] {
        let error = page(engine, condition, None, 10).await.unwrap_err();
        assert_eq!(error.code(), "bad_input");
        assert!(error.to_string().contains(words), "{error}");
    }
    world.close().await;
}

#[actix::test]
async fn retry_repeats_selected_iterations_only() {
    let dir = tempfile::tempdir().unwrap();
    let broken = Arc::new(AtomicBool::new(true));
    let still = Arc::clone(&broken);
    let cluster = Cluster::new(Duration::ZERO, move |task, _| {
        let index = task.path.0.first().copied().unwrap_or(0);
        if task.step == "train" && index >= 3 && still.load(Ordering::SeqCst) {
            Fate::Fail(FailureClass::Step)
        } else {
            Fate::Succeed(BTreeMap::new())
        }
    });
    let world = World::open(dir.path(), &cluster).await;
    let mut train = task("train");
    train.retries = Some(0);
    let flow = sequence([for_each(6, None, train), task("after").into()]);
    let run = world.submit_flow("w-1", flow).await;
    assert_eq!(world.ended(&run).await.state, "failed");
    let engine = &world.engine;
    let states = async || {
        let states = engine.iteration_states(&run, "train", None).await.unwrap();
        states
            .iter()
            .map(|state| StepState::ALL[usize::from(*state)].name())
            .collect::<Vec<_>>()
    };
    assert_eq!(
        states().await,
        [
            "succeeded",
            "succeeded",
            "succeeded",
            "failed",
            "failed",
            "failed"
        ]
    );
    let failures = engine.step_failures(&run, "train", None).await.unwrap();
    assert_eq!((failures.groups.len(), failures.others), (1, 0));
    let group = &failures.groups[0];
    assert_eq!(
        (group.cause.as_str(), group.count, &group.items["item"]),
        ("scripted", 3, &3.into())
    );

    let error = engine.retry_iterations(&run, None, "item > 7").await;
    assert_eq!(error.unwrap_err().code(), "bad_input");
    broken.store(false, Ordering::SeqCst);
    let launched = cluster.steps_launched().len();
    let count = engine
        .retry_iterations(&run, None, "item > 3 && error == 'scripted'")
        .await;
    assert_eq!(count.unwrap(), 2);
    assert_eq!(
        world.ended(&run).await.state,
        "failed",
        "iteration 3 was not repeated"
    );
    assert_eq!(cluster.steps_launched().len(), launched + 2);
    assert_eq!(
        states().await,
        [
            "succeeded",
            "succeeded",
            "succeeded",
            "failed",
            "succeeded",
            "succeeded"
        ]
    );
    engine.retry(&run, None).await.unwrap();
    assert_eq!(world.ended(&run).await.state, "succeeded");
    assert_eq!(
        cluster.steps_launched()[launched..],
        ["train", "train", "train", "after"]
    );
    cluster.assert_launched_once_each();
    world.close().await;
}

#[actix::test]
async fn iterations_are_searched_and_summarized() {
    let dir = tempfile::tempdir().unwrap();
    let has_room = |task: &TaskId| task.path.0[..] != [5];
    let cluster = Cluster::with_room(has_room, Duration::ZERO, |task, _| {
        let index = task.path.0[0];
        match index % 2 {
            0 => Fate::Succeed(BTreeMap::from([("rmse".to_owned(), (index * 10).into())])),
            _ => Fate::Fail(FailureClass::Step),
        }
    });
    let world = World::open(dir.path(), &cluster).await;
    let mut train = task("train");
    train.retries = Some(0);
    train.outputs = vec!["rmse".to_owned()];
    let run = world.submit_flow("w-1", for_each(6, None, train)).await;
    let engine = &world.engine;
    let progress = async || engine.step_progress(&run, "train", None).await.unwrap();
    until("the end of all iterations but one", async || {
        progress().await.iterations.running == 1
    })
    .await;
    let found = progress().await;
    assert_eq!(
        found.limited_by.as_deref(),
        Some("mem: needs 64g, at most 8g free")
    );
    assert_eq!(
        (found.failures.count, &found.numbers[..]),
        (2, &["rmse".to_owned()][..])
    );

    let find = async |condition: &str| {
        let filter = IterationFilter {
            condition: Some(condition.to_owned()),
            ..IterationFilter::default()
        };
        engine
            .find_iterations(&run, "train", filter, None, 10)
            .await
    };
    let page = find("train.rmse > 10 && state == 'succeeded'")
        .await
        .unwrap();
    let items: Vec<_> = page.items.iter().map(|it| it.iteration.as_str()).collect();
    assert_eq!(items, ["2", "4"]);
    assert_eq!(find("lr > 1").await.unwrap_err().code(), "bad_input");

    let request = |x: &str| MatrixRequest {
        x: x.to_owned(),
        value: Some("rmse".to_owned()),
        ..MatrixRequest::default()
    };
    let matrix = engine.step_matrix(&run, "train", request("item")).await;
    let mean = [Some(0.0), None, Some(20.0), None, Some(40.0), None];
    assert_eq!(matrix.unwrap().mean, mean);
    let error = engine.step_matrix(&run, "train", request("lr")).await;
    assert_eq!(error.unwrap_err().code(), "bad_input");
    world.close().await;
}
