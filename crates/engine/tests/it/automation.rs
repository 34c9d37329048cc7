//! Tests of triggers, schedules and limits with several owners, restarts and deployments.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use meson_core::definition::{Definition, Param, ParamType, Replication, Step, StepKind};
use meson_core::expression::{ArtifactRef, Template};
use meson_core::ids::RunId;
use meson_core::schedule::{Overlap, Schedule, Times};
use meson_core::trigger::{EndState, Trigger};
use meson_core::units::{self, Timestamp};
use meson_engine::{Coverage, EngineError, Group, Layout, OwnerChange, Submitter, Topology};
use meson_protocol::api::{RunSummary, SendSignal, StartBackfill, StartRun, SubmitRun};

use crate::flows::{artifact_ref, child, noop, producer, task, workflow};
use crate::retention::keys;
use crate::scripted::{Cluster, Fate};
use crate::world::{World, deployment, request, until};

/// 2026-11-23T16:00:00Z.
const START: u64 = 1_795_449_600_000;

/// A coordinator whose clock advances by a millisecond each time that it is read, also across restarts.
struct Site {
    world: World,
    cluster: Arc<Cluster>,
    time: Arc<AtomicU64>,
    dir: tempfile::TempDir,
    regions: bool,
}

impl Site {
    /// Steps with the name `hang` never end. All others succeed, with an artifact that has their name.
    async fn open() -> Self {
        Self::open_in(false).await
    }

    /// With `regions`, the shards have the homes `eu` and `us`.
    async fn open_in(regions: bool) -> Self {
        let cluster = Cluster::new(Duration::ZERO, |task, _| {
            let blob = artifact_ref(&task.step, 1);
            match task.step.as_str() {
                "hang" => Fate::Hang,
                name => Fate::Succeed(BTreeMap::from([(name.to_owned(), blob.to_value())])),
            }
        });
        let time = Arc::new(AtomicU64::new(START));
        Self::start(cluster, time, tempfile::tempdir().unwrap(), regions).await
    }

    async fn start(
        cluster: Arc<Cluster>,
        time: Arc<AtomicU64>,
        dir: tempfile::TempDir,
        regions: bool,
    ) -> Self {
        let clock = Arc::clone(&time);
        let world = World::open_with(dir.path(), &cluster, 2, |options| {
            options.clock = Arc::new(move || Timestamp(clock.fetch_add(1, Ordering::SeqCst)));
            let group = |home: &str| Group::new(home, Replication::Regional, 1);
            let layout = Layout::new(vec![group("eu"), group("us")]).unwrap();
            options.topology = regions.then(|| Topology::of(layout));
        });
        Self {
            world: world.await,
            cluster,
            time,
            dir,
            regions,
        }
    }

    /// Stops the coordinator for this number of minutes.
    async fn restart_after(self, minutes: u64) -> Self {
        self.world.close().await;
        self.time.fetch_add(minutes * 60_000, Ordering::SeqCst);
        Self::start(self.cluster, self.time, self.dir, self.regions).await
    }

    async fn deploy(&self, owner: &str, definition: &Definition) {
        let request = deployment(definition);
        self.world.engine.deploy(request, by(owner)).await.unwrap();
    }

    async fn run(&self, workflow: &str) -> RunId {
        let engine = &self.world.engine;
        let started = engine.start_run(workflow, StartRun::default(), by(""));
        started.await.unwrap().id
    }

    async fn submit(&self, owner: &str, request: SubmitRun) -> Result<RunId, EngineError> {
        Ok(self.world.engine.submit_for(request, by(owner)).await?.id)
    }

    async fn signal(&self, name: &str) -> String {
        self.signal_of("", name).await
    }

    async fn signal_of(&self, owner: &str, name: &str) -> String {
        let request = SendSignal {
            owner: Some(owner.into()),
            id: None,
            values: BTreeMap::new(),
        };
        let sent = self.world.engine.send_signal(name, "ci", request).await;
        format!("{name}/{}", sent.unwrap().number)
    }

