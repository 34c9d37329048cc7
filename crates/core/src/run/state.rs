//! Reads records, and ignores those that a retry has invalidated.

use std::borrow::Cow;
use std::collections::BTreeMap;

use super::journal::Journal;
use super::key::RecordKey;
use super::plan::Plan;
use super::reads::Reads;
use super::record::{
    EdgeCount, GroupProgress, GroupRecord, GroupState, PartialRetry, Record, Reset, RunHeader,
    RunState, RunStatus, StepRecord, StepSummary,
};
use super::records::Records;
use super::selection::Selection;
use crate::ids::{Instance, IterPath, NodeId};
use crate::sizing::Samples;

/// How far a record is still valid after retries.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum RecordValidity {
    /// Written since the last retry.
    Current,
    /// Written before the last retry. If the node is done, it stays done.
    Older,
    /// The node has to run again. Its lists, rounds and branches are still used.
    Reopened,
    /// Only the number of attempts is still used.
    Void,
}

/// Read access to the records of a run, with its plan.
pub(super) struct State<'a> {
    pub(super) plan: &'a Plan,
    pub(super) records: &'a dyn Records,
    generation: u32,
    resets: Option<Cow<'a, Record>>,
    partial_retries: Option<Cow<'a, Record>>,
    /// Set for an earlier round of a `repeat`: the generation in which it has ended.
    as_of: Option<u32>,
}

pub(super) fn header(records: &dyn Records) -> Option<Cow<'_, RunHeader>> {
    match records.get(&RecordKey::Header)? {
        Cow::Borrowed(Record::Header(header)) => Some(Cow::Borrowed(header)),
        Cow::Owned(Record::Header(header)) => Some(Cow::Owned(*header)),
        _ => None,
    }
}

/// Returns the state of the run. `None`: the run does not exist.
pub fn status(records: &dyn Records) -> Option<Cow<'_, RunStatus>> {
    match records.get(&RecordKey::Status)? {
        Cow::Borrowed(Record::Status(status)) => Some(Cow::Borrowed(status)),
        Cow::Owned(Record::Status(status)) => Some(Cow::Owned(*status)),
        _ => None,
    }
}

/// Returns the number of iterations of a node in each state.
pub fn summary(records: &dyn Records, node: NodeId) -> StepSummary {
    match records.get(&RecordKey::Summary(node)).map(Cow::into_owned) {
        Some(Record::Summary(summary)) => *summary,
        _ => StepSummary::default(),
    }
}

/// Returns the counters of the journal of a dynamic workflow.
pub fn journal(records: &dyn Records) -> Journal {
    match records.get(&RecordKey::Journal).map(Cow::into_owned) {
        Some(Record::Journal(journal)) => *journal,
        _ => Journal::default(),
    }
}

/// Returns the measured usage of a step.
pub(super) fn samples(records: &dyn Records, node: NodeId) -> Cow<'_, Samples> {
    match records.get(&RecordKey::Samples(node)) {
        Some(Cow::Borrowed(Record::Samples(samples))) => Cow::Borrowed(samples),
        Some(Cow::Owned(Record::Samples(samples))) => Cow::Owned(*samples),
        _ => Cow::Owned(Samples::default()),
    }
}

/// Returns the record of a step, also if a retry has invalidated it.
pub fn step_record<'a>(
    records: &'a dyn Records,
    instance: &Instance,
) -> Option<Cow<'a, StepRecord>> {
    match records.get(&RecordKey::Instance(instance.clone()))? {
        Cow::Borrowed(Record::Step(step)) => Some(Cow::Borrowed(step)),
        Cow::Owned(Record::Step(step)) => Some(Cow::Owned(step)),
        _ => None,
    }
}

/// Returns the stored record of an instance. That of a step in a loop, without a path, is the usual one of its iterations.
pub(super) fn stored_reads(records: &dyn Records, instance: &Instance) -> Option<Reads> {
    match records
        .get(&RecordKey::Reads(instance.clone()))?
        .into_owned()
    {
        Record::Reads(reads) => Some(*reads),
        _ => None,
    }
}

