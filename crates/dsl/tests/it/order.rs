//! The order that follows from data, and steps that the flow does not mention.

use std::fmt::Write as _;

use meson_core::definition::{Node, NodeKind};
use meson_dsl::{DrawOptions, draw};
use proptest::prelude::*;

use crate::support::{assert_error, definition, error_at};

/// Steps with these names, each with the output `x`. `uses` has the names of the steps that each one reads.
fn steps(uses: &[(&str, &str)]) -> String {
    let step = |(name, uses): &(&str, &str)| {
        let args: Vec<String> = uses
            .split_whitespace()
            .map(|it| format!("{it}.x"))
            .collect();
        let args = args.join(", ");
        format!("{name} = python(script = \"a.py\", args = [{args}], outputs = [\"x\"])\n")
    };
    uses.iter().map(step).collect()
}

/// Returns the graph of a flow, without the names of functions and outputs.
fn graph(steps: &str, flow: &str) -> String {
    let text = format!("{steps}workflow(name = \"w\", flow = {flow})\n");
    let drawn = draw(&definition(&text), &DrawOptions::default());
    let short = |line: &str| {
        line.split("  python")
            .next()
            .unwrap_or(line)
            .trim_end()
            .to_owned()
    };
    drawn
        .lines()
        .skip(1)
        .map(short)
        .collect::<Vec<_>>()
        .join("\n")
}

#[track_caller]
fn assert_same(steps: &str, flow: &str, stated: &str) {
    assert_eq!(graph(steps, flow), graph(steps, stated), "{flow}");
}

#[test]
fn last_step_is_enough_for_a_chain() {
    let chain = steps(&[("split", ""), ("fit", "split"), ("best", "fit")]);
    assert_same(&chain, "best", "split >> fit >> best");
    assert_same(&chain, "fit >> best", "split >> fit >> best");
    let diamond = steps(&[("a", ""), ("b", "a"), ("c", "a"), ("d", "b c")]);
    assert_same(&diamond, "d", "a >> (b | c) >> d");
}

#[test]
fn list_is_a_parallel_group() {
    let all = steps(&[("a", ""), ("b", ""), ("c", ""), ("d", "")]);
    assert_same(&all, "a >> [b, c] >> d", "a >> (b | c) >> d");
    assert_same(&all, "[a, b] >> [c, d]", "(a | b) >> (c | d)");
    assert_same(&all, "[a, b >> c]", "a | b >> c");
    assert_same(&all, "[a]", "a");
    assert_same(
        &all,
        "when(\"true\", [a, b], otherwise = [c, d])",
        "when(\"true\", a | b, otherwise = c | d)",
    );
}

#[test]
fn parallel_steps_wait_for_the_data_that_they_use() {
    let all = steps(&[("a", ""), ("b", "a"), ("c", ""), ("d", "b c")]);
    assert_same(&all, "[a, b]", "a >> b");
    assert_same(&all, "b | a", "a >> b");
    assert_same(&all, "[a, b, c, d]", "(a >> b | c) >> d");
    // `fit` uses data of one chain, and itself belongs to the other.
    let chains = steps(&[("read", ""), ("plot", ""), ("ask", ""), ("fit", "read")]);
    assert_eq!(
        waits(&chains, "[read >> plot, ask >> fit]"),
        "read; plot: read; ask; fit: read ask"
    );
}

/// Returns the children of the only graph of a flow, each with those that it waits for.
fn waits(steps: &str, flow: &str) -> String {
    let definition = definition(&format!("{steps}workflow(name = \"w\", flow = {flow})\n"));
    let mut graphs = definition.nodes.iter().filter_map(|node| match &node.kind {
        NodeKind::Graph(graph) => Some(graph),
        _ => None,
    });
    let (Some(graph), None) = (graphs.next(), graphs.next()) else {
        panic!("{flow}")
    };
    let name = |node| definition.step(node).map_or("box", |step| &step.name);
    let child = |(position, child): (usize, &_)| {
        let earlier: Vec<&str> = graph.waits_of(position).map(name).collect();
        let text = format!("{}: {}", name(*child), earlier.join(" "));
        text.trim_end_matches([':', ' ']).to_owned()
    };
    let children: Vec<String> = graph.children.iter().enumerate().map(child).collect();
    children.join("; ")
}

