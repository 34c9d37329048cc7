//! Tests of views that contain all iterations of a step.

use std::borrow::Cow;
use std::collections::BTreeMap;

use meson_core::definition::Items;
use meson_core::run::view::{
    self, FindError, IterationPage, Matrix, MatrixError, MatrixQuery, NOT_STARTED, Search,
};
use meson_core::run::{Record, RecordKey, Records, Scan, StepState, select};
use serde_json::{Value, json};

use crate::flow::{Flow, computed, each, numbers, repeat, seq, step};
use crate::world::World;

#[test]
fn states_have_one_byte_for_each_iteration() {
    let flow = seq([
        step("a"),
        each("x", numbers(4), step("b")).at_most(3),
        each("y", numbers(2), each("z", numbers(3), step("c"))),
        repeat(step("d"), "false", 2),
    ]);
    let mut world = World::begin(flow.define());
    let states = |world: &World, step: &str, within: Option<&str>| {
        let within = within.map(|text| text.parse().unwrap());
        view::states(
            &world.plan,
            &world.records,
            world.node(step),
            within.as_ref(),
        )
    };
    let ready = StepState::Ready as u8;
    let succeeded = StepState::Succeeded as u8;
    assert_eq!(states(&world, "a", None), Some(vec![ready]));
    assert_eq!(states(&world, "b", None), Some(Vec::new()), "unknown yet");
    world.succeed("a");
    world.succeed("b:1");
    world.run_on("b:2");
    let running = StepState::Running as u8;
    assert_eq!(
        states(&world, "b", None),
        Some(vec![ready, succeeded, running, ready])
    );
    world.succeed("b:0");
    world.succeed("b:2");
    world.succeed("b:3");
    world.succeed("c:1-2");
    assert_eq!(states(&world, "c", None), None, "which iteration of y?");
    assert_eq!(states(&world, "c", Some("1-1")), None);
    assert_eq!(
        states(&world, "c", Some("1")),
        Some(vec![ready, ready, succeeded])
    );
    assert_eq!(states(&world, "d", None), Some(vec![NOT_STARTED]));
    assert_eq!(StepState::ALL[usize::from(running)], StepState::Running);
}

#[test]
fn failures_are_grouped_by_cause() {
    let flow = each("x", numbers(100), step("a")).max_failures(1.0);
    let mut world = World::begin(flow.define());
    for index in 0..100 {
        let place = format!("a:{index}");
        match index % 10 {
            0 => world.fail_with(&place, &format!("exit status 1\nno file {index}")),
            1..=3 => world.fail_with(&place, &format!("loss {index}.5 is too large")),
            _ => drop(world.succeed(&place)),
        }
    }
    let found = view::failures(&world.plan, &world.records, world.node("a"), None).unwrap();
    let groups: Vec<_> = found
        .groups
        .iter()
        .map(|group| (group.cause.as_str(), group.count, group.iteration.as_str()))
        .collect();
    assert_eq!(
        groups,
        [("loss <n> is too large", 30, "1"), ("no file <n>", 10, "0")]
    );
    assert_eq!(found.groups[0].items["x"], json!(1));
    assert_eq!(found.groups[1].message, "exit status 1\nno file 0");
    assert_eq!(found.others, 0);
}

#[test]
fn rare_causes_are_counted_together() {
    let letters = |index: usize| {
        let letter = |n: usize| char::from(b'a' + u8::try_from(n % 26).unwrap());
        format!("cause {}{}", letter(index), letter(index / 26))
    };
    let flow = each("x", numbers(70), step("a")).max_failures(1.0);
    let mut world = World::begin(flow.define());
    for index in 0..70 {
        world.fail_with(&format!("a:{index}"), &letters(index));
    }
    let found = view::failures(&world.plan, &world.records, world.node("a"), None).unwrap();
    assert_eq!((found.groups.len(), found.others), (view::MAX_GROUPS, 20));
}

/// A loop over `x` and `y`.
fn grid(x: Items, y: Items) -> Flow {
    Flow::ForEach {
        over: vec![("x".to_owned(), x), ("y".to_owned(), y)],
        max_parallel: None,
        max_failures: 1.0,
        body: Box::new(step("a")),
    }
}