/// Returns what the last attempt of an instance has read. `None`: it was not observed.
///
/// Most iterations of a loop read the same, so only the others have their own record. It lacks the packages if these are usual.
pub fn reads_of(records: &dyn Records, instance: &Instance) -> Option<Reads> {
    let usual = stored_reads(records, &Instance::new(instance.node, IterPath::default()))?;
    Some(match stored_reads(records, instance) {
        Some(own) if own.packages.is_empty() => Reads {
            packages: usual.packages,
            ..own
        },
        own => own.unwrap_or(usual),
    })
}

/// Returns the oldest generation whose child run the newest attempt of a step continues. `None`: the attempt starts a new run,
/// because it uses one of the step's own `retries`, or because a cleanup step is involved.
pub fn continues_since(plan: &Plan, records: &dyn Records, instance: &Instance) -> Option<u32> {
    let state = State::new(plan, records);
    let oldest = (0..state.generation).find(|it| state.is_valid(instance, *it))?;
    let is_first = step_record(records, instance)?
        .failures
        .iter()
        .all(|it| *it == 0);
    (is_first && !plan.is_cleanup(instance.node) && plan.releases(instance.node).is_empty())
        .then_some(oldest)
}

pub(super) fn group<'a>(
    records: &'a dyn Records,
    instance: &Instance,
) -> Option<Cow<'a, GroupRecord>> {
    match records.get(&RecordKey::Instance(instance.clone()))? {
        Cow::Borrowed(Record::Group(group)) => Some(Cow::Borrowed(group)),
        Cow::Owned(Record::Group(group)) => Some(Cow::Owned(group)),
        _ => None,
    }
}

/// Returns which records of a node are invalid. Runs without a retry do not store this.
pub(super) fn reset(records: &dyn Records, generation: u32, node: NodeId) -> Reset {
    if generation == 0 {
        return Reset::default();
    }
    match records.get(&RecordKey::Resets).as_deref() {
        Some(Record::Resets(resets)) => resets.0.get(&node).copied().unwrap_or_default(),
        _ => Reset::default(),
    }
}

pub(super) fn validity(reset: Reset, written: u32, generation: u32) -> RecordValidity {
    if written < reset.fresh_below {
        RecordValidity::Void
    } else if written < reset.reopen_below {
        RecordValidity::Reopened
    } else if written < generation {
        RecordValidity::Older
    } else {
        RecordValidity::Current
    }
}

impl<'a> State<'a> {
    pub(super) fn new(plan: &'a Plan, records: &'a dyn Records) -> Self {
        let generation = status(records).map_or(0, |status| status.generation);
        // Runs without a retry have neither.
        let of_retries = |key: RecordKey| {
            let retried = generation > 0;
            retried.then(|| records.get(&key)).flatten()
        };
        Self {
            plan,
            records,
            generation,
            as_of: None,
            resets: of_retries(RecordKey::Resets),
            partial_retries: of_retries(RecordKey::PartialRetries),
        }
    }

    /// Returns the state in which a round of a `repeat` has ended. A later retry invalidates the records of all rounds, but
    /// does not repeat the earlier ones.
    pub(super) fn after_round(plan: &'a Plan, records: &'a dyn Records, body: &Instance) -> Self {
        let state = Self::new(plan, records);
        match state.is_current(body) {
            true => state,
            false => Self {
                as_of: (group(records, body).map(|it| it.generation))
                    .or_else(|| Some(step_record(records, body)?.generation)),
                partial_retries: None,
                ..state
            },
        }
    }

    /// Returns whether the instance was entered since the last retry.
    pub(super) fn is_current(&self, instance: &Instance) -> bool {
        let step = step_record(self.records, instance);
        step.is_some_and(|step| step.generation == self.generation)
            || self.current_group(instance).is_some()
    }

    pub(super) fn generation(&self) -> u32 {
        self.generation
    }

    fn resets(&self) -> &BTreeMap<NodeId, Reset> {
        static NONE: BTreeMap<NodeId, Reset> = BTreeMap::new();
        match self.resets.as_deref() {
            Some(Record::Resets(resets)) => &resets.0,
            _ => &NONE,
        }
    }

