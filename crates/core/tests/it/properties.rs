//! Properties of every run, checked with random definitions and events.

use meson_core::definition::{Definition, Items, Join, NodeKind};
use meson_core::ids::{Instance, IterPath, NodeId};
use meson_core::run::backlog::BacklogLimits;
use meson_core::run::record::GroupState;
use meson_core::run::selection::IterationSet;
use meson_core::run::{Input, Record, RecordKey, Records, RunEvent, RunState, select};
use meson_core::units::Duration;
use proptest::prelude::*;
use serde_json::json;

use crate::chance::Dice;
use crate::flow::{Flow, noop, step};
use crate::input;
use crate::pausing::{pause, play_with_pauses, results, resume};
use crate::world::World;

/// The structure of a definition. [`Namer`] adds names and expressions, which depend on the
/// enclosing nodes.
#[derive(Debug, Clone)]
enum Shape {
    Step {
        retries: u32,
        timeout: bool,
        produces: bool,
        refers: bool,
        learns: bool,
    },
    Noop,
    Sequence(Vec<Shape>),
    /// A flow with a cleanup step behind it.
    Cleaned(Box<Shape>),
    Parallel(bool, Vec<Shape>),
    /// Children, each with one bit for each earlier child that it waits for. `None`: a cleanup step.
    Graph(Vec<(Option<Shape>, u8)>),
    ForEach {
        lists: Vec<Option<usize>>,
        max_parallel: Option<u32>,
        max_failures: f64,
        body: Box<Shape>,
    },
    When(Option<bool>, Box<Shape>, Option<Box<Shape>>),
    Repeat(Box<Shape>, Option<bool>, u32),
}

fn shapes() -> impl Strategy<Value = Shape> {
    let leaf = prop_oneof![
        4 => (0u32..3, any::<bool>(), prop::bool::weighted(0.2), any::<bool>(), any::<bool>())
            .prop_map(|(retries, timeout, produces, refers, learns)| Shape::Step { retries, timeout, produces, refers, learns }),
        1 => Just(Shape::Noop),
        1 => Just(Shape::Sequence(Vec::new())),
    ];
    leaf.prop_recursive(5, 24, 4, |inner| {
        let several = prop::collection::vec(inner.clone(), 1..4);
        prop_oneof![
            3 => several.clone().prop_map(Shape::Sequence),
            1 => inner.clone().prop_map(|work| Shape::Cleaned(Box::new(work))),
            3 => prop::collection::vec((prop::option::weighted(0.85, inner.clone()), any::<u8>()), 2..6).prop_map(Shape::Graph),
            2 => (any::<bool>(), several).prop_map(|(any, flows)| Shape::Parallel(any, flows)),
            2 => (
                prop::collection::vec(prop::option::of(0usize..5), 1..3),
                prop::option::of(1u32..4),
                prop_oneof![Just(0.0), Just(0.34), Just(1.0)],
                inner.clone()
            )
                .prop_map(|(lists, max_parallel, max_failures, body)| Shape::ForEach {
                    lists,
                    max_parallel,
                    max_failures,
                    body: Box::new(body)
                }),
            1 => (any::<Option<bool>>(), inner.clone(), prop::option::of(inner.clone()))
                .prop_map(|(cond, then, other)| Shape::When(cond, Box::new(then), other.map(Box::new))),
            1 => (inner, any::<Option<bool>>(), 1u32..4)
                .prop_map(|(body, until, rounds)| Shape::Repeat(Box::new(body), until, rounds)),
        ]
    })
}

/// Adds names, and expressions that refer to earlier steps.
#[derive(Default)]
struct Namer {
    steps: u32,
    variables: u32,
    loops: usize,
}

