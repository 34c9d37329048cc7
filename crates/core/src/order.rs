//! Orders of items: which item waits for which, and the simplest flow with exactly these waits.
//!
//! Items are numbered from 0. Sequences and parallel groups cannot express every order. If `c` waits for `a`, and `d`
//! for `a` and `b`, these four items need a graph.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BinaryHeap};

/// Depth from which [`Order::tree`] returns graphs. Deeper trees would exceed the limits of a flow.
const MAX_DEPTH: u32 = 16;

/// A flow of items.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Tree {
    Item(usize),
    Sequence(Vec<Tree>),
    Parallel(Vec<Tree>),
    /// Items that do not fit into sequences and parallel groups. Each comes after those that it waits for.
    Graph(Vec<usize>),
}

/// Items that wait for each other. Each waits for the next one, and the last one for the first.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Cycle(pub Vec<usize>);

/// A set of items, with one bit for each.
#[derive(Debug, Clone)]
struct Set(Vec<u64>);

impl Set {
    fn of(items: &[usize], len: usize) -> Self {
        let mut set = Self(vec![0; len.div_ceil(64)]);
        items.iter().for_each(|item| set.insert(*item));
        set
    }

    fn insert(&mut self, item: usize) {
        self.0[item / 64] |= 1 << (item % 64);
    }

    fn contains(&self, item: usize) -> bool {
        self.0[item / 64] >> (item % 64) & 1 == 1
    }

    fn add(&mut self, other: &Self) {
        self.0.iter_mut().zip(&other.0).for_each(|(a, b)| *a |= b);
    }

    fn keep(&mut self, other: &Self) {
        self.0.iter_mut().zip(&other.0).for_each(|(a, b)| *a &= b);
    }

    fn len(&self) -> usize {
        self.0.iter().map(|word| word.count_ones() as usize).sum()
    }
}

/// Which items come before which others, directly or indirectly. It needs one bit for each pair of items.
#[derive(Debug, Clone)]
pub struct Order {
    before: Vec<Set>,
    direct: Vec<Vec<usize>>,
    /// All items, each after those that it waits for.
    sorted: Vec<usize>,
}

impl Order {
    /// Returns the order in which item `n` waits for the items `after[n]`.
    pub fn new(after: &[Vec<usize>]) -> Result<Self, Cycle> {
        let sorted = sort(after)?;
        let mut rank = vec![0; after.len()];
        for (position, item) in sorted.iter().enumerate() {
            rank[*item] = position;
        }
        let mut before = vec![Set(Vec::new()); after.len()];
        let mut direct = after.to_vec();
        for &item in &sorted {
            let mut all = Set::of(&[], after.len());
            // Only a later item can imply the wait for an earlier one.
            direct[item].sort_unstable_by_key(|it| Reverse(rank[*it]));
            direct[item].retain(|&earlier| {
                let is_new = !all.contains(earlier);
                if is_new {
                    all.insert(earlier);
                    all.add(&before[earlier]);
                }
                is_new
            });
            before[item] = all;
        }
        Ok(Self {
            before,
            direct,
            sorted,
        })
    }

    pub fn is_before(&self, first: usize, then: usize) -> bool {
        self.before[then].contains(first)
    }

    /// Returns the items that an item waits for, without those that follow from other waits.
    pub fn direct(&self, item: usize) -> &[usize] {
        &self.direct[item]
    }

    /// Returns all items, each after those that it waits for. Otherwise, smaller numbers come first.
    pub fn sorted(&self) -> &[usize] {
        &self.sorted
    }

    /// Returns a flow with exactly this order. It has graphs only where nothing else fits.
    pub fn tree(&self) -> Tree {
        self.arrange(self.sorted.clone(), 0)
    }

    /// Arranges some of the items, which are [sorted](Self::sorted).
    fn arrange(&self, items: Vec<usize>, depth: u32) -> Tree {
        if let [item] = items[..] {
            return Tree::Item(item);
        }
        if depth >= MAX_DEPTH {
            return Tree::Graph(items);
        }
        let part = |items: Vec<usize>| self.arrange(items, depth + 1);
        let phases = self.phases(&items);
        if phases.len() > 1 {
            return Tree::Sequence(phases.into_iter().map(part).collect());
        }
        match self.branches(&items) {
            branches if branches.len() == 1 => Tree::Graph(items),
            branches => Tree::Parallel(branches.into_iter().map(part).collect()),
        }
    }

    /// Splits the items where all items on one side come before all items on the other side.
    fn phases(&self, items: &[usize]) -> Vec<Vec<usize>> {
        let mut common = Set::of(items, self.before.len());
        let mut earlier = items.to_vec();
        let mut phases = Vec::new();
        for split in (1..items.len()).rev() {
            common.keep(&self.before[items[split]]);
            match common.len() {
                0 => break,
                len if len == split => phases.push(earlier.split_off(split)),
                _ => {}
            }
        }
        phases.push(earlier);
        phases.reverse();
        phases
    }

    /// Splits the items into groups without any order between them.
    fn branches(&self, items: &[usize]) -> Vec<Vec<usize>> {
        // The group of each item is the smallest item that is known to be in it.
        fn group(groups: &mut [usize], mut item: usize) -> usize {
            while groups[item] != item {
                groups[item] = groups[groups[item]];
                item = groups[item];
            }
            item
        }
        let all = Set::of(items, self.before.len());
        let mut groups = vec![0; self.before.len()];
        items.iter().for_each(|item| groups[*item] = *item);
        for item in items {
            for earlier in self.direct[*item].iter().filter(|it| all.contains(**it)) {
                let (a, b) = (group(&mut groups, *item), group(&mut groups, *earlier));
                groups[a.max(b)] = a.min(b);
            }
        }
        let mut branches: BTreeMap<usize, Vec<usize>> = BTreeMap::new();
        for item in items {
            let branch = branches.entry(group(&mut groups, *item));
            branch.or_default().push(*item);
        }
        branches.into_values().collect()
    }
}

/// Returns all items, each after those that it waits for.
fn sort(after: &[Vec<usize>]) -> Result<Vec<usize>, Cycle> {
    let mut next = vec![Vec::new(); after.len()];
    for (item, earlier) in after.iter().enumerate() {
        earlier.iter().for_each(|it| next[*it].push(item));
    }
    let mut open: Vec<usize> = after.iter().map(Vec::len).collect();
    let first = (0..after.len()).filter(|item| open[*item] == 0);
    let mut ready: BinaryHeap<_> = first.map(Reverse).collect();
    let mut sorted = Vec::with_capacity(after.len());
    while let Some(Reverse(item)) = ready.pop() {
        sorted.push(item);
        for later in &next[item] {
            open[*later] -= 1;
            ready.extend((open[*later] == 0).then_some(Reverse(*later)));
        }
    }
    // Each remaining item waits for another remaining one, so a walk along them finds a cycle.
    let mut walk = Vec::new();
    let mut visited = vec![None; after.len()];
    let mut ahead = open.iter().position(|open| *open > 0);
    while let Some(item) = ahead {
        if let Some(start) = visited[item].replace(walk.len()) {
            return Err(Cycle(walk.split_off(start)));
        }
        walk.push(item);
        ahead = after[item].iter().copied().find(|it| open[*it] > 0);
    }
    Ok(sorted)
}
