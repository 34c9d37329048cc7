//! Tests of pauses, breakpoints and skipped steps.

use std::collections::BTreeMap;

use meson_core::definition::{Definition, UnreachablePolicy};
use meson_core::ids::{Attempt, Instance, IterPath};
use meson_core::run::{
    Effect, FailureClass, Input, Outcome, Rejected, RunEvent, RunState, StepState, view,
};
use meson_core::units::{Bytes, Duration};
use serde_json::{Value, json};

use crate::chance::Dice;
use crate::flow::{all, each, numbers, repeat, seq, step, when};
use crate::input;
use crate::world::{World, at, outputs};

pub(crate) fn pause() -> Input {
    Input::Pause {
        by: "ci".to_owned(),
        note: "check the data".to_owned(),
    }
}

pub(crate) fn resume() -> Input {
    Input::Resume {
        by: "ada".to_owned(),
        since: None,
    }
}

fn skip(world: &World, name: &str, path: Option<&[u32]>) -> Input {
    Input::Skip {
        node: world.node(name),
        path: path.map(|path| IterPath(path.into())),
        by: "ada".to_owned(),
    }
}

fn launching(instance: Instance, attempt: Attempt) -> Input {
    input::launching(instance, attempt, "p1", "a1", "h1")
}

/// Plays a run whose attempts succeed, with outputs that depend on the step and its iteration only.
pub(crate) fn play_with_pauses(definition: Definition, dice: &mut Dice, pauses: bool) -> World {
    let mut world = World::begin(definition);
    for _ in 0..50_000 {
        if world.ended {
            world.check();
            return world;
        }
        let is_paused = world.status().paused.is_some();
        if pauses && dice.roll(5) == 0 {
            // A run that is ending cannot be paused.
            let _ = world.try_feed(if is_paused { resume() } else { pause() });
            continue;
        }
        if world.pending.is_empty() {
            assert!(is_paused, "no effects: {:?}", world.status());
            continue;
        }
        let nth = dice.roll(world.pending.len());
        match world.pending.swap_remove(nth) {
            Effect::Continue => {
                world.feed(Input::Continue);
            }
            Effect::LookUpArtifacts { instance, .. } => {
                let found = None;
                world.feed(input::looked_up(instance, found));
            }
            Effect::CompleteNoop { instance, attempt } => {
                end(&mut world, instance, attempt, Some(BTreeMap::new()));
            }
            Effect::KillAttempt { instance, attempt } => end(&mut world, instance, attempt, None),
            Effect::StartAttempt {
                instance, attempt, ..
            } => {
                world.feed(launching(instance.clone(), attempt));
                let record = world.step_record(&instance).unwrap();
                if record.attempt == attempt && record.state == StepState::Launching {
                    let number = instance.node.0 + instance.path.0.iter().sum::<u32>();
                    let mut all = outputs(json!(number % 7));
                    for produces in &world.plan.step(instance.node).unwrap().produces {
                        all.insert(produces.name.clone(), json!(7));
                    }
                    end(&mut world, instance, attempt, Some(all));
                }
            }
            Effect::SetTimer {
                instance,
                attempt,
                at,
            } => {
                world.now = world.now.max(at);
                world.feed(Input::Timer { instance, attempt });
            }
            Effect::RunEnded => {}
        }
    }
    panic!("the run does not end: {:?}", world.status());
}

/// Ends an attempt with these outputs. `None`: it was killed.
fn end(
    world: &mut World,
    instance: Instance,
    attempt: Attempt,
    outputs: Option<BTreeMap<String, Value>>,
) {
    let outcome = outputs.map_or(Outcome::Killed, |outputs| Outcome::Succeeded { outputs });
    world.feed(input::ended(instance, attempt, outcome));
}

type Outputs = BTreeMap<String, Value>;

/// Returns the state of the run. If it succeeded, also returns the results of steps outside of loops.
pub(crate) fn results(world: &World) -> (RunState, Vec<(String, Outputs)>) {
    let steps = view::run(&world.plan, &world.records).unwrap().steps;
    let has_succeeded = world.state() == RunState::Succeeded;
    let results = steps
        .into_iter()
        .filter(|step| has_succeeded && step.iterations.is_none())
        .map(|step| (format!("{} {}", step.name, step.state), step.outputs));
    (world.state(), results.collect())
}

