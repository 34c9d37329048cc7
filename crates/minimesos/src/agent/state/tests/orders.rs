//! Kills, shutdowns, messages and subscriptions.

use super::*;

#[test]
fn queued_tasks_are_killed_by_the_agent() {
    let mut harness = Harness::new();
    harness.start_custom("t");
    harness.take();
    harness.kill("t");
    let update = harness.only_update();
    assert_eq!(update.state, TaskState::Killed);
    assert_eq!(update.source, Some(StatusSource::Agent));
    assert_eq!(update.reason, Some(StatusReason::TaskKilledDuringLaunch));
    assert_eq!(
        update.message.as_deref(),
        Some("Killed before delivery to the executor")
    );
    // The executor has no tasks left.
    harness.subscribe("e");
    assert_eq!(names(&harness.events()), ["SUBSCRIBED", "SHUTDOWN"]);
}

#[test]
fn killing_the_only_task_cancels_the_start() {
    let mut harness = Harness::new();
    harness.run_custom("t");
    let container = harness.container();
    harness.kill("t");
    assert!(harness.take().contains(&Output::Destroy(container.clone())));
    harness.end(&container, 9);
    assert_eq!(harness.sent_updates(), []);
}

#[test]
fn kills_of_running_tasks_are_sent_to_the_executor() {
    let (mut harness, _, stream) = Harness::with_running_task();
    harness.kill("t");
    let events = harness.events();
    assert_eq!(events.len(), 1);
    assert_eq!(events[0].0, stream);
    assert_eq!(events[0].1.type_name(), "KILL");
}

#[test]
fn kills_of_unknown_tasks_are_reported() {
    let (mut harness, ..) = Harness::with_running_task();
    harness.kill("unknown");
    let update = harness.only_update();
    assert_eq!(update.state, TaskState::Lost);
    assert!(update.uuid.is_some());
    let mut framework = harness.framework();
    framework
        .capabilities
        .push(CapabilityType::PartitionAware.into());
    harness.input(from_master(ToAgent::UpdateFramework { framework }));
    harness.take();
    harness.kill("unknown");
    assert_eq!(harness.only_update().state, TaskState::Gone);
}

#[test]
fn executor_exits_are_reported_after_a_reconnect() {
    let (mut harness, container, _) = Harness::with_running_task();
    harness.input(Input::Disconnected);
    harness.end(&container, 9);
    assert!(
        !harness
            .take()
            .iter()
            .any(|output| matches!(output, Output::ExecutorExited(_)))
    );
    harness.register();
    let out = harness.take();
    assert!(matches!(&out[0], Output::ExecutorExited(exit) if exit.status == 9));
    assert!(matches!(out[1], Output::Update(_)));
}

#[test]
fn executors_are_killed_after_their_grace_period() {
    let (mut harness, container, _) = Harness::with_running_task();
    harness.input(from_master(ToAgent::ShutdownExecutor {
        framework_id: FrameworkId::new(FRAMEWORK),
        executor_id: ExecutorId::new("e"),
    }));
    assert_eq!(names(&harness.events()), ["SHUTDOWN"]);
    harness.pass(Duration::from_millis(4_999));
    assert_eq!(harness.take(), []);
    harness.pass(Duration::from_millis(1));
    assert!(harness.take().contains(&Output::Destroy(container.clone())));
    harness.end(&container, 9);
    let update = harness.only_update();
    assert_eq!(update.state, TaskState::Failed);
    assert_eq!(update.reason, Some(StatusReason::ExecutorTerminated));
}

#[test]
fn tasks_for_an_ending_executor_are_lost() {
    let (mut harness, ..) = Harness::with_running_task();
    harness.input(from_master(ToAgent::ShutdownExecutor {
        framework_id: FrameworkId::new(FRAMEWORK),
        executor_id: ExecutorId::new("e"),
    }));
    harness.take();
    harness.run_custom("t2");
    let update = harness.only_update();
    assert_eq!(update.state, TaskState::Lost);
    assert_eq!(update.reason, Some(StatusReason::ExecutorTerminated));
}

#[test]
fn ended_executors_are_started_again() {
    let (mut harness, container, _) = Harness::with_running_task();
    harness.end(&container, 0);
    harness.take();
    harness.run_custom("t2");
    assert_ne!(harness.container(), container);
}

