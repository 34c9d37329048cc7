//! Joins the order that a workflow states with the order that follows from data.
//!
//! Only a parallel group whose branches use each other changes. Its items then wait for exactly their sources and for
//! what a sequence puts before them. sdk/python/src/meson/_graph/edges.py does the same for `local()`.

use std::collections::HashMap;

use crate::order::{Cycle, Order, Tree};

/// A sequence of two groups needs an edge for each pair of their items. Above this number, one join takes their place.
const MAX_PAIRS: usize = 1_024;

/// A flow of items. They are numbered from 0.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Part {
    Item(usize),
    Sequence(Vec<Part>),
    Parallel(Vec<Part>),
    /// Parts, and for each the positions of the earlier parts that it waits for.
    Graph(Vec<Part>, Vec<Vec<usize>>),
}

/// An item that uses an output of another one.
#[derive(Debug, Clone, Copy)]
pub struct Use {
    pub source: usize,
    pub user: usize,
    /// The number of the expression.
    pub read: usize,
}

/// Returns the flow in which each item also waits for its sources. The error has the last use that closes a cycle, and
/// the items of that cycle: its user first, and each before the one that it waits for.
pub fn with_uses(
    part: &Part,
    uses: Vec<Use>,
    is_cleanup: &dyn Fn(usize) -> bool,
) -> Result<Part, (Use, Vec<usize>)> {
    let parts = match part {
        Part::Sequence(parts) | Part::Parallel(parts) if !uses.is_empty() => parts,
        _ => return Ok(part.clone()),
    };
    let mut branch_of = HashMap::new();
    for (branch, part) in parts.iter().enumerate() {
        branch_of.extend(part.items().into_iter().map(|item| (item, branch)));
    }
    let is_inside = |it: &Use| branch_of[&it.source] == branch_of[&it.user];
    let is_parallel = matches!(part, Part::Parallel(_));
    if is_parallel && !uses.iter().all(is_inside) {
        return Edges::new(part, is_cleanup).arrange(&uses);
    }
    // Between the parts of a sequence, the stated order counts. Validation reports a use that contradicts it.
    let mut inside = vec![Vec::new(); parts.len()];
    for it in uses.into_iter().filter(is_inside) {
        inside[branch_of[&it.user]].push(it);
    }
    let parts = parts.iter().zip(inside);
    let parts = parts.map(|(part, uses)| with_uses(part, uses, is_cleanup));
    let parts = parts.collect::<Result<_, _>>()?;
    Ok(match is_parallel {
        true => Part::Parallel(parts),
        false => Part::Sequence(parts),
    })
}

impl Part {
    fn items(&self) -> Vec<usize> {
        match self {
            Self::Item(item) => vec![*item],
            Self::Sequence(parts) | Self::Parallel(parts) | Self::Graph(parts, _) => {
                parts.iter().flat_map(Self::items).collect()
            }
        }
    }
}

/// The items of a parallel group as the nodes of a graph. Node `n` is `items[n]`. Further nodes are joins.
struct Edges {
    /// In ascending order.
    items: Vec<usize>,
    /// For each item: whether it is a cleanup step.
    cleanups: Vec<bool>,
    /// For each node: the nodes that it waits for.
    after: Vec<Vec<usize>>,
}

impl Edges {
    fn new(group: &Part, is_cleanup: &dyn Fn(usize) -> bool) -> Self {
        let mut items = group.items();
        items.sort_unstable();
        let mut edges = Self {
            cleanups: items.iter().map(|item| is_cleanup(*item)).collect(),
            after: vec![Vec::new(); items.len()],
            items,
        };
        edges.add_stated(group);
        edges
    }

    fn node(&self, item: usize) -> usize {
        self.items.partition_point(|it| *it < item)
    }

