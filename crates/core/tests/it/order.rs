//! The flow for an order of items.

use meson_core::order::{Cycle, Order, Tree};
use proptest::prelude::*;

/// An item, and one that waits for it.
type Edge = (usize, usize);

/// Writes a tree like `0 (1 | 2) [3, 4, 5, 6]`.
fn text(tree: &Tree) -> String {
    let join = |parts: &[Tree], with| parts.iter().map(text).collect::<Vec<_>>().join(with);
    match tree {
        Tree::Item(item) => item.to_string(),
        Tree::Sequence(parts) => join(parts, " "),
        Tree::Parallel(parts) => format!("({})", join(parts, " | ")),
        Tree::Graph(items) => format!("{items:?}"),
    }
}

fn after(len: usize, edges: &[Edge]) -> Vec<Vec<usize>> {
    let of = |item| (0..len).filter(|it| edges.contains(&(*it, item))).collect();
    (0..len).map(of).collect()
}

#[test]
fn graphs_remain_only_where_nothing_else_fits() {
    let cases: [(usize, &[Edge], &str); 6] = [
        (4, &[(3, 2), (2, 1), (1, 0), (3, 0)], "3 2 1 0"),
        (4, &[(0, 1), (0, 2), (1, 3), (2, 3)], "0 (1 | 2) 3"),
        (4, &[(0, 1), (2, 3)], "(0 1 | 2 3)"),
        (3, &[], "(0 | 1 | 2)"),
        (4, &[(0, 2), (0, 3), (1, 3)], "[0, 1, 2, 3]"),
        (
            6,
            &[(0, 2), (0, 3), (1, 3), (2, 4), (3, 4)],
            "([0, 1, 2, 3] 4 | 5)",
        ),
    ];
    for (len, edges, expected) in cases {
        let order = Order::new(&after(len, edges)).unwrap();
        assert_eq!(text(&order.tree()), expected, "{edges:?}");
    }
}

#[test]
fn cycle_has_only_its_own_items() {
    let order = Order::new(&after(5, &[(1, 0), (2, 1), (3, 2), (1, 3), (4, 2)]));
    assert_eq!(order.unwrap_err(), Cycle(vec![1, 2, 3]));
}

/// Adds the pairs of items that a tree puts in order. Returns its items.
fn pairs(tree: &Tree, order: &Order, found: &mut Vec<(usize, usize)>) -> Vec<usize> {
    let mut items = Vec::new();
    match tree {
        Tree::Item(item) => items.push(*item),
        Tree::Graph(all) => {
            let pairs = all.iter().flat_map(|a| all.iter().map(|b| (*a, *b)));
            found.extend(pairs.filter(|(a, b)| order.is_before(*a, *b)));
            items.extend(all);
        }
        Tree::Sequence(parts) | Tree::Parallel(parts) => {
            for part in parts {
                let inside = pairs(part, order, found);
                if matches!(tree, Tree::Sequence(_)) {
                    found.extend(items.iter().flat_map(|a| inside.iter().map(|b| (*a, *b))));
                }
                items.extend(inside);
            }
        }
    }
    items
}

proptest! {
    #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn tree_has_exactly_the_waits_of_the_edges(edges in prop::collection::vec((0_usize..10, 0_usize..10), 0..30)) {
        let mut expected: Vec<_> = edges.into_iter().filter(|(a, b)| a > b).collect();
        let order = Order::new(&after(10, &expected)).unwrap();
        for via in 0..10 {
            for (a, b) in (0..10).flat_map(|a| (0..10).map(move |b| (a, b))) {
                if expected.contains(&(a, via)) && expected.contains(&(via, b)) {
                    expected.push((a, b));
                }
            }
        }
        let mut found = Vec::new();
        pairs(&order.tree(), &order, &mut found);
        prop_assert_eq!(after(10, &found), after(10, &expected), "{}", text(&order.tree()));
    }

}
