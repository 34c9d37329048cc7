//! Tests of retries that repeat some iterations of a loop.

use meson_core::run::selection::IterationSet;
use meson_core::run::{
    FailureClass, Input, Outcome, Rejected, RunState, SelectError, Selection, select,
};
use serde_json::json;

use crate::flow::{all, each, numbers, seq, step};
use crate::input;
use crate::world::{World, at};

fn choose(
    world: &World,
    from: Option<&str>,
    condition: &str,
) -> Result<(u32, Vec<u32>), SelectError> {
    let from = from.map(|step| world.node(step));
    let Selection { of, iterations, .. } = select(&world.plan, &world.records, from, condition)?;
    let chosen = (0..1_000).filter(|index| iterations.contains(*index));
    Ok((of.node.0, chosen.collect()))
}

/// Repeats the selected iterations, and returns the active steps.
fn retry(world: &mut World, from: Option<&str>, condition: &str) -> Vec<String> {
    let from = from.map(|step| world.node(step));
    let selection = select(&world.plan, &world.records, from, condition).unwrap();
    world.feed(Input::RetryIterations {
        selection,
        from,
        after: None,
    });
    world.live_names()
}

#[test]
fn partial_retry_repeats_matching_failures_only() {
    let flow = seq([
        each("x", numbers(6), seq([step("a"), step("b")])),
        step("c"),
    ]);
    let mut world = World::begin(flow.define());
    for index in 0..6 {
        world.succeed(&format!("a:{index}"));
    }
    world.succeed("b:0");
    world.succeed("b:4");
    for index in [1, 2, 3, 5] {
        world.fail(&format!("b:{index}"), FailureClass::Step);
    }
    assert_eq!(world.state(), RunState::Failed);
    assert_eq!(retry(&mut world, None, "x >= 3"), ["b:3", "b:5"]);
    world.fail("b:3", FailureClass::Step);
    assert_eq!(world.state(), RunState::Running, "b:5 still runs");
    world.succeed("b:5");
    assert_eq!(world.state(), RunState::Failed);
    let error = world.error();
    assert!(error.starts_with("3 of 6 iterations failed or were not"));

    assert_eq!(retry(&mut world, None, "x < 3"), ["b:1", "b:2"]);
    world.succeed("b:1");
    world.succeed("b:2");
    world.feed(input::retry(None));
    assert_eq!(world.live_names(), ["b:3"], "all failures again");
    world.succeed("b:3");
    world.succeed("c");
    assert_eq!(world.state(), RunState::Succeeded);
    assert_eq!(world.replayed(), world.records);
}

#[test]
fn partial_retry_starts_all_selected_iterations() {
    // After the first failure, a loop without allowed failures starts no more iterations.
    let flow = each("x", numbers(3_000), step("a")).at_most(2);
    let mut world = World::begin(flow.define());
    world.fail("a:0", FailureClass::Step);
    world.fail("a:1", FailureClass::Step);
    assert_eq!(world.state(), RunState::Failed);
    retry(&mut world, None, "x % 1000 == 1");
    while world.status().todo > 0 {
        world.feed(Input::Continue);
    }
    assert_eq!(world.live_names(), ["a:1", "a:1001"]);
    world.fail("a:1", FailureClass::Step);
    while world.status().todo > 0 {
        world.feed(Input::Continue);
    }
    assert_eq!(world.live_names(), ["a:1001", "a:2001"]);
}

#[test]
fn partial_retry_continues_a_loop_that_ended_early() {
    let flow = each("x", numbers(6), step("a")).at_most(2);
    let mut world = World::begin(flow.define());
    world.succeed("a:0");
    world.fail("a:1", FailureClass::Step);
    world.fail("a:2", FailureClass::Step);
    assert_eq!(world.state(), RunState::Failed);
    assert_eq!(retry(&mut world, None, "x == 2"), ["a:2"]);
    world.succeed("a:2");
    assert_eq!(world.state(), RunState::Failed, "a:1 is still a failure");

    assert_eq!(retry(&mut world, None, "error != null"), ["a:1", "a:3"]);
    world.fail("a:3", FailureClass::Step);
    assert_eq!(world.live_names(), ["a:1"], "a new failure ends the loop");
    world.succeed("a:1");
    assert_eq!(world.state(), RunState::Failed);

    assert_eq!(retry(&mut world, None, "error != null"), ["a:3", "a:4"]);
    for index in 3..6 {
        world.succeed(&format!("a:{index}"));
    }
    assert_eq!(world.state(), RunState::Succeeded);
    assert_eq!(world.replayed(), world.records);
}

#[test]
fn partial_retry_does_not_continue_a_cancelled_loop() {
    let flow = each("x", numbers(6), step("a")).at_most(2);
    let mut world = World::begin(flow.max_failures(1.0).define());
    world.fail("a:0", FailureClass::Step);
    world.feed(Input::Cancel {
        reason: "enough".to_owned(),
    });
    for index in [1, 2] {
        world.end(&format!("a:{index}"), Outcome::Killed);
    }
    assert_eq!(world.state(), RunState::Cancelled);
    assert_eq!(retry(&mut world, None, "error != null"), ["a:0"]);
}

