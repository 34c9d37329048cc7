//! Tests of cancel, retry and recovery.

use meson_core::ids::Attempt;
use meson_core::run::{
    Effect, FailureClass, Input, Outcome, Rejected, RunEvent, RunState, StepState, TaskPlacement,
    abandon, apply, recover, view,
};

use crate::flow::{all, each, numbers, repeat, seq, step};
use crate::input;
use crate::world::{World, at};

fn cancel() -> Input {
    Input::Cancel {
        reason: "enough".to_owned(),
    }
}

#[test]
fn cancelled_run_ends_with_its_last_attempt() {
    let mut world =
        World::begin(all([step("a"), step("b").retries(3), seq([step("c"), step("d")])]).define());
    world.fail("b", FailureClass::Step);
    world.feed(cancel());
    assert_eq!(
        world.live_names(),
        ["a", "c"],
        "b waited for its next attempt, so nothing was running"
    );
    world.succeed("c");
    assert_eq!(world.step_record(&at(5, &[])), None, "no new step starts");
    world.end("a", Outcome::Killed);
    assert_eq!(world.state(), RunState::Cancelled);
    assert_eq!(world.status().error.as_deref(), Some("enough"));
    assert_eq!(world.try_feed(cancel()), Ok(Vec::new()), "a repetition");
    let mut done = World::begin(step("a").define());
    done.succeed("a");
    let state = RunState::Succeeded;
    assert_eq!(done.try_feed(cancel()), Err(Rejected::Ended { state }));
}

#[test]
fn a_repeated_retry_changes_nothing() {
    let mut world = World::begin(step("a").define());
    world.fail("a", FailureClass::Step);
    let retry = Input::retry(None, Some(0));
    assert_eq!(world.feed(retry.clone()).len(), 2);
    assert_eq!(world.try_feed(retry.clone()), Ok(Vec::new()), "it runs");
    world.fail("a", FailureClass::Step);
    assert_eq!(
        world.try_feed(retry),
        Ok(Vec::new()),
        "the run has failed again"
    );
    assert_eq!(world.status().generation, 1);
}

#[test]
fn a_run_cancelled_while_a_wide_loop_starts_can_be_retried() {
    let flow = each("x", numbers(300), step("a").produces("model", "m-${{ x }}"));
    let mut world = World::begin(flow.define());
    world.feed(cancel());
    while world.status().state == RunState::Running {
        world.feed(Input::Continue);
    }
    assert_eq!(
        world.status().todo,
        1,
        "the remaining iterations are recorded"
    );
    world.feed(input::retry(None));
    while world.status().todo > 0 {
        world.feed(Input::Continue);
    }
    assert_eq!(world.status().live, 300);
}

#[test]
fn wide_run_is_cancelled_in_several_transitions() {
    let mut world = World::begin(each("x", numbers(1_000), step("a")).define());
    for _ in 0..3 {
        world.feed(Input::Continue);
    }
    let mut killed = 0;
    let mut events = world.feed(cancel());
    loop {
        killed += events
            .iter()
            .filter(|event| matches!(event, RunEvent::KillRequested { .. }))
            .count();
        assert!(events.len() < 300);
        if world.status().todo == 0 {
            break;
        }
        events = world.feed(Input::Continue);
    }
    assert_eq!(killed, 1_000);
}

#[test]
fn run_cancelled_before_its_start_can_be_retried() {
    let mut world = World::with(step("a").define(), |header| header.max_runs = Some(1));
    world.feed(cancel());
    assert_eq!(world.state(), RunState::Cancelled);
    world.feed(input::retry(None));
    assert!(world.status().started_at.is_some());
    world.succeed("a");
    assert_eq!(world.state(), RunState::Succeeded);
}

#[test]
fn running_run_cannot_be_retried() {
    let mut world = World::begin(step("a").define());
    assert_eq!(
        world.try_feed(input::retry(None)),
        Err(Rejected::StillRunning)
    );
    world.succeed("a");
    assert_eq!(
        world.try_feed(input::retry(None)),
        Err(Rejected::NothingToRetry)
    );
}

