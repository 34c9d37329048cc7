//! Tests that the cost of a transition does not depend on the width of a loop or a graph.

use std::borrow::Cow;
use std::cell::Cell;
use std::collections::BTreeMap;

use meson_core::ids::Attempt;
use meson_core::run::{
    Effect, Input, MemoryRecords, Outcome, OutputCache, Record, RecordKey, Records, RecordsMut,
    RunEvent, RunState, Scan, apply, decide, launch_spec, view,
};

use crate::flow::{Flow, all, computed, each, noop, numbers, seq, step};
use crate::input;
use crate::world::{World, at};

/// Counts the records that a transition reads and writes.
struct Counted {
    records: MemoryRecords,
    touched: Cell<usize>,
}

impl Records for Counted {
    fn get(&self, key: &RecordKey) -> Option<Cow<'_, Record>> {
        self.touched.set(self.touched.get() + 1);
        self.records.get(key)
    }

    fn scan(
        &self,
        scan: &Scan,
        after: Option<&RecordKey>,
        limit: usize,
    ) -> Vec<(RecordKey, Record)> {
        let found = self.records.scan(scan, after, limit);
        self.touched.set(self.touched.get() + 1 + found.len());
        found
    }

    fn output_cache(&self) -> Option<&OutputCache> {
        self.records.output_cache()
    }
}

impl RecordsMut for Counted {
    fn put(&mut self, key: RecordKey, record: Record) {
        self.touched.set(self.touched.get() + 1);
        self.records.put(key, record);
    }

    fn remove(&mut self, key: &RecordKey) {
        self.touched.set(self.touched.get() + 1);
        self.records.remove(key);
    }
}

/// Returns the maximum number of records that the end of an iteration uses, and that any transition
/// uses.
fn cost(width: usize, max_parallel: u32) -> (usize, usize) {
    let mut definition = seq([
        each("x", computed("params.items"), seq([noop("a"), noop("b")])).at_most(max_parallel),
        noop("c"),
    ])
    .define();
    definition.params[1].default = Some((0..width).collect::<Vec<_>>().into());
    let world = World::new(definition);
    let mut records = Counted {
        records: world.records,
        touched: Cell::new(0),
    };
    let (mut of_ends, mut of_all) = (0, 0);
    let mut pending = vec![Input::Start];
    let mut begun = false;
    while let Some(input) = pending.pop() {
        records.touched.set(0);
        let events = decide(&world.plan, &records, &input, world.now).unwrap();
        for event in &events {
            apply(&mut records, event);
        }
        let touched = records.touched.get();
        if matches!(input, Input::Ended { .. }) {
            of_ends = of_ends.max(touched);
        }
        if begun {
            of_all = of_all.max(touched);
        }
        begun = true;
        for effect in meson_core::run::effects(&world.plan, &records.records, &events) {
            match effect {
                Effect::CompleteNoop { instance, attempt } => {
                    let outcome = Outcome::Succeeded {
                        outputs: BTreeMap::new(),
                    };
                    pending.push(input::ended(instance, attempt, outcome));
                }
                Effect::Continue => pending.insert(0, Input::Continue),
                Effect::RunEnded => {}
                other => panic!("{other:?}"),
            }
        }
    }
    let Some(Record::Status(status)) = records.records.get(&RecordKey::Status).map(Cow::into_owned)
    else {
        panic!()
    };
    assert_eq!(status.state, RunState::Succeeded);
    records.touched.set(0);
    let shown = view::run(&world.plan, &records).unwrap();
    assert_eq!(shown.steps[0].iterations.unwrap().succeeded, width as u64);
    assert!(
        records.touched.get() < 60,
        "a view reads {} records",
        records.touched.get()
    );
    (of_ends, of_all)
}

#[test]
fn end_of_an_iteration_costs_the_same_at_any_width() {
    let (narrow, _) = cost(10, 4);
    let (wide, of_wide) = cost(1_000, 4);
    let (widest, of_widest) = cost(30_000, 4);
    assert_eq!((narrow, wide), (wide, widest));
    assert!(widest < 150, "{widest} records for one transition");
    assert_eq!(of_wide, of_widest);
}

