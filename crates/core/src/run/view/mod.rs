//! The view of a run for users and API clients. Clients rely on the field names.
//!
//! The cost of a view depends on the length of the definition, not on the width of its loops,
//! because loops have counters. The iterations of a step are read in pages.
//!
//! * `bodies`: the types of the view, as JSON.
//! * `not_entered`: why a step has no record yet, and its state.
//! * `iterated`: the summary of a step with several iterations.
//! * `sweep`: the states of all iterations. `failures`: failures with the same `cause`. `progress`: speed, time
//!   left and durations. `matrix`: iterations by the values of loop variables. Each reads all records of a step
//!   once, and uses `loop_variables`.
//! * `search`: iterations for which a condition is true.

mod bodies;
mod cause;
mod cost;
mod failures;
mod iterated;
mod loop_variables;
mod matrix;
mod not_entered;
mod progress;
mod search;
mod sweep;

use std::collections::BTreeMap;

use serde_json::Value;

pub use self::bodies::{
    AskedView, Axis, Distribution, Durations, FailureGroup, FailureGroups, FailureSummary,
    IterationPage, IterationView, Iterations, LoopVariable, Matrix, PauseView, RetriesUsed,
    RunView, StepProgress, StepView, TrainingView, UsageView,
};
pub use self::cause::cause;
pub use self::cost::{Hours, Ledger, Prices, RunCost, StepCost};
pub use self::failures::{MAX_GROUPS, failures};
pub(super) use self::iterated::current_path;
pub use self::matrix::{MatrixError, MatrixQuery, matrix};
pub use self::not_entered::{NotEntered, not_entered};
pub use self::progress::progress;
pub use self::search::{FindError, Search, find_iterations};
pub(super) use self::search::{ITEMS, OF_ITERATION, of_iteration};
pub use self::sweep::{NOT_STARTED, states};
use super::key::{Family, RecordKey, Scan};
use super::plan::Plan;
use super::record::{AttemptPlacement, GroupProgress, GroupRecord, Record, RunState, StepRecord};
use super::records::Records;
use super::scope::Scope;
use super::state::{State, header, journal, samples, status, summary};
use crate::expression::typed;
use crate::ids::{Instance, IterPath, NodeId};

/// Maximum number of iterations in one page.
pub const MAX_PAGE: usize = 1_000;
/// A page also ends when its values need this much [memory](crate::json::memory).
const PAGE_MEMORY: usize = 8 << 20;

/// Returns the view of a run. `None`: the records contain no run.
pub fn run(plan: &Plan, records: &dyn Records) -> Option<RunView> {
    let (header, status) = (header(records)?, status(records)?);
    let state = State::new(plan, records);
    let mut params = header.params.to_map();
    Some(RunView {
        id: header.id.to_string(),
        workflow: header.workflow.clone(),
        state: header.state_name(&status).to_owned(),
        typed_params: typed::take_typed(&mut params),
        params,
        flags: header.flags(),
        owner: header.owner.clone(),
        created_at: header.created_at.to_rfc3339(),
        started_at: header.started_at(&status).map(|at| at.to_rfc3339()),
        finished_at: status.finished_at.map(|at| at.to_rfc3339()),
        error: status.error.clone(),
        failed_because_of: (status.state == RunState::Failed).then(|| failures::of_run(&state)),
        warnings: journal(records).warnings,
        cancelling: status.cancelling.is_some() && status.finished_at.is_none(),
        retries: status.generation,
        version: header.version,
        bundle: header.bundle.clone(),
        tags: header.tags.clone(),
        scheduled_at: header.scheduled_at.map(|at| at.to_rfc3339()),
        time: header.time().to_string(),
        paused: status.paused.as_ref().map(PauseView::from),
        steps: in_order(plan)
            .into_iter()
            .filter_map(|node| view_step(&state, node))
            .collect(),
    })
}

/// Returns the view of one step.
pub fn step(plan: &Plan, records: &dyn Records, node: NodeId) -> Option<StepView> {
    view_step(&State::new(plan, records), node)
}

