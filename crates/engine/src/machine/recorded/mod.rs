//! Tests that this release can read the data of earlier releases, and derives the same state from it.
//!
//! `tests/recorded` has a folder for each release:
//!
//! * `commands`: committed commands, one per line, in hexadecimal digits.
//! * `state`: the keys and values after these commands, as escaped text.
//! * `node.tar.gz`: the data directory of a coordinator that has committed them.
//!
//! If a test fails, coordinators of two releases would have different states, or an upgraded
//! coordinator could not open its data. Change the code, not the recorded files.
//! `tests/recorded/README.md` explains how to record a release.

mod samples;

use std::fmt::Write as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use meson_consensus::{
    ClusterId, ConsensusNode, Consistency, NodeId, Options, Shard, SnapshotPolicy,
};

use self::samples::samples;
use super::{ShardMachine, command, version::RELEASE};

fn folder() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/recorded")
}

fn releases() -> Vec<PathBuf> {
    let entries = std::fs::read_dir(folder()).unwrap();
    let mut releases: Vec<PathBuf> = entries
        .map(|entry| entry.unwrap().path())
        .filter(|path| path.is_dir())
        .collect();
    releases.sort();
    assert!(!releases.is_empty());
    releases
}

async fn open(dir: &Path) -> ConsensusNode {
    let options = Options {
        // So the directory contains a snapshot, a truncated log, and entries after the snapshot.
        snapshots: SnapshotPolicy {
            every_entries: 5,
            keep_entries: 0,
            ..SnapshotPolicy::default()
        },
        ..Options::single(ClusterId::new("recorded"), NodeId::new(1), 1)
    };
    ConsensusNode::open(dir, options, Arc::new(ShardMachine))
        .await
        .unwrap()
}

/// Commits commands and returns the resulting state.
async fn replay(dir: &Path, commands: &[Vec<u8>]) -> String {
    let node = open(dir).await;
    let shard = &node.shards()[0];
    let term = shard.wait_until_leader().await.unwrap();
    for command in commands {
        let committed = shard.propose(term, command.clone().into()).await.unwrap();
        let response: super::Response = command::decode(&committed.response).unwrap();
        assert!(
            !matches!(response, super::Response::Refused { .. }),
            "{response:?}"
        );
    }
    let state = dump(shard).await;
    node.shutdown().await;
    state
}

async fn dump(shard: &Shard) -> String {
    let view = shard.read(Consistency::Linearizable).await.unwrap();
    let mut text = String::new();
    for (key, value) in view.scan(b"", None, usize::MAX).unwrap() {
        writeln!(text, "{} = {}", key.escape_ascii(), value.escape_ascii()).unwrap();
    }
    text
}

#[tokio::test]
async fn commands_of_each_release_have_the_same_effect() {
    for release in releases() {
        let commands = std::fs::read_to_string(release.join("commands")).unwrap();
        let commands: Vec<Vec<u8>> = commands
            .lines()
            .map(|line| hex::decode(line).unwrap())
            .collect();
        let expected = std::fs::read_to_string(release.join("state")).unwrap();
        let dir = tempfile::tempdir().unwrap();
        let state = replay(dir.path(), &commands).await;
        for (found, expected) in state.lines().zip(expected.lines()) {
            assert_eq!(found, expected, "{}", release.display());
        }
        assert_eq!(state.lines().count(), expected.lines().count());
    }
}

#[tokio::test]
async fn data_directory_of_each_release_opens() {
    for release in releases() {
        let archive = std::fs::File::open(release.join("node.tar.gz")).unwrap();
        let dir = tempfile::tempdir().unwrap();
        tar::Archive::new(flate2::read::GzDecoder::new(archive))
            .unpack(dir.path())
            .unwrap();
        let expected = std::fs::read_to_string(release.join("state")).unwrap();
        assert_eq!(replay(dir.path(), &[]).await, expected);
    }
}

#[tokio::test]
#[ignore = "writes the files of a new release; see tests/recorded/README.md"]
async fn record_this_release() {
    let release = folder().join(RELEASE);
    std::fs::create_dir_all(&release).unwrap();
    let commands: Vec<Vec<u8>> = samples()
        .iter()
        .map(|command| command::written(command).unwrap())
        .collect();
    let dir = tempfile::tempdir().unwrap();
    let state = replay(dir.path(), &commands).await;
    let lines: Vec<String> = commands.iter().map(hex::encode).collect();
    std::fs::write(release.join("commands"), lines.join("\n") + "\n").unwrap();
    std::fs::write(release.join("state"), state).unwrap();
    let archive = std::fs::File::create(release.join("node.tar.gz")).unwrap();
    let archive = flate2::write::GzEncoder::new(archive, flate2::Compression::best());
    let mut archive = tar::Builder::new(archive);
    archive.append_dir_all("", dir.path()).unwrap();
    archive.into_inner().unwrap().finish().unwrap();
}