#[test]
fn retry_repeats_only_unsuccessful_steps() {
    let flow = seq([
        step("a"),
        each("x", numbers(3), seq([step("b"), step("c")])).max_failures(0.9),
        step("d"),
    ]);
    let mut world = World::begin(flow.define());
    world.succeed("a");
    for place in ["b:0", "b:1", "b:2", "c:0"] {
        world.succeed(place);
    }
    world.fail("c:1", FailureClass::Step);
    world.fail("c:2", FailureClass::Step);
    world.fail("d", FailureClass::Step);
    assert_eq!(world.state(), RunState::Failed);

    world.feed(input::retry(None));
    assert_eq!(
        world.live(),
        [("d".to_owned(), String::new(), Attempt(2))],
        "the loop had succeeded: failures were allowed"
    );
    world.succeed("d");
    assert_eq!(world.state(), RunState::Succeeded);
}

#[test]
fn retry_repeats_only_failed_iterations() {
    let mut world = World::begin(each("x", numbers(3), seq([step("b"), step("c")])).define());
    for place in ["b:0", "b:1", "b:2", "c:0", "c:2"] {
        world.succeed(place);
    }
    world.fail("c:1", FailureClass::Step);
    world.feed(input::retry(None));
    assert_eq!(world.live(), [("c".to_owned(), "1".to_owned(), Attempt(2))]);
    world.succeed("c:1");
    assert_eq!(world.state(), RunState::Succeeded);
}

#[test]
fn retry_from_a_step_repeats_it_and_later_steps() {
    let flow = seq([
        step("a"),
        all([seq([step("b"), step("c")]), step("d")]),
        step("e"),
    ]);
    let mut world = World::begin(flow.define());
    for place in ["a", "b", "c", "d", "e"] {
        world.succeed(place);
    }
    let from = Some(world.node("c"));
    world.feed(input::retry(from));
    assert_eq!(world.live(), [("c".to_owned(), String::new(), Attempt(2))]);
    world.succeed("c");
    assert_eq!(
        world.live(),
        [("e".to_owned(), String::new(), Attempt(2))],
        "d is still done"
    );
    world.succeed("e");
    assert_eq!(world.state(), RunState::Succeeded);
}

#[test]
fn retry_from_a_step_in_a_loop_repeats_all_iterations() {
    let mut world = World::begin(each("x", numbers(2), seq([step("b"), step("c")])).define());
    for place in ["b:0", "b:1", "c:0", "c:1"] {
        world.succeed(place);
    }
    let from = Some(world.node("c"));
    world.feed(input::retry(from));
    assert_eq!(world.live_names(), ["c:0", "c:1"]);
}

#[test]
fn retried_repeat_gets_its_full_number_of_rounds() {
    let mut world = World::begin(repeat(step("a"), "a.out > 5", 2).define());
    world.succeed("a:0");
    world.succeed("a:1");
    world.feed(input::retry(None));
    for place in ["a:2", "a:3"] {
        assert_eq!(world.live_names(), [place]);
        world.succeed(place);
    }
    assert_eq!(world.state(), RunState::Failed);
}

#[test]
fn retry_resets_failure_counts_but_not_attempt_numbers() {
    let mut world = World::begin(step("a").retries(1).define());
    world.fail("a", FailureClass::Step);
    world.fire("a");
    world.fail("a", FailureClass::Step);
    world.feed(input::retry(None));
    world.fail("a", FailureClass::Step);
    assert_eq!(
        world.state(),
        RunState::Running,
        "the retry is available again"
    );
    world.fire("a");
    assert_eq!(world.live(), [("a".to_owned(), String::new(), Attempt(4))]);
}