    fn reset(&self, node: NodeId) -> Reset {
        let of = |node| self.resets().get(&node).copied().unwrap_or_default();
        let Some(as_of) = self.as_of else {
            return of(node);
        };
        // A later retry may have replaced the reset of this node, but not that of the nodes around it.
        let upwards =
            std::iter::successors(Some(node), |it| self.plan.definition().node(*it).parent);
        let earlier = upwards
            .map(|it| of(it).fresh_below)
            .filter(|it| *it <= as_of);
        Reset {
            fresh_below: earlier.max().unwrap_or(0),
            reopen_below: 0,
        }
    }

    /// Returns whether a user has named this step in the last retry that discarded its result. Such a retry discards no earlier
    /// node, and reopens only the nodes around the step.
    pub(super) fn is_named_by_retry(&self, instance: &Instance) -> bool {
        if self.plan.function().is_some() {
            return journal(self.records)
                .repeated
                .is_some_and(|it| self.plan.step_named(&it) == Some(instance.node));
        }
        let (step, generation) = (instance.node, self.reset(instance.node).fresh_below);
        let fits = |(&node, reset): (&NodeId, &Reset)| {
            (reset.fresh_below != generation || node >= step)
                && (reset.reopen_below != generation || self.plan.child_with(node, step).is_some())
        };
        let discards = |retry: &&PartialRetry| {
            retry.generation > generation
                && retry.fresh.contains(&step)
                && retry.selection.contains(instance)
        };
        match self.partial_retries().iter().rfind(discards) {
            Some(last) => last.fresh.first() == Some(&step),
            None => generation > 0 && self.resets().iter().all(fits),
        }
    }

    pub(super) fn validity(&self, instance: &Instance, written: u32) -> RecordValidity {
        let reset = self.reset(instance.node);
        let of_iteration = self
            .partial_retries()
            .iter()
            .filter(|retry| written < retry.generation && retry.selection.contains(instance))
            .map(|retry| {
                if retry.fresh.contains(&instance.node) {
                    RecordValidity::Void
                } else if retry.reopened.contains(&instance.node) {
                    RecordValidity::Reopened
                } else {
                    RecordValidity::Current
                }
            });
        of_iteration.fold(
            validity(reset, written, self.generation),
            RecordValidity::max,
        )
    }

    /// Returns the retries of some iterations that still matter, the newest last.
    pub(super) fn partial_retries(&self) -> &[PartialRetry] {
        match self.partial_retries.as_deref() {
            Some(Record::PartialRetries(retries)) => retries,
            _ => &[],
        }
    }

    /// Returns the iterations that the last retry repeats. `None`: it was not limited to some
    /// iterations.
    pub(super) fn selection(&self) -> Option<&Selection> {
        let newest = self.partial_retries().last()?;
        (newest.generation == self.generation).then_some(&newest.selection)
    }

    /// Returns whether the last retry repeats some iterations of a loop on another branch of the
    /// same parallel node or graph. Then an unsuccessful branch is not entered again.
    pub(super) fn is_left_out(&self, branch: &Instance) -> bool {
        let (plan, own) = (self.plan, branch.node);
        let Some(of) = self.selection().map(|selection| &selection.of) else {
            return false;
        };
        let parent = plan.parent(branch).filter(|it| plan.encloses(it, of));
        let is_apart = |with_loop| {
            with_loop != own && !plan.is_before(with_loop, own) && !plan.is_before(own, with_loop)
        };
        parent
            .and_then(|parent| plan.child_with(parent.node, of.node))
            .is_some_and(is_apart)
            && !self.is_done(branch)
    }

    /// Returns the state of the edges into a child of a graph, since the last retry.
    pub(super) fn edges(&self, child: &Instance) -> EdgeCount {
        match self
            .records
            .get(&RecordKey::Edges(child.clone()))
            .as_deref()
        {
            Some(Record::Edges(count)) if count.generation == self.generation => *count,
            _ => EdgeCount::default(),
        }
    }

    /// Returns whether a retry has not invalidated a record of this generation.
    pub(super) fn is_valid(&self, instance: &Instance, written: u32) -> bool {
        self.validity(instance, written) != RecordValidity::Void
    }