#[test]
fn paused_run_finishes_running_steps_only() {
    let mut world = World::begin(seq([all([step("a"), step("b")]), step("c")]).define());
    world.feed(pause());
    world.succeed("a");
    world.succeed("b");
    let held = [("c".to_owned(), String::new(), Attempt(0))];
    assert_eq!(world.live(), held);
    let shown = view::run(&world.plan, &world.records).unwrap();
    assert_eq!(shown.state, "paused");
    assert_eq!(
        shown.paused.unwrap().to_string(),
        "paused by ci: check the data"
    );
    // Its timer fires again after a restart of the coordinator.
    world.crash();
    assert_eq!(world.fire("c"), []);
    world.pending.clear();
    world.feed(resume());
    assert!(matches!(&world.pending[..], [Effect::SetTimer { .. }]));
    world.fire("c");
    assert_eq!(world.live()[0].2, Attempt(1));
    world.succeed("c");
    assert_eq!(world.state(), RunState::Succeeded);
}

#[test]
fn paused_run_ends_with_its_last_step() {
    let mut world = World::begin(step("a").define());
    world.feed(pause());
    world.succeed("a");
    let status = world.status();
    assert_eq!((status.name(), status.paused), ("succeeded", None));
    let state = RunState::Succeeded;
    assert_eq!(world.try_feed(pause()), Err(Rejected::Over { state }));
}

#[test]
fn paused_run_can_be_cancelled() {
    let mut world = World::begin(seq([step("a"), step("b")]).define());
    world.feed(pause());
    world.succeed("a");
    world.feed(Input::Cancel {
        reason: "enough".to_owned(),
    });
    assert_eq!(world.state(), RunState::Cancelled);
}

#[test]
fn retries_and_replacements_wait_for_the_end_of_a_pause() {
    let gives_up = UnreachablePolicy::ReplaceAfter(Duration::from_secs(60));
    let lost = step("b").with(|step| step.unreachable = gives_up);
    let mut world = World::begin(all([step("a").retries(1), lost]).define());
    world.fail("a", FailureClass::Step);
    world.run_on("b");
    world.feed(input::unreachable(at(2, &[]), Attempt(1)));
    world.feed(pause());
    assert_eq!(world.fire("a"), []);
    world.fire("b");
    assert!(world.live().iter().all(|live| live.2 == Attempt(1)));
    world.feed(resume());
    world.fire("a");
    world.fire("b");
    assert!(world.live().iter().all(|live| live.2 == Attempt(2)));
}

#[test]
fn attempt_without_an_agent_is_withdrawn_during_a_pause() {
    let mut world = World::begin(step("a").define());
    let a = at(0, &[]);
    world.feed(pause());
    let events = world.feed(launching(a.clone(), Attempt(1)));
    assert!(matches!(&events[..], [RunEvent::KillRequested { .. }]));
    world.end("a", Outcome::Killed);
    let record = world.step_record(&a).unwrap();
    assert_eq!((record.failures, record.retry_at()), ([0; 4], None));
    world.feed(resume());
    world.fire("a");
    assert_eq!(world.live()[0].2, Attempt(2));
    // After the pause, an attempt that is still being withdrawn is replaced at once.
    world.feed(pause());
    world.feed(launching(a.clone(), Attempt(2)));
    world.feed(resume());
    world.end("a", Outcome::Killed);
    assert_eq!(world.live()[0].2, Attempt(3));
}

#[test]
fn withdrawn_attempt_keeps_its_larger_request() {
    let mut world = World::begin(step("a").auto(128, 1_024).define());
    let a = at(0, &[]);
    let mem = |world: &World| world.step_record(&a).unwrap().asked.unwrap().mem;
    world.fail("a", FailureClass::OutOfMemory);
    world.fire("a");
    let larger = mem(&world);
    assert_eq!(larger, Bytes::from_mib(256));
    for resumes_first in [false, true] {
        let attempt = world.live()[0].2;
        world.feed(pause());
        world.feed(launching(a.clone(), attempt));
        if resumes_first {
            world.feed(resume());
            world.end("a", Outcome::Killed);
        } else {
            world.end("a", Outcome::Killed);
            world.feed(resume());
            world.fire("a");
        }
        assert_eq!((world.live()[0].2.0, mem(&world)), (attempt.0 + 1, larger));
    }
}

#[test]
fn wide_loop_starts_no_iterations_during_a_pause() {
    let mut world = World::begin(each("x", numbers(1_000), step("a")).define());
    world.feed(pause());
    assert_eq!(world.feed(Input::Continue), []);
    world.pending.clear();
    world.feed(resume());
    assert_eq!(world.pending, [Effect::Continue]);
    while world.status().todo > 0 {
        world.feed(Input::Continue);
    }
    assert_eq!(world.status().live, 1_000);
}

