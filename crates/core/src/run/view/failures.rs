//! Groups the failed iterations of a step by cause, and names what each group has in common.

use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::ops::ControlFlow;

use serde_json::Value;

use super::loop_variables::LoopVariables;
use super::sweep::{part, visit};
use super::{FailureGroup, FailureGroups, cause};
use crate::definition::NodeKind;
use crate::ids::{Instance, IterPath, NodeId};
use crate::run::plan::Plan;
use crate::run::record::{StepRecord, StepState};
use crate::run::records::Records;
use crate::run::state::{State, summary};
use crate::units::Timestamp;

/// Maximum number of groups of failures.
pub const MAX_GROUPS: usize = 50;
/// Maximum number of causes that are counted. Failures with further causes count as others.
const MAX_CAUSES: usize = 1_000;

/// Returns the failed iterations of a step, grouped by cause. `None`: `within` does not fit the loops
/// around the step.
pub fn failures(
    plan: &Plan,
    records: &dyn Records,
    node: NodeId,
    within: Option<&IterPath>,
) -> Option<FailureGroups> {
    let state = State::new(plan, records);
    let part = part(&state, node, within)?;
    let mut found = Failures::new(&state, node);
    visit(&state, node, &part, None, |instance, record| {
        found.add(&state, instance, record);
        ControlFlow::Continue(())
    });
    Some(found.groups(&state, MAX_GROUPS))
}

/// Follows the failed nodes from the root, and returns the names of their steps. Within a `for_each` it reads only
/// counters, so it includes failures that an inner node has tolerated.
pub(super) fn of_run(state: &State<'_>) -> Vec<String> {
    let (plan, mut names) = (state.plan, Vec::new());
    // A dynamic function can catch the failures of its calls.
    let mut ahead = vec![(plan.function().unwrap_or_else(|| plan.root()), false)];
    while let Some((mut at, is_counted)) = ahead.pop() {
        if plan.is_cleanup(at.node) || !(is_counted || state.has_failed(&at)) {
            continue;
        }
        if let Some(step) = plan.step(at.node) {
            let counts = summary(state.records, at.node);
            let has_failed = |it: &StepState| it.has_failed() && counts.count(*it) > 0;
            if !is_counted || StepState::ALL.iter().any(has_failed) {
                names.push(step.name.clone());
            }
        } else if !is_counted && let Some(round) = state.round(&at) {
            at.path = at.path.child(round);
        }
        let kind = plan.kind(at.node);
        let is_counted = is_counted || matches!(kind, NodeKind::ForEach { .. });
        let children = kind.children().into_iter().rev();
        ahead.extend(children.map(|child| (at.at(child), is_counted)));
    }
    names
}

/// The failures that were seen so far.
pub(super) struct Failures<'a> {
    variables: LoopVariables<'a>,
    groups: BTreeMap<String, Group>,
    others: u32,
}

struct Group {
    count: u32,
    /// The first of the iterations, with its message.
    example: (Instance, String),
    /// The hash of the value that a loop variable has in all iterations. `None`: the values differ.
    common: Vec<Option<u64>>,
    /// The agent of all iterations. `None`: there are several.
    host: Option<String>,
    /// When the first and the last of them ended.
    ended: Option<(Timestamp, Timestamp)>,
}

impl<'a> Failures<'a> {
    pub(super) fn new(state: &State<'a>, node: NodeId) -> Self {
        Self {
            variables: LoopVariables::new(state, node),
            groups: BTreeMap::new(),
            others: 0,
        }
    }

    /// Returns the number of failed iterations.
    pub(super) fn count(&self) -> u32 {
        self.groups.values().map(|group| group.count).sum::<u32>() + self.others
    }

    /// Returns the number of causes, at most [`MAX_CAUSES`].
    pub(super) fn causes(&self) -> u32 {
        u32::try_from(self.groups.len()).unwrap_or(u32::MAX)
    }

    /// Adds an iteration if it has failed.
    pub(super) fn add(&mut self, state: &State<'a>, instance: &Instance, record: &StepRecord) {
        let failure = record.failure.as_ref();
        let Some(failure) = failure.filter(|_| record.state.has_failed()) else {
            return;
        };
        let cause = cause(&failure.message);
        if !self.groups.contains_key(&cause) && self.groups.len() >= MAX_CAUSES {
            self.others += 1;
            return;
        }
        self.variables.select(state, &instance.path);
        let values = self.variables.all();
        let values: Vec<u64> = values.map(|variable| hash(variable.value())).collect();
        let host = record.place.as_ref().map(|place| &place.host);
        let host = host.filter(|host| !host.is_empty());
        let group = self.groups.entry(cause).or_insert_with(|| Group {
            count: 0,
            example: (instance.clone(), failure.message.clone()),
            common: values.iter().copied().map(Some).collect(),
            host: host.cloned(),
            ended: None,
        });
        group.count += 1;
        for (common, value) in group.common.iter_mut().zip(values) {
            *common = common.filter(|common| *common == value);
        }
        if group.host.as_ref() != host {
            group.host = None;
        }
        if let Some(at) = record.ended_at {
            let (first, last) = group.ended.unwrap_or((at, at));
            group.ended = Some((first.min(at), last.max(at)));
        }
    }

    /// Returns the largest groups.
    pub(super) fn groups(mut self, state: &State<'a>, limit: usize) -> FailureGroups {
        let mut groups: Vec<(String, Group)> =
            std::mem::take(&mut self.groups).into_iter().collect();
        groups.sort_by(|(_, a), (_, b)| {
            let by_count = b.count.cmp(&a.count);
            by_count.then_with(|| a.example.0.path.cmp(&b.example.0.path))
        });
        let smaller = groups.split_off(groups.len().min(limit));
        let others = smaller.iter().map(|(_, group)| group.count).sum::<u32>();
        let groups = groups.into_iter().map(|group| self.describe(state, group));
        FailureGroups {
            groups: groups.collect(),
            others: others + self.others,
        }
    }

    fn describe(&mut self, state: &State<'a>, (cause, group): (String, Group)) -> FailureGroup {
        let (instance, message) = group.example;
        self.variables.select(state, &instance.path);
        let several = group.count > 1;
        let (mut items, mut common) = (BTreeMap::new(), BTreeMap::new());
        for (variable, shared) in self.variables.all().zip(group.common) {
            let Some(value) = variable.value() else {
                continue;
            };
            // A variable with one value says nothing about the failures.
            if several && shared.is_some() && variable.list.len() > 1 {
                common.insert(variable.name.to_owned(), value.clone());
            }
            items.insert(variable.name.to_owned(), value.clone());
        }
        let time = |at: Timestamp| at.to_rfc3339();
        FailureGroup {
            cause,
            count: group.count,
            iteration: instance.path.to_string(),
            items,
            message,
            common,
            host: group.host,
            first_at: group.ended.map(|(first, _)| time(first)),
            last_at: group.ended.map(|(_, last)| time(last)),
        }
    }
}

fn hash(value: Option<&Value>) -> u64 {
    let mut hasher = DefaultHasher::new();
    value.hash(&mut hasher);
    hasher.finish()
}
