//! Explains why a step instance has no record. The reason follows from the enclosing nodes, so
//! skipped branches and steps after a failure need no records.

use std::borrow::Cow;

use crate::definition::{Graph, NodeKind};
use crate::ids::{Instance, NodeId};
use crate::run::plan::Plan;
use crate::run::record::{GroupProgress, GroupRecord, GroupState, LoopProgress, StepState};
use crate::run::records::Records;
use crate::run::state::State;

/// Why a run has not reached a step instance.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum NotEntered {
    /// The run has not reached any enclosing node.
    NotStarted,
    /// The step waits for an earlier node of a sequence.
    WaitsFor {
        node: NodeId,
        /// Whether that node is parallel, and some of its branches have succeeded.
        joining: bool,
    },
    /// The step waits for these children of a graph.
    WaitsForEdges {
        nodes: Vec<NodeId>,
        /// Whether other children that it waits for have succeeded.
        joining: bool,
    },
    /// The loop has not started this iteration yet.
    WaitsForIteration {
        progress: LoopProgress,
        max_parallel: Option<u32>,
    },
    /// The step is the next one to start.
    Next,
    /// The step is on a branch that was not taken, or an enclosing node succeeded without it.
    Skipped,
    /// An enclosing node, or an earlier child of a graph, failed with this error.
    UpstreamFailed(Box<str>),
}

impl NotEntered {
    /// Returns the state of the step for views.
    pub fn state(&self) -> StepState {
        match self {
            Self::WaitsFor { joining: true, .. } | Self::WaitsForEdges { joining: true, .. } => {
                StepState::Activated
            }
            Self::Skipped => StepState::Skipped,
            Self::UpstreamFailed(_) => StepState::UpstreamFailed,
            Self::NotStarted
            | Self::WaitsFor { .. }
            | Self::WaitsForEdges { .. }
            | Self::WaitsForIteration { .. }
            | Self::Next => StepState::Waiting,
        }
    }
}

/// Explains why a step instance without a record was not entered. This describes the flow only, not
/// whether the run as a whole was cancelled.
pub fn not_entered(plan: &Plan, records: &dyn Records, instance: &Instance) -> NotEntered {
    let state = State::new(plan, records);
    let mut reason = explain(&state, instance);
    if let NotEntered::WaitsFor { node, .. } = &mut reason {
        *node = last_entered(&state, *node, instance);
    }
    reason
}

/// Returns the state of a step instance without a record.
pub(super) fn state_of(state: &State<'_>, instance: &Instance) -> StepState {
    explain(state, instance).state()
}

/// Returns the state of a step inside a loop, if no iteration has reached the step.
pub(super) fn state_inside(state: &State<'_>, around: &Instance) -> StepState {
    match valid_group(state, around).map(|group| group.state.clone()) {
        Some(GroupState::Succeeded) => StepState::Skipped,
        Some(GroupState::Failed(_)) => StepState::UpstreamFailed,
        Some(GroupState::Active) | None => state_of(state, around),
    }
}

fn explain(state: &State<'_>, instance: &Instance) -> NotEntered {
    let mut below = instance.clone();
    let mut found = None;
    // Whether the step would be the first one to run in the enclosing nodes.
    let mut first = true;
    while let Some(above) = state.plan.parent(&below) {
        if let Some(group) = valid_group(state, &above) {
            let mut reason = explain_child(state, &above, &group, &below);
            if matches!(reason, NotEntered::Skipped | NotEntered::UpstreamFailed(_)) {
                return reason;
            }
            if let NotEntered::WaitsFor { joining, .. }
            | NotEntered::WaitsForEdges { joining, .. } = &mut reason
            {
                *joining &= first;
            }
            found.get_or_insert(reason);
        }
        let position = state.plan.position(below.node);
        first &= match state.plan.kind(above.node) {
            NodeKind::Sequence(_) => position == 0,
            NodeKind::Graph(graph) => graph.waits_of(position).next().is_none(),
            _ => true,
        };
        below = above;
    }
    found.unwrap_or(NotEntered::NotStarted)
}

