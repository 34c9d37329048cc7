//! What has made a version of an artifact.

use std::collections::BTreeMap;

use meson_core::ids::RunId;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use utoipa::ToSchema;

use super::ScoreView;

/// `GET /v1/artifacts/{name}/{id}/record`
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct VersionFacts {
    /// `None`: the version was uploaded, or its run was gone before a promotion.
    pub record: Option<VersionRecord>,
    /// Whether a promotion has stored the record. Otherwise it is read from the run, and ends with it.
    pub is_kept: bool,
    /// The aliases that name this version now.
    pub aliases: Vec<String>,
}

/// The facts about a version at its first promotion. They never change.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct VersionRecord {
    /// It may be deleted.
    pub run: RunId,
    pub workflow: String,
    /// `None`: the run had a definition of its own.
    pub workflow_version: Option<u32>,
    /// RFC 3339, in the zone of the schedule. The time of the run.
    pub time: String,
    /// With the loop variables of the scores. Long values and files are only described.
    pub params: BTreeMap<String, Value>,
    pub scores: Vec<ScoreView>,
    pub data: Vec<RecordedData>,
    /// The digest of the files of the workflow, for `GET /v1/bundles/{digest}`. They last as long as the record.
    pub bundle: Option<String>,
    pub git_commit: Option<String>,
    /// Whether the files differed from the commit.
    pub git_dirty: bool,
    pub approvals: Vec<RecordedApproval>,
    /// What the record lacks, and why.
    pub missing: Vec<String>,
}

/// The data that a step `external` has found.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, ToSchema)]
pub struct RecordedData {
    pub url: String,
    /// As in the log of that step.
    pub version: String,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct RecordedApproval {
    pub step: String,
    pub choice: String,
    /// The name of the token. Empty: the cluster has no tokens.
    pub by: String,
    pub note: String,
    /// RFC 3339.
    pub at: String,
}
