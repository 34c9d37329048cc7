//! `[pool.spark]`.

use meson_protocol::spark::{MASTER_VARIABLE, SHARED_VARIABLE, SITE};
use serde::{Deserialize, Serialize};

/// The beginnings of the masters that `spark-submit` accepts.
const MASTERS: [&str; 5] = ["spark://", "k8s://", "mesos://", "yarn", "local"];

/// The [Spark cluster](../guides/spark.md) for `spark` and `hive` steps.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub(crate) struct PoolSpark {
    /// The master for steps that name none, like `"spark://spark-1:7077"`. `"site"` selects the one in `spark-defaults.conf`.
    pub(crate) master: Option<String>,
    /// A folder that all agents and Spark's workers have at this path. Steps with a remote master have their files there.
    pub(crate) shared: Option<String>,
    /// Only on Kubernetes: the PersistentVolumeClaim with this folder. Default: the `pod_template` mounts it.
    pub(crate) claim: Option<String>,
}

impl PoolSpark {
    /// Returns the key and the problem of an invalid value.
    pub(super) fn check(&self, has_claims: bool) -> Result<(), (&'static str, String)> {
        let is_master = |text: &str| text == SITE || MASTERS.iter().any(|it| text.starts_with(it));
        let is_folder = |text: &str| text.starts_with('/') && !text.contains([':', ',']);
        let (key, problem) = match self {
            Self {
                master: Some(master),
                ..
            } if !is_master(master) => (
                "pool.spark.master",
                "write a master like \"spark://spark-1:7077\" or \"yarn\", or \"site\"",
            ),
            Self {
                shared: Some(shared),
                ..
            } if !is_folder(shared) => (
                "pool.spark.shared",
                "write an absolute path without `:` and `,`, like \"/mnt/spark\"",
            ),
            Self { claim: Some(_), .. } if !has_claims => (
                "pool.spark.claim",
                "only a pool on Kubernetes has claims; remove it, and mount the folder on the agents",
            ),
            Self {
                claim: Some(_),
                shared: None,
                ..
            } => (
                "pool.spark.claim",
                "the claim needs a path; add shared = \"/mnt/spark\"",
            ),
            _ => return Ok(()),
        };
        Err((key, problem.to_owned()))
    }

    /// Returns the environment variables of an executor.
    pub(crate) fn variables(&self) -> impl Iterator<Item = (&'static str, String)> {
        let all = [
            (MASTER_VARIABLE, &self.master),
            (SHARED_VARIABLE, &self.shared),
        ];
        all.into_iter()
            .filter_map(|(name, value)| Some((name, value.clone()?)))
    }
}
