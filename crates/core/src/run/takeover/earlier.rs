//! Compares the steps of a new run with those of one earlier run.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::calls::Calls;
use super::effects::{Effects, Side};
use super::key::{Key, changes, iteration};
use super::roles::{has_effects, has_own_key, takes_over};
use crate::definition::StepKind;
use crate::ids::{Instance, NodeId, TaskId};
use crate::run::input::Taken;
use crate::run::key::RecordKey;
use crate::run::launch::Resolver;
use crate::run::origin::Origin;
use crate::run::plan::Plan;
use crate::run::record::{Record, RunHeader, StepRecord, StepState};
use crate::run::records::{MemoryRecords, Records};
use crate::run::result::Reuse;
use crate::run::scope::Scope;
use crate::run::state::{State, header};

/// An ended run in memory.
pub struct Earlier {
    plan: Arc<Plan>,
    records: MemoryRecords,
    header: Arc<RunHeader>,
    /// The instances without a counterpart so far, by their steps and values. Equal iterations may have random results, so
    /// each is taken once.
    free: BTreeMap<(NodeId, String), BTreeSet<Instance>>,
    /// The counterparts of the instances of the new run.
    paired: BTreeMap<Instance, Instance>,
    effects: Effects,
}

/// What an earlier run has for a step.
pub struct Found {
    pub taken: Taken,
    /// The last attempt of the step there.
    pub task: TaskId,
    pub header: Arc<RunHeader>,
    /// The number of retries that the run had when it was read.
    pub retries: u32,
    /// If the step calls a workflow: its name, and the value for [`Origin::changed`].
    pub called: Option<(String, Option<String>)>,
}

/// The names of the parts that differ between two keys.
struct Changes {
    code: Vec<String>,
    inputs: Vec<String>,
    shape: Vec<String>,
}

impl Changes {
    fn all(&self) -> Vec<String> {
        [&self.shape[..], &self.inputs, &self.code].concat()
    }
}

fn has_result(record: &StepRecord) -> bool {
    matches!(record.state, StepState::Succeeded | StepState::Memoized)
}

fn is_stopped_trial(record: &StepRecord) -> bool {
    record.state == StepState::Skipped && record.training.as_ref().is_some_and(|it| it.is_paused)
}

impl Earlier {
    /// Returns `None` if the records have no header.
    pub fn new(plan: Arc<Plan>, records: MemoryRecords) -> Option<Self> {
        let header = Arc::new(header(&records)?.into_owned());
        let (mut free, mut effects) = (BTreeMap::<_, BTreeSet<_>>::new(), Effects::default());
        effects.calls = Calls::of(&records);
        let state = State::new(&plan, &records);
        for (key, record) in records.iter() {
            if let (RecordKey::Instance(at), Record::Step(record)) = (key, record)
                && plan.step(at.node).is_some_and(takes_over)
                && state.is_valid(at, record.generation)
                && (record.attempt.0 > 0 || record.reuse.is_some())
                && let Ok(values) = iteration(&Scope::new(&plan, &records, at))
            {
                free.entry((at.node, values))
                    .or_default()
                    .insert(at.clone());
                if has_result(record) && plan.step(at.node).is_some_and(has_effects) {
                    effects.calls.expect(&plan, at);
                }
            }
        }
        drop(state);
        Some(Self {
            plan,
            records,
            header,
            free,
            paired: BTreeMap::new(),
            effects,
        })
    }

    pub fn header(&self) -> &RunHeader {
        &self.header
    }

    /// Returns `None` if this run has not reached the instance.
    pub(super) fn find(
        &mut self,
        new: Side<'_>,
        header: &RunHeader,
        origin: &Origin,
    ) -> Option<Found> {
        let found = self
            .pair(new)
            .and_then(|at| self.compare(&at, new, header, origin));
        if found.is_none() {
            self.effects.added.insert(new.at.clone());
        }
        found
    }

    fn pair(&mut self, new: Side<'_>) -> Option<Instance> {
        if let Some(known) = self.paired.get(new.at) {
            return Some(known.clone());
        }
        let node = self.plan.step_named(&new.plan.step(new.at.node)?.name)?;
        let (same_place, scope) = (new.at.at(node), Scope::new(new.plan, new.records, new.at));
        let Some(equal) = self.free.get_mut(&(node, iteration(&scope).ok()?)) else {
            // A dynamic call with other arguments corresponds to the call with its number.
            let is_call = new.plan.function().is_some() && scope.items().ok()?.is_empty();
            return (is_call && self.plan.function().is_some()).then_some(same_place);
        };
        let old = equal.take(&same_place).or_else(|| equal.pop_first())?;
        self.effects.calls.meet(&self.plan, &old);
        self.paired.insert(new.at.clone(), old.clone());
        Some(old)
    }

