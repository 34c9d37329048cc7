//! Loops over batches: their lists, the parameters of their steps, and the pages of their results.

use meson_core::definition::{Cache, Command, Definition, Param, ParamType, StepKind};
use meson_core::expression::{Expression, Template};
use meson_core::run::{Input, LaunchSpec, Outcome, RunState, result_key, select};
use meson_core::validate::validate;
use serde_json::{Value, json};

use crate::flow::{Flow, all, computed, each, numbers, repeat, seq, step};
use crate::input;
use crate::world::World;

fn helper(job: &str, (input, value): (&str, &str), outputs: &[&str]) -> Flow {
    step(job).with(|step| {
        step.kind = StepKind::Command(Command::Batches(
            serde_json::from_value(job.into()).unwrap(),
        ));
        step.inputs = [(input.to_owned(), Template(value.to_owned()))].into();
        step.outputs = outputs.iter().map(ToString::to_string).collect();
    })
}

fn joining(count: usize) -> World {
    let join = helper("join", ("results", "${{ work.out }}"), &["result", "next"]);
    let work = each("x", numbers(count), step("work")).max_failures(0.5);
    World::begin(seq([work, repeat(join, "join.next == null", 99)]).define())
}

fn spec(world: &World, place: &str) -> LaunchSpec {
    let instance = world.instance(place);
    let attempt = world.step_record(&instance).unwrap().attempt;
    world.launch_spec(&instance, attempt).unwrap()
}

/// Ends a round as the real step does. Returns its page.
fn join(world: &mut World, round: usize) -> Value {
    let place = format!("join:{round}");
    let page = spec(world, &place).inputs["results"].clone();
    let outputs = [("result", json!(round)), ("next", page["next"].clone())];
    let outputs = outputs.map(|(name, it)| (name.to_owned(), it)).into();
    world.end(&place, Outcome::Succeeded { outputs });
    page
}

fn result(index: usize) -> Value {
    json!([index, "x".repeat(60_000)])
}

#[test]
fn pages_have_each_result_once_and_stay_small() {
    // Together, the results exceed the limit of an expression.
    let mut world = joining(80);
    for index in (0..80).rev() {
        world.succeed_with(&format!("work:{index}"), result(index));
    }
    let mut pages = Vec::new();
    while world.state() == RunState::Running {
        pages.push(join(&mut world, pages.len()));
    }
    assert_eq!(world.state(), RunState::Succeeded);
    assert!(pages.iter().all(|it| it.to_string().len() < 330_000));
    let found = pages
        .iter()
        .flat_map(|it| it["results"].as_array().unwrap());
    assert!(found.cloned().eq((0..80).map(result)));
    let (last, others) = pages.split_last().unwrap();
    assert!(others.iter().all(|it| it["earlier"] == json!([])));
    let earlier = last["earlier"].as_array().unwrap().iter();
    assert!(
        earlier
            .map(|it| &it["result"])
            .eq(&(0..others.len()).map(Value::from).collect::<Vec<_>>())
    );
}

#[test]
fn retry_continues_the_pages_unless_a_result_changes() {
    let mut world = joining(12);
    for index in 1..12 {
        world.succeed_with(&format!("work:{index}"), result(index));
    }
    world.fail_with("work:0", "broken");
    let first = join(&mut world, 0);
    assert_eq!(first["results"][0], Value::Null);
    for from in [None, Some(world.node("join"))] {
        world.fail_with("join:1", "broken");
        world.feed(input::retry(from));
        let page = &spec(&world, "join:1").inputs["results"];
        assert_eq!(page["first"], first["next"]);
    }
    world.fail_with("join:1", "broken");
    let from = Some(world.node("work"));
    let selection = select(&world.plan, &world.records, from, "x == 0").unwrap();
    world.feed(Input::RetryIterations {
        selection,
        from,
        after: None,
    });
    world.succeed_with("work:0", result(0));
    assert_eq!(world.live_names(), ["join:0"]);
    assert_eq!(join(&mut world, 0)["results"][0], result(0));
}

fn dividing(rows: Value, body: Flow) -> Definition {
    let divide = helper("divide", ("items", "${{ params.rows }}"), &["out"]);
    let mut definition = seq([divide, each("x", computed("divide.out"), body)]).define();
    let params = [("rows", rows), ("rate", json!(1))].map(|(name, value)| Param {
        is_given: false,
        name: name.to_owned(),
        kind: ParamType::Any,
        default: Some(value),
        optional: None,
        declared: None,
        doc: String::new(),
    });
    definition.params = params.into();
    definition
}

#[test]
fn iteration_does_not_depend_on_the_divided_parameter() {
    let first_batch = |rows: Value| {
        let work = step("work").with(|step| step.cache = Some(Cache::default()));
        let definition = dividing(rows.clone(), all([work, step("plain")]));
        let mut world = World::begin(definition);
        assert_eq!(spec(&world, "divide").inputs["items"], rows);
        world.succeed_with("divide", json!({"$lists": [[[1]]]}));
        assert!(spec(&world, "plain:0").params.keys().eq(["rate"]));
        result_key(&world.plan, &world.records, &world.instance("work:0")).unwrap()
    };
    assert_eq!(first_batch(json!([1, 2])), first_batch(json!([1, 3])));
}

#[test]
fn only_a_loop_can_use_batches() {
    let definition = dividing(json!([]), step("work").shell("${{ divide.out }}"));
    let problems = validate(&definition).unwrap_err();
    assert!(problems[0].message.contains("list of a loop"));
}

#[test]
fn loop_gets_the_batches_of_all_files() {
    let file = |outline: Value| json!({"$artifact": {"name": "batch.value.json", "digest": "sha256:00", "bytes": 9, "outline": outline}});
    let outline = json!({"length": 2, "others": {"length": 5}, "outlines": {"1": {"length": 3}}});
    let context = json!({"all": {"$lists": [["short"], file(outline)]}});
    let list = |source: &str, context: &Value| {
        let compiled = Expression(source.to_owned()).compile().unwrap();
        compiled.list(context).unwrap()
    };
    let batches = list("all", &context);
    assert_eq!(batches[0], "short");
    let lengths = batches[1..]
        .iter()
        .map(|it| list("batch", &json!({"batch": it})).len());
    assert!(lengths.eq([5, 3]));
}
