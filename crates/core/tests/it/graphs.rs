//! Steps that wait only for their own edges.

use meson_core::definition::NodeKind;
use meson_core::run::view::{self, NotEntered, not_entered};
use meson_core::run::{Input, Outcome, RunState, decide, select};
use meson_core::validate::{MAX_EDGES, MAX_NODES, validate};

use crate::flow::{Flow, any, each, graph, noop, numbers, seq, step};
use crate::input;
use crate::pausing::{pause, resume};
use crate::world::World;

/// Two lanes. The second one also uses the first.
fn lanes() -> Flow {
    graph([
        (step("a1"), &[]),
        (step("b1"), &[]),
        (step("a2"), &[0]),
        (step("b2"), &[0, 1]),
        (step("a3"), &[2]),
        (step("b3"), &[2, 3]),
    ])
}

fn succeed(world: &mut World, steps: &[&str]) {
    for step in steps {
        assert!(world.live_names().contains(&(*step).to_owned()), "{step}");
        world.succeed(step);
        world.check();
    }
}

fn retry(world: &mut World, from: Option<&str>) {
    let from = from.map(|step| world.node(step));
    world.feed(input::retry(from));
}

fn states(world: &World) -> String {
    let steps = view::run(&world.plan, &world.records).unwrap().steps;
    let states = steps.iter().map(|it| format!("{}={}", it.name, it.state));
    states.collect::<Vec<_>>().join(" ")
}

fn why(world: &World, step: &str) -> NotEntered {
    not_entered(&world.plan, &world.records, &world.instance(step))
}

#[test]
fn step_waits_only_for_its_edges() {
    let mut world = World::begin(lanes().define());
    succeed(&mut world, &["a1", "a2", "a3"]);
    assert_eq!(world.live_names(), ["b1"]);
    let waits = NotEntered::WaitsForEdges {
        nodes: vec![world.node("b1")],
        joining: true,
    };
    assert_eq!(why(&world, "b2"), waits);
    succeed(&mut world, &["b1", "b2", "b3"]);
    assert_eq!(world.state(), RunState::Succeeded);
}

#[test]
fn failure_stops_only_later_steps_until_a_retry() {
    let mut world = World::begin(lanes().define());
    succeed(&mut world, &["a1", "a2"]);
    world.fail_with("b1", "no rows");
    assert_eq!(
        states(&world),
        "a1=succeeded b1=failed a2=succeeded b2=upstream_failed a3=ready b3=upstream_failed"
    );
    let failed = NotEntered::UpstreamFailed("step b1 failed".into());
    assert_eq!(why(&world, "b3"), failed);
    succeed(&mut world, &["a3"]);
    assert_eq!(world.error(), "step b1 failed: no rows");
    retry(&mut world, None);
    assert_eq!(world.live_names(), ["b1"]);
    assert!(states(&world).ends_with("b2=activated a3=succeeded b3=activated"));
    succeed(&mut world, &["b1", "b2", "b3"]);
    assert_eq!(world.state(), RunState::Succeeded);
}

#[test]
fn retry_from_a_step_repeats_only_what_follows_it() {
    let mut world = World::begin(seq([lanes(), step("end")]).define());
    succeed(&mut world, &["a1", "b1", "a2", "b2", "a3", "b3", "end"]);
    retry(&mut world, Some("a2"));
    succeed(&mut world, &["a2"]);
    assert_eq!(world.live_names(), ["a3", "b3"]);
    succeed(&mut world, &["a3", "b3", "end"]);
    assert_eq!(world.state(), RunState::Succeeded);
}

#[test]
fn step_that_is_skipped_early_keeps_the_order() {
    let mut world = World::begin(lanes().define());
    world.feed(Input::Skip {
        node: world.node("a2"),
        path: None,
        by: "ada".to_owned(),
    });
    assert_eq!(world.live_names(), ["a1", "b1"]);
    succeed(&mut world, &["a1"]);
    assert_eq!(world.live_names(), ["b1", "a3"]);
}

#[test]
fn paused_graph_starts_its_steps_after_the_pause() {
    let mut world = World::begin(lanes().define());
    world.feed(pause());
    succeed(&mut world, &["a1", "b1"]);
    assert_eq!(world.started.len(), 2);
    world.feed(resume());
    world.fire("a2");
    world.fire("b2");
    assert_eq!(world.started.len(), 4);
}

#[test]
fn partial_retry_continues_behind_its_loop_only() {
    let flow = graph([
        (each("x", numbers(2), step("fit")), &[]),
        (step("other"), &[]),
        (step("best"), &[0]),
        (step("both"), &[0, 1]),
    ]);
    let mut world = World::begin(flow.define());
    world.succeed("fit:0");
    world.fail_with("fit:1", "no rows");
    world.fail_with("other", "no disk");
    world.feed(Input::RetryIterations {
        selection: select(&world.plan, &world.records, None, "x == 1").unwrap(),
        from: None,
        after: None,
    });
    assert_eq!(world.live_names(), ["fit:1"]);
    succeed(&mut world, &["fit:1", "best"]);
    assert_eq!(world.error(), "step other failed: no disk");
}