    fn compare(
        &mut self,
        at: &Instance,
        new: Side<'_>,
        header: &RunHeader,
        origin: &Origin,
    ) -> Option<Found> {
        let old = Side {
            plan: &self.plan,
            records: &self.records,
            at,
        };
        let state = State::new(old.plan, old.records);
        let (record, step) = (state.step(at)?, new.plan.step(new.at.node)?);
        let has_code = !header.code.is_empty() && !self.header.code.is_empty();
        let key = |side: Side<'_>, header: &RunHeader| {
            let resolver = Resolver {
                plan: side.plan,
                scope: Scope::new(side.plan, side.records, side.at),
            };
            Key::of(&resolver, side.plan.step(side.at.node)?, header, has_code).ok()
        };
        let (before, now) = (key(old, &self.header)?, key(new, header)?);
        let mut changes = Changes {
            code: changes(&before.code, &now.code),
            inputs: changes(&before.inputs, &now.inputs),
            shape: changes(&before.shape, &now.shape),
        };
        let earlier = self
            .effects
            .before(old, new)
            .map(|name| format!("earlier step {name}"));
        let earlier = earlier.or_else(|| origin.changed.clone());
        if changes.inputs.is_empty() && !has_own_key(step) {
            changes.inputs.extend(earlier.clone());
        }
        if !changes.all().is_empty() {
            self.effects.changed.insert(new.at.clone());
        } else if !has_result(&record) && !is_stopped_trial(&record) {
            self.effects.added.insert(new.at.clone());
        }
        let (taken, called) = match (&old.plan.step(at.node)?.kind, &step.kind) {
            (StepKind::Workflow { definition, .. }, StepKind::Workflow { .. }) => (
                Taken::not("its earlier run does not exist"),
                Some((definition.name.clone(), earlier)),
            ),
            _ if has_result(&record) => (self.result(old, new, &record, &changes), None),
            _ => (self.checkpoint(old, &record, &changes, origin), None),
        };
        let task = TaskId {
            run: self.header.id.clone(),
            step: step.name.clone(),
            path: at.path.clone(),
            attempt: record.attempt,
            rank: 0,
        };
        Some(Found {
            taken,
            task,
            header: Arc::clone(&self.header),
            retries: state.generation(),
            called,
        })
    }

    fn result(
        &self,
        old: Side<'_>,
        new: Side<'_>,
        record: &StepRecord,
        changes: &Changes,
    ) -> Taken {
        if !changes.all().is_empty() {
            return match Reuse::changed(changes.all()) {
                Reuse::Not(why)
                    if record
                        .training
                        .as_ref()
                        .is_some_and(|it| it.checkpoints > 0) =>
                {
                    Taken::not(format!(
                        "{why}, and a step keeps no checkpoint after its success"
                    ))
                }
                other => other.into(),
            };
        }
        if [old, new]
            .iter()
            .any(|it| !it.plan.releases(it.at.node).is_empty())
            || self.effects.calls.is_released(old.plan, old.at)
        {
            return Taken::not("it cleans up, or a cleanup step releases its result");
        }
        if [old, new]
            .iter()
            .any(|it| it.plan.step(it.at.node).is_some_and(has_own_key))
        {
            return Taken::not("the cache does not have its result");
        }
        let outputs = match self
            .records
            .get(&RecordKey::Outputs(old.at.clone()))
            .as_deref()
        {
            Some(Record::Outputs(outputs)) => outputs.clone(),
            _ => BTreeMap::new(),
        };
        Taken {
            reuse: Reuse::From(self.header.id.to_string()),
            outputs: Some(outputs),
            training: record.training.clone(),
        }
    }

    fn checkpoint(
        &self,
        old: Side<'_>,
        record: &StepRecord,
        changes: &Changes,
        origin: &Origin,
    ) -> Taken {
        let (run, is_stopped) = (self.header.id.to_string(), is_stopped_trial(record));
        let mut training = record.training.clone().unwrap_or_default();
        if is_stopped && changes.all().is_empty() {
            return Taken {
                reuse: Reuse::From(run),
                outputs: None,
                training: Some(training),
            };
        }
        // The score of a stopped trial is a result if the trial could not continue.
        let has_ended = old
            .plan
            .parent(old.at)
            .is_some_and(|it| State::new(old.plan, old.records).is_done(&it));
        let has_diverged = training.score.is_some_and(|it| it.has_diverged());
        if !changes.shape.is_empty()
            || (is_stopped && (has_ended || has_diverged || training.folders.is_empty()))
        {
            return Reuse::changed(changes.all()).into();
        }
        if training.folders.is_empty() || (training.is_paused && training.score.is_none()) {
            return Taken::not(format!("it has no result and no checkpoint in run {run}"));
        }
        if !changes.inputs.is_empty()
            && !origin.keep_checkpoints
            && let Reuse::Not(why) = Reuse::changed(changes.inputs.clone())
        {
            return Taken::not(format!(
                "{why}; to continue from its checkpoint anyway, use --keep-checkpoints or keep_checkpoints=True"
            ));
        }
        training.next.clear();
        Taken {
            reuse: Reuse::Checkpoint {
                run,
                number: training.checkpoints,
            },
            outputs: None,
            training: Some(training),
        }
    }
}
