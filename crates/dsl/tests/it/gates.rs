//! Steps that wait, and triggers.

use meson_core::definition::StepKind;
use meson_core::expression::{Expression, Template};
use meson_core::trigger::{EndState, Trigger};

use crate::support::{definition, errors, one};

#[test]
fn waiting_steps_compile_with_conditions_and_outputs() {
    let definition = definition(
        r#"
date = param(default = "1")
data = wait_for("data-" + date, where = "signal.date == params.date", outputs = ["rows"], timeout = "6h")
ask = approval("Use ${{ data.rows }} rows?", choices = ["yes", "no"])
use = noop()
workflow(name = "w", params = [date], flow = data >> ask >> when(cond = "ask.choice == 'yes'", then = use))
"#,
    );
    let step = |name: &str| definition.step_named(name).unwrap().1.clone();
    let data = step("data");
    assert_eq!(data.timeout, Some("6h".parse().unwrap()));
    assert_eq!(
        (data.retries, &data.outputs[..]),
        (Some(0), &["rows".to_owned()][..])
    );
    let expected = StepKind::Signal {
        name: Template("data-${{ params.date }}".to_owned()),
        condition: Some(Expression("signal.date == params.date".to_owned())),
    };
    assert_eq!(data.kind, expected);
    let expected = StepKind::Approval {
        message: Template("Use ${{ data.rows }} rows?".to_owned()),
        choices: vec!["yes".to_owned(), "no".to_owned()],
    };
    assert_eq!(step("ask").kind, expected);
}

#[test]
fn triggers_are_part_of_the_definition() {
    let flow = "a = noop()\nworkflow(name = \"w\", flow = a, triggers = ";
    let all = "[after(\"x\", state = \"any\"), on_signal(\"go\"), on_artifact(\"model\")])\n";
    let expected = [
        Trigger::After {
            workflow: "x".to_owned(),
            state: EndState::Any,
        },
        Trigger::Signal("go".to_owned()),
        Trigger::Artifact("model".to_owned()),
    ];
    assert_eq!(
        definition(&format!("{flow}{all}")).automation.triggers,
        expected
    );
}

#[test]
fn mistakes_in_gates_have_clear_errors() {
    let workflow = |triggers: &str| {
        format!("a = noop()\nworkflow(name = \"w\", flow = a, triggers = {triggers})\n")
    };
    for (text, message) in [
        (
            one("wait_for(\"go\", where = \"signal.x == other.y\")"),
            "`other` is not a step",
        ),
        (
            one("wait_for(\"go\", where = \"signal.x = 1\")"),
            "use `==` to compare",
        ),
        (
            one("wait_for(\"go\", resources = {})"),
            "wait_for() has no argument `resources`",
        ),
        (one("approval()"), "approval() needs the argument `message`"),
        (workflow("[\"x\"]"), "`triggers` must be a list of triggers"),
        (
            workflow("[after(\"x\", state = \"done\")]"),
            "unknown state \"done\"",
        ),
        (
            workflow("[on_signal(\"a b\")]"),
            "\"a b\" is not a valid name",
        ),
    ] {
        let found = errors(&text);
        assert_eq!(found.len(), 1, "{found:#?}");
        assert!(found[0].message.contains(message), "{}", found[0].message);
    }
}
