//! The steps that the compilers add for `batches` and `concat`. Their program is in `sdk/python/src/meson/batching`.

use super::{Command, Step, StepKind};

const PROGRAM: [&str; 3] = ["python3", "-m", "meson.batching"];

/// What such a step does.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Batching {
    /// Divides its input `items`. Its output `batches` is the list of a loop.
    Divide,
    /// Joins its input `results` to its output `result`.
    Join,
}

impl Batching {
    /// Returns the input with the data.
    pub fn input(self) -> &'static str {
        match self {
            Self::Divide => "items",
            Self::Join => "results",
        }
    }

    fn argument(self) -> &'static str {
        match self {
            Self::Divide => "divide",
            Self::Join => "join",
        }
    }

    /// `None`: it is another step.
    pub fn of(step: &Step) -> Option<Self> {
        let StepKind::Command(Command::Argv(words)) = &step.kind else {
            return None;
        };
        [Self::Divide, Self::Join].into_iter().find(|it| {
            let expected = PROGRAM.into_iter().chain([it.argument()]);
            words.iter().map(|word| word.0.as_str()).eq(expected)
        })
    }
}
