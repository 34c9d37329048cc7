//! Tests of the edges and steps that a coordinator adds to a definition.

use meson_core::complete::{complete, complete_callee};
use meson_core::definition::{
    Batching, Command, Definition, Dynamic, NodeKind, PYTHON_ENVIRONMENT, Step, StepKind,
};
use meson_core::expression::Template;
use meson_core::ids::NodeId;
use meson_core::validate::validate;
use serde_json::json;

use crate::flow::{Flow, all, computed, each, graph, seq, step};

fn using(name: &str, sources: &str) -> Flow {
    let input = |it: char| (it.to_string(), Template(format!("${{{{ {it}.out }}}}")));
    step(name).with(|step| step.inputs = sources.chars().map(input).collect())
}

fn with_packages(name: &str, file: &str) -> Flow {
    let packages = json!({"format": "requirements", "file": file, "digest": "00"});
    step(name).with(|step| step.packages = serde_json::from_value(packages).unwrap())
}

/// Also checks that the result is valid, and that a second call keeps it.
fn completed(flow: Flow) -> Definition {
    let mut definition = flow.define();
    complete(&mut definition);
    validate(&definition).unwrap();
    let mut again = definition.clone();
    complete(&mut again);
    assert_eq!(again, definition);
    definition
}

fn named<'d>(definition: &'d Definition, name: &str) -> &'d Step {
    definition.step_named(name).unwrap().1
}

#[test]
fn branches_wait_for_the_steps_that_they_use() {
    let diamond = all([
        step("a"),
        using("b", "a"),
        using("c", "a"),
        using("d", "bc"),
    ]);
    let expected = seq([
        step("a"),
        all([using("b", "a"), using("c", "a")]),
        using("d", "bc"),
    ]);
    assert_eq!(completed(diamond), expected.define());

    let crossed = all([step("a"), step("b"), using("c", "ab"), using("d", "b")]);
    let expected = graph([
        (step("a"), &[]),
        (step("b"), &[]),
        (using("c", "ab"), &[0, 1]),
        (using("d", "b"), &[1]),
    ]);
    assert_eq!(completed(crossed), expected.define());
}

#[test]
fn loop_waits_as_a_whole_and_gets_edges_inside() {
    let around = |body| each("x", computed("a.out"), body);
    let flow = all([step("a"), around(all([step("b"), using("c", "b")]))]);
    let expected = seq([step("a"), around(seq([step("b"), using("c", "b")]))]);
    assert_eq!(completed(flow), expected.define());
}

#[test]
fn invalid_definitions_are_left_for_validation() {
    let mut broken = seq([with_packages("a", "r.txt")]).define();
    broken.nodes[0].kind = NodeKind::Sequence(vec![NodeId(0), NodeId(7)]);
    for mut definition in [broken, all([using("a", "b"), using("b", "a")]).define()] {
        let before = definition.clone();
        complete(&mut definition);
        assert_eq!(definition, before);
        assert!(validate(&definition).is_err());
    }
}

#[test]
fn each_file_is_installed_once_in_each_place() {
    let definition = completed(seq([
        with_packages("python_environment", "r.txt"),
        with_packages("b", "r.txt"),
        with_packages("c", "r.txt").with(|it| it.pool = "gpu".to_owned()),
    ]));
    let installer = |name| {
        named(&definition, name).inputs[PYTHON_ENVIRONMENT]
            .0
            .as_str()
    };
    assert_eq!(
        installer("python_environment"),
        "${{ python_environment_2.environment }}"
    );
    assert_eq!(installer("b"), installer("python_environment"));
    assert_eq!(installer("c"), "${{ python_environment_3.environment }}");
    assert_eq!(named(&definition, "python_environment_3").pool, "gpu");
    assert_eq!(definition.steps().count(), 7);
}

#[test]
fn callee_gets_only_the_packages_of_its_run() {
    let wanted = json!([{"packages": {"format": "requirements", "file": "r.txt"}}]);
    let dynamic = Dynamic {
        installations: serde_json::from_value(wanted).unwrap(),
        ..Dynamic::default()
    };
    let around = completed(all(
        [step("workflow").with(|it| it.dynamic = Some(dynamic))],
    ));
    let mut callee = with_packages("a", "r.txt").define();
    complete_callee(&mut callee, &around).unwrap();
    assert_eq!(
        named(&callee, "a").inputs[PYTHON_ENVIRONMENT].0,
        "${{ python_environment.environment }}"
    );
    let error =
        complete_callee(&mut with_packages("a", "other.txt").define(), &around).unwrap_err();
    assert!(error.starts_with("its packages were unknown"), "{error}");
}

#[test]
fn concat_reads_pages_in_the_image_of_its_source() {
    let score = step("s").with(|it| {
        it.kind = StepKind::Command(Command::Argv(vec![Template::literal("score")]));
        (it.image, it.pool) = (Some(Template::literal("alpine")), "gpu".to_owned());
    });
    let concat = step("concat").with(|it| {
        it.kind = StepKind::Command(Command::Batches(Batching::Join));
        it.inputs = [("results".to_owned(), Template("${{ s.out }}".to_owned()))].into();
        it.outputs = vec!["next".to_owned()];
    });
    let definition = completed(seq([each("x", computed("params.items"), score), concat]));
    let (node, concat) = definition.step_named("concat").unwrap();
    assert_eq!(
        (&concat.image, &*concat.pool),
        (&Some(Template::literal("alpine")), "gpu")
    );
    let around = definition.node(definition.node(node).parent.unwrap());
    assert!(matches!(around.kind, NodeKind::Repeat { .. }));
}
