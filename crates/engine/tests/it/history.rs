//! Tests of answers that compare a run with earlier ones.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use meson_artifacts::bundle::{self, Packing};
use meson_core::definition::{Definition, Param, ParamType};
use meson_core::run::FailureClass;
use meson_core::units::Timestamp;
use meson_protocol::api::SubmitRun;
use serde_json::json;

use crate::flows::{task, workflow};
use crate::scripted::{Cluster, Fate};
use crate::world::{World, request};

fn report() -> Definition {
    let mut train = task("train");
    train.retries = Some(0);
    Definition {
        params: vec![Param {
            is_given: false,
            name: "month".to_owned(),
            kind: ParamType::String,
            default: None,
            optional: None,
            declared: None,
            doc: String::new(),
        }],
        ..workflow("report", train)
    }
}

#[actix::test]
async fn failed_run_shows_what_changed_since_it_worked() {
    let dir = tempfile::tempdir().unwrap();
    let cluster = Cluster::new(Duration::ZERO, |task, _| match task.run.as_str() {
        "report-2" | "report-4" => Fate::Fail(FailureClass::Step),
        _ => Fate::Succeed(BTreeMap::new()),
    });
    // Each run has another time.
    let now = AtomicU64::new(1_795_449_600_000);
    let world = World::open_with(dir.path(), &cluster, 2, |options| {
        options.clock = Arc::new(move || Timestamp(now.fetch_add(1, Ordering::SeqCst)));
    });
    let world = world.await;
    let engine = &world.engine;
    let submit = async |id: &str, month: &str, script: &str| {
        let folder = tempfile::tempdir().unwrap();
        std::fs::write(folder.path().join("train.py"), script).unwrap();
        std::fs::write(folder.path().join("same.py"), "").unwrap();
        let files = ["train.py", "same.py"].map(PathBuf::from);
        let (digest, bytes) = bundle::pack(folder.path(), &files, Packing::Gzip).unwrap();
        let digest = digest.to_string();
        engine.put_bundle(&digest, bytes).await.unwrap();
        let run = SubmitRun {
            params: BTreeMap::from([("month".to_owned(), json!(month))]),
            bundle: Some(digest),
            ..request(id, &report())
        };
        let id = engine.submit(run).await.unwrap().id;
        world.ended(&id).await;
        id
    };
    submit("report-1", "2026-10", "1").await;
    let first = submit("report-2", "2026-10", "1").await;
    let since = submit("report-3", "2026-11", "1").await;
    let run = submit("report-4", "2026-12", "2").await;
    submit("report-5", "2026-12", "3").await;

    let explained = engine.explain_run(&run).await.unwrap();
    let changes = engine.changes(&run).await.unwrap();
    assert_eq!(explained.changes.as_deref(), Some(&changes));
    assert_eq!(changes.since.unwrap().id, since);
    let texts: Vec<&str> = changes.changes.iter().map(|it| it.text.as_str()).collect();
    assert_eq!(
        texts,
        [
            "file train.py: changed",
            "parameter month: \"2026-11\" → \"2026-12\""
        ]
    );
    let [train] = &changes.failed[..] else {
        panic!("{:?}", changes.failed)
    };
    assert_eq!((train.succeeded, train.runs), (2, 3));
    assert!(train.last_success.is_some());

    let changes = engine.changes(&first).await.unwrap();
    assert!(changes.changes.is_empty(), "{:?}", changes.changes);
    let succeeded = engine.explain_run(&since).await.unwrap();
    assert_eq!(succeeded.changes, None);
    let only = engine.changes(&"report-1".parse().unwrap()).await.unwrap();
    assert_eq!((only.since, only.failed.len()), (None, 0));
    world.close().await;
}
