use meson_mesos::types::StatusReason;

use super::*;
use crate::link::{RunningExecutor, RunningTask};
use crate::master::OperatorCall;

fn quick() -> Config {
    Config {
        agent_ping_timeout: Duration::from_secs(1),
        max_agent_ping_timeouts: 2,
        ..config()
    }
}

/// The first message of a returning agent that has one running task.
fn returning_hello(agent: &TestAgent, scheduler: &Scheduler, id: &str) -> Hello {
    let task = task_on("e", id, agent, 1.0);
    let executor = task.executor.clone().unwrap();
    let mut hello = hello(machine());
    hello.agent.id = Some(agent.id.clone());
    hello.executors = vec![RunningExecutor {
        framework_id: scheduler.id.clone(),
        executor,
        tasks: vec![RunningTask {
            task,
            state: TaskState::Running,
            latest: None,
        }],
    }];
    hello.frameworks = vec![FrameworkInfo {
        id: Some(scheduler.id.clone()),
        ..aware()
    }];
    hello
}

/// Responds to all pings for this time.
fn answer_pings(harness: &mut Harness, agent: &TestAgent, seconds: u32) -> Vec<Output> {
    let mut all = Vec::new();
    for _ in 0..seconds * 10 {
        let outputs = harness.seconds(0.1);
        for message in to_agent(&outputs, agent) {
            if let ToAgent::Ping { sequence } = message {
                harness.agent_call(agent, FromAgent::Pong { sequence });
            }
        }
        all.extend(outputs);
    }
    all
}

#[test]
fn responding_agents_stay_registered() {
    let mut harness = Harness::with(quick(), Registry::default());
    let (scheduler, agent, _) = harness.offered(aware());
    let outputs = answer_pings(&mut harness, &agent, 20);
    assert!(!kinds(&outputs, &scheduler).contains(&"FAILURE".to_owned()));
}

#[test]
fn agents_with_late_pongs_stay_reachable() {
    let mut harness = Harness::with(quick(), Registry::default());
    let (scheduler, agent, _) = harness.running(aware(), |agent| task("t", agent, 1.0));
    harness.seconds(1.0);
    for sequence in 1..10 {
        let outputs = harness.seconds(1.0);
        assert!(!kinds(&outputs, &scheduler).contains(&"FAILURE".to_owned()));
        harness.agent_call(&agent, FromAgent::Pong { sequence });
    }
}

#[test]
fn agents_without_pongs_become_unreachable() {
    let mut harness = Harness::with(quick(), Registry::default());
    let (scheduler, agent, id) = harness.running(aware(), |agent| task("t", agent, 1.0));
    harness.accepted(&scheduler, Call::Revive(Default::default()));
    let outputs = harness.seconds(2.0);
    assert!(
        !kinds(&outputs, &scheduler).contains(&"FAILURE".to_owned()),
        "{:?}",
        kinds(&outputs, &scheduler)
    );
    let outputs = harness.seconds(1.1);
    assert_eq!(
        kinds(&outputs, &scheduler),
        ["UPDATE", "RESCIND", "FAILURE"]
    );
    let status = &updates(&outputs, &scheduler)[0];
    assert_eq!(
        (&status.task_id, &status.state, &status.reason),
        (
            &id,
            &TaskState::Unreachable,
            &Some(StatusReason::AgentRemoved)
        )
    );
    assert!(status.unreachable_time.is_some());
    assert!(
        matches!(events(&outputs, &scheduler).last(), Some(Event::Failure(failure)) if failure.executor_id.is_none())
    );

    let outputs = harness.accepted(&scheduler, ask("t", Some(&agent.id)));
    assert_eq!(
        updates(&outputs, &scheduler)[0].state,
        TaskState::Unreachable
    );
    let outputs = harness.accepted(&scheduler, ask("t", None));
    assert_eq!(
        updates(&outputs, &scheduler)[0].state,
        TaskState::Unknown,
        "always send the agent id"
    );
    let outputs = harness.accepted(&scheduler, Call::Reconcile(Reconcile::default()));
    assert!(
        events(&outputs, &scheduler).is_empty(),
        "unreachable tasks are not live"
    );
}

#[test]
fn unreachable_tasks_can_return() {
    for (framework, lost_as) in [
        (info(&[]), TaskState::Lost),
        (aware(), TaskState::Unreachable),
    ] {
        let mut harness = Harness::with(quick(), Registry::default());
        let (scheduler, agent, _) =
            harness.running(framework, |agent| task_on("e", "t", agent, 1.0));
        let outputs = harness.seconds(4.0);
        assert_eq!(updates(&outputs, &scheduler)[0].state, lost_as);
        let hello = returning_hello(&agent, &scheduler, "t");
        let (back, outputs) = harness.hello(hello);
        assert_eq!(back.id, agent.id);
        let status = &updates(&outputs, &scheduler)[0];
        assert_eq!(
            (&status.state, &status.reason),
            (&TaskState::Running, &Some(StatusReason::AgentReregistered))
        );
        assert_eq!(status.uuid, None);
        let offer = offers(&outputs, &scheduler).remove(0);
        assert!(
            (cpus(&offer) - 2.9).abs() < 1e-9,
            "its task and executor use resources again"
        );
    }
}

