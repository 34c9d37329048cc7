//! States of tasks, and the signals to step actors.

use meson_core::sizing::Usage;
use meson_protocol::task::ExecutorMessage;

use super::*;

fn acknowledge(n: u32, uuid: &[u8]) -> Input {
    Input::Acknowledge {
        task: task(n),
        agent: "a".into(),
        uuid: uuid.to_vec(),
    }
}

#[test]
fn update_is_acknowledged_after_its_commit() {
    let mut world = World::running(1);
    let out = world.update(1, FINISHED, Some(b"2"));
    assert_eq!(count(&out, is_acknowledge), 0);
    let has_uuid = |it: &Output| {
        matches!(
            it,
            Output::Signal(_, TaskSignal::State { uuid: Some(_), .. })
        )
    };
    assert!(out.iter().any(has_uuid));
    let out = world.input(acknowledge(1, b"2"));
    assert_eq!(count(&out, is_acknowledge), 1);
}

#[test]
fn uncommitted_update_is_sent_to_the_next_step_actor() {
    let mut world = World::new();
    world.adopt(task(1));
    let out = world.update(1, FINISHED, Some(b"7"));
    assert_eq!(states(&out).len(), 1, "{out:?}");
    let out = world.adopt(task(1));
    assert_eq!(states(&out).len(), 1, "{out:?}");
    world.input(acknowledge(1, b"7"));
    assert!(world.broker.unacknowledged.is_empty());
    let out = world.adopt(task(1));
    assert_eq!(states(&out).len(), 0, "{out:?}");
}

#[test]
fn update_before_the_adoption_is_sent_after_it() {
    let mut world = World::new();
    world.update(9, FINISHED, Some(b"1"));
    let out = world.adopt(task(9));
    assert!(matches!(states(&out)[..], [AttemptState::Finished { .. }]));
}

#[test]
fn refused_second_launch_does_not_end_the_running_task() {
    let refused = || TaskReport::Refused(TaskFailure::infrastructure("invalid task"));
    let mut world = World::running(1);
    let out = world.update(1, refused(), None);
    assert!(out.is_empty(), "{out:?}");
    assert_eq!(world.broker.live(), 1);
    // If the task was never reported, it is the answer to its only launch.
    let mut world = World::new();
    world.enqueue(1, 1);
    world.report("a", 4);
    world.confirm([1]);
    let out = world.update(1, refused(), None);
    assert_eq!(failure(&out), Some(FailureClass::Infrastructure));
}

#[test]
fn ended_task_stays_known_until_its_result_arrives() {
    for killed in [false, true] {
        let mut world = World::running(1);
        let out = world.update(1, TaskReport::ResultFollows { killed }, None);
        let data = Bytes::new();
        assert_eq!(states(&out), [&AttemptState::Finished { data }]);
        assert_eq!(world.broker.live(), 1);
        let failed = TaskReport::Failed(step_failure());
        let out = world.update(1, failed, Some(b"2"));
        assert_eq!(failure(&out), Some(FailureClass::Step));
        assert_eq!(world.broker.live(), 0);
    }
}

#[test]
fn update_without_uuid_is_not_acknowledged() {
    let mut world = World::running(1);
    let lost = TaskReport::Lost(TaskFailure::infrastructure("agent removed"));
    let out = world.update(1, lost, None);
    assert_eq!(failure(&out), Some(FailureClass::Infrastructure));
    assert_eq!(count(&out, is_acknowledge), 0);
}

#[test]
fn repeated_final_update_is_acknowledged_and_not_sent_again() {
    let mut world = World::running(1);
    world.update(1, FINISHED, Some(b"2"));
    world.input(acknowledge(1, b"2"));
    let out = world.update(1, FINISHED, Some(b"2"));
    assert_eq!(count(&out, is_acknowledge), 1);
    assert!(states(&out).is_empty(), "{out:?}");
    let repeated = world.broker.stats().repeated_updates;
    assert_eq!((world.broker.live(), repeated), (0, 1));
}

#[test]
fn lost_task_that_returns_is_killed() {
    let mut world = World::running(1);
    let lost = TaskReport::Lost(TaskFailure::infrastructure("agent removed"));
    world.update(1, lost, None);
    let out = world.update(1, RUNNING, None);
    assert!(states(&out).is_empty(), "its attempt has ended: {out:?}");
    let out = world.wait(30_000);
    assert!(out.contains(&Output::CheckWanted(task(1))), "{out:?}");
    let out = world.wanted(task(1), Some(false));
    assert_eq!(count(&out, is_kill), 1);
}

