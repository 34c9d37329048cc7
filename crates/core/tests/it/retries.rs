//! Tests of retries, timeouts and unreachable agents.

use meson_core::definition::UnreachablePolicy;
use meson_core::ids::Attempt;
use meson_core::run::limits;
use meson_core::run::record::KillReason;
use meson_core::run::{
    Effect, Failure, FailureCause, FailureClass, Input, LateReport, Outcome, RunEvent, RunState,
    StepState, apply,
};
use meson_core::units::Duration;
use serde_json::json;

use crate::flow::{seq, step};
use crate::input;
use crate::world::{World, at, outputs};

#[test]
fn failures_of_the_step_use_its_retries() {
    let mut world = World::begin(step("a").retries(2).define());
    for attempt in 1..=2 {
        let events = world.fail("a", FailureClass::Step);
        assert!(
            matches!(events[..], [RunEvent::AttemptFailed { .. }]),
            "{events:?}"
        );
        world.fire("a");
        assert_eq!(
            world.live(),
            [("a".to_owned(), String::new(), Attempt(attempt + 1))]
        );
    }
    world.fail("a", FailureClass::Step);
    assert_eq!(world.state(), RunState::Failed);
}

#[test]
fn infrastructure_failures_do_not_use_retries() {
    let mut world = World::begin(step("a").retries(1).define());
    for _ in 0..10 {
        world.fail("a", FailureClass::Infrastructure);
        world.fire("a");
    }
    world.fail("a", FailureClass::Step);
    world.fire("a");
    assert_eq!(
        world.state(),
        RunState::Running,
        "the step still has its retry"
    );
    world.fail("a", FailureClass::Infrastructure);
    assert_eq!(
        world.state(),
        RunState::Failed,
        "the limit of infrastructure failures is reached"
    );
}

#[test]
fn non_retryable_failure_is_not_retried() {
    let mut world = World::begin(step("a").retries(5).define());
    let failure = Failure::new(FailureClass::Step, "no such file").retryable(false);
    world.end("a", Outcome::Failed(failure));
    assert_eq!(world.state(), RunState::Failed);
}

#[test]
fn run_leaves_a_task_time_for_its_downloads() {
    for (timeout, latest) in [(60, 3_660), (7_200, 14_400)] {
        let mut world = World::begin(step("a").timeout(Duration::from_secs(timeout)).define());
        world.run_on("a");
        let record = world.step_record(&at(0, &[])).unwrap();
        let time = record.timer.unwrap().since(record.started_at.unwrap());
        assert_eq!(time, Duration::from_secs(latest));
    }
}

#[test]
fn timed_out_attempt_is_killed_and_not_retried() {
    let mut world = World::begin(
        step("a")
            .retries(5)
            .timeout(Duration::from_secs(60))
            .define(),
    );
    world.run_on("a");
    let events = world.fire("a");
    assert!(
        matches!(
            events[..],
            [RunEvent::KillRequested {
                reason: KillReason::Timeout,
                ..
            }]
        ),
        "{events:?}"
    );
    world.end("a", Outcome::Killed);
    assert_eq!(
        world.step_record(&at(0, &[])).unwrap().state,
        StepState::TimedOut
    );
    assert_eq!(
        world.error(),
        "step a took too long: it ran longer than its timeout of 1m"
    );
}

#[test]
fn a_timer_that_fires_early_is_set_again() {
    let mut world = World::begin(step("a").timeout(Duration::from_secs(60)).define());
    world.run_on("a");
    world.pending.clear();
    world.feed(Input::Timer {
        instance: at(0, &[]),
        attempt: Attempt(1),
    });
    assert!(
        matches!(world.pending[..], [Effect::SetTimer { at, .. }] if at.0 == 61_000 + 3_600_000),
        "{:?}",
        world.pending
    );
}

#[test]
fn unreachable_attempt_is_replaced_and_killed_later() {
    let mut world = World::begin(step("a").define());
    world.run_on("a");
    world.feed(input::unreachable(at(0, &[]), Attempt(1)));
    world.pending.clear();
    world.fire("a");
    let expected = [
        Effect::KillAttempt {
            instance: at(0, &[]),
            attempt: Attempt(1),
        },
        Effect::StartAttempt {
            instance: at(0, &[]),
            attempt: Attempt(2),
            place: None,
        },
    ];
    assert_eq!(world.pending, expected);

    world.pending.clear();
    let events = world.feed(input::running(at(0, &[]), Attempt(1)));
    assert!(
        matches!(
            events[..],
            [RunEvent::LateUpdate {
                update: LateReport::Alive,
                ..
            }]
        ),
        "{events:?}"
    );
    assert_eq!(
        world.pending,
        [Effect::KillAttempt {
            instance: at(0, &[]),
            attempt: Attempt(1)
        }]
    );
}

