//! A run in memory: its definition, its records, and the number of its next event.
//!
//! The records include the events of the current proposal, which is not committed yet. Only the
//! run's actor sees them.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::sync::Arc;

use meson_consensus::Shard;
use meson_core::automation::{self, notifications};
use meson_core::definition::{Builtin, Definition, StepKind};
use meson_core::expression::EvalError;
use meson_core::ids::{Attempt, Instance, RunId, TaskId};
use meson_core::run::backlog::Backlogs;
use meson_core::run::judge::{Cached, Site};
use meson_core::run::record::{StepPhase, StepRecord, Work};
use meson_core::run::takeover::{self, Earlier, Found, Takeover};
use meson_core::run::{
    Allocation, AttemptPlacement, Effect, Failure, FailureClass, Family, Gate, Input, LaunchSpec,
    MemoryRecords, Outcome, Plan, Record, Records, Rejected, ResultKey, Reuse, RunEvent, RunHeader,
    RunState, Scan, StepState, allocation, apply, continues_since, decide_at_pace, effects, gate,
    launch_spec, recover, result_key, spec_without_values, status, step_record,
};
use meson_core::units::Timestamp;

use crate::actors::messages::{AttemptDetails, Lineage};
use crate::catalog::limits::Claim;
use crate::foundation::error::EngineError;
use crate::machine::{Definitions, Reader};
use crate::routing::{Leader, Node};

pub(super) struct LoadedRun {
    header: Arc<RunHeader>,
    plan: Arc<Plan>,
    records: MemoryRecords,
    backlogs: Backlogs,
    next_seq: u64,
}

/// What an attempt does.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum AttemptWork {
    /// It runs tasks on agents.
    Tasks,
    /// It runs another workflow.
    ChildRun,
    /// It waits for a signal.
    Signal,
    /// It waits for a decision, without an actor.
    Approval,
    /// The run carries it out, without an actor.
    Builtin,
}

impl AttemptWork {
    fn of(kind: &StepKind) -> Self {
        match kind {
            StepKind::Workflow { .. } => Self::ChildRun,
            StepKind::Signal { .. } => Self::Signal,
            StepKind::Approval { .. } => Self::Approval,
            StepKind::Builtin(_) => Self::Builtin,
            _ => Self::Tasks,
        }
    }
}

/// The properties of a step that its actors need.
pub(super) struct AttemptKind {
    /// Empty: the step names no pool.
    pub(super) pool: String,
    /// The regions that the step or its workflow names.
    pub(super) regions: Vec<String>,
    pub(super) work: AttemptWork,
    /// Tasks per attempt.
    pub(super) tasks: u32,
    /// The slots that an attempt needs.
    pub(super) limits: BTreeMap<String, u32>,
}

impl LoadedRun {
    /// Loads a run from this replica. It is up to date: a leader has applied all entries of earlier
    /// terms, and the run has no proposal in progress.
    pub(super) async fn load(node: &Node, shard: &Shard, run: &RunId) -> Result<Self, EngineError> {
        let reader = Reader::local(shard).await?;
        let header = reader.existing_header(run)?;
        let plan = reader.plan(&header, node.definitions())?;
        let next_seq = reader.last_seq(run)? + 1;
        let records = reader.all_records(shard, run).await?;
        Ok(Self {
            header: Arc::new(header),
            plan,
            records,
            backlogs: Backlogs::new(node.limits().backlog, node.limits().run_attempts),
            next_seq,
        })
    }

    pub(super) fn header(&self) -> &RunHeader {
        &self.header
    }

    pub(super) fn definition(&self) -> &Definition {
        self.plan.definition()
    }

    pub(super) fn next_seq(&self) -> u64 {
        self.next_seq
    }

    /// Takes the records, to read them on another thread. Until they are returned, the run must not
    /// be used.
    pub(super) fn take_records(&mut self) -> (Arc<Plan>, MemoryRecords) {
        (Arc::clone(&self.plan), std::mem::take(&mut self.records))
    }

    pub(super) fn return_records(&mut self, records: MemoryRecords) {
        self.records = records;
    }

    /// Decides an input and applies the resulting events to the records.
    pub(super) fn decide(
        &mut self,
        input: &Input,
        now: Timestamp,
    ) -> Result<Vec<RunEvent>, Rejected> {
        let pace = self.backlogs.pace();
        let events = decide_at_pace(&self.plan, &self.records, input, now, pace)?;
        for event in &events {
            apply(&mut self.records, event);
        }
        Ok(events)
    }

    /// Adds the new callees of a dynamic function to the plan.
    pub(super) fn add_callees(&mut self, cache: &Definitions) -> Result<(), EngineError> {
        self.plan = cache.with_callees(Arc::clone(&self.plan), &self.records)?;
        Ok(())
    }