    /// Adds the edges of the sequences within a part. Returns the first and the last nodes of the part.
    fn add_stated(&mut self, part: &Part) -> (Vec<usize>, Vec<usize>) {
        let (mut first, mut last) = (Vec::new(), Vec::new());
        match part {
            Part::Item(item) => return (vec![self.node(*item)], vec![self.node(*item)]),
            Part::Parallel(parts) | Part::Graph(parts, _) => {
                for part in parts {
                    let ends = self.add_stated(part);
                    first.extend(ends.0);
                    last.extend(ends.1);
                }
            }
            Part::Sequence(parts) => {
                for (position, part) in parts.iter().enumerate() {
                    let (starts, ends) = self.add_stated(part);
                    if last.len().min(starts.len()) > 1 && last.len() * starts.len() > MAX_PAIRS {
                        let join = vec![self.after.len()];
                        self.after.push(std::mem::replace(&mut last, join));
                    }
                    starts.iter().for_each(|it| self.after[*it].extend(&last));
                    // A cleanup step runs if any step of its sequence has started, so it has an edge from each.
                    if let Part::Item(item) = part
                        && let node = self.node(*item)
                        && self.cleanups[node]
                    {
                        let earlier = parts[..position].iter().flat_map(Part::items);
                        let earlier: Vec<usize> = earlier.map(|it| self.node(it)).collect();
                        self.after[node].extend(earlier);
                    }
                    if first.is_empty() {
                        first = starts;
                    }
                    if !ends.is_empty() {
                        last = ends;
                    }
                }
            }
        }
        (first, last)
    }

    fn arrange(mut self, uses: &[Use]) -> Result<Part, (Use, Vec<usize>)> {
        for it in uses {
            let (source, user) = (self.node(it.source), self.node(it.user));
            self.after[user].push(source);
        }
        let order = Order::new(&self.after).map_err(|cycle| self.explain(cycle, uses))?;
        // In another sequence, a cleanup step would follow other steps.
        let tree = match self.cleanups.contains(&true) {
            true => Tree::Graph(order.sorted().to_vec()),
            false => order.tree(),
        };
        Ok(self.part(tree, &order))
    }

    fn explain(&self, Cycle(nodes): Cycle, uses: &[Use]) -> (Use, Vec<usize>) {
        let items = nodes.iter().filter_map(|node| self.items.get(*node));
        let mut items: Vec<usize> = items.copied().collect();
        let position: HashMap<usize, usize> = items.iter().copied().zip(0..).collect();
        let on_cycle = |it: &Use| {
            let user = *position.get(&it.user)?;
            (items[(user + 1) % items.len()] == it.source).then_some((*it, user))
        };
        // The stated order alone has no cycle.
        let (closing, user) = uses.iter().rev().find_map(on_cycle).unwrap_or((uses[0], 0));
        items.rotate_left(user);
        (closing, items)
    }

    fn part(&self, tree: Tree, order: &Order) -> Part {
        let all = |trees: Vec<Tree>| trees.into_iter().map(|it| self.part(it, order)).collect();
        match tree {
            Tree::Item(node) => match self.items.get(node) {
                Some(item) => Part::Item(*item),
                None => Part::Sequence(Vec::new()),
            },
            Tree::Sequence(trees) => Part::Sequence(all(trees)),
            Tree::Parallel(trees) => Part::Parallel(all(trees)),
            Tree::Graph(nodes) => {
                let position: HashMap<usize, usize> = nodes.iter().copied().zip(0..).collect();
                let waits = |node: &usize| {
                    let earlier = match self.cleanups.get(*node) {
                        Some(true) => &self.after[*node],
                        _ => order.direct(*node),
                    };
                    let earlier = earlier.iter().filter_map(|it| position.get(it).copied());
                    let mut earlier: Vec<usize> = earlier.collect();
                    earlier.sort_unstable();
                    earlier.dedup();
                    earlier
                };
                let after = nodes.iter().map(waits).collect();
                Part::Graph(all(nodes.into_iter().map(Tree::Item).collect()), after)
            }
        }
    }
}