#[test]
fn attempt_continues_if_its_agent_returns_in_time() {
    let mut world = World::begin(step("a").timeout(Duration::from_secs(3_600)).define());
    world.run_on("a");
    world.feed(input::unreachable(at(0, &[]), Attempt(1)));
    world.now.0 += 1_000;
    world.run_on("a");
    let record = world.step_record(&at(0, &[])).unwrap();
    assert_eq!(
        (record.state, record.timer.unwrap().0),
        (StepState::Running, 1_000 + 2 * 3_600_000)
    );
}

#[test]
fn a_late_update_is_recorded_and_changes_nothing() {
    let mut world = World::begin(seq([step("a").retries(1), step("b")]).define());
    world.fail("a", FailureClass::Step);
    world.fire("a");
    let before = world.records.clone();
    let outcome = Outcome::Succeeded {
        outputs: outputs(json!(1)),
    };
    let events = world.feed(input::ended(at(1, &[]), Attempt(1), outcome));
    assert!(
        matches!(
            events[..],
            [RunEvent::LateUpdate {
                update: LateReport::Succeeded,
                ..
            }]
        ),
        "{events:?}"
    );
    assert_eq!(world.records, before);
}

#[test]
fn unknown_attempts_are_rejected() {
    let mut world = World::begin(step("a").define());
    for (instance, attempt) in [
        (at(0, &[]), 2),
        (at(0, &[]), 0),
        (at(0, &[1]), 1),
        (at(7, &[]), 1),
    ] {
        assert!(
            world
                .try_feed(Input::Requested {
                    instance,
                    attempt: Attempt(attempt)
                })
                .is_err()
        );
    }
}

#[test]
fn repeated_update_adds_no_event() {
    let mut world = World::begin(step("a").define());
    let (instance, attempt) = (at(0, &[]), Attempt(1));
    let launching = input::launching(instance.clone(), attempt, "eu", "1", "h");
    for input in [
        Input::Requested {
            instance: instance.clone(),
            attempt,
        },
        launching,
        input::running(instance.clone(), attempt),
        input::unreachable(instance, attempt),
    ] {
        assert_eq!(world.feed(input.clone()).len(), 1, "{input:?}");
        assert_eq!(world.feed(input.clone()), [], "{input:?}");
    }
    assert_eq!(
        world.feed(Input::Requested {
            instance: at(0, &[]),
            attempt
        }),
        [],
        "the attempt is in a later state"
    );
}

#[test]
fn unreachable_attempt_is_replaced_after_the_steps_time() {
    let policy = UnreachablePolicy::ReplaceAfter(Duration::from_secs(40));
    let mut world = World::begin(step("a").with(|step| step.unreachable = policy).define());
    world.run_on("a");
    let since = world.now.0;
    world.feed(input::unreachable(at(0, &[]), Attempt(1)));
    let record = world.step_record(&at(0, &[])).unwrap();
    assert_eq!(record.timer.unwrap().0, since + 40_000);
    world.fire("a");
    let record = world.step_record(&at(0, &[])).unwrap();
    assert_eq!(record.attempt, Attempt(2));
    assert_eq!(
        record.failures[FailureClass::Infrastructure as usize],
        1,
        "it is an infrastructure failure"
    );
    assert_eq!(record.failures[FailureClass::Step as usize], 0);
}

#[test]
fn unreachable_attempt_is_kept_with_policy_wait() {
    let mut world = World::begin(
        step("a")
            .with(|step| step.unreachable = UnreachablePolicy::Wait)
            .define(),
    );
    world.run_on("a");
    world.feed(input::unreachable(at(0, &[]), Attempt(1)));
    assert_eq!(world.step_record(&at(0, &[])).unwrap().timer, None);
    world.run_on("a");
    let record = world.step_record(&at(0, &[])).unwrap();
    assert_eq!(
        (record.state, record.attempt),
        (StepState::Running, Attempt(1))
    );
}

#[test]
fn timeout_ends_the_wait_for_an_unreachable_attempt() {
    let mut world = World::begin(
        step("a")
            .timeout(Duration::from_secs(3_600))
            .with(|step| step.unreachable = UnreachablePolicy::Wait)
            .define(),
    );
    world.run_on("a");
    world.feed(input::unreachable(at(0, &[]), Attempt(1)));
    world.fire("a");
    let record = world.step_record(&at(0, &[])).unwrap();
    assert_eq!(record.state, StepState::TimedOut);
}

