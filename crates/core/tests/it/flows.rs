//! Tests of the order in which nodes run.

use meson_core::ids::Attempt;
use meson_core::run::{FailureClass, Input, RunState, StepState, view};
use serde_json::json;

use crate::flow::{Flow, all, any, computed, each, noop, numbers, repeat, seq, step, when};
use crate::world::{World, at, shell_text};

#[test]
fn sequence_continues_after_each_success() {
    let mut world = World::begin(seq([step("a"), step("b")]).define());
    assert_eq!(world.live_names(), ["a"]);
    let events = world.succeed("a");
    assert_eq!(world.live_names(), ["b"], "in the same batch: {events:?}");
    world.succeed("b");
    assert_eq!(world.state(), RunState::Succeeded);
}

#[test]
fn failure_ends_the_sequence_with_its_reason() {
    let mut world = World::begin(seq([step("a"), step("b")]).define());
    world.fail("a", FailureClass::Step);
    assert_eq!(world.state(), RunState::Failed);
    assert_eq!(world.error(), "step a failed: exit code 1");
}

#[test]
fn other_branches_continue_after_a_failure() {
    let mut world = World::begin(seq([all([step("a"), step("b")]), step("c")]).define());
    world.fail("a", FailureClass::Step);
    assert_eq!(
        (world.live_names(), world.state()),
        (vec!["b".to_owned()], RunState::Running)
    );
    world.succeed("b");
    assert_eq!(world.state(), RunState::Failed);
}

#[test]
fn first_successful_branch_ends_the_others() {
    let mut world = World::begin(any([seq([step("a"), step("b")]), step("c")]).define());
    world.succeed("c");
    assert_eq!(
        world.state(),
        RunState::Running,
        "an attempt is still running"
    );
    world.end("a", meson_core::run::Outcome::Killed);
    assert_eq!(world.state(), RunState::Succeeded);
    assert_eq!(
        world.step_record(&at(2, &[])).unwrap().state,
        StepState::Killed
    );
    assert_eq!(
        world.step_record(&at(3, &[])),
        None,
        "the other branch does not continue"
    );
}

#[test]
fn any_fails_only_if_all_branches_fail() {
    let mut world = World::begin(any([step("a"), step("b")]).define());
    world.fail("a", FailureClass::Step);
    assert_eq!(world.state(), RunState::Running);
    world.fail("b", FailureClass::Step);
    assert!(
        world
            .error()
            .contains("2 of 2 parallel branches failed; last error: step b failed")
    );
}

#[test]
fn last_loop_variable_changes_fastest() {
    let flow = Flow::ForEach {
        over: vec![
            ("x".to_owned(), numbers(2)),
            ("y".to_owned(), computed("params.items")),
        ],
        max_parallel: None,
        max_failures: 0.0,
        body: Box::new(step("a").shell("${{ x }}${{ y }}")),
    };
    let world = World::begin(flow.define());
    let texts: Vec<String> = (0..6)
        .map(|i| {
            let spec = world.launch_spec(&at(1, &[i]), Attempt(1));
            shell_text(&spec.unwrap())
        })
        .collect();
    assert_eq!(texts, ["0a", "0b", "0c", "1a", "1b", "1c"]);
}

#[test]
fn next_iteration_starts_when_another_ends() {
    let mut world = World::begin(each("x", numbers(4), step("a")).at_most(2).define());
    assert_eq!(world.live_names(), ["a:0", "a:1"]);
    world.succeed("a:1");
    assert_eq!(world.live_names(), ["a:0", "a:2"]);
}

#[test]
fn loop_over_an_empty_list_succeeds_at_once() {
    let world = World::begin(seq([each("x", numbers(0), step("a")), noop("b")]).define());
    assert_eq!(world.live_names(), ["b"]);
}

