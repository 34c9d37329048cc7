//! Tests that each event of a run leads to one notification for each target.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures::FutureExt;
use futures::future::BoxFuture;
use meson_core::clock::Clock;
use meson_core::definition::{Definition, NotifyOn, Step};
use meson_core::ids::RunId;
use meson_core::run::FailureClass;
use meson_core::units::{self, Timestamp};
use meson_engine::clock::TokioClock;
use meson_engine::{Coverage, Notifier, RunFilter, Submitter};
use meson_protocol::notification::Notification;

use crate::flows::{task, workflow};
use crate::retention::keys;
use crate::scripted::{Cluster, Fate};
use crate::world::{World, deployment, until};

/// The target `team`.
#[derive(Default)]
struct Team {
    refuses: AtomicBool,
    /// All accepted notifications, in order.
    received: Mutex<Vec<Notification>>,
}

impl Notifier for Team {
    fn targets(&self) -> Option<Vec<String>> {
        Some(vec!["team".to_owned()])
    }

    fn send<'n>(
        &'n self,
        target: &'n str,
        notification: &'n Notification,
    ) -> BoxFuture<'n, Result<(), String>> {
        assert_eq!(target, "team");
        let result = if self.refuses.load(Ordering::SeqCst) {
            Err("it is busy".to_owned())
        } else {
            self.received.lock().unwrap().push(notification.clone());
            Ok(())
        };
        async { result }.boxed()
    }
}

impl Team {
    fn events(&self) -> Vec<String> {
        let received = self.received.lock().unwrap();
        received.iter().map(|it| it.kind.clone()).collect()
    }

    async fn receives(&self, events: &[&str]) {
        until(&format!("{events:?}"), async || self.events() == events).await;
    }
}

/// A cluster where tasks fail until the flag is set.
fn broken() -> (Arc<AtomicBool>, Arc<Cluster>) {
    let works = Arc::new(AtomicBool::new(false));
    let seen = Arc::clone(&works);
    let cluster = Cluster::new(Duration::ZERO, move |_, _| {
        match seen.load(Ordering::SeqCst) {
            true => Fate::Succeed(BTreeMap::new()),
            false => Fate::Fail(FailureClass::Step),
        }
    });
    (works, cluster)
}

/// Opens a coordinator whose clock starts at this hour.
async fn open(dir: &Path, cluster: &Arc<Cluster>, team: &Arc<Team>, hour: u64) -> World {
    World::open_with(dir, cluster, 2, |options| {
        let start = Timestamp(1_795_449_600_000 + hour * 3_600_000);
        let clock = TokioClock::starting_at(start);
        options.clock = Arc::new(move || clock.now());
        // With the same seed, the next run would get the id of the first one.
        options.seed = hour;
        options.notifier = Arc::<Team>::clone(team);
        options.timing.notify_retry = Duration::from_millis(5);
    })
    .await
}

/// A workflow that notifies the team of all events.
fn report(deadline: Option<units::Duration>) -> Definition {
    let step = Step {
        retries: Some(0),
        ..task("count")
    };
    let mut definition = workflow("report", step);
    definition.automation.deadline = deadline;
    definition.automation.notify = [("team".to_owned(), BTreeSet::from(NotifyOn::USUAL))].into();
    definition
}

/// Waits until there is nothing left to announce or to send.
async fn all_is_sent(world: &World) {
    until("no entries of notifications", async || {
        keys(world, &["entry/watch/", "entry/delivery/"])
            .await
            .is_empty()
    })
    .await;
}

#[actix::test]
async fn each_event_is_sent_once_also_after_a_restart() {
    let dir = tempfile::tempdir().unwrap();
    let (team, (works, cluster)) = (Arc::new(Team::default()), broken());
    team.refuses.store(true, Ordering::SeqCst);
    let world = open(dir.path(), &cluster, &team, 0).await;
    world.deploy(&report(None)).await;
    let failed = world.start_run("report").await;
    assert_eq!(world.ended(&failed).await.state, "failed");
    until("a refused notification", async || {
        !world
            .engine
            .run(&failed)
            .await
            .unwrap()
            .undelivered
            .is_empty()
    })
    .await;
    let undelivered = world.engine.run(&failed).await.unwrap().undelivered;
    assert_eq!(undelivered[0].kind, "run.failed");
    assert_eq!(undelivered[0].error, "it is busy");
    world.close().await;

    team.refuses.store(false, Ordering::SeqCst);
    let world = open(dir.path(), &cluster, &team, 1).await;
    team.receives(&["run.failed"]).await;
    let notification = team.received.lock().unwrap()[0].clone();
    assert_eq!(notification.id, format!("{failed}:failed-0"));
    assert_eq!(notification.data.steps, ["count"]);
    assert_eq!(notification.data.version, Some(1));

    works.store(true, Ordering::SeqCst);
    // Only the first success after the failure is an event.
    for _ in 0..2 {
        let run = world.start_run("report").await;
        assert_eq!(world.ended(&run).await.state, "succeeded");
        all_is_sent(&world).await;
    }
    world.close().await;
    let world = open(dir.path(), &cluster, &team, 2).await;
    let run = world.start_run("report").await;
    assert_eq!(world.ended(&run).await.state, "succeeded");
    all_is_sent(&world).await;
    assert_eq!(team.events(), ["run.failed", "run.recovered"]);
    world.close().await;
}

