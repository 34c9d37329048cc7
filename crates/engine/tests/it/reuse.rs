//! Tests that steps use the results of earlier runs, but only if nothing has changed.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use meson_artifacts::{Digest, StoreConfig, Stores};
use meson_core::definition::{Cache, Definition, Param, ParamType, Replication, Step};
use meson_core::expression::Template;
use meson_core::run::judge::{Sight, Stamp};
use meson_core::run::reads::Extent;
use meson_core::run::{FailureClass, Reads};
use meson_core::units::Timestamp;
use meson_engine::{Group, Layout, Topology};
use meson_protocol::api::SubmitRun;
use meson_protocol::check;
use meson_protocol::task::TaskResult;
use serde_json::json;

use crate::flows::{artifact_ref, for_each_of, producer, sequence, task, workflow};
use crate::retention::keys;
use crate::scripted::{Cluster, Fate};
use crate::world::{World, request, until};

/// Each launched task writes its run as its output, and the same artifact.
fn cluster() -> Arc<Cluster> {
    let blob = artifact_ref("model", 3);
    Cluster::new(Duration::ZERO, move |task, payload| {
        let mut outputs = BTreeMap::from([("run".to_owned(), json!(task.run))]);
        for artifact in &payload.spec.produces {
            outputs.insert(artifact.name.clone(), blob.to_value());
        }
        Fate::Succeed(outputs)
    })
}

fn cached(name: &str) -> Step {
    Step {
        cache: Some(Cache::default()),
        outputs: vec!["run".to_owned()],
        ..task(name)
    }
}

/// Returns the state of the first step, why it was reused or not, and the run in its output.
async fn first_step(world: &World, request: SubmitRun) -> (String, String, String) {
    let run = world.engine.submit(request).await.unwrap().id;
    assert_eq!(world.ended(&run).await.state, "succeeded");
    let view = world.engine.run(&run).await.unwrap();
    let step = &view.run.steps[0];
    let reuse = step.reuse.clone().unwrap_or_default();
    let from = step.outputs.get("run").and_then(|it| it.as_str());
    (
        step.state.clone(),
        reuse,
        from.unwrap_or_default().to_owned(),
    )
}

fn seen(state: &str, reuse: &str, from: &str) -> (String, String, String) {
    (state.to_owned(), reuse.to_owned(), from.to_owned())
}

#[actix::test]
async fn cached_step_runs_again_only_after_a_change() {
    let dir = tempfile::tempdir().unwrap();
    let cluster = cluster();
    let world = World::open(dir.path(), &cluster).await;
    let mut definition = workflow("w", cached("fit"));
    definition.params.push(Param {
        is_given: false,
        name: "month".to_owned(),
        kind: ParamType::Any,
        default: Some(json!(11)),
        optional: None,
        declared: None,
        doc: String::new(),
    });
    let with_month = |id: &str, month: u32| SubmitRun {
        params: [("month".to_owned(), json!(month))].into(),
        ..request(id, &definition)
    };
    let none = "not reused: there is no earlier result";
    let changed = "not reused: parameter month changed";
    for (id, month, expected) in [
        ("w-1", 11, seen("succeeded", none, "w-1")),
        ("w-2", 11, seen("memoized", "reused from run w-1", "w-1")),
        ("w-3", 12, seen("succeeded", changed, "w-3")),
        // Earlier results are kept.
        ("w-4", 11, seen("memoized", "reused from run w-1", "w-1")),
    ] {
        assert_eq!(first_step(&world, with_month(id, month)).await, expected);
    }
    let explain = async |id: &str| {
        let run = id.parse().unwrap();
        let explained = world.engine.explain(&run, "fit", None);
        explained.await.unwrap().summary
    };
    assert_eq!(explain("w-4").await, "not run, reused from run w-1");
    assert_eq!(explain("w-3").await, format!("succeeded; {changed}"));
    // A forced run replaces the result.
    let forced = SubmitRun {
        force: true,
        ..with_month("w-5", 11)
    };
    assert_eq!(
        first_step(&world, forced).await,
        seen("succeeded", "", "w-5")
    );
    let after = first_step(&world, with_month("w-6", 11)).await;
    assert_eq!(after, seen("memoized", "reused from run w-5", "w-5"));
    world.close().await;
}