    /// Counts events that were committed. They must be all that were decided.
    pub(super) fn committed(&mut self, events: u64) {
        self.next_seq += events;
        self.records.release();
    }

    pub(super) fn effects(&mut self, events: &[RunEvent], now: Timestamp) -> Vec<Effect> {
        let all = effects(&self.plan, &self.records, events);
        self.backlogs
            .filter(&self.plan, &self.records, events, all, now)
    }

    /// Returns the effects that a new actor has to carry out again.
    pub(super) fn recover(&mut self, now: Timestamp) -> Vec<Effect> {
        let all = recover(&self.plan, &self.records);
        self.backlogs
            .filter(&self.plan, &self.records, &[], all, now)
    }

    pub(super) fn backlogs(&self) -> &Backlogs {
        &self.backlogs
    }

    /// See [`Backlogs::take_unreported`].
    pub(super) fn take_unreported(&mut self) -> Vec<TaskId> {
        let found = self.backlogs.take_unreported();
        let task = |it: &Instance| Some(self.attempt(it, self.step_record(it)?.attempt)?.0);
        found.iter().filter_map(task).collect()
    }

    pub(super) fn has_ended(&self) -> bool {
        status(&self.records).is_some_and(|status| status.state != RunState::Running)
    }

    /// Returns whether people or programs get notifications about the run.
    pub(super) fn is_watched(&self) -> bool {
        notifications::is_watched(&self.header, &self.plan.definition().automation)
    }

    /// Makes sure that the next end of the run is announced. Must complete before the run can end.
    pub(super) fn watch(
        &self,
        leader: Leader,
    ) -> impl Future<Output = Result<(), EngineError>> + use<> {
        let input = self.is_watched().then(|| {
            let request = notifications::Request::Watch {
                notify: self.plan.definition().automation.notify.clone(),
                generation: self.generation(),
            };
            automation::Input::Run(self.header.id.clone(), request)
        });
        async move {
            match input {
                Some(input) => leader.decide(input).await.map(drop),
                None => Ok(()),
            }
        }
    }

    /// Returns the slot that the run needs while it is active. `None`: its workflow has no limit.
    pub(super) fn claim(&self, now: Timestamp) -> Option<Claim> {
        Claim::of_run(&self.header, self.generation(), now)
    }

    /// Returns the number of retries.
    pub(super) fn generation(&self) -> u32 {
        status(&self.records).map_or(0, |status| status.generation)
    }

    fn step_record(&self, instance: &Instance) -> Option<StepRecord> {
        step_record(&self.records, instance).map(Cow::into_owned)
    }

    /// Returns the record of an attempt that is the newest of its step and has not ended.
    pub(super) fn live(&self, instance: &Instance, attempt: Attempt) -> Option<StepRecord> {
        self.step_record(instance)
            .filter(|step| step.attempt == attempt && step.phase == StepPhase::Attempt)
    }

    /// Returns the first task of an attempt that `input` ends without a result of its executor.
    pub(super) fn lost_by(&self, input: &Input) -> Option<TaskId> {
        let (instance, attempt, states): (_, _, &[_]) = match input {
            Input::Ended {
                instance,
                attempt,
                outcome: Outcome::Failed(failure),
                usage: None,
                ..
            } if failure.class == FailureClass::Infrastructure => (
                instance,
                *attempt,
                &[StepState::Running, StepState::Unreachable],
            ),
            Input::Timer { instance, attempt } => (instance, *attempt, &[StepState::Unreachable]),
            _ => return None,
        };
        self.live(instance, attempt)
            .filter(|it| states.contains(&it.state))?;
        Some(self.attempt(instance, attempt)?.0)
    }

    pub(super) fn is_live(&self, instance: &Instance, attempt: Attempt) -> bool {
        self.live(instance, attempt).is_some()
    }

    /// Returns whether the next transition has to kill attempts.
    pub(super) fn has_to_kill(&self) -> bool {
        let todo = Scan::all(Family::Todo);
        let todo = self.records.scan(&todo, None, usize::MAX);
        todo.iter().any(|(_, record)| {
            matches!(record, Record::Todo(todo) if matches!(todo.work, Work::Kill { .. }))
        })
    }

    /// Returns the id of an attempt's first task, and properties of its step. `None`: unknown step.
    pub(super) fn attempt(
        &self,
        instance: &Instance,
        attempt: Attempt,
    ) -> Option<(TaskId, AttemptKind)> {
        let step = self.plan.step(instance.node)?;
        let task = TaskId {
            run: self.header.id.clone(),
            step: step.name.clone(),
            path: instance.path.clone(),
            attempt,
            rank: 0,
        };
        let kind = AttemptKind {
            pool: step.pool.clone(),
            regions: self.plan.regions_of(step).to_vec(),
            work: AttemptWork::of(&step.kind),
            tasks: step.gang.tasks,
            limits: step.limits.clone(),
        };
        Some((task, kind))
    }

