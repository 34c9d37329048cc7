//! `requirements`, `lock` and `cache`.

#![expect(clippy::unwrap_used, reason = "a panic fails the test")]

use meson_core::definition::{Command, Definition, StepKind};
use meson_dsl::Memory;

use crate::support::{assert_error, definition, error_at, errors, files, ok, one, try_with};

/// Returns the names of the steps that install packages, with the ids of their artifacts.
fn installers(definition: &Definition) -> Vec<(String, String)> {
    let steps = definition.steps();
    steps
        .filter(|(_, step)| step.produces.iter().any(|it| it.shared))
        .map(|(_, step)| (step.name.clone(), step.produces[0].id.0.clone()))
        .collect()
}

fn compiled(files: &Memory) -> Definition {
    try_with(files).unwrap().definition
}

#[test]
fn packages_are_installed_once_before_the_flow() {
    let text = r#"
a = python(script = "a.py", requirements = "requirements.txt")
b = command(run = "black .", requirements = "requirements.txt")
c = python(script = "c.py", lock = "uv.lock")
workflow(name = "w", flow = start >> for_each(over = {"x": [1, 2]}, do = a) >> (b | c) >> end)
"#;
    let all = ok(text);
    let found = installers(&all.definition);
    let names: Vec<&str> = found.iter().map(|(name, _)| name.as_str()).collect();
    assert_eq!(names, ["python_environment", "python_environment_2"]);
    for (step, installer) in [
        ("a", "python_environment"),
        ("b", "python_environment"),
        ("c", "python_environment_2"),
    ] {
        let (_, step) = all.definition.step_named(step).unwrap();
        let expected = format!("${{{{ {installer}.environment }}}}");
        assert_eq!(step.inputs["python_environment"].0, expected);
    }
    for file in ["requirements.txt", "uv.lock"] {
        assert!(all.files.iter().any(|it| it.as_os_str() == file), "{file}");
    }
    let unused = definition(
        "a = python(script = \"a.py\", requirements = \"requirements.txt\")\nb = noop()\nworkflow(name = \"w\", flow = b)\n",
    );
    assert_eq!(unused.steps().count(), 1);
    assert!(
        found[1]
            .1
            .ends_with("-${{ python_for_packages_2.version }}")
    );
}

#[test]
fn id_changes_with_the_place() {
    let text = |arguments: &str| {
        one(&format!(
            "python(script = \"a.py\", requirements = \"requirements.txt\"{arguments})"
        ))
    };
    let with = |arguments: &str| installers(&definition(&text(arguments))).remove(0).1;
    assert_eq!(with(""), with(", retries = 5"));
    let place = ", where = \"attributes.python == '3.12'\"";
    assert_ne!(with(""), with(place));
    let there = definition(&text(place));
    let (_, installer) = there.step_named("python_environment").unwrap();
    assert!(installer.require.is_some());
}

#[test]
fn packages_are_refused_where_they_have_no_effect() {
    for (call, message) in [
        (
            "docker(image = \"i\", requirements = «\"requirements.txt\"»)",
            "the packages of its image",
        ),
        ("noop(lock = «\"uv.lock\"»)", "the step runs no process"),
        (
            "python(script = \"a.py\", requirements = \"requirements.txt\", lock = «\"uv.lock\"»)",
            "either `requirements` or `lock`",
        ),
    ] {
        assert_error(&error_at(&one(call)), "arguments", message, "");
    }
    let missing = error_at(&one(
        "python(script = \"a.py\", requirements = «\"no.txt\"»)",
    ));
    assert_error(&missing, "missing-file", "no.txt", "");
}

#[test]
fn cached_step_has_the_digests_of_its_files() {
    let text = r#"
helper = file("common.py")
a = python(script = "a.py", files = ["b.py"], cache = True, requirements = "requirements.txt")
b = command(run = "python3 c.py < data.csv", cache = True)
c = python(script = "c.py", files = ["data.csv"])
workflow(name = "w", flow = a >> b >> c)
"#;
    let names = |definition: &Definition, step: &str| {
        let (_, step) = definition.step_named(step).unwrap();
        let cache = step.cache.clone().map(|cache| cache.files);
        cache.map(|files| files.into_keys().collect::<Vec<_>>())
    };
    let first = definition(text);
    let found = names(&first, "a").unwrap();
    assert_eq!(found, ["a.py", "b.py", "common.py"]);
    assert_eq!(names(&first, "b").unwrap(), ["c.py", "data.csv"]);
    assert_eq!(names(&first, "c"), None);
    let edited = compiled(&files(text).with("a.py", "print()"));
    let cache = |definition: &Definition| definition.step_named("a").unwrap().1.cache.clone();
    assert_ne!(cache(&first), cache(&edited));
}

#[test]
fn an_artifact_needs_an_id_or_a_cached_step() {
    let produces = "produces = artifact(\"model\")";
    let cached = definition(&one(&format!(
        "python(script = \"a.py\", {produces}, cache = True)"
    )));
    assert_eq!(cached.step_named("x").unwrap().1.produces[0].id.0, "");
    let found = errors(&one(&format!("python(script = \"a.py\", {produces})")));
    assert_error(
        &found[0],
        "arguments",
        "`model` has no `id`",
        "cache = True",
    );
    let found = errors(&one("noop(cache = True)"));
    assert_error(&found[0], "invalid", "no result to reuse", "");
}

#[test]
fn the_installer_is_a_python_program() {
    let text = one("python(script = \"a.py\", requirements = \"requirements.txt\")");
    let definition = definition(&text);
    let (_, step) = definition.step_named("python_environment").unwrap();
    let StepKind::Command(Command::Install(install)) = &step.kind else {
        panic!("{:?}", step.kind)
    };
    let program = &install.source.0;
    let check = std::process::Command::new("python3")
        .args(["-c", "import ast, sys; ast.parse(sys.argv[1])", program])
        .status();
    assert!(check.unwrap().success());
}
