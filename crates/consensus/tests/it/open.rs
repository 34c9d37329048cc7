//! Opening and reopening data directories.

use std::{fs, sync::Arc};

use bytes::Bytes;
use meson_consensus::{
    ClusterId, ConsensusNode, Consistency, LogIndex, Member, NodeId, OpenError, Options,
    ProposeError, ShardId, SnapshotPolicy,
};
use tempfile::TempDir;

use crate::support::{DEADLINE, TextMachine, get, leads, open, options, propose, until};

fn with_snapshots(shards: u16, snapshots: SnapshotPolicy) -> Options {
    Options {
        snapshots,
        ..options(shards)
    }
}

async fn refusal(dir: &TempDir, options: Options) -> OpenError {
    match ConsensusNode::open(dir.path(), options, Arc::new(TextMachine)).await {
        Ok(_) => panic!("the directory was opened"),
        Err(error) => error,
    }
}

#[tokio::test]
async fn a_directory_of_another_cluster_or_node_is_refused() {
    let dir = TempDir::new().unwrap();
    open(dir.path(), options(2)).await.shutdown().await;
    let other_cluster = Options {
        cluster_id: ClusterId::new("other"),
        ..options(2)
    };
    assert!(matches!(
        refusal(&dir, other_cluster).await,
        OpenError::OtherCluster { .. }
    ));
    let other_node = Options::single(ClusterId::new("test"), NodeId::new(2), 2);
    assert!(matches!(
        refusal(&dir, other_node).await,
        OpenError::OtherNode { .. }
    ));
    assert!(matches!(
        refusal(&dir, options(3)).await,
        OpenError::OtherShards {
            expected: 3,
            found: 2,
            ..
        }
    ));
    open(dir.path(), options(2)).await.shutdown().await;
}

#[tokio::test]
async fn a_directory_in_use_is_locked() {
    let dir = TempDir::new().unwrap();
    let node = open(dir.path(), options(1)).await;
    assert!(matches!(
        refusal(&dir, options(1)).await,
        OpenError::Locked { .. }
    ));
    node.shutdown().await;
    open(dir.path(), options(1)).await.shutdown().await;
}

#[tokio::test]
async fn a_directory_of_a_newer_release_is_refused() {
    let dir = TempDir::new().unwrap();
    open(dir.path(), options(1)).await.shutdown().await;
    fs::write(
        dir.path().join("node/identity"),
        r#"{"format": 2, "something": "else"}"#,
    )
    .unwrap();
    assert!(matches!(
        refusal(&dir, options(1)).await,
        OpenError::NewerFormat {
            found: 2,
            supported: 1,
            ..
        }
    ));
}

#[tokio::test]
async fn a_directory_with_missing_files_is_refused() {
    for part in ["node/identity", "node/db", "node/snapshots"] {
        let dir = TempDir::new().unwrap();
        open(dir.path(), options(1)).await.shutdown().await;
        let path = dir.path().join(part);
        if path.is_dir() {
            fs::remove_dir_all(&path).unwrap()
        } else {
            fs::remove_file(&path).unwrap()
        }
        let error = refusal(&dir, options(1)).await;
        assert!(
            matches!(&error, OpenError::Damaged { reason, .. } if reason.contains(part)),
            "{error}"
        );
    }
    let dir = TempDir::new().unwrap();
    open(dir.path(), options(1)).await.shutdown().await;
    fs::write(dir.path().join("node/identity"), "{").unwrap();
    assert!(matches!(
        refusal(&dir, options(1)).await,
        OpenError::Damaged { .. }
    ));
}

#[tokio::test]
async fn an_interrupted_first_start_is_repeated() {
    let dir = TempDir::new().unwrap();
    fs::create_dir_all(dir.path().join("node.creating/db")).unwrap();
    fs::write(dir.path().join("node.creating/db/lock"), "").unwrap();
    let node = open(dir.path(), options(1)).await;
    leads(&node.shards()[0]).await;
    node.shutdown().await;
    assert!(!dir.path().join("node.creating").exists());
}

#[tokio::test]
async fn options_out_of_range_are_refused() {
    let dir = TempDir::new().unwrap();
    assert!(matches!(
        refusal(&dir, options(0)).await,
        OpenError::Options { .. }
    ));
    let without_this_node = Options {
        members: [(NodeId::new(9), Member::default())].into(),
        ..options(1)
    };
    assert!(matches!(
        refusal(&dir, without_this_node).await,
        OpenError::Options { .. }
    ));
}

#[tokio::test]
async fn a_reopened_node_has_all_data_and_a_later_term() {
    let dir = TempDir::new().unwrap();
    let mut terms = Vec::new();
    for round in 0..3 {
        let node = open(dir.path(), options(3)).await;
        for shard in node.shards() {
            let fence = leads(shard).await;
            if shard.id() == ShardId::new(2) {
                terms.push(fence);
            }
            for earlier in 0..round {
                assert_eq!(
                    get(shard, &format!("round-{earlier}")).await.as_deref(),
                    Some("done")
                );
            }
            propose(shard, fence, format!("set round-{round} done")).await;
        }
        node.shutdown().await;
    }
    assert!(
        terms.is_sorted() && terms[0] < terms[1] && terms[1] < terms[2],
        "{terms:?}"
    );
}

