//! Starts a coordinator on artifacts and results in the form of cluster version 2.

use std::collections::BTreeMap;
use std::time::Duration;

use meson_core::units::Timestamp;

use crate::catalog::results::StepResult;
use crate::flows::{artifact_ref, noop, workflow};
use crate::machine::tests::{commit_as_is, open};
use crate::machine::{ArtifactEntry, Change, Command, Reader};
use crate::scripted::{Cluster, Fate};
use crate::world::{World, until};

fn cluster() -> std::sync::Arc<Cluster> {
    Cluster::new(Duration::ZERO, |_, _| Fate::Succeed(BTreeMap::new()))
}

#[actix::test]
async fn artifact_gets_the_owner_of_its_run() {
    let (dir, cluster) = (tempfile::tempdir().unwrap(), cluster());
    let world = World::open_with(dir.path(), &cluster, 1, |_| {}).await;
    let mut definition = workflow("train", noop("fit"));
    definition.owner = "ml".into();
    let run = world.submit("train-1", &definition).await;
    world.ended(&run).await;
    world.close().await;

    let (node, shard, term) = open(dir.path()).await;
    let entry = ArtifactEntry {
        name: "model".to_owned(),
        id: "v1".to_owned(),
        blob: artifact_ref("model", 1),
        run,
        step: "fit".to_owned(),
        task: "train-1.fit.1".parse().unwrap(),
        outputs: BTreeMap::new(),
        created_at: Timestamp(1_795_449_600_000),
        announced: true,
        owner: None,
        depth: None,
    };
    commit_as_is(&shard, term, Command::PutArtifact(Box::new(entry))).await;
    node.shutdown().await;
    drop((node, shard));

    let world = World::open_with(dir.path(), &cluster, 1, |_| {}).await;
    until("the owner", async || {
        let found = world.engine.artifacts_with("model", "v1").await.unwrap();
        Vec::from_iter(found.into_iter().map(|it| it.owner)) == ["ml"]
    })
    .await;
    world.close().await;
}

#[actix::test]
async fn only_the_unused_results_without_an_index_expire() {
    let (dir, cluster) = (tempfile::tempdir().unwrap(), cluster());
    let (node, shard, term) = open(dir.path()).await;
    // More than one page, with a used result at each end.
    let result = |number: u64| {
        let result = StepResult {
            task: "w-1.fit.1".parse().unwrap(),
            outputs: BTreeMap::new(),
            parts: BTreeMap::new(),
            used_at: Timestamp(if number.is_multiple_of(99) {
                1_795_449_600_000
            } else {
                1
            }),
            provenance: None,
        };
        Change::put(&format!("series/{number:02}"), 0, &result).unwrap()
    };
    let changes = (0..100).map(result).collect();
    commit_as_is(&shard, term, Command::Write { changes }).await;
    node.shutdown().await;
    drop((node, shard));

    let world = World::open_with(dir.path(), &cluster, 1, |options| {
        options.retention.every = Duration::from_millis(20);
    });
    let world = world.await;
    until("the deletions", async || {
        let reader = Reader::local(&world.node.shards()[0]).await.unwrap();
        let left = reader.entries::<StepResult>("", None, 200).unwrap();
        Vec::from_iter(left.into_iter().map(|it| it.name)) == ["series/00", "series/99"]
    })
    .await;
    world.close().await;
}
