//! Tests of signals, approvals and triggers.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use meson_core::definition::{APPROVAL_OUTPUTS, Definition, Param, ParamType, Step, StepKind};
use meson_core::expression::{Expression, Template};
use meson_core::ids::RunId;
use meson_core::trigger::{EndState, Trigger};
use meson_core::units::Timestamp;
use meson_engine::clock::TokioClock;
use meson_engine::{Coverage, Submitter};
use meson_protocol::api::{
    DecideApproval, SendSignal, StartRun, SubmitRun, Verdict, WorkflowDeployed,
};
use serde_json::{Value, json};

use crate::flows::{artifact_ref, noop, producer, sequence, task, workflow};
use crate::scripted::{Cluster, Fate};
use crate::world::{World, deployment, request, until};

const START: Timestamp = Timestamp(1_795_449_600_000);

fn wait_for(name: &str, signal: &str, condition: Option<&str>) -> Step {
    let kind = StepKind::Signal {
        name: Template(signal.to_owned()),
        condition: condition.map(|text| Expression(text.to_owned())),
    };
    Step {
        outputs: vec!["n".to_owned()],
        ..Step::new(name, kind)
    }
}

fn approval(name: &str, choices: &[&str]) -> Step {
    let kind = StepKind::Approval {
        message: Template("Publish the model?".to_owned()),
        choices: choices.iter().map(|it| (*it).to_owned()).collect(),
    };
    Step {
        outputs: APPROVAL_OUTPUTS.map(str::to_owned).to_vec(),
        ..Step::new(name, kind)
    }
}

fn signal(id: &str, n: i32) -> SendSignal {
    SendSignal {
        owner: None,
        id: Some(id.to_owned()),
        values: BTreeMap::from([("n".to_owned(), json!(n))]),
    }
}

fn decision(verdict: Verdict, choice: Option<&str>) -> DecideApproval {
    DecideApproval {
        verdict,
        choice: choice.map(str::to_owned),
        note: "seen".to_owned(),
        iteration: None,
    }
}

impl World {
    async fn send(&self, name: &str, request: SendSignal) -> u64 {
        let sent = self.engine.send_signal(name, "ci", request).await;
        sent.unwrap().number
    }

    async fn outputs(&self, run: &RunId, step: &str) -> BTreeMap<String, Value> {
        let steps = self.engine.run(run).await.unwrap().run.steps;
        let step = steps.into_iter().find(|it| it.name == step).unwrap();
        step.outputs
    }

    async fn is_waiting(&self, run: &RunId) {
        until("a waiting step", async || {
            let live = self.engine.run(run).await.unwrap().live;
            live.iter().any(|it| it.message.starts_with("waits for"))
        })
        .await;
    }

    async fn deploy_triggered(
        &self,
        mut definition: Definition,
        triggers: Vec<Trigger>,
    ) -> Result<WorkflowDeployed, String> {
        definition.automation.triggers = triggers;
        let request = deployment(&definition);
        let deployed = self.engine.deploy(request, Submitter::default()).await;
        deployed.map_err(|error| error.to_string())
    }

    async fn start(&self, workflow: &str, key: &str) -> RunId {
        let request = StartRun {
            key: Some(key.to_owned()),
            ..StartRun::default()
        };
        let started = self
            .engine
            .start_run(workflow, request, Submitter::default());
        let started = started.await;
        started.unwrap().id
    }
}

fn after(workflow: &str) -> Trigger {
    Trigger::After {
        workflow: workflow.to_owned(),
        state: EndState::Succeeded,
    }
}

