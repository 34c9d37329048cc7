//! Tasks in an unknown state, and tasks that no run needs.

use super::*;

/// Returns the tasks that are asked about by name.
fn asked(out: &[Output]) -> Vec<TaskId> {
    let asked = commands(out)
        .into_iter()
        .filter_map(|command| match command {
            Command::Reconcile(tasks) => Some(tasks),
            _ => None,
        });
    asked.flatten().map(|(task, _)| task.clone()).collect()
}

#[test]
fn tasks_that_no_run_needs_are_killed() {
    for (wanted, killed) in [(Some(false), 1), (Some(true), 0), (None, 0)] {
        let mut world = World::new();
        let out = world.update(9, RUNNING, Some(b"1"));
        assert!(commands(&out).is_empty(), "a step actor may still come");
        let out = world.wait(30_000);
        assert!(out.contains(&Output::CheckWanted(task(9))), "{out:?}");
        let out = world.wanted(task(9), wanted);
        assert_eq!(count(&out, is_kill), killed, "{wanted:?}");
    }
}

#[test]
fn task_whose_step_actor_has_ended_is_checked() {
    let mut world = World::running(1);
    world.input(Input::Unobserved(task(1)));
    let out = world.wait(30_000);
    assert!(out.contains(&Output::CheckWanted(task(1))), "{out:?}");
}

#[test]
fn adopted_task_is_reconciled_until_an_answer_arrives() {
    let mut world = World::new();
    assert_eq!(asked(&world.adopt(task(1))), [task(1)]);
    assert_eq!(asked(&world.wait(2_000)), [task(1)]);
    world.update(1, RUNNING, None);
    assert_eq!(asked(&world.wait(60_000)), []);
}

#[test]
fn new_session_reconciles_known_and_unknown_tasks() {
    let mut world = World::running(1);
    world.input(Input::SessionEnded);
    let out = world.start_session();
    assert_eq!(asked(&out), [task(1)]);
    let all = Command::Reconcile(Vec::new());
    assert!(commands(&out).contains(&&all), "{out:?}");
}

#[test]
fn uncertain_launch_is_reconciled_at_once() {
    let mut world = World::new();
    world.enqueue(1, 1);
    world.report("a", 4);
    world.confirm([1]);
    let out = world.event(Event::LaunchUncertain(vec![task(1)]));
    assert_eq!(asked(&out), [task(1)]);
}

#[test]
fn kill_is_repeated_until_the_task_ends() {
    let mut world = World::running(1);
    let out = world.cancel(1);
    assert_eq!(count(&out, is_kill), 1);
    assert_eq!(count(&world.wait(10_000), is_kill), 1);
    let killed = TaskReport::Killed(TaskFailure::infrastructure("killed"));
    let out = world.update(1, killed, Some(b"2"));
    assert_eq!(states(&out), [&AttemptState::Killed]);
    assert_eq!(count(&world.wait(60_000), is_kill), 0);
}

#[test]
fn all_tasks_are_reconciled_now_and_then_with_jitter() {
    let mut times: Vec<[Vec<u64>; 2]> = Vec::new();
    for seed in 1..=2 {
        let mut world = World::with(|settings| settings.seed = seed);
        world.enqueue(1, 1);
        world.report("a", 4);
        world.confirm([1]);
        world.update(1, RUNNING, Some(b"1"));
        let began = world.now;
        let (mut implicit, mut explicit) = (Vec::new(), Vec::new());
        while world.now.since(began) < Duration::from_secs(3 * 3_600) {
            let next = world.broker.next_tick().expect("the next reconciliation");
            let ms = next.since(world.now).0.max(1);
            for command in commands(&world.wait(ms)) {
                if let Command::Reconcile(tasks) = command {
                    let asked = if tasks.is_empty() {
                        &mut implicit
                    } else {
                        &mut explicit
                    };
                    asked.push(world.now.since(began).0 / 1_000);
                }
            }
            world.update(1, RUNNING, None);
        }
        assert!(
            (14..=23).contains(&implicit.len()),
            "each 10 min: {implicit:?}"
        );
        assert!(
            (9..=16).contains(&explicit.len()),
            "each 15 min: {explicit:?}"
        );
        times.push([implicit, explicit]);
    }
    assert_ne!(times[0][0], times[1][0]);
    assert_ne!(times[0][1], times[1][1]);
}

#[test]
fn task_without_any_answer_becomes_unreachable() {
    let mut world = World::running(1);
    world.input(Input::SessionEnded);
    world.start_session();
    let mut seen = Vec::new();
    for second in 0..3_600 {
        let out = world.wait(1_000);
        let states = states(&out).into_iter();
        seen.extend(states.map(|state| (second / 60, state.clone())));
    }
    assert!(
        matches!(seen[..], [(14 | 15, AttemptState::Unreachable)]),
        "{seen:?}"
    );
    assert_eq!(world.broker.live(), 1);
}

#[test]
fn unreachable_task_is_reconciled_when_its_agent_returns() {
    let mut world = World::new();
    world.enqueue(1, 1);
    world.report("a", 4);
    world.confirm([1]);
    let out = world.update(1, TaskReport::Unreachable, None);
    assert_eq!(states(&out), [&AttemptState::Unreachable]);
    for ms in [30_000, 120_000, 3_000] {
        world.wait(ms);
    }
    assert_eq!(asked(&world.report("b", 4)), []);
    let out = world.event(Event::AgentSeen("a".to_owned()));
    assert_eq!(asked(&out), [task(1)]);
    world.wait(3_000);
    assert_eq!(
        asked(&world.report("a", 4)),
        [task(1)],
        "capacity shows it too"
    );
    let lost = TaskReport::Lost(TaskFailure::infrastructure("never launched"));
    let out = world.update(1, lost, None);
    assert_eq!(failure(&out), Some(FailureClass::Infrastructure));
    let out = world.event(Event::AgentSeen("a".to_owned()));
    assert_eq!(asked(&out), []);
}

#[test]
fn unreachable_task_is_reconciled_once_a_minute() {
    let mut world = World::running(1);
    world.update(1, TaskReport::Unreachable, None);
    let seconds = (1..=600).filter(|_| !asked(&world.wait(1_000)).is_empty());
    let seconds: Vec<u32> = seconds.collect();
    assert_eq!(seconds[..5], [2, 6, 14, 30, 62]);
    assert!((10..=15).contains(&seconds.len()), "{seconds:?}");
}

#[test]
fn dead_unknown_tasks_are_ignored() {
    let mut world = World::new();
    let lost = TaskReport::Lost(TaskFailure::infrastructure("agent removed"));
    for report in [lost, TaskReport::Unknown, TaskReport::Unreachable] {
        world.update(9, report, None);
    }
    assert_eq!(world.broker.live(), 0);
}