#[test]
fn no_transition_grows_with_the_width_of_a_loop() {
    let (_, wide) = cost(1_000, u32::MAX);
    let (_, wider) = cost(5_000, u32::MAX);
    assert_eq!(wide, wider);
}

/// Sends inputs to a run until all iterations have started. Returns the largest transition and the
/// size of all stored lists, in bytes.
fn started(flow: Flow, items: &[String]) -> (World, usize, usize) {
    let mut definition = flow.define();
    definition.params[1].default = Some(items.into());
    let mut world = World::new(definition);
    let (mut largest, mut stored) = (0, 0);
    let mut input = Input::Start;
    loop {
        let events = world.feed(input);
        let bytes = |event: &RunEvent| event.encode().unwrap().len();
        largest = largest.max(events.iter().map(bytes).sum());
        let lists = events
            .iter()
            .filter(|event| matches!(event, RunEvent::ItemsStored { .. }));
        stored += lists.map(bytes).sum::<usize>();
        if world.status().todo == 0 {
            return (world, largest, stored);
        }
        input = Input::Continue;
    }
}

/// Half of the maximum size of a command.
const ROOM: usize = 2 << 20;

fn users() -> Vec<String> {
    (0..1_000).map(|n| format!("user-{n:014}")).collect()
}

#[test]
fn nested_loops_over_an_equal_list_store_it_once() {
    let inner = each("u", computed("params.items"), step("a")).at_most(1);
    let (world, largest, stored) = started(each("i", numbers(300), inner), &users());
    assert_eq!(world.status().live, 300);
    assert!(stored < 40_000 && largest < ROOM, "{stored}, {largest}");
    let page = view::iterations(&world.plan, &world.records, world.node("a"), None, 1_000);
    let items = &page.items[299].items;
    assert_eq!(
        (&items["i"], &items["u"]),
        (&299.into(), &users()[0].clone().into())
    );
}

#[test]
fn nested_loops_over_different_lists_store_them_in_parts() {
    let list = computed("params.items.map(user, user + string(i))");
    let inner = each("u", list, step("a")).at_most(1);
    let (world, largest, stored) = started(each("i", numbers(300), inner), &users());
    assert_eq!(world.status().live, 300);
    assert!(stored > 2 * ROOM && largest < ROOM, "{stored}, {largest}");
    let page = view::iterations(&world.plan, &world.records, world.node("a"), None, 1_000);
    assert_eq!(page.items[299].items["u"], format!("{}299", users()[0]));
}

#[test]
fn a_loop_over_several_large_lists_stores_them_in_parts() {
    let list = "params.items.map(text, text + text + text + text)";
    let variable = |name: &str| (name.to_owned(), computed(list));
    let flow = Flow::ForEach {
        over: ["x", "y", "z"].map(variable).into(),
        max_parallel: Some(1),
        max_failures: 0.0,
        body: Box::new(step("a")),
    };
    let items: Vec<String> = (0..50).map(|n| n.to_string().repeat(2_500)).collect();
    let (world, largest, stored) = started(flow, &items);
    assert!(stored > ROOM && largest < ROOM, "{stored}, {largest}");
    assert_eq!(world.live_names(), ["a:0"]);
}

#[test]
fn a_loop_with_a_large_body_starts_in_parts() {
    let body = all((0..200).map(|n| step(&format!("s{n}"))));
    let world = World::begin(each("x", numbers(300), body).define());
    let status = world.status();
    assert!(status.live <= 20 * 200 && status.todo == 1, "{status:?}");
}

