//! Tests of the checks of a definition.

use meson_core::definition::{Definition, NodeKind, StepKind};
use meson_core::expression::{Expression, Template};
use meson_core::ids::NodeId;
use meson_core::resources::MilliCpus;
use meson_core::run::Plan;
use meson_core::units::Bytes;
use meson_core::validate::validate;

use crate::flow::{Flow, all, computed, each, noop, numbers, repeat, seq, step, when};

/// Makes a definition invalid.
type Change = fn(&mut Definition);

fn problems(definition: &Definition) -> Vec<(String, String)> {
    match validate(definition) {
        Ok(()) => Vec::new(),
        Err(found) => found
            .into_iter()
            .map(|p| (p.code.clone(), p.to_string()))
            .collect(),
    }
}

#[track_caller]
fn refused(flow: Flow, code: &str, words: &str) {
    let found = problems(&flow.define());
    assert!(
        found
            .iter()
            .any(|(c, text)| c == code && text.contains(words)),
        "wanted {code}: {words}\ngot {found:#?}"
    );
}

#[test]
fn references_to_finished_steps_are_valid() {
    let flow = seq([
        step("a"),
        all([
            seq([
                step("b").shell("${{ a.out }}"),
                step("c").shell("${{ b.out + a.out }}"),
            ]),
            step("d"),
        ]),
        each(
            "x",
            computed("a.out"),
            seq([step("e").shell("${{ x }}"), step("f").shell("${{ e.out }}")]),
        ),
        when(
            "c.out > 1",
            step("g").shell("${{ d.out }}"),
            Some(step("h").shell("${{ steps['a'].out }}")),
        ),
        repeat(
            seq([
                step("i"),
                step("j").shell("${{ i.out }} ${{ run.id }} ${{ round }}"),
            ]),
            "j.out == params.cohort",
            3,
        ),
        step("k").shell("${{ g.out }} ${{ e.out }} ${{ j.out }}"),
    ]);
    assert_eq!(problems(&flow.define()), []);
}

#[test]
fn regions_are_unique_and_exclude_a_pool() {
    let with = |regions: &[&str], pool: &str| {
        let mut definition = step("a").define();
        if let NodeKind::Step(step) = &mut definition.nodes[0].kind {
            step.regions = regions.iter().map(ToString::to_string).collect();
            step.pool = pool.to_owned();
        }
        let found = problems(&definition);
        found.into_iter().map(|(code, _)| code).collect::<Vec<_>>()
    };
    assert!(with(&["eu", "us"], "").is_empty());
    assert!(with(&["eu"], "gpu").is_empty());
    assert_eq!(with(&["eu", ""], ""), ["bad_name"]);
    assert_eq!(with(&["eu", "us", "eu"], ""), ["duplicate_name"]);
    assert_eq!(with(&["eu", "us"], "gpu"), ["contradiction"]);
    let names: Vec<String> = (0..17).map(|n| format!("r{n}")).collect();
    let names: Vec<&str> = names.iter().map(String::as_str).collect();
    assert_eq!(with(&names, ""), ["too_many"]);
}

#[test]
fn secrets_need_valid_names_and_a_process() {
    let with = |flow: Flow, secrets: &[(&str, &str)]| {
        let mut definition = flow.define();
        if let NodeKind::Step(step) = &mut definition.nodes[0].kind {
            let secrets = secrets.iter();
            step.secrets = secrets
                .map(|(variable, name)| ((*variable).to_owned(), (*name).to_owned()))
                .collect();
            step.env = [("MODE".to_owned(), Template("fast".to_owned()))].into();
        }
        let found = problems(&definition);
        found.into_iter().map(|(code, _)| code).collect::<Vec<_>>()
    };
    let secret = [("PASSWORD", "db-password")];
    assert!(with(step("a"), &secret).is_empty());
    assert_eq!(with(noop("a"), &secret), ["contradiction"]);
    assert_eq!(with(step("a"), &[("A=B", "db")]), ["bad_name"]);
    assert_eq!(with(step("a"), &[("PASSWORD", "a/b")]), ["bad_name"]);
    assert_eq!(with(step("a"), &[("MODE", "db")]), ["duplicate_name"]);
    let names: Vec<String> = (0..33).map(|n| format!("s{n}")).collect();
    let many: Vec<(&str, &str)> = names.iter().map(|name| (&**name, "db")).collect();
    assert_eq!(with(step("a"), &many), ["too_many"]);
}

