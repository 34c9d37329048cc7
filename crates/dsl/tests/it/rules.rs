//! Rules that the Python package has too, with the examples in `tests/rules`.

#![expect(clippy::unwrap_used, reason = "a panic fails the test")]

use std::fmt::Write as _;

use serde_json::{Value, json};

use crate::support::definition;

fn list(value: &Value) -> impl Iterator<Item = &Value> {
    value.as_array().unwrap().iter()
}

fn parse(file: &str) -> Value {
    serde_json::from_str(file).unwrap()
}

/// Joins the letters of a string, each with a suffix. Null has no letters.
fn joined(letters: &Value, suffix: &str, separator: &str) -> String {
    let letters = letters.as_str().unwrap_or_default().chars();
    let words: Vec<String> = letters.map(|it| format!("{it}{suffix}")).collect();
    words.join(separator)
}

/// Returns the fields of the first node of a kind.
fn first<'a>(nodes: &'a Value, kind: &str) -> &'a Value {
    list(nodes).find_map(|it| it["kind"].get(kind)).unwrap()
}

#[test]
fn samples_match_the_examples() {
    let rule = parse(include_str!("../../../../tests/rules/sampling.json"));
    for it in list(&rule["searches"]) {
        let text = format!(
            "fit = command('true')\n\
             workflow(name = 'w', flow = search({}, fit, minimize = 'loss', **{}))\n",
            it["space"].as_str().unwrap(),
            it["options"]
        );
        let nodes = json!(definition(&text).nodes);
        let values: Value = list(&first(&nodes, "for_each")["over"])
            .map(|pair| (pair[0].as_str().unwrap(), pair[1]["literal"].clone()))
            .collect();
        assert_eq!(values, it["values"], "{text}");
    }
}

#[test]
fn edges_match_the_examples() {
    let rule = parse(include_str!("../../../../tests/rules/edges.json"));
    for it in list(&rule["graphs"]) {
        let mut text = String::new();
        for name in it["after"].as_object().unwrap().keys() {
            let uses = joined(&it["uses"][name], ".x", ", ");
            let cleanup = if it["cleanup"] == *name {
                "True"
            } else {
                "False"
            };
            let options = format!("outputs = ['x'], cleanup = {cleanup}");
            writeln!(text, "{name} = command(argv = ['echo', {uses}], {options})").unwrap();
        }
        let lanes: Vec<_> = list(&it["sequences"])
            .map(|it| joined(it, "", " >> "))
            .collect();
        writeln!(text, "workflow(name = 'w', flow = [{}])", lanes.join(", ")).unwrap();
        let nodes = json!(definition(&text).nodes);
        let graph = first(&nodes, "graph");
        let index = |number: &Value| usize::try_from(number.as_u64().unwrap()).unwrap();
        let names: Vec<&str> = list(&graph["children"])
            .map(|it| nodes[index(it)]["kind"]["step"]["name"].as_str().unwrap())
            .collect();
        let waits = list(&graph["after"]).map(|after| {
            let mut waits: Vec<&str> = list(after).map(|it| names[index(it)]).collect();
            waits.sort_unstable();
            waits.concat()
        });
        let after: Value = names.iter().copied().zip(waits).collect();
        assert_eq!(after, it["after"], "{text}");
    }
}
