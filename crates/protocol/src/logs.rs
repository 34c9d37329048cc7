//! Two hidden streams of a task, beside `stdout` and `stderr`, and the message with the logs of many short attempts.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use meson_core::ids::TaskId;
use serde::{Deserialize, Serialize};

use crate::token::Secret;

/// An executor holds new output for this time, so that one request can contain more of it.
pub const COLLECT_FOR: Duration = Duration::from_millis(300);
/// Maximum size of an encoded [`WholeLogs`], in bytes.
pub const MAX_WHOLE_BYTES: usize = 1 << 20;

/// Has a [`Turn`] for each change between stdout and stderr. The executor writes it.
pub const ORDER: &str = "order";
/// Has a [`LogEnd`] if a coordinator doubts that the log is complete.
pub const END: &str = "end";

/// The body of `POST /v1/tasks/{task}/logs`. All attempts belong to the run of that task.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct WholeLogs(pub Vec<WholeLog>);

/// The streams of an ended attempt, of which no part has been sent.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct WholeLog {
    pub task: TaskId,
    pub token: Secret,
    /// By their names.
    pub streams: BTreeMap<String, Bytes>,
    /// An encoded [`Summary`](crate::curves::Summary).
    pub summary: Option<Bytes>,
}

crate::wire::framed! {
    WholeLogs, "the logs of short attempts", MAX_WHOLE_BYTES;
}

/// One stream has reached an offset. The next bytes came from the other stream.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Turn {
    pub is_stderr: bool,
    pub end: u64,
}

impl Turn {
    #[must_use]
    pub fn to_line(self) -> String {
        format!("{}{}\n", if self.is_stderr { 'e' } else { 'o' }, self.end)
    }

    /// Returns `None` for other text, like the note about a gap.
    #[must_use]
    pub fn from_line(line: &[u8]) -> Option<Self> {
        let (stream, end) = std::str::from_utf8(line).ok()?.split_at_checked(1)?;
        let end = end.strip_suffix('\n')?.parse().ok()?;
        matches!(stream, "o" | "e").then_some(Self {
            is_stderr: stream == "e",
            end,
        })
    }
}

/// What is known about the end of a log that may be incomplete.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum LogEnd {
    /// The attempt has ended without a result of its executor.
    Lost,
    /// The upload had not ended with the attempt. The streams have this size together.
    Late { bytes: u64 },
}

impl LogEnd {
    /// Returns what is missing if the streams reach `stored` bytes together. `None`: the log is complete.
    #[must_use]
    pub fn missing(self, stored: u64) -> Option<String> {
        match self {
            Self::Lost => Some(
                "the end of this log may be missing, because its agent or executor was lost"
                    .to_owned(),
            ),
            Self::Late { bytes } => (bytes > stored).then(|| {
                format!(
                    "the last {} bytes of this log are missing: they have not reached the store",
                    bytes - stored
                )
            }),
        }
    }
}