/// Runs iterations over `x` from 0 to 4 and `y` from 0 to 5. All with `y == 3` fail, the others return
/// `x + y`.
fn sweep() -> World {
    let mut world = World::begin(grid(numbers(5), numbers(6)).define());
    for index in 0..30 {
        let (x, y) = (index / 6, index % 6);
        let place = format!("a:{index}");
        world.run_on(&place);
        world.now.0 += 1_000 * (1 + x);
        match y {
            3 => world.fail_with(&place, &format!("loss of {x} is nan")),
            _ => drop(world.succeed_with(&place, json!(x + y))),
        }
    }
    world
}

fn find(world: &World, condition: &str, change: impl FnOnce(&mut Search)) -> IterationPage {
    let mut search = Search {
        condition: Some(condition.to_owned()),
        limit: 100,
        now: world.now,
        ..Search::default()
    };
    change(&mut search);
    view::find_iterations(&world.plan, &world.records, world.node("a"), &search).unwrap()
}

fn found(page: &IterationPage) -> Vec<&str> {
    page.items.iter().map(|it| it.iteration.as_str()).collect()
}

#[test]
fn condition_finds_iterations_by_state_items_and_outputs() {
    let world = sweep();
    for (condition, expected) in [
        ("state == 'failed' && x > 2", vec!["21", "27"]),
        ("a.out >= 8", vec!["23", "28", "29"]),
        ("items.x == 0 && a.out == null", vec!["3"]),
        ("seconds > 4.5 && y < 2", vec!["24", "25"]),
        ("error.contains('of 1') && attempts == 1", vec!["9"]),
        ("iteration == '7' || run.id == 'x'", vec!["7"]),
        ("started_at > '2100'", vec![]),
    ] {
        let page = find(&world, condition, |_| {});
        assert_eq!(found(&page), expected, "{condition}");
        assert_eq!(page.next, None);
    }
    let item = &find(&world, "a.out == 9", |_| {}).items[0];
    assert_eq!(
        (&item.items["x"], &item.outputs["out"]),
        (&json!(4), &json!(9))
    );
}

#[test]
fn invalid_condition_names_what_exists() {
    let world = sweep();
    let error = |condition: &str| {
        let search = Search {
            condition: Some(condition.to_owned()),
            ..Search::default()
        };
        let found = view::find_iterations(&world.plan, &world.records, world.node("a"), &search);
        found.unwrap_err()
    };
    assert!(matches!(error("x +"), FindError::Filter(_)));
    assert!(matches!(error("x"), FindError::Eval(_)));
    let text = error("z == 1").to_string();
    assert!(
        text.starts_with("unknown variable `z`; use x, y, a, state"),
        "{text}"
    );
    assert_eq!(
        error("a.rmse > 1").to_string(),
        "unknown variable `a.rmse`; use a.out"
    );
}

#[test]
fn matches_are_counted_and_paged() {
    let world = sweep();
    let condition = "state == 'failed'";
    let first = find(&world, condition, |it| (it.limit, it.count) = (2, true));
    assert_eq!((found(&first), first.count), (vec!["3", "9"], Some(5)));
    let after = first.next.unwrap().parse().ok();
    let second = find(&world, condition, |it| (it.limit, it.after) = (3, after));
    assert_eq!(
        (found(&second), second.count),
        (vec!["15", "21", "27"], None)
    );
    let after = second.next.map(|next| next.parse().unwrap());
    let rest = find(&world, condition, |it| it.after = after);
    assert!(rest.items.is_empty() && rest.next.is_none());
}

#[test]
fn retry_selects_the_failures_that_a_search_finds() {
    let world = sweep();
    for condition in ["state == 'failed' && x > 2", "seconds > 3.5 && items.x < 4"] {
        let failed = find(&world, &format!("({condition}) && error != null"), |_| {});
        let selection = select(&world.plan, &world.records, None, condition).unwrap();
        let selected = (0..30).filter(|index| selection.iterations.contains(*index));
        let selected: Vec<String> = selected.map(|index| index.to_string()).collect();
        assert_eq!(found(&failed), selected, "{condition}");
        assert!(!selected.is_empty());
    }
}

#[test]
fn failures_name_what_they_have_in_common() {
    let world = sweep();
    let found = view::failures(&world.plan, &world.records, world.node("a"), None).unwrap();
    let [group] = &found.groups[..] else {
        panic!("{found:?}")
    };
    assert_eq!(
        (group.count, group.cause.as_str()),
        (5, "loss of <n> is nan")
    );
    assert_eq!(group.common, [("y".to_owned(), json!(3))].into());
    assert!(group.first_at < group.last_at);
}