#[test]
fn repeated_resume_does_not_end_a_later_pause() {
    let mut world = World::begin(step("a").define());
    world.feed(pause());
    let resume = Input::Resume {
        by: String::new(),
        since: Some(world.now),
    };
    assert_eq!(world.feed(pause()), []);
    world.feed(resume.clone());
    world.now = world.now.after(Duration::from_secs(1));
    world.feed(pause());
    assert_eq!(world.feed(resume), []);
}

#[test]
fn run_pauses_once_at_a_breakpoint() {
    let flow = seq([step("a"), each("x", numbers(3), step("b")).at_most(1)]);
    let mut world = World::with(flow.define(), |header| {
        header.breakpoints = vec![meson_core::ids::NodeId(3)];
    });
    world.feed(Input::Start);
    world.feed(pause());
    world.succeed("a");
    // The run reached the breakpoint while it was paused, so it pauses again.
    for note in ["check the data", "breakpoint before b"] {
        assert_eq!(world.status().paused.unwrap().note, note);
        world.feed(resume());
        world.fire("b:0");
    }
    for place in ["b:0", "b:1", "b:2"] {
        assert_eq!(world.live_names(), [place]);
        world.succeed(place);
    }
    assert_eq!(world.state(), RunState::Succeeded);
}

#[test]
fn skipped_step_lets_the_next_one_start() {
    let names = ["a", "b", "c", "d"];
    let mut world = World::begin(seq(names.map(step)).define());
    // It has not started yet.
    world.feed(skip(&world, "b", None));
    // It waits for resources.
    world.feed(skip(&world, "a", None));
    assert_eq!(world.feed(skip(&world, "a", None)), [], "a repetition");
    world.end("a", Outcome::Killed);
    assert_eq!(world.live_names(), ["c"]);
    // It waits for the end of a pause.
    world.feed(pause());
    world.succeed("c");
    world.feed(skip(&world, "d", None));
    assert_eq!(world.state(), RunState::Succeeded);
    let steps = view::run(&world.plan, &world.records).unwrap().steps;
    let by: Vec<_> = steps.iter().map(|it| it.skipped_by.as_deref()).collect();
    assert_eq!(by, [Some("ada"), Some("ada"), None, Some("ada")]);
}

#[test]
fn failed_run_continues_after_a_skipped_step() {
    let flow = seq([
        each("x", numbers(2), seq([step("a"), step("b")])),
        step("c"),
    ]);
    let mut world = World::begin(flow.define());
    world.succeed("a:0");
    world.fail("a:1", FailureClass::Step);
    world.succeed("b:0");
    assert_eq!(world.state(), RunState::Failed);
    world.feed(skip(&world, "a", Some(&[1])));
    assert_eq!(world.state(), RunState::Failed);
    world.feed(input::retry(None));
    assert_eq!(world.live_names(), ["b:1"]);
    world.succeed("b:1");
    assert_eq!(world.live_names(), ["c"]);
}

#[test]
fn some_steps_cannot_be_skipped() {
    let flow = seq([
        step("a"),
        each("x", numbers(2), step("b")),
        repeat(step("c"), "true", 2),
    ]);
    let mut world = World::begin(flow.define());
    world.run_on("a");
    let refused = |world: &mut World, name, path| {
        let input = skip(world, name, path);
        world.try_feed(input).unwrap_err().to_string()
    };
    assert!(refused(&mut world, "a", None).contains("is running"));
    world.succeed("a");
    assert!(refused(&mut world, "a", None).contains("has already succeeded"));
    assert!(refused(&mut world, "b", None).contains("add the number"));
    assert!(refused(&mut world, "b", Some(&[2])).contains("no iteration \"2\""));
    world.feed(skip(&world, "c", None));
}

#[test]
fn repeat_checks_its_condition_after_a_skip_and_a_retry() {
    for (until, next) in [
        ("round >= 1", "b"),
        ("round >= 2", "a:1"),
        ("a.out > 5", "a:1"),
    ] {
        let flow = seq([repeat(step("a").retries(0), until, 5), step("b")]);
        let mut world = World::begin(flow.define());
        world.fail("a:0", FailureClass::Step);
        world.feed(skip(&world, "a", Some(&[0])));
        world.feed(input::retry(None));
        assert_eq!(world.live_names(), [next], "{until}");
    }
}

#[test]
fn error_of_an_expression_names_the_skipped_step() {
    let flow = seq([step("a"), when("a.out > 3", step("b"), None)]);
    let mut world = World::begin(flow.define());
    world.feed(skip(&world, "a", None));
    world.end("a", Outcome::Killed);
    let error = world.error();
    let expected = "step a was skipped by ada, so its outputs are null";
    assert!(error.ends_with(expected), "{error}");
}
