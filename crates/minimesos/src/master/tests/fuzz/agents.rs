//! Agents that send invalid resources and unexpected calls.

use meson_mesos::types::{ContainerStatus, StatusReason};

use super::*;
use crate::master::{MachineId, OperatorCall, Schedule, Window};

/// Random resources, many of them invalid.
fn invalid_resources() -> impl Strategy<Value = Vec<Resource>> {
    let amount = prop_oneof![
        Just(-5.0),
        Just(0.0),
        Just(1e308),
        Just(-1e308),
        Just(0.0001),
        0.0..100.0
    ];
    let name = prop_oneof![Just("cpus"), Just("mem"), Just(""), Just("x")];
    let scalar = (name, amount).prop_map(|(name, amount)| Resource::scalar(name, amount));
    let end = || prop_oneof![Just(0), Just(u64::MAX), any::<u64>()];
    let range = (end(), end()).prop_map(|pair| Resource::ranges("ports", [pair]));
    let confused = Just(Resource {
        scalar: None,
        ..Resource::scalar("cpus", 1.0)
    });
    prop::collection::vec(prop_oneof![4 => scalar, 2 => range, 1 => confused], 0..8)
}

#[test]
fn invalid_agent_resources_are_tolerated() {
    let run = |(first, second, task): (Vec<Resource>, Vec<Resource>, Vec<Resource>)| {
        let mut harness = Harness::new();
        let scheduler = harness.subscribe(aware());
        let (agent, outputs) = harness.hello(hello(first));
        let mut held: Vec<Offer> = offers(&outputs, &scheduler);
        for offer in held.clone() {
            let launch = TaskInfo {
                resources: task.clone(),
                ..super::task("t", &agent, 1.0)
            };
            harness.accept(&scheduler, &[&offer.id], vec![launch], Some(0.0));
        }
        // The agent returns with other resources and with an unknown task.
        let mut again = hello(second);
        again.agent.id = Some(agent.id.clone());
        let (agent, outputs) = harness.hello(again);
        held = offers(&outputs, &scheduler);
        let outputs = harness.seconds(3.0);
        held.extend(offers(&outputs, &scheduler));
        prop_assert!(held.len() < 20);
        harness.report(&agent, &scheduler, "t", TaskState::Finished);
        harness.seconds(3.0);
        prop_assert!(harness.master.size() < 60, "{}", harness.master.size());
        prop_assert!(harness.master.summary().is_object());
        Ok(())
    };
    runner(300)
        .run(
            &(
                invalid_resources(),
                invalid_resources(),
                invalid_resources(),
            ),
            run,
        )
        .unwrap();
}

#[test]
fn updates_of_unknown_tasks_are_not_stored() {
    let (mut harness, scheduler, agent, _) = harness_with_offer();
    let before = harness.master.size();
    for number in 0..2_000 {
        let id = format!("nobody-{number}");
        let status = status(&id, TaskState::Running, "0123456789abcdef");
        let outputs = harness.update(&agent, &scheduler, status);
        assert_eq!(updates(&outputs, &scheduler).len(), 1);
    }
    assert_eq!(harness.master.size(), before);
}

#[test]
fn repeated_updates_are_stored_once() {
    let (mut harness, scheduler, agent, offer) = harness_with_offer();
    harness.launch(&scheduler, &offer, task("t", &agent, 1.0), None);
    let running = || status("t", TaskState::Running, "0123456789abcdef");
    harness.update(&agent, &scheduler, running());
    let before = harness.master.size();
    for _ in 0..1_000 {
        harness.update(&agent, &scheduler, running());
    }
    assert_eq!(harness.master.size(), before);
    // After the end of a task, further updates do not change its state.
    harness.update(
        &agent,
        &scheduler,
        status("t", TaskState::Finished, "fedcba9876543210"),
    );
    harness.update(&agent, &scheduler, running());
    let task = &harness.master.frameworks[&scheduler.id].tasks[&TaskId::new("t")];
    assert_eq!(task.state, TaskState::Finished);
}

