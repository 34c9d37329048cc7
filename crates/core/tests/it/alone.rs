//! Workflows that are reduced to one step, and steps whose names are words of the expression language.

use std::collections::BTreeMap;

use meson_core::alone::{AloneError, alone, needs};
use meson_core::definition::Definition;
use meson_core::ids::Attempt;
use meson_core::run::{Input, Outcome, RunState};
use serde_json::{Value, json};

use crate::flow::{each, numbers, repeat, seq, step};
use crate::world::{World, shell_text};

/// Starts a run that ignores existing artifacts.
fn begin(definition: Definition) -> World {
    let mut world = World::with(definition, |header| header.force = true);
    world.feed(Input::Start);
    world
}

fn values(of: Value) -> BTreeMap<String, Value> {
    serde_json::from_value(of).unwrap()
}

/// `model` needs nothing and produces an artifact. `fit` uses everything.
fn sweep() -> Definition {
    let fit = "${{ region }} ${{ split.out }} ${{ model.weights }} ${{ params.cohort }}";
    seq([
        step("split"),
        step("model").produces("weights", "weights-1"),
        each(
            "region",
            numbers(2),
            step("fit").shell(fit).produces("m", "m-1").retries(3),
        ),
    ])
    .define()
}

#[test]
fn step_runs_alone_with_the_given_values() {
    let definition = sweep();
    let found: Vec<String> = needs(&definition, "fit").unwrap().into_iter().collect();
    assert_eq!(found, ["model.weights", "region", "split.out"]);
    let given = values(json!({"region": "eu", "split.out": [1, 2], "model.weights": "w"}));
    let reduced = alone(&definition, "fit", &given).unwrap();
    assert_eq!(reduced.name, "w-fit");
    let world = begin(reduced);
    assert_eq!(world.live_names(), ["fit:0"]);
    let (_, fit) = world.plan.definition().step_named("fit").unwrap();
    assert_eq!(
        (fit.retries, fit.produces[0].id.0.as_str()),
        (Some(0), "${{ run.id }}")
    );
    let instance = world.instance("fit:0");
    let spec = world.launch_spec(&instance, Attempt(1)).unwrap();
    assert_eq!(shell_text(&spec), "eu [1,2] w 2026-11");
}

#[test]
fn missing_artifact_is_produced_first() {
    let given = values(json!({"region": "eu", "split.out": 1}));
    let mut world = begin(alone(&sweep(), "fit", &given).unwrap());
    assert_eq!(world.live_names(), ["model"]);
    let outputs = values(json!({"out": 1, "weights": "w"}));
    world.end("model", Outcome::Succeeded { outputs });
    assert_eq!(world.live_names(), ["fit:0"]);
}

#[test]
fn missing_and_unused_values_are_named() {
    let error = |step: &str, given: Value| alone(&sweep(), step, &values(given)).unwrap_err();
    assert_eq!(
        error("fit", json!({})).to_string(),
        "cannot run step fit alone: it needs region and split.out; \
         add --set region=… --set split.out=…, or --from RUN for the outputs of a run"
    );
    let text = error("fit", json!({"regoin": 1})).to_string();
    assert!(
        text.contains("does not use \"regoin\"; did you mean \"region\"?"),
        "{text}"
    );
    assert!(matches!(
        error("fti", json!({})),
        AloneError::UnknownStep { .. }
    ));
}

#[test]
fn steps_can_have_names_of_types_and_of_the_round() {
    let flow = seq([
        step("double"),
        step("round"),
        repeat(
            step("a").shell(
                "${{ double(round.out) + double.out + round }} ${{ type(double.out) == double }}",
            ),
            "round == 1 && round.out == 2",
            2,
        ),
    ]);
    let mut world = World::begin(flow.define());
    world.succeed_with("double", json!(0.5));
    world.succeed_with("round", json!(2));
    let instance = world.instance("a:0");
    let spec = world.launch_spec(&instance, Attempt(1)).unwrap();
    assert_eq!(shell_text(&spec), "3.5 true");
    world.succeed("a:0");
    assert_eq!(world.state(), RunState::Succeeded);
}
