//! Selects the iterations that a retry repeats, by a condition.

use std::borrow::Cow;

use serde_json::Value;

use super::limits;
use super::plan::Plan;
use super::record::{GroupProgress, GroupRecord, GroupState, LoopProgress, StepRecord};
use super::records::Records;
use super::scope::Scope;
use super::selection::{IterationSet, Selection};
use super::state::State;
use super::view::{ITEMS, OF_ITERATION, current_path, of_iteration};
use crate::definition::NodeKind;
use crate::expression::{EvalError, Expression, ExpressionError, Filter, FilterError, Reference};
use crate::ids::{Instance, NodeId};

/// The variable with the message of an iteration's failure. It also has failures outside of steps.
const ERROR: &str = "error";

/// Why no iterations can be selected.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum SelectError {
    #[error("the workflow has no for_each, or the step is not in one")]
    NoLoop,
    #[error(
        "the workflow has several loops, and the expression names no variable or step of exactly one"
    )]
    AmbiguousLoop,
    #[error("the run has not reached the loop")]
    NotReached,
    #[error("no unsuccessful iteration matches{reason}")]
    NoMatch {
        /// Why the expression cannot be evaluated, with a separator in front. May be empty.
        reason: String,
    },
    #[error(transparent)]
    Filter(#[from] FilterError),
    #[error(transparent)]
    Eval(#[from] EvalError),
}

impl From<ExpressionError> for SelectError {
    fn from(error: ExpressionError) -> Self {
        Self::Filter(error.into())
    }
}

/// Selects the iterations of a loop that did not succeed and for which `condition` is true.
///
/// The condition can read loop variables, outputs of steps, parameters, and [`OF_ITERATION`]: the state, the
/// error and more of the step that failed. So a condition for
/// [`find_iterations`](super::view::find_iterations) selects the same failures here. The loop is the outermost
/// `for_each` around `from`, or the one with variables or steps that the condition names.
pub fn select(
    plan: &Plan,
    records: &dyn Records,
    from: Option<NodeId>,
    condition: &str,
) -> Result<Selection, SelectError> {
    let references = Expression(condition.to_owned()).references()?;
    let around = find_loop(plan, from, &references)?;
    let mut variables = variables_of(plan, around);
    variables.extend(OF_ITERATION);
    variables.extend(["params", "run", "round", "steps"]);
    variables.extend(
        plan.definition()
            .steps()
            .map(|(_, step)| step.name.as_str()),
    );
    let filter = Filter::new(condition, &variables)?;

    let state = State::new(plan, records);
    let of = Instance {
        node: around,
        path: current_path(&state, around).ok_or(SelectError::NotReached)?,
    };
    let (
        NodeKind::ForEach {
            body, max_failures, ..
        },
        Some(GroupRecord {
            state: end,
            kind: GroupProgress::ForEach(progress),
            ..
        }),
    ) = (plan.kind(around), state.group(&of).map(Cow::into_owned))
    else {
        return Err(SelectError::NotReached);
    };
    let steps: Vec<NodeId> = plan
        .subtree(*body)
        .into_iter()
        .filter(|node| plan.step(*node).is_some() && plan.loops(*node) == plan.loops(*body))
        .collect();
    let (mut iterations, mut other, mut spent) = (IterationSet::default(), None, 0);
    let mut left_out = LoopProgress {
        total: progress.total,
        ..LoopProgress::default()
    };
    for index in 0..progress.total.unwrap_or(0) {
        let iteration = of.inside(*body, index);
        if state.is_done(&iteration) {
            continue;
        }
        let is_own = |it: &&Reference| OF_ITERATION.contains(&it.root.as_str());
        let read = filter.references().iter().filter(|it| !is_own(it));
        let scope = Scope::new(plan, records, &iteration);
        let mut context = scope.context(read)?;
        if let Value::Object(context) = &mut context
            && filter.references().iter().any(|it| is_own(&it))
        {
            let step = stopped_step(&state, &iteration, &steps);
            for reference in filter.references().iter().filter(is_own) {
                let value = match reference.root.as_str() {
                    ITEMS => scope.items()?.into_iter().collect(),
                    ERROR => error_of(&state, &iteration, step.as_ref()).into(),
                    name => of_iteration(name, &iteration, step.as_ref(), None),
                };
                context.insert(reference.root.clone(), value);
            }
        }
        if filter.matches(&context, &mut spent)? {
            iterations.insert(index);
        } else {
            left_out.failed += u32::from(state.has_failed(&iteration));
            other.get_or_insert(context);
        }
        if spent > limits::SELECTION_FUEL {
            return Err(SelectError::Eval(EvalError::TooExpensive {
                expression: condition.trim().to_owned(),
                limit: limits::SELECTION_FUEL,
            }));
        }
    }
    if iterations.is_empty() {
        let problem = other.and_then(|context| filter.problem(&context));
        return Err(SelectError::NoMatch {
            reason: problem.map_or_else(String::new, |problem| format!(": {problem}")),
        });
    }
    // A loop that a user has cancelled is still active.
    let continues = matches!(end, GroupState::Failed(_)) && !left_out.has_failed(*max_failures);
    Ok(Selection {
        of,
        iterations,
        continues,
    })
}

/// Returns the loop whose iterations are selected.
fn find_loop(
    plan: &Plan,
    from: Option<NodeId>,
    references: &[Reference],
) -> Result<NodeId, SelectError> {
    let is_for_each = |node: &NodeId| matches!(plan.kind(*node), NodeKind::ForEach { .. });
    if let Some(step) = from {
        let mut around = plan.loops(step).iter().copied();
        return around.find(is_for_each).ok_or(SelectError::NoLoop);
    }
    let nodes = (0u32..).map(NodeId).take(plan.definition().nodes.len());
    let mut outermost: Vec<NodeId> = nodes
        .filter(|node| is_for_each(node) && !plan.loops(*node).iter().any(is_for_each))
        .collect();
    if outermost.is_empty() {
        return Err(SelectError::NoLoop);
    }
    if outermost.len() > 1 {
        outermost.retain(|node| {
            let mut names = variables_of(plan, *node);
            let steps = plan.subtree(*node).into_iter();
            names.extend(steps.filter_map(|node| Some(plan.step(node)?.name.as_str())));
            references.iter().any(|reference| {
                let name = match reference.path.first() {
                    Some(step) if reference.root == "steps" => step,
                    _ => &reference.root,
                };
                names.contains(&name.as_str())
            })
        });
    }
    match outermost[..] {
        [node] => Ok(node),
        _ => Err(SelectError::AmbiguousLoop),
    }
}

fn variables_of(plan: &Plan, around: NodeId) -> Vec<&str> {
    match plan.kind(around) {
        NodeKind::ForEach { over, .. } => over.iter().map(|(name, _)| name.as_str()).collect(),
        _ => Vec::new(),
    }
}

/// Returns the first failed step of an iteration outside of inner loops, or else the first that did not
/// succeed.
fn stopped_step(state: &State<'_>, iteration: &Instance, steps: &[NodeId]) -> Option<StepRecord> {
    let record = |node: &NodeId| {
        let step = state.step(&iteration.at(*node))?;
        (!step.state.is_success()).then(|| step.into_owned())
    };
    let stopped = steps.iter().filter_map(record);
    stopped.min_by_key(|step| !step.state.has_failed())
}

/// Returns why an iteration failed: the message of its failed step, or the error of its body.
fn error_of(state: &State<'_>, iteration: &Instance, step: Option<&StepRecord>) -> Option<String> {
    let failure = step.filter(|step| step.state.has_failed());
    let failure = failure.and_then(|step| step.failure.as_ref());
    failure.map(|failure| failure.message.clone()).or_else(|| {
        match state.group(iteration).map(Cow::into_owned)?.state {
            GroupState::Failed(error) => Some(error.into()),
            GroupState::Active | GroupState::Succeeded => None,
        }
    })
}
