//! Tests of holders whose actors are gone.

use std::time::Duration;

use meson_core::automation::limits::{LimitChange, Request};
use meson_core::units::Timestamp;

use super::ChangeLimit;
use crate::flows::{task, workflow};
use crate::foundation::layout::ShardKey;
use crate::scripted::{Cluster, Fate};
use crate::world::{World, until};

#[actix::test]
async fn leaked_holders_are_removed_and_live_ones_kept() {
    let dir = tempfile::tempdir().unwrap();
    let cluster = Cluster::new(Duration::ZERO, |task, _| match task.run.as_str() {
        "w-1" => Fate::Succeed(Default::default()),
        _ => Fate::Hang,
    });
    let world = World::open_with(dir.path(), &cluster, 2, |options| {
        options.timing.check_holders = Duration::from_millis(20);
    })
    .await;
    let ended = world.submit("w-1", &workflow("w", task("a"))).await;
    assert_eq!(world.ended(&ended).await.state, "succeeded");
    world.submit("w-2", &workflow("w", task("a"))).await;
    until("a launch", async || cluster.steps_launched().len() == 2).await;
    world.engine.set_limit("x", 1).await.unwrap();
    // The first three are gone: their attempt has ended, never existed, or the run has ended.
    for holder in ["w-1.a.1", "w-3.a.1", "w-1/0", "w-2.a.1", "w-2/0"] {
        let request = Request {
            holder: holder.to_owned(),
            slots: 1,
            since: Timestamp(0),
            max: None,
        };
        let call = ChangeLimit {
            limit: "x".to_owned(),
            change: LimitChange::Join(request),
        };
        let node = &world.engine.node;
        node.call(&ShardKey::limit("x"), call).await.unwrap();
    }
    until("only live holders", async || {
        let limit = world.engine.read_limit("x").await.unwrap();
        limit.holds("w-2.a.1") && limit.position("w-2/0") == Some(0) && limit.queue.len() == 1
    })
    .await;
    world.close().await;
}