    pub(super) fn builtin(&self, instance: &Instance) -> Option<Builtin> {
        match &self.plan.step(instance.node)?.kind {
            StepKind::Builtin(builtin) => Some(builtin.clone()),
            _ => None,
        }
    }

    /// Returns what a step without a task waits for.
    pub(super) fn gate(&self, instance: &Instance) -> Option<Result<Gate, EvalError>> {
        gate(&self.plan, &self.records, instance)
    }

    /// Returns the resources of each task, if the attempt is the newest.
    pub(super) fn allocation(
        &self,
        instance: &Instance,
        attempt: Attempt,
    ) -> Option<Box<Allocation>> {
        allocation(&self.plan, &self.records, instance, attempt).map(Box::new)
    }

    /// Returns the pool and the agents of an attempt, if it is the newest.
    pub(super) fn place(
        &self,
        instance: &Instance,
        attempt: Attempt,
    ) -> Option<Box<AttemptPlacement>> {
        self.step_record(instance)
            .filter(|step| step.attempt == attempt)?
            .place
    }

    /// Returns the description of a live attempt with a result that later runs can reuse, and the key of
    /// this result.
    pub(super) fn reusable(
        &self,
        instance: &Instance,
        attempt: Attempt,
    ) -> Option<(LaunchSpec, ResultKey)> {
        let step = self.plan.step(instance.node)?;
        if step.produces.is_empty() && step.cache.is_none() {
            return None;
        }
        self.live(instance, attempt)?;
        let spec = launch_spec(&self.plan, &self.records, instance, attempt);
        let key = result_key(&self.plan, &self.records, instance);
        Some((spec.ok()?, key.ok()??))
    }

    pub(super) fn cached(&self, instance: &Instance) -> Option<Cached> {
        Cached::of(&self.plan, self.plan.step(instance.node)?, &self.header)
    }

    pub(super) fn site(&self, instance: &Instance) -> Option<Site> {
        let step = self.plan.step(instance.node)?;
        Some(Site::of(&self.plan, step, &self.header.owner))
    }

    pub(super) fn takes_over(&self, instance: &Instance) -> bool {
        takeover::is_due(&self.plan, &self.records, instance)
    }

    pub(super) fn takeover(&self, earlier: Vec<Earlier>) -> Takeover {
        Takeover::new(earlier, &self.plan, &self.records)
    }

    pub(super) fn find_earlier(
        &self,
        takeover: &mut Takeover,
        instance: &Instance,
    ) -> Option<Found> {
        takeover.find(&self.plan, &self.records, instance)
    }

    pub(super) fn describe(
        &self,
        instance: &Instance,
        attempt: Attempt,
        with_values: bool,
    ) -> Option<AttemptDetails> {
        let step = self.live(instance, attempt)?;
        let evaluate = if with_values {
            launch_spec
        } else {
            spec_without_values
        };
        let spec = evaluate(&self.plan, &self.records, instance, attempt);
        // The digests of this run's code do not describe the files of a registered workflow.
        let (shares_code, own_bundle) = match self.plan.step(instance.node).map(|it| &it.kind) {
            Some(StepKind::Workflow { bundle, .. }) => (bundle.is_none(), bundle.as_ref()),
            _ => (false, None),
        };
        Some(AttemptDetails {
            from: match step.reuse.as_deref() {
                Some(Reuse::Called(origin)) => Some(Box::new(origin.clone())),
                _ => None,
            },
            shares_code,
            code: if shares_code {
                self.header.code.clone()
            } else {
                BTreeMap::new()
            },
            entered_at: step.entered_at,
            place: step.place.clone(),
            spec: spec.map(Box::new).map_err(|error| {
                Failure::new(FailureClass::Step, error.to_string()).retryable(false)
            }),
            bundle: own_bundle.or(self.header.bundle.as_ref()).cloned(),
            force: self.header.force,
            time: self.header.time(),
            lineage: Lineage {
                depth: self.header.depth(),
                retries: self.generation(),
                continues_since: continues_since(&self.plan, &self.records, instance),
                is_running: step.started_at.is_some(),
            },
            is_forced: status(&self.records).is_some_and(|it| it.is_forced),
            date_of_children: self.header.date_of_children(),
            follows_pause: attempt.0 > 1
                && !instance.path.0.is_empty()
                && step.failure.is_none()
                && step.training.is_none()
                && self.generation() == 0,
            backlog: self.backlogs.behind(instance),
            kill: step.kill.is_some(),
        })
    }
}