#[test]
fn partial_retry_from_a_step_keeps_other_iterations() {
    let body = seq([step("a"), all([step("b"), step("c")]), step("d"), step("e")]);
    let flow = seq([each("x", numbers(3), body).max_failures(1.0), step("f")]);
    let mut world = World::begin(flow.define());
    for name in ["a", "b", "c", "d"] {
        for index in 0..3 {
            world.succeed(&format!("{name}:{index}"));
        }
    }
    world.succeed("e:0");
    world.fail("e:1", FailureClass::Step);
    world.fail("e:2", FailureClass::Step);
    world.succeed("f");
    assert_eq!(world.state(), RunState::Succeeded, "failures were allowed");

    assert_eq!(retry(&mut world, Some("b"), "x == 1"), ["b:1"]);
    world.fail("b:1", FailureClass::Step);
    assert_eq!(world.live_names(), ["f"], "its input has changed");
    world.fail("f", FailureClass::Step);
    assert_eq!(retry(&mut world, None, "x == 1"), ["b:1"]);
    world.succeed("b:1");
    assert_eq!(world.live_names(), ["d:1"], "its old result is outdated");
    world.succeed("d:1");
    world.succeed("e:1");
    world.succeed("f");
    assert_eq!(world.state(), RunState::Succeeded);

    assert_eq!(retry(&mut world, Some("a"), "x == 2"), ["a:2"]);
    world.succeed("a:2");
    assert_eq!(world.live_names(), ["b:2", "c:2"]);
    assert_eq!(world.replayed(), world.records);
}

#[test]
fn partial_retry_does_not_enter_other_branches() {
    let sweep = each("x", numbers(2), step("a"));
    let flow = all([seq([sweep, step("b")]), each("y", numbers(2), step("c"))]);
    let mut world = World::begin(flow.define());
    for place in ["a:0", "a:1", "c:0", "c:1"] {
        world.fail(place, FailureClass::Step);
    }
    assert_eq!(
        choose(&world, None, "error != null"),
        Err(SelectError::AmbiguousLoop)
    );
    assert_eq!(retry(&mut world, None, "x >= 0"), ["a:0", "a:1"]);
    world.succeed("a:0");
    world.succeed("a:1");
    world.succeed("b");
    assert_eq!(world.state(), RunState::Failed);
    assert_eq!(
        world.status().error.as_deref(),
        Some("1 of 2 parallel branches failed")
    );
    world.feed(input::retry(None));
    assert_eq!(world.live_names(), ["c:0", "c:1"]);
}

#[test]
fn condition_reads_items_outputs_and_errors() {
    let flow = seq([
        each("x", numbers(4), seq([step("a"), step("b")])),
        step("c"),
    ]);
    let mut world = World::begin(flow.define());
    assert_eq!(choose(&world, None, "x > 0"), Ok((1, vec![1, 2, 3])));
    for index in 0..3 {
        world.succeed_with(&format!("a:{index}"), json!(index * 10));
        world.fail_with(&format!("b:{index}"), &format!("exit {index}"));
    }
    world.fail_with("a:3", "out of luck");
    for (condition, expected) in [
        ("a.out > 5", vec![1, 2]),
        ("steps['a'].out == 0 || x == 2", vec![0, 2]),
        ("error.contains('luck')", vec![3]),
        ("error == 'exit 1' && params.flag", vec![1]),
        ("true", vec![0, 1, 2, 3]),
    ] {
        assert_eq!(choose(&world, None, condition), Ok((1, expected)));
    }
    let error = |condition: &str| choose(&world, None, condition).unwrap_err().to_string();
    for (condition, words) in [
        ("y > 1", "unknown variable `y`; use x, state, error, "),
        ("x > 'a'", "matches: cannot evaluate `x > 'a'`"),
        ("x > 9", "no unsuccessful iteration matches"),
        ("x", "must be true or false"),
        ("x >", "cannot parse"),
    ] {
        assert!(error(condition).contains(words), "{}", error(condition));
    }
    assert_eq!(choose(&world, Some("c"), "true"), Err(SelectError::NoLoop));
}

#[test]
fn invalid_selection_is_rejected() {
    let flow = seq([each("x", numbers(2), step("a")), step("b")]);
    let mut world = World::begin(flow.define());
    let retry = |node, index: Option<u32>, from| Input::RetryIterations {
        selection: Selection {
            of: at(node, &[]),
            iterations: IterationSet::from_iter(index),
            continues: false,
        },
        from,
        after: None,
    };
    assert_eq!(
        world.try_feed(retry(1, Some(0), None)),
        Err(Rejected::StillRunning)
    );
    world.fail("a:0", FailureClass::Step);
    world.fail("a:1", FailureClass::Step);
    for (node, index) in [(0, Some(0)), (1, None), (2, Some(0)), (77, Some(0))] {
        assert_eq!(
            world.try_feed(retry(node, index, None)),
            Err(Rejected::NoSuchIterations)
        );
    }
    let b = world.node("b");
    assert_eq!(
        world.try_feed(retry(1, Some(0), Some(b))),
        Err(Rejected::NoSuchStep { node: b.0 })
    );
    // The limit on stored retries.
    let a = world.node("a");
    for _ in 0..16 {
        world.feed(retry(1, Some(0), Some(a)));
        world.fail("a:0", FailureClass::Step);
    }
    assert_eq!(
        world.try_feed(retry(1, Some(0), Some(a))),
        Err(Rejected::TooManyPartialRetries)
    );
    world.feed(input::retry(Some(a)));
    world.fail("a:0", FailureClass::Step);
    world.fail("a:1", FailureClass::Step);
    world.feed(retry(1, Some(0), Some(a)));
}
