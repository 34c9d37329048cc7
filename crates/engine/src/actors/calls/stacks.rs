//! The calls that pass heartbeats and requests for stacks to the actors of attempts.

use std::time::Duration;

use meson_core::ids::{IterPath, RunId, TaskId};
use meson_core::run::StepState;
use meson_protocol::heartbeat::{Heartbeat, Instruction, RunStacks};

use crate::actors::ActorLeader;
use crate::actors::messages::GetSteps;
use crate::actors::step::{Beat, GetStacks, StepActor};
use crate::foundation::error::EngineError;
use crate::routing::{ShardCall, shard_call};
use crate::runs::attempts::StepOf;

/// The most tasks in one reply.
const MAX_TASKS: usize = 64;

shard_call! {
    /// Records the heartbeat of a task.
    pub(crate) struct SendHeartbeat {
        pub(crate) task: TaskId,
        pub(crate) beat: Heartbeat,
    } -> Instruction;
}

impl ShardCall<ActorLeader> for SendHeartbeat {
    const ACTION: &'static str = "record a heartbeat";

    async fn serve(self, leader: ActorLeader) -> Result<Instruction, EngineError> {
        let Some(step) = leader.step(&self.task).await else {
            return Ok(Instruction::Continue);
        };
        Ok(step
            .send(Beat(self.task.rank, self.beat))
            .await
            .unwrap_or_default())
    }
}

shard_call! {
    /// Reads the recent stacks of running tasks, and requests the missing ones.
    pub(crate) struct ReadStacks {
        pub(crate) run: RunId,
        pub(crate) step: Option<String>,
        pub(crate) iteration: Option<IterPath>,
        pub(crate) max_age_ms: u64,
    } -> RunStacks;
}

impl ShardCall<ActorLeader> for ReadStacks {
    const ACTION: &'static str = "read the stacks";
    const BULK: bool = true;

    async fn serve(self, leader: ActorLeader) -> Result<RunStacks, EngineError> {
        let mut found = RunStacks::default();
        let reader = leader.read().await?;
        reader.existing_header(&self.run)?;
        let Some(actor) = leader.actor(&self.run).await else {
            return Ok(found);
        };
        let steps = actor
            .send(GetSteps)
            .await
            .map_err(|error| EngineError::Unavailable {
                action: Self::ACTION,
                reason: error.to_string(),
            })?;
        for key in steps.keys() {
            let task = key.as_str().parse().ok().filter(|it| self.selects(it));
            let Some((task, step)) = task.zip(steps.child::<StepActor>(key.as_str())) else {
                continue;
            };
            let record = StepOf::find(&leader, &reader, &task)?.map(|it| it.record);
            if !record
                .is_some_and(|it| it.attempt == task.attempt && it.state == StepState::Running)
            {
                continue;
            }
            let request = GetStacks(Duration::from_millis(self.max_age_ms));
            found
                .tasks
                .extend(step.send(request).await.unwrap_or_default());
            if found.tasks.len() > MAX_TASKS {
                found.tasks.truncate(MAX_TASKS);
                found.has_more = true;
                break;
            }
        }
        Ok(found)
    }
}

impl ReadStacks {
    fn selects(&self, task: &TaskId) -> bool {
        self.step.as_ref().is_none_or(|it| *it == task.step)
            && self.iteration.as_ref().is_none_or(|it| *it == task.path)
    }
}
