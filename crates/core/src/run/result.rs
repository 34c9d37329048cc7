//! The key of a step's result, and whether the step has reused an earlier result.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};

use super::origin::Origin;

/// Parts that a [`Reuse`] names.
const NAMED: usize = 5;

/// Identifies the result of a step. Steps with equal keys have equal results.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ResultKey {
    /// The digest of the owner, the workflow, the step and its loop variables. Results of one series
    /// can be compared.
    pub series: String,
    /// Everything else that decides the result: a digest by its name for users, such as
    /// `input ratings`.
    pub parts: BTreeMap<String, String>,
}

/// Whether a step used the result of an earlier run.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Reuse {
    /// The run that produced the result.
    From(String),
    /// Why there is no such result.
    Not(String),
    /// The step starts at a checkpoint of an earlier run.
    Checkpoint { run: String, number: u32 },
    /// The run of a called workflow continues an earlier one.
    Called(Origin),
    /// The step starts with the files that it has kept in this run.
    Files(String),
}

impl ResultKey {
    /// A result with this output is not stored for reuse. The coordinator removes the output before the run sees it.
    pub const INCOMPLETE: &'static str = "$incomplete-key";

    /// Returns a digest of the whole key.
    #[must_use]
    pub fn digest(&self) -> String {
        digest(self)
    }

    /// Returns the names of the parts that differ in another key of the series.
    #[must_use]
    pub fn changes(&self, other: &BTreeMap<String, String>) -> Vec<String> {
        differing(&self.parts, other)
    }
}

impl Reuse {
    /// The step would run because these parts of its key have changed.
    #[must_use]
    pub fn changed(parts: Vec<String>) -> Self {
        Self::Not(Self::reason(parts))
    }

    pub(super) fn reason(mut parts: Vec<String>) -> String {
        let mut seen = BTreeSet::new();
        parts.retain(|it| seen.insert(it.clone()));
        let more = parts.len().saturating_sub(NAMED);
        parts.truncate(NAMED);
        if more > 0 {
            parts.push(format!("{more} more"));
        }
        let last = parts.pop().unwrap_or_default();
        if parts.is_empty() {
            return format!("{last} changed");
        }
        format!("{} and {last} changed", parts.join(", "))
    }
}

/// Returns the names whose digests differ.
#[must_use]
pub fn differing(old: &BTreeMap<String, String>, new: &BTreeMap<String, String>) -> Vec<String> {
    let names: BTreeSet<&String> = old.keys().chain(new.keys()).collect();
    let names = names.into_iter().filter(|it| old.get(*it) != new.get(*it));
    names.cloned().collect()
}

impl fmt::Display for Reuse {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::From(run) => write!(f, "reused from run {run}"),
            Self::Checkpoint { run, number } => {
                write!(f, "continued from checkpoint {number} of run {run}")
            }
            Self::Called(origin) => write!(f, "continued from run {}", origin.run),
            Self::Files(run) => write!(f, "continued with its kept files of run {run}"),
            Self::Not(why) => write!(f, "not reused: {why}"),
        }
    }
}

/// Returns the SHA-256 digest of a value as hexadecimal digits, without a prefix: texts that look like
/// digests of stored data would keep that data alive.
pub(super) fn digest<T: Serialize + ?Sized>(value: &T) -> String {
    // Texts, numbers and maps with texts as keys can always be encoded.
    let json = serde_json::to_vec(value).unwrap_or_default();
    hex::encode(Sha256::digest(&json))
}
