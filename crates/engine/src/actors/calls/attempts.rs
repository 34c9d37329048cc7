//! Calls about the attempts of a run.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;

use meson_actors::ChildRef;
use meson_broker::messages::Signal;
use meson_core::ids::{Attempt, Instance, TaskId};
use meson_core::owner::Owner;
use meson_core::run::record::{StepPhase, StepRecord};
use meson_core::run::{
    AttemptPlacement, Input, LateReport, Plan, RunEvent, RunHeader, RunState, StepState,
    step_record,
};
use meson_core::units::Timestamp;
use meson_core::version::ClusterVersion;
use serde::{Deserialize, Serialize};
use tracing::debug;

use crate::actors::control::ChangeRun;
use crate::actors::run::{GetSteps, StopAttempt};
use crate::actors::step::{Join, StepActor};
use crate::foundation::error::EngineError;
use crate::machine::{Reader, require};
use crate::routing::{Leader, ShardCall, shard_call};

/// After the end of an attempt, its token is valid for this time.
const LATE_REQUESTS: Duration = Duration::from_secs(60);
/// Its executor may send logs for this time, so that they survive an outage of the store.
const LATE_LOGS: Duration = Duration::from_secs(2 * 3600);
/// Events read at a time.
const EVENTS: usize = 1_000;

shard_call! {
    /// Asks whether a run still needs a task: it belongs to the newest attempt of its step, and that
    /// attempt has not ended.
    pub(crate) struct IsWanted {
        pub(crate) task: TaskId,
    } -> bool;
}

impl ShardCall for IsWanted {
    const ACTION: &'static str = "check whether a run needs a task";

    async fn serve(self, leader: Leader) -> Result<bool, EngineError> {
        let reader = leader.read().await?;
        Ok(StepOf::find_wanted(&leader, &reader, &self.task)?.is_some())
    }
}

shard_call! {
    /// Reads the pool of a step's newest attempt. Empty: it has none.
    pub(crate) struct ReadPool as TaskPool {
        pub(crate) task: TaskId,
    } -> String;
}

impl ShardCall for ReadPool {
    const ACTION: &'static str = "find the pool of a task";

    async fn serve(self, leader: Leader) -> Result<String, EngineError> {
        let found = StepOf::find(&leader, &Reader::local(&leader.shard).await?, &self.task)?;
        Ok(found
            .and_then(|it| it.record.place)
            .map(|it| it.pool)
            .unwrap_or_default())
    }
}

/// The access rights of a live attempt's token.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AttemptAccess {
    /// Digest of the run's bundle.
    pub bundle: Option<String>,
    /// The owner of the run.
    #[serde(default)]
    pub owner: Owner,
    /// The times that its token can have. Another time is that of an execution before a delete or a restore.
    #[serde(default)]
    pub entered: Option<RangeInclusive<Timestamp>>,
}

shard_call! {
    /// Reads the access rights of an attempt. The reply is `None` if the attempt ended too long ago.
    pub(crate) struct ReadAccess as Attempt {
        pub(crate) task: TaskId,
        /// The request only appends to the log.
        #[serde(default)]
        pub(crate) for_log: bool,
    } -> Option<AttemptAccess>;
}

impl ShardCall for ReadAccess {
    const ACTION: &'static str = "check the token";

    async fn serve(self, leader: Leader) -> Result<Option<AttemptAccess>, EngineError> {
        let (reader, task) = (leader.read().await?, &self.task);
        let Some(StepOf { header, record, .. }) = StepOf::find(&leader, &reader, task)? else {
            return Ok(None);
        };
        let now = leader.node.now();
        let late = if self.for_log {
            LATE_LOGS
        } else {
            LATE_REQUESTS
        };
        let recent = |at: Option<Timestamp>| at.is_none_or(|at| now.since(at).to_std() < late);
        let is_live = if record.attempt == task.attempt {
            recent(record.ended_at)
        } else if self.for_log {
            task.attempt < record.attempt && recent(record.started_at) && recent(record.ended_at)
        } else {
            // The next attempt may start before the last logs of this one arrive.
            let next = task.attempt.0.saturating_add(1);
            record.attempt.0 == next && recent(record.started_at) && recent(record.ended_at)
        };
        // An earlier attempt may be from before a retry.
        let earliest = if record.attempt == task.attempt {
            record.entered_at
        } else {
            header.created_at.min(record.entered_at)
        };
        Ok(is_live.then_some(AttemptAccess {
            entered: Some(earliest..=record.entered_at),
            bundle: header.bundle,
            owner: header.owner,
        }))
    }
}