fn rented() -> Flow {
    graph([
        (step("plan"), &[]),
        (step("data"), &[]),
        (step("up"), &[0]),
        (step("train"), &[1, 2]),
        (step("down").cleanup(), &[2, 3]),
        (step("report"), &[4]),
        (step("other"), &[]),
    ])
}

#[test]
fn cleanup_runs_if_a_step_before_it_has_started() {
    let mut world = World::begin(rented().define());
    world.fail_with("data", "no rows");
    succeed(&mut world, &["plan", "up", "down", "other"]);
    assert_eq!(world.error(), "step data failed: no rows");
    retry(&mut world, None);
    succeed(&mut world, &["data", "train"]);
    world.fail_with("down", "no cluster");
    succeed(&mut world, &["report"]);
    assert_eq!(world.state(), RunState::Succeeded);

    let mut world = World::begin(rented().define());
    world.fail_with("plan", "no money");
    succeed(&mut world, &["data", "other"]);
    assert_eq!(world.state(), RunState::Failed);
}

#[test]
fn cleanup_follows_a_cancellation_or_a_lost_race() {
    for is_race in [false, true] {
        let mut world = World::begin(any([rented(), step("rival")]).define());
        succeed(&mut world, &["plan", "data", "up"]);
        if is_race {
            world.succeed("rival");
        } else {
            let reason = "enough".to_owned();
            world.feed(Input::Cancel { reason });
            world.end("rival", Outcome::Killed);
        }
        world.end("other", Outcome::Killed);
        assert_eq!(world.live_names(), ["train"]);
        world.end("train", Outcome::Killed);
        succeed(&mut world, &["down"]);
        assert!(world.ended);
    }
}

#[test]
fn last_step_of_a_graph_waits_for_all_others() {
    let last = |flow: Flow| Some(flow.define().last_step()?.1.name.clone());
    assert_eq!(last(lanes()), None);
    let joined = graph([
        (step("a"), &[]),
        (step("b"), &[0]),
        (step("c"), &[1]),
        (step("down").cleanup(), &[0, 2]),
    ]);
    assert_eq!(last(joined).unwrap(), "c");
}

#[test]
fn wrong_edges_are_refused() {
    let cases: [(&[&[usize]], &str); 6] = [
        (
            &[&[1], &[0]],
            "step a waits for step b, which is not before it; remove each cycle",
        ),
        (
            &[&[], &[1]],
            "step b waits for step b, which is not before it",
        ),
        (&[&[], &[7]], "step b waits for position 7 of 2 children"),
        (&[&[], &[0, 0]], "positions that do not ascend"),
        (&[&[]], "2 children and 1 lists"),
        (
            &[&[], &[]],
            "step a has no outputs yet: it has no edges that lead here",
        ),
    ];
    for (after, expected) in cases {
        let reader = step("b").shell("echo ${{ a.out }}");
        let mut definition = graph([(step("a"), &[]), (reader, &[0])]).define();
        if let NodeKind::Graph(graph) = &mut definition.nodes[0].kind {
            graph.after = after.iter().map(|it| it.to_vec()).collect();
        }
        let found = validate(&definition).unwrap_err()[0].to_string();
        assert!(found.contains(expected), "{found}");
    }
}

/// Returns a graph in which each step waits for the `edges` steps before it.
fn dense(steps: usize, edges: usize) -> Flow {
    let child = |n: usize| {
        (
            noop(&format!("s{n}")),
            (n.saturating_sub(edges)..n).collect(),
        )
    };
    Flow::Graph((0..steps).map(child).collect())
}

#[test]
fn failure_in_the_largest_graph_fits_into_a_command() {
    let edges = MAX_EDGES / MAX_NODES;
    for (flow, limit) in [
        (dense(MAX_NODES, edges), MAX_NODES),
        (dense(MAX_NODES - 1, edges + 1), MAX_EDGES),
    ] {
        let found = validate(&flow.define()).unwrap_err()[0].to_string();
        assert!(found.contains(&format!("the limit of {limit}")), "{found}");
    }
    let world = World::begin(dense(MAX_NODES - 1, edges).define());
    let failure = input::ended(
        world.instance("s0"),
        meson_core::ids::Attempt(1),
        Outcome::Failed(
            meson_core::run::Failure::new(meson_core::run::FailureClass::Step, "no rows")
                .retryable(false),
        ),
    );
    let events = decide(&world.plan, &world.records, &failure, world.now).unwrap();
    assert!(matches!(
        events.last(),
        Some(meson_core::run::RunEvent::RunEnded { .. })
    ));
    let bytes: usize = events.iter().map(|it| it.encode().unwrap().len()).sum();
    assert!(bytes < 2 << 20, "{bytes}");
}