    async fn runs(&self, workflow: &str) -> Vec<RunSummary> {
        let engine = &self.world.engine;
        let page = engine.runs(None, 1_000, Some(workflow), None, Coverage::Whole);
        page.await.unwrap().items
    }

    /// Waits for the run that `last` starts, and for all events that are stored by then. Returns the causes of all
    /// runs.
    async fn causes_up_to(&self, workflow: &str, last: &str) -> Vec<String> {
        let causes = async || -> Vec<String> {
            let runs = self.runs(workflow).await.into_iter();
            runs.map(|run| run.tags["cause"].clone()).collect()
        };
        until(last, async || causes().await.iter().any(|it| it == last)).await;
        until("no stored causes", async || {
            keys(&self.world, &["entry/cause/", "entry/outbox/"])
                .await
                .is_empty()
        })
        .await;
        causes().await
    }

    async fn problem(&self, workflow: &str) -> String {
        let problem = async || self.world.engine.workflow(workflow).await.unwrap().problem;
        until("a problem", async || problem().await.is_some()).await;
        problem().await.unwrap()
    }
}

/// Returns an author with this owner, or an operator.
fn by(owner: &str) -> Submitter {
    Submitter {
        owner: (!owner.is_empty()).then(|| owner.into()),
        token: None,
    }
}

fn triggered(mut definition: Definition, trigger: Trigger) -> Definition {
    definition.automation.triggers = vec![trigger];
    definition
}

fn scheduled(mut definition: Definition, line: &str, overlap: Overlap) -> Definition {
    definition.automation.schedule = Some(Schedule {
        times: Times::Cron {
            line: line.to_owned(),
            timezone: "Europe/Berlin".to_owned(),
        },
        overlap,
        catchup: Some(units::Duration::from_secs(86_400)),
        jitter: None,
    });
    definition
}

fn keyed(definition: &Definition) -> SubmitRun {
    SubmitRun {
        key: Some("once".to_owned()),
        ..SubmitRun::new(definition.clone())
    }
}

#[actix::test]
async fn hundreds_of_queued_runs_start_after_a_restart() {
    let site = Site::open().await;
    let mut definition = workflow("nightly", task("hang"));
    definition.automation.max_runs = Some(1);
    site.deploy("", &definition).await;
    let first = site.run("nightly").await;
    until("a launch", async || {
        site.cluster.steps_launched().len() == 1
    })
    .await;
    definition.nodes = workflow("nightly", task("sync")).nodes;
    site.deploy("", &definition).await;
    let mut runs = vec![first.clone()];
    for _ in 0..200 {
        runs.push(site.run("nightly").await);
    }
    let site = site.restart_after(0).await;
    site.world.engine.cancel(&first, "").await.unwrap();
    for run in &runs[1..] {
        assert_eq!(site.world.ended(run).await.state, "succeeded");
    }
    let order: Vec<RunId> = site
        .cluster
        .tasks()
        .order
        .iter()
        .map(|it| it.run.clone())
        .collect();
    assert_eq!(order, runs);
    assert_eq!(site.cluster.tasks().most_alive, 1);
    site.world.close().await;
}

#[actix::test]
async fn only_registered_runs_of_its_owner_feed_a_trigger() {
    let site = Site::open().await;
    let on_model = Trigger::Artifact("model".to_owned());
    site.deploy("ml", &triggered(workflow("serve", noop("a")), on_model))
        .await;
    // With the same id, all events are in the same shard, so the last one is read last.
    let train = |name: &str| workflow(name, producer("model", "model", "v1"));
    site.deploy("ads", &train("foreign")).await;
    site.deploy("ml", &train("own")).await;
    let foreign = site.run("foreign").await;
    assert_eq!(site.world.ended(&foreign).await.state, "succeeded");
    let file = site.submit("ml", SubmitRun::new(train("file"))).await;
    assert_eq!(site.world.ended(&file.unwrap()).await.state, "succeeded");
    let own = site.run("own").await;
    site.world.ended(&own).await;
    assert_eq!(site.causes_up_to("serve", "model/v1").await.len(), 1);
    site.world.close().await;
}

