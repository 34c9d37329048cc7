//! Tests of outputs, memoization and the description of attempts.

use std::collections::BTreeMap;

use meson_core::ids::Attempt;
use meson_core::run::{Effect, Input, Outcome, RunState, StepState, allocation};
use serde_json::{Value, json};

use crate::flow::{seq, step};
use crate::input;
use crate::world::{World, at, shell_text};

fn artifact() -> Value {
    json!({"$artifact": {"name": "m.bin", "digest": format!("sha256:{}", "0".repeat(64)), "bytes": 3}})
}

#[test]
fn missing_output_fails_the_step() {
    let mut world = World::begin(step("a").retries(3).define());
    world.end(
        "a",
        Outcome::Succeeded {
            outputs: BTreeMap::new(),
        },
    );
    let error = world.error();
    assert!(
        error.contains("did not write its output \"out\""),
        "{error}"
    );
}

#[test]
fn too_large_outputs_fail_the_step() {
    let mut world = World::begin(step("a").define());
    world.succeed_with("a", json!("x".repeat(70_000)));
    let error = world.error();
    assert!(
        error.contains("its output \"out\" has 70002 bytes, more than the limit of 64k"),
        "{error}"
    );

    let mut world = World::begin(step("a").define());
    let many = (0..6)
        .map(|n| (format!("o{n}"), json!("x".repeat(50_000))))
        .chain([("out".to_owned(), json!(1))]);
    world.end(
        "a",
        Outcome::Succeeded {
            outputs: many.collect(),
        },
    );
    assert!(world.error().contains("more than the limit of 256k"));
}

#[test]
fn step_with_existing_artifacts_is_memoized() {
    let flow = seq([
        step("a").produces("model", "m-${{ params.cohort }}"),
        step("b").shell("use ${{ a.model }}"),
    ]);
    let mut world = World::begin(flow.define());
    let Effect::LookUpArtifacts { artifacts, .. } = &world.pending[0] else {
        panic!("{:?}", world.pending)
    };
    assert_eq!(
        (artifacts[0].name.as_str(), artifacts[0].id.as_str()),
        ("model", "m-2026-11")
    );

    let found = BTreeMap::from([
        ("out".to_owned(), json!(5)),
        ("model".to_owned(), artifact()),
    ]);
    world.feed(input::looked_up(at(1, &[]), Some(found)));
    assert_eq!(
        world.step_record(&at(1, &[])).unwrap().state,
        StepState::Memoized
    );
    let spec = world.launch_spec(&at(2, &[]), Attempt(1)).unwrap();
    let used = &spec.env["MESON_VALUE_1"].0[..];
    assert!(
        matches!(used, [meson_core::expression::Piece::Path(artifact)] if artifact.name == "m.bin")
    );
}

#[test]
fn step_without_complete_artifacts_runs() {
    for found in [
        None,
        Some(BTreeMap::from([("model".to_owned(), artifact())])),
    ] {
        let mut world = World::begin(step("a").produces("model", "m").define());
        world.feed(input::looked_up(at(0, &[]), found));
        assert_eq!(world.live(), [("a".to_owned(), String::new(), Attempt(1))]);
    }
}

#[test]
fn forced_run_ignores_existing_artifacts() {
    let mut world = World::with(step("a").produces("model", "m").define(), |header| {
        header.force = true
    });
    world.feed(Input::Start);
    assert!(
        matches!(world.pending[..], [Effect::StartAttempt { .. }]),
        "{:?}",
        world.pending
    );
}

#[test]
fn invalid_artifact_id_fails_the_step() {
    let mut world =
        World::begin(seq([step("a"), step("b").produces("m", "${{ a.out.name }}")]).define());
    world.succeed("a");
    assert_eq!(world.state(), RunState::Failed);
    let error = world.error();
    assert!(
        error.starts_with("step b failed: cannot evaluate `a.out.name`"),
        "{error}"
    );
}

#[test]
fn allocation_matches_the_launch_spec() {
    let flow = step("a").retries(1).with(|step| {
        step.deadline = Some(meson_core::units::Duration::from_secs(60));
        step.timeout = Some(meson_core::units::Duration::from_secs(30));
    });
    let mut world = World::begin(flow.define());
    let holds = |world: &World, attempt| {
        allocation(&world.plan, &world.records, &at(0, &[]), Attempt(attempt))
    };
    let spec = world.launch_spec(&at(0, &[]), Attempt(1)).unwrap();
    let before = holds(&world, 1).unwrap();
    assert_eq!(before.started_at, None);
    assert_eq!(
        (
            before.resources,
            before.owner,
            before.lasts,
            before.deadline
        ),
        (spec.resources, spec.owner, spec.timeout, spec.deadline)
    );
    world.now.0 += 5_000;
    world.run_on("a");
    assert_eq!(holds(&world, 1).unwrap().started_at, Some(world.now));
    assert_eq!(holds(&world, 2), None, "this attempt does not exist yet");
}

#[test]
fn launch_spec_is_evaluated_and_never_changes() {
    let flow = step("a")
        .shell("train ${{ params.cohort }} $HOME $${{ x }}")
        .with(|step| {
            step.inputs.insert(
                "data".to_owned(),
                meson_core::expression::Template("${{ params.items }}".to_owned()),
            );
            step.deadline = Some(meson_core::units::Duration::from_secs(60));
            step.preemptible = true;
            step.spread = Some(meson_core::matching::Spread::Zones);
        });
    let mut world = World::begin(flow.define());
    let spec = world.launch_spec(&at(0, &[]), Attempt(1)).unwrap();
    assert_eq!(shell_text(&spec), "train 2026-11 $HOME ${{ x }}");
    assert_eq!(spec.inputs["data"], json!(["a", "b", "c"]));
    assert_eq!(
        (spec.task.to_string().as_str(), spec.owner.as_str()),
        ("w-1.a.1", "team")
    );
    assert_eq!(
        spec.deadline.unwrap().0,
        61_000,
        "by its deadline, from the run's start"
    );
    assert!(spec.preemptible && spec.spread == Some(meson_core::matching::Spread::Zones));
    world.now.0 += 5_000;
    world.run_on("a");
    assert_eq!(world.launch_spec(&at(0, &[]), Attempt(1)).unwrap(), spec);
    assert!(world.launch_spec(&at(0, &[]), Attempt(2)).is_err());
}