#[test]
fn disconnected_agents_lose_uncheckpointed_tasks() {
    for checkpoint in [true, false] {
        let mut harness = Harness::new();
        let framework = FrameworkInfo {
            checkpoint: Some(checkpoint),
            ..aware()
        };
        let (scheduler, agent, _) = harness.running(framework, |agent| task("t", agent, 1.0));
        harness.accepted(&scheduler, Call::Revive(Default::default()));
        let outputs = harness.input(Input::AgentGone {
            stream: agent.stream.clone(),
        });
        let expected: &[&str] = if checkpoint {
            &["RESCIND"]
        } else {
            &["RESCIND", "UPDATE"]
        };
        assert_eq!(kinds(&outputs, &scheduler), expected);
        if !checkpoint {
            let status = &updates(&outputs, &scheduler)[0];
            assert_eq!(
                (&status.state, &status.reason),
                (&TaskState::Lost, &Some(StatusReason::AgentDisconnected))
            );
            assert_eq!(status.message.as_deref(), Some("Agent h disconnected"));
        }
        let outputs = harness.accepted(&scheduler, Call::Revive(Default::default()));
        assert!(
            offers(&outputs, &scheduler).is_empty(),
            "disconnected agents are not offered"
        );
    }
}

#[test]
fn tasks_missing_after_an_agent_restart_are_dropped() {
    let mut harness = Harness::new();
    let (scheduler, agent, offer) = harness.offered(aware());
    let tasks = vec![
        task_on("e", "kept", &agent, 1.0),
        task_on("e", "never-arrived", &agent, 1.0),
    ];
    harness.accept(&scheduler, &[&offer.id], tasks, Some(3600.0));
    harness.input(Input::AgentGone {
        stream: agent.stream.clone(),
    });
    let hello = returning_hello(&agent, &scheduler, "kept");
    let (_, outputs) = harness.hello(hello);
    let statuses = updates(&outputs, &scheduler);
    assert_eq!(statuses.len(), 1, "{statuses:?}");
    assert_eq!(
        (statuses[0].task_id.as_str(), &statuses[0].state),
        ("never-arrived", &TaskState::Dropped)
    );
    let outputs = harness.accepted(&scheduler, ask("kept", None));
    assert_eq!(updates(&outputs, &scheduler)[0].state, TaskState::Running);
}

#[test]
fn kills_wait_for_a_disconnected_agent() {
    let mut harness = Harness::new();
    let (scheduler, agent, id) = harness.running(aware(), |agent| task_on("e", "t", agent, 1.0));
    harness.input(Input::AgentGone {
        stream: agent.stream.clone(),
    });
    let kill = meson_mesos::scheduler::Kill {
        task_id: id.clone(),
        ..Default::default()
    };
    let outputs = harness.accepted(&scheduler, Call::Kill(kill));
    assert!(events(&outputs, &scheduler).is_empty());
    let hello = returning_hello(&agent, &scheduler, "t");
    let (back, outputs) = harness.hello(hello);
    assert!(
        to_agent(&outputs, &back)
            .iter()
            .any(|message| matches!(message, ToAgent::KillTask { task_id, .. } if *task_id == id))
    );
}

#[test]
fn unregistered_agents_lose_their_tasks() {
    let mut harness = Harness::new();
    let (scheduler, agent, _) = harness.running(aware(), |agent| task("t", agent, 1.0));
    let outputs = harness.agent_call(&agent, FromAgent::Unregister);
    let status = &updates(&outputs, &scheduler)[0];
    assert_eq!(
        (&status.state, status.message.as_deref()),
        (
            &TaskState::Lost,
            Some("Agent h removed: the agent unregistered")
        )
    );
    assert_eq!(kinds(&outputs, &scheduler), ["UPDATE", "FAILURE"]);
}

#[test]
fn agents_marked_gone_cannot_return() {
    let mut harness = Harness::new();
    let (scheduler, agent, _) = harness.running(aware(), |agent| task_on("e", "t", agent, 1.0));
    let gone = OperatorCall::MarkGone(agent.id.clone());
    let outputs = harness.input(Input::Operator(Box::new(gone)));
    assert_eq!(
        updates(&outputs, &scheduler)[0].state,
        TaskState::GoneByOperator
    );
    let hello = returning_hello(&agent, &scheduler, "t");
    let (_, outputs) = harness.hello(hello);
    assert!(outputs.iter().any(|o| matches!(o, Output::ToAgent { message, .. } if matches!(**message, ToAgent::Refused { .. }))));
    let outputs = harness.accepted(&scheduler, ask("t", Some(&agent.id)));
    assert_eq!(
        updates(&outputs, &scheduler)[0].state,
        TaskState::GoneByOperator
    );
}