#[test]
fn unreachable_task_goes_on_when_it_returns() {
    let mut world = World::running(1);
    let out = world.update(1, TaskReport::Unreachable, None);
    assert_eq!(states(&out), [&AttemptState::Unreachable]);
    assert_eq!(world.broker.live(), 1);
    let out = world.update(1, RUNNING, None);
    assert_eq!(states(&out), [&AttemptState::Running { url: None }]);
}

#[test]
fn unknown_task_is_lost_only_after_100_seconds() {
    let mut world = World::running(1);
    for _ in 0..3 {
        let out = world.update(1, TaskReport::Unknown, None);
        assert_eq!(states(&out), [&AttemptState::Unreachable]);
        world.wait(33_000);
    }
    // A Mesos master knows the task again once its agent has returned.
    let out = world.update(1, RUNNING, None);
    assert_eq!(states(&out), [&AttemptState::Running { url: None }]);
    for _ in 0..2 {
        let out = world.update(1, TaskReport::Unknown, None);
        assert_eq!(failure(&out), None);
        world.wait(60_000);
    }
    let out = world.update(1, TaskReport::Unknown, None);
    assert_eq!(failure(&out), Some(FailureClass::Infrastructure));
    assert_eq!(world.broker.live(), 0);
}

#[test]
fn killed_unreachable_task_is_killed_again_when_it_returns() {
    let mut world = World::running(1);
    world.update(1, TaskReport::Unreachable, None);
    let out = world.cancel(1);
    assert_eq!(count(&out, is_kill), 1);
    let kills = (0..600).map(|_| count(&world.wait(1_000), is_kill));
    let kills: usize = kills.sum();
    assert!((5..10).contains(&kills), "with back-off: {kills}");
    let out = world.update(1, RUNNING, None);
    assert_eq!(count(&out, is_kill), 1);
}

#[test]
fn only_requested_kills_are_no_failures() {
    let killed = || TaskReport::Killed(TaskFailure::infrastructure("agent draining"));
    let mut world = World::running(1);
    let out = world.update(1, killed(), Some(b"2"));
    assert_eq!(failure(&out), Some(FailureClass::Infrastructure));
    let mut world = World::running(1);
    world.cancel(1);
    let out = world.update(1, killed(), Some(b"2"));
    assert_eq!(states(&out), [&AttemptState::Killed]);
}

#[test]
fn only_the_task_that_used_its_memory_is_out_of_memory() {
    let mut world = World::new();
    for n in 1..=3 {
        world.enqueue(n, 1);
    }
    world.report("a", 4);
    world.confirm([1, 2, 3]);
    for n in 1..=3 {
        world.event(Event::Update(TaskUpdate {
            task: task(n),
            agent: Some("a".into()),
            uuid: Some(b"1".to_vec()),
            report: RUNNING,
            container: Some("c".to_owned()),
        }));
        // Each has requested 64 MiB.
        let message = ExecutorMessage::Usage {
            task: task(n),
            sequence: 1,
            usage: Usage {
                peak_rss_bytes: if n == 2 { 64 << 20 } else { 10 << 20 },
                ..Usage::default()
            },
        };
        let message = message.encode().unwrap().into();
        world.event(Event::Message(message));
    }
    let classes = (1..=3).map(|n| {
        let failed = TaskReport::Failed(TaskFailure {
            class: FailureClass::OutOfMemory,
            ..step_failure()
        });
        failure(&world.update(n, failed, Some(b"2"))).unwrap()
    });
    let classes: Vec<FailureClass> = classes.collect();
    let (platform, memory) = (FailureClass::Infrastructure, FailureClass::OutOfMemory);
    assert_eq!(classes, [platform, memory, platform]);
}

#[test]
fn result_of_a_namesake_on_another_agent_is_ignored() {
    let mut world = World::running(1);
    let out = world.event(update(task(1), "returned", FINISHED, Some(b"2")));
    assert_eq!(count(&out, is_acknowledge), 1);
    assert!(!out.iter().any(|it| matches!(it, Output::Signal(..))));
    assert_eq!(world.broker.live(), 1);
}
