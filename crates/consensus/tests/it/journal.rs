//! Journals that have changed while their node was stopped.

use std::{fs, path::Path, sync::Arc, time::Duration};

use meson_consensus::{ConsensusNode, OpenError};
use tempfile::TempDir;

use crate::support::{TextMachine, leads, open, options, propose};

const JOURNAL: &str = "node/db/0.jnl";
const SEAL: &str = "node/seal";

/// Runs a node for some seconds of the paused clock, and returns its journal.
async fn run(dir: &Path) -> Vec<u8> {
    let node = open(dir, options(1)).await;
    let shard = &node.shards()[0];
    let term = leads(shard).await;
    for _ in 0..3 {
        tokio::time::sleep(Duration::from_secs(1)).await;
        propose(shard, term, "set key 1").await;
    }
    node.shutdown().await;
    fs::read(dir.join(JOURNAL)).expect("a journal")
}

async fn assert_refused(dir: &Path, journal: &[u8], cause: &str) {
    fs::write(dir.join(JOURNAL), journal).expect("a journal");
    let opened = ConsensusNode::open(dir, options(1), Arc::new(TextMachine)).await;
    let error = opened.map(drop).expect_err("it is refused");
    let text = error.to_string();
    assert!(matches!(error, OpenError::Damaged { .. }), "{text}");
    assert!(text.contains(JOURNAL) && text.contains(cause), "{text}");
}

#[tokio::test(start_paused = true)]
async fn a_shortened_or_changed_journal_is_refused() {
    let dir = TempDir::new().unwrap();
    let dir = dir.path();
    let short = run(dir).await;
    let mut changed = run(dir).await;
    // The sequence number of a batch, which has no checksum in the journal.
    changed[5] ^= 1;
    assert_refused(dir, &changed, "has changed").await;
    assert_refused(dir, &short, "when the node stopped").await;
    // A node that is killed writes no seal.
    fs::remove_file(dir.join(SEAL)).unwrap();
    assert_refused(dir, &short, "was synced").await;
}

#[tokio::test(start_paused = true)]
async fn an_outdated_or_incomplete_seal_is_accepted() {
    let dir = TempDir::new().unwrap();
    let dir = dir.path();
    run(dir).await;
    let seal = fs::read(dir.join(SEAL)).unwrap();
    for length in [seal.len() / 2, seal.len()] {
        fs::write(dir.join(SEAL), &seal[..length]).unwrap();
        run(dir).await;
    }
}
