//! Compares the steps of a new run with those of one earlier run.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use serde_json::Value;

use super::calls::{Calls, released};
use super::effects::{Effects, Side};
use super::key::{Key, code_of, has_only_functions, iteration};
use super::roles::{has_effects, takes_over};
use crate::definition::{KEPT_FILES, Step, StepKind};
use crate::expression::ArtifactRef;
use crate::expression::typed;
use crate::ids::{Instance, NodeId, TaskId};
use crate::run::input::Taken;
use crate::run::judge::{
    ASKED, Changes, OwnChanges, Present, Site, Subject, Unseen, Verdict, Wish, Work, judge,
};
use crate::run::key::RecordKey;
use crate::run::launch::Resolver;
use crate::run::origin::Origin;
use crate::run::plan::Plan;
use crate::run::reads::Reads;
use crate::run::record::{Record, RunHeader, StepRecord, StepState};
use crate::run::records::{MemoryRecords, Records};
use crate::run::result::Reuse;
use crate::run::scope::Scope;
use crate::run::state::{State, header, reads_of};

/// See `_parts` in `_shipping/code.py`.
const ALL_CODE: &str = "code";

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
    present: Present,
    /// Whether a cached step can get its result here. Only a dry run expects that the cache still has it.
    pub(crate) replaces_cache: bool,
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
    /// Whether the user has asked to reuse it in any case.
    pub is_wished: bool,
    /// Why the user must decide whether the step gets [`Self::taken`].
    pub doubt: Option<String>,
    /// See [`Present::own`].
    pub own: Option<Arc<OwnChanges>>,
}

fn has_result(record: &StepRecord) -> bool {
    matches!(record.state, StepState::Succeeded | StepState::Memoized)
}

fn is_stopped_trial(record: &StepRecord) -> bool {
    record.state == StepState::Skipped && record.training.as_ref().is_some_and(|it| it.is_paused)
}

fn refused(why: impl Into<String>) -> (Taken, Option<String>) {
    (Taken::not(why), None)
}

