//! The steps of `batches` and `concat`. Their program is in `sdk/python/src/meson/batching`.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// What such a step does.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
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
}
