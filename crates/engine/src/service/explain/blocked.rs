//! Explains why a step has not started: which part of the flow has to end first.

use meson_core::definition::Definition;
use meson_core::ids::{Instance, NodeId};
use meson_core::run::record::StepSummary;
use meson_core::run::view::{NotEntered, not_entered};
use meson_core::run::{Plan, Records, RunState, StepState, status, summary};

/// Unfinished predecessors that an explanation names.
const NAMED: usize = 3;

/// Returns the state of a step without a record, and an explanation.
pub(super) fn why_not_started(
    plan: &Plan,
    records: &dyn Records,
    instance: &Instance,
) -> (StepState, String) {
    if let Some(status) = status(records) {
        if status.state != RunState::Running {
            let text = format!("the run {} before this step started", status.state.name());
            return (StepState::UpstreamFailed, text);
        }
        if status.cancelling.is_some() {
            return (StepState::Waiting, "cancelling the run".to_owned());
        }
    }
    let reason = not_entered(plan, records, instance);
    let text = match &reason {
        NotEntered::NotStarted => "the run has not started".to_owned(),
        NotEntered::WaitsFor { node, .. } => waiting_for(plan.definition(), records, &[*node]),
        NotEntered::WaitsForEdges { nodes, .. } => waiting_for(plan.definition(), records, nodes),
        NotEntered::WaitsForIteration {
            progress,
            max_parallel,
        } => {
            let total = progress.total.unwrap_or(0);
            let has_slot = max_parallel.is_none_or(|limit| progress.running < limit);
            match (behind_requests(plan, records, instance.node), max_parallel) {
                (Some(behind), _) if has_slot => behind,
                (_, Some(limit)) => format!(
                    "waiting for a free slot: {} of {total} iterations are done, {} are running, \
                     max_parallel is {limit}",
                    progress.succeeded + progress.failed,
                    progress.running
                ),
                (_, None) => format!(
                    "about to start: {} of {total} iterations have started",
                    progress.next
                ),
            }
        }
        NotEntered::Next => "about to start".to_owned(),
        NotEntered::Skipped => "skipped, because its branch was not taken".to_owned(),
        NotEntered::UpstreamFailed(reason) => {
            format!("not started, because an earlier step failed: {reason}")
        }
    };
    (reason.state(), text)
}

/// Explains an iteration without a request. `None`: no iteration of its step has one.
pub(super) fn behind_requests(plan: &Plan, records: &dyn Records, node: NodeId) -> Option<String> {
    let step = plan.step(node).filter(|it| it.kind.has_task())?;
    (summary(records, node).count(StepState::Requested) > 0).then(|| {
        format!(
            "waiting for resources behind other iterations; explain {} without an iteration to see why",
            step.name
        )
    })
}

/// Names the unfinished steps below these nodes.
fn waiting_for(definition: &Definition, records: &dyn Records, nodes: &[NodeId]) -> String {
    let mut names = Vec::new();
    for leaf in nodes.iter().flat_map(|node| leaves(definition, *node)) {
        let Some(step) = definition.step(leaf) else {
            continue;
        };
        let summary = summary(records, leaf);
        let total: u32 = summary.counts.iter().sum();
        let ended = ended(&summary);
        if total > 0 && ended == total {
            continue;
        }
        let busy = StepState::ALL
            .into_iter()
            .rev()
            .find(|state| !state.is_ended() && summary.count(*state) > 0)
            .unwrap_or(StepState::Waiting);
        names.push(format!("{} ({})", step.name, busy.name()));
    }
    if names.len() > NAMED {
        let more = names.len() - NAMED;
        names.truncate(NAMED);
        names.push(format!("and {more} more"));
    }
    if names.is_empty() {
        return "waiting for the previous steps".to_owned();
    }
    format!("waiting for {}", names.join(", "))
}

fn leaves(definition: &Definition, node: NodeId) -> Vec<NodeId> {
    let mut found = Vec::new();
    let mut open = vec![node];
    while let Some(node) = open.pop() {
        let children = definition.node(node).kind.children();
        if children.is_empty() {
            found.push(node);
        }
        open.extend(children.into_iter().rev());
    }
    found
}

pub(super) fn ended(summary: &StepSummary) -> u32 {
    StepState::ALL
        .into_iter()
        .filter(|state| state.is_ended())
        .map(|state| summary.count(state))
        .sum()
}
