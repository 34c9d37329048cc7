//! Curves of metrics, and aliases of artifacts.

use std::collections::BTreeMap;

use meson_core::ids::RunId;
use meson_core::owner::Owner;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use utoipa::ToSchema;

#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct RunCurves {
    /// By step, iteration and name.
    pub curves: Vec<CurveView>,
    /// The names of all metrics of the returned steps and iterations, also those that `name` has left out.
    pub names: Vec<String>,
    /// Their attempts with metrics, in order. The stream `metrics` of each has all values.
    pub tasks: Vec<String>,
    /// The number of steps and iterations with metrics that are left out: beyond `limit`, or after 20,000 curves.
    pub omitted: usize,
    /// Names the attempts whose values are left out, because their store is down.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub missing: Option<String>,
}

/// One metric of one step or iteration, over all its attempts.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct CurveView {
    pub step: String,
    /// Empty outside of loops.
    pub iteration: String,
    pub name: String,
    /// About 200 points at most, in ascending order. They include the lowest and the highest value of each hundredth of
    /// the steps.
    pub steps: Vec<i64>,
    pub values: Vec<f64>,
    /// The newest value. `null`: it is NaN or infinite.
    pub last: Option<f64>,
    /// The number of logged values, and of those that are NaN or infinite.
    pub logged: u64,
    pub not_finite: u64,
}

/// The figures by which runs are ranked.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct RunScores {
    /// The parameters of the run, and the loop variables of the iterations in `scores`.
    pub settings: BTreeMap<String, Value>,
    /// In the order of the steps, and by name.
    pub scores: Vec<ScoreView>,
    /// The steps that have logged metrics, but have no iteration that represents them.
    pub omitted: Vec<String>,
    /// Names an attempt whose values are left out, because its store is down.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub missing: Option<String>,
}

/// One logged metric of one step.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct ScoreView {
    pub step: String,
    /// The best trial of a search, the last round of a `repeat`, or the only iteration. Empty outside of loops.
    pub iteration: String,
    pub name: String,
    /// `null`: it is NaN or infinite.
    pub last: Option<f64>,
    /// The lowest and the highest finite value. `null`: there is none.
    pub min: Option<f64>,
    pub max: Option<f64>,
}

/// A movable name for one version of an artifact.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct AliasView {
    /// Like `model@champion`.
    pub alias: String,
    pub owner: Owner,
    /// The present version, and then the earlier ones. Retention keeps all of them.
    pub history: Vec<AliasVersion>,
    /// The position in `history` to which a step back leads. `None`: there is no earlier version.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub previous: Option<usize>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct AliasVersion {
    /// The id of the artifact.
    pub id: String,
    pub digest: String,
    pub bytes: u64,
    /// The run that has produced it. `upload` after `mesonctl artifacts put`.
    pub run: RunId,
    /// The token or the task that has set the alias. Empty: the cluster has no tokens.
    pub by: String,
    /// RFC 3339.
    pub at: String,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct SetAlias {
    /// The id of the artifact, or that of a run which has promoted one.
    pub id: String,
    /// The owner of the alias and the artifact. Default: the first owner of the token.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub owner: Option<Owner>,
}

/// The response to [`SetAlias`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct AliasSet {
    /// The id of the version that the alias names now.
    pub id: String,
}