    /// Returns the record of a step. `None`: there is none, or it is invalid.
    pub(super) fn step(&self, instance: &Instance) -> Option<Cow<'a, StepRecord>> {
        step_record(self.records, instance)
            .filter(|record| self.is_valid(instance, record.generation))
    }

    /// Returns the record of an inner node. `None`: there is none, or it is invalid.
    pub(super) fn group(&self, instance: &Instance) -> Option<Cow<'a, GroupRecord>> {
        group(self.records, instance).filter(|record| self.is_valid(instance, record.generation))
    }

    /// Returns the record of an inner node, if it was entered since the last retry.
    pub(super) fn current_group(&self, instance: &Instance) -> Option<Cow<'a, GroupRecord>> {
        group(self.records, instance).filter(|record| record.generation == self.generation)
    }

    /// Returns whether a run has ever reached the instance.
    pub(super) fn has_record(&self, instance: &Instance) -> bool {
        let key = RecordKey::Instance(instance.clone());
        self.records.get(&key).is_some()
    }

    /// Returns whether the instance is done, so that entering it again would change nothing.
    pub(super) fn is_done(&self, instance: &Instance) -> bool {
        self.result(instance) == Some(true)
    }

    /// Returns whether the instance has failed, and no retry has started it again.
    pub(super) fn has_failed(&self, instance: &Instance) -> bool {
        self.result(instance) == Some(false)
    }

    /// Returns whether the instance succeeded. `None`: it has no result, or has to run again.
    fn result(&self, instance: &Instance) -> Option<bool> {
        let key = RecordKey::Instance(instance.clone());
        let (written, succeeded, failed) = match self.records.get(&key).as_deref()? {
            Record::Step(step) => {
                let state = step.state;
                (step.generation, state.is_success(), state.has_failed())
            }
            Record::Group(GroupRecord {
                generation, state, ..
            }) => {
                let failed = matches!(state, GroupState::Failed(_));
                (*generation, *state == GroupState::Succeeded, failed)
            }
            _ => return None,
        };
        let is_valid = (succeeded || failed)
            && matches!(
                self.validity(instance, written),
                RecordValidity::Current | RecordValidity::Older
            );
        is_valid.then_some(succeeded)
    }

    /// Returns whether the run has not ended.
    pub(super) fn is_running(&self) -> bool {
        status(self.records).is_some_and(|status| status.state == RunState::Running)
    }

    /// Returns whether cleanup steps can run: the run has not ended, and no user has forced its cancellation.
    pub(super) fn cleans_up(&self) -> bool {
        status(self.records)
            .is_some_and(|status| status.state == RunState::Running && !status.is_forced)
    }

    /// Returns whether the instance should run: the flow waits for it, or it is a cleanup step.
    pub(super) fn is_needed(&self, instance: &Instance) -> bool {
        (self.plan.is_cleanup(instance.node) && self.cleans_up()) || self.is_awaited(instance)
    }

    /// Returns whether the flow waits for the instance: all enclosing nodes are active, and the run is not ending, or its
    /// dynamic function cleans up.
    pub(super) fn is_awaited(&self, instance: &Instance) -> bool {
        let is_unwinding = || {
            self.plan.function().is_some() && self.cleans_up() && journal(self.records).is_unwinding
        };
        if status(self.records).is_none_or(|status| status.is_ending()) && !is_unwinding() {
            return false;
        }
        let mut above =
            std::iter::successors(self.plan.parent(instance), |it| self.plan.parent(it));
        above.all(|node| {
            let group = self.current_group(&node);
            group.is_some_and(|it| it.state == GroupState::Active)
        })
    }

    /// Returns the number of iterations of a `for_each`. 0: it was not entered, or has no lists.
    pub(super) fn iterations(&self, instance: &Instance) -> u32 {
        let total = self.group(instance).and_then(|it| it.kind.as_loop()?.total);
        total.unwrap_or(0)
    }

    /// Returns the current round of a `repeat`. `None`: it was not entered.
    pub(super) fn round(&self, instance: &Instance) -> Option<u32> {
        match self.group(instance)?.kind {
            GroupProgress::Repeat { round, .. } => Some(round),
            _ => None,
        }
    }
}
