//! Calls that read the stored state of an attempt.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;

use meson_core::definition::Step;
use meson_core::ids::{Instance, TaskId};
use meson_core::owner::Owner;
use meson_core::run::record::{StepPhase, StepRecord};
use meson_core::run::{Plan, RunHeader, RunState, step_record};
use meson_core::units::Timestamp;
use serde::{Deserialize, Serialize};

use crate::foundation::error::EngineError;
use crate::machine::Reader;
use crate::routing::{Leader, ShardCall, shard_call};

/// After the end of an attempt, its token is valid for this time.
const LATE_REQUESTS: Duration = Duration::from_secs(60);
/// Its executor may send logs for this time, so that they survive an outage of the store.
const LATE_LOGS: Duration = Duration::from_secs(2 * 3600);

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
    pub owner: Owner,
    /// The times that its token can have. Another time is that of an execution before a delete or a restore.
    pub entered: Option<RangeInclusive<Timestamp>>,
}

shard_call! {
    /// Reads the access rights of an attempt. The reply is `None` if the attempt ended too long ago.
    pub(crate) struct ReadAccess as Attempt {
        pub(crate) task: TaskId,
        /// The request only appends to the log.
        pub(crate) for_log: bool,
    } -> Option<AttemptAccess>;
}

impl ShardCall for ReadAccess {
    const ACTION: &'static str = "check the token";

    async fn serve(self, leader: Leader) -> Result<Option<AttemptAccess>, EngineError> {
        let (reader, task) = (leader.read().await?, &self.task);
        let now = leader.node.now();
        let Some(StepOf { header, record, .. }) = StepOf::find(&leader, &reader, task)? else {
            let is_check = meson_protocol::check::is_recent(task, now);
            let header = reader.header(&task.run)?.filter(|_| is_check);
            return Ok(header.map(|it| AttemptAccess {
                bundle: None,
                owner: it.owner,
                entered: None,
            }));
        };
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
        Ok(found.and_then(|it| {
            let step = it.step()?;
            Some(UsedSecrets {
                owner: step.owner_or(&it.header.owner).clone(),
                variables: step.secrets.clone(),
            })
        }))
    }
}

/// The step of a task, as stored.
pub(crate) struct StepOf {
    pub(crate) header: RunHeader,
    pub(crate) plan: Arc<Plan>,
    pub(crate) instance: Instance,
    pub(crate) record: StepRecord,
}

impl StepOf {
    /// Returns `None` if the run does not need the task (see [`IsWanted`]).
    pub(crate) fn find_wanted(
        leader: &Leader,
        reader: &Reader,
        task: &TaskId,
    ) -> Result<Option<Self>, EngineError> {
        let status = reader.status(&task.run)?;
        if status.is_none_or(|status| status.state != RunState::Running) {
            return Ok(None);
        }
        let found = Self::find(leader, reader, task)?;
        Ok(found.filter(|it| {
            (task.rank == 0 || it.step().is_some_and(|step| task.rank < step.gang.tasks))
                && it.is_live(task)
                && it.record.kill.is_none()
        }))
    }

    /// Returns `None` if the run or the step does not exist, or the step has not started.
    pub(crate) fn find(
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
        let instance = Instance::new(node, task.path.clone());
        let records = reader.records(&task.run);
        let Some(record) = step_record(&records, &instance) else {
            return Ok(None);
        };
        Ok(Some(Self {
            header,
            plan,
            instance,
            record: record.into_owned(),
        }))
    }

    pub(crate) fn step(&self) -> Option<&Step> {
        self.plan.step(self.instance.node)
    }

    /// Returns whether the attempt of a task is the newest of its step, and has not ended.
    pub(crate) fn is_live(&self, task: &TaskId) -> bool {
        self.record.attempt == task.attempt && self.record.phase == StepPhase::Attempt
    }
}
