//! Tests of steps with several regions, while pools become unreachable and return.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use meson_core::definition::{Step, UnreachablePolicy};
use meson_core::ids::RunId;
use meson_core::units;
use meson_protocol::api::EventView;

use crate::flows::{sequence, task};
use crate::scripted::{Cluster, Fate, Regions};
use crate::world::{World, until};

/// Steps leave a pool that was unreachable for this time.
const FAILOVER: Duration = Duration::from_millis(150);

/// A pool in each of two regions.
struct Two {
    eu: Arc<Cluster>,
    us: Arc<Cluster>,
}

impl Two {
    fn willing() -> Self {
        Self {
            eu: Cluster::willing(),
            us: Cluster::willing(),
        }
    }

    async fn open(&self, dir: &Path, failover: Duration) -> World {
        let regions = vec![("eu", Arc::clone(&self.eu)), ("us", Arc::clone(&self.us))];
        World::open_with(dir, &self.eu, 2, |options| {
            options.brokers = Some(Arc::new(Regions(regions)));
            options.default_pool = "mesos-eu".to_owned();
            options.timing.pool_failover = failover;
        })
        .await
    }

    fn assert_launched_once_each(&self) {
        self.eu.assert_launched_once_each();
        self.us.assert_launched_once_each();
    }
}

/// A cluster where each task runs for 300 ms.
fn slow() -> Arc<Cluster> {
    Cluster::new(Duration::from_millis(300), |_, _| {
        Fate::Succeed(BTreeMap::new())
    })
}

fn anywhere(name: &str, regions: &[&str]) -> Step {
    Step {
        regions: regions.iter().map(ToString::to_string).collect(),
        unreachable: UnreachablePolicy::ReplaceAfter(units::Duration(200)),
        ..task(name)
    }
}

fn of_kind<'a>(events: &'a [EventView], kind: &str) -> Vec<&'a EventView> {
    events.iter().filter(|event| event.kind == kind).collect()
}

/// Waits until the first step is in this state.
async fn step_is(world: &World, run: &RunId, state: &str) {
    until(&format!("a step that is {state}"), async || {
        world.engine.run(run).await.unwrap().run.steps[0].state == state
    })
    .await;
}

#[actix::test]
async fn step_uses_its_first_region_if_it_is_reachable() {
    let dir = tempfile::tempdir().unwrap();
    let two = Two::willing();
    let world = two.open(dir.path(), Duration::from_secs(3_600)).await;
    let flow = sequence([
        anywhere("a", &["eu", "us"]).into(),
        anywhere("b", &["us", "eu"]).into(),
        anywhere("c", &["us"]).into(),
        task("d").into(),
    ]);
    let run = world.submit_flow("w-1", flow).await;
    assert_eq!(world.ended(&run).await.state, "succeeded");
    assert_eq!(two.eu.steps_launched(), ["a", "d"]);
    assert_eq!(two.us.steps_launched(), ["b", "c"]);
    world.close().await;
}

#[actix::test]
async fn waiting_step_moves_to_the_next_region() {
    let dir = tempfile::tempdir().unwrap();
    let two = Two::willing();
    two.eu.set_session(false);
    let world = two.open(dir.path(), FAILOVER).await;
    let flow = sequence([
        anywhere("a", &["eu", "us"]).into(),
        anywhere("b", &["eu", "us"]).into(),
    ]);
    let run = world.submit_flow("w-1", flow).await;
    assert_eq!(world.ended(&run).await.state, "succeeded");
    assert_eq!(two.us.steps_launched(), ["a", "b"]);
    assert!(two.eu.steps_launched().is_empty());
    let events = world.history(&run).await;
    let spilled = of_kind(&events, "attempt_spilled");
    assert_eq!(spilled.len(), 2, "{events:#?}");
    assert!(
        spilled[0]
            .text
            .contains("from pool mesos-eu to pool mesos-us")
            && spilled[0].text.contains("no session"),
        "{}",
        spilled[0].text
    );
    assert!(
        of_kind(&events, "attempt_failed").is_empty(),
        "the move used a retry"
    );

    // The region returns, and new attempts use it again.
    two.eu.set_session(true);
    let run = world.submit_flow("w-2", anywhere("c", &["eu", "us"])).await;
    assert_eq!(world.ended(&run).await.state, "succeeded");
    assert_eq!(two.eu.steps_launched(), ["c"]);
    two.assert_launched_once_each();
    world.close().await;
}

#[actix::test]
async fn step_with_one_region_waits_for_its_pool() {
    let dir = tempfile::tempdir().unwrap();
    let two = Two::willing();
    two.eu.set_session(false);
    let world = two.open(dir.path(), FAILOVER).await;
    let run = world.submit_flow("w-1", anywhere("a", &["eu"])).await;
    step_is(&world, &run, "requested").await;
    let explained = world.engine.explain(&run, "a", None).await.unwrap();
    assert!(
        explained
            .summary
            .contains("pool mesos-eu has been unreachable for")
            && explained.summary.contains("the step can use no other pool"),
        "{}",
        explained.summary
    );
    two.eu.set_session(true);
    assert_eq!(world.ended(&run).await.state, "succeeded");
    assert!(two.us.steps_launched().is_empty());
    world.close().await;
}

#[actix::test]
async fn explanation_names_the_next_region_and_the_time() {
    let dir = tempfile::tempdir().unwrap();
    let two = Two::willing();
    two.eu.set_session(false);
    let world = two.open(dir.path(), Duration::from_secs(3_600)).await;
    let run = world.submit_flow("w-1", anywhere("a", &["eu", "us"])).await;
    until("the other region in the explanation", async || {
        let explained = world.engine.explain(&run, "a", None).await.unwrap();
        explained.summary.contains("moves to region us in 3")
    })
    .await;
    world.engine.cancel(&run, "not needed").await.unwrap();
    assert_eq!(world.ended(&run).await.state, "cancelled");
    world.close().await;
}

