//! The stored data of registered workflows.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::automation::Entry;
use crate::automation::schedules::{FormerBackfill, Progress};
use crate::definition::{Automation, Replication};
use crate::owner::Owner;
use crate::run::{Pause, RunCode};
use crate::units::Timestamp;

/// A registered workflow. The name of the entry is the name of the workflow.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct WorkflowEntry {
    pub owner: Owner,
    /// The first line of its documentation.
    pub doc: String,
    /// The number of the version that runs use.
    pub version: u32,
    /// The highest number of a version.
    pub newest: u32,
    pub deployed_at: Timestamp,
    /// The settings of the version.
    pub automation: Automation,
    pub progress: Progress,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub paused: Option<Pause>,
    /// Only release 0.6 writes them here.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub backfills: Vec<FormerBackfill>,
    /// Why the last run could not be started.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub problem: Option<String>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub former_places: Vec<FormerPlace>,
}

impl Entry for WorkflowEntry {
    const TABLE: &'static str = "workflow/";
}

/// Where earlier versions have stored their runs. The id of a scheduled run depends on it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct FormerPlace {
    pub region: String,
    pub replication: Replication,
    /// Later nominal times have no runs there.
    pub until: Timestamp,
}

/// A version of a workflow. It never changes. Its name is that of the workflow and a number ([`version_name`]).
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct VersionEntry {
    pub number: u32,
    /// The digest of the definition.
    pub digest: String,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub bundle: Option<String>,
    /// The token that deployed the version.
    pub author: String,
    pub note: String,
    pub deployed_at: Timestamp,
}

impl Entry for VersionEntry {
    const TABLE: &'static str = "version/";
}

/// The definition of a version as JSON, under the same name. Lists of versions do not read it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct DefinitionEntry(pub String);

impl Entry for DefinitionEntry {
    const TABLE: &'static str = "definition/";
}

/// What the client knows about the code of a version, under the same name. Each run gets it.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct CodeEntry {
    pub code: RunCode,
    /// Such as the git commit.
    pub tags: BTreeMap<String, String>,
}

impl Entry for CodeEntry {
    const TABLE: &'static str = "version-code/";
}

/// Returns the name of a version's entries. They are sorted by number.
pub fn version_name(workflow: &str, number: u32) -> String {
    format!("{workflow}/{number:010}")
}