#[test]
fn tolerated_failures_give_null_outputs() {
    let flow = seq([
        each("x", numbers(3), step("a")).max_failures(0.34),
        step("b").shell("${{ a.out }}"),
    ]);
    let mut world = World::begin(flow.define());
    world.succeed_with("a:0", json!("x"));
    world.fail("a:1", FailureClass::Step);
    world.succeed_with("a:2", json!("z"));
    let spec = world.launch_spec(&at(3, &[]), Attempt(1)).unwrap();
    assert_eq!(shell_text(&spec), r#"["x",null,"z"]"#);
}

#[test]
fn failed_loop_starts_nothing_and_waits_for_the_rest() {
    let mut world = World::begin(each("x", numbers(9), step("a")).at_most(2).define());
    world.fail("a:0", FailureClass::Step);
    assert_eq!(world.live_names(), ["a:1"]);
    world.succeed("a:1");
    assert!(world.error().contains("1 of 9 iterations failed"));
}

#[test]
fn view_names_only_the_steps_that_made_the_run_fail() {
    let tolerant = each("x", numbers(1), step("a")).max_failures(1.0);
    let strict = each("y", numbers(2), seq([step("before"), step("b")]));
    let flow = all([tolerant, repeat(strict, "true", 2), step("c")]);
    let mut world = World::begin(flow.define());
    let named = |it: &World| view::run(&it.plan, &it.records).unwrap().failed_because_of;
    world.succeed("before:0-0");
    world.succeed("before:0-1");
    for place in ["a:0", "b:0-0", "c"] {
        world.fail(place, FailureClass::Step);
    }
    assert_eq!(named(&world), None);
    world.succeed("b:0-1");
    assert_eq!(named(&world).unwrap(), ["b", "c"]);
}

#[test]
fn wide_loop_starts_in_several_transitions() {
    let mut world = World::begin(each("x", numbers(1_000), step("a")).define());
    assert_eq!(world.status().live, 256);
    for _ in 0..3 {
        world.feed(Input::Continue);
    }
    assert_eq!((world.status().live, world.status().todo), (1_000, 0));
    assert_eq!(world.feed(Input::Continue), []);
}

#[test]
fn items_of_any_length_are_stored_unchanged() {
    let flow = seq([
        step("make"),
        each("x", computed("make.out"), step("a").shell("${{ size(x) }}")),
    ]);
    let mut world = World::begin(flow.define());
    let items: Vec<_> = (0..40).map(|n| json!("x".repeat(n * 37))).collect();
    world.succeed_with("make", json!(items));
    for n in [0usize, 1, 17, 39] {
        let instance = at(3, &[u32::try_from(n).unwrap()]);
        let spec = world.launch_spec(&instance, Attempt(1));
        assert_eq!(spec.unwrap().items["x"], items[n]);
    }
}

#[test]
fn loop_over_a_string_fails() {
    let world = World::begin(each("x", computed("params.cohort"), step("a")).define());
    assert!(world.error().contains("it is a string, but must be a list"));
}

#[test]
fn when_runs_one_branch_only() {
    for (cond, live) in [("params.flag", vec!["a"]), ("!params.flag", vec!["b"])] {
        let world = World::begin(when(cond, step("a"), Some(step("b"))).define());
        assert_eq!(world.live_names(), live);
    }
    let world = World::begin(when("!params.flag", step("a"), None).define());
    assert_eq!(world.state(), RunState::Succeeded);
    let world = World::begin(when("params.cohort", step("a"), None).define());
    assert!(world.error().contains("must be true or false"));
}

#[test]
fn repeat_runs_until_its_condition_is_true() {
    let flow = seq([
        repeat(seq([step("a"), step("b")]), "b.out < 0.5", 5),
        step("c").shell("${{ b.out }}"),
    ]);
    let mut world = World::begin(flow.define());
    for (round, rmse) in [(0, json!(1)), (1, json!(0.75)), (2, json!(0.25))] {
        assert_eq!(world.live_names(), [format!("a:{round}")]);
        world.succeed(&format!("a:{round}"));
        world.succeed_with(&format!("b:{round}"), rmse);
    }
    let spec = world.launch_spec(&at(5, &[]), Attempt(1)).unwrap();
    assert_eq!(shell_text(&spec), "0.25");
}

#[test]
fn expressions_in_a_repeat_know_the_round() {
    let flow = repeat(
        seq([step("a"), step("b").shell("${{ round }}")]),
        "round == 2",
        5,
    );
    let mut world = World::begin(flow.define());
    for round in 0..2 {
        world.succeed(&format!("a:{round}"));
        let (node, _) = world.plan.definition().step_named("b").unwrap();
        let attempt = Attempt(1);
        let spec = world.launch_spec(&at(node.0, &[round]), attempt).unwrap();
        assert_eq!(shell_text(&spec), (round + 1).to_string());
        world.succeed(&format!("b:{round}"));
    }
    assert_eq!(world.status().state, meson_core::run::RunState::Succeeded);
}

#[test]
fn repeat_fails_after_its_last_round() {
    let mut world = World::begin(repeat(step("a"), "a.out > 5", 2).define());
    world.succeed("a:0");
    world.succeed("a:1");
    assert_eq!(
        world.error(),
        "`a.out > 5` did not become true within 2 rounds"
    );
}
