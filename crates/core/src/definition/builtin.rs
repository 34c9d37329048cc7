//! Steps that the coordinator carries out itself, at once.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum Builtin {
    /// Returns the outputs of the best trial of a search. Its input refers to the step of the trials.
    BestTrial,
    /// Returns the version that this alias names.
    Alias(String),
    /// Lets this alias name the file in its input.
    Promote(String),
}

impl Builtin {
    /// The only input of such a step.
    pub const INPUT: &str = "of";

    /// Returns the name of its function in the workflow language.
    pub fn name(&self) -> &'static str {
        match self {
            Self::BestTrial => "best_trial",
            Self::Alias(_) => "alias",
            Self::Promote(_) => "promote",
        }
    }

    /// Returns the names of its own outputs.
    pub fn outputs(&self) -> &'static [&'static str] {
        match self {
            Self::BestTrial => &["trial", "score", "params", "scores"],
            Self::Alias(_) => &["artifact", "id"],
            Self::Promote(_) => &["id"],
        }
    }
}
