use meson_mesos::scheduler::{Acknowledge, Kill, Message, Shutdown};
use meson_mesos::types::StatusReason;

use super::*;

fn acknowledge(agent: &TestAgent, id: &str, uuid: &str) -> Call {
    Call::Acknowledge(Acknowledge {
        agent_id: agent.id.clone(),
        task_id: id.into(),
        uuid: uuid.into(),
    })
}

fn kill(id: &str, agent_id: Option<&AgentId>) -> Call {
    Call::Kill(Kill {
        task_id: id.into(),
        agent_id: agent_id.cloned(),
        kill_policy: None,
    })
}

#[test]
fn updates_are_forwarded_unchanged() {
    let mut harness = Harness::new();
    let (scheduler, agent, _) = harness.running(aware(), |agent| task("t", agent, 1.0));
    let sent = status("t", TaskState::Finished, "0123456789abcdef");
    let outputs = harness.update(&agent, &scheduler, sent.clone());
    assert_eq!(updates(&outputs, &scheduler), [sent]);
}

#[test]
fn updates_of_unlaunched_tasks_are_forwarded() {
    let mut harness = Harness::new();
    let (scheduler, agent, _) = harness.offered(aware());
    let outputs = harness.report(&agent, &scheduler, "no-such-task", TaskState::Running);
    assert_eq!(updates(&outputs, &scheduler).len(), 1);
}

#[test]
fn acknowledged_finished_tasks_are_removed() {
    let mut harness = Harness::new();
    let (scheduler, agent, _) = harness.running(aware(), |agent| task("t", agent, 1.0));
    harness.report(&agent, &scheduler, "t", TaskState::Finished);
    let outputs = harness.accepted(&scheduler, ask("t", None));
    assert_eq!(
        updates(&outputs, &scheduler)[0].state,
        TaskState::Finished,
        "the task is known until the acknowledgement"
    );
    let outputs = harness.accepted(&scheduler, acknowledge(&agent, "t", "0123456789abcdef"));
    assert!(
        matches!(&to_agent(&outputs, &agent)[..], [ToAgent::AcknowledgeUpdate { uuid, .. }] if **uuid == *b"0123456789abcdef")
    );
    let outputs = harness.accepted(&scheduler, ask("t", Some(&agent.id)));
    assert_eq!(
        updates(&outputs, &scheduler)[0].state,
        TaskState::Gone,
        "acknowledged finished tasks are unknown"
    );
}

#[test]
fn older_acknowledgements_keep_the_task() {
    let mut harness = Harness::new();
    let (scheduler, agent, _) = harness.running(aware(), |agent| task("t", agent, 1.0));
    harness.report(&agent, &scheduler, "t", TaskState::Finished);
    harness.accepted(&scheduler, acknowledge(&agent, "t", "running-uuid-000"));
    let outputs = harness.accepted(&scheduler, ask("t", None));
    assert_eq!(updates(&outputs, &scheduler)[0].state, TaskState::Finished);
}

#[test]
fn finished_tasks_free_their_resources_at_once() {
    let mut harness = Harness::new();
    let (scheduler, agent, _) = harness.running(aware(), |agent| task("t", agent, 1.0));
    let held_back = FromAgent::StatusUpdate {
        framework_id: scheduler.id.clone(),
        status: Box::new(status("t", TaskState::Running, "0123456789abcdef")),
        latest_state: TaskState::Finished,
    };
    harness.agent_call(&agent, held_back);
    let offer = offers(&harness.seconds(1.0), &scheduler).remove(0);
    assert!((cpus(&offer) - 4.0).abs() < 1e-9);
    let outputs = harness.accepted(&scheduler, ask("t", None));
    assert_eq!(
        updates(&outputs, &scheduler)[0].state,
        TaskState::Finished,
        "the latest state is reported"
    );
}

#[test]
fn reconciliation_omits_data_and_uuid() {
    let mut harness = Harness::new();
    let (scheduler, agent, _) = harness.running(aware(), |agent| task_on("e", "t", agent, 1.0));
    let outputs = harness.accepted(&scheduler, Call::Reconcile(Reconcile::default()));
    let statuses = updates(&outputs, &scheduler);
    assert_eq!(statuses.len(), 1);
    assert_eq!(
        (&statuses[0].state, &statuses[0].reason),
        (&TaskState::Running, &Some(StatusReason::Reconciliation))
    );
    assert_eq!((&statuses[0].data, &statuses[0].uuid), (&None, &None));
    assert_eq!(
        statuses[0].message.as_deref(),
        Some("Reconciliation: Latest task state")
    );
    assert_eq!(
        (&statuses[0].agent_id, &statuses[0].executor_id),
        (&Some(agent.id), &Some("e".into()))
    );
}