#[actix::test]
async fn signal_counts_if_it_was_sent_after_the_run_began() {
    let dir = tempfile::tempdir().unwrap();
    let is_open = Arc::new(AtomicBool::new(false));
    let has_room = Arc::clone(&is_open);
    let cluster = Cluster::with_room(
        move |_| has_room.load(Ordering::SeqCst),
        Duration::ZERO,
        |_, _| Fate::Succeed(BTreeMap::new()),
    );
    let world = World::open(dir.path(), &cluster).await;
    let old = world.send("ready", signal("a", 1)).await;
    assert_eq!(
        world.send("ready", signal("a", 9)).await,
        old,
        "the same id"
    );
    until("a later time", async || world.engine.now().0 > old + 1).await;

    let waits = || wait_for("wait", "ready", Some("signal.n > 0")).into();
    let early = world.submit_flow("w-1", waits()).await;
    let late = sequence([task("prepare").into(), waits()]);
    let late = world.submit_flow("w-2", late).await;
    world.is_waiting(&early).await;
    assert_eq!(
        world
            .engine
            .explain(&early, "wait", None)
            .await
            .unwrap()
            .summary,
        "waits for signal ready"
    );
    world.send("ready", signal("b", -1)).await;
    world.send("ready", signal("c", 2)).await;
    assert_eq!(world.ended(&early).await.state, "succeeded");

    // The second run reaches its step after the signal.
    is_open.store(true, Ordering::SeqCst);
    cluster.set_session(true);
    assert_eq!(world.ended(&late).await.state, "succeeded");
    for run in [&early, &late] {
        assert_eq!(world.outputs(run, "wait").await["n"], json!(2), "{run}");
    }
    world.close().await;
}

#[actix::test]
async fn waiting_steps_survive_a_restart_and_a_cancel() {
    let dir = tempfile::tempdir().unwrap();
    let clock = TokioClock::starting_at(START);
    let open = async |dir: &Path| {
        let cluster = Cluster::willing();
        World::open_with(dir, &cluster, 2, |options| options.clock = Arc::new(clock)).await
    };
    let mut world = open(dir.path()).await;
    let both = || {
        crate::flows::parallel([
            wait_for("wait", "go", None).into(),
            approval("review", &["yes"]).into(),
        ])
    };
    let first = world.submit_flow("w-1", both()).await;
    let second = world.submit_flow("w-2", both()).await;
    world.is_waiting(&first).await;
    world.close().await;
    world = open(dir.path()).await;
    until("both approvals", async || {
        let page = world.engine.approvals(Coverage::Whole).await.unwrap();
        page.items.len() == 2
    })
    .await;
    world.engine.cancel(&second, "not needed").await.unwrap();
    assert_eq!(world.ended(&second).await.state, "cancelled");
    world.send("go", signal("a", 1)).await;
    let yes = decision(Verdict::Approve, None);
    world
        .engine
        .decide(&first, "review", "ann", yes)
        .await
        .unwrap();
    assert_eq!(world.ended(&first).await.state, "succeeded");
    let left = world.engine.approvals(Coverage::Whole).await.unwrap();
    assert!(left.items.is_empty(), "{left:?}");
    world.close().await;
}

#[actix::test]
async fn approval_behind_a_breakpoint_cannot_be_decided() {
    let dir = tempfile::tempdir().unwrap();
    let world = World::open(dir.path(), &Cluster::willing()).await;
    let engine = &world.engine;
    let stops = SubmitRun {
        pause_before: vec!["review".to_owned()],
        ..request("w-1", &workflow("w", approval("review", &["yes"])))
    };
    let run = engine.submit(stops).await.unwrap().id;
    until("the pause", async || {
        engine.summary(&run).await.unwrap().state == "paused"
    })
    .await;
    let waiting = async || engine.approvals(Coverage::Whole).await.unwrap().items.len();
    let approve = async || {
        let yes = decision(Verdict::Approve, None);
        engine.decide(&run, "review", "ann", yes).await
    };
    assert_eq!(waiting().await, 0);
    let refused = approve().await.unwrap_err().to_string();
    assert!(refused.contains("the step has not started"), "{refused}");

    engine.resume(&run, "ann").await.unwrap();
    until("the approval", async || waiting().await == 1).await;
    approve().await.unwrap();
    assert_eq!(world.ended(&run).await.state, "succeeded");
    world.close().await;
}