#[test]
fn outputs_of_a_loop_are_read_once_for_another_loop() {
    let flow = seq([
        each("x", numbers(200), step("fit")),
        each("y", numbers(200), step("use").shell("echo ${{ fit.out }}")),
    ]);
    let mut world = World::begin(flow.define());
    for n in 0..200 {
        world.succeed(&format!("fit:{n}"));
    }
    let records = Counted {
        records: world.records.clone(),
        touched: Cell::new(0),
    };
    for n in 0..200 {
        let instance = at(world.node("use").0, &[n]);
        launch_spec(&world.plan, &records, &instance, Attempt(1)).unwrap();
    }
    let touched = records.touched.get();
    assert!(touched < 200 * 30, "{touched} records for 200 attempts");
}

#[test]
fn an_event_of_an_iteration_is_small() {
    let event = RunEvent::AttemptStarted {
        instance: at(3, &[29_999]),
        attempt: Attempt(1),
        at: meson_core::units::Timestamp(1),
    };
    assert!(
        event.encode().unwrap().len() < 50,
        "{}",
        event.encode().unwrap().len()
    );
}

/// Runs a loop to its end. Returns the number of transitions and the bytes of all events, each for one iteration.
fn history_of_an_iteration(width: usize, most: u32) -> (usize, usize) {
    let definition = each("x", numbers(width), noop("a")).at_most(most).define();
    let mut world = World::new(definition);
    let mut pending = std::collections::VecDeque::from([Input::Start]);
    let (mut transitions, mut bytes) = (0, 0);
    while let Some(input) = pending.pop_front() {
        let events = decide(&world.plan, &world.records, &input, world.now).unwrap();
        for event in &events {
            bytes += event.encode().unwrap().len();
            apply(&mut world.records, event);
        }
        transitions += 1;
        for effect in meson_core::run::effects(&world.plan, &world.records, &events) {
            match effect {
                Effect::CompleteNoop { instance, attempt } => {
                    let outcome = Outcome::Succeeded {
                        outputs: BTreeMap::new(),
                    };
                    pending.push_back(input::ended(instance, attempt, outcome));
                }
                Effect::Continue => pending.push_back(Input::Continue),
                Effect::RunEnded => {}
                other => panic!("{other:?}"),
            }
        }
    }
    assert_eq!(world.state(), RunState::Succeeded);
    (transitions / width, bytes / width)
}

#[test]
fn history_of_an_iteration_is_small_at_any_width() {
    for (width, most) in [(100, 64), (3_000, 64), (3_000, u32::MAX)] {
        let (transitions, bytes) = history_of_an_iteration(width, most);
        assert!(
            transitions == 1 && bytes < 300,
            "{width} iterations, {most} at once: {transitions} transitions, {bytes} bytes"
        );
    }
}

/// Returns the maximum number of records that the end of a step uses, in lanes that use each other and then join.
fn cost_in_a_graph(lanes: usize) -> usize {
    let first = (0..lanes).map(|lane| (noop(&format!("a{lane}")), Vec::new()));
    let second = (1..lanes).map(|lane| (noop(&format!("b{lane}")), vec![lane - 1, lane]));
    let join = (noop("join"), (lanes..2 * lanes - 1).collect());
    let world = World::new(Flow::Graph(first.chain(second).chain([join]).collect()).define());
    let mut records = Counted {
        records: world.records,
        touched: Cell::new(0),
    };
    let mut most = 0;
    let mut pending = vec![Input::Start];
    while let Some(input) = pending.pop() {
        records.touched.set(0);
        for event in decide(&world.plan, &records, &input, world.now).unwrap() {
            apply(&mut records, &event);
            if let RunEvent::AttemptStarted {
                instance, attempt, ..
            } = event
            {
                let outputs = BTreeMap::new();
                pending.push(input::ended(
                    instance,
                    attempt,
                    Outcome::Succeeded { outputs },
                ));
            }
        }
        if !matches!(input, Input::Start) {
            most = most.max(records.touched.get());
        }
    }
    let status = meson_core::run::status(&records).unwrap();
    assert_eq!(status.state, RunState::Succeeded);
    most
}

#[test]
fn cost_in_a_graph_depends_on_own_edges_only() {
    assert_eq!(cost_in_a_graph(2_000), cost_in_a_graph(5));
}