#[test]
fn graph_has_only_the_steps_that_need_it() {
    let all = steps(&[
        ("s", ""),
        ("a", "s"),
        ("b", "s"),
        ("c", "a"),
        ("d", "s a b"),
        ("e", "c d"),
        ("z", ""),
    ]);
    assert_eq!(waits(&all, "[e, z]"), "a; b; c: a; d: a b");
    let each = "for_each({\"region\": [1, 2]}, a)";
    assert_eq!(
        waits(&all, &format!("s >> [{each}, b, c, d]")),
        "box; b; c: box; d: box b"
    );
}

#[test]
fn cleanup_step_keeps_its_sequence_in_a_graph() {
    let all =
        steps(&[("rent", ""), ("train", ""), ("ask", "rent")]) + "release = noop(cleanup = True)\n";
    assert_eq!(
        waits(&all, "[rent >> train >> release, ask]"),
        "rent; train: rent; release: rent train; ask: rent"
    );
}

#[test]
fn large_groups_get_one_join_in_a_graph() {
    let text = "x = python(script = \"a.py\", outputs = [\"x\"])\n\
                y = python(script = \"a.py\", args = [x.x])\n\
                first = [noop(name = \"a%d\" % n) for n in range(400)]\n\
                then = [noop(name = \"b%d\" % n) for n in range(400)]\n\
                z = python(script = \"a.py\", args = [x.x])\n\
                workflow(name = \"w\", flow = [parallel(*first) >> (then + [y]), z])\n";
    let edges = |node: &Node| match &node.kind {
        NodeKind::Graph(graph) => graph.edges(),
        _ => 0,
    };
    assert_eq!(definition(text).nodes.iter().map(edges).sum::<usize>(), 803);
}

#[test]
fn edges_of_a_graph_are_drawn() {
    let all = steps(&[
        ("a", ""),
        ("b", ""),
        ("c", ""),
        ("d", "a c"),
        ("e", "a b"),
        ("f", "b d"),
    ]);
    let flow = "[a, b, c, for_each({\"n\": [1]}, d), e, f]";
    let text = format!("{all}workflow(name = \"w\", flow = {flow})\n");
    assert_eq!(
        draw(&definition(&text), &DrawOptions::default()),
        "w
└─ as a graph
   ●      a     python  → x
   │ ●    b     python  → x
   │ │ ●  c     python  → x
   ├─│─●  for each n in [1]  after a, c
   │ │ │  └─ d  python  → x
   ●─┤ │  e     python  → x  after a, b
     ●─┘  f     python  → x  after b, the loop with d
"
    );
}

#[test]
fn error_names_the_steps_of_a_cycle() {
    let found = error_at(
        "a = command(run = \"echo ${{ c.x }}\", outputs = [\"x\"])\n\
         b = command(run = \"true\", outputs = [\"x\"])\n\
         c = command(run = \"echo ${{ «b».x }}\", outputs = [\"x\"])\n\
         workflow(name = \"w\", flow = [a >> b, c])\n",
    );
    assert_error(
        &found,
        "order",
        "which itself waits for step `c`",
        "`c`, `b`, `a`, `c`",
    );
}

#[test]
fn stated_order_is_kept() {
    let all = steps(&[("a", ""), ("x", ""), ("b", "x")]);
    // `x` only has to run before `b`.
    assert_same(&all, "a >> b", "(a | x) >> b");
    let found = error_at(
        "a = python(script = \"a.py\", outputs = [\"x\"])\n\
         b = python(script = \"b.py\", args = [«a.x»])\n\
         workflow(name = \"w\", flow = [b >> a])\n",
    );
    assert_error(
        &found,
        "order",
        "step `b` uses an output of `a`",
        "… >> a >> b",
    );
}

#[test]
fn missing_steps_run_once_unless_they_need_the_loop() {
    let shared = steps(&[("read", ""), ("fit", "read")]);
    let each = "for_each({\"region\": [1, 2]}, fit)";
    assert_same(&shared, each, &format!("read >> {each}"));
    let own = shared.replacen("args = []", "args = [\"${{ region }}\"]", 1);
    assert_same(&own, each, "for_each({\"region\": [1, 2]}, read >> fit)");
    // The condition is evaluated after each round.
    let rounds = steps(&[("fit", ""), ("check", "fit")]);
    assert_same(
        &rounds,
        "repeat(do = fit, until = check.x)",
        "repeat(do = fit >> check, until = check.x)",
    );
}

