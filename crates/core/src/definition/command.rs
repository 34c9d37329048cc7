//! The process of a step.
//!
//! All releases store and send a function, a step of batches or a passing step as its command line. It is converted when it
//! is read or written.

use std::sync::LazyLock;

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::{Batching, Step, StepKind};
use crate::expression::Template;

/// The program that calls a Python function.
pub(crate) const CALL_FUNCTION: [&str; 3] = ["python3", "-m", "meson.call"];
/// The command line of [`Command::Passing`].
pub(crate) static PASS_VALUE: LazyLock<Vec<Template>> = LazyLock::new(|| {
    ["python3", "-m", "meson.returned"]
        .map(Template::literal)
        .into()
});

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(from = "Stored", into = "Stored")]
pub enum Command {
    /// Text for `sh -c`.
    Shell(Template),
    /// A program and its arguments, without a shell.
    Argv(Vec<Template>),
    /// A Python function: `FILE:FUNCTION`, and perhaps options as JSON.
    Function(Vec<Template>),
    Batches(Batching),
    /// Passes on the value that a Python workflow returns, chooses or promotes. A plain value needs no process.
    Passing,
}

#[derive(Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
#[schema(as = Command)]
pub(super) enum Stored {
    /// Text for `sh -c`. Artifacts in it are replaced by their quoted local paths.
    Shell(Template),
    /// A program and its arguments, without a shell.
    Argv(Vec<Template>),
}

impl Command {
    /// Returns the program and its arguments. `None`: it is text for a shell.
    pub(super) fn argv(&self) -> Option<Vec<Template>> {
        match self.clone().into() {
            Stored::Argv(words) => Some(words),
            Stored::Shell(_) => None,
        }
    }

    pub fn from_argv(words: Vec<Template>) -> Self {
        let mut jobs = [Batching::Divide, Batching::Join].into_iter();
        match words.strip_prefix(&CALL_FUNCTION.map(Template::literal)) {
            Some(call @ [_, ..]) => Self::Function(call.to_vec()),
            _ if words == *PASS_VALUE => Self::Passing,
            _ => jobs
                .find(|it| it.argv() == words)
                .map_or(Self::Argv(words), Self::Batches),
        }
    }
}

impl From<Stored> for Command {
    fn from(stored: Stored) -> Self {
        match stored {
            Stored::Shell(text) => Self::Shell(text),
            Stored::Argv(words) => Self::from_argv(words),
        }
    }
}

impl From<Command> for Stored {
    fn from(command: Command) -> Self {
        match command {
            Command::Shell(text) => Self::Shell(text),
            Command::Argv(words) => Self::Argv(words),
            Command::Function(call) => {
                Self::Argv([CALL_FUNCTION.map(Template::literal).into(), call].concat())
            }
            Command::Batches(job) => Self::Argv(job.argv()),
            Command::Passing => Self::Argv(PASS_VALUE.clone()),
        }
    }
}

impl Batching {
    /// Returns the job of a step. `None`: it is another step.
    pub fn of(step: &Step) -> Option<Self> {
        match step.kind {
            StepKind::Command(Command::Batches(job)) => Some(job),
            _ => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn passing_step_is_stored_as_its_command_line() {
        let stored = json!({"argv": ["python3", "-m", "meson.returned"]});
        let read = |it| serde_json::from_value::<Command>(it).unwrap();
        assert_eq!(json!(Command::Passing), stored);
        assert_eq!(read(stored), Command::Passing);
        let longer = json!({"argv": ["python3", "-m", "meson.returned", "x"]});
        assert!(matches!(read(longer), Command::Argv(_)));
    }
}