#[actix::test]
async fn check_of_outside_files_runs_again_after_its_task_is_lost() {
    let losses = Arc::new(AtomicU64::new(2));
    let left = Arc::clone(&losses);
    let cluster = Cluster::new(Duration::ZERO, move |task, payload| {
        let (text, changed_at) = ("1".to_owned(), Some(Timestamp(1)));
        if !check::is_check(&payload.spec) {
            let reads = Reads {
                outside: [("/data/rows".to_owned(), text)].into(),
                extent: Extent::Whole,
                ..Reads::default()
            };
            return Fate::Report(Box::new(TaskResult {
                outputs: [("run".to_owned(), json!(task.run))].into(),
                reads: Some(Box::new(reads)),
                ..TaskResult::default()
            }));
        }
        match left.try_update(Ordering::SeqCst, Ordering::SeqCst, |it| it.checked_sub(1)) {
            Ok(_) => Fate::Fail(FailureClass::Infrastructure),
            Err(_) => Fate::Succeed(check::answer(&[Sight::Found(Stamp { text, changed_at })])),
        }
    });
    let dir = tempfile::tempdir().unwrap();
    let world = World::open(dir.path(), &cluster).await;
    let definition = workflow("w", cached("fit"));
    first_step(&world, request("w-1", &definition)).await;
    let second = first_step(&world, request("w-2", &definition)).await;
    assert_eq!(second, seen("memoized", "reused from run w-1", "w-1"));
    assert_eq!(losses.load(Ordering::SeqCst), 0);

    losses.store(u64::MAX, Ordering::SeqCst);
    let (state, reuse, _) = first_step(&world, request("w-3", &definition)).await;
    assert_eq!(state, "succeeded");
    assert!(reuse.contains("/data/rows was not checked"), "{reuse}");
    world.close().await;
}

#[actix::test]
async fn results_belong_to_their_owner_and_workflow() {
    let dir = tempfile::tempdir().unwrap();
    let cluster = cluster();
    let world = World::open(dir.path(), &cluster).await;
    let shared = || {
        let mut step = producer("train", "model", "global");
        step.produces[0].shared = true;
        step
    };
    let own = || producer("train", "model", "global");
    let define = |workflow_name: &str, owner: &str, step: Step| -> Definition {
        let mut definition = workflow(workflow_name, step);
        definition.owner = owner.into();
        definition
    };
    for (id, definition, state) in [
        ("a-1", define("a", "ml", own()), "succeeded"),
        ("a-2", define("a", "ml", own()), "memoized"),
        ("b-1", define("b", "ml", own()), "succeeded"),
        ("a-3", define("a", "bi", own()), "succeeded"),
        ("a-4", define("a", "ml", own()), "memoized"),
        ("a-5", define("a", "ml", shared()), "succeeded"),
        ("b-2", define("b", "ml", shared()), "memoized"),
        ("b-3", define("b", "bi", shared()), "succeeded"),
        ("c-1", define("c", "ml", cached("train")), "succeeded"),
        ("c-2", define("c", "bi", cached("train")), "succeeded"),
        ("d-1", define("d", "ml", cached("train")), "succeeded"),
        ("c-3", define("c", "ml", cached("train")), "memoized"),
    ] {
        let (found, ..) = first_step(&world, request(id, &definition)).await;
        assert_eq!(found, state, "{id}");
    }
    // The registry has the newest artifact with this id.
    let artifact = world
        .engine
        .artifacts_with("model", "global")
        .await
        .unwrap()
        .remove(0);
    assert_eq!(artifact.task, "b-3.train.1");
    world.close().await;
}

#[actix::test]
async fn regional_groups_inherit_results_and_keep_their_own() {
    let dir = tempfile::tempdir().unwrap();
    let world = World::open_with(dir.path(), &cluster(), 3, |options| {
        let groups = [
            Replication::Global,
            Replication::Regional,
            Replication::Regional,
        ];
        let groups = groups.map(|it| Group::new("", it, 1)).to_vec();
        options.topology = Some(Topology::of(Layout::new(groups).unwrap()));
    })
    .await;
    let mut step = producer("train", "model", "one");
    step.outputs.push("run".to_owned());
    let definition = workflow("w", step);
    // The last character selects the group.
    for (id, force, from, listed) in [
        ("a-0", false, "a-0", "a-0"),
        ("b-1", false, "a-0", "a-0"),
        ("c-1", true, "c-1", "c-1"),
        ("d-1", false, "c-1", "c-1"),
        ("e-2", false, "a-0", "c-1"),
    ] {
        let request = SubmitRun {
            force,
            ..request(id, &definition)
        };
        assert_eq!(first_step(&world, request).await.2, from, "{id}");
        let artifacts = world.engine.artifacts_with("model", "one").await.unwrap();
        assert_eq!(artifacts[0].task, format!("{listed}.train.1"), "{id}");
    }
    until("an empty outbox", async || {
        keys(&world, &["entry/new-artifact/"]).await.is_empty()
    })
    .await;
    assert_eq!(keys(&world, &["entry/result/"]).await.len(), 3);
    assert_eq!(keys(&world, &["news/"]).await.len(), 2);
    world.close().await;
}

