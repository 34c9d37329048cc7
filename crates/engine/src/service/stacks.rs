//! Heartbeats and stacks of running tasks.

use meson_core::ids::{RunId, TaskId};
use meson_protocol::heartbeat::{Heartbeat, Instruction, RequestStacks, RunStacks};

use super::Engine;
use super::iterations::parse_iteration;
use crate::actors::calls::stacks::{ReadStacks, SendHeartbeat};
use crate::foundation::boxed;
use crate::foundation::error::EngineError;
use crate::foundation::layout::ShardKey;
use crate::routing::ShardCall;

impl Engine {
    /// Records the heartbeat of a task.
    ///
    /// # Errors
    /// The run's shard is unavailable.
    #[boxed]
    pub async fn heartbeat(
        &self,
        task: TaskId,
        beat: Heartbeat,
    ) -> Result<Instruction, EngineError> {
        let key = ShardKey::run(&task.run);
        self.node.ask(&key, SendHeartbeat { task, beat }).await
    }

    /// Returns the recent stacks of the running tasks of a run, and requests the missing ones.
    ///
    /// # Errors
    /// The run or the step does not exist, or the run's shard is unavailable.
    #[boxed]
    pub async fn stacks(
        &self,
        run: &RunId,
        request: RequestStacks,
    ) -> Result<RunStacks, EngineError> {
        if let Some(step) = &request.step {
            self.find_step(run, step).await?;
        }
        let call = ReadStacks {
            run: run.clone(),
            iteration: parse_iteration(ReadStacks::ACTION, request.iteration.as_deref())?,
            step: request.step,
            max_age_ms: request.max_age_ms,
        };
        self.node.ask(&ShardKey::run(run), call).await
    }
}
