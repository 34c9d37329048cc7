//! Loops over pairs of values.

use meson_core::definition::{Definition, Items, NodeKind};
use meson_core::ids::Attempt;
use meson_core::run::RunState;
use meson_core::run::view::{self, MatrixQuery, Search};
use meson_core::validate::validate;
use serde_json::json;

use crate::flow::{Flow, computed, numbers, seq, step};
use crate::world::{World, at, shell_text};

/// A loop over `x` and `y` in pairs.
fn pairs(x: Items, y: Items) -> Definition {
    let each = Flow::ForEach {
        over: vec![("x".to_owned(), x), ("y".to_owned(), y)],
        max_parallel: None,
        max_failures: 0.0,
        body: Box::new(step("a").shell("${{ x }}${{ y }}")),
    };
    let mut definition = seq([step("lists"), each]).define();
    if let NodeKind::ForEach { zip, .. } = &mut definition.nodes[2].kind {
        *zip = true;
    }
    definition
}

#[test]
fn zip_pairs_values_by_position() {
    let definition = pairs(computed("lists.out"), computed("params.items"));
    let mut world = World::begin(definition);
    world.succeed_with("lists", json!([1, 2, 3]));
    assert_eq!(world.live_names(), ["a:0", "a:1", "a:2"]);
    let text = |index: u32| {
        let spec = world.launch_spec(&at(3, &[index]), Attempt(1));
        shell_text(&spec.unwrap())
    };
    assert_eq!([text(0), text(1), text(2)], ["1a", "2b", "3c"]);

    let search = Search {
        condition: Some("x == 2".to_owned()),
        limit: 10,
        ..Search::default()
    };
    let node = world.node("a");
    let found = view::find_iterations(&world.plan, &world.records, node, &search).unwrap();
    assert_eq!(found.items.len(), 1);
    assert_eq!(found.items[0].items["y"], json!("b"));
    let query = MatrixQuery {
        x: "x".to_owned(),
        y: Some("y".to_owned()),
        ..MatrixQuery::default()
    };
    let matrix = view::matrix(&world.plan, &world.records, node, &query).unwrap();
    assert_eq!(matrix.started, [1, 0, 0, 0, 1, 0, 0, 0, 1]);
}

#[test]
fn computed_lists_of_different_lengths_fail() {
    let mut world = World::begin(pairs(computed("lists.out"), computed("params.items")));
    world.succeed_with("lists", json!([1, 2]));
    assert_eq!(world.state(), RunState::Failed);
    let error = world.error();
    assert!(
        error.contains("zip needs lists of the same length, but x has 2 and y has 3 values"),
        "{error}"
    );
}

#[test]
fn stated_lists_of_different_lengths_are_refused() {
    let problems = validate(&pairs(numbers(2), numbers(3))).unwrap_err();
    assert_eq!(problems[0].code, "lengths");
    // Together they have fewer values than a grid of them.
    assert!(validate(&pairs(numbers(2_000), numbers(2_000))).is_ok());
}

#[test]
fn definitions_without_zip_do_not_store_it() {
    let mut definition = pairs(numbers(2), numbers(2));
    assert!(
        serde_json::to_string(&definition)
            .unwrap()
            .contains("\"zip\":true")
    );
    if let NodeKind::ForEach { zip, .. } = &mut definition.nodes[2].kind {
        *zip = false;
    }
    assert!(!serde_json::to_string(&definition).unwrap().contains("zip"));
}
