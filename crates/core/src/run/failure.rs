//! The failure of an attempt, as inputs, events and records contain it.

use serde::{Deserialize, Serialize};

/// Why an attempt failed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Failure {
    /// Decides whether the step may run again.
    pub class: FailureClass,
    /// At most [`Failure::MAX_MESSAGE_BYTES`].
    pub message: String,
    /// False if another attempt would fail too, for example because a file is missing.
    pub retryable: bool,
}

impl Failure {
    /// Longer messages are truncated.
    pub const MAX_MESSAGE_BYTES: usize = 2048;
    /// A part of the message of an attempt that made room for one with a higher priority.
    pub const DISPLACED: &str = "displaced by ";

    /// Returns whether the attempt made room for another one. This can happen any number of times.
    pub fn is_displacement(&self) -> bool {
        self.class == FailureClass::Infrastructure && self.message.contains(Self::DISPLACED)
    }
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
