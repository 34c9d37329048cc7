//! The result of an attempt, for any resource manager.

use meson_protocol::pod::EndState;
use meson_protocol::task::TaskResult;

use crate::failure::TaskFailure;

/// How an attempt ended.
#[derive(Debug, Clone, PartialEq)]
pub enum Outcome {
    /// It ended by itself. The result contains the failure, if there is one.
    Completed(Box<TaskResult>),
    /// It was stopped by a request.
    Killed(Box<TaskResult>),
}

impl Outcome {
    /// Creates the outcome of an attempt during which the executor has panicked.
    pub fn panicked() -> Self {
        Self::failed(TaskFailure::infrastructure(
            "the executor failed while it ran the task; see stderr in the executor's sandbox on the agent",
        ))
    }

    /// Creates the outcome of a failed attempt that used no resources.
    pub fn failed(failure: TaskFailure) -> Self {
        Self::Completed(Box::new(TaskResult {
            failure: Some(failure.into()),
            ..TaskResult::default()
        }))
    }

    pub fn state(&self) -> EndState {
        match self {
            Self::Killed(_) => EndState::Killed,
            Self::Completed(result) if result.failure.is_none() => EndState::Finished,
            Self::Completed(_) => EndState::Failed,
        }
    }

    pub fn result(&mut self) -> &mut TaskResult {
        let (Self::Completed(result) | Self::Killed(result)) = self;
        result
    }

    /// Returns the encoded result. One that is too large becomes a failure, which cannot happen within the limits of outputs.
    pub fn encode(&mut self) -> Vec<u8> {
        self.result().encode().unwrap_or_else(|error| {
            let usage = self.result().usage;
            *self = Self::failed(TaskFailure::infrastructure(error.to_string()));
            self.result().usage = usage;
            self.result().encode().unwrap_or_default()
        })
    }
}
