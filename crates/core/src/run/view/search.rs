//! Finds the iterations of a step for which a condition is true.

use std::ops::ControlFlow;

use serde_json::{Map, Value, json};

use super::loop_variables::LoopVariables;
use super::sweep::visit;
use super::{IterationPage, MAX_PAGE, outputs, view_iteration};
use crate::expression::{EvalError, Filter, FilterError, Reference};
use crate::ids::{Instance, IterPath, NodeId};
use crate::run::limits;
use crate::run::plan::{Plan, depth};
use crate::run::record::StepRecord;
use crate::run::records::Records;
use crate::run::scope::{Scope, outputs_of};
use crate::run::state::State;
use crate::units::Timestamp;

/// Variables of an iteration in conditions, besides those of the workflow language.
pub(in crate::run) const OF_ITERATION: [&str; 9] = [
    "state",
    "error",
    "seconds",
    "attempts",
    "host",
    "started_at",
    "finished_at",
    "iteration",
    ITEMS,
];
/// The map with all loop variables. It also has those with the name of another variable.
pub(in crate::run) const ITEMS: &str = "items";
/// Maximum number of iterations that are read for one page.
const MAX_READ: u32 = 100_000;

/// The iterations to find.
#[derive(Debug, Clone, Default)]
pub struct Search {
    /// A CEL expression. `None`: all iterations.
    pub condition: Option<String>,
    /// Only iterations below this iteration of the outer loops.
    pub within: IterPath,
    /// Only iterations after this one.
    pub after: Option<IterPath>,
    /// Maximum number of items in the page.
    pub limit: usize,
    /// Whether to count all matches.
    pub count: bool,
    pub now: Timestamp,
}

/// Returns a page of the iterations that match. The search for one page is limited, so a page can be
/// short or empty although there are more matches.
///
/// # Errors
/// The condition is invalid, or too expensive for an iteration.
pub fn find_iterations(
    plan: &Plan,
    records: &dyn Records,
    node: NodeId,
    search: &Search,
) -> Result<IterationPage, FindError> {
    let state = State::new(plan, records);
    let condition = search.condition.as_deref();
    let condition = condition.map(|source| Condition::new(&state, node, source, search.now));
    let mut condition = condition.transpose()?;
    let limit = search.limit.clamp(1, MAX_PAGE);
    let (mut page, mut count, mut read) = (IterationPage::default(), 0, 0);
    // The last iteration that was read while the page had room.
    let mut last = None;
    let (mut failed, mut memory) = (None, 0);
    let after = search.after.as_ref();
    let stopped = visit(&state, node, &search.within, after, |instance, record| {
        let has_room = page.items.len() < limit && memory < super::PAGE_MEMORY;
        let is_over = read == MAX_READ || condition.as_ref().is_some_and(Condition::is_spent);
        if is_over || !(has_room || search.count) {
            return ControlFlow::Break(());
        }
        read += 1;
        if has_room {
            last = Some(instance.path.clone());
        }
        match condition
            .as_mut()
            .map(|it| it.matches(&state, instance, record))
        {
            Some(Err(error)) => {
                failed = Some(error);
                return ControlFlow::Break(());
            }
            Some(Ok(false)) => return ControlFlow::Continue(()),
            Some(Ok(true)) | None => {}
        }
        count += 1;
        if has_room {
            let view = view_iteration(plan, records, instance, record);
            memory += super::memory_of(&view);
            page.items.push(view);
        }
        ControlFlow::Continue(())
    });
    if let Some(error) = failed {
        return Err(error.into());
    }
    let has_more = stopped || usize::try_from(count).is_ok_and(|count| count > page.items.len());
    page.next = last.filter(|_| has_more).map(|path| path.to_string());
    page.count = (search.count && !stopped).then_some(count);
    Ok(page)
}

/// Why no iterations can be searched.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum FindError {
    #[error(transparent)]
    Filter(#[from] FilterError),
    #[error(transparent)]
    Eval(#[from] EvalError),
}

/// A condition for the iterations of one step.
pub(super) struct Condition<'a> {
    filter: Filter,
    node: NodeId,
    step: &'a str,
    /// Outputs of the step that the condition reads.
    outputs: Vec<&'a str>,
    variables: LoopVariables<'a>,
    /// The values for the last iteration.
    context: Value,
    /// References to parameters and other steps.
    others: Vec<Reference>,
    /// Whether the values of `others` are the same for all iterations and were read.
    is_read: bool,
    now: Timestamp,
    /// Number of steps of all evaluations.
    spent: u64,
}

