//! Appending, reading and compacting logs.

use bytes::Bytes;
use meson_artifacts::{BlobStore, Error, LogKey, LogStore, MAX_SEGMENT_BYTES};
use proptest::prelude::*;

use crate::common::{fixture, noise};

pub(crate) fn key(step: &str, stream: &str) -> LogKey {
    LogKey {
        run: "recommendations-1a".into(),
        step: step.into(),
        iteration: "region=de/1".into(),
        attempt: 2,
        rank: 0,
        stream: stream.into(),
    }
}

async fn append(logs: &LogStore, key: &LogKey, offset: u64, text: &str) {
    logs.append(key, offset, Bytes::copy_from_slice(text.as_bytes()))
        .await
        .unwrap();
}

async fn read(logs: &LogStore, key: &LogKey, from: u64, limit: usize) -> (String, u64) {
    let chunk = logs.read(key, from, limit).await.unwrap();
    assert_eq!(chunk.missing, []);
    (
        String::from_utf8(chunk.bytes.to_vec()).unwrap(),
        chunk.next_offset,
    )
}

#[tokio::test]
async fn report_has_few_files_and_is_deleted_with_the_logs() {
    let fixture = fixture();
    let logs = LogStore::new(&fixture.store);
    let out = key("train", "stdout");
    append(&logs, &out, 0, "hello").await;
    let put = async |file: &str, text: &'static str| {
        let bytes = Bytes::from_static(text.as_bytes());
        logs.put_report_file(&out, file, bytes, 2).await.unwrap()
    };
    assert!(put("report.md", "old").await && put("a.png", "png").await);
    assert!(put("report.md", "new").await, "replaced");
    assert!(!put("b.png", "png").await, "too many files");
    let read = async |file: &str| logs.report_file(&out, file).await.unwrap();
    assert_eq!(read("report.md").await.as_deref(), Some(&b"new"[..]));
    assert_eq!(read("b.png").await, None);
    assert_eq!(logs.list(out.run.as_str().into()).await.unwrap().len(), 1);
    logs.delete_run(&out.run).await.unwrap();
    assert_eq!(read("report.md").await, None);
}

/// The tests that every kind of store must pass.
pub(crate) async fn suite(store: &BlobStore) {
    let logs = LogStore::new(store);
    let out = key("train", "stdout");
    logs.delete_run(&out.run).await.unwrap();
    assert_eq!(
        read(&logs, &out, 0, 100).await,
        (String::new(), 0),
        "nothing stored yet"
    );
    assert_eq!(logs.list(out.run.as_str().into()).await.unwrap(), []);

    append(&logs, &out, 0, "hello ").await;
    append(&logs, &out, 6, "world\n").await;
    append(&logs, &out, 6, "world\n").await; // a repeated segment
    assert_eq!(
        read(&logs, &out, 0, 100).await,
        ("hello world\n".into(), 12)
    );
    assert_eq!(
        read(&logs, &out, 3, 5).await,
        ("lo wo".into(), 8),
        "across segments"
    );
    assert_eq!(
        read(&logs, &out, 12, 100).await,
        (String::new(), 12),
        "at the end"
    );

    // Overlapping segments. Of two with the same offset, the longer one is kept.
    append(&logs, &out, 4, "o world\nand ").await;
    append(&logs, &out, 6, "world\nand more\n").await;
    append(&logs, &out, 6, "wor").await; // ignored, because it is shorter
    assert_eq!(
        read(&logs, &out, 0, 100).await,
        ("hello world\nand more\n".into(), 21)
    );

    // A gap from 21 to 30.
    append(&logs, &out, 30, "the end").await;
    let chunk = logs.read(&out, 15, 100).await.unwrap();
    assert_eq!(
        (&chunk.bytes[..], chunk.next_offset),
        (&b" more\nthe end"[..], 37)
    );
    assert_eq!((chunk.missing.len(), &chunk.missing[0]), (1, &(21..30)));
    let before = logs.read(&out, 15, 6).await.unwrap();
    assert_eq!(
        (before.next_offset, before.missing.len()),
        (21, 0),
        "the gap is after the limit"
    );

    let other = key("a/b step", "stderr");
    append(&logs, &other, 0, "oops").await;
    let listed = logs.list(out.run.as_str().into()).await.unwrap();
    let shown: Vec<_> = listed
        .iter()
        .map(|l| (&l.key, l.end_offset, l.segments))
        .collect();
    assert_eq!(shown, [(&other, 4, 1), (&out, 37, 4)]);

    assert_eq!(
        logs.compact(&out).await.unwrap(),
        2,
        "one on each side of the gap"
    );
    assert_eq!(logs.compact(&out).await.unwrap(), 2);
    assert_eq!(
        logs.read(&out, 15, 100).await.unwrap(),
        chunk,
        "reads the same"
    );
    assert_eq!(read(&logs, &out, 0, 21).await.0, "hello world\nand more\n");
    append(&logs, &out, 6, "world\n").await; // a repeated segment after the compaction
    assert_eq!(read(&logs, &out, 0, 21).await.0, "hello world\nand more\n");

    assert_eq!(logs.delete_run(&out.run).await.unwrap(), 4);
    assert_eq!(logs.list(out.run.as_str().into()).await.unwrap(), []);
}