#[test]
fn tasks_without_updates_are_staging() {
    let mut harness = Harness::new();
    let (scheduler, agent, offer) = harness.offered(aware());
    harness.launch(&scheduler, &offer, task("t", &agent, 1.0), None);
    let outputs = harness.accepted(&scheduler, ask("t", None));
    assert_eq!(updates(&outputs, &scheduler)[0].state, TaskState::Staging);
}

#[test]
fn implicit_reconciliation_without_tasks_sends_nothing() {
    let mut harness = Harness::new();
    let (scheduler, ..) = harness.offered(aware());
    let outputs = harness.accepted(&scheduler, Call::Reconcile(Reconcile::default()));
    assert!(events(&outputs, &scheduler).is_empty());
}

#[test]
fn reconciled_unknown_tasks_depend_on_their_agent() {
    for (framework, gone, unknown) in [
        (aware(), TaskState::Gone, TaskState::Unknown),
        (info(&[]), TaskState::Lost, TaskState::Lost),
    ] {
        let mut harness = Harness::new();
        let (scheduler, agent, _) = harness.offered(framework);
        let nowhere = AgentId::new("no-such-agent");
        for call in [ask, kill] {
            for (agent_id, state, message) in [
                (
                    Some(&agent.id),
                    &gone,
                    "Reconciliation: Task is unknown to the agent",
                ),
                (Some(&nowhere), &unknown, "Reconciliation: Task is unknown"),
                (None, &unknown, "Reconciliation: Task is unknown"),
            ] {
                let outputs = harness.accepted(&scheduler, call("never-was", agent_id));
                let status = &updates(&outputs, &scheduler)[0];
                assert_eq!(
                    (&status.state, status.message.as_deref()),
                    (state, Some(message))
                );
                assert_eq!(
                    status.agent_id.as_ref(),
                    agent_id,
                    "the agent id is that of the request"
                );
            }
        }
    }
}

#[test]
fn kills_are_sent_with_their_policy() {
    let mut harness = Harness::new();
    let (scheduler, agent, id) = harness.running(aware(), |agent| task("t", agent, 1.0));
    let outputs = harness.accepted(&scheduler, kill("t", None));
    let expected = ToAgent::KillTask {
        framework_id: scheduler.id.clone(),
        task_id: id,
        kill_policy: None,
    };
    assert_eq!(to_agent(&outputs, &agent), [expected]);
}

#[test]
fn messages_are_forwarded_in_both_directions() {
    let mut harness = Harness::new();
    let (scheduler, agent, _) = harness.running(aware(), |agent| task_on("e", "t", agent, 1.0));
    let message = Message {
        agent_id: agent.id.clone(),
        executor_id: "e".into(),
        data: "hello".into(),
    };
    let outputs = harness.accepted(&scheduler, Call::Message(message.clone()));
    assert!(
        matches!(&to_agent(&outputs, &agent)[..], [ToAgent::FrameworkMessage { data, .. }] if **data == *b"hello")
    );
    let back = FromAgent::ExecutorMessage {
        framework_id: scheduler.id.clone(),
        executor_id: "e".into(),
        data: "hello".into(),
    };
    let outputs = harness.agent_call(&agent, back);
    assert_eq!(events(&outputs, &scheduler), [Event::Message(message)]);
}

#[test]
fn quiet_executor_exits_cause_no_failure_event() {
    let mut harness = Harness::new();
    let (scheduler, agent, _) = harness.running(aware(), |agent| task_on("e", "t", agent, 1.0));
    let shutdown = Shutdown {
        executor_id: "e".into(),
        agent_id: agent.id.clone(),
    };
    let outputs = harness.accepted(&scheduler, Call::Shutdown(shutdown));
    assert!(matches!(
        to_agent(&outputs, &agent)[..],
        [ToAgent::ShutdownExecutor { .. }]
    ));
    let mut ended = |quiet| {
        let framework_id = scheduler.id.clone();
        let executor_id = ExecutorId::new("e");
        let call = FromAgent::ExecutorTerminated {
            framework_id,
            executor_id,
            status: 9,
            quiet,
        };
        let outputs = harness.agent_call(&agent, call);
        events(&outputs, &scheduler)
    };
    assert!(matches!(&ended(false)[..], [Event::Failure(failure)] if failure.status == Some(9)));
    assert!(ended(true).is_empty());
}

#[test]
fn updates_of_removed_frameworks_shut_them_down() {
    let mut harness = Harness::new();
    let (scheduler, agent, _) = harness.running(aware(), |agent| task("t", agent, 1.0));
    harness.accepted(&scheduler, Call::Teardown);
    let outputs = harness.report(&agent, &scheduler, "t", TaskState::Killed);
    assert!(matches!(
        to_agent(&outputs, &agent)[..],
        [ToAgent::ShutdownFramework { .. }]
    ));
}