#[actix::test]
async fn result_counts_only_while_its_files_can_be_read() {
    const MODEL: &[u8] = b"a model";
    let [dir, near, far] = [(); 3].map(|()| tempfile::tempdir().unwrap());
    let [default, eu] =
        [&near, &far].map(|it| StoreConfig::new(format!("file://{}", it.path().display())));
    let stores = Stores::open(&default, &BTreeMap::from([("eu".to_owned(), eu)]), "").unwrap();
    let mut blob = artifact_ref("model", 7);
    blob.digest = Digest::of(MODEL).to_string();
    let cluster = Cluster::new(Duration::ZERO, move |task, payload| {
        let mut outputs = BTreeMap::from([("run".to_owned(), json!(task.run))]);
        for artifact in &payload.spec.produces {
            outputs.insert(artifact.name.clone(), blob.to_value());
        }
        Fate::Succeed(outputs)
    });
    let world = World::open_with(dir.path(), &cluster, 1, |it| {
        it.stores = Some(stores.clone())
    })
    .await;
    let with_file = workflow("w", producer("train", "model", "one"));
    let plain = workflow("p", cached("fit"));
    let reuse = async |id: &str| first_step(&world, request(id, &with_file)).await.1;
    let unreadable = "not reused: its files cannot be read";
    let eu = stores.of("eu");

    reuse("w-1").await;
    assert_eq!(
        reuse("w-2").await,
        format!("{unreadable}: no store has them")
    );
    eu.set_up(false);
    eu.blobs.put_bytes(Bytes::from_static(MODEL)).await.unwrap();
    assert!(reuse("w-3").await.starts_with(unreadable));
    eu.set_up(true);
    assert_eq!(reuse("w-4").await, "reused from run w-3");
    // That hit has copied the file to the store of the step.
    eu.set_up(false);
    assert_eq!(reuse("w-5").await, "reused from run w-3");

    stores.of("").set_up(false);
    for (id, state) in [("p-1", "succeeded"), ("p-2", "memoized")] {
        assert_eq!(first_step(&world, request(id, &plain)).await.0, state);
    }
    world.close().await;
}

#[actix::test]
async fn loop_runs_only_its_new_iterations() {
    let dir = tempfile::tempdir().unwrap();
    let lists = [json!(["eu", "us"]), json!(["us", "eu", "apac"])];
    let cluster = Cluster::new(Duration::ZERO, move |task, _| {
        let second = usize::from(task.run.as_str() == "w-2");
        let outputs = [
            ("run".to_owned(), json!(task.run)),
            ("regions".to_owned(), lists[second].clone()),
        ];
        Fate::Succeed(outputs.into())
    });
    let world = World::open(dir.path(), &cluster).await;
    let mut split = task("split");
    split.outputs = vec!["regions".to_owned()];
    let mut fit = cached("fit");
    fit.env = [("REGION".to_owned(), Template("${{ item }}".to_owned()))].into();
    let flow = sequence([split.into(), for_each_of("split.regions", fit)]);
    let definition = workflow("w", flow);
    for id in ["w-1", "w-2"] {
        let run = world.submit(id, &definition).await;
        assert_eq!(world.ended(&run).await.state, "succeeded");
    }
    let run = "w-2".parse().unwrap();
    let page = world.engine.iterations(&run, "fit", None, 9).await.unwrap();
    let states: Vec<&str> = page.items.iter().map(|it| it.state.as_str()).collect();
    assert_eq!(states, ["memoized", "memoized", "succeeded"]);
    world.close().await;
}

#[actix::test]
async fn unused_results_expire_through_an_index() {
    const DAY: u64 = 86_400_000;
    let (dir, cluster) = (tempfile::tempdir().unwrap(), cluster());
    let day = Arc::new(AtomicU64::new(1_000));
    let world = World::open_with(dir.path(), &cluster, 1, |options| {
        let day = Arc::clone(&day);
        options.clock = Arc::new(move || Timestamp(day.load(Ordering::SeqCst) * DAY));
        options.retention.every = Duration::from_millis(20);
    })
    .await;
    let state = async |world: &World, id: &str| {
        let definition = workflow(id.split_once('-').unwrap().0, cached("fit"));
        first_step(world, request(id, &definition)).await.0
    };
    let count = async |world: &World, table: &str| keys(world, &[table]).await.len();

    for id in ["unused-1", "used-1", "new-1"] {
        state(&world, id).await;
    }
    day.fetch_add(50, Ordering::SeqCst);
    assert_eq!(state(&world, "used-2").await, "memoized");
    assert_eq!(count(&world, "entry/result-use/").await, 3);
    day.fetch_add(50, Ordering::SeqCst);
    until("two deletions", async || {
        count(&world, "entry/result/").await == 1
    })
    .await;
    assert_eq!(count(&world, "entry/result-use/").await, 1);
    assert_eq!(state(&world, "used-3").await, "memoized");
    assert_eq!(state(&world, "unused-2").await, "succeeded");
    world.close().await;
}
