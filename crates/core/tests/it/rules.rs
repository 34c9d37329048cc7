//! Rules that the Python package has too, with the examples in `tests/rules`.

use meson_core::definition::{NodeKind, Param};
use meson_core::expression::{Expression, Template};
use meson_core::params;
use meson_core::run::{Failure, FailureClass, Input, Outcome, RunState, SavedFolder};
use meson_core::search::Score;
use meson_core::units::{Bytes, Duration};
use meson_core::validate::is_reserved;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use crate::flow::{each, numbers, step};
use crate::world::World;

fn rule(name: &str) -> Value {
    let folder = concat!(env!("CARGO_MANIFEST_DIR"), "/../../tests/rules");
    serde_json::from_slice(&std::fs::read(format!("{folder}/{name}.json")).unwrap()).unwrap()
}

fn read<T: DeserializeOwned>(value: &Value) -> T {
    T::deserialize(value).unwrap()
}

fn examples(name: &str, group: &str) -> Vec<Value> {
    read(&rule(name)[group])
}

#[test]
fn units_match_the_examples() {
    for it in examples("units", "durations") {
        let found = read::<String>(&it["text"]).parse::<Duration>();
        assert_eq!(json!(found.ok()), it["value"], "{it}");
    }
    for it in examples("units", "sizes") {
        let found = read::<String>(&it["text"]).parse::<Bytes>();
        assert_eq!(json!(found.ok()), it["value"], "{it}");
    }
}

#[test]
fn templates_match_the_examples() {
    let params = rule("expressions")["params"].take();
    for it in examples("expressions", "templates") {
        let template: Template = read(&it["text"]);
        // In a run, the context has only the parameters that the template reads.
        let references = template.references().unwrap();
        let names = references.iter().filter_map(|it| it.path.first());
        let used: Value = names
            .filter_map(|name| Some((name.clone(), params.get(name)?.clone())))
            .collect();
        let found = template.compile().unwrap().text(&json!({ "params": used }));
        assert_eq!(json!(found.ok()), it["value"], "{it}");
    }
}

#[test]
fn comparison_without_an_order_names_its_cause() {
    let context = json!({ "params": rule("expressions")["params"].take() });
    for (text, cause) in [
        ("${{ 1 < '2' }}", "cannot compare int to string"),
        ("${{ params.nan > 1 }}", "cannot compare NaN"),
    ] {
        let template: Template = read(&json!(text));
        let error = template.compile().unwrap().text(&context).unwrap_err();
        assert!(error.to_string().contains(cause), "{error}");
    }
}

#[test]
fn parameters_match_the_examples() {
    for it in examples("parameters", "conversions") {
        let mut definition = step("a").define();
        // The examples have the objects as Python writes them, which format 1 stores.
        definition.format = 1;
        definition.params = vec![Param {
            is_given: false,
            name: "x".to_owned(),
            kind: read(&it["type"]),
            default: it.get("default").cloned(),
            optional: None,
            declared: it
                .get("form")
                .map(|form| read(&json!({"name": "T", "form": form}))),
            doc: String::new(),
        }];
        let bound = params::bind(&definition, [("x".to_owned(), it["given"].clone())].into());
        assert_eq!(json!(bound.ok())["x"], it["value"], "{it}");
    }
}

fn assert_end(world: &World, example: &Value) {
    let expected = match read(&example["succeeds"]) {
        true => RunState::Succeeded,
        false => RunState::Failed,
    };
    assert_eq!(world.state(), expected, "{example}");
}

#[test]
fn retries_match_the_examples() {
    let retried = rule("retries")["retried"].take();
    for it in examples("retries", "steps") {
        let mut world = World::begin(step("a").retries(read(&it["retries"])).define());
        for message in read::<Vec<String>>(&it["errors"]) {
            let failure = Failure {
                class: FailureClass::Step,
                retryable: read(&retried[&message]),
                cause: None,
                message,
            };
            world.end("a", Outcome::Failed(failure));
            if world.state() == RunState::Running {
                world.fire("a");
            }
        }
        if world.state() == RunState::Running {
            world.succeed("a");
        }
        assert_end(&world, &it);
        let record = world.step_record(&world.instance("a")).unwrap();
        assert_eq!(json!(record.attempt.0), it["attempts"], "{it}");
    }
}

#[test]
fn allowed_failures_match_the_examples() {
    for it in examples("retries", "loops") {
        let flow = each("x", numbers(read(&it["iterations"])), step("a")).at_most(1);
        let mut world = World::begin(flow.max_failures(read(&it["max_failures"])).define());
        for index in 0..read::<u32>(&it["failures"]) {
            world.fail(&format!("a:{index}"), FailureClass::Step);
        }
        while let Some(place) = world.live_names().pop() {
            world.succeed(&place);
        }
        assert_end(&world, &it);
    }
}

#[test]
fn halving_matches_the_examples() {
    for it in examples("halving", "searches") {
        let curves: Vec<Vec<Option<f64>>> = read(&it["curves"]);
        let trial = step("a").with(|step| step.search = Some(read(&it["settings"])));
        let mut definition = each("x", numbers(curves.len()), trial).at_most(1).define();
        if let NodeKind::ForEach { zip, .. } = &mut definition.nodes[0].kind {
            *zip = true;
        }
        let (mut world, mut order) = (World::begin(definition), Vec::new());
        while let Some(place) = world.live_names().pop() {
            let instance = world.instance(&place);
            let record = world.step_record(&instance).unwrap();
            let is_paused = record.training.is_some_and(|it| it.is_paused);
            let trial = instance.path.0[0] as usize;
            let done = order.iter().filter(|it| **it == trial).count();
            let Some(score) = curves[trial].get(done).filter(|_| !is_paused) else {
                world.succeed(&place);
                continue;
            };
            order.push(trial);
            let epoch = u32::try_from(done + 1).unwrap();
            let score = Score(score.unwrap_or(f64::NAN));
            let folder = SavedFolder {
                hash: format!("{epoch:064}"),
                bytes: Bytes(1),
            };
            let saves = it["settings"]["without_checkpoints"] != true;
            world.feed(Input::Saved {
                instance,
                attempt: record.attempt,
                rank: 0,
                folder: saves.then_some((epoch, folder)),
                score: Some(score),
                logged: Some(vec![(epoch.into(), score)]),
                reads: None,
            });
        }
        assert_eq!(json!(order), it["order"], "{it}");
    }
}

#[test]
fn reserved_words_and_brackets_match_the_examples() {
    let constants = rule("constants");
    for word in read::<Vec<String>>(&constants["words"]["keywords"]) {
        assert!(is_reserved(&word), "{word}");
    }
    let depth = read(&constants["expressions"]["brackets"]);
    let nested = format!("{}a.out{}", "[".repeat(depth), "]".repeat(depth));
    Expression(nested).compile().unwrap();
}
