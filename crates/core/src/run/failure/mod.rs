//! The failure of an attempt, as inputs, events and records contain it.

mod migration;

use serde::{Deserialize, Serialize};

use self::migration::cause_in_message;
use crate::ids::{RunId, TaskId};

/// Executors and brokers of release 0.6 put this before the message of [`FailureCause::NotStarted`].
const WORDS_OF_0_6: &str = "displaced by other work: ";

/// SIGHUP, SIGKILL and SIGTERM.
const FROM_OUTSIDE: [i32; 3] = [1, 9, 15];

/// Why an attempt failed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Failure {
    /// Decides whether the step may run again.
    pub class: FailureClass,
    /// For people. At most [`Failure::MAX_MESSAGE_BYTES`].
    pub message: String,
    /// False if another attempt would fail too, for example because a file is missing.
    pub retryable: bool,
    /// `None`: it was stored before cluster version 5. Read it with [`Failure::cause()`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cause: Option<FailureCause>,
}

impl Failure {
    /// Longer messages are truncated.
    pub const MAX_MESSAGE_BYTES: usize = 2048;

    /// Returns a retryable failure with the cause [`FailureCause::Other`].
    pub fn new(class: FailureClass, message: impl Into<String>) -> Self {
        Self {
            class,
            message: message.into(),
            retryable: true,
            cause: Some(FailureCause::Other),
        }
    }

    /// Returns a failure with the cause [`FailureCause::NotStarted`].
    pub fn not_started(message: &str) -> Self {
        Self::new(FailureClass::Infrastructure, message).because(FailureCause::NotStarted)
    }

    /// Removes the words that release 0.6 adds to a message.
    pub fn remove_words_of_0_6(&mut self) {
        if self.cause == Some(FailureCause::NotStarted) {
            self.message = self.message.replacen(WORDS_OF_0_6, "", 1);
        }
    }

    #[must_use]
    pub fn retryable(self, retryable: bool) -> Self {
        Self { retryable, ..self }
    }

    #[must_use]
    pub fn because(mut self, cause: FailureCause) -> Self {
        self.cause = Some(cause);
        self
    }

    pub fn cause(&self) -> FailureCause {
        let cause = self.cause.clone().or_else(|| cause_in_message(self));
        cause.unwrap_or(FailureCause::Other)
    }

    /// Returns whether the failure counts against no limit. It can happen any number of times.
    pub fn is_free(&self) -> bool {
        matches!(
            self.cause(),
            FailureCause::Preempted(_) | FailureCause::NotStarted | FailureCause::DataMissing
        )
    }

    pub fn exit_code(&self) -> Option<i32> {
        match self.cause() {
            FailureCause::Exit(code) if code != 0 => Some(code),
            _ => None,
        }
    }

    /// Returns whether the program has ended itself. Another attempt would repeat its effects, without a reason to end otherwise.
    pub fn is_own_error(&self) -> bool {
        self.class == FailureClass::Step
            && match self.cause() {
                // A shell adds 128 to the signal of its command.
                FailureCause::Exit(code) => !FROM_OUTSIDE.iter().any(|it| it + 128 == code),
                FailureCause::Signal(signal) => !FROM_OUTSIDE.contains(&signal),
                FailureCause::ChildRun(_) => true,
                _ => false,
            }
    }
}

/// What has ended an attempt.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum FailureCause {
    /// The exit code of the step's process. 0: its results are missing or cannot be kept.
    Exit(i32),
    /// A signal that the executor did not send.
    Signal(i32),
    /// An infrastructure failure: the attempt made room for this task, which has a higher priority.
    Preempted(Box<TaskId>),
    /// An infrastructure failure: the attempt still waited for room in its pool, or its agent could not launch it.
    NotStarted,
    /// This child run failed or was cancelled.
    ChildRun(RunId),
    /// The data of a step `external` is not there yet. Its `wait` is the limit.
    DataMissing,
    /// Only the class is known.
    Other,
}

/// The kind of a failure. Each kind has its own limit of retries.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum FailureClass {
    /// The step itself failed. Its `retries` are the limit.
    Step,
    /// An infrastructure failure, such as a lost agent, preemption or a launch that did not arrive.
    /// The limit is [`INFRASTRUCTURE_RETRIES`](super::limits::INFRASTRUCTURE_RETRIES).
    #[serde(rename = "platform")]
    Infrastructure,
    /// The attempt ran longer than its timeout. There is no retry.
    Timeout,
    /// The attempt ran out of memory. It is started again with more, which does not use the step's
    /// retries. If the step may not get more memory ([`max_mem`](crate::sizing::max_mem)), the
    /// failure counts as [`Step`](Self::Step).
    OutOfMemory,
}

impl FailureClass {
    /// The number of kinds.
    pub const COUNT: usize = 4;
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn words_of_release_0_6_are_removed() {
        let mut failure = Failure::not_started("displaced by other work: no room");
        failure.remove_words_of_0_6();
        assert_eq!(failure.message, "no room");
        assert!(failure.is_free());
    }
}