impl Namer {
    fn finish(&mut self, shape: &Shape, before: &mut Vec<String>) -> Flow {
        match shape {
            Shape::Noop => {
                self.steps += 1;
                noop(&format!("s{}", self.steps))
            }
            Shape::Step {
                retries,
                timeout,
                produces,
                refers,
                learns,
            } => {
                self.steps += 1;
                let name = format!("s{}", self.steps);
                let mut flow = step(&name).retries(*retries);
                if *learns {
                    flow = flow.auto(128, 1_024);
                }
                if *timeout {
                    flow = flow.timeout(Duration::from_secs(60));
                }
                let text = match before.last().filter(|_| *refers) {
                    Some(other) => format!("${{{{ {other}.out }}}}-{name}"),
                    None => format!("id-{name}"),
                };
                flow = if *produces {
                    flow.produces("model", &text)
                } else {
                    flow.shell(&text)
                };
                before.push(name);
                flow
            }
            Shape::Sequence(flows) => {
                Flow::Sequence(flows.iter().map(|flow| self.finish(flow, before)).collect())
            }
            Shape::Cleaned(work) => {
                let work = self.finish(work, before);
                self.steps += 1;
                Flow::Sequence(vec![work, step(&format!("s{}", self.steps)).cleanup()])
            }
            Shape::Parallel(any, flows) => {
                let outer = before.clone();
                let flows = flows
                    .iter()
                    .map(|flow| {
                        let mut inside = outer.clone();
                        let flow = self.finish(flow, &mut inside);
                        before.extend(inside.split_off(outer.len()));
                        flow
                    })
                    .collect();
                Flow::Parallel(if *any { Join::Any } else { Join::All }, flows)
            }
            Shape::Graph(children) => {
                let outer = before.clone();
                let mut steps: Vec<Vec<String>> = Vec::new();
                let mut flows = Vec::new();
                for (position, (shape, bits)) in children.iter().enumerate() {
                    let after: Vec<usize> =
                        (0..position).filter(|it| bits >> it & 1 == 1).collect();
                    let mut inside = outer.clone();
                    inside.extend(after.iter().flat_map(|it| steps[*it].clone()));
                    let known = inside.len();
                    let flow = match shape {
                        Some(shape) => self.finish(shape, &mut inside),
                        None => {
                            self.steps += 1;
                            step(&format!("s{}", self.steps))
                                .with(|it| it.cleanup = !after.is_empty())
                        }
                    };
                    steps.push(inside.split_off(known));
                    flows.push((flow, after));
                }
                before.extend(steps.concat());
                Flow::Graph(flows)
            }
            Shape::ForEach {
                lists,
                max_parallel,
                max_failures,
                body,
            } => {
                // Deeply nested loops would have too many iterations for a test.
                self.loops += 1;
                let most = if self.loops > 1 { 2 } else { 4 };
                let over = lists
                    .iter()
                    .map(|list| {
                        self.variables += 1;
                        let items = match list {
                            Some(count) => {
                                Items::Literal((0..(*count).min(most)).map(|n| json!(n)).collect())
                            }
                            None => Items::Computed(meson_core::expression::Expression(
                                "params.items.filter(x, x != 'b')".to_owned(),
                            )),
                        };
                        (format!("v{}", self.variables), items)
                    })
                    .collect();
                let body = Box::new(self.finish(body, before));
                self.loops -= 1;
                Flow::ForEach {
                    over,
                    max_parallel: *max_parallel,
                    max_failures: *max_failures,
                    body,
                }
            }
            Shape::When(cond, then, otherwise) => {
                let cond = match (cond, before.last()) {
                    (Some(cond), _) => format!("params.flag == {cond}"),
                    (None, Some(step)) => format!("string({step}.out) != '3'"),
                    (None, None) => "params.cohort > '2026'".to_owned(),
                };
                let outer = before.len();
                let then = self.finish(then, before);
                let in_then = before.split_off(outer);
                let otherwise = otherwise
                    .as_ref()
                    .map(|other| Box::new(self.finish(other, before)));
                before.extend(in_then);
                Flow::When {
                    cond,
                    then: Box::new(then),
                    otherwise,
                }
            }
            Shape::Repeat(body, until, max_rounds) => {
                self.loops += 1;
                let body = self.finish(body, before);
                self.loops -= 1;
                let until = match (until, before.last()) {
                    (Some(until), _) => until.to_string(),
                    (None, Some(step)) => format!("string({step}.out) > '2'"),
                    (None, None) => "params.flag".to_owned(),
                };
                Flow::Repeat {
                    body: Box::new(body),
                    until,
                    max_rounds: *max_rounds,
                }
            }
        }
    }
}

/// A definition with a short `Debug` output, so that failures of proptest are readable.
struct Case(Definition);

impl std::fmt::Debug for Case {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        for (id, node) in self.0.nodes.iter().enumerate() {
            match &node.kind {
                NodeKind::Step(step) => write!(
                    f,
                    "\n  {id}: {} {} retries {} timeout {:?} produces {}",
                    step.name,
                    step.kind.name(),
                    step.retries.unwrap_or_default(),
                    step.timeout,
                    step.produces.len()
                )?,
                kind => write!(f, "\n  {id}: {}", format!("{kind:?}").replace("NodeId", ""))?,
            }
        }
        Ok(())
    }
}

fn definitions() -> impl Strategy<Value = Case> {
    shapes().prop_map(|shape| Case(Namer::default().finish(&shape, &mut Vec::new()).define()))
}