#[tokio::test]
async fn compaction_limits_the_size_of_segments() {
    let logs = LogStore::new(&fixture().store);
    let out = key("train", "stdout");
    let content = noise(20 << 20, 5);
    let step = 2 << 20;
    for offset in (0..content.len()).step_by(step) {
        let piece = content.slice(offset..offset + step);
        logs.append(&out, offset as u64, piece).await.unwrap();
    }
    let whole = |limit: usize| {
        let (logs, out) = (logs.clone(), out.clone());
        async move {
            let (mut bytes, mut at) = (Vec::new(), 0);
            loop {
                let chunk = logs.read(&out, at, limit).await.unwrap();
                if chunk.bytes.is_empty() {
                    return bytes;
                }
                bytes.extend_from_slice(&chunk.bytes);
                at = chunk.next_offset;
            }
        }
    };
    assert!(whole(3 << 20).await == content);
    assert_eq!(logs.compact(&out).await.unwrap(), 2, "16 MiB and the rest");
    assert!(whole(3 << 20).await == content);
}

#[tokio::test]
async fn compaction_includes_all_tasks_of_an_attempt() {
    let fixture = fixture();
    let logs = LogStore::new(&fixture.store);
    let (out, other) = (
        key("s", "stdout"),
        LogKey {
            attempt: 3,
            ..key("s", "stdout")
        },
    );
    let mate = LogKey {
        rank: 1,
        ..out.clone()
    };
    for key in [&out, &other, &mate] {
        for n in 0..4 {
            append(&logs, key, n * 2, "ab").await;
        }
    }
    logs.compact_attempt(&out.run, &out.step, &out.iteration, out.attempt)
        .await
        .unwrap();
    for (log, segments) in logs
        .list(out.run.as_str().into())
        .await
        .unwrap()
        .iter()
        .zip([1, 1, 4])
    {
        assert_eq!((log.segments, log.end_offset), (segments, 8), "{log:?}");
    }
    assert_eq!(read(&logs, &mate, 0, 100).await.0, "abababab");
}

#[tokio::test]
async fn a_segment_above_the_limit_is_refused() {
    let logs = LogStore::new(&fixture().store);
    let error = logs
        .append(&key("s", "stdout"), 0, noise(MAX_SEGMENT_BYTES + 1, 1))
        .await
        .unwrap_err();
    assert!(
        matches!(
            error,
            Error::TooLarge {
                name: "MAX_SEGMENT_BYTES",
                ..
            }
        ),
        "{error}"
    );
}