#[actix::test]
async fn events_during_a_pause_start_no_runs_later() {
    let site = Site::open().await;
    let on_go = Trigger::Signal("go".to_owned());
    site.deploy("", &triggered(workflow("summary", noop("a")), on_go))
        .await;
    let engine = &site.world.engine;
    engine.pause_workflow("summary", "ci", "").await.unwrap();
    site.signal("go").await;
    site.signal("go").await;
    engine.resume_workflow("summary", "ci").await.unwrap();
    let site = site.restart_after(0).await;
    let last = site.signal("go").await;
    assert_eq!(site.causes_up_to("summary", &last).await, [last]);
    site.world.close().await;
}

#[actix::test]
async fn circle_through_artifacts_ends() {
    let site = Site::open().await;
    let producing = |name, artifact| workflow(name, producer(artifact, artifact, "${{ run.id }}"));
    let after_train = Trigger::After {
        workflow: "train".to_owned(),
        state: EndState::Succeeded,
    };
    let on_data = Trigger::Artifact("data".to_owned());
    site.deploy("", &triggered(producing("train", "model"), on_data))
        .await;
    site.deploy("", &triggered(producing("refresh", "data"), after_train))
        .await;
    site.run("train").await;
    let problem = site.problem("refresh").await;
    assert!(problem.contains("circle"), "{problem}");
    let runs = site.runs("train").await.len() + site.runs("refresh").await.len();
    // The last one is refused.
    assert_eq!(runs, 1 + 32 + 1);
    let refused = site.runs("refresh").await.remove(0).id;
    assert_eq!(site.world.ended(&refused).await.state, "failed");
    let refused = site.world.engine.run(&refused).await.unwrap().run;
    assert!(refused.error.unwrap().contains("circle"));
    assert_eq!(refused.steps[0].attempts, 0);
    site.world.close().await;
}

#[actix::test]
async fn repeated_run_does_not_take_the_child_of_a_deleted_one() {
    let site = Site::open().await;
    let parent = workflow("parent", child("sub", workflow("inner", task("deep"))));
    for round in 1..=2 {
        // The id is free when the deletion has ended.
        let mut run = None;
        until("a new run", async || {
            run = site.submit("", keyed(&parent)).await.ok();
            run.is_some()
        })
        .await;
        let run = run.unwrap();
        assert_eq!(site.world.ended(&run).await.state, "succeeded");
        assert_eq!(site.cluster.steps_launched().len(), round);
        site.world.engine.delete(&run).await.unwrap();
    }
    site.world.close().await;
}

#[actix::test]
async fn each_owner_has_its_own_keys() {
    let site = Site::open().await;
    let report = workflow("report", noop("a"));
    let mut runs = Vec::new();
    for owner in ["ads", "ml", ""] {
        let run = site.submit(owner, keyed(&report)).await.unwrap();
        assert_eq!(site.submit(owner, keyed(&report)).await.unwrap(), run);
        runs.push(run);
    }
    assert_eq!(site.runs("report").await.len(), 3, "{runs:?}");
    site.world.close().await;
}

#[actix::test]
async fn other_owner_cannot_take_the_id_of_a_scheduled_run() {
    let site = Site::open().await;
    let foreign = workflow("other", task("hang"));
    // The workflow is not registered yet, so this id is free.
    let early = request("report-20261123t170000z", &foreign);
    site.submit("ads", early).await.unwrap();
    let report = scheduled(workflow("report", noop("a")), "0 * * * *", Overlap::Skip);
    site.deploy("ml", &report).await;
    let late = request("report-20261123t180000z", &foreign);
    let error = site.submit("ads", late).await.unwrap_err();
    assert!(error.to_string().contains("schedule"), "{error}");
    let hashed = request(&format!("report-{}", "7".repeat(26)), &foreign);
    site.submit("ads", hashed).await.unwrap_err();

    let site = site.restart_after(60).await;
    let problem = site.problem("report").await;
    assert!(problem.contains("report-20261123t170000z"), "{problem}");
    // The foreign run is active, but it is not the previous run of the schedule.
    let site = site.restart_after(60).await;
    until("the next run", async || {
        site.runs("report").await.len() == 1
    })
    .await;
    site.world.close().await;
}

