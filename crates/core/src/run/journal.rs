//! The journal of a dynamic workflow: which calls its function has made, and which of them have ended.
//!
//! The function reads it from the start when it runs again, and then follows it. Only the function compares calls; a coordinator
//! keeps their order, and runs them.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::definition::Callee;
use crate::ids::{Attempt, NodeId};
use crate::units::Timestamp;

/// Identifies a call in its run: the numbers of its callee and of its iteration.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct CallId(pub u32, pub u32);

/// A call, as its function describes it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Call {
    /// The next iteration of a callee. After a retry, it can also be an earlier one, which keeps its result or its checkpoint.
    pub id: CallId,
    /// Its number in the order of the program. A call that needs the result of another one starts later.
    pub position: u32,
    /// A digest of the callee and the arguments.
    pub fingerprint: String,
    /// The line of the program, for messages.
    pub place: String,
    /// Whether the function was handling an exception.
    pub is_in_handler: bool,
    /// The calls whose results it got there, or in a `finally` block. It may have released them. An argument of unknown origin
    /// may be from any call, so it adds the first one, and the call itself. A call that undoes nothing names only itself.
    pub releases: Vec<CallId>,
    /// Whether the function has code that must run after a cancellation, such as a `finally` block.
    pub is_guarded: bool,
}

/// What has depended on timing in the function since its last turn. A replay repeats it.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Turn {
    /// The results, timers and readings of the clock, in their order. `sdk/python/src/meson/_dynamic/timeline.py` explains them.
    pub moments: Vec<[i64; 4]>,
    /// The positions of the calls that the function has cancelled. A call has no id until it has started.
    pub cancelled: Vec<(u32, Option<CallId>)>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Entry {
    /// The next callee, with the names of its steps.
    Defined {
        key: String,
        steps: Vec<String>,
    },
    Started(Call),
    Ended {
        id: CallId,
        has_succeeded: bool,
        /// Set after the first turn. It decides between the result and a timer, if both have waited for the function.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        at: Option<Timestamp>,
    },
    /// A user has retried the run. The function makes all its calls again.
    Retried {
        from: Option<String>,
        /// The steps whose calls keep their results in spite of cleanups.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        reuse: Vec<String>,
    },
    /// A user has cancelled the run. The calls that have not ended were killed. Later ones clean up.
    Cancelled,
    Turn(Turn),
}

/// The counters of a journal, and the state of its function.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Journal {
    pub entries: u32,
    /// The number of entries before the last retry.
    pub outdated: u32,
    /// The number of [`Entry::Started`] since then.
    pub calls: u32,
    pub callees: u32,
    /// Identifies the definition with these callees.
    pub digest: String,
    /// See [`Call::is_guarded`].
    pub is_guarded: bool,
    /// Whether the function runs after a cancellation.
    pub is_unwinding: bool,
    /// The step that the last retry has named. It ignores the cache.
    pub repeated: Option<String>,
    pub suspension: Option<Suspension>,
    /// The number of moments and cancellations in the turns since the last retry.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub moments: u32,
    /// Where the result may differ from that of plain Python. A graph can have these too.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
}

fn is_zero<T: Default + PartialEq>(number: &T) -> bool {
    *number == T::default()
}

/// An attempt of the function ends to free its resources, and the next one waits.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Suspension {
    pub attempt: Attempt,
    /// The call that must end. `None`: any.
    pub until: Option<CallId>,
    pub is_over: bool,
    /// The next timer of the function, which also ends the suspension.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub timer: Option<Timestamp>,
}

/// A callee as a record.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct StoredCallee {
    /// As JSON, which most readers do not decode.
    pub nodes: String,
    pub result: NodeId,
}

/// Why an attempt of a call has failed, so that the function can raise the right exception.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Cause {
    /// In the format of the Python package.
    Exception(String),
    OutOfMemory,
    Timeout,
}

/// What an attempt in a dynamic workflow asks for. A repeated request changes nothing.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Request {
    Define {
        /// The number of earlier callees.
        number: u32,
        #[serde(with = "crate::json")]
        callee: Callee,
    },
    Start {
        /// See [`Journal::calls`].
        number: u32,
        call: Call,
        #[serde(with = "crate::json")]
        arguments: BTreeMap<String, Value>,
    },
    /// It is ignored if the function has not `seen` all entries.
    Suspend {
        seen: u32,
        until: Option<CallId>,
        #[serde(default, skip_serializing_if = "Option::is_none")]
        timer: Option<Timestamp>,
    },
    /// From a called step, before it fails.
    Raise(String),
    Turn {
        /// See [`Journal::moments`].
        number: u32,
        turn: Turn,
    },
    /// From any attempt. See [`Journal::warnings`].
    Warn(String),
    /// Starts and turns in one commit.
    Group(Vec<Request>),
}

impl Request {
    /// Returns the requests of a group, or else the request itself.
    pub fn parts(&self) -> &[Self] {
        match self {
            Self::Group(parts) => parts,
            single => std::slice::from_ref(single),
        }
    }
}

/// A committed change of a dynamic workflow.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub enum Change {
    Appended(Entry),
    CalleeAdded {
        callee: StoredCallee,
        digest: String,
    },
    Suspension(Suspension),
    Raised {
        attempt: Attempt,
        cause: Cause,
    },
    Warned(String),
}

impl Turn {
    pub fn size(&self) -> u32 {
        u32::try_from(self.moments.len() + self.cancelled.len()).unwrap_or(u32::MAX)
    }
}

impl Journal {
    pub(super) fn count(&mut self, entry: &Entry) {
        match entry {
            Entry::Defined { .. } | Entry::Ended { .. } => {}
            Entry::Started(call) => {
                self.calls = self.calls.saturating_add(1);
                self.is_guarded |= call.is_guarded;
            }
            Entry::Retried { from, .. } => {
                (self.outdated, self.calls, self.moments) = (self.entries, 0, 0);
                (self.is_guarded, self.is_unwinding) = (false, false);
                self.repeated.clone_from(from);
            }
            Entry::Turn(turn) => {
                self.moments = self.moments.saturating_add(turn.size());
                // Any task may wait in a `try` block.
                self.is_guarded = true;
            }
            Entry::Cancelled => self.is_unwinding = true,
        }
        self.entries = self.entries.saturating_add(1);
    }
}
