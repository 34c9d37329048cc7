//! Tests of registered workflows: versions, schedules and backfills.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use meson_core::automation::days::{DayState, Repeat};
use meson_core::definition::Definition;
use meson_core::schedule::{Overlap, Schedule, Times};
use meson_core::units::{self, Timestamp};
use meson_engine::Submitter;
use meson_protocol::api::{FindDays, StartBackfill, StartRun};

use crate::flows::{noop, task, workflow};
use crate::scripted::Cluster;
use crate::world::{World, deployment, until};

#[expect(
    clippy::disallowed_methods,
    reason = "the engine gets this clock as an option"
)]
fn now() -> Timestamp {
    let ms = SystemTime::now()
        .duration_since(UNIX_EPOCH)
        .unwrap()
        .as_millis();
    Timestamp(u64::try_from(ms).unwrap())
}

/// Opens a coordinator with the clock of the machine, which goes on during a restart.
async fn open(dir: &std::path::Path) -> World {
    let cluster = Cluster::hanging();
    World::open_with(dir, &cluster, 2, |options| options.clock = Arc::new(now)).await
}

fn scheduled(definition: Definition, overlap: Overlap, period: &str) -> Definition {
    let mut definition = definition;
    definition.automation.schedule = Some(Schedule {
        times: Times::Every(period.parse().unwrap()),
        overlap,
        catchup: None,
        jitter: None,
    });
    definition
}

#[actix::test]
async fn same_content_keeps_its_version() {
    let dir = tempfile::tempdir().unwrap();
    let world = open(dir.path()).await;
    let (first, second) = (workflow("w", noop("a")), workflow("w", noop("b")));
    assert_eq!(world.deploy(&first).await, (1, true));
    assert_eq!(world.deploy(&first).await, (1, false));
    assert_eq!(world.deploy(&second).await, (2, true));
    assert_eq!(world.engine.workflow("w").await.unwrap().version, 2);
    assert_eq!(world.deploy(&first).await, (1, false), "back to version 1");
    assert_eq!(world.engine.workflow("w").await.unwrap().version, 1);
    assert_eq!(world.engine.versions("w").await.unwrap().len(), 2);

    let start = async |version| {
        let request = StartRun {
            version,
            key: Some(format!("{version:?}")),
            ..StartRun::default()
        };
        let engine = &world.engine;
        let run = engine
            .start_run("w", request.clone(), Submitter::default())
            .await?;
        let again = engine.start_run("w", request, Submitter::default()).await?;
        assert_eq!(run, again, "the key is the same");
        engine.summary(&run.id).await
    };
    assert_eq!(start(None).await.unwrap().version, Some(1));
    assert_eq!(start(Some(2)).await.unwrap().version, Some(2));
    assert_eq!(
        start(Some(3)).await.unwrap_err().code(),
        "version_not_found"
    );

    world.engine.delete_workflow("w").await.unwrap();
    let error = world.engine.workflow("w").await.unwrap_err();
    assert_eq!(error.code(), "workflow_not_found");
    assert_eq!(world.runs_of("w").await.len(), 2, "its runs are kept");
    world.close().await;
}

#[actix::test]
async fn schedule_starts_each_time_once_across_a_restart() {
    let dir = tempfile::tempdir().unwrap();
    let definition = scheduled(workflow("tick", noop("a")), Overlap::Allow, "1s");
    let mut world = open(dir.path()).await;
    world.deploy(&definition).await;
    for runs in [2, 5] {
        until("the next runs", async || {
            world.runs_of("tick").await.len() >= runs
        })
        .await;
        world.close().await;
        world = open(dir.path()).await;
    }
    world
        .engine
        .pause_workflow("tick", "ci", "enough")
        .await
        .unwrap();
    let mut times: Vec<u64> = Vec::new();
    for run in world.runs_of("tick").await {
        assert_eq!(run.started_by.as_deref(), Some("schedule"));
        let detail = world.engine.run(&run.id).await.unwrap().run;
        assert_eq!(detail.version, Some(1));
        assert_eq!(detail.scheduled_at, run.scheduled_at);
        times.push(run.scheduled_at.unwrap().parse::<Timestamp>().unwrap().0);
    }
    times.sort_unstable();
    let expected: Vec<u64> = (0..times.len() as u64)
        .map(|n| times[0] + n * 1_000)
        .collect();
    assert_eq!(times, expected);
    let view = world.engine.workflow("tick").await.unwrap();
    assert_eq!(view.paused.unwrap().by, "ci");
    assert_eq!(view.schedule.unwrap().next_run, None);
    assert!(!view.recent.is_empty());
    world.close().await;
}

#[actix::test]
async fn schedule_begins_although_the_client_left() {
    let dir = tempfile::tempdir().unwrap();
    let world = open(dir.path()).await;
    let names: Vec<String> = (0..16).map(|n| format!("w{n}")).collect();
    for (n, name) in (0..).zip(&names) {
        let definition = scheduled(workflow(name, noop("a")), Overlap::Skip, "1s");
        let deploy = world
            .engine
            .deploy(deployment(&definition), Submitter::default());
        // The client leaves at different moments of the deployment, and tries again.
        let _ = tokio::time::timeout(Duration::from_micros(250 * n), deploy).await;
        world.deploy(&definition).await;
    }
    for name in &names {
        until("a run of the schedule", async || {
            !world.runs_of(name).await.is_empty()
        })
        .await;
    }
    world.close().await;
}