#[test]
fn calls_on_old_agent_streams_are_rejected() {
    let mut harness = Harness::new();
    let old = harness.agent();
    let mut again = hello(machine());
    again.agent.id = Some(old.id.clone());
    let (new, outputs) = harness.hello(again);
    assert!(outputs.contains(&Output::CloseAgent {
        stream: old.stream.clone()
    }));
    assert!(matches!(
        reply(&harness.agent_call(&old, FromAgent::Pong { sequence: 1 })),
        Reply::Conflict(_)
    ));
    assert_eq!(
        reply(&harness.agent_call(&new, FromAgent::Pong { sequence: 1 })),
        Reply::Accepted
    );
}

/// A restarted master that knows an agent and a framework from its registry.
fn restarted() -> (Harness, Scheduler, TestAgent) {
    let mut before = Harness::new();
    let (scheduler, agent, _) = before.running(aware(), |agent| task_on("e", "t", agent, 1.0));
    let registry = before.master.registry();
    let info = MasterInfo {
        id: "m2".into(),
        ..MasterInfo::default()
    };
    (
        Harness::with(Config { info, ..config() }, registry),
        scheduler,
        agent,
    )
}

#[test]
fn reconciliation_waits_for_recovered_agents() {
    let (mut harness, scheduler, agent) = restarted();
    let (scheduler, _) = harness.subscribe_as(aware(), Some(scheduler.id));
    for agent_id in [Some(&agent.id), None] {
        let outputs = harness.accepted(&scheduler, ask("t", agent_id));
        assert!(events(&outputs, &scheduler).is_empty());
    }
    let hello = returning_hello(&agent, &scheduler, "t");
    let (back, outputs) = harness.hello(hello);
    assert_eq!(back.id, agent.id);
    assert!(
        updates(&outputs, &scheduler).is_empty(),
        "agents in the registry cause no updates"
    );
    let outputs = harness.accepted(&scheduler, ask("t", None));
    assert_eq!(updates(&outputs, &scheduler)[0].state, TaskState::Running);
}

#[test]
fn recovered_agents_expire_after_ten_minutes() {
    let (mut harness, scheduler, agent) = restarted();
    let (scheduler, _) = harness.subscribe_as(aware(), Some(scheduler.id));
    harness.seconds(601.0);
    let outputs = harness.accepted(&scheduler, ask("t", Some(&agent.id)));
    assert_eq!(
        updates(&outputs, &scheduler)[0].state,
        TaskState::Unreachable
    );
}

#[test]
fn agents_can_return_before_their_framework() {
    let (mut harness, scheduler, agent) = restarted();
    let hello = returning_hello(&agent, &scheduler, "t");
    let (back, outputs) = harness.hello(hello);
    assert!(
        !to_agent(&outputs, &back)
            .iter()
            .any(|message| matches!(message, ToAgent::ShutdownFramework { .. }))
    );
    let (scheduler, outputs) = harness.subscribe_as(aware(), Some(scheduler.id));
    let offer = offers(&outputs, &scheduler).remove(0);
    assert!((cpus(&offer) - 2.9).abs() < 1e-9);
    let outputs = harness.accepted(&scheduler, Call::Reconcile(Reconcile::default()));
    assert_eq!(updates(&outputs, &scheduler)[0].state, TaskState::Running);
}

#[test]
fn tasks_are_unknown_without_a_registry() {
    let (_, scheduler, agent) = restarted();
    let mut harness = Harness::new();
    let (scheduler, _) = harness.subscribe_as(aware(), Some(scheduler.id));
    let outputs = harness.accepted(&scheduler, ask("t", Some(&agent.id)));
    assert_eq!(
        updates(&outputs, &scheduler)[0].state,
        TaskState::Unknown,
        "the task is running"
    );
    let hello = returning_hello(&agent, &scheduler, "t");
    let (_, outputs) = harness.hello(hello);
    let status = &updates(&outputs, &scheduler)[0];
    assert_eq!(
        (&status.state, status.message.as_deref()),
        (&TaskState::Running, Some("Unknown agent reregistered"))
    );
}

#[test]
fn the_registry_is_saved_before_the_agent_is_registered() {
    let mut harness = Harness::new();
    let (_, outputs) = harness.hello(hello(machine()));
    assert_eq!(outputs[0], Output::SaveRegistry);
    assert_eq!(harness.master.registry().admitted.len(), 1);
}
