//! The nodes of a definition as a tree, in which parts can be replaced.

use std::collections::{HashMap, HashSet};

use super::edges::{Part, Use, with_uses};
use crate::definition::{Graph, Join, Node, NodeKind, Step};
use crate::expression::Reference;
use crate::ids::NodeId;

pub(super) struct Flow {
    /// The ids of its children have no meaning here.
    kind: NodeKind,
    children: Vec<Self>,
}

impl Flow {
    /// The nodes must form a tree.
    pub(super) fn of(nodes: &[Node], root: NodeId) -> Self {
        let kind = nodes[root.0 as usize].kind.clone();
        let children = kind.children().into_iter().map(|it| Self::of(nodes, it));
        Self {
            children: children.collect(),
            kind,
        }
    }

    pub(super) fn sequence(children: Vec<Self>) -> Self {
        let kind = NodeKind::Sequence(Vec::new());
        Self { kind, children }
    }

    fn parallel(children: Vec<Self>) -> Self {
        let (branches, join) = (Vec::new(), Join::All);
        let kind = NodeKind::Parallel { branches, join };
        Self { kind, children }
    }

    pub(super) fn at_once(steps: Vec<Step>) -> Self {
        let leaf = |step| Self {
            kind: NodeKind::Step(Box::new(step)),
            children: Vec::new(),
        };
        Self::parallel(steps.into_iter().map(leaf).collect())
    }

    fn step(&self) -> Option<&Step> {
        match &self.kind {
            NodeKind::Step(step) => Some(step),
            _ => None,
        }
    }

    fn is_sequence(&self) -> bool {
        matches!(self.kind, NodeKind::Sequence(_))
    }

    /// The group around a dynamic function does not count, because it gets further branches.
    fn is_parallel(&self) -> bool {
        let first = self.children.first().and_then(Self::step);
        matches!(
            self.kind,
            NodeKind::Parallel {
                join: Join::All,
                ..
            }
        ) && first.is_none_or(|it| it.dynamic.is_none())
    }

    fn is_cleanup(&self) -> bool {
        self.step().is_some_and(|it| it.cleanup)
    }

    /// Returns this node and all below it.
    fn all(&self) -> Vec<&Self> {
        let below = self.children.iter().flat_map(Self::all);
        [self].into_iter().chain(below).collect()
    }

    /// Returns what the node reads itself. Parsing is slow, so it leaves out a step that mentions none of `names`.
    fn references(&self, names: &HashSet<&str>) -> Vec<Reference> {
        let Some(step) = self.step() else {
            let all = [
                self.kind.expressions_before(),
                self.kind.expressions_after(),
            ]
            .concat();
            return all
                .iter()
                .flat_map(|it| it.references())
                .flatten()
                .collect();
        };
        let templates = step.templates();
        let mut words = templates
            .iter()
            .flat_map(|(_, it)| it.0.split(|it: char| !it.is_alphanumeric() && it != '_'));
        if words.any(|it| it == "steps" || names.contains(it)) {
            step.references()
        } else {
            Vec::new()
        }
    }

    /// Lets the branches of parallel groups wait for the steps that they use. Returns whether any has to.
    pub(super) fn add_edges(&mut self) -> bool {
        if !self.is_parallel() {
            return (self.children.iter_mut()).fold(false, |any, it| it.add_edges() | any);
        }
        let mut items = Vec::new();
        let stated = std::mem::replace(self, Self::sequence(Vec::new())).split(&mut items);
        let ordered = with_uses(&stated, uses(&items), &|it| items[it].is_cleanup());
        // Validation reports the use that closes a cycle.
        let ordered = ordered.unwrap_or_else(|_| stated.clone());
        let any = (items.iter_mut()).fold(ordered != stated, |any, it| it.add_edges() | any);
        *self = Self::joined(ordered, &mut Vec::from_iter(items.into_iter().map(Some)));
        any
    }

