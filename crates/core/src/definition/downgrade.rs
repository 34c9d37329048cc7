//! Rewrites graphs for clusters below version 3, which know only sequences and parallel groups.
//!
//! Release 0.2 compiles every workflow file to these nodes, so its files must run on such a cluster. Some steps then
//! wait longer than necessary. None starts earlier.

use super::{Definition, Join, Node, NodeKind, StepKind};
use crate::ids::NodeId;
use crate::order::{MAX_DEPTH, Order, Tree};

impl Definition {
    /// Returns whether this workflow, or a workflow inside it, has a graph.
    pub fn has_graphs(&self) -> bool {
        self.nodes.iter().any(|node| match &node.kind {
            NodeKind::Step(step) => {
                matches!(&step.kind, StepKind::Workflow { definition, .. } if definition.has_graphs())
            }
            kind => matches!(kind, NodeKind::Graph(_)),
        })
    }

    /// Returns the workflow with sequences and parallel groups in place of its graphs. It must be
    /// [valid](crate::validate). A graph with a cleanup step stays, because that step needs version 3 too.
    #[must_use]
    pub fn without_graphs(&self) -> Self {
        let mut copy = Rewrite {
            old: self,
            nodes: Vec::new(),
        };
        let root = copy.node(self.root, None);
        Self {
            nodes: copy.nodes,
            root,
            ..self.clone()
        }
    }
}

struct Rewrite<'d> {
    old: &'d Definition,
    nodes: Vec<Node>,
}

impl Rewrite<'_> {
    /// Adds a node before its children, which `kind` adds.
    fn add(
        &mut self,
        parent: Option<NodeId>,
        kind: impl FnOnce(&mut Self, Option<NodeId>) -> NodeKind,
    ) -> NodeId {
        let index = self.nodes.len();
        let id = NodeId(u32::try_from(index).unwrap_or(u32::MAX));
        self.nodes.push(Node {
            parent,
            kind: NodeKind::Sequence(Vec::new()),
        });
        self.nodes[index].kind = kind(self, Some(id));
        id
    }

    fn node(&mut self, old: NodeId, parent: Option<NodeId>) -> NodeId {
        let mut kind = self.old.node(old).kind.clone();
        if let NodeKind::Graph(graph) = &kind
            && !graph.children.iter().any(|it| self.old.is_cleanup(*it))
            && let Ok(order) = graph.order()
        {
            return self.tree(order.tree(), (&order, &graph.children), 0, parent);
        }
        self.add(parent, |this, id| {
            let mut copy = |child: &mut NodeId| *child = this.node(*child, id);
            match &mut kind {
                NodeKind::Step(step) => {
                    if let StepKind::Workflow { definition, .. } = &mut step.kind {
                        **definition = definition.without_graphs();
                    }
                }
                NodeKind::Sequence(all) | NodeKind::Parallel { branches: all, .. } => {
                    all.iter_mut().for_each(copy);
                }
                NodeKind::Graph(graph) => graph.children.iter_mut().for_each(copy),
                NodeKind::ForEach { body, .. } | NodeKind::Repeat { body, .. } => copy(body),
                NodeKind::When {
                    then, otherwise, ..
                } => std::iter::once(then).chain(otherwise).for_each(copy),
            }
            kind
        })
    }

    fn tree(
        &mut self,
        tree: Tree,
        graph: (&Order, &[NodeId]),
        depth: u32,
        parent: Option<NodeId>,
    ) -> NodeId {
        let all = |this: &mut Self, parts: Vec<Tree>, id| -> Vec<NodeId> {
            let add = |part| this.tree(part, graph, depth + 1, id);
            parts.into_iter().map(add).collect()
        };
        match tree {
            Tree::Item(item) => self.node(graph.1[item], parent),
            Tree::Sequence(parts) => {
                self.add(parent, |this, id| NodeKind::Sequence(all(this, parts, id)))
            }
            Tree::Parallel(parts) => self.add(parent, |this, id| NodeKind::Parallel {
                branches: all(this, parts, id),
                join: Join::All,
            }),
            Tree::Graph(items) => self.tree(phases(graph.0, &items, depth), graph, depth, parent),
        }
    }
}

/// Returns a sequence: the items that wait for no other one, and then the rest. If the tree is deep already, the rest
/// is split in the same way.
fn phases(order: &Order, items: &[usize], depth: u32) -> Tree {
    let mut level_of: Vec<Option<usize>> = vec![None; order.sorted().len()];
    let mut levels: Vec<Vec<Tree>> = Vec::new();
    let mut rest = Vec::new();
    for &item in items {
        let earlier = order.direct(item).iter().filter_map(|it| level_of[*it]);
        let level = earlier.max().map_or(0, |level| level + 1);
        level_of[item] = Some(level);
        if level > 0 && depth < MAX_DEPTH {
            rest.push(item);
            continue;
        }
        levels.resize(levels.len().max(level + 1), Vec::new());
        levels[level].push(Tree::Item(item));
    }
    let rest = (!rest.is_empty()).then(|| order.arrange(rest, depth + 1));
    Tree::Sequence(levels.into_iter().map(Tree::Parallel).chain(rest).collect())
}