/// The secrets that an attempt uses.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct UsedSecrets {
    /// The owner of the step.
    pub(crate) owner: Owner,
    /// The names of the secrets, by environment variable.
    pub(crate) variables: BTreeMap<String, String>,
}

shard_call! {
    /// Reads which secrets an attempt uses. The reply is `None` if the run does not need the attempt.
    pub(crate) struct ReadUsedSecrets as UsedSecrets {
        pub(crate) task: TaskId,
    } -> Option<UsedSecrets>;
}

impl ShardCall for ReadUsedSecrets {
    const ACTION: &'static str = "read the secrets of the step";

    async fn serve(self, leader: Leader) -> Result<Option<UsedSecrets>, EngineError> {
        let reader = leader.read().await?;
        let found = StepOf::find_wanted(&leader, &reader, &self.task)?;
        let Some(StepOf { header, plan, .. }) = found else {
            return Ok(None);
        };
        let step = plan.step_named(&self.task.step);
        Ok(step
            .and_then(|step| plan.step(step))
            .map(|step| UsedSecrets {
                owner: step.owner_or(&header.owner).clone(),
                variables: step.secrets.clone(),
            }))
    }
}

shard_call! {
    /// Records that a task has stored the text of its report. Does nothing if the run does not need the
    /// task.
    pub(crate) struct MarkReport {
        pub(crate) task: TaskId,
    };
}

impl ShardCall for MarkReport {
    const ACTION: &'static str = "record the report of a step";

    async fn serve(self, leader: Leader) -> Result<(), EngineError> {
        let task = self.task;
        let found = StepOf::find_wanted(&leader, &leader.read().await?, &task)?;
        let Some(StepOf { plan, record, .. }) = found.filter(|found| !found.record.has_report)
        else {
            return Ok(());
        };
        // During an upgrade, the previous release could not read the event.
        if require(&leader.shard, ClusterVersion::V2).await.is_err() {
            return Ok(());
        }
        let Some(node) = plan.step_named(&task.step) else {
            return Ok(());
        };
        let input = Input::ReportWritten {
            instance: Instance {
                node,
                path: task.path,
            },
            attempt: record.attempt,
        };
        let run = task.run;
        ChangeRun { run, input }.serve(leader).await
    }
}

shard_call! {
    /// Passes a message of an executor to the actor of its attempt. It may get lost.
    pub(crate) struct TellStep {
        pub(crate) signal: Signal,
    };
}

impl ShardCall for TellStep {
    const ACTION: &'static str = "report the progress of a step";

    async fn serve(self, leader: Leader) -> Result<(), EngineError> {
        if let Some(step) = leader.step(self.signal.task()).await {
            let _ = step.try_send(self.signal);
        }
        Ok(())
    }
}

shard_call! {
    /// Notes the address of a task of a gang. The reply is the addresses of all its tasks by rank, or nothing if some
    /// are unknown.
    pub(crate) struct JoinGang {
        pub(crate) task: TaskId,
        pub(crate) host: String,
    } -> Vec<String> as GangHosts;
}

impl ShardCall for JoinGang {
    const ACTION: &'static str = "find the tasks of a gang";

    async fn serve(self, leader: Leader) -> Result<Vec<String>, EngineError> {
        let Some(step) = leader.step(&self.task).await else {
            return Ok(Vec::new());
        };
        let join = Join {
            rank: self.task.rank,
            host: self.host,
        };
        // The executor asks again.
        Ok(step.send(join).await.unwrap_or_default())
    }
}

impl Leader {
    /// Returns the actor of a live attempt.
    pub(super) async fn step(&self, task: &TaskId) -> Option<ChildRef<StepActor>> {
        let steps = self.actor(&task.run).await?.send(GetSteps).await.ok()?;
        steps.child(&task.first().to_string())
    }
}

shard_call! {
    /// Asks whether the process of an attempt has ended.
    ///
    /// The run may have stopped waiting for it, for example because its agent was unreachable. Then the
    /// run's actor looks for the process and stops it, and the reply is false.
    pub(crate) struct HasEnded {
        pub(crate) task: TaskId,
    } -> bool;
}

impl ShardCall for HasEnded {
    const ACTION: &'static str = "check whether an attempt has ended";