/// Returns a page of a step's iterations, starting after `after`. It has at most `limit` and
/// [`MAX_PAGE`] items.
pub fn iterations(
    plan: &Plan,
    records: &dyn Records,
    node: NodeId,
    after: Option<&IterPath>,
    limit: usize,
) -> IterationPage {
    let limit = limit.clamp(1, MAX_PAGE);
    let after = after.map(|path| {
        RecordKey::Instance(Instance {
            node,
            path: path.clone(),
        })
    });
    let scan = Scan::below(Family::Instance, node, IterPath::default());
    let page = records.scan(&scan, after.as_ref(), limit);
    let (mut items, mut memory, mut full) = (Vec::new(), 0, page.len() == limit);
    for (key, record) in page {
        if memory >= PAGE_MEMORY {
            full = true;
            break;
        }
        if let (Some(instance), Record::Step(record)) = (key.instance(), record) {
            let view = view_iteration(plan, records, instance, &record);
            memory += memory_of(&view);
            items.push(view);
        }
    }
    IterationPage {
        next: items
            .last()
            .filter(|_| full)
            .map(|last| last.iteration.clone()),
        items,
        count: None,
    }
}

fn memory_of(view: &IterationView) -> usize {
    let all = [
        &view.items,
        &view.typed_items,
        &view.outputs,
        &view.typed_outputs,
    ];
    let values = all.into_iter().flat_map(BTreeMap::values);
    values.map(crate::json::memory).sum()
}

/// Returns the loop variables of a step instance with their values. Empty if they cannot be read.
pub fn items(plan: &Plan, records: &dyn Records, instance: &Instance) -> BTreeMap<String, Value> {
    let items = Scope::new(plan, records, instance).labels();
    typed::all_plain(items.unwrap_or_default())
}

/// Returns whether a surrounding loop has too few iterations for this path.
pub fn is_beyond(plan: &Plan, records: &dyn Records, node: NodeId, path: &IterPath) -> bool {
    plan.loops(node)
        .iter()
        .zip(&path.0)
        .enumerate()
        .any(|(depth, (around, index))| {
            let at = Instance {
                node: *around,
                path: path.prefix(depth),
            };
            match records.get(&RecordKey::Instance(at)).as_deref() {
                Some(Record::Group(GroupRecord {
                    kind: GroupProgress::ForEach(progress),
                    ..
                })) => progress.total.is_some_and(|total| *index >= total),
                _ => false,
            }
        })
}

/// Returns all steps in the order of the flow.
fn in_order(plan: &Plan) -> Vec<NodeId> {
    let mut order = Vec::new();
    let mut ahead = vec![plan.root().node];
    while let Some(node) = ahead.pop() {
        if plan.step(node).is_some() {
            order.push(node);
        }
        ahead.extend(plan.kind(node).children().into_iter().rev());
    }
    order
}

fn view_step(state: &State<'_>, node: NodeId) -> Option<StepView> {
    let step = state.plan.step(node)?;
    let (path, round, iterated) = iterated::newest_path(state, node);
    let mut view = StepView {
        name: step.name.clone(),
        title: if step.title.is_empty() {
            step.name.clone()
        } else {
            step.title.clone()
        },
        kind: step.label().to_owned(),
        program: step.program(),
        state: String::new(),
        attempts: 0,
        retries_used: RetriesUsed::default(),
        outputs: BTreeMap::new(),
        typed_outputs: BTreeMap::new(),
        error: None,
        iterations: None,
        started_at: None,
        finished_at: None,
        retry_at: None,
        host: None,
        mates: Vec::new(),
        pool: None,
        url: None,
        round: round.map(|round| round.saturating_add(1)),
        usage: None,
        asked: None,
        skipped_by: None,
        has_report: false,
        training: None,
        reuse: None,
        hint: None,
    };
    if iterated {
        let summary = summary(state.records, node);
        let iterations = iterated::count(state, node, &summary);
        view.state = iterated::state_of(state, node, &path, &summary, iterations)
            .name()
            .to_owned();
        view.attempts = summary.attempts;
        view.iterations = Some(iterations);
        let samples = samples(state.records, node);
        (view.usage, view.hint) = (UsageView::of(&samples), samples.hint());
        return Some(view);
    }
    let instance = Instance { node, path };
    let record = state.step(&instance);
    match record.filter(|_| !state.is_outdated_cleanup(&instance)) {
        None => view.state = not_entered::state_of(state, &instance).name().to_owned(),
        Some(record) => {
            view.state = record.state.name().to_owned();
            view.attempts = u64::from(record.attempt.0);
            let [step, platform, timeout, out_of_memory] = record.failures;
            view.retries_used = RetriesUsed {
                step,
                platform,
                timeout,
                out_of_memory,
            };
            view.usage = record.usage.as_deref().map(UsageView::one);
            view.asked = AskedView::of(&record);
            view.outputs = outputs_or_left(state.records, &instance, &record);
            view.typed_outputs = typed::take_typed(&mut view.outputs);
            view.error = record
                .failure
                .as_ref()
                .map(|failure| failure.message.clone());
            view.started_at = record.started_at.map(|at| at.to_rfc3339());
            view.finished_at = record.ended_at.map(|at| at.to_rfc3339());
            view.skipped_by = record.skipped_by.as_deref().map(str::to_owned);
            view.has_report = record.has_report;
            view.training = TrainingView::of(&record);
            view.reuse = record.reuse.as_deref().map(ToString::to_string);
            view.retry_at = record.retry_at().map(|at| at.to_rfc3339());
            view.host = place(record.place.as_deref(), |place| &place.host);
            view.mates = mates(record.place.as_deref());
            view.pool = place(record.place.as_deref(), |place| &place.pool);
            view.url = record.place.as_ref().and_then(|place| place.url.clone());
        }
    }
    Some(view)
}

