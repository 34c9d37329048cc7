//! Settings for the process of a step. Only `stops_at_failure` is a part of the key of its result.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ProcessOptions {
    /// The step does not change its inputs. The executor then shares them instead of copying them.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub read_only_inputs: bool,
    /// Its stderr is a part of its stdout.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub one_log: bool,
    /// The process of a Python function serves several attempts.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub warm: bool,
    /// Each attempt starts a new interpreter.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub cold: bool,
    /// Its Python processes do not report what they read.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub unobserved: bool,
    /// The program resumes by itself, so each attempt gets the kept files of the one before.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub resumes: bool,
    /// The text for a shell ends at its first failed command, as with `sh -e`.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub stops_at_failure: bool,
    /// A shell command finds `spark-sql`. Only format 1 sets this, for the label `hive`.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub finds_spark: bool,
}

impl ProcessOptions {
    pub(crate) fn is_default(&self) -> bool {
        *self == Self::default()
    }
}