impl<'a> Condition<'a> {
    pub(super) fn new(
        state: &State<'a>,
        node: NodeId,
        source: &str,
        now: Timestamp,
    ) -> Result<Self, FilterError> {
        let plan = state.plan;
        let variables = LoopVariables::new(state, node);
        let step = plan.step(node).map_or("", |step| step.name.as_str());
        let mut known: Vec<&str> = variables.all().map(|variable| variable.name).collect();
        known.extend([step].into_iter().chain(OF_ITERATION));
        known.extend(["params", "run", "round", "steps"]);
        let steps = plan
            .definition()
            .steps()
            .map(|(_, step)| step.name.as_str());
        known.extend(steps.filter(|name| *name != step));
        let filter = Filter::new(source, &known)?;
        let is_other = |reference: &&Reference| {
            let root = reference.root.as_str();
            root != step && !OF_ITERATION.contains(&root) && variables.find(root).is_none()
        };
        let others = filter.references().iter().filter(is_other).cloned();
        let others: Vec<Reference> = others.collect();
        let mut outputs: Vec<&'a str> = plan.step(node).into_iter().flat_map(outputs_of).collect();
        let unknown = filter.references().iter().find_map(|reference| {
            let output = reference.path.first()?.as_str();
            let is_unknown = reference.root == step && !outputs.contains(&output);
            is_unknown.then_some(output)
        });
        if let Some(unknown) = unknown {
            let known = outputs.iter().map(|output| format!("{step}.{output}"));
            let known: Vec<String> = known.collect();
            return Err(FilterError::UnknownVariable {
                name: format!("{step}.{unknown}"),
                known: match known.is_empty() {
                    true => "other variables, because the step has no outputs".to_owned(),
                    false => known.join(", "),
                },
            });
        }
        outputs.retain(|output| {
            let mut references = filter.references().iter();
            references
                .any(|it| it.root == step && it.path.first().is_none_or(|first| first == output))
        });
        Ok(Self {
            filter,
            node,
            step,
            outputs,
            variables,
            context: Value::Object(Map::new()),
            others,
            is_read: false,
            now,
            spent: 0,
        })
    }

    /// Returns whether the search has to end, because evaluations took too many steps.
    fn is_spent(&self) -> bool {
        self.spent > limits::SELECTION_FUEL
    }

    /// Returns whether the condition is true for an iteration.
    pub(super) fn matches(
        &mut self,
        state: &State<'a>,
        instance: &Instance,
        record: &StepRecord,
    ) -> Result<bool, EvalError> {
        if self.is_spent() {
            return Err(EvalError::TooExpensive {
                expression: self.filter.source().to_owned(),
                limit: limits::SELECTION_FUEL,
            });
        }
        // Most conditions begin with the state. Comparing it here avoids most evaluations.
        let fixed = self.filter.fixed("state");
        if fixed.is_some_and(|fixed| fixed != record.state.name()) {
            return Ok(false);
        }
        self.read_others(state, instance)?;
        self.variables.select(state, &instance.path);
        let Value::Object(context) = &mut self.context else {
            return Ok(false);
        };
        let mut own = None;
        for reference in self.filter.references() {
            let root = reference.root.as_str();
            let value = if root == ITEMS {
                let items = self.variables.all();
                let items = items.filter_map(|it| Some((it.name.to_owned(), it.value()?.clone())));
                Value::Object(items.collect())
            } else if OF_ITERATION.contains(&root) {
                of_iteration(root, instance, Some(record), Some(self.now))
            } else if let Some(variable) = self.variables.find(root) {
                variable.value().cloned().unwrap_or_default()
            } else if root == self.step {
                let is_done = record.state.is_success();
                let read = || match is_done {
                    true => outputs(state.records, instance),
                    false => Default::default(),
                };
                let outputs = own.get_or_insert_with(read);
                let value = |name: &&str| {
                    let value = outputs.get(*name).cloned().unwrap_or_default();
                    ((*name).to_owned(), value)
                };
                Value::Object(self.outputs.iter().map(value).collect())
            } else {
                continue;
            };
            context.insert(reference.root.clone(), value);
        }
        self.filter.matches(&self.context, &mut self.spent)
    }

    /// Reads parameters and outputs of other steps.
    fn read_others(&mut self, state: &State<'a>, instance: &Instance) -> Result<(), EvalError> {
        if self.others.is_empty() || self.is_read {
            return Ok(());
        }
        let scope = Scope::new(state.plan, state.records, instance);
        self.context = scope.context(&self.others)?;
        let mut others = self.others.iter();
        self.is_read = others.all(|reference| depth(state.plan, self.node, reference) == 0);
        Ok(())
    }
}

/// Returns the value of a variable of [`OF_ITERATION`], except for the loop variables. It is null if
/// there is no record.
pub(in crate::run) fn of_iteration(
    name: &str,
    instance: &Instance,
    record: Option<&StepRecord>,
    now: Option<Timestamp>,
) -> Value {
    let Some(record) = record else {
        return Value::Null;
    };
    match name {
        "state" => json!(record.state.name()),
        "error" => json!(record.failure.as_ref().map(|failure| &failure.message)),
        "seconds" => {
            let end = record.ended_at.or(now);
            let times = record.started_at.zip(end);
            json!(times.map(|(start, end)| end.since(start).0 as f64 / 1_000.0))
        }
        "attempts" => json!(record.attempt.0),
        "host" => json!(record.place.as_ref().map(|place| &place.host)),
        "started_at" => json!(record.started_at.map(Timestamp::to_rfc3339)),
        "finished_at" => json!(record.ended_at.map(Timestamp::to_rfc3339)),
        "iteration" => json!(instance.path.to_string()),
        _ => Value::Null,
    }
}
