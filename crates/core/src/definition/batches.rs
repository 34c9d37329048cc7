//! The steps that the compilers add for `batches` and `concat`. Their program is in `sdk/python/src/meson/batching`.

use crate::expression::Template;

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

    pub(crate) fn argv(self) -> Vec<Template> {
        let job = match self {
            Self::Divide => "divide",
            Self::Join => "join",
        };
        ["python3", "-m", "meson.batching", job]
            .map(Template::literal)
            .into()
    }
}
