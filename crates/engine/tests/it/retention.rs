//! Tests that expired and unused data is deleted, and other data is kept.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, SystemTime};

use bytes::Bytes;
use meson_artifacts::{
    BlobRef, BlobStore, Digest, LogKey, LogStore, Piece, PieceList, StoreConfig,
};
use meson_consensus::Consistency;
use meson_core::expression::ArtifactRef;
use meson_core::units;
use meson_engine::{EngineOptions, ErrorKind};

use crate::flows::{child, noop, producer, sequence, task, workflow};
use crate::scripted::{Cluster, Fate};
use crate::world::{World, request, until};

const SOON: Duration = Duration::from_millis(20);

fn store(dir: &std::path::Path) -> BlobStore {
    let url = format!("file://{}", dir.join("store").display());
    BlobStore::open(&StoreConfig::new(url)).unwrap()
}

fn keep(options: &mut EngineOptions, blobs: &BlobStore, runs: Option<units::Duration>) {
    options.stores = Some(blobs.clone().into());
    options.retention.runs = runs;
    options.retention.every = SOON;
}

/// Returns the keys with these prefixes, from all shards.
pub(crate) async fn keys(world: &World, prefixes: &[&str]) -> Vec<String> {
    let mut found = Vec::new();
    for shard in world.node.shards() {
        let view = shard.read(Consistency::Stale).await.unwrap();
        for prefix in prefixes {
            let page = view.scan(prefix.as_bytes(), None, 100).unwrap();
            found.extend(
                page.iter()
                    .map(|(key, _)| String::from_utf8_lossy(key).into_owned()),
            );
        }
    }
    found
}

#[actix::test]
async fn run_is_deleted_after_its_retention_time() {
    let dir = tempfile::tempdir().unwrap();
    let blobs = store(dir.path());
    let world = World::open_with(dir.path(), &Cluster::willing(), 2, |options| {
        keep(options, &blobs, Some(units::Duration(1)));
    })
    .await;
    let logs = LogStore::new(&blobs);
    let key = |run: &str| LogKey {
        run: run.to_owned(),
        step: "a".to_owned(),
        iteration: String::new(),
        attempt: 1,
        rank: 0,
        stream: "stdout".to_owned(),
    };
    for run in ["short-1", "long-1"] {
        let text = Bytes::from_static(b"hello");
        logs.append(&key(run), 0, text).await.unwrap();
    }
    let mut long = workflow("long", task("a"));
    long.retention = Some(units::Duration::from_secs(3_600));
    let kept = world.submit("long-1", &long).await;
    assert_eq!(world.ended(&kept).await.state, "succeeded");
    let short = workflow("short", sequence([task("a").into(), noop("b").into()]));
    let gone = world.submit("short-1", &short).await;
    until("a deleted run", async || {
        world
            .engine
            .summary(&gone)
            .await
            .is_err_and(|error| error.code() == "run_not_found")
    })
    .await;
    until("no remaining data", async || {
        keys(&world, &["run/short", "gone/", "end/", "new/"])
            .await
            .len()
            == 2
            && logs.list("short-1".into()).await.unwrap().is_empty()
    })
    .await;
    assert_eq!(logs.list("long-1".into()).await.unwrap().len(), 1);
    assert_eq!(
        world.engine.summary(&kept).await.unwrap().state,
        "succeeded"
    );
    world.close().await;
}

#[actix::test]
async fn only_ended_runs_can_be_deleted() {
    let dir = tempfile::tempdir().unwrap();
    let cluster = Cluster::hanging();
    let world = World::open(dir.path(), &cluster).await;
    let inner = workflow("inner", task("a"));
    let flow = sequence([child("sub", inner).into()]);
    let run = world.submit("outer-1", &workflow("outer", flow)).await;
    let mut inner = None;
    until("a child run", async || {
        let runs = world
            .engine
            .runs(None, 10, Some("inner"), None, meson_engine::Coverage::Whole);
        inner = runs.await.unwrap().items.first().map(|run| run.id.clone());
        inner.is_some()
    })
    .await;
    let inner = inner.unwrap();

    let refused = world.engine.delete(&run).await.unwrap_err();
    assert_eq!(
        (refused.code(), refused.kind()),
        ("wrong_state", ErrorKind::Conflict)
    );
    let refused = world.engine.delete(&inner).await.unwrap_err();
    assert!(refused.to_string().contains("outer-1"), "{refused}");

    world.engine.cancel(&run, "").await.unwrap();
    assert_eq!(world.ended(&run).await.state, "cancelled");
    world.ended(&inner).await;
    for run in [&inner, &run] {
        world.engine.delete(run).await.unwrap();
        let missing = world.engine.run(run).await.unwrap_err();
        assert_eq!(missing.code(), "run_not_found");
    }
    let again = world.engine.retry(&run, None).await.unwrap_err();
    assert_eq!(again.code(), "run_not_found");
    until("no remaining data", async || {
        keys(&world, &["run/", "gone/", "end/", "new/"])
            .await
            .is_empty()
    })
    .await;
    // The id can be used again.
    world
        .engine
        .submit(request("outer-1", &workflow("outer", noop("a"))))
        .await
        .unwrap();
    world.close().await;
}