#[test]
fn recovery_returns_all_pending_effects() {
    let flow = all([
        step("a"),
        step("b").retries(1),
        step("c").produces("model", "m-1"),
        step("d"),
    ]);
    let mut world = World::begin(flow.define());
    let agent = input::launching(at(1, &[]), Attempt(1), "us", "s7", "h");
    world.feed(agent);
    world.fail("b", FailureClass::Step);
    let due = world.step_record(&at(2, &[])).unwrap().timer.unwrap();
    let effects = recover(&world.plan, &world.records);
    assert!(
        matches!(
            &effects[..],
            [
                Effect::StartAttempt { place: Some(place), .. },
                Effect::SetTimer { at, .. },
                Effect::LookUpArtifacts { artifacts, .. },
                Effect::StartAttempt { place: None, .. },
            ] if (place.pool.as_str(), place.agent.id.as_str()) == ("us", "s7") && *at == due && artifacts[0].id == "m-1"
        ),
        "{effects:#?}"
    );
    let mut fresh = World::new(step("a").define());
    fresh.crash();
    assert_eq!(fresh.pending, [Effect::Continue]);
    fresh.feed(Input::Continue);
    assert_eq!(fresh.live_names(), ["a"]);
}

#[test]
fn recovery_knows_the_location_of_every_gang_task() {
    let mut world = World::begin(step("a").with(|step| step.gang.tasks = 3).define());
    let seat = |agent: &str| TaskPlacement {
        agent: agent.into(),
        host: format!("{agent}.host"),
    };
    let placed = |last: &str| Input::Launching {
        instance: at(0, &[]),
        attempt: Attempt(1),
        pool: "us".to_owned(),
        agent: "s1".into(),
        host: "s1.host".to_owned(),
        mates: vec![seat("s2"), seat(last)],
    };
    assert_eq!(world.feed(placed("s3")).len(), 1);
    assert_eq!(world.feed(placed("s3")), [], "the same location again");
    assert_eq!(
        world.feed(placed("s4")).len(),
        1,
        "one task has another agent"
    );
    let effects = recover(&world.plan, &world.records);
    let [
        Effect::StartAttempt {
            place: Some(place), ..
        },
    ] = &effects[..]
    else {
        panic!("{effects:#?}")
    };
    assert_eq!(
        (place.agent.id.as_str(), &place.mates[..]),
        ("s1", &[seat("s2"), seat("s4")][..])
    );
    assert_eq!(
        view::run(&world.plan, &world.records).unwrap().steps[0].mates,
        ["s2.host", "s4.host"]
    );
    // The next attempt has no location yet.
    world.fail("a", FailureClass::Infrastructure);
    assert_eq!(world.step_record(&at(0, &[])).unwrap().place, None);
}

#[test]
fn killed_branch_is_not_retried() {
    let flow = seq([crate::flow::any([step("a"), step("b")]), step("c")]);
    let mut world = World::begin(flow.define());
    world.succeed("a");
    world.end("b", Outcome::Killed);
    world.fail("c", FailureClass::Step);
    world.feed(input::retry(None));
    assert_eq!(world.live_names(), ["c"]);
    assert_eq!(
        world.step_record(&at(3, &[])).unwrap().state,
        StepState::Killed
    );
}

#[test]
fn abandoned_run_ends_and_can_be_retried() {
    let mut world = World::begin(each("x", numbers(600), step("a")).define());
    while world.status().todo > 0 {
        world.feed(Input::Continue);
    }
    let next = |world: &World| {
        let now = world.now;
        abandon(&world.records, RunState::Cancelled, "no definition", now)
    };
    let mut parts = 0;
    loop {
        let events = next(&world);
        if events.is_empty() {
            break;
        }
        assert!(events.len() < 300);
        for event in &events {
            apply(&mut world.records, event);
        }
        parts += 1;
    }
    assert_eq!((parts, world.state()), (3, RunState::Cancelled));
    world.feed(input::retry(None));
    while world.status().todo > 0 {
        world.feed(Input::Continue);
    }
    assert_eq!(world.status().live, 600);
}