#[actix::test]
async fn retry_of_a_failed_run_reports_its_recovery() {
    let dir = tempfile::tempdir().unwrap();
    let (team, (works, cluster)) = (Arc::new(Team::default()), broken());
    let world = open(dir.path(), &cluster, &team, 0).await;
    world.deploy(&report(None)).await;
    let run = world.start_run("report").await;
    assert_eq!(world.ended(&run).await.state, "failed");
    all_is_sent(&world).await;
    world.engine.retry(&run, None).await.unwrap();
    assert_eq!(world.ended(&run).await.state, "failed");
    all_is_sent(&world).await;
    works.store(true, Ordering::SeqCst);
    world.engine.retry(&run, None).await.unwrap();
    assert_eq!(world.ended(&run).await.state, "succeeded");
    all_is_sent(&world).await;
    assert_eq!(team.events(), ["run.failed", "run.failed", "run.recovered"]);
    world.close().await;
}

#[actix::test]
async fn late_run_is_reported_once_while_it_runs() {
    let dir = tempfile::tempdir().unwrap();
    let team = Arc::new(Team::default());
    let cluster = Cluster::hanging();
    let world = open(dir.path(), &cluster, &team, 0).await;
    world.deploy(&report(Some(units::Duration(50)))).await;
    let run = world.start_run("report").await;
    team.receives(&["run.late"]).await;
    let filter = RunFilter {
        condition: Some("late && state == 'running'".to_owned()),
        ..RunFilter::default()
    };
    let late = world.engine.find_runs(filter, None, 9, Coverage::Whole);
    let late = late.await.unwrap().items.remove(0);
    assert_eq!(late.id, run);
    assert!(late.due_at.unwrap() > late.created_at);
    world.close().await;

    let world = open(dir.path(), &cluster, &team, 1).await;
    world.engine.cancel(&run, "not needed").await.unwrap();
    assert_eq!(world.ended(&run).await.state, "cancelled");
    all_is_sent(&world).await;
    assert_eq!(team.events(), ["run.late"]);

    // The next leader finds a deadline that has passed during an outage.
    world
        .deploy(&report(Some(units::Duration::from_secs(1_800))))
        .await;
    world.start_run("report").await;
    world.close().await;
    let world = open(dir.path(), &cluster, &team, 2).await;
    team.receives(&["run.late", "run.late"]).await;
    world.close().await;
}

#[actix::test]
async fn only_registered_workflows_and_known_targets_notify() {
    let dir = tempfile::tempdir().unwrap();
    let (team, (_, cluster)) = (Arc::new(Team::default()), broken());
    let world = open(dir.path(), &cluster, &team, 0).await;
    let of_a_file = world.submit("report-1", &report(None)).await;
    assert_eq!(world.ended(&of_a_file).await.state, "failed");
    let mut misspelled = report(None);
    misspelled.automation.notify = [("taem".to_owned(), NotifyOn::USUAL.into())].into();
    let request = deployment(&misspelled);
    let refused = world.engine.deploy(request, Submitter::default()).await;
    let refused = refused.unwrap_err();
    assert_eq!(refused.remedy(), "did you mean \"team\"?", "{refused}");

    world.deploy(&report(None)).await;
    let run = world.start_run("report").await;
    assert_eq!(world.ended(&run).await.state, "failed");
    all_is_sent(&world).await;
    let received = team.received.lock().unwrap().clone();
    let runs: Vec<&RunId> = received.iter().flat_map(|it| &it.data.run).collect();
    assert_eq!(runs, [&run]);
    world.close().await;
}
