//! Tests of large values: the results of a loop by reference, records that stay encoded, and nested loops.

use meson_core::definition::{Definition, FORMAT_1};
use meson_core::expression::Template;
use meson_core::ids::Attempt;
use meson_core::run::pages::page;
use meson_core::run::{Gathered, LaunchSpec, RunState, result_key};
use serde_json::{Value, json};

use crate::flow::{Flow, computed, each, numbers, seq, step, when};
use crate::world::World;

const WIDTH: usize = 100;

/// About 50 kB, so all of them exceed the limits of a task and of an expression.
fn result(index: usize) -> Value {
    json!({"index": index, "text": "x".repeat(50_000)})
}

fn reader(expression: &str) -> Flow {
    let input = Template(format!("${{{{ {expression} }}}}"));
    step("b").with(|it| it.inputs = [("all".to_owned(), input)].into())
}

fn after_loop(next: Flow) -> Definition {
    seq([each("n", numbers(WIDTH), step("a")), next]).define()
}

fn ended(definition: Definition, result: impl Fn(usize) -> Value) -> World {
    let mut world = World::begin(definition);
    for index in 0..WIDTH {
        world.succeed_with(&format!("a:{index}"), result(index));
    }
    world
}

fn spec(world: &World, place: &str) -> LaunchSpec {
    (world.launch_spec(&world.instance(place), Attempt(1))).unwrap()
}

#[test]
fn step_after_a_loop_reads_large_results_in_pages() {
    let world = ended(after_loop(reader("{'k': a.out}")), result);
    let of = Gathered::from_value(&spec(&world, "b").inputs["all"]["k"]).unwrap();
    let (mut all, mut next, mut pages) = (Vec::new(), Some(0), 0);
    while let Some(first) = next {
        let page = page(&world.plan, &world.records, &of, first).unwrap();
        all.extend(page.results);
        (next, pages) = (page.next, pages + 1);
    }
    assert!(all == Vec::from_iter((0..WIDTH).map(result)));
    assert!(pages > 10, "{pages}");
    let decoded = world.records.iter().count();
    assert_eq!(world.records.len() - decoded, WIDTH);
}

#[test]
fn small_results_and_parts_of_large_ones_are_values() {
    let world = ended(after_loop(reader("a.out")), |it| json!(it));
    assert_eq!(spec(&world, "b").inputs["all"][7], 7);
    let world = ended(after_loop(reader("a.out[7].index")), result);
    assert_eq!(spec(&world, "b").inputs["all"], 7);
}

#[test]
fn loop_over_large_results_gets_each_one() {
    let world = ended(
        after_loop(each("m", computed("a.out"), reader("m.index"))),
        result,
    );
    let spec = spec(&world, "b:42");
    assert!(spec.items["m"] == result(42) && spec.inputs["all"] == 42);
}

#[test]
fn key_of_a_cached_step_follows_large_results() {
    let key = |changed: usize| {
        let cached = reader("a.out").with(|it| it.cache = Some(Default::default()));
        let world = ended(after_loop(cached), |it| {
            result(it + usize::from(it == changed))
        });
        result_key(&world.plan, &world.records, &world.instance("b")).unwrap()
    };
    assert_eq!(key(WIDTH), key(WIDTH));
    assert_ne!(key(WIDTH), key(WIDTH - 1));
}

#[test]
fn format_1_and_calculations_get_no_reference() {
    let mut old = after_loop(reader("a.out"));
    old.format = FORMAT_1;
    for definition in [old, after_loop(reader("size(a.out)"))] {
        let world = ended(definition, result);
        let error = world.launch_spec(&world.instance("b"), Attempt(1));
        let error = error.unwrap_err().to_string();
        assert!(error.contains("calculate there"), "{error}");
    }
}

#[test]
fn nested_loops_above_the_limit_fail_before_any_step() {
    let list = |count| computed(&json!(vec![0; count]).to_string());
    let nested = |inner| each("m", list(1_500), inner).define();
    let world = World::begin(nested(each("n", list(1_000), step("a"))));
    assert_eq!((world.state(), world.live().len()), (RunState::Failed, 0));
    assert!(
        world.error().contains("1500000 iterations"),
        "{}",
        world.error()
    );
    // Only the first of the outer iterations has an inner loop.
    let first = computed(&json!([vec![1], vec![0; 1_499]].concat()).to_string());
    let inner = when("m == 1", each("n", list(1_000), step("a")), None);
    let world = World::begin(each("m", first, inner).at_most(1).define());
    assert_eq!(world.state(), RunState::Running);
    assert!(world.live_names().contains(&"a:0-0".to_owned()));
}

#[test]
fn nested_literal_loops_above_the_limit_are_refused() {
    let nested = each("m", numbers(1_001), each("n", numbers(1_000), step("a")));
    let problems = meson_core::validate::validate(&nested.define()).unwrap_err();
    assert!(problems[0].to_string().contains("1001000 iterations"));
}
