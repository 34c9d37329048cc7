//! The journal of a dynamic workflow: which calls its function has made, and which of them have ended.
//!
//! The function reads it from the start when it runs again, and then follows it. Only the function compares calls; a coordinator
//! keeps their order, and runs them.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::definition::Callee;
use crate::ids::{Attempt, NodeId};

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
    /// may be from any call, so it adds the first one.
    pub releases: Vec<CallId>,
    /// Whether the function has code that must run after a cancellation, such as a `finally` block.
    pub is_guarded: bool,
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
    },
    /// A user has retried the run. The function makes all its calls again.
    Retried {
        from: Option<String>,
    },
    /// A user has cancelled the run. The calls that have not ended were killed. Later ones clean up.
    Cancelled,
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
}

/// An attempt of the function ends to free its resources, and the next one waits.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Suspension {
    pub attempt: Attempt,
    /// The call that must end. `None`: any.
    pub until: Option<CallId>,
    pub is_over: bool,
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
    Suspend { seen: u32, until: Option<CallId> },
    /// From a called step, before it fails.
    Raise(String),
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
}

impl Journal {
    pub(super) fn count(&mut self, entry: &Entry) {
        match entry {
            Entry::Defined { .. } | Entry::Ended { .. } => {}
            Entry::Started(call) => {
                self.calls = self.calls.saturating_add(1);
                self.is_guarded |= call.is_guarded;
            }
            Entry::Retried { from } => {
                (self.outdated, self.calls) = (self.entries, 0);
                (self.is_guarded, self.is_unwinding) = (false, false);
                self.repeated.clone_from(from);
            }
            Entry::Cancelled => self.is_unwinding = true,
        }
        self.entries = self.entries.saturating_add(1);
    }
}