#[test]
fn limits_need_valid_names_and_slots() {
    let with = |limit: &str, slots: u32| {
        step("a").with(|step| {
            step.limits.insert(limit.to_owned(), slots);
        })
    };
    assert_eq!(problems(&with("warehouse", 2).define()), []);
    refused(with("a/b", 1), "bad_name", "invalid limit name");
    refused(with("warehouse", 0), "bad_number", "use 1 to 1000");
    let noop = noop("a").with(|step| {
        step.limits.insert("warehouse".to_owned(), 1);
    });
    refused(noop, "contradiction", "a noop step runs nothing");
    let outer = |inner: Definition| {
        with("a", 1).with(move |step| {
            step.outputs.clear();
            step.kind = StepKind::Workflow {
                definition: Box::new(inner),
                bundle: None,
                params: Default::default(),
            };
        })
    };
    assert_eq!(problems(&outer(step("b").define()).define()), []);
    let inner = with("b", 1).define();
    refused(
        outer(inner),
        "contradiction",
        "steps of its workflow have limits",
    );
    let mut definition = step("a").define();
    definition.automation.max_runs = Some(0);
    assert_eq!(problems(&definition)[0].0, "bad_number");
}

#[test]
fn references_to_unfinished_steps_are_rejected() {
    for (flow, words) in [
        (
            seq([step("a").shell("${{ b.out }}"), step("b")]),
            "step a, run: step b has no outputs yet: it comes later",
        ),
        (
            all([step("a").shell("${{ b.out }}"), step("b")]),
            "it is in another parallel branch",
        ),
        (
            when(
                "params.flag",
                step("a"),
                Some(step("b").shell("${{ a.out }}")),
            ),
            "on the other branch of a `when`",
        ),
        (step("a").shell("${{ a.out }}"), "it is the step itself"),
        (
            when("a.out", step("a"), None),
            "inside the node that this expression controls",
        ),
        (
            each("x", computed("a.out"), step("a")),
            "inside the node that this expression controls",
        ),
    ] {
        refused(flow, "not_done_yet", words);
    }
}

#[test]
fn unknown_references_are_rejected_with_a_suggestion() {
    refused(
        seq([step("wrangle"), step("b").shell("${{ wrangel.out }}")]),
        "unknown_reference",
        "did you mean \"wrangle\"?",
    );
    refused(
        seq([step("a"), step("b").shell("${{ a.otu }}")]),
        "unknown_output",
        "did you mean \"out\"?",
    );
    refused(
        step("a").shell("${{ params.chort }}"),
        "unknown_reference",
        "did you mean \"cohort\"?",
    );
    refused(
        step("a").shell("${{ cohort }}"),
        "unknown_reference",
        "use params.cohort",
    );
    refused(
        step("a").shell("${{ round }}"),
        "unknown_reference",
        "\"round\"",
    );
    refused(
        step("a").shell("${{ run.name }}"),
        "unknown_reference",
        "use one of run.id, run.workflow, run.scheduled_at, run.day",
    );
    refused(
        seq([
            each("x", numbers(1), step("a")),
            step("b").shell("${{ x }}"),
        ]),
        "unknown_reference",
        "\"x\"",
    );
    refused(
        step("a").with(|s| s.require = Some(Expression("atributes.x".to_owned()))),
        "unknown_reference",
        "a condition for agents",
    );
    refused(
        step("a").shell("${{ 1 + }}"),
        "bad_expression",
        "cannot parse",
    );
    refused(repeat(step("a"), "a.out >", 1), "bad_expression", "until");
}

#[test]
fn names_are_checked() {
    refused(seq([step("a"), step("a")]), "duplicate_name", "two steps");
    refused(step("9a"), "bad_name", "invalid step name");
    refused(
        step("params"),
        "reserved_name",
        "word of the expression language",
    );
    refused(
        each("x", numbers(1), step("x")),
        "duplicate_name",
        "loop variable and a step",
    );
    refused(
        each("x", numbers(1), each("x", numbers(1), step("a"))),
        "duplicate_name",
        "variable of two nested loops",
    );
    refused(
        each("x-y", numbers(1), step("a")),
        "bad_name",
        "subtraction",
    );
    refused(
        step("a").with(|s| s.outputs.push("out".to_owned())),
        "duplicate_name",
        "two outputs",
    );
}

