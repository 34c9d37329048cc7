//! The place of an attempt, as its run stores it.

use std::fmt;

use meson_core::ids::TaskId;

/// An agent, and the worker there that runs the attempt. Its text is `agent` or `agent/worker`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Seat {
    pub agent: String,
    /// `None`: the attempt has a task of its own.
    pub worker: Option<TaskId>,
}

impl Seat {
    pub fn parse(text: &str) -> Self {
        let parts = text.rsplit_once('/');
        match parts.and_then(|(agent, worker)| Some((agent, worker.parse().ok()?))) {
            Some((agent, worker)) => Self {
                agent: agent.to_owned(),
                worker: Some(worker),
            },
            None => Self {
                agent: text.to_owned(),
                worker: None,
            },
        }
    }

    /// Returns the text for an attempt in a worker. The first attempt has the id of the worker, and names only the agent.
    pub(super) fn text(agent: &str, worker: &TaskId, task: &TaskId) -> String {
        let seat = Self {
            agent: agent.to_owned(),
            worker: (worker != task).then(|| worker.clone()),
        };
        seat.to_string()
    }
}

impl fmt::Display for Seat {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.worker {
            Some(worker) => write!(f, "{}/{worker}", self.agent),
            None => f.write_str(&self.agent),
        }
    }
}
