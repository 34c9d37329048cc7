//! Tests of the conversions after the cluster version is raised.

use std::collections::BTreeMap;
use std::time::Duration;

use meson_core::definition::{Graph, NodeKind};
use meson_core::version::ClusterVersion;
use meson_engine::machine::stored_version;

use crate::flows::{Flow, artifact_ref, noop, producer, workflow};
use crate::scripted::{Cluster, Fate};
use crate::world::{World, until};

#[actix::test]
async fn artifact_gets_the_owner_of_its_run() {
    let dir = tempfile::tempdir().unwrap();
    let cluster = Cluster::new(Duration::ZERO, |_, _| {
        let blob = artifact_ref("model", 1);
        Fate::Succeed(BTreeMap::from([("model".to_owned(), blob.to_value())]))
    });
    let owners = async |world: &World| {
        let found = world.engine.artifacts_with("model", "v1").await.unwrap();
        Vec::from_iter(found.into_iter().map(|it| it.owner))
    };
    let train = async |world: &World, owner: &str| {
        let mut definition = workflow("train", producer("fit", "model", "v1"));
        definition.owner = owner.into();
        let run = world.submit(&format!("train-{owner}"), &definition).await;
        assert_eq!(world.ended(&run).await.state, "succeeded");
    };
    let old = World::open_with(dir.path(), &cluster, 1, |options| {
        options.newest_version = ClusterVersion::V2;
    });
    let old = old.await;
    until("the cluster version", async || {
        stored_version(&old.node.shards()[0])
            .await
            .unwrap()
            .is_some()
    })
    .await;
    train(&old, "ml").await;
    assert_eq!(owners(&old).await, [""]);
    old.close().await;

    let new = World::open_with(dir.path(), &cluster, 1, |_| {}).await;
    new.engine.upgrade().await.unwrap();
    until("the owner", async || owners(&new).await == ["ml"]).await;
    train(&new, "ads").await;
    let mut both = owners(&new).await;
    both.sort();
    assert_eq!(both, ["ads", "ml"]);
    new.close().await;
}

#[actix::test]
async fn graph_runs_before_and_after_version_3() {
    let dir = tempfile::tempdir().unwrap();
    let cluster = Cluster::new(Duration::ZERO, |_, _| Fate::Succeed(BTreeMap::new()));
    let steps = ["a", "b", "c", "d"].map(|name| Flow::Step(Box::new(noop(name))));
    let mut lanes = workflow("lanes", Flow::Parallel(steps.into()));
    lanes.nodes[0].kind = NodeKind::Graph(Graph {
        children: lanes.nodes[0].kind.children(),
        after: vec![vec![], vec![], vec![0], vec![0, 1]],
    });
    let has_graph = async |world: &World, id: &str| {
        let run = world.submit(id, &lanes).await;
        assert_eq!(world.ended(&run).await.state, "succeeded");
        let events = world.engine.events(&run, 0, 100, Duration::ZERO).await;
        events.unwrap().iter().any(|it| it.kind == "graph_moved")
    };
    let old = World::open_with(dir.path(), &cluster, 1, |options| {
        options.newest_version = ClusterVersion::V2;
    });
    let old = old.await;
    until("the cluster version", async || {
        let version = stored_version(&old.node.shards()[0]).await;
        version.unwrap().is_some()
    })
    .await;
    assert!(!has_graph(&old, "lanes-1").await);
    old.close().await;

    let new = World::open_with(dir.path(), &cluster, 1, |_| {}).await;
    new.engine.upgrade().await.unwrap();
    assert!(!has_graph(&new, "lanes-1").await, "it is the same run");
    assert!(has_graph(&new, "lanes-2").await);
    new.close().await;
}