#[actix::test]
async fn data_without_a_reference_is_deleted() {
    let dir = tempfile::tempdir().unwrap();
    let blobs = store(dir.path());
    let put = async |text: &'static str| {
        blobs
            .put_bytes(Bytes::from_static(text.as_bytes()))
            .await
            .unwrap()
    };
    let (piece, unused) = (put("a model").await, put("unused").await);
    // Only its list refers to the piece.
    let (digest, bytes) = (piece.digest, piece.bytes);
    let list = PieceList {
        content: vec![Piece { digest, bytes }; 2],
        files: Vec::new(),
    };
    let model = BlobRef {
        digest: Digest::of(b"a modela model"),
        bytes: 2 * bytes,
        ..piece
    };
    blobs.put_list(&model.digest, list.encode()).await.unwrap();
    for (kind, blob) in [("lists", &model), ("blobs", &piece), ("blobs", &unused)] {
        let hex = blob.digest.to_hex();
        let folder = dir
            .path()
            .join(format!("store/{kind}/sha256/{}", &hex[..2]));
        let file = std::fs::File::options()
            .write(true)
            .open(folder.join(&hex[2..]))
            .unwrap();
        file.set_modified(SystemTime::UNIX_EPOCH).unwrap();
    }
    let left = artifact(&model);
    let cluster = Cluster::new(Duration::ZERO, move |_, _| {
        Fate::Succeed([("model".to_owned(), left.to_value())].into())
    });
    const HOUR: units::Duration = units::Duration::from_secs(3_600);
    let hours = Arc::new(AtomicU64::new(0));
    let later = || hours.fetch_add(1, Ordering::Relaxed);
    let world = World::open_with(dir.path(), &cluster, 2, |options| {
        keep(options, &blobs, None);
        let (clock, hours) = (Arc::clone(&options.clock), Arc::clone(&hours));
        options.clock = Arc::new(move || {
            let passed = HOUR.0 * hours.load(Ordering::Relaxed);
            clock.now().after(units::Duration(passed))
        });
        options.retention.artifacts = Some(HOUR);
        options.retention.idle_state = HOUR;
        options.retention.idle_blobs = HOUR;
        options.retention.search_every = SOON;
    })
    .await;
    let engine = &world.engine;
    let bundle = Bytes::from_static(b"scripts");
    let digest = meson_engine::machine::digest_of(&bundle);
    engine.put_bundle(&digest, bundle).await.unwrap();
    let mut first = request("w-1", &workflow("w", producer("train", "model", "global")));
    first.bundle = Some(digest.clone());
    let run = engine.submit(first).await.unwrap().id;
    assert_eq!(world.ended(&run).await.state, "succeeded");

    let exists = async |blob: &BlobRef| {
        blobs
            .locate(&blob.digest, |_| false)
            .await
            .unwrap()
            .is_some()
    };
    // An upload must send a piece again if the retention is about to delete it.
    let name = unused.digest.to_string();
    until("a marked blob", async || !engine.keeps_piece(&name).await).await;
    until("a deleted blob", async || {
        later();
        !exists(&unused).await
    })
    .await;
    // The run refers to these.
    assert!(exists(&model).await && exists(&piece).await);
    assert!(engine.keeps_piece(&piece.digest.to_string()).await);
    assert!(engine.has_bundle(&digest).await.unwrap());
    assert_eq!(
        engine
            .artifacts_with("model", "global")
            .await
            .unwrap()
            .len(),
        1
    );

    engine.delete(&run).await.unwrap();
    until("no data of the deleted run", async || {
        later();
        let state = keys(
            &world,
            &[
                "def/",
                "bun/",
                "art/",
                "entry/result/",
                "entry/result-use/",
                "run/",
                "idle/",
            ],
        )
        .await;
        state.is_empty() && !exists(&model).await && !exists(&piece).await
    })
    .await;
    world.close().await;
}

fn artifact(blob: &BlobRef) -> ArtifactRef {
    ArtifactRef {
        name: "model".to_owned(),
        digest: blob.digest.to_string(),
        bytes: units::Bytes(blob.bytes),
        directory: false,
    }
}