#[test]
fn large_updates_are_forwarded_but_not_stored() {
    let (mut harness, scheduler, agent, offer) = harness_with_offer();
    harness.launch(&scheduler, &offer, task("t", &agent, 1.0), None);
    let big = TaskStatus {
        data: Some(Data::from(vec![7; 5 << 20])),
        ..status("t", TaskState::Running, "0123456789abcdef")
    };
    let outputs = harness.update(&agent, &scheduler, big);
    let passed = updates(&outputs, &scheduler);
    assert_eq!(
        passed[0].data.as_ref().map(|data| data.len()),
        Some(5 << 20)
    );
    let kept = format!("{:?}", harness.master);
    assert!(kept.len() < 100_000, "{} bytes are kept", kept.len());
}

/// Task states, including unknown ones.
const STATES: &[&str] = &[
    "TASK_RUNNING",
    "TASK_FINISHED",
    "TASK_STAGING",
    "TASK_FROZEN",
    "",
];

/// Task, framework, state, latest state, uuid, and the kind of the call.
type Said = (
    &'static str,
    &'static str,
    &'static str,
    &'static str,
    Option<Vec<u8>>,
    u8,
);

#[test]
fn random_agent_calls_never_panic() {
    let case = (
        prop_oneof![Just("t"), Just("u"), Just("")],
        prop_oneof![Just("m-0000"), Just("nobody"), Just("")],
        prop::sample::select(STATES),
        prop::sample::select(STATES),
        prop::option::of(prop::collection::vec(any::<u8>(), 0..20)),
        0..4_u8,
    );
    let run = |cases: Vec<Said>| {
        let (mut harness, scheduler, agent, offer) = harness_with_offer();
        harness.launch(&scheduler, &offer, task("t", &agent, 1.0), Some(0.0));
        for (task_id, framework_id, state, latest, uuid, kind) in cases {
            let framework_id = FrameworkId::new(framework_id);
            let call = match kind {
                0 => FromAgent::ExecutorTerminated {
                    framework_id,
                    executor_id: ExecutorId::new(task_id),
                    status: i32::MIN,
                    quiet: false,
                },
                1 => FromAgent::ExecutorMessage {
                    framework_id,
                    executor_id: ExecutorId::new(task_id),
                    data: Data::from(uuid.unwrap_or_default()),
                },
                _ => FromAgent::StatusUpdate {
                    framework_id,
                    status: Box::new(TaskStatus {
                        uuid: uuid.map(Data::from),
                        agent_id: Some("somebody-else".into()),
                        reason: Some(StatusReason::from("REASON_NONE")),
                        container_status: Some(ContainerStatus::default()),
                        ..TaskStatus::new(task_id.into(), TaskState::from(state))
                    }),
                    latest_state: TaskState::from(latest),
                },
            };
            harness.agent_call(&agent, call);
            harness.seconds(0.3);
        }
        prop_assert!(harness.master.size() < 30, "{}", harness.master.size());
        Ok(())
    };
    let cases = prop::collection::vec(case, 1..30);
    runner(300).run(&cases, run).unwrap();
}

#[test]
fn records_of_removed_agents_are_limited() {
    let mut harness = Harness::new();
    let scheduler = harness.subscribe(aware());
    // Maintenance of a machine whose agents register and leave.
    let plan = OperatorCall::Schedule(Schedule {
        windows: vec![Window {
            machine_ids: vec![MachineId {
                hostname: Some("h".into()),
                ip: None,
            }],
            ..Window::default()
        }],
    });
    harness.input(Input::Operator(Box::new(plan)));
    let mut sizes = Vec::new();
    for round in 0..2_400 {
        let (agent, outputs) = harness.hello(hello(machine()));
        let offer = offers(&outputs, &scheduler).pop().unwrap();
        let id = format!("t{round}");
        harness.launch(&scheduler, &offer, task(&id, &agent, 1.0), Some(3600.0));
        harness.agent_call(&agent, FromAgent::Unregister);
        if round % 1_200 == 1_199 {
            sizes.push(harness.master.size());
        }
    }
    assert_eq!(sizes[0], sizes[1], "each removed agent uses more memory");
}