/// Starts a run. With some seeds, each loop counts as large.
fn begin(definition: Case, seed: u64) -> World {
    let limits = BacklogLimits {
        ordinary: 0,
        requests: 1,
        starts: 2,
    };
    match seed % 4 {
        0 => World::begin_with_backlogs(definition.0, limits, 3),
        1 => World::begin_with_backlogs(definition.0, limits, 100),
        _ => World::begin(definition.0),
    }
}

/// Repeats everything that did not succeed.
fn continue_after_retry(world: &mut World) {
    if world.state() != RunState::Succeeded {
        world.pending.clear();
        world.feed(input::retry(None));
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 600, max_shrink_iters: 2_000, ..ProptestConfig::default() })]

    #[test]
    fn every_run_ends_and_its_events_rebuild_it(definition in definitions(), seed: u64, unlucky in 0usize..40) {
        let mut world = begin(definition, seed);
        world.play(&mut Dice(seed), unlucky);
        prop_assert_eq!(world.replayed(), world.records);
    }

    #[test]
    fn cancelled_run_ends_and_can_be_retried(definition in definitions(), seed: u64, delay in 0usize..40) {
        let dice = &mut Dice(seed);
        let mut world = begin(definition, seed);
        for _ in 0..delay {
            if !world.ended {
                world.tick(dice, 20);
                world.check();
            }
        }
        if !world.ended {
            world.feed(Input::Cancel { reason: "enough".to_owned() });
            world.play(dice, 20);
        }
        if world.state() != RunState::Succeeded {
            world.pending.clear();
            world.feed(input::retry(None));
            world.play(dice, 0);
        }
        prop_assert_eq!(world.replayed(), world.records);
    }

    #[test]
    fn run_can_be_paused_at_any_point(
        definition in definitions(),
        seed: u64,
        unlucky in 0usize..40,
        delays in prop::collection::vec(0usize..20, 1..5),
    ) {
        let dice = &mut Dice(seed);
        let mut world = World::begin(definition.0);
        let wait = |world: &mut World, dice: &mut Dice, ticks| {
            for _ in 0..ticks {
                if !world.ended {
                    world.tick(dice, unlucky);
                    world.check();
                }
            }
        };
        for delay in delays {
            wait(&mut world, dice, delay);
            // A run that is ending cannot be paused.
            if !world.ended && world.try_feed(pause()).is_ok() {
                wait(&mut world, dice, delay);
            }
            if !world.ended {
                world.feed(resume());
            }
        }
        world.play(dice, unlucky);
        prop_assert_eq!(world.replayed(), world.records);
    }

    #[test]
    fn pauses_do_not_change_the_result_of_a_run(definition in definitions(), seed: u64) {
        let mut definition = definition.0;
        for node in &mut definition.nodes {
            // The first branch to succeed depends on the order of events.
            if let NodeKind::Parallel { join, .. } = &mut node.kind {
                *join = Join::All;
            }
        }
        let without = play_with_pauses(definition.clone(), &mut Dice(seed), false);
        let with = play_with_pauses(definition, &mut Dice(seed), true);
        prop_assert_eq!(results(&without), results(&with));
    }

    #[test]
    fn run_ends_after_skips_at_any_point(
        definition in definitions(),
        seed: u64,
        delays in prop::collection::vec(0usize..20, 1..5),
    ) {
        let dice = &mut Dice(seed);
        let mut world = World::begin(definition.0);
        let steps: Vec<_> = world.plan.definition().steps().map(|(id, _)| id).collect();
        for retry in [false, true] {
            if retry && world.state() != RunState::Succeeded {
                world.pending.clear();
                world.feed(input::retry(None));
            }
            for delay in &delays {
                for _ in 0..*delay {
                    if !world.ended {
                        world.tick(dice, 20);
                        world.check();
                    }
                }
                if steps.is_empty() {
                    continue;
                }
                let node = steps[dice.roll(steps.len())];
                let loops = world.plan.loops(node).len();
                let path: Vec<u32> = (0..loops).map(|_| u32::from(dice.roll(2) == 0)).collect();
                let path = Some(IterPath(path[..].into()));
                // Some steps are running or have ended.
                let _ = world.try_feed(Input::Skip { node, path, by: "ada".to_owned() });
            }
            if !world.ended {
                world.play(dice, 20);
            }
        }
        prop_assert_eq!(world.replayed(), world.records);
    }

    #[test]
    fn run_can_be_retried_from_any_step(definition in definitions(), seed: u64) {
        let dice = &mut Dice(seed);
        let mut world = World::begin(definition.0);
        let steps: Vec<_> = world.plan.definition().steps().map(|(id, _)| id).collect();
        for unlucky in [30, 10, 0] {
            world.play(dice, unlucky);
            if steps.is_empty() {
                break;
            }
            world.pending.clear();
            world.feed(input::retry(Some(steps[dice.roll(steps.len())])));
        }
        if !steps.is_empty() {
            world.play(dice, 5);
        }
        prop_assert_eq!(world.replayed(), world.records);
    }

    #[test]
    fn partial_retry_repeats_no_success(definition in definitions(), seed: u64) {
        let dice = &mut Dice(seed);
        let mut world = World::begin(definition.0);
        let plan = &world.plan;
        let is_for_each = |id: &NodeId| {
            matches!(plan.definition().node(*id).kind, NodeKind::ForEach { .. })
        };
        let steps = plan.definition().steps().map(|(id, _)| id);
        let steps: Vec<_> = steps.filter(|id| plan.loops(*id).iter().any(is_for_each)).collect();
        // Nodes that an earlier retry has started again. It may have failed before it reached them.
        let (mut outdated, mut reopened) = (Vec::new(), Vec::new());
        for unlucky in [40, 20, 20, 0] {
            world.play(dice, unlucky);
            if steps.is_empty() {
                break;
            }
            let step = steps[dice.roll(steps.len())];
            let Ok(mut selection) = select(&world.plan, &world.records, Some(step), "true") else {
                continue_after_retry(&mut world);
                continue;
            };
            let some: IterationSet = (0..64)
                .filter(|index| selection.iterations.contains(*index) && dice.roll(3) > 0)
                .collect();
            if !some.is_empty() {
                selection.iterations = some;
            }
            let from = (dice.roll(2) == 0).then_some(step);
            let before = world.records.clone();
            let started = world.started.clone();
            world.pending.clear();
            let after = Some(world.status().generation);
            let events = world.feed(Input::RetryIterations { selection: selection.clone(), from, after });
            let RunEvent::Retried { fresh, reopened: opened, only: Some(only), .. } = &events[0] else {
                panic!("{events:?}")
            };
            let NodeKind::ForEach { body, .. } = world.plan.definition().node(selection.of.node).kind else {
                panic!("{selection:?}")
            };
            let level = selection.of.path.0.len();
            // The loop also starts iterations that have never run.
            let is_new = |instance: &Instance| {
                let path = instance.path.prefix(level + 1);
                let record = before.get(&RecordKey::Instance(Instance { node: body, path }));
                let has_failed = match record.as_deref() {
                    Some(Record::Step(step)) => step.state.has_failed(),
                    Some(Record::Group(group)) => matches!(group.state, GroupState::Failed(_)),
                    _ => false,
                };
                selection.continues && (!has_failed || outdated.contains(&body) || reopened.contains(&body))
            };
            world.play(dice, unlucky);
            for (instance, attempt) in world.started.difference(&started) {
                let inside = world.plan.loops(instance.node).contains(&selection.of.node)
                    && instance.path.0.starts_with(&selection.of.path.0);
                let chosen = inside
                    && selection.iterations.contains(instance.path.0[level]);
                prop_assert!(chosen || !inside || is_new(instance), "{:?} was not selected", instance);
                let again = fresh.contains(&instance.node)
                    || (chosen && only.fresh.contains(&instance.node))
                    || outdated.contains(&instance.node)
                    || world.plan.step(instance.node).is_some_and(|step| step.cleanup);
                let known = before.get(&RecordKey::Instance(instance.clone()));
                if let Some(Record::Step(record)) = known.as_deref() {
                    prop_assert!(again || !record.state.is_success(), "{:?} {:?} had succeeded", instance, attempt);
                }
            }
            outdated.extend(fresh.iter().chain(&only.fresh).copied());
            reopened.extend(opened.iter().chain(&only.reopened).copied());
            continue_after_retry(&mut world);
        }
        world.play(dice, 0);
        prop_assert_eq!(world.replayed(), world.records);
    }

    #[test]
    fn without_failures_only_conditions_fail_a_run(definition in definitions(), seed: u64) {
        let mut definition = definition.0;
        for node in &mut definition.nodes {
            if let NodeKind::Step(step) = &mut node.kind {
                step.timeout = None;
            }
        }
        let mut world = World::begin(definition);
        world.play(&mut Dice(seed), 0);
        if world.state() == RunState::Failed {
            let error = world.error();
            let of_conditions = ["within", "until:", "when:", "branches", "iterations"];
            prop_assert!(of_conditions.iter().any(|word| error.contains(word)), "{}", error);
        }
    }
}
