//! Steps that call a function in a Python or R file.

use meson_core::definition::StepKind;

use crate::support::{assert_error, check_place, files, one, try_with, unmark};

const STEPS: &str = "import os, common\n\ndef fit(degree, ridge=0.1):\n    return 1\n\nasync def load():\n    pass\n";

fn compile(text: &str) -> Result<meson_dsl::Compiled, meson_dsl::Diagnostics> {
    let files = files(text)
        .with("steps.py", STEPS)
        .with("lib/steps.R", "fit <- function(a) a\n");
    try_with(&files)
}

#[test]
fn function_becomes_a_command_with_its_file() {
    let text = "x0 = command(run = \"true\", outputs = [\"n\"])\n\
                x = python(call = \"steps.py:fit\", inputs = {\"degree\": 3, \"name\": \"3\", \"of\": [x0.n, \"a\", {\"b\": None}]})\n\
                y = r(call = \"lib/steps.R:fit\", inputs = {\"a\": x0.n})\n\
                workflow(name = \"w\", flow = x0 >> x >> y)\n";
    let compiled = compile(text).unwrap_or_else(|error| panic!("{}", error.render(false, 120)));
    let bundle: Vec<_> = compiled.files.iter().map(|file| file.to_str()).collect();
    assert_eq!(bundle, [Some("lib/steps.R"), Some("steps.py")]);
    let step = |name: &str| compiled.definition.step_named(name).unwrap().1;
    let argv = |name: &str| match &step(name).kind {
        StepKind::Command(command) => {
            serde_json::from_value(serde_json::json!(command.argv())).unwrap()
        }
        other => panic!("{other:?}"),
    };
    let python: Vec<String> = argv("x");
    assert_eq!(python, ["python3", "-m", "meson.call", "steps.py:fit"]);
    assert_eq!(step("x").label, "python");
    let r: Vec<String> = argv("y");
    assert_eq!((&*r[0], &*r[4]), ("Rscript", "lib/steps.R:fit"));
    let inputs = &step("x").inputs;
    assert_eq!(inputs["degree"].0, "${{ 3 }}");
    assert_eq!(inputs["name"].0, "3");
    assert_eq!(inputs["of"].0, "${{ [x0.n, \"a\", {\"b\": null}] }}");
}

#[test]
fn mistakes_in_a_call_are_found_before_the_run() {
    for (call, code, message, help) in [
        (
            "python(call = «\"steps.py:fitt\"»)",
            "unknown-function",
            "steps.py has no function `fitt`",
            "did you mean `fit`?",
        ),
        (
            "r(call = «\"lib/steps.R:banana\"»)",
            "unknown-function",
            "lib/steps.R has no function `banana`",
            "its functions are: `fit`",
        ),
        (
            "python(call = «\"step.py:fit\"»)",
            "missing-file",
            "cannot find the file `step.py`",
            "relative to the workflow file",
        ),
        (
            "python(call = «\"steps.py\"»)",
            "value",
            "`call` must name a file and a function",
            "call = \"steps.py:fit\"",
        ),
        (
            "python(script = «\"a.py\"», call = \"steps.py:fit\")",
            "type",
            "either `script` or `call`, not both",
            "remove one of them",
        ),
        (
            "python(call = \"steps.py:fit\", args = «[3]»)",
            "type",
            "cannot use `args` with `call`",
            "inputs = {",
        ),
        (
            "python(\"steps.py\", warm = «True»)",
            "arguments",
            "only a function of Python",
            "python(call = ",
        ),
        (
            "python(call = \"steps.py:fit\", cold = True, warm = «True»)",
            "arguments",
            "it also has `cold`",
            "remove one of them",
        ),
        (
            "«python(retries = 3)»",
            "arguments",
            "python() needs `script` or `call`",
            "python(call = \"steps.py:fit\")",
        ),
        (
            "python(«scrpt» = \"a.py\")",
            "unknown-argument",
            "python() has no argument `scrpt`",
            "did you mean `script`?",
        ),
    ] {
        let (text, offset, length) = unmark(&one(call));
        let found = compile(&text).map(|_| panic!("compiles: {call}"));
        let found = &found.unwrap_err().list[0];
        assert_error(found, code, message, help);
        check_place(found, &text, offset, length);
    }
}