#[test]
fn progress_answers_how_far_a_loop_is() {
    let mut world = World::begin(grid(numbers(10), numbers(10)).at_most(40).define());
    for index in 0..50 {
        let place = format!("a:{index}");
        world.run_on(&place);
        world.now.0 += 2_000;
        match index % 10 {
            7 => world.fail_with(&place, "out of range"),
            _ => drop(world.succeed_with(&place, json!(0.5))),
        }
    }
    for index in 50..90 {
        world.run_on(&format!("a:{index}"));
    }
    let node = world.node("a");
    let read = |world: &World| view::progress(&world.plan, &world.records, node, None, world.now);
    let progress = read(&world).unwrap();
    let counts = progress.iterations;
    assert_eq!(
        (
            counts.total,
            counts.succeeded,
            counts.failed,
            counts.running
        ),
        (100, 45, 5, 40)
    );
    assert_eq!(progress.states["running"], 40);
    assert_eq!(
        (progress.per_second, progress.remaining_s),
        (Some(0.5), Some(100))
    );
    assert!(progress.steady_since.is_some());
    assert_eq!(progress.limited_by.as_deref(), Some("max_parallel = 40"));
    let durations = progress.durations.unwrap();
    assert_eq!((durations.count, durations.max_ms), (45, 2_000));
    let failures = progress.failures;
    assert_eq!((failures.count, failures.causes), (5, 1));
    assert_eq!(
        failures.largest.unwrap().common,
        [("y".to_owned(), json!(7))].into()
    );
    let variables = progress
        .variables
        .iter()
        .map(|it| (it.name.as_str(), it.values));
    assert_eq!(variables.collect::<Vec<_>>(), [("x", 10), ("y", 10)]);
    assert_eq!(progress.numbers, ["out"]);

    for index in 50..100 {
        world.succeed(&format!("a:{index}"));
    }
    let ended = read(&world).unwrap();
    assert_eq!(
        (ended.per_second, ended.remaining_s, ended.limited_by),
        (None, None, None)
    );
}

#[test]
fn time_left_is_unknown_until_all_loops_began() {
    let flow = each("x", numbers(3), each("y", numbers(2), step("a"))).at_most(1);
    let mut world = World::begin(flow.define());
    world.run_on("a:0-0");
    world.now.0 += 1_000;
    world.succeed("a:0-0");
    let read = |world: &World, within: Option<&str>| {
        let within = within.map(|text| text.parse().unwrap());
        let node = world.node("a");
        view::progress(
            &world.plan,
            &world.records,
            node,
            within.as_ref(),
            world.now,
        )
    };
    let all = read(&world, None).unwrap();
    assert_eq!((all.iterations.total, all.remaining_s), (2, None));
    assert_eq!(read(&world, Some("0")).unwrap().remaining_s, Some(1));
    assert_eq!(read(&world, Some("0-0-0")), None);
}

fn arrange(world: &World, x: &str, y: Option<&str>, value: &str) -> Result<Matrix, MatrixError> {
    let query = MatrixQuery {
        x: x.to_owned(),
        y: y.map(str::to_owned),
        value: Some(value.to_owned()),
        ..MatrixQuery::default()
    };
    view::matrix(&world.plan, &world.records, world.node("a"), &query)
}

#[test]
fn matrix_has_one_cell_for_each_pair_of_values() {
    let world = sweep();
    let matrix = arrange(&world, "x", Some("y"), "out").unwrap();
    assert_eq!(matrix.x.values, [0, 1, 2, 3, 4].map(Value::from));
    assert_eq!(matrix.y.unwrap().values.len(), 6);
    assert_eq!(matrix.mean[2 * 5 + 4], Some(6.0), "x = 4, y = 2");
    assert_eq!((matrix.mean[3 * 5], matrix.failed[3 * 5]), (None, 1));
    let row = arrange(&world, "x", None, "seconds").unwrap();
    assert_eq!(
        (row.y, row.started, row.succeeded),
        (None, vec![6; 5], vec![5; 5])
    );
    assert_eq!(row.mean, [1.0, 2.0, 3.0, 4.0, 5.0].map(Some));
    for (x, value, words) in [
        ("z", "out", "unknown loop variable `z`; use x, y"),
        ("x", "rmse", "unknown output `rmse`; use seconds, out"),
    ] {
        let error = arrange(&world, x, None, value).unwrap_err();
        assert_eq!(error.to_string(), words);
    }
}