#[actix::test]
async fn deployment_refuses_a_large_definition() {
    let (dir, cluster) = (tempfile::tempdir().unwrap(), Cluster::willing());
    let small = |options: &mut meson_engine::EngineOptions| options.limits.definition_bytes = 1_000;
    let world = World::open_with(dir.path(), &cluster, 1, small).await;
    let mut large = workflow("w", noop("a"));
    large.doc = "x".repeat(1_000);
    let deploy = world
        .engine
        .deploy(deployment(&large), Submitter::default());
    assert_eq!(deploy.await.unwrap_err().code(), "too_large");
    world.close().await;
}

#[actix::test]
async fn running_run_makes_the_schedule_skip_times() {
    let dir = tempfile::tempdir().unwrap();
    let world = open(dir.path()).await;
    let definition = scheduled(workflow("slow", task("hangs")), Overlap::Skip, "1s");
    world.deploy(&definition).await;
    until("an omitted time", async || {
        let schedule = world.engine.workflow("slow").await.unwrap().schedule;
        schedule
            .unwrap()
            .omitted
            .is_some_and(|it| it.reason == "overlap")
    })
    .await;
    assert_eq!(world.runs_of("slow").await.len(), 1);
    world.close().await;
}

#[actix::test]
async fn backfill_starts_missing_runs_of_a_period() {
    let dir = tempfile::tempdir().unwrap();
    let world = open(dir.path()).await;
    let definition = scheduled(workflow("daily", noop("a")), Overlap::Skip, "1d");
    world.deploy(&definition).await;
    let backfill = |from: &str, to: &str| StartBackfill {
        from: from.to_owned(),
        to: to.to_owned(),
        max_parallel: 2,
        ..Default::default()
    };
    let start = async |request: StartBackfill| {
        let started = world.engine.start_backfill("daily", "ci", &request).await;
        started.map(drop).map_err(|error| error.to_string())
    };
    start(backfill("2026-01-01", "2026-01-05")).await.unwrap();
    until("five runs", async || {
        world.runs_of("daily").await.len() == 5
    })
    .await;
    // Three of these days have a run.
    start(backfill("2026-01-03", "2026-01-07")).await.unwrap();
    until("the end of the backfill", async || {
        world
            .engine
            .workflow("daily")
            .await
            .unwrap()
            .backfills
            .is_empty()
    })
    .await;
    let days: BTreeMap<String, String> = world
        .runs_of("daily")
        .await
        .into_iter()
        .map(|run| (run.scheduled_at.unwrap(), run.started_by.unwrap()))
        .collect();
    let expected = (1..=7).map(|day| (format!("2026-01-0{day}T00:00:00.000Z"), "ci".to_owned()));
    assert_eq!(days, expected.collect());

    for (from, to, problem) in [
        ("2026-02-30", "2026-03-01", "invalid time"),
        ("2026-03-01", "2026-02-01", "not a period in the past"),
        ("1971-01-01", "2026-01-01", "more than 10000 times"),
        (
            "2026-01-01T01:00:00Z",
            "2026-01-01T02:00:00Z",
            "no time of the schedule",
        ),
    ] {
        let error = start(backfill(from, to)).await.unwrap_err();
        assert!(error.contains(problem), "{error}");
    }
    world.close().await;
}

#[actix::test]
async fn schedule_needs_defaults_and_valid_times() {
    let dir = tempfile::tempdir().unwrap();
    let world = open(dir.path()).await;
    let mut definition = scheduled(workflow("w", noop("a")), Overlap::Skip, "1s");
    if let Some(schedule) = &mut definition.automation.schedule {
        schedule.times = Times::Every(units::Duration(1));
    }
    let refused = world
        .engine
        .deploy(deployment(&definition), Submitter::default());
    let error = refused.await.unwrap_err();
    assert_eq!(error.code(), "workflow_rejected");
    world.close().await;
}

#[actix::test]
async fn day_keeps_its_outcome_after_its_run_has_expired() {
    let dir = tempfile::tempdir().unwrap();
    let world = World::open_with(dir.path(), &Cluster::hanging(), 2, |options| {
        options.clock = Arc::new(now);
        options.retention.runs = Some(units::Duration(1_000));
        options.retention.every = Duration::from_millis(20);
    })
    .await;
    let definition = scheduled(workflow("daily", noop("a")), Overlap::Skip, "1d");
    world
        .engine
        .deploy(deployment(&definition), Submitter::default())
        .await
        .unwrap();
    let (from, to) = ("2026-01-01".to_owned(), "2026-01-02".to_owned());
    let period = FindDays {
        from: Some(from.clone()),
        to: Some(to.clone()),
    };
    let mut request = StartBackfill {
        from,
        to,
        max_parallel: 1,
        ..StartBackfill::default()
    };
    for repeats in [0, 1] {
        let started = world
            .engine
            .start_backfill("daily", "ci", &request)
            .await
            .unwrap();
        assert_eq!(started.starts.len(), 2);
        until("two expired days", async || {
            let days = world
                .engine
                .days("daily", &period, false)
                .await
                .unwrap()
                .days;
            days.iter()
                .all(|it| (it.state, &it.run, it.repeats) == (DayState::Succeeded, &None, repeats))
        })
        .await;
        request.repeat.clear();
        let again = world
            .engine
            .start_backfill("daily", "ci", &request)
            .await
            .unwrap();
        assert_eq!(
            (again.id, again.skips),
            (None, [(DayState::Succeeded, 2)].into())
        );
        request.repeat.insert(Repeat::All);
    }
    world.close().await;
}
