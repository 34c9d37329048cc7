//! `batches` and `concat`.

use meson_core::definition::{Definition, NodeKind};
use meson_core::validate::validate;

use crate::support::{assert_error, definition, error_at};

const STEPS: &str = "export = python(script = \"a.py\", outputs = [\"rows\", \"size\"])\n\
                     def score(batch):\n    \
                     return python(script = \"a.py\", args = [batch], outputs = [\"rows\"], pool = \"gpu\")\n";

fn source(flow: &str) -> String {
    format!("{STEPS}workflow(name = \"w\", flow = {flow})\n")
}

fn with(flow: &str) -> Definition {
    let definition = definition(&source(flow));
    validate(&definition).expect("it is valid");
    definition
}

#[test]
fn list_in_the_file_needs_no_step() {
    let divided = with("for_each(batches(range(5), 2), score)");
    assert_eq!(divided, with("for_each([[0, 1], [2, 3], [4]], score)"));
}

#[test]
fn both_steps_run_in_the_place_of_the_loop() {
    let found = with("concat(for_each(batches(export.rows, export.size), score).rows)");
    let pools = found.steps().map(|(_, it)| (&*it.name, &*it.pool));
    let expected = [
        ("export", ""),
        ("batches", "gpu"),
        ("score", "gpu"),
        ("concat", "gpu"),
    ];
    assert_eq!(pools.collect::<Vec<_>>(), expected);
    let around = found.node(found.step_named("concat").unwrap().0).parent;
    assert!(matches!(
        found.node(around.unwrap()).kind,
        NodeKind::Repeat { .. }
    ));

    let own = with("for_each(batches(export.rows, 9, pool = \"disk\", name = \"cut\"), score)");
    assert_eq!(own.step_named("cut").unwrap().1.pool, "disk");
}

#[test]
fn wrong_arguments_are_underlined() {
    for (call, message, help) in [
        ("batches(export.rows, «0»)", "1 or more", "size = 1000"),
        ("batches(«\"a.csv\"», 5)", "cannot divide", "external"),
        (
            "batches(export.rows, 5, format = «\"xml\"»)",
            "csv",
            "format",
        ),
        (
            "concat(export.rows, header_lines = «True»)",
            "0 or more",
            "header_lines = 0",
        ),
        (
            "batches(export.rows, 5, header = «0»)",
            "no argument",
            "header_lines",
        ),
        ("batches(export.rows, 5, quotes = «1»)", "doubled", "Spark"),
        ("concat(«export»)", "cannot join", "output"),
        (
            "concat(export.rows, cache = «True»)",
            "no argument",
            "resources",
        ),
    ] {
        let found = error_at(&source(call));
        assert_error(&found, "type", message, help);
    }
}