#[test]
fn large_matrix_combines_numbers_to_ranges() {
    let falling = Items::Literal((0..600).rev().map(|n| json!(n)).collect());
    let texts = |count: usize| Items::Literal((0..count).map(|n| json!(format!("t{n}"))).collect());
    let world = World::begin(grid(falling.clone(), texts(20)).define());
    let matrix = arrange(&world, "x", Some("y"), "out").unwrap();
    assert_eq!((matrix.x.values.len(), matrix.mean.len()), (100, 2_000));
    assert_eq!(
        (&matrix.x.values[1], &matrix.x.until[1]),
        (&json!(6), &json!(11))
    );
    let world = World::begin(grid(falling, texts(200)).define());
    let error = arrange(&world, "x", Some("y"), "out").unwrap_err();
    assert_eq!(error, MatrixError::TooLarge { cells: 20_000 });
}

#[test]
fn variables_of_nested_loops_have_their_own_lists() {
    let lists = Items::Literal(vec![json!([1, 2]), json!([2, 3, 4])]);
    let flow = each("x", lists, each("y", computed("x"), step("a")));
    let mut world = World::begin(flow.define());
    for place in ["0-0", "0-1", "1-0", "1-1", "1-2"] {
        world.succeed(&format!("a:{place}"));
    }
    assert_eq!(found(&find(&world, "y == 2", |_| {})), ["0-1", "1-0"]);
    let inner = |it: &mut Search| it.within = "1".parse().unwrap();
    assert_eq!(found(&find(&world, "y == 2", inner)), ["1-0"]);
    let matrix = arrange(&world, "y", None, "out").unwrap();
    assert_eq!(matrix.x.values, [1, 2, 3, 4].map(Value::from));
    assert_eq!(matrix.started, [1, 2, 1, 1]);
    let error = arrange(&world, "x", None, "out").unwrap_err();
    assert!(matches!(error, MatrixError::NotPlain { .. }));
}

/// Records that are decoded at each access, as those of a coordinator are.
struct Encoded(BTreeMap<Vec<u8>, Vec<u8>>);

impl Records for Encoded {
    fn get(&self, key: &RecordKey) -> Option<Cow<'_, Record>> {
        let bytes = self.0.get(&key.encode())?;
        Some(Cow::Owned(Record::decode(bytes).unwrap()))
    }

    fn scan(
        &self,
        scan: &Scan,
        after: Option<&RecordKey>,
        limit: usize,
    ) -> Vec<(RecordKey, Record)> {
        let prefix = scan.prefix_bytes();
        let after = after.map(|after| [after.encode(), vec![0]].concat());
        let found = self.0.range(after.unwrap_or_else(|| prefix.clone())..);
        let found = found.take_while(|(key, _)| key.starts_with(&prefix));
        let decode = |(key, value): (&Vec<u8>, &Vec<u8>)| {
            (
                RecordKey::decode(key).unwrap(),
                Record::decode(value).unwrap(),
            )
        };
        found.take(limit).map(decode).collect()
    }
}

/// Returns the views of the sweep that read all iterations, as JSON.
fn views(world: &World, records: &impl Records) -> Value {
    let (plan, node) = (&world.plan, world.node("a"));
    let search = Search {
        condition: Some("state == 'failed' && x > 1".to_owned()),
        limit: 50,
        count: true,
        ..Search::default()
    };
    let query = MatrixQuery {
        x: "x".to_owned(),
        y: Some("y".to_owned()),
        value: Some("out".to_owned()),
        ..MatrixQuery::default()
    };
    json!({
        "found": view::find_iterations(plan, records, node, &search).unwrap(),
        "progress": view::progress(plan, records, node, None, world.now),
        "failures": view::failures(plan, records, node, None),
        "matrix": view::matrix(plan, records, node, &query).unwrap(),
        "states": view::states(plan, records, node, None).unwrap(),
    })
}

#[test]
fn views_are_the_same_on_encoded_records() {
    let world = sweep();
    let encoded = world.records.all();
    let encoded = encoded.map(|(key, record)| (key.encode(), record.encode().unwrap()));
    let shown = views(&world, &Encoded(encoded.collect()));
    assert_eq!(shown["found"]["items"].as_array().unwrap().len(), 3);
    assert_eq!(shown, views(&world, &world.records));
}
