//! Values that a `repeat` passes from round to round.

use meson_core::definition::{Carried, Definition, NodeKind};
use meson_core::expression::Expression;
use meson_core::validate::validate;
use serde_json::json;

use crate::flow::{repeat, seq, step};
use crate::input;
use crate::world::{World, shell_text};

fn carrying(next: &str) -> Definition {
    let body = seq([step("advance").shell("${{ state }}"), step("check")]);
    let mut definition = seq([step("start"), repeat(body, "check.out == 0", 5)]).define();
    if let NodeKind::Repeat { carry, .. } = &mut definition.nodes[2].kind {
        carry.push(Carried {
            name: "state".to_owned(),
            first: Expression("start.out".to_owned()),
            next: Expression(next.to_owned()),
        });
    }
    definition
}

fn state(world: &World, place: &str) -> String {
    let instance = world.instance(place);
    let attempt = world.step_record(&instance).unwrap().attempt;
    shell_text(&world.launch_spec(&instance, attempt).unwrap())
}

#[test]
fn round_gets_the_value_of_the_one_before_also_after_a_retry() {
    let definition = carrying("advance.out");
    let mut world = World::begin(definition);
    world.succeed_with("start", json!(10));
    assert_eq!(state(&world, "advance:0"), "10");
    world.succeed_with("advance:0", json!(11));
    world.succeed("check:0");
    assert_eq!(state(&world, "advance:1"), "11");
    world.succeed_with("advance:1", json!(12));
    world.fail_with("check:1", "broken");
    let from = Some(world.node("advance"));
    world.feed(input::retry(from));
    assert_eq!(state(&world, "advance:1"), "11");
}

#[test]
fn next_value_cannot_use_the_variable() {
    let problems = validate(&carrying("state + 1")).unwrap_err();
    assert_eq!(problems[0].field, "carry.state");
}
