//! The logs and summaries of many iterations in one object.

use std::collections::BTreeSet;

use bytes::Bytes;
use meson_artifacts::{BlobStore, LogKey, LogScope, LogStore, SUMMARY};

use crate::common::fixture;

fn key(iteration: &str, stream: &str) -> LogKey {
    LogKey {
        run: "sweep-1".into(),
        step: "fit".into(),
        iteration: iteration.into(),
        attempt: 1,
        rank: 0,
        stream: stream.into(),
    }
}

fn whole(iteration: &str, stream: &str) -> (LogKey, Bytes) {
    (
        key(iteration, stream),
        format!("{stream} of {iteration}").into(),
    )
}

async fn read(logs: &LogStore, iteration: &str) -> Bytes {
    logs.read(&key(iteration, "stdout"), 0, 100)
        .await
        .unwrap()
        .bytes
}

/// The tests that every kind of store must pass.
pub(crate) async fn suite(store: &BlobStore) {
    let logs = LogStore::new(store);
    let iterations = ["", "0", "255", "256", "3-7", "3-8"];
    let mut streams = Vec::from_iter(iterations.map(|it| whole(it, "stdout")));
    streams.extend([whole("", SUMMARY), whole("3-8", SUMMARY)]);
    for _ in 0..2 {
        logs.put_whole(streams.clone()).await.unwrap();
    }
    for iteration in iterations {
        let (key, expected) = whole(iteration, "stdout");
        assert_eq!(read(&logs, iteration).await, expected);
        for listed in [logs.list(key.scope()).await, logs.list_task(&key).await] {
            let listed = Vec::from_iter(
                listed
                    .unwrap()
                    .into_iter()
                    .map(|it| (it.key, it.end_offset)),
            );
            assert_eq!(listed, [(key.clone(), expected.len() as u64)]);
        }
    }
    assert_eq!(read(&logs, "1").await, "");
    for (from, expected, next) in [(7, "of", 9), (11, "", 11), (99, "", 99)] {
        let part = logs.read(&key("0", "stdout"), from, 2).await.unwrap();
        assert_eq!((part.bytes, part.next_offset), (expected.into(), next));
    }
    for (step, count) in [(None, 6), (Some("fit"), 6), (Some("other"), 0)] {
        let scope = LogScope {
            step,
            .."sweep-1".into()
        };
        assert_eq!(logs.list(scope).await.unwrap().len(), count);
    }
    let summaries = BTreeSet::from_iter(logs.summaries("sweep-1".into()).await.unwrap());
    assert_eq!(summaries, [key("", SUMMARY), key("3-8", SUMMARY)].into());
    for (iteration, count) in [("", 1), ("3-8", 1), ("3-7", 0)] {
        let scope = LogScope {
            run: "sweep-1",
            step: Some("fit"),
            iteration: Some(iteration),
        };
        assert_eq!(logs.summaries(scope).await.unwrap().len(), count);
    }
    assert_eq!(
        logs.summary(&key("3-8", "stdout")).await.unwrap(),
        "summary of 3-8"
    );
    assert!(logs.summary(&key("3-7", "stdout")).await.is_err());
    // Three packs, and the two objects of the step outside of loops.
    assert_eq!(logs.delete_run("sweep-1").await.unwrap(), 5);
}

#[tokio::test]
async fn pack_of_cluster_version_7_opens_and_damage_is_an_error() {
    let fixture = fixture();
    let folder = fixture.path("store/logs/sweep-1/=packs/fit/2-1");
    std::fs::create_dir_all(&folder).unwrap();
    let file = folder.join(format!("0002{}.0123456789abcdef", "0".repeat(60)));
    let content =
        b"\x91\x84\xa9iteration\xa52-265\xa7attempt\x01\xa6stream\xa6stdout\xa5bytes\xc4\x02hi";
    std::fs::write(&file, content).unwrap();
    let logs = LogStore::new(&fixture.store);
    assert_eq!(read(&logs, "2-265").await, "hi");
    std::fs::write(&file, &content[..20]).unwrap();
    assert!(logs.read(&key("2-265", "stdout"), 0, 100).await.is_err());
    assert_eq!(
        read(&logs, "2-266").await,
        "",
        "it does not fetch that pack"
    );
}

#[tokio::test]
async fn restored_run_keeps_only_the_packed_attempts_that_it_knows() {
    let fixture = fixture();
    let logs = LogStore::new(&fixture.store);
    logs.put_whole(["1", "2"].map(|it| whole(it, "stdout")).into())
        .await
        .unwrap();
    let known = [("fit".to_owned(), "1".to_owned(), 1)].into();
    assert_eq!(
        logs.move_unknown("sweep-1", &known, "lost").await.unwrap(),
        1
    );
    assert_eq!(read(&logs, "1").await, "stdout of 1");
    assert_eq!(read(&logs, "2").await, "");
    let moved = fixture.path("store/lost/logs/sweep-1/fit/2/000001/stdout/00000000000000000000");
    assert_eq!(std::fs::read_to_string(moved).unwrap(), "stdout of 2");
}