#[actix::test]
async fn first_decision_counts_and_can_be_repeated() {
    let dir = tempfile::tempdir().unwrap();
    let world = World::open(dir.path(), &Cluster::willing()).await;
    let flow = sequence([
        approval("review", &["publish", "hold"]).into(),
        noop("end").into(),
    ]);
    let run = world.submit_flow("w-1", flow).await;
    world.is_waiting(&run).await;
    let decide = async |by: &str, verdict, choice| {
        let request = decision(verdict, choice);
        let decided = world.engine.decide(&run, "review", by, request).await;
        decided.map_err(|error| error.to_string())
    };
    let explained = world.engine.explain(&run, "review", None).await.unwrap();
    assert_eq!(
        explained.summary,
        "waits for approval: Publish the model?; decide with \
         `mesonctl approve w-1 review --choice publish|hold`"
    );
    for (choice, problem) in [
        (None, "several choices"),
        (Some("pubish"), "unknown choice"),
    ] {
        let error = decide("ann", Verdict::Approve, choice).await.unwrap_err();
        assert!(error.contains(problem), "{error}");
    }
    for _ in 0..2 {
        decide("ann", Verdict::Approve, Some("publish"))
            .await
            .unwrap();
    }
    assert_eq!(world.ended(&run).await.state, "succeeded");
    let error = decide("bob", Verdict::Reject, None).await.unwrap_err();
    assert!(error.contains("publish, chosen by ann: seen"), "{error}");
    let outputs = world.outputs(&run, "review").await;
    assert_eq!(
        (&outputs["choice"], &outputs["by"]),
        (&json!("publish"), &json!("ann"))
    );
    let history = world.history(&run).await;
    let texts: Vec<&str> = history.iter().map(|event| event.text.as_str()).collect();
    for expected in [
        "review: waits for approval",
        "review: publish, chosen by ann: seen",
    ] {
        assert!(texts.contains(&expected), "{texts:?}");
    }
    world.close().await;
}

#[actix::test]
async fn rejection_and_timeout_fail_the_step_at_once() {
    let dir = tempfile::tempdir().unwrap();
    let world = World::open(dir.path(), &Cluster::willing()).await;
    let run = world.submit_flow("w-1", approval("review", &["yes"])).await;
    let no = decision(Verdict::Reject, None);
    until("the rejection", async || {
        world
            .engine
            .decide(&run, "review", "bob", no.clone())
            .await
            .is_ok()
    })
    .await;
    let mut late = approval("review", &["yes"]);
    late.timeout = Some("20ms".parse().unwrap());
    let late = world.submit_flow("w-2", late).await;
    for (run, reason) in [
        (&run, "rejected by bob: seen"),
        (&late, "there was no decision within 20ms"),
    ] {
        assert_eq!(world.ended(run).await.state, "failed");
        let view = world.engine.run(run).await.unwrap().run;
        assert_eq!(view.steps[0].error.as_deref(), Some(reason));
        assert_eq!(view.steps[0].attempts, 1);
    }
    world.close().await;
}

#[actix::test]
async fn each_cause_starts_one_run_across_restarts() {
    let dir = tempfile::tempdir().unwrap();
    let clock = TokioClock::starting_at(START);
    let open = async |dir: &Path| {
        let cluster = Cluster::willing();
        World::open_with(dir, &cluster, 3, |options| options.clock = Arc::new(clock)).await
    };
    let mut world = open(dir.path()).await;
    let deploy = async |world: &World, name: &str, triggers| {
        let deployed = world.deploy_triggered(workflow(name, noop("a")), triggers);
        deployed.await.unwrap()
    };
    deploy(&world, "prepare", Vec::new()).await;
    world.start("prepare", "first").await;
    until("the end of the first run", async || {
        world.runs_of("prepare").await[0].state == "succeeded"
    })
    .await;
    until("a later time", async || {
        let ended = world.runs_of("prepare").await[0]
            .finished_at
            .clone()
            .unwrap();
        world.engine.now() > ended.parse().unwrap()
    })
    .await;
    let triggers = vec![after("prepare"), Trigger::Signal("go".to_owned())];
    deploy(&world, "report", triggers).await;

    let mut causes = Vec::new();
    for round in 0..4 {
        let key = round.to_string();
        causes.push(world.start("prepare", &key).await.to_string());
        let number = world.send("go", signal(&key, round)).await;
        causes.push(format!("go/{number}"));
        // The coordinator stops while the triggers work, and once when they are done.
        if round == 2 {
            until("all runs", async || {
                world.runs_of("report").await.len() == causes.len()
            })
            .await;
        }
        world.close().await;
        world = open(dir.path()).await;
    }
    until("all runs", async || {
        world.runs_of("report").await.len() >= causes.len()
    })
    .await;
    let mut found: Vec<String> = Vec::new();
    for run in world.runs_of("report").await {
        let by = run.started_by.unwrap();
        assert!(
            ["after prepare", "signal go"].contains(&by.as_str()),
            "{by}"
        );
        found.push(run.tags["cause"].clone());
    }
    found.sort();
    causes.sort();
    assert_eq!(found, causes);
    world.close().await;
}

