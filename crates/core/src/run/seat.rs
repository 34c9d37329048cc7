//! Where an attempt runs.

use serde::{Deserialize, Serialize};

use crate::ids::TaskId;

/// An agent, and the worker there that runs the attempt. All releases store and send it as `agent` or `agent/worker`.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(from = "String", into = "String")]
pub struct Seat {
    /// The id that the resource manager gave the agent. Empty: the attempt has no agent yet.
    pub id: String,
    /// `None`: the attempt has a task of its own.
    pub worker: Option<Box<TaskId>>,
}

impl Seat {
    /// Returns the seat of an attempt with a task of its own.
    pub fn on(agent: impl Into<String>) -> Self {
        Self {
            id: agent.into(),
            worker: None,
        }
    }

    /// The first attempt of a worker has the id of the worker, so the task is its own.
    #[must_use]
    pub fn in_worker(agent: &str, worker: &TaskId, attempt: &TaskId) -> Self {
        Self {
            id: agent.to_owned(),
            worker: (worker != attempt).then(|| worker.clone().into()),
        }
    }

    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.id.is_empty()
    }
}

impl From<&str> for Seat {
    fn from(text: &str) -> Self {
        match text
            .rsplit_once('/')
            .map(|(agent, worker)| (agent, worker.parse()))
        {
            Some((agent, Ok(worker))) => Self {
                id: agent.to_owned(),
                worker: Some(Box::new(worker)),
            },
            _ => Self::on(text),
        }
    }
}

impl From<String> for Seat {
    fn from(text: String) -> Self {
        text.as_str().into()
    }
}

impl From<Seat> for String {
    fn from(seat: Seat) -> Self {
        match seat.worker {
            Some(worker) => format!("{}/{worker}", seat.id),
            None => seat.id,
        }
    }
}