#[tokio::test]
async fn a_snapshot_shortens_the_log_without_losing_data() {
    let dir = TempDir::new().unwrap();
    let snapshots = SnapshotPolicy {
        every_entries: 50,
        keep_entries: 5,
        ..SnapshotPolicy::default()
    };
    let node = open(dir.path(), with_snapshots(1, snapshots)).await;
    let shard = &node.shards()[0];
    let fence = leads(shard).await;
    for n in 0..200 {
        propose(shard, fence, format!("set key-{n:03} {n}")).await;
    }
    until("the log is purged", || {
        shard.status().purged_index >= Some(LogIndex::new(100))
    })
    .await;
    let status = shard.status();
    assert!(status.snapshot_index > status.purged_index, "{status:?}");
    assert!(status.last_index >= Some(LogIndex::new(200)), "{status:?}");
    node.shutdown().await;

    let node = open(dir.path(), with_snapshots(1, snapshots)).await;
    let shard = &node.shards()[0];
    leads(shard).await;
    let view = shard.read(Consistency::Linearizable).await.unwrap();
    assert_eq!(view.scan(b"key-", None, usize::MAX).unwrap().len(), 200);
    drop(view);
    assert!(shard.status().purged_index >= Some(LogIndex::new(100)));
    node.shutdown().await;
}

#[tokio::test]
async fn a_log_with_many_bytes_is_shortened() {
    let dir = TempDir::new().unwrap();
    let snapshots = SnapshotPolicy {
        every_entries: 1_000_000,
        every_log_bytes: 200_000,
        keep_entries: 0,
    };
    let node = open(dir.path(), with_snapshots(1, snapshots)).await;
    let shard = &node.shards()[0];
    let fence = leads(shard).await;
    for n in 0..40 {
        let text = "x".repeat(10_000 + n);
        propose(shard, fence, format!("set key-0 {text}")).await;
    }
    tokio::time::timeout(DEADLINE, async {
        while shard.status().log_bytes > 200_000 {
            tokio::time::sleep(std::time::Duration::from_millis(20)).await;
        }
    })
    .await
    .expect("the log is shortened");
    assert_eq!(
        get(shard, "key-0").await.map(|value| value.len()),
        Some(10_039)
    );
    node.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_closed_node_can_be_reopened_at_once() {
    let dir = TempDir::new().unwrap();
    // With this policy, the node often writes a snapshot during the shutdown.
    let snapshots = SnapshotPolicy {
        every_entries: 3,
        keep_entries: 0,
        ..SnapshotPolicy::default()
    };
    for round in 0..25 {
        let node = open(dir.path(), with_snapshots(3, snapshots)).await;
        for shard in node.shards() {
            let fence = leads(shard).await;
            for n in 0..4 {
                propose(shard, fence, format!("set key-{n} {round}")).await;
            }
        }
        node.shutdown().await;
    }
}

#[tokio::test]
async fn an_unreadable_command_stops_the_node_at_each_start() {
    let dir = TempDir::new().unwrap();
    let node = open(dir.path(), options(1)).await;
    let shard = &node.shards()[0];
    let fence = leads(shard).await;
    propose(shard, fence, "set key 1").await;
    let error = shard.propose(fence, Bytes::from("newer")).await;
    assert!(
        matches!(error, Err(ProposeError::Fatal { .. })),
        "{error:?}"
    );
    let failure = node.failures().borrow().clone().unwrap();
    assert_eq!(failure.remedy, "install release 9");
    assert!(failure.action.contains("entry"), "{failure}");
    node.shutdown().await;
    drop(node);

    // The command is still in the log. This release must not skip it.
    let again = ConsensusNode::open(dir.path(), options(1), Arc::new(TextMachine)).await;
    if let Ok(node) = again {
        let mut failures = node.failures();
        let failed = failures.wait_for(Option::is_some);
        let failed = tokio::time::timeout(DEADLINE, failed).await;
        assert!(failed.expect("in time").is_ok());
        node.shutdown().await;
    }
}

#[tokio::test]
async fn live_keys_equal_the_stored_ones_also_after_a_restart() {
    let dir = TempDir::new().unwrap();
    for round in 0..2 {
        let node = open(dir.path(), options(1)).await;
        let shard = &node.shards()[0];
        let term = leads(shard).await;
        for n in 0..10 {
            propose(shard, term, format!("set key-{n}-{round} v")).await;
            propose(shard, term, format!("del key-{}-{round}", n / 2)).await;
        }
        propose(shard, term, "set later v").await;
        let view = shard.read(Consistency::Linearizable).await.unwrap();
        propose(shard, term, format!("set key-7-{round}-unseen v")).await;
        assert_eq!(view.scan(b"key-", None, 99).unwrap().len(), 5 + 6 * round);
        for (prefix, from, limit) in [
            ("key-", "", 99),
            ("key-", "key-7", 2),
            ("key-9", "", 99),
            ("l", "", 99),
        ] {
            let (prefix, from) = (prefix.as_bytes(), Some(from.as_bytes()));
            assert_eq!(
                view.scan_live(prefix, from, limit).unwrap(),
                view.scan(prefix, from, limit).unwrap()
            );
        }
        drop(view);
        node.shutdown().await;
    }
}