#[test]
fn removed_frameworks_send_no_updates() {
    let (mut harness, container, _) = Harness::with_running_task();
    harness.input(from_master(ToAgent::ShutdownFramework {
        framework_id: FrameworkId::new(FRAMEWORK),
    }));
    assert_eq!(names(&harness.events()), ["SHUTDOWN"]);
    harness.update("e", status("t", TaskState::Killed, 5));
    let out = harness.take();
    assert!(!out.iter().any(|output| matches!(output, Output::Update(_))));
    harness.out = out;
    assert_eq!(names(&harness.events()), ["ACKNOWLEDGED"]);
    harness.end(&container, 0);
    let out = harness.take();
    assert!(out.contains(&Output::RemoveFramework(FrameworkId::new(FRAMEWORK))));
    assert!(!out.iter().any(|output| matches!(output, Output::Update(_))));
    assert!(
        out.iter()
            .all(|output| !matches!(output, Output::ExecutorExited(exit) if !exit.quiet))
    );
}

#[test]
fn messages_are_dropped_without_a_stream() {
    let (mut harness, ..) = Harness::with_running_task();
    let to_executor = |data: &str| {
        from_master(ToAgent::FrameworkMessage {
            framework_id: FrameworkId::new(FRAMEWORK),
            executor_id: ExecutorId::new("e"),
            data: Data::from(data),
        })
    };
    harness.input(to_executor("hello"));
    assert_eq!(names(&harness.events()), ["MESSAGE"]);
    let stream = RequestId(101);
    harness.call(
        "e",
        Call::Message(Message {
            data: Data::from("echo"),
        }),
    );
    assert!(
        harness
            .take()
            .iter()
            .any(|output| matches!(output, Output::MessageToScheduler { .. }))
    );
    harness.input(Input::StreamEnded(stream));
    harness.input(to_executor("lost"));
    assert_eq!(harness.take(), []);
}

#[test]
fn calls_of_unknown_executors_are_rejected() {
    let (mut harness, ..) = Harness::with_running_task();
    let request = harness.subscribe("unknown");
    assert_eq!(
        harness.take(),
        [Output::Answer(
            request,
            Answer::Refused("Executor cannot be found")
        )]
    );
    harness.input(Input::Call {
        request: RequestId(1),
        framework_id: FrameworkId::new("nope"),
        executor_id: ExecutorId::new("e"),
        call: Box::new(Call::Heartbeat),
    });
    assert_eq!(
        harness.take(),
        [Output::Answer(
            RequestId(1),
            Answer::Refused("Framework cannot be found")
        )]
    );
}

#[test]
fn a_new_subscription_replaces_the_old_one() {
    let (mut harness, _, first) = Harness::with_running_task();
    let second = harness.subscribe("e");
    assert!(harness.take().contains(&Output::Close(first)));
    // The late end of the old stream has no effect.
    harness.input(Input::StreamEnded(first));
    harness.kill("t");
    assert_eq!(harness.events()[0].0, second);
}

#[test]
fn kills_wait_for_a_disconnected_executor() {
    let (mut harness, _, stream) = Harness::with_running_task();
    harness.input(Input::StreamEnded(stream));
    harness.kill("t");
    assert_eq!(harness.take(), []);
    harness.subscribe("e");
    assert_eq!(names(&harness.events()), ["SUBSCRIBED", "KILL"]);
}

#[test]
fn undelivered_tasks_are_reported_as_lost() {
    let (mut harness, _, stream) = Harness::with_running_task();
    harness.run_custom("t2");
    harness.run_custom("t3");
    harness.input(Input::StreamEnded(stream));
    harness.take();
    // The executor received t3, but not t2.
    harness.call(
        "e",
        Call::Subscribe(Subscribe {
            unacknowledged_tasks: vec![custom("t3")],
            unacknowledged_updates: vec![],
        }),
    );
    let update = harness.only_update();
    assert_eq!(update.task_id.as_str(), "t2");
    assert_eq!(update.state, TaskState::Lost);
    assert_eq!(update.reason, Some(StatusReason::AgentRestarted));
}

