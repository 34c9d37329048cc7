//! The stored facts with which a run [takes over](super::takeover) the work of an earlier one.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::ids::RunId;
use crate::units::Timestamp;

/// The run that another one continues.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Origin {
    pub run: RunId,
    /// Its `run.scheduled_at`, which the new run keeps.
    pub time: Timestamp,
    /// Whether a step takes its checkpoint even if its inputs have changed.
    pub keep_checkpoints: bool,
    /// For a called workflow: what has changed in its caller before the call. That is an input of all its steps.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub changed: Option<String>,
    /// The steps that run again in any case, and those whose work is taken in any case.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub repeat: Vec<String>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub reuse: Vec<String>,
}

impl Origin {
    /// Returns the origin that overrules no decision. The admission sets its time.
    pub fn of(run: RunId) -> Self {
        Self {
            run,
            time: Timestamp::default(),
            keep_checkpoints: false,
            changed: None,
            repeat: Vec::new(),
            reuse: Vec::new(),
        }
    }
}

/// The code of steps, by `FILE:FUNCTION` or `WORKFLOW/STEP`. A function without an entry depends on each module that it opens.
pub type RunCode = BTreeMap<String, StepCode>;

/// What the client has found in the code of a step. Each digest has a name for users, like `code in train.py`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct StepCode {
    /// The digests of the statements that a Python function can reach.
    #[serde(default)]
    pub code: BTreeMap<String, String>,
    /// The digests of the environment variables that the code names.
    #[serde(default)]
    pub inputs: BTreeMap<String, String>,
    /// The parameters that the step reads by itself. `None`: all.
    #[serde(default)]
    pub parameters: Option<Vec<String>>,
    /// With `from`: the files for which only the digests in `code` count. `None`: all Python files.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub modules: Option<Vec<String>>,
}