#[tokio::test]
async fn names_cannot_lead_out_of_the_logs_folder() {
    let fixture = fixture();
    let logs = LogStore::new(&fixture.store);
    for name in [
        "..", "../../x", "/etc", ".", "", "a/b", "~", "=", "%2e%2e", "x#1", "ü",
    ] {
        let out = LogKey {
            run: name.into(),
            step: name.into(),
            iteration: name.into(),
            attempt: 0,
            rank: 7,
            stream: name.into(),
        };
        append(&logs, &out, 0, name).await;
        assert_eq!(read(&logs, &out, 0, 100).await.0, name);
        let listed = logs.list(name.into()).await.unwrap();
        if !name.is_empty() {
            assert_eq!(listed[0].key, out);
        }
    }
    let mut entries: Vec<_> = std::fs::read_dir(fixture.path("store"))
        .unwrap()
        .map(|entry| entry.unwrap().file_name())
        .collect();
    entries.sort_unstable();
    assert_eq!(entries, ["logs"]);
    assert_eq!(std::fs::read_dir(fixture.folder.path()).unwrap().count(), 1);
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 24, ..ProptestConfig::default() })]

    /// Any set of overlapping segments reads as the original text, before and after the compaction. Missing
    /// ranges are reported.
    #[test]
    fn overlapping_segments_read_as_the_original(
        cuts in prop::collection::vec((0..200usize, 1..60usize), 1..20),
        limit in 1..50usize,
    ) {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        runtime.block_on(async {
            let fixture = fixture();
            let logs = LogStore::new(&fixture.store);
            let out = key("s", "stdout");
            let content = noise(260, 1);
            let mut covered = [false; 260];
            for (start, length) in &cuts {
                logs.append(&out, *start as u64, content.slice(*start..start + length)).await.unwrap();
                covered[*start..start + length].fill(true);
            }
            for compacted in [false, true] {
                if compacted {
                    logs.compact(&out).await.unwrap();
                }
                let mut at = 0;
                let mut seen = vec![None; 260];
                loop {
                    let chunk = logs.read(&out, at, limit).await.unwrap();
                    if chunk.bytes.is_empty() {
                        break;
                    }
                    let gap = |at: u64| chunk.missing.iter().any(|gap| gap.contains(&at));
                    let offsets = (at..chunk.next_offset).filter(|at| !gap(*at));
                    for (offset, byte) in offsets.zip(&chunk.bytes) {
                        seen[usize::try_from(offset).unwrap()] = Some(*byte);
                    }
                    at = chunk.next_offset;
                }
                for (offset, seen) in seen.iter().enumerate() {
                    assert_eq!(*seen, covered[offset].then(|| content[offset]), "at {offset}");
                }
            }
        });
    }
}

#[tokio::test]
async fn merged_segment_replaces_only_those_that_it_contains() {
    let fixture = fixture();
    let (logs, out) = (LogStore::new(&fixture.store), key("train", "stdout"));
    for (offset, text) in [(0, "a"), (1, "b"), (2, "c"), (3, "de"), (5, "f")] {
        append(&logs, &out, offset, text).await;
    }
    logs.merge(&out, 1, "bcd".into()).await.unwrap();
    assert_eq!(
        logs.list(out.run.as_str().into()).await.unwrap()[0].segments,
        4
    );
    assert_eq!(read(&logs, &out, 0, 100).await, ("abcdef".into(), 6));
}

#[tokio::test]
async fn gap_becomes_a_line_with_its_size() {
    let fixture = fixture();
    let (logs, out) = (LogStore::new(&fixture.store), key("train", "stdout"));
    for (offset, text) in [(0, "one"), (10, "two"), (15, "three")] {
        append(&logs, &out, offset, text).await;
    }
    let note =
        |count| format!("\nmeson: {count} bytes are missing here: they did not reach the store\n");
    let text = logs.read(&out, 1, 100).await.unwrap().with_notes(1);
    assert_eq!(text, format!("ne{}two{}three", note(7), note(2)));
}

#[tokio::test]
async fn reader_continues_after_its_listed_segments_are_joined() {
    let fixture = fixture();
    let (logs, out) = (LogStore::new(&fixture.store), key("train", "stdout"));
    for (offset, text) in [(0, "ab"), (2, "cd"), (4, "ef"), (6, "gh"), (8, "ij")] {
        append(&logs, &out, offset, text).await;
    }
    assert_eq!(read(&logs, &out, 0, 3).await, ("abc".into(), 3));
    assert_eq!(read(&logs, &out, 3, 2).await, ("de".into(), 5));
    logs.compact(&out).await.unwrap();
    assert_eq!(read(&logs, &out, 5, 100).await, ("fghij".into(), 10));
}
