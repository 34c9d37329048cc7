//! The forms of `for_each`, and names that are also words of the expression language.

use meson_core::definition::{Definition, Items, NodeKind};
use serde_json::json;

use crate::support::{assert_error, definition, error_at};

const FIT: &str = "split = python(script = \"a.py\", outputs = [\"regions\", \"depths\"])\n\
                   def fit(region, depth = 1):\n    \
                   return python(script = \"a.py\", args = [region, depth], outputs = [\"rmse\"])\n";

fn with(flow: &str) -> Definition {
    definition(&format!("{FIT}workflow(name = \"w\", flow = {flow})\n"))
}

/// The same loop with a step that has the loop variables in its text.
fn plain(over: &str, depth: &str) -> Definition {
    definition(&format!(
        "split = python(script = \"a.py\", outputs = [\"regions\", \"depths\"])\n\
         fit = python(script = \"a.py\", args = [\"${{{{ region }}}}\", {depth}], outputs = [\"rmse\"])\n\
         workflow(name = \"w\", flow = for_each(over = {over}, do = fit))\n"
    ))
}

#[test]
fn functions_get_loop_variables_as_arguments() {
    let one = plain("{\"region\": split.regions}", "1");
    assert_eq!(with("for_each(split.regions, fit)"), one);
    assert_eq!(
        with("for_each(split.regions, lambda region: fit(region))"),
        one
    );
    assert_eq!(with("for_each({\"region\": split.regions}, fit)"), one);
    let two = "{\"region\": [\"eu\", \"us\"], \"depth\": [2, 4]}";
    assert_eq!(
        with(&format!("for_each({two}, fit)")),
        plain(two, "\"${{ depth }}\"")
    );
    // Parts of a value.
    let text = with("for_each([{\"name\": \"eu\"}], lambda it: fit(it.name, \"--\" + it.name))");
    let json = serde_json::to_string(&text).unwrap();
    assert!(
        json.contains("${{ it.name }}") && json.contains("--${{ it.name }}"),
        "{json}"
    );
}

#[test]
fn zip_pairs_the_values_of_lists() {
    let zipped = with("for_each(zip(region = [\"eu\", \"us\"], depth = range(2)), fit)");
    let NodeKind::ForEach { over, zip, .. } = &zipped.node(zipped.root).kind else {
        panic!("{zipped:?}");
    };
    assert!(*zip);
    assert_eq!(
        over[1],
        ("depth".to_owned(), Items::Literal(vec![json!(0), json!(1)]))
    );
    let drawn = meson_dsl::draw(&zipped, &meson_dsl::DrawOptions::default());
    let loops = "for each region in [\"eu\", \"us\"] with depth in [0, 1]";
    assert!(drawn.contains(loops), "{drawn}");
    let computed = with("for_each(zip(region = split.regions, depth = split.depths), fit)");
    assert!(
        serde_json::to_string(&computed)
            .unwrap()
            .contains("\"zip\":true")
    );
    // Without names, it is the function of Starlark.
    let pairs = with("for_each([a + b for a, b in zip([\"x\"], [\"y\"])], fit)");
    assert!(serde_json::to_string(&pairs).unwrap().contains("[\"xy\"]"));
}