impl Earlier {
    /// Returns `None` if the records have no header.
    pub fn new(plan: Arc<Plan>, records: MemoryRecords) -> Option<Self> {
        let header = Arc::new(header(&records)?.into_owned());
        let (mut free, mut effects) = (BTreeMap::<_, BTreeSet<_>>::new(), Effects::default());
        effects.calls = Calls::of(&records, true);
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
            present: Present::default(),
            replaces_cache: false,
        })
    }

    /// Must be called before the first comparison.
    pub fn set_present(&mut self, present: Present) {
        let own = OwnChanges::of_run(&self.plan, &self.records, false);
        self.present = Present {
            own: Some(Arc::new(own)),
            ..present
        };
    }

    pub fn header(&self) -> &RunHeader {
        &self.header
    }

    pub fn plan(&self) -> &Plan {
        &self.plan
    }

    pub(crate) fn present(&self) -> &Present {
        &self.present
    }

    pub fn records(&self) -> &MemoryRecords {
        &self.records
    }

    pub(super) fn note_changed(&mut self, at: &Instance) {
        self.effects.changed.insert(at.clone());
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
        let reads = reads_of(old.records, at);
        let mut changes = self.changes(old, new, header, reads.as_ref(), Work::Result)?;
        let wish = match () {
            () if origin.repeat.contains(&step.name) => Wish::Repeat,
            () if origin.reuse.contains(&step.name) => Wish::Reuse,
            () if origin.keep_checkpoints => Wish::KeepCheckpoint,
            () => Wish::None,
        };
        let earlier = self
            .effects
            .before(old, new)
            .map(|name| format!("earlier step {name}"));
        let earlier = earlier.or_else(|| origin.changed.clone());
        let add_earlier = |changes: &mut Changes| {
            if changes.inputs.is_empty() && !step.has_own_key() {
                changes.inputs.extend(earlier.clone());
            }
        };
        add_earlier(&mut changes);
        let is_finished = has_result(&record) || is_stopped_trial(&record);
        let is_kept = wish == Wish::Reuse && is_finished;
        if (changes.alter_work() && !is_kept) || wish == Wish::Repeat {
            self.effects.changed.insert(new.at.clone());
        } else if !is_finished {
            self.effects.added.insert(new.at.clone());
        }
        let (mut called, fits) = (None, changes.shape.is_empty());
        let (mut taken, doubt) = match (&old.plan.step(at.node)?.kind, &step.kind) {
            (StepKind::Workflow { .. }, _) if wish == Wish::Repeat => refused(ASKED),
            (StepKind::Workflow { definition, .. }, StepKind::Workflow { .. }) => {
                called = Some((definition.name.clone(), earlier));
                refused("its earlier run does not exist")
            }
            _ if has_result(&record) => self.result(old, new, &record, changes, wish),
            _ => {
                let as_result = judge(Work::Result, &changes, wish);
                let mut changes =
                    self.changes(old, new, header, reads.as_ref(), Work::Checkpoint)?;
                add_earlier(&mut changes);
                let verdict = judge(Work::Checkpoint, &changes, wish);
                self.checkpoint(old, &record, as_result, verdict)
            }
        };
        if let Reuse::Not(why) = &mut taken.reuse
            && let Some(files) = self.kept_files(at, &record, new).filter(|_| fits)
        {
            match wish {
                Wish::KeepCheckpoint | Wish::Reuse => {
                    taken = Reuse::Files(self.header.id.to_string()).into();
                    taken.files = Some(files);
                }
                Wish::None if !is_finished => {
                    why.push_str("; if it resumes by itself, use --keep-checkpoints");
                }
                Wish::None | Wish::Repeat => {}
            }
        }
        taken.reads = reads.map(Box::new);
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
            is_wished: wish == Wish::Reuse,
            doubt,
            own: self.present.own.clone(),
        })
    }

    /// Compares the keys of a step in both runs, and its record with the present.
    fn changes(
        &self,
        old: Side<'_>,
        new: Side<'_>,
        header: &RunHeader,
        reads: Option<&Reads>,
        work: Work,
    ) -> Option<Changes> {
        let (unknown, step) = (Reads::unknown(), new.plan.step(new.at.node)?);
        let (is_observed, reads) = (reads.is_some(), reads.unwrap_or(&unknown));
        let code = match step.kind {
            StepKind::Workflow { .. } => None,
            _ => code_of(
                old.plan.definition(),
                old.plan.step(old.at.node)?,
                &self.header,
            )
            .and(code_of(new.plan.definition(), step, header)),
        };
        let has_code = match step.kind {
            StepKind::Workflow { .. } => !header.code.is_empty() && !self.header.code.is_empty(),
            _ => code.is_some(),
        };
        let key = |side: Side<'_>, header: &RunHeader| {
            let resolver = Resolver {
                plan: side.plan,
                scope: Scope::new(side.plan, side.records, side.at),
            };
            let step = side.plan.step(side.at.node)?;
            let was_read = |name: &str| reads.has_parameter(name, self.present.key.as_ref());
            Key::of(&resolver, step, header, has_code, &was_read).ok()
        };
        let with_variables = !is_observed || work == Work::Checkpoint;
        let mut changes = key(old, &self.header)?.changes(&key(new, header)?, with_variables);
        let had_types = old
            .plan
            .step(old.at.node)
            .is_some_and(|it| old.plan.returns_types(it));
        if new.plan.returns_types(step)
            && !had_types
            && self.outputs(old.at).values().any(typed::may_lack_types)
        {
            changes.code.push(typed::CHANGE.to_owned());
        }
        let is_analyzed = |path: &str| match (code, &step.kind) {
            (_, StepKind::Workflow { definition, .. }) => {
                has_code && path.ends_with(".py") && has_only_functions(definition)
            }
            (Some(code), _) => match &code.modules {
                Some(modules) => modules.iter().any(|it| it == path),
                None => path.ends_with(".py"),
            },
            (None, _) => false,
        };
        // The key of a function with many modules has one digest for them all.
        let edited = self.present.files.iter().flat_map(|it| it.keys());
        let edited = Vec::from_iter(
            edited
                .filter(|it| is_analyzed(it))
                .map(|it| format!("code in {it}")),
        );
        if let Some(at) = changes
            .code
            .iter()
            .position(|it| it == ALL_CODE && !edited.is_empty())
        {
            changes.code.splice(at..=at, edited);
        }
        // The run of a called workflow has the records. For the steps after it, it may have read anything.
        let calls = matches!(step.kind, StepKind::Workflow { bundle: None, .. });
        if step.kind.has_task() || calls {
            let is_analyzed =
                (step.is_function() && has_code || calls).then_some(&is_analyzed as _);
            let subject = Subject {
                work,
                site: &Site::of(old.plan, old.plan.step(old.at.node)?, &self.header.owner),
                unseen: Unseen::of(step),
                is_analyzed,
            };
            changes.add(self.present.changes(reads, &subject));
        }
        Some(changes)
    }

    fn result(
        &self,
        old: Side<'_>,
        new: Side<'_>,
        record: &StepRecord,
        mut changes: Changes,
        wish: Wish,
    ) -> (Taken, Option<String>) {
        let mut sides = [old, new].into_iter();
        let cleanup = sides.find_map(|it| released(it.plan, it.at.node));
        let cleanup = cleanup.or_else(|| self.effects.calls.undone(old.plan, old.at));
        changes.undone = cleanup.or(changes.undone);
        let is_cached = |it: &Side<'_>| it.plan.step(it.at.node).is_some_and(Step::has_own_key);
        let is_cached = [old, new].iter().any(is_cached);
        let doubt = match judge(Work::Result, &changes, wish) {
            Verdict::Keep | Verdict::Resume => None,
            Verdict::Ask(why) if is_cached => return refused(why),
            Verdict::Ask(why) => Some(why),
            Verdict::Repeat(mut why) => {
                if (record.training.as_ref()).is_some_and(|it| it.checkpoints > 0) {
                    why.push_str(", and a step keeps no checkpoint after its success");
                }
                let name = new.plan.step(new.at.node).map_or("", |it| &it.name);
                return refused(changes.with_remedy(why, name));
            }
        };
        if wish != Wish::Reuse && !self.replaces_cache && is_cached {
            return refused("the cache does not have its result");
        }
        let taken = Taken {
            reuse: Reuse::From(self.header.id.to_string()),
            outputs: Some(self.outputs(old.at)),
            training: record.training.clone(),
            reads: None,
            files: None,
        };
        (taken, doubt)
    }

    fn outputs(&self, at: &Instance) -> BTreeMap<String, Value> {
        match self.records.get(&RecordKey::Outputs(at.clone())).as_deref() {
            Some(Record::Outputs(outputs)) => outputs.clone(),
            _ => BTreeMap::new(),
        }
    }

    /// Returns the files from which a program may resume by itself.
    fn kept_files(&self, at: &Instance, record: &StepRecord, new: Side<'_>) -> Option<ArtifactRef> {
        if !has_result(record) {
            let files = record.left.as_deref().or(record.given.as_deref());
            return files.filter(|_| !record.has_checkpoint()).cloned();
        }
        // In a chain, the user means the training. A finished script before it must not find its old results.
        new.plan.definition().only_script()?;
        let is_script = new.plan.step(new.at.node)?.is_script();
        ArtifactRef::from_value(self.outputs(at).get(KEPT_FILES)?).filter(|_| is_script)
    }

    /// A trial that its search has stopped has a result too: its score.
    fn checkpoint(
        &self,
        old: Side<'_>,
        record: &StepRecord,
        as_result: Verdict,
        as_checkpoint: Verdict,
    ) -> (Taken, Option<String>) {
        let (run, is_stopped) = (self.header.id.to_string(), is_stopped_trial(record));
        let mut training = record.training.clone().unwrap_or_default();
        let has_ended = old
            .plan
            .parent(old.at)
            .is_some_and(|it| State::new(old.plan, old.records).is_done(&it));
        let has_diverged = training.score.is_some_and(|it| it.has_diverged());
        let is_over = is_stopped && (has_ended || has_diverged || training.folders.is_empty());
        let has_none =
            training.folders.is_empty() || (training.is_paused && training.score.is_none());
        let (reuse, doubt) = match (as_result, as_checkpoint) {
            (Verdict::Keep, _) if is_stopped => (Reuse::From(run), None),
            (Verdict::Ask(why), _) if is_stopped => (Reuse::From(run), Some(why)),
            (Verdict::Repeat(why), _) if is_over => return refused(why),
            _ if has_none => {
                return refused(format!("it has no result and no checkpoint in run {run}"));
            }
            (_, Verdict::Repeat(why)) => return refused(why),
            (_, verdict) => {
                training.next.clear();
                let number = training.checkpoints;
                let doubt = match verdict {
                    Verdict::Ask(why) => Some(why),
                    _ => None,
                };
                (Reuse::Checkpoint { run, number }, doubt)
            }
        };
        let taken = Taken {
            training: Some(training),
            ..reuse.into()
        };
        (taken, doubt)
    }
}