#[actix::test]
async fn attempt_in_an_unreachable_pool_is_replaced() {
    let dir = tempfile::tempdir().unwrap();
    let two = Two {
        eu: Cluster::hanging(),
        us: slow(),
    };
    let world = two.open(dir.path(), FAILOVER).await;
    let run = world.submit_flow("w-1", anywhere("a", &["eu", "us"])).await;
    step_is(&world, &run, "running").await;
    two.eu.set_session(false);
    until("a new attempt in us", async || {
        !two.us.steps_launched().is_empty()
    })
    .await;
    // The old attempt is found while the new one is running, and is killed.
    two.eu.set_session(true);
    assert_eq!(world.ended(&run).await.state, "succeeded");
    let events = world.history(&run).await;
    for kind in ["attempt_unreachable", "attempt_failed", "attempt_spilled"] {
        assert_eq!(of_kind(&events, kind).len(), 1, "{kind}: {events:#?}");
    }
    let failed = of_kind(&events, "attempt_failed")[0];
    assert!(
        failed.text.contains("infrastructure failure"),
        "{}",
        failed.text
    );
    let step = &world.engine.run(&run).await.unwrap().run.steps[0];
    assert_eq!((step.attempts, step.pool.as_deref()), (2, Some("mesos-us")));
    until("the old attempt was killed", async || {
        two.eu.tasks().killed.iter().any(|task| task.attempt.0 == 1)
    })
    .await;
    two.assert_launched_once_each();
    world.close().await;
}

#[actix::test]
async fn attempt_continues_if_its_pool_returns_in_time() {
    let dir = tempfile::tempdir().unwrap();
    let two = Two {
        eu: Cluster::hanging(),
        us: Cluster::willing(),
    };
    let world = two.open(dir.path(), FAILOVER).await;
    let patient = Step {
        unreachable: UnreachablePolicy::Wait,
        ..anywhere("a", &["eu", "us"])
    };
    let run = world.submit_flow("w-1", patient).await;
    step_is(&world, &run, "running").await;
    two.eu.set_session(false);
    step_is(&world, &run, "unreachable").await;
    let explained = world.engine.explain(&run, "a", None).await.unwrap();
    assert!(
        explained.summary.contains("unreachable"),
        "{}",
        explained.summary
    );
    two.eu.set_session(true);
    step_is(&world, &run, "running").await;
    assert!(two.us.steps_launched().is_empty());
    world.engine.cancel(&run, "not needed").await.unwrap();
    assert_eq!(world.ended(&run).await.state, "cancelled");
    two.assert_launched_once_each();
    world.close().await;
}

#[actix::test]
async fn cancelled_attempt_does_not_wait_for_its_pool() {
    let dir = tempfile::tempdir().unwrap();
    let two = Two {
        eu: Cluster::hanging(),
        us: Cluster::willing(),
    };
    let world = two.open(dir.path(), FAILOVER).await;
    let run = world.submit_flow("w-1", anywhere("a", &["eu"])).await;
    step_is(&world, &run, "running").await;
    two.eu.set_session(false);
    world.engine.cancel(&run, "not needed").await.unwrap();
    // From now on the run's own time limit applies.
    step_is(&world, &run, "unreachable").await;
    world.close().await;
}

#[actix::test]
async fn new_leader_adopts_the_attempt_in_its_pool() {
    let dir = tempfile::tempdir().unwrap();
    let two = Two {
        eu: Cluster::willing(),
        us: slow(),
    };
    two.eu.set_session(false);
    let world = two.open(dir.path(), FAILOVER).await;
    let run = world.submit_flow("w-1", anywhere("a", &["eu", "us"])).await;
    until("a launch in us", async || {
        !two.us.steps_launched().is_empty()
    })
    .await;
    world.close().await;
    two.eu.set_session(true);
    let world = two.open(dir.path(), FAILOVER).await;
    assert_eq!(world.ended(&run).await.state, "succeeded");
    assert!(
        two.eu.steps_launched().is_empty(),
        "it was launched in the first region"
    );
    two.assert_launched_once_each();
    world.close().await;
}

#[actix::test]
async fn moved_attempt_still_waits_there_under_a_new_leader() {
    let dir = tempfile::tempdir().unwrap();
    let two = Two {
        eu: Cluster::willing(),
        us: Cluster::with_room(|_| false, Duration::ZERO, |_, _| Fate::Hang),
    };
    two.eu.set_session(false);
    let world = two.open(dir.path(), FAILOVER).await;
    let run = world.submit_flow("w-1", anywhere("a", &["eu", "us"])).await;
    until("a moved attempt", async || {
        !of_kind(&world.history(&run).await, "attempt_spilled").is_empty()
    })
    .await;
    world.close().await;
    two.eu.set_session(true);
    let world = two.open(dir.path(), FAILOVER).await;
    until("a request in the queue of us", async || {
        let explained = world.engine.explain(&run, "a", None).await.unwrap();
        explained.summary.contains("next in the queue")
    })
    .await;
    assert!(two.eu.steps_launched().is_empty());
    // The attempt moves back when `us` becomes unreachable.
    two.us.set_session(false);
    assert_eq!(world.ended(&run).await.state, "succeeded");
    assert_eq!(two.eu.steps_launched(), ["a"]);
    two.assert_launched_once_each();
    world.close().await;
}
