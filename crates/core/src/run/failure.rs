//! The failure of an attempt, as inputs, events and records contain it.

use serde::{Deserialize, Serialize};

use crate::ids::{RunId, TaskId};

/// Release 0.4 does not count an infrastructure failure with these words.
const DISPLACED: &str = "displaced by ";
/// Precedes the message of [`FailureCause::NotStarted`] wherever release 0.4 may read it.
const FREE_IN_0_4: &str = "displaced by other work: ";

/// Why an attempt failed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Failure {
    /// Decides whether the step may run again.
    pub class: FailureClass,
    /// For people. At most [`Failure::MAX_MESSAGE_BYTES`].
    pub message: String,
    /// False if another attempt would fail too, for example because a file is missing.
    pub retryable: bool,
    /// `None`: the form of release 0.4. Read it with [`Failure::cause()`].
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

    /// Returns a failure with the cause [`FailureCause::NotStarted`], to be sent to a coordinator. Release 0.4 does not
    /// read causes, so the message begins with words that have the same effect there.
    pub fn not_started(message: &str) -> Self {
        let message = format!("{FREE_IN_0_4}{message}");
        Self::new(FailureClass::Infrastructure, message).because(FailureCause::NotStarted)
    }

    /// Removes the words that [`Failure::not_started`] has added for release 0.4.
    pub fn remove_words_for_0_4(&mut self) {
        if self.cause == Some(FailureCause::NotStarted) {
            self.message = self.message.replacen(FREE_IN_0_4, "", 1);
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
        let cause = self.cause.clone().or_else(|| self.cause_in_0_4());
        cause.unwrap_or(FailureCause::Other)
    }

    /// Returns whether the failure counts against no limit. It can happen any number of times.
    pub fn is_free(&self) -> bool {
        matches!(
            self.cause(),
            FailureCause::Preempted(_) | FailureCause::NotStarted
        )
    }

    pub fn exit_code(&self) -> Option<i32> {
        match self.cause() {
            FailureCause::Exit(code) => Some(code),
            _ => None,
        }
    }

    /// Reads the words of releases up to 0.4. The effect of stored events depends on them.
    fn cause_in_0_4(&self) -> Option<FailureCause> {
        if self.class == FailureClass::Infrastructure
            && let Some((_, rest)) = self.message.split_once(DISPLACED)
        {
            let by = rest.split(',').next().and_then(|it| it.parse().ok());
            return Some(
                by.map(Box::new)
                    .map_or(FailureCause::NotStarted, FailureCause::Preempted),
            );
        }
        if let Some(rest) = self.message.strip_prefix("exit status ") {
            let code = rest.split(|it: char| !it.is_ascii_digit()).next()?;
            return code.parse().ok().map(FailureCause::Exit);
        }
        let is_killed = self.message.contains("killed by signal SIGKILL");
        is_killed.then_some(FailureCause::Signal(9))
    }

    /// Removes the cause, and words the message so that the failure counts as it does with the cause.
    pub(super) fn write_as_0_4(&mut self) {
        let is_free = self.is_free();
        self.cause = None;
        if is_free && !self.is_free() {
            self.message.insert_str(0, FREE_IN_0_4);
            let end = self.message.floor_char_boundary(Self::MAX_MESSAGE_BYTES);
            self.message.truncate(end);
        } else if !is_free && self.is_free() {
            self.message = self.message.replace(DISPLACED, "displaced-by ");
        }
    }
}

/// What has ended an attempt.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum FailureCause {
    /// The exit code of the step's process.
    Exit(i32),
    /// A signal that the executor did not send.
    Signal(i32),
    /// An infrastructure failure: the attempt made room for this task, which has a higher priority.
    Preempted(Box<TaskId>),
    /// An infrastructure failure: the attempt still waited for room in its pool, or its agent could not launch it.
    NotStarted,
    /// This child run failed or was cancelled.
    ChildRun(RunId),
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
    fn not_started_is_free_also_without_its_cause() {
        let mut failure = Failure::not_started("no room");
        let in_0_4 = Failure {
            cause: None,
            ..failure.clone()
        };
        assert_eq!(in_0_4.message, "displaced by other work: no room");
        assert!(in_0_4.is_free());
        failure.remove_words_for_0_4();
        assert_eq!(failure.message, "no room");
        assert!(failure.is_free());
    }
}
