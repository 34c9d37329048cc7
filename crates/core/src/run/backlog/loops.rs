//! Finds the steps with which the unstarted iterations of a loop will begin, and counts these iterations.

use crate::definition::{Definition, NodeKind};
use crate::ids::{IterPath, NodeId};
use crate::run::key::{Family, Scan};
use crate::run::plan::Plan;
use crate::run::record::StepState;
use crate::run::records::Records;
use crate::run::state::{group, header, status, summary};

/// With more instances of an inner loop, the count ignores its `max_parallel`.
const READ_LOOPS: usize = 16;

/// Returns the number of iterations that have no record yet, and wait only for the resources of this step.
pub fn unstarted(plan: &Plan, records: &dyn Records, step: NodeId) -> u32 {
    opened_by(plan, records, step).map_or(0, |(around, _)| count(plan, records, around, step))
}

/// Returns the loop whose iterations begin with this step, and all steps with which they begin. `None`: an iteration may begin
/// with other steps, so it must not wait behind this one.
pub(super) fn opened_by(
    plan: &Plan,
    records: &dyn Records,
    step: NodeId,
) -> Option<(NodeId, Vec<NodeId>)> {
    let definition = plan.definition();
    let around = *plan.loops(step).last()?;
    let NodeKind::ForEach { body, .. } = &definition.node(around).kind else {
        return None;
    };
    let (first, has_later) = first_steps(definition, *body)?;
    let mut steps = first.iter().filter_map(|it| plan.step(*it));
    let may_have_result = steps.any(|it| it.cache.is_some() || !it.produces.is_empty())
        || status(records)?.generation > 0
        || header(records)?.from.is_some();
    let may_pass = has_later && may_have_result;
    (first.contains(&step) && !may_pass).then_some((around, first))
}

/// Returns the steps that start with a node, and whether others follow. `None`: this depends on the iteration.
fn first_steps(definition: &Definition, top: NodeId) -> Option<(Vec<NodeId>, bool)> {
    let (mut open, mut first, mut has_later) = (vec![top], Vec::new(), false);
    while let Some(node) = open.pop() {
        match &definition.node(node).kind {
            NodeKind::Step(_) => first.push(node),
            NodeKind::Sequence(children) => {
                open.push(*children.first()?);
                has_later |= children.len() > 1;
            }
            NodeKind::Parallel { branches, .. } => open.extend(branches),
            NodeKind::Graph(graph) => {
                for (position, child) in graph.children.iter().enumerate() {
                    match graph.waits_of(position).next() {
                        Some(_) => has_later = true,
                        None => open.push(*child),
                    }
                }
            }
            NodeKind::ForEach { .. } | NodeKind::When { .. } | NodeKind::Repeat { .. } => {
                return None;
            }
        }
    }
    Some((first, has_later))
}

/// Returns how many more iterations a loop could start now. `step` is one of their first steps.
pub(super) fn count(plan: &Plan, records: &dyn Records, around: NodeId, step: NodeId) -> u32 {
    let status = status(records).filter(|it| it.paused.is_none() && !it.is_ending());
    let (Some(status), NodeKind::ForEach { max_parallel, .. }) =
        (status, &plan.definition().node(around).kind)
    else {
        return 0;
    };
    let of_step = summary(records, step);
    // A retry starts the unsuccessful iterations again.
    let is_begun = |it: &StepState| status.generation == 0 || it.is_success() || !it.is_ended();
    let begun = StepState::ALL.into_iter().filter(is_begun);
    let begun: u32 = begun.map(|it| of_step.count(it)).sum();
    let expected = u32::try_from(summary(records, around).expected).unwrap_or(u32::MAX);
    let left = expected.saturating_sub(begun);
    let todo = Scan::below(Family::Todo, around, IterPath::default());
    let loops = records.scan(&todo, None, READ_LOOPS + 1);
    if loops.len() > READ_LOOPS {
        return left;
    }
    let allowed = loops.iter().filter_map(|(key, _)| {
        let progress = group(records, key.instance()?)?.kind.as_loop()?;
        let room = max_parallel
            .unwrap_or(u32::MAX)
            .saturating_sub(progress.running);
        Some(progress.total?.saturating_sub(progress.next).min(room))
    });
    left.min(allowed.sum())
}