#[test]
fn numbers_and_sizes_are_checked() {
    refused(
        repeat(step("a"), "true", 0),
        "bad_number",
        "max_rounds is 0",
    );
    refused(
        repeat(step("a"), "true", 10_001),
        "bad_number",
        "max_rounds",
    );
    refused(
        each("x", numbers(1), step("a")).max_failures(1.5),
        "bad_number",
        "max_failures is 1.5",
    );
    refused(
        each("x", numbers(1), step("a")).max_failures(f64::NAN),
        "bad_number",
        "max_failures",
    );
    refused(
        each("x", numbers(1), step("a")).at_most(0),
        "bad_number",
        "nothing would run",
    );
    refused(
        Flow::ForEach {
            over: Vec::new(),
            max_parallel: None,
            max_failures: 0.0,
            body: Box::new(step("a")),
        },
        "empty",
        "no loop variable",
    );
    refused(
        step("a").with(|s| s.resources.cpus = MilliCpus(0)),
        "impossible_resources",
        "requests no processors",
    );
    refused(
        step("a").with(|s| s.resources.mem = Bytes(1 << 51)),
        "impossible_resources",
        "is more than the limit",
    );
    refused(
        step("a").with(|s| s.resources.ports = 129),
        "impossible_resources",
        "129 ports are more than the limit of 128",
    );
    refused(
        noop("a").with(|s| s.outputs.push("out".to_owned())),
        "impossible_output",
        "a noop step",
    );
    refused(step("a").shell(" "), "empty", "the command is empty");
    let huge = step("a").with(|s| s.title = "x".repeat(5 << 20));
    refused(huge, "too_large", "more than the limit");
    let mut definition = step("a").define();
    definition.params[0].default = Some("yes".into());
    assert_eq!(problems(&definition)[0].0, "wrong_type");
}

#[test]
fn gang_size_and_step_kind_are_checked() {
    let gang = |tasks| step("a").with(move |step| step.gang.tasks = tasks);
    assert_eq!(problems(&gang(256).define()), []);
    for tasks in [0, 257, u32::MAX] {
        refused(
            gang(tasks),
            "bad_number",
            &format!("a gang of {tasks} tasks"),
        );
    }
    refused(
        gang(2).with(|step| step.kind = StepKind::Noop),
        "contradiction",
        "a noop step",
    );
}

#[test]
fn nodes_that_are_not_a_tree_are_rejected() {
    let good = seq([step("a"), step("b")]).define();
    let broken: [(&str, Change); 7] = [
        ("does not exist", |d| d.root = NodeId(9)),
        ("has a parent", |d| d.root = NodeId(1)),
        ("comes before its parent", |d| {
            d.nodes[0].kind = NodeKind::Sequence(vec![NodeId(0)])
        }),
        ("listed twice", |d| {
            d.nodes[0].kind = NodeKind::Sequence(vec![NodeId(1), NodeId(1)])
        }),
        ("has no parent", |d| {
            d.nodes[0].kind = NodeKind::Sequence(vec![NodeId(1)])
        }),
        ("has another parent", |d| d.nodes[1].parent = None),
        ("does not exist", |d| {
            d.nodes[0].kind = NodeKind::Sequence(vec![NodeId(1), NodeId(7)])
        }),
    ];
    for (words, change) in broken {
        let mut definition = good.clone();
        change(&mut definition);
        let found = problems(&definition);
        assert!(
            found.len() == 1 && found[0].1.contains(words),
            "{words}: {found:?}"
        );
    }
    let deep = (0..70).fold(step("a"), |flow, _| seq([flow]));
    refused(deep, "no_tree", "deeper than 64");
    let loops = (0..9).fold(step("a"), |flow, n| {
        each(&format!("x{n}"), numbers(1), flow)
    });
    refused(loops, "no_tree", "loops are nested deeper than 8");
    refused(
        seq((0..10_001).map(|n| noop(&format!("s{n}")))),
        "no_tree",
        "limit of 10000",
    );
}

#[test]
fn nested_workflow_is_checked_with_its_parameters() {
    let mut inner = step("a").define();
    inner.params[0].default = None;
    let nested = |params: &[&str]| {
        let params = params
            .iter()
            .map(|name| ((*name).to_owned(), Template("1".to_owned())))
            .collect();
        let inner = inner.clone();
        step("sub").with(move |s| {
            s.outputs.clear();
            s.kind = StepKind::Workflow {
                definition: Box::new(inner),
                bundle: None,
                params,
            };
        })
    };
    assert_eq!(problems(&nested(&["flag"]).define()), []);
    refused(nested(&[]), "missing_param", "needs the parameter \"flag\"");
    refused(
        nested(&["flag", "flog"]),
        "unknown_param",
        "did you mean \"flag\"?",
    );
}

#[test]
fn accepted_definition_runs_after_rules_changed() {
    let definition = std::sync::Arc::new(step("a").retries(1_000_000).define());
    assert!(Plan::new(std::sync::Arc::clone(&definition)).is_err());
    assert!(Plan::accepted(definition).is_ok());
}