#[test]
fn wrong_loops_are_underlined() {
    for (flow, code, message, help) in [
        (
            "for_each(«split.regions», split)",
            "type",
            "must name its loop variables",
            "lambda region",
        ),
        (
            "for_each(«[1]», lambda a, b: fit(a, b))",
            "arguments",
            "takes 2: a, b",
            "zip(",
        ),
        (
            "for_each({\"regoin\": [1]}, «fit»)",
            "arguments",
            "no argument for the loop variable `regoin`",
            "did you mean `region`?",
        ),
        (
            "for_each({\"depth\": [1]}, «fit»)",
            "arguments",
            "needs `region`, which is not a loop variable",
            "give the argument a default",
        ),
        (
            "for_each([1], «lambda region: None»)",
            "type",
            "returns nothing",
            "return",
        ),
        (
            "for_each([1], «lambda region: 3»)",
            "type",
            "the number 3",
            "",
        ),
        (
            "for_each(«3», lambda region: fit(region))",
            "type",
            "must be a list or an output",
            "step.output",
        ),
        (
            "for_each(zip(region = [1, 2], depth = «[1]»), fit)",
            "lengths",
            "`region` has 2 values and `depth` has 1",
            "all combinations",
        ),
        (
            "for_each(zip(region = [1, 2], depth = «3»), fit)",
            "type",
            "must be a list or an output",
            "",
        ),
        (
            "for_each(zip(«[1]», depth = [1]), fit)",
            "arguments",
            "have no name",
            "zip(region =",
        ),
        (
            "for_each(zip(«params» = [1]), fit)",
            "name",
            "`params` is not a valid name",
            "params_",
        ),
    ] {
        let found = error_at(&format!("{FIT}workflow(name = \"w\", flow = {flow})\n"));
        assert_error(&found, code, message, help);
    }
}

#[test]
fn names_of_functions_and_types_are_valid() {
    for name in [
        "double", "round", "string", "size", "type", "map", "int", "list",
    ] {
        let text = format!(
            "{name} = python(script = \"a.py\", outputs = [\"rmse\"])\n\
             b = command(run = \"echo ${{{{ double({name}.rmse) > 0.5 && type({name}.rmse) == bool }}}}\", env = {{\"X\": {name}.rmse}})\n\
             workflow(name = \"w\", flow = repeat(do = b, until = \"round > 1 && {name}.rmse > 1\"))\n"
        );
        let definition = definition(&text);
        assert_eq!(definition.step_named(name).unwrap().1.outputs, ["rmse"]);
    }
    for name in ["params", "run", "steps", "loop", "package"] {
        let found = error_at(&format!(
            "{name} = «noop()»\nworkflow(name = \"w\", flow = {name})\n"
        ));
        assert_error(
            &found,
            "name",
            "expressions reserve that word",
            "another name",
        );
    }
}

#[test]
fn steps_of_functions_are_named_after_them() {
    let names = |flow: &str| -> Vec<String> {
        let definition = with(flow);
        definition
            .steps()
            .map(|(_, step)| step.name.clone())
            .collect()
    };
    assert_eq!(names("fit(\"eu\")"), ["fit"]);
    assert_eq!(names("[f(\"eu\") for f in [fit]]"), ["fit"]);
    let found = error_at(
        "def fit(x):\n    return «noop()»\nworkflow(name = \"w\", flow = [fit(1), fit(2)])\n",
    );
    assert_error(
        &found,
        "duplicate",
        "two steps of the flow are named `fit`",
        "name =",
    );
}

#[test]
fn unknown_values_cannot_be_compared_in_the_file() {
    for (condition, name) in [
        ("region == \"eu\"", "region"),
        ("region in [\"eu\", \"us\"]", "region"),
        ("split.depths == [1]", "STEP.depths"),
        ("month != 3", "params.month"),
    ] {
        let found = error_at(&format!(
            "split = python(script = \"a.py\", outputs = [\"depths\"])\nmonth = param(default = 3)\n\
             def fit(region):\n    if «{condition}»:\n        return noop()\n    return python(script = \"a.py\")\n\
             workflow(name = \"w\", params = [month], flow = split >> for_each([\"eu\"], fit))\n"
        ));
        let message = format!("cannot compare `{name}` here");
        assert_error(
            &found,
            "unknown-value",
            &message,
            &format!("when(\"{name} == "),
        );
    }
    // An optional argument that was given is not `None`.
    let given = with("split >> for_each(split.regions, lambda r: fit(r) if r != None else noop())");
    assert!(given.step_named("fit").is_some());
}