#[actix::test]
async fn signals_and_artifacts_set_parameters() {
    let dir = tempfile::tempdir().unwrap();
    let blob = artifact_ref("model", 1);
    let model = blob.to_value();
    let outputs = BTreeMap::from([("model".to_owned(), model.clone())]);
    let cluster = Cluster::new(Duration::ZERO, move |_, _| Fate::Succeed(outputs.clone()));
    let world = World::open(dir.path(), &cluster).await;
    let param = |name: &str, kind| Param {
        is_given: false,
        name: name.to_owned(),
        kind,
        default: Some(json!("")),
        optional: None,
        declared: None,
        doc: String::new(),
    };
    let mut serve = workflow("serve", noop("a"));
    serve.params = vec![
        param("model", ParamType::Any),
        param("date", ParamType::String),
    ];
    let triggers = vec![
        Trigger::Artifact("model".to_owned()),
        Trigger::Signal("go".to_owned()),
    ];
    world.deploy_triggered(serve, triggers).await.unwrap();

    let params = async |started_by: &str| {
        let mut found = None;
        until("the run", async || {
            let runs = world.runs_of("serve").await;
            found = runs
                .into_iter()
                .find(|it| it.started_by.as_deref() == Some(started_by));
            found.is_some()
        })
        .await;
        world
            .engine
            .run(&found.unwrap().id)
            .await
            .unwrap()
            .run
            .params
    };
    let train = workflow("train", producer("train", "model", "m-1"));
    world.deploy_triggered(train, Vec::new()).await.unwrap();
    world.start("train", "1").await;
    assert_eq!(params("artifact model").await["model"], model);
    let values = json!({ "date": 20_261_101, "other": 1 });
    let request = SendSignal {
        owner: None,
        id: None,
        values: serde_json::from_value(values).unwrap(),
    };
    world.send("go", request).await;
    assert_eq!(params("signal go").await["date"], json!("20261101"));
    world.close().await;
}

#[actix::test]
async fn cycle_of_triggers_is_refused() {
    let dir = tempfile::tempdir().unwrap();
    let world = World::open(dir.path(), &Cluster::willing()).await;
    let deploy = async |name: &str, triggers| {
        world
            .deploy_triggered(workflow(name, noop("a")), triggers)
            .await
    };
    let deployed = deploy("a", vec![after("b")]).await.unwrap();
    assert_eq!(
        deployed.warnings,
        ["a starts after b, but no workflow b is registered"]
    );
    deploy("b", vec![after("c")]).await.unwrap();
    let error = deploy("c", vec![after("a")]).await.unwrap_err();
    assert!(
        error.contains("a cycle: c after a after b after c"),
        "{error}"
    );
    let error = deploy("d", vec![after("d")]).await.unwrap_err();
    assert!(error.contains("a cycle: d after d"), "{error}");
    deploy("a", Vec::new()).await.unwrap();
    deploy("c", vec![after("a")]).await.unwrap();
    world.close().await;
}

#[actix::test]
async fn old_signals_are_deleted() {
    const WEEK: u64 = 7 * 86_400_000;
    let dir = tempfile::tempdir().unwrap();
    let time = Arc::new(AtomicU64::new(START.0));
    let clock = Arc::clone(&time);
    let world = World::open_with(dir.path(), &Cluster::willing(), 1, |options| {
        options.clock = Arc::new(move || Timestamp(clock.load(Ordering::SeqCst)));
        options.retention.every = Duration::from_millis(5);
    })
    .await;
    let first = world.send("go", signal("a", 1)).await;
    time.fetch_add(WEEK, Ordering::SeqCst);
    assert_eq!(
        world.send("go", signal("a", 1)).await,
        first,
        "it is a week old"
    );
    time.fetch_add(1, Ordering::SeqCst);
    // Its id can be used again.
    until("the deletion", async || {
        world.send("go", signal("a", 1)).await > first
    })
    .await;
    world.close().await;
}