    /// Moves the steps, loops and conditions of its sequences and parallel groups to `items`. Returns their order.
    fn split(self, items: &mut Vec<Self>) -> Part {
        let group = match &self {
            it if it.is_sequence() => Part::Sequence,
            it if it.is_parallel() => Part::Parallel,
            _ => {
                items.push(self);
                return Part::Item(items.len() - 1);
            }
        };
        group(
            self.children
                .into_iter()
                .map(|it| it.split(items))
                .collect(),
        )
    }

    fn joined(part: Part, items: &mut [Option<Self>]) -> Self {
        let mut all = |parts: Vec<Part>| {
            parts
                .into_iter()
                .map(|it| Self::joined(it, items))
                .collect()
        };
        match part {
            Part::Sequence(parts) => Self::sequence(all(parts)),
            Part::Parallel(parts) => Self::parallel(all(parts)),
            Part::Graph(parts, after) => Self {
                children: all(parts),
                kind: NodeKind::Graph(Graph {
                    children: Vec::new(),
                    after,
                }),
            },
            Part::Item(item) => items[item]
                .take()
                .unwrap_or_else(|| Self::sequence(Vec::new())),
        }
    }

    /// Removes groups without effect: a sequence in a sequence, a parallel group in another, and a group of one.
    fn normal(mut self) -> Self {
        let (is_sequence, is_parallel) = (self.is_sequence(), self.is_parallel());
        for child in std::mem::take(&mut self.children)
            .into_iter()
            .map(Self::normal)
        {
            // A cleanup step must not follow the work before its own sequence.
            let has_cleanup = child.children.iter().position(Self::is_cleanup) > Some(0);
            let is_flat = match child.is_sequence() {
                true if is_sequence => self.children.is_empty() || !has_cleanup,
                true => is_parallel && child.children.is_empty(),
                false => is_parallel && child.is_parallel(),
            };
            match is_flat {
                true => self.children.extend(child.children),
                false => self.children.push(child),
            }
        }
        match self.children.len() {
            1 if is_sequence || is_parallel => self.children.remove(0),
            _ => self,
        }
    }

    /// Returns the nodes, with the root first.
    pub(super) fn into_nodes(self) -> Vec<Node> {
        let mut nodes = Vec::new();
        self.normal().add_to(&mut nodes, None);
        nodes
    }

    fn add_to(self, nodes: &mut Vec<Node>, parent: Option<NodeId>) -> NodeId {
        let (at, kind) = (nodes.len(), self.kind);
        let id = NodeId(u32::try_from(at).unwrap_or(u32::MAX));
        nodes.push(Node { parent, kind });
        let ids = Vec::from_iter(
            self.children
                .into_iter()
                .map(|it| it.add_to(nodes, Some(id))),
        );
        match &mut nodes[at].kind {
            NodeKind::Sequence(children)
            | NodeKind::Parallel {
                branches: children, ..
            }
            | NodeKind::Graph(Graph { children, .. }) => *children = ids,
            other => other
                .children_mut()
                .into_iter()
                .zip(ids)
                .for_each(|(it, id)| *it = id),
        }
        id
    }
}

/// Returns which items read the outputs of others.
fn uses(items: &[Flow]) -> Vec<Use> {
    let nodes = items.iter().enumerate();
    let nodes =
        Vec::from_iter(nodes.flat_map(|(item, it)| it.all().into_iter().map(move |it| (item, it))));
    let steps = nodes
        .iter()
        .filter_map(|(item, it)| Some((it.step()?.name.as_str(), *item)));
    let item_of: HashMap<&str, usize> = steps.collect();
    let names = item_of.keys().copied().collect();
    let mut uses = Vec::new();
    for &(user, node) in &nodes {
        for reference in node.references(&names) {
            let source = reference.step().and_then(|it| item_of.get(it));
            if let Some(&source) = source.filter(|it| **it != user) {
                let read = uses.len();
                uses.push(Use { source, user, read });
            }
        }
    }
    uses
}
