//! The definition of a dynamic workflow, which grows during its run.
//!
//! ```text
//!   parallel ─┬─ the function: a step with `dynamic`
//!             ├─ for_each without lists ── callee 0
//!             └─ for_each without lists ── callee 1
//! ```
//!
//! Each call is one iteration of its callee, so ten thousand calls of a step need only two nodes.

use std::sync::LazyLock;

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::{Definition, Installation, Node, NodeKind};
use crate::expression::Template;
use crate::ids::NodeId;

/// The variable with the arguments of a call.
pub const CALL: &str = "call";
/// The argument of a call for [`Step::used_again`](super::Step::used_again). No key contains it.
pub const USED_AGAIN: &str = "MESON_USED_AGAIN";

/// Gives a dynamic function the time of its run.
pub(crate) static SCHEDULED_TIME: LazyLock<Template> =
    LazyLock::new(|| Template("${{ run.scheduled_at }}".to_owned()));

/// The settings of the function of a dynamic workflow.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct Dynamic {
    /// The file of the bundle with the steps and workflows that the function may call.
    pub catalog: String,
    /// The digests of the stored files that the catalog refers to. A run keeps only those that its definition names.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub files: Vec<String>,
    /// Whether a graph reads its result.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub for_graph: bool,
    /// The packages of the steps in the catalog. A coordinator replaces them by steps that install them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub installations: Vec<Installation>,
}

/// What a dynamic function calls: one step, or a small flow such as a search.
#[derive(Debug, Clone, PartialEq)]
pub struct Callee {
    /// The function recognizes the callee by it, when it runs again.
    pub key: String,
    /// See [`Definition::format`].
    pub format: u16,
    /// Numbered from 0, which is the root.
    pub nodes: Vec<Node>,
    /// The step whose outputs a call returns.
    pub result: String,
}

impl NodeKind {
    /// Returns whether the iterations of this node are the calls of a callee.
    pub fn is_calls(&self) -> bool {
        matches!(self, Self::ForEach { over, .. } if over.is_empty())
    }

    pub(crate) fn children_mut(&mut self) -> Vec<&mut NodeId> {
        match self {
            Self::Step(_) => Vec::new(),
            Self::Sequence(children)
            | Self::Parallel {
                branches: children, ..
            } => children.iter_mut().collect(),
            Self::Graph(graph) => graph.children.iter_mut().collect(),
            Self::ForEach { body, .. } | Self::Repeat { body, .. } => vec![body],
            Self::When {
                then, otherwise, ..
            } => std::iter::once(then).chain(otherwise).collect(),
        }
    }
}

impl Definition {
    /// Returns the step with the function of a dynamic workflow. `None`: the workflow is a graph.
    pub fn function(&self) -> Option<NodeId> {
        self.steps()
            .find(|(_, it)| it.dynamic.is_some())
            .map(|(node, _)| node)
    }

    /// Returns the parallel node around the function, with its branches.
    fn around_function(&mut self) -> Option<(NodeId, &mut Vec<NodeId>)> {
        let parent = self.node(self.function()?).parent?;
        match &mut self.nodes.get_mut(parent.0 as usize)?.kind {
            NodeKind::Parallel { branches, .. } => Some((parent, branches)),
            _ => None,
        }
    }

    /// Appends the nodes of a callee, without a check. Does nothing in a graph workflow.
    pub fn add_callee(&mut self, callee: Callee) {
        self.format = self.format.max(callee.format);
        let calls = NodeId(u32::try_from(self.nodes.len()).unwrap_or(u32::MAX));
        let moved = |node: NodeId| NodeId(node.0.saturating_add(calls.0).saturating_add(1));
        let Some((parent, branches)) = self.around_function() else {
            return;
        };
        branches.push(calls);
        let kind = NodeKind::ForEach {
            over: Vec::new(),
            zip: false,
            body: moved(NodeId(0)),
            max_parallel: None,
            max_failures: 1.0,
        };
        self.nodes.push(Node {
            parent: Some(parent),
            kind,
        });
        for Node { parent, mut kind } in callee.nodes {
            kind.children_mut()
                .into_iter()
                .for_each(|it| *it = moved(*it));
            self.nodes.push(Node {
                parent: Some(parent.map_or(calls, moved)),
                kind,
            });
        }
    }

    /// Removes what a run has added, so that its definition can start another run.
    pub fn remove_callees(&mut self) {
        if let Some((_, branches)) = self.around_function()
            && let Some(&first) = branches.get(1)
        {
            branches.truncate(1);
            self.nodes.truncate(first.0 as usize);
        }
    }
}