    async fn serve(self, leader: Leader) -> Result<bool, EngineError> {
        let task = self.task;
        let found = StepOf::find(&leader, &leader.read().await?, &task)?;
        let Some(StepOf { plan, record, .. }) = found else {
            // Only runs that have ended can be deleted.
            return Ok(true);
        };
        if record.attempt == task.attempt && record.phase == StepPhase::Attempt {
            return Ok(false);
        }
        let Some(node) = plan.step_named(&task.step) else {
            return Ok(true);
        };
        let path = task.path.clone();
        let mut trace = Trace::new(Instance { node, path }, task.attempt);
        let mut seen = 0;
        loop {
            let reader = Reader::local(&leader.shard).await?;
            let page = reader.events(&task.run, seen, EVENTS)?;
            page.iter().for_each(|entry| trace.add(&entry.event));
            match page.last() {
                Some(last) => seen = last.seq,
                None => break,
            }
        }
        let Some(place) = trace.place.filter(|_| !trace.has_ended) else {
            return Ok(true);
        };
        if let Some(actor) = leader.actor(&task.run).await {
            let stop = StopAttempt {
                instance: trace.instance,
                attempt: task.attempt,
                place: Box::new(place),
            };
            if let Err(error) = actor.try_send(stop) {
                debug!(%task, %error, "cannot stop an attempt now");
            }
        }
        Ok(false)
    }
}

/// What the history of a run contains about an attempt.
struct Trace {
    instance: Instance,
    attempt: Attempt,
    /// Where it was launched. `None`: it was not.
    place: Option<AttemptPlacement>,
    /// The attempt is the newest of its step.
    is_newest: bool,
    /// The run stopped waiting for it.
    given_up: bool,
    /// Its end was reported.
    has_ended: bool,
}

impl Trace {
    fn new(instance: Instance, attempt: Attempt) -> Self {
        Self {
            instance,
            attempt,
            place: None,
            is_newest: false,
            given_up: false,
            has_ended: false,
        }
    }

    fn add(&mut self, event: &RunEvent) {
        if event.instance() != Some(&self.instance) {
            return;
        }
        match event {
            RunEvent::AttemptStarted { attempt, .. } => self.is_newest = *attempt == self.attempt,
            RunEvent::AttemptLaunching {
                attempt,
                pool,
                agent,
                host,
                mates,
                ..
            } if *attempt == self.attempt => {
                self.place = Some(AttemptPlacement {
                    pool: pool.clone(),
                    agent: agent.clone(),
                    host: host.clone(),
                    url: None,
                    mates: mates.clone(),
                });
            }
            RunEvent::AttemptFailed {
                attempt, given_up, ..
            } if *attempt == self.attempt => {
                self.given_up = *given_up;
                self.has_ended |= !given_up;
            }
            RunEvent::AttemptReturned { attempt, .. } if *attempt == self.attempt => {
                self.place = None
            }
            RunEvent::AttemptSuspended { attempt, .. } => {
                self.has_ended |= *attempt == self.attempt
            }
            // A run can end a step as killed without a report.
            RunEvent::StepEnded { state, .. } if self.is_newest && !self.given_up => {
                self.has_ended |= *state != StepState::Killed;
            }
            RunEvent::LateUpdate {
                attempt, update, ..
            } if *attempt == self.attempt => self.has_ended |= *update != LateReport::Alive,
            _ => {}
        }
    }
}

/// The step of a task, as stored.
pub(super) struct StepOf {
    pub(super) header: RunHeader,
    pub(super) plan: Arc<Plan>,
    pub(super) record: StepRecord,
}

impl StepOf {
    /// Returns `None` if the run does not need the task (see [`IsWanted`]).
    fn find_wanted(
        leader: &Leader,
        reader: &Reader,
        task: &TaskId,
    ) -> Result<Option<Self>, EngineError> {
        let status = reader.status(&task.run)?;
        if status.is_none_or(|status| status.state != RunState::Running) {
            return Ok(None);
        }
        let found = Self::find(leader, reader, task)?;
        Ok(found.filter(|Self { plan, record, .. }| {
            let tasks = plan.step_named(&task.step);
            let tasks = tasks.and_then(|step| Some(plan.step(step)?.gang.tasks));
            (task.rank == 0 || tasks.is_some_and(|tasks| task.rank < tasks))
                && record.attempt == task.attempt
                && record.phase == StepPhase::Attempt
                && record.kill.is_none()
        }))
    }

    /// Returns `None` if the run or the step does not exist, or the step has not started.
    pub(super) fn find(
        leader: &Leader,
        reader: &Reader,
        task: &TaskId,
    ) -> Result<Option<Self>, EngineError> {
        let Some(header) = reader.header(&task.run)? else {
            return Ok(None);
        };
        let plan = reader.plan(&header, leader.node.definitions())?;
        let Some(node) = plan.step_named(&task.step) else {
            return Ok(None);
        };
        let path = task.path.clone();
        let records = reader.records(&task.run);
        let Some(record) = step_record(&records, &Instance { node, path }) else {
            return Ok(None);
        };
        Ok(Some(Self {
            header,
            plan,
            record: record.into_owned(),
        }))
    }
}