#[test]
fn updates_wait_for_the_connection_to_the_master() {
    let (mut harness, ..) = Harness::with_running_task();
    harness.input(Input::Disconnected);
    harness.update("e", status("t", TaskState::Killing, 2));
    harness.update("e", status("t", TaskState::Killed, 3));
    harness.pass(seconds(100));
    assert_eq!(harness.sent_updates(), []);
    harness.register();
    assert_eq!(
        harness.sent_updates(),
        [("t".to_owned(), TaskState::Killing)]
    );
}

#[test]
fn updates_are_repeated_when_a_scheduler_reconnects() {
    let (mut harness, ..) = Harness::with_running_task();
    harness.update("e", status("t", TaskState::Killed, 3));
    harness.pass(seconds(100));
    harness.take();
    let framework = harness.framework();
    harness.input(from_master(ToAgent::UpdateFramework { framework }));
    assert_eq!(
        harness.sent_updates(),
        [("t".to_owned(), TaskState::Killed)]
    );
}

#[test]
fn a_leaving_agent_waits_for_its_executors() {
    let (mut harness, container, _) = Harness::with_running_task();
    harness.input(Input::Leave);
    let out = harness.take();
    assert_eq!(out[0], Output::Unregister);
    assert!(!out.contains(&Output::Left));
    harness.out = out;
    assert_eq!(names(&harness.events()), ["SHUTDOWN"]);
    harness.run_custom("late");
    assert_eq!(harness.take(), []);
    harness.end(&container, 0);
    assert!(harness.take().contains(&Output::Left));

    let mut idle = Harness::new();
    idle.input(Input::Leave);
    assert_eq!(idle.take(), [Output::Unregister, Output::Left]);
}

#[test]
fn repeated_launches_are_ignored() {
    let (mut harness, ..) = Harness::with_running_task();
    harness.run_custom("t");
    assert_eq!(harness.take(), []);
}

#[test]
fn invalid_executor_ids_are_rejected() {
    let mut harness = Harness::new();
    let mut task = custom("t");
    task.executor.as_mut().unwrap().executor_id = ExecutorId::new("../../etc");
    harness.run(task);
    let out = harness.take();
    assert!(
        !out.iter()
            .any(|output| matches!(output, Output::Start { .. }))
    );
    harness.out = out;
    assert_eq!(harness.only_update().state, TaskState::Error);
}

#[test]
fn draining_kills_all_tasks_within_the_limit() {
    let (mut harness, container, stream) = Harness::with_running_task();
    let mut slow = custom("slow");
    slow.kill_policy = Some(KillPolicy {
        grace_period: Some(seconds(60).into()),
    });
    harness.run(slow);
    harness.take();
    harness.input(from_master(ToAgent::Drain {
        max_grace_period: Some(seconds(3).into()),
    }));
    let kills = harness.events();
    assert_eq!(names(&kills), ["KILL", "KILL"]);
    for (to, event) in kills {
        let Event::Kill(kill) = event else {
            panic!("{event:?}");
        };
        assert_eq!(to, stream);
        let grace = kill.kill_policy.and_then(|policy| policy.grace_period);
        assert_eq!(grace, Some(seconds(3).into()));
    }
    harness.update("e", status("t", TaskState::Killed, 9));
    let killed = harness.only_update();
    assert_eq!(killed.reason, Some(StatusReason::AgentDraining));
    harness.acknowledge("t", 9);

    // The drain lasts as long as the executor.
    harness.run_custom("early");
    assert_eq!(
        harness.only_update().reason,
        Some(StatusReason::AgentDraining)
    );
    harness.end(&container, 0);
    harness.take();
    harness.start_custom("next");
    harness.subscribe("e");
    harness.update("e", status("next", TaskState::Killed, 10));
    assert_eq!(harness.only_update().reason, None);
}

#[test]
fn draining_keeps_shorter_grace_periods() {
    let mut harness = Harness::new();
    let mut quick = custom("t");
    quick.kill_policy = Some(KillPolicy {
        grace_period: Some(seconds(1).into()),
    });
    harness.run(quick);
    let container = harness.container();
    harness.started(&container);
    harness.subscribe("e");
    harness.take();
    harness.input(from_master(ToAgent::Drain {
        max_grace_period: Some(seconds(600).into()),
    }));
    let kill = harness.events().pop();
    let Some((_, Event::Kill(kill))) = kill else {
        panic!("{kill:?}");
    };
    let grace = kill.kill_policy.and_then(|policy| policy.grace_period);
    assert_eq!(grace, Some(seconds(1).into()));
}