#[test]
fn cancelled_run_waits_briefly_for_unreachable_attempts() {
    let hours = |hours: u64| Duration::from_secs(hours * 3_600);
    for (policy, timeout) in [
        (UnreachablePolicy::Wait, None),
        (UnreachablePolicy::Wait, Some(hours(12))),
        (UnreachablePolicy::ReplaceAfter(hours(12)), None),
    ] {
        let flow = step("a").with(|step| {
            step.unreachable = policy;
            step.timeout = timeout;
        });
        let mut world = World::begin(flow.define());
        world.run_on("a");
        world.feed(input::unreachable(at(0, &[]), Attempt(1)));
        let cancelled_at = world.now;
        world.feed(Input::Cancel {
            reason: "enough".to_owned(),
        });
        world.fire("a");
        let record = world.step_record(&at(0, &[])).unwrap();
        assert_eq!(record.state, StepState::Killed, "{policy:?}");
        assert_eq!(world.state(), RunState::Cancelled);
        assert!(world.now.since(cancelled_at) <= limits::UNWANTED_GRACE);
    }
}

#[test]
fn memory_failures_have_their_own_limit() {
    let mut world = World::begin(step("a").retries(1).define());
    world.fail("a", FailureClass::OutOfMemory);
    world.fire("a");
    world.fail("a", FailureClass::Step);
    world.fire("a");
    let record = world.step_record(&at(0, &[])).unwrap();
    assert_eq!(
        (record.failures, record.attempt),
        ([1, 0, 0, 1], Attempt(3))
    );
    world.fail("a", FailureClass::OutOfMemory);
    world.fire("a");
    assert_eq!(
        world.state(),
        RunState::Running,
        "running out of memory does not use the step's retries"
    );
    world.fail("a", FailureClass::Step);
    assert_eq!(world.state(), RunState::Failed);
}

#[test]
fn report_belongs_to_the_newest_attempt() {
    let mut world = World::begin(step("a").retries(1).define());
    let written = |attempt| Input::ReportWritten {
        instance: at(0, &[]),
        attempt: Attempt(attempt),
    };
    let has_report = |world: &World| world.step_record(&at(0, &[])).unwrap().has_report;
    assert_eq!(world.feed(written(1)).len(), 1);
    assert_eq!(world.feed(written(1)), [], "another version of it");
    assert!(has_report(&world));
    world.fail("a", FailureClass::Step);
    world.fire("a");
    assert!(!has_report(&world));
    assert_eq!(world.feed(written(1)), []);
    world.feed(written(2));
    world.succeed("a");
    assert!(has_report(&world));
    assert_eq!(world.replayed(), world.records);
}

#[test]
fn cause_decides_whether_a_failure_counts() {
    use FailureCause::{Exit, NotStarted, Other};
    use FailureClass::{Infrastructure, Step};
    for (class, cause, message, count) in [
        (Infrastructure, Some(NotStarted), "any words", 0),
        (Infrastructure, Some(Other), "displaced by w-2.b.1,", 1),
        (Step, Some(Exit(1)), "displaced by w-2.b.1,", 1),
        // As release 0.4 writes them.
        (Infrastructure, None, "task 1: displaced by w-2.b.1,", 0),
        (Infrastructure, None, "displaced by other Pods", 0),
        (Infrastructure, None, "any words", 1),
        (Step, None, "displaced by w-2.b.1,", 1),
    ] {
        let mut world = World::begin(step("a").retries(1).define());
        let before = world.records.clone();
        let mut failure = Failure::new(class, message);
        failure.cause.clone_from(&cause);
        let events = world.end("a", Outcome::Failed(failure));
        world.records = before;
        for event in events {
            let bytes = event.encode().unwrap();
            apply(&mut world.records, &RunEvent::decode(&bytes).unwrap());
        }
        let record = world.step_record(&at(0, &[])).unwrap();
        assert_eq!(record.failures[class as usize], count, "{message}");
        assert_eq!(record.failure.unwrap().cause, cause);
    }
}

#[test]
fn exit_code_is_read_from_the_message_only_without_a_cause() {
    let mut failure = Failure::new(FailureClass::Step, "exit status 127: not found");
    assert_eq!(failure.exit_code(), None);
    failure.cause = None;
    assert_eq!(failure.exit_code(), Some(127));
}

#[test]
fn own_error_is_not_retried_unasked() {
    use meson_core::run::FailureCause::{Exit, Other, Signal};
    for (cause, resumes, attempts) in [
        (Exit(1), false, 1),
        (Exit(0), false, 1),
        (Signal(11), false, 1),
        (Exit(139), false, 1),
        (Signal(9), false, 3),
        (Exit(143), false, 3),
        (Other, false, 3),
        (Exit(1), true, 3),
    ] {
        let flow = step("a").with(|it| (it.retries, it.options.resumes) = (None, resumes));
        let mut world = World::begin(flow.define());
        for attempt in 1..=attempts {
            assert_eq!(world.state(), RunState::Running, "{cause:?}");
            if attempt > 1 {
                world.fire("a");
            }
            let failure = Failure::new(FailureClass::Step, "it fails").because(cause.clone());
            world.end("a", Outcome::Failed(failure));
        }
        assert_eq!(world.state(), RunState::Failed, "{cause:?}");
    }
}
