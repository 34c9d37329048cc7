//! Tests that only typed fields decide what a step does, and that format 1 keeps its meaning.

use std::collections::BTreeMap;

use meson_core::definition::{Callee, Definition, FORMAT, FORMAT_1, Program, Step};
use meson_core::expression::Template;
use meson_core::ids::Attempt;
use meson_core::run::takeover::takes_over;
use meson_core::run::view::{self, StepView};
use meson_core::run::{LaunchSpec, result_key};
use proptest::prelude::*;
use serde_json::{Value, json};

use crate::flow::Flow;
use crate::world::{World, at};

const LABELS: &str =
    "script|external|hive|return|choice|round|store|dynamic|batches|concat|meson-check|[a-z]{0,8}";
const NAMES: &str = "MESON_(READ_ONLY_INPUTS|ONE_LOG|WARM|COLD|UNOBSERVED|RESUMES|DYNAMIC_FUNCTION|IN_IMAGE|USED_AGAIN|\
                     SHELL_WORDS|OPTIONAL_WORDS|CATALOG|CATALOG_FILES|SCHEDULED_AT|FOR_GRAPH|THREADS)";

/// Returns steps as release 0.6 writes them, each with its typed fields.
fn examples() -> Vec<(Value, Value)> {
    let argv = |words: &[&str]| json!({"command": {"argv": words}});
    let external = r#"printf 'data={"$external":%s,"download":false}\n' "$(cat "$MESON_INPUT_URL")" >> "$MESON_OUTPUT""#;
    let folder = r#"{"checkpoint": "r\u00e9sum\u00e9", "keep": ["."], "data": {"z": "linked_data_0", "a": "linked_data_1"}}"#;
    let source = "os.environ['MESON_ARTIFACT_ENVIRONMENT']";
    let files = json!({"fit.py": "1", "$RATE": "2", "tools (installed)": "3", "(version)": "4", "(parameters )": "", "(ignores a b)": ""});
    let typed_cache = json!({
        "files": {"fit.py": "1"}, "variables": {"RATE": "2"}, "packages": {"tools": "3"},
        "version": "4", "parameters": [], "ignored": ["a", "b"],
    });
    vec![
        (
            json!({"kind": {"command": {"shell": "true"}}, "env": {"MESON_ONE_LOG": "1"}}),
            json!({"kind": {"command": {"shell": "true"}}, "options": {"one_log": true}}),
        ),
        (
            json!({"kind": argv(&["ls", "", "$A"])}),
            json!({"kind": argv(&["ls", "", "$A"])}),
        ),
        (
            json!({
                "kind": argv(&["python3", "-m", "meson.call", "a.py:fit", r#"{"positional": 2, "module": "b", "value": false}"#]),
                "env": {"MESON_WARM": "1", "MESON_USED_AGAIN": "[]", "RATE": "1"},
                "cache": {"files": files},
            }),
            json!({
                "kind": {"command": {"function": {"target": "a.py:fit", "options": [{"positional": 2}, {"module": "b"}, {"value": false}]}}},
                "env": {"RATE": "1"}, "options": {"warm": true}, "used_again": "[]", "cache": typed_cache,
            }),
        ),
        (
            json!({
                "kind": argv(&["sh", "-c", "echo ${{ params.cohort }}", ""]), "flavour": "script", "cache": {"files": {"a": "1"}},
                "env": {"MESON_SHELL_WORDS": "2", "MESON_OPTIONAL_WORDS": "3", "MESON_RESUMES": "1", "MESON_WORKDIR": folder, "MESON_IN_IMAGE": "alpine"},
            }),
            json!({
                "kind": {"command": {"script": {"argv": ["sh", "-c", "echo ${{ params.cohort }}", ""], "shell_words": [2], "optional_words": [3]}}},
                "flavour": "script", "cache": {"files": {"a": "1"}}, "options": {"resumes": true}, "image": "alpine",
                "workdir": {"checkpoint": "résumé", "keep": ["."], "data": {"a": "linked_data_1", "z": "linked_data_0"}},
            }),
        ),
        (
            json!({"kind": argv(&["sh", "-c", external])}),
            json!({"kind": {"command": {"external": {"download": false}}}}),
        ),
        (
            json!({"kind": argv(&["sh", "-c", "spark-sql", "hive", "", "-e", "select 1"]), "flavour": "hive"}),
            json!({"kind": {"command": {"hive": ["sh", "-c", "spark-sql", "hive", "", "-e", "select 1"]}}, "flavour": "hive"}),
        ),
        (
            json!({"kind": argv(&["python3", "-m", "meson.batching", "divide"])}),
            json!({"kind": {"command": {"batches": "divide"}}}),
        ),
        (
            json!({"kind": argv(&["python3", "-m", "meson.returned"]), "flavour": "return"}),
            json!({"kind": {"command": {"passing": "return"}}, "flavour": "return"}),
        ),
        (
            json!({"kind": argv(&["python3", "-I", "-c", source, "lock", "uv.lock", "{}"])}),
            json!({"kind": {"command": {"install": {"format": "lock", "file": "uv.lock", "indexes": "{}", "source": source}}}}),
        ),
    ]
}

fn step_of(mut fields: Value) -> Step {
    fields["name"] = json!("a");
    serde_json::from_value(fields).unwrap()
}

/// Returns a definition whose step has these fields, without any conversion.
fn json_of(fields: &Value, format: u16) -> Value {
    let mut step = step_of(fields.clone());
    // Release 0.6 always writes them.
    step.retries = Some(2);
    let mut definition = json!(Flow::Step(Box::new(step)).define());
    definition["format"] = json!(format);
    definition
}

fn read(definition: Value) -> Definition {
    serde_json::from_value(definition).unwrap()
}

#[test]
fn format_1_gets_types_and_keeps_its_form() {
    for (old, typed) in examples() {
        let mut definition = read(json_of(&old, FORMAT_1));
        assert!(definition.fits_format_1(), "{old}");
        assert_eq!(json!(definition), json_of(&old, FORMAT_1));
        definition.set_format(FORMAT);
        assert_eq!(json!(definition), json_of(&typed, FORMAT));
    }
}

#[test]
fn folder_that_a_user_has_written_stays_a_variable() {
    let old = json!({"kind": {"command": {"shell": "true"}}, "env": {"MESON_WORKDIR": r#"{"keep":["out"]}"#}});
    assert_eq!(
        read(json_of(&old, FORMAT_1)).nodes,
        read(json_of(&old, FORMAT)).nodes
    );
}

#[test]
fn only_format_1_has_retries_without_stating_them() {
    for (format, expected) in [(FORMAT_1, Some(2)), (FORMAT, None)] {
        let mut json = json_of(&json!({"kind": "noop"}), format);
        let step = json["nodes"][0]["kind"]["step"].as_object_mut().unwrap();
        step.remove("retries").unwrap();
        assert_eq!(read(json).step_named("a").unwrap().1.retries, expected);
    }
}

#[test]
fn variable_with_the_name_of_a_setting_needs_format_2() {
    let step = json!({"kind": {"command": {"shell": "true"}}, "env": {"MESON_COLD": "1"}});
    assert!(!read(json_of(&step, FORMAT)).fits_format_1());
}

#[test]
fn callee_is_read_in_the_format_of_its_list() {
    for (old, typed) in examples() {
        let nodes = |fields, format| json_of(fields, format)["nodes"].take();
        let old = json!({"key": "k", "nodes": nodes(&old, FORMAT_1), "result": "a"});
        let typed = json!({"key": "k", "flow": nodes(&typed, FORMAT), "result": "a"});
        let callees =
            [&old, &typed].map(|it| serde_json::from_value::<Callee>(it.clone()).unwrap());
        assert_eq!(callees[0].nodes, callees[1].nodes);
        assert_eq!(json!(callees), json!([old, typed]));
    }
}

#[test]
fn view_from_release_0_6_gets_the_program_of_its_label() {
    let world = World::begin(
        crate::flow::step("a")
            .with(|it| it.label = "return".to_owned())
            .define(),
    );
    let mut sent = json!(view::run(&world.plan, &world.records).unwrap().steps[0]);
    let program = |sent: &Value| {
        serde_json::from_value::<StepView>(sent.clone())
            .unwrap()
            .program
    };
    assert_eq!(program(&sent), Program::Command);
    sent.as_object_mut().unwrap().remove("program");
    assert_eq!(program(&sent), Program::Return);
}

/// What the cluster does with a step.
#[derive(Debug, PartialEq)]
struct Behavior {
    is_taken_over: bool,
    /// As an executor gets it.
    launch: LaunchSpec,
    key: Vec<String>,
}

/// Submits a step. Leaves out the `added` variables, after a check that the process and the key have them.
fn behavior(step: Step, added: &BTreeMap<String, String>) -> Behavior {
    let definition = read(json!(Flow::Step(Box::new(step)).define()));
    let is_taken_over = takes_over(definition.steps().next().unwrap().1);
    let (mut world, place) = (World::begin(definition), at(0, &[]));
    let key = result_key(&world.plan, &world.records, &place)
        .unwrap()
        .map(|it| it.parts);
    let mut key = key.unwrap_or_default();
    if !key.is_empty() {
        world.feed(crate::input::looked_up(place.clone(), None));
        added
            .keys()
            .for_each(|it| assert!(key.remove(&format!("variable {it}")).is_some()));
    }
    let sent = serde_json::to_vec(&world.launch_spec(&place, Attempt(1)).unwrap()).unwrap();
    let mut launch: LaunchSpec = serde_json::from_slice(&sent).unwrap();
    for (name, value) in added {
        assert_eq!(json!(launch.env.remove(name)), json!([{ "text": value }]));
    }
    let mut key = Vec::from_iter(key.into_values());
    key.sort();
    Behavior {
        is_taken_over,
        launch,
        key,
    }
}

proptest! {
    #[test]
    fn labels_and_old_variables_change_no_behavior(
        example in prop::sample::select(examples()),
        label in LABELS,
        added in prop::collection::btree_map(NAMES, "1|2|0 1 2|alpine|\\[\\]", 0..5),
    ) {
        let plain = step_of(example.1);
        let mut other = Step { label, ..plain.clone() };
        other.env.extend(added.iter().map(|(name, it)| (name.clone(), Template(it.clone()))));
        prop_assert_eq!(behavior(other, &added), behavior(plain, &BTreeMap::new()));
    }
}
