//! Tests of the keys of owners, and of their conversion in cluster version 3.

use meson_consensus::{Shard, Term};
use meson_core::expression::ArtifactRef;
use meson_core::ids::TaskId;
use meson_core::units::{Bytes, Timestamp};
use meson_core::version::ClusterVersion;

use super::tests::{commit_as_is as commit, events, header, measured, open, reader};
use super::{ArtifactEntry, Command, Deletion, OwnedArtifact};

const DAY: u64 = 86_400_000;

/// Commits a run with one measured attempt.
async fn run(shard: &Shard, term: Term, id: &str, owner: &str, mib: u64, day: u64) {
    let mut header = header(id, day * DAY);
    header.owner = owner.into();
    let mut measure = events(&header.id, 1, &[measured(0, "train", mib)]);
    if let Command::RunEvents { at, .. } = &mut measure {
        *at = header.created_at;
    }
    let create = Command::CreateRun {
        header,
        definition: "{}".into(),
        indexed: true,
        generation: None,
    };
    commit(shard, term, create).await;
    commit(shard, term, measure).await;
}

/// Returns the number of attempts and the highest memory in MiB.
async fn usage(shard: &Shard, owner: &str) -> Option<(u64, u64)> {
    let mut found = reader(shard)
        .await
        .profiles("w", Some(&owner.into()))
        .unwrap();
    assert!(found.len() <= 1, "{found:?}");
    let (step, profile) = found.pop()?;
    assert_eq!(step, "train");
    let samples = profile.samples();
    Some((samples.count(), samples.memory.max() >> 20))
}

fn raise(to: ClusterVersion) -> Command {
    Command::RaiseVersion { to }
}

#[tokio::test]
async fn profile_gets_its_owner_and_stays_apart_from_others() {
    let dir = tempfile::tempdir().unwrap();
    let (node, shard, term) = open(dir.path()).await;
    commit(&shard, term, raise(ClusterVersion::V2)).await;
    run(&shard, term, "w-1", "ml", 100, 1).await;
    commit(&shard, term, raise(ClusterVersion::V3)).await;
    assert_eq!(usage(&shard, "ml").await, Some((1, 100)));
    assert_eq!(usage(&shard, "ads").await, None);
    run(&shard, term, "w-2", "ads", 900, 2).await;
    run(&shard, term, "w-3", "ml", 200, 2).await;
    assert_eq!(usage(&shard, "ml").await, Some((2, 200)));
    assert_eq!(usage(&shard, "ads").await, Some((1, 900)));
    node.shutdown().await;
}

#[tokio::test]
async fn profile_expires_after_its_last_use() {
    let dir = tempfile::tempdir().unwrap();
    let (node, shard, term) = open(dir.path()).await;
    commit(&shard, term, raise(ClusterVersion::V2)).await;
    run(&shard, term, "w-1", "ads", 100, 1).await;
    commit(&shard, term, raise(ClusterVersion::V3)).await;
    run(&shard, term, "w-2", "ml", 100, 1).await;
    run(&shard, term, "w-3", "ml", 100, 5).await;
    let before = Timestamp(5 * DAY + 1);
    assert!(reader(&shard).await.has_profiles_before(before).unwrap());
    let items = vec![Deletion::Profiles { before }];
    commit(&shard, term, Command::Delete { items, keys: 10 }).await;
    assert!(!reader(&shard).await.has_profiles_before(before).unwrap());
    assert_eq!(usage(&shard, "ads").await, None);
    assert_eq!(usage(&shard, "ml").await, Some((2, 100)));
    node.shutdown().await;
}

fn artifact(id: &str, run: &str, owner: Option<&str>, at: u64) -> ArtifactEntry {
    let task: TaskId = format!("{run}.train.1").parse().unwrap();
    ArtifactEntry {
        name: "model".to_owned(),
        id: id.to_owned(),
        blob: ArtifactRef {
            name: "model".to_owned(),
            digest: "sha256:00".to_owned(),
            bytes: Bytes(1),
            directory: false,
        },
        run: task.run.clone(),
        step: task.step.clone(),
        task,
        outputs: [].into(),
        created_at: Timestamp(at),
        announced: true,
        owner: owner.map(Into::into),
        depth: None,
    }
}

#[tokio::test]
async fn artifact_gets_its_owner_and_stays_apart_from_others() {
    let dir = tempfile::tempdir().unwrap();
    let (node, shard, term) = open(dir.path()).await;
    let put = async |entry| commit(&shard, term, Command::PutArtifact(Box::new(entry))).await;
    let runs = async |limit| {
        let page = reader(&shard).await.artifacts(None, None, limit).unwrap();
        let mut runs: Vec<_> = page.iter().map(|it| it.run.to_string()).collect();
        runs.sort();
        runs
    };
    let old = artifact("v1", "w-1", None, 1);
    put(old.clone()).await;
    put(artifact("v2", "w-2", None, 1)).await;
    let items = vec![OwnedArtifact {
        name: old.name,
        id: old.id,
        task: old.task,
        owner: "ml".into(),
    }];
    commit(&shard, term, Command::AssignArtifacts { items }).await;
    assert_eq!(reader(&shard).await.newest_news().unwrap(), 2);
    put(artifact("v1", "w-3", Some("ads"), 2)).await;
    assert_eq!(runs(9).await, ["w-1", "w-2", "w-3"]);
    assert_eq!(runs(1).await, ["w-1", "w-3"], "one page has all owners");
    put(artifact("v1", "w-4", Some("ml"), 3)).await;
    put(artifact("v2", "w-5", Some("ml"), 3)).await;
    assert_eq!(runs(9).await, ["w-3", "w-4", "w-5"]);
    let after = ("model".to_owned(), "v1".to_owned());
    let next = reader(&shard).await.artifacts(None, Some(&after), 9);
    assert_eq!(next.unwrap(), [artifact("v2", "w-5", Some("ml"), 3)]);
    node.shutdown().await;
}