#[actix::test]
async fn deployment_keeps_the_owner_unless_the_file_names_one() {
    let site = Site::open().await;
    let owner = async || site.world.engine.workflow("w").await.unwrap().owner;
    site.deploy("ml", &workflow("w", noop("a"))).await;
    for (caller, step) in [("", "b"), ("ads", "c")] {
        site.deploy(caller, &workflow("w", noop(step))).await;
        assert_eq!(owner().await, "ml");
    }
    let mut named = workflow("w", noop("d"));
    named.owner = "ads".into();
    site.deploy("", &named).await;
    assert_eq!(owner().await, "ads");
    site.world.close().await;
}

#[actix::test]
async fn deployment_keeps_the_times_that_wait() {
    let site = Site::open().await;
    let mut slow = scheduled(workflow("slow", task("hang")), "0 * * * *", Overlap::Queue);
    site.deploy("", &slow).await;
    let site = site.restart_after(4 * 60).await;
    let schedule = async || {
        let view = site.world.engine.workflow("slow").await.unwrap();
        view.schedule.unwrap()
    };
    until("waiting times", async || schedule().await.waiting == 3).await;
    let changed = slow.automation.schedule.as_mut().unwrap();
    changed.jitter = Some(units::Duration::from_secs(1));
    site.deploy("", &slow).await;
    assert_eq!(schedule().await.waiting, 3);

    slow.automation.schedule.as_mut().unwrap().overlap = Overlap::Skip;
    site.deploy("", &slow).await;
    let skipping = schedule().await;
    assert_eq!(skipping.waiting, 0);
    assert_eq!(skipping.omitted.unwrap().time, "2026-11-23T20:00:00.000Z");
    site.world.close().await;
}

#[actix::test]
async fn dates_of_a_backfill_are_days_in_the_schedules_zone() {
    let site = Site::open().await;
    let daily = scheduled(workflow("daily", noop("a")), "0 0 * * *", Overlap::Skip);
    site.deploy("", &daily).await;
    let day = StartBackfill {
        from: "2025-12-01".to_owned(),
        to: "2025-12-01".to_owned(),
        max_parallel: 1,
        ..Default::default()
    };
    let engine = &site.world.engine;
    let started = engine.start_backfill("daily", "ci", &day).await.unwrap();
    until("a run", async || !site.runs("daily").await.is_empty()).await;
    let run = &site.runs("daily").await[0];
    assert_eq!(run.id.as_str(), "daily-20251130t230000z");
    assert_eq!(
        serde_json::json!(started)["times"][0],
        "2025-11-30T23:00:00.000Z"
    );
    site.world.close().await;
}

#[actix::test]
async fn shared_artifact_starts_a_run_with_the_file_of_its_owner() {
    let site = Site::open().await;
    let engine = &site.world.engine;
    let shared = Trigger::SharedArtifact {
        name: "model".to_owned(),
        owner: "ml".into(),
    };
    let mut serve = triggered(workflow("serve", noop("a")), shared);
    serve.params = vec![Param {
        is_given: false,
        name: "model".to_owned(),
        kind: ParamType::Any,
        default: Some("none".into()),
        optional: None,
        declared: None,
        doc: String::new(),
    }];
    let request = deployment(&serve);
    let deployed = engine.deploy(request, by("ads")).await.unwrap();
    assert!(
        deployed.warnings[0].contains("starts no runs"),
        "{deployed:?}"
    );
    let change = OwnerChange {
        shares_with: Some(["ads".into()].into()),
        ..OwnerChange::default()
    };
    engine.change_owner(&"ml".into(), change).await.unwrap();
    let mut runs = Vec::new();
    for owner in ["ads", "etl", "ml"] {
        site.deploy(owner, &workflow(owner, producer("model", "model", "v1")))
            .await;
        let run = site.run(owner).await;
        site.world.ended(&run).await;
        runs.insert(0, run);
    }
    assert_eq!(site.causes_up_to("serve", "model/v1").await.len(), 1);
    let served = engine
        .run(&site.runs("serve").await[0].id)
        .await
        .unwrap()
        .run;
    assert!(ArtifactRef::from_value(&served.params["model"]).is_some());
    let stored = engine.artifacts_with("model", "v1").await.unwrap();
    assert_eq!(Vec::from_iter(stored.into_iter().map(|it| it.run)), runs);
    site.world.close().await;
}