/// Explains why an entered node has not entered one of its children.
fn explain_child(
    state: &State<'_>,
    above: &Instance,
    group: &GroupRecord,
    child: &Instance,
) -> NotEntered {
    let kind = state.plan.kind(above.node);
    if let (NodeKind::When { then, .. }, GroupProgress::When { taken: Some(taken) }) =
        (kind, &group.kind)
        && (*then == child.node) != *taken
    {
        return NotEntered::Skipped;
    }
    match (&group.state, kind, &group.kind) {
        (GroupState::Failed(error), ..) => NotEntered::UpstreamFailed(error.clone()),
        (GroupState::Succeeded, ..) => NotEntered::Skipped,
        (GroupState::Active, NodeKind::Sequence(children), _) => {
            let position = state.plan.position(child.node);
            let before = position.checked_sub(1).and_then(|at| children.get(at));
            before.map_or(NotEntered::Next, |&node| NotEntered::WaitsFor {
                node,
                joining: is_joining(state, node, above),
            })
        }
        (
            GroupState::Active,
            NodeKind::ForEach { max_parallel, .. },
            GroupProgress::ForEach(progress),
        ) => NotEntered::WaitsForIteration {
            progress: *progress,
            max_parallel: *max_parallel,
        },
        (GroupState::Active, NodeKind::Graph(graph), _) => explain_edges(state, graph, child),
        (GroupState::Active, ..) => NotEntered::Next,
    }
}

/// Explains why an active graph has not entered one of its children.
fn explain_edges(state: &State<'_>, graph: &Graph, child: &Instance) -> NotEntered {
    let (plan, edges) = (state.plan, state.edges(child));
    let earlier = || graph.waits_of(plan.position(child.node));
    let is_reached = edges.ended as usize == earlier().count();
    match edges.failure {
        // A cleanup step may still run.
        Some(failed) if is_reached || !plan.is_cleanup(child.node) => {
            let group = state.group(&child.at(failed));
            NotEntered::UpstreamFailed(
                match (group.map(|it| it.state.clone()), plan.step(failed)) {
                    (Some(GroupState::Failed(error)), _) => error,
                    (_, Some(step)) => format!("step {} failed", step.name).into(),
                    _ => "it was not a part of the last retry".into(),
                },
            )
        }
        _ if is_reached => NotEntered::Next,
        failure => NotEntered::WaitsForEdges {
            nodes: earlier()
                .filter(|it| !state.is_done(&child.at(*it)))
                .collect(),
            joining: edges.ended > 0 && failure.is_none(),
        },
    }
}

/// Returns whether a parallel node is active and some of its branches have succeeded.
fn is_joining(state: &State<'_>, node: NodeId, above: &Instance) -> bool {
    let path = above.path.clone();
    valid_group(state, &Instance { node, path }).is_some_and(|group| {
        group.state == GroupState::Active
            && matches!(group.kind, GroupProgress::Parallel { succeeded, .. } if succeeded > 0)
    })
}

/// Returns the record of an inner node if it describes the present: the node was entered since the
/// last retry, or was done before.
fn valid_group<'a>(state: &State<'a>, instance: &Instance) -> Option<Cow<'a, GroupRecord>> {
    state.group(instance).filter(|group| {
        group.generation == state.generation() || group.state == GroupState::Succeeded
    })
}

/// Returns the node of a sequence that is running now: the last one before `node`, or `node`
/// itself, that has a record. If there is none, returns `node`.
fn last_entered(state: &State<'_>, node: NodeId, near: &Instance) -> NodeId {
    let parent = state.plan.definition().node(node).parent;
    let Some(NodeKind::Sequence(children)) = parent.map(|parent| state.plan.kind(parent)) else {
        return node;
    };
    let path = near.path.prefix(state.plan.loops(node).len());
    let entered = |node: &&NodeId| {
        let (node, path) = (**node, path.clone());
        state.has_record(&Instance { node, path })
    };
    let until = state.plan.position(node) + 1;
    let earlier = children.iter().take(until).rev();
    earlier.copied().find(|node| entered(&node)).unwrap_or(node)
}
