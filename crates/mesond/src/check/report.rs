//! Prints the lines of a check.

use crate::config::ConfigError;

#[derive(Default)]
pub(super) struct Report {
    problems: usize,
}

/// Returns the problem of an outcome, if it has one.
pub(super) fn problem_of<T>(outcome: anyhow::Result<T>) -> Vec<String> {
    Vec::from_iter(outcome.err().map(|it| format!("{it:#}")))
}

impl Report {
    pub(super) fn part(&mut self, part: &str, problems: Vec<String>) {
        if problems.is_empty() {
            println!("ok       {part}");
        }
        for problem in &problems {
            println!("problem  {part}: {problem}");
        }
        self.problems += problems.len();
    }

    /// Reports a pool or a store that does not answer. One that the cluster uses must not block a repair.
    pub(super) fn outage(&mut self, part: &str, problem: String, is_in_use: bool) {
        match is_in_use {
            true => warn(
                part,
                &format!("the cluster uses it, but it does not answer now: {problem}"),
            ),
            false => self.part(part, vec![problem]),
        }
    }

    pub(super) fn finish(self) -> Result<(), ConfigError> {
        match self.problems {
            0 => Ok(()),
            1 => Err(ConfigError::Argument(
                "the check found a problem".to_owned(),
            )),
            count => Err(ConfigError::Argument(format!(
                "the check found {count} problems"
            ))),
        }
    }
}

/// Prints something that does not fail the check.
pub(super) fn warn(part: &str, text: &str) {
    println!("warning  {part}: {text}");
}