fn outputs_or_left(
    records: &dyn Records,
    instance: &Instance,
    record: &StepRecord,
) -> BTreeMap<String, Value> {
    match record
        .left
        .as_ref()
        .filter(|_| record.skipped_by.is_none() && !record.state.is_success())
    {
        Some(files) => [(files.name.clone(), files.to_value())].into(),
        None => typed_outputs(records, instance),
    }
}

fn outputs(records: &dyn Records, instance: &Instance) -> BTreeMap<String, Value> {
    typed::all_plain(typed_outputs(records, instance))
}

fn typed_outputs(records: &dyn Records, instance: &Instance) -> BTreeMap<String, Value> {
    match records
        .get(&RecordKey::Outputs(instance.clone()))
        .as_deref()
    {
        Some(Record::Outputs(outputs)) => outputs.clone(),
        _ => BTreeMap::new(),
    }
}

fn view_iteration(
    plan: &Plan,
    records: &dyn Records,
    instance: &Instance,
    record: &StepRecord,
) -> IterationView {
    let items = Scope::new(plan, records, instance).labels();
    let mut items = BTreeMap::from_iter(items.unwrap_or_default());
    let mut outputs = outputs_or_left(records, instance, record);
    IterationView {
        iteration: instance.path.to_string(),
        typed_items: typed::take_typed(&mut items),
        items,
        state: record.state.name().to_owned(),
        attempts: record.attempt.0,
        typed_outputs: typed::take_typed(&mut outputs),
        outputs,
        error: record
            .failure
            .as_ref()
            .map(|failure| failure.message.clone()),
        started_at: record.started_at.map(|at| at.to_rfc3339()),
        finished_at: record.ended_at.map(|at| at.to_rfc3339()),
        host: place(record.place.as_deref(), |place| &place.host),
        mates: mates(record.place.as_deref()),
        pool: place(record.place.as_deref(), |place| &place.pool),
        url: record.place.as_ref().and_then(|place| place.url.clone()),
        usage: record.usage.as_deref().copied(),
        asked: AskedView::of(record),
        has_report: record.has_report,
        training: TrainingView::of(record),
        reuse: record.reuse.as_deref().map(ToString::to_string),
    }
}

/// Returns the hosts of the other tasks of a gang.
fn mates(place: Option<&AttemptPlacement>) -> Vec<String> {
    let mates = place.into_iter().flat_map(|place| &place.mates);
    mates.map(|mate| mate.host.clone()).collect()
}

/// Returns a part of a location. `None`: it is unknown.
fn place(
    place: Option<&AttemptPlacement>,
    part: impl FnOnce(&AttemptPlacement) -> &String,
) -> Option<String> {
    place.map(part).filter(|part| !part.is_empty()).cloned()
}
