//! The command line of a `Script`, and of `mesonctl run -- COMMAND`.

use super::{Command, Definition, Step, StepKind};
use crate::expression::Template;

/// The variable with the positions of the words that a shell runs, like that after `bash -c`.
const SHELL_WORDS: &str = "MESON_SHELL_WORDS";
/// The variable with the positions of the words that are left out if they are empty.
const OPTIONAL_WORDS: &str = "MESON_OPTIONAL_WORDS";

impl Step {
    pub(crate) fn is_script(&self) -> bool {
        self.function == "script"
    }

    pub(crate) fn is_shell_word(&self, position: usize) -> bool {
        self.lists(SHELL_WORDS, position)
    }

    pub(crate) fn is_optional_word(&self, position: usize) -> bool {
        self.lists(OPTIONAL_WORDS, position)
    }

    fn lists(&self, variable: &str, position: usize) -> bool {
        let mut listed = self
            .env
            .get(variable)
            .into_iter()
            .flat_map(|it| it.0.split(' '));
        listed.any(|it| it.parse() == Ok(position))
    }
}

impl Definition {
    /// Returns the words of its script, if it has exactly one.
    pub(crate) fn only_script(&self) -> Option<&[Template]> {
        let mut scripts = self.steps().filter(|it| it.1.is_script());
        match (&scripts.next()?.1.kind, scripts.next()) {
            (StepKind::Command(Command::Argv(words)), None) => Some(words),
            _ => None,
        }
    }
}