#[test]
fn missing_steps_run_only_if_their_branch_does() {
    let all = steps(&[("check", ""), ("pack", ""), ("ship", "pack"), ("alarm", "")]);
    assert_same(
        &all,
        "when(check.x, then = ship, otherwise = alarm)",
        "check >> when(check.x, then = pack >> ship, otherwise = alarm)",
    );
    let both = all.replacen(
        "alarm = python(script = \"a.py\", args = []",
        "alarm = python(script = \"a.py\", args = [pack.x]",
        1,
    );
    assert_same(
        &both,
        "when(check.x, then = ship, otherwise = alarm)",
        "(check | pack) >> when(check.x, then = ship, otherwise = alarm)",
    );
}

#[test]
fn missing_steps_bring_their_loop() {
    let all = "split = python(script = \"a.py\", outputs = [\"regions\"])\n\
               fit = python(script = \"a.py\", args = [\"${{ region }}\"], outputs = [\"x\"])\n\
               sweep = for_each({\"region\": split.regions}, fit)\n\
               best = python(script = \"a.py\", args = [fit.x])\n\
               also = python(script = \"a.py\", args = [sweep.x])\n";
    assert_same(all, "best", "split >> sweep >> best");
    assert_same(all, "[best, also]", "split >> sweep >> (best | also)");
}

#[test]
fn references_by_name_define_the_order_too() {
    let all = "best = command(run = \"echo ${{ fit.x }}\")\n\
               fit = python(script = \"a.py\", args = [\"${{ steps.read.x }}\"], outputs = [\"x\"])\n\
               read = python(script = \"a.py\", outputs = [\"x\"])\n";
    assert_same(all, "best", "read >> fit >> best");
}

#[test]
fn steps_that_use_each_other_are_refused() {
    let found = error_at(
        "a = command(run = \"echo ${{ b.x }}\", outputs = [\"x\"])\n\
         b = command(run = \"echo ${{ «a».x }}\", outputs = [\"x\"])\n\
         workflow(name = \"w\", flow = [a, b])\n",
    );
    assert_error(
        &found,
        "order",
        "which itself waits for step `b`",
        "remove one",
    );
}

#[test]
fn wrong_parts_of_a_flow_are_underlined() {
    for (flow, message, help) in [
        ("a >> «[]»", "the list has no steps", "remove the list"),
        ("a >> «[3]»", "this is the number 3", ""),
        (
            "«[a, \"b\"]» >> a",
            "this is the string \"b\"",
            "without quotes",
        ),
        ("a >> («a, a»)", "this is a tuple", "write a list"),
        ("a >> «[a, a]»", "step `a` is used twice", "repeat("),
    ] {
        let found = error_at(&format!(
            "a = noop()\nz = noop()\nworkflow(name = \"w\", flow = {})\n",
            flow.replacen("a >>", "z >>", 1)
        ));
        assert!(
            found.message.contains(message),
            "{}",
            found.render(false, 120)
        );
        assert!(found.help.unwrap_or_default().contains(help), "{flow}");
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 48, failure_persistence: None, ..ProptestConfig::default() })]

    /// The compiler checks the definition as a coordinator does, so each step runs after its sources.
    #[test]
    fn every_data_flow_becomes_a_valid_workflow(
        pairs in prop::collection::vec((0_usize..9, 0_usize..9), 0..20),
        each in 0_usize..9,
    ) {
        let sources = |step: usize| pairs.iter().filter(move |(a, b)| a < b && *b == step);
        let mut text = String::new();
        for step in 0..9 {
            let mut argv = vec!["\"echo\"".to_owned()];
            argv.extend(sources(step).map(|(source, _)| format!("s{source}.x")));
            argv.extend((step == each).then(|| "\"${{ region }}\"".to_owned()));
            let argv = argv.join(", ");
            let _ = writeln!(text, "s{step} = command(argv = [{argv}], outputs = [\"x\"])");
        }
        let is_last = |step: &usize| !pairs.iter().any(|(a, b)| a < b && a == step);
        let last: Vec<String> = (0..9).filter(is_last).map(|step| match step == each {
            true => "sweep".to_owned(),
            false => format!("s{step}"),
        }).collect();
        let _ = writeln!(text, "sweep = for_each({{\"region\": [1, 2]}}, s{each})");
        let _ = writeln!(text, "workflow(name = \"w\", flow = [{}])", last.join(", "));
        prop_assert_eq!(definition(&text).steps().count(), 9, "{}", text);
    }
}