#[actix::test]
async fn step_of_a_closed_owner_never_gets_a_foreign_signal() {
    let site = Site::open().await;
    let set_closed = async |site: &Site, closed| {
        let change = OwnerChange {
            closed: Some(closed),
            ..OwnerChange::default()
        };
        site.world
            .engine
            .change_owner(&"ml".into(), change)
            .await
            .unwrap();
    };
    set_closed(&site, true).await;
    let kind = StepKind::Signal {
        name: Template("go".to_owned()),
        condition: None,
    };
    let wait = Step::new("wait", kind);
    let run = site
        .submit("ml", SubmitRun::new(workflow("w", wait)))
        .await
        .unwrap();
    site.signal_of("ads", "go").await;
    set_closed(&site, false).await;
    let site = site.restart_after(0).await;
    let wanted = site.signal_of("ads", "go").await;
    assert_eq!(site.world.ended(&run).await.state, "succeeded");
    let step = site
        .world
        .engine
        .run(&run)
        .await
        .unwrap()
        .run
        .steps
        .remove(0);
    assert_eq!(format!("go/{}", step.outputs["$signal"]["number"]), wanted);
    site.world.close().await;
}

#[actix::test]
async fn change_of_region_repeats_no_scheduled_time() {
    let site = Site::open_in(true).await;
    let engine = &site.world.engine;
    let mut report = scheduled(workflow("report", noop("a")), "0 6 * * *", Overlap::Skip);
    for (region, from) in [("eu", "2026-11-21"), ("us", "2026-11-20")] {
        report.region = region.to_owned();
        site.deploy("", &report).await;
        let request = StartBackfill {
            from: from.to_owned(),
            to: "2026-11-22".to_owned(),
            max_parallel: 3,
            ..Default::default()
        };
        engine
            .start_backfill("report", "ci", &request)
            .await
            .unwrap();
        until("the end of the backfill", async || {
            // The backfill checks its runs once a second.
            site.time.fetch_add(100, Ordering::SeqCst);
            engine
                .workflow("report")
                .await
                .unwrap()
                .backfills
                .is_empty()
        })
        .await;
    }
    let mut runs: Vec<_> = site
        .runs("report")
        .await
        .into_iter()
        .map(|it| (it.scheduled_at, it.shard))
        .collect();
    runs.sort();
    assert_eq!(
        Vec::from_iter(runs.iter().map(|it| it.1)),
        [1, 0, 0],
        "{runs:?}"
    );
    site.world.close().await;
}

#[actix::test]
async fn step_gets_the_signals_after_its_run_with_any_clock() {
    let site = Site::open().await;
    let kind = StepKind::Signal {
        name: Template("go".to_owned()),
        condition: None,
    };
    let waiting = workflow("w", Step::new("wait", kind));
    let jump = |minutes: u64| site.time.store(START + minutes * 60_000, Ordering::SeqCst);
    for (earlier, started, later) in [(0, 10, 5), (20, 15, 15)] {
        jump(earlier);
        site.signal("go").await;
        jump(started);
        let run = site
            .submit("", SubmitRun::new(waiting.clone()))
            .await
            .unwrap();
        jump(later);
        let wanted = site.signal("go").await;
        site.world.ended(&run).await;
        let step = site
            .world
            .engine
            .run(&run)
            .await
            .unwrap()
            .run
            .steps
            .remove(0);
        assert_eq!(format!("go/{}", step.outputs["$signal"]["number"]), wanted);
    }
    site.world.close().await;
}
