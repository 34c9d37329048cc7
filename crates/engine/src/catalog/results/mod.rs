//! Results of steps that later runs reuse.
//!
//! A result is stored under its [`ResultKey`]. The shard of a series keeps its results side by side, so
//! that a search without success can say what has changed. [`expiry`] deletes unused results.
//! [`search`] selects the shards for a run, and [`files`] checks the files of a hit.

mod expiry;
mod files;
mod search;

use std::cmp::Reverse;
use std::collections::BTreeMap;

use meson_core::ids::TaskId;
use meson_core::run::judge::Provenance;
use meson_core::run::{ResultKey, Reuse};
use meson_core::units::{Duration, Timestamp};
use serde::{Deserialize, Serialize};
use serde_json::Value;

pub(crate) use self::expiry::{Edit, delete_unused};
pub(crate) use self::files::Recipient;
pub(crate) use self::search::{Finding, Results};
use crate::cluster::Cluster;
use crate::foundation::error::EngineError;
use crate::machine::{Entry, RESULTS, Reader, Stored};
use crate::routing::{Leader, ReadCall, ShardCall, on_replicas, shard_call};

/// Results per series. A new one replaces the one that was not used for the longest time.
const PER_SERIES: usize = 50;
/// The time of the last use is stored once in this time.
const RENEW_AFTER: Duration = Duration::from_secs(86_400);

pub(crate) type Outputs = BTreeMap<String, Value>;

/// The outputs of a step. The name of the entry is the series and the digest of the key.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(crate) struct StepResult {
    /// The attempt that produced the result.
    pub(crate) task: TaskId,
    #[serde(with = "meson_core::json")]
    pub(crate) outputs: BTreeMap<String, Value>,
    /// The parts of the key.
    pub(crate) parts: BTreeMap<String, String>,
    pub(crate) used_at: Timestamp,
    /// `None`: the step has ids instead of `cache`, or the cluster had a version before 5.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) provenance: Option<Box<Provenance>>,
}

impl Entry for StepResult {
    const TABLE: &'static str = RESULTS;
}

fn entry_name(key: &ResultKey) -> String {
    format!("{}/{}", key.series, key.digest())
}

shard_call! {
    /// Stores a result, and replaces an earlier one with the same key.
    pub(crate) struct PutResult {
        /// The series of the key. The parts are in the result.
        pub(crate) series: String,
        pub(crate) result: StepResult,
        /// Whether it comes from another group. Then an existing result stays.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        pub(crate) is_copy: bool,
    };
}

impl ShardCall for PutResult {
    const ACTION: &'static str = "store the result of a step";

    async fn serve(self, leader: Leader) -> Result<(), EngineError> {
        let Self {
            series,
            result,
            is_copy,
        } = self;
        let key = ResultKey {
            series,
            parts: result.parts.clone(),
        };
        let name = entry_name(&key);
        loop {
            let reader = leader.read().await?;
            let series = format!("{}/", key.series);
            let known = reader.entries::<StepResult>(&series, None, PER_SERIES)?;
            let mut edit = Edit::new(&leader, reader);
            let same = known.iter().find(|known| known.name == name);
            if is_copy && same.is_some() {
                return Ok(());
            }
            edit.put(&name, same, &result)?;
            let is_full = same.is_none() && known.len() == PER_SERIES;
            let oldest = known.iter().min_by_key(|known| known.value.used_at);
            if let Some(oldest) = oldest.filter(|_| is_full) {
                edit.delete(oldest)?;
            }
            if edit.commit().await? {
                return Ok(());
            }
        }
    }
}

shard_call! {
    /// Searches for the result with this key.
    pub(crate) struct FindResult(pub(crate) ResultKey) -> FoundResult as FoundResult;
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(crate) struct FoundResult {
    /// `None`: there is no such result.
    #[serde(with = "meson_core::json")]
    pub(crate) outputs: Option<BTreeMap<String, Value>>,
    pub(crate) reuse: Reuse,
    /// The attempt that produced the outputs.
    task: Option<TaskId>,
    /// After a miss, the number of results in the series.
    others: usize,
    provenance: Option<Box<Provenance>>,
}

impl FoundResult {
    fn hit(result: StepResult) -> Self {
        Self {
            outputs: Some(result.outputs),
            reuse: Reuse::From(result.task.run.to_string()),
            task: Some(result.task),
            others: 0,
            provenance: result.provenance,
        }
    }

    fn miss(key: &ResultKey, reader: &Reader) -> Result<Self, EngineError> {
        let others = reader.entries::<StepResult>(&format!("{}/", key.series), None, PER_SERIES)?;
        // The most similar result tells most about the cause.
        let closest = others.iter().map(|other| &other.value).min_by_key(|other| {
            let changes = key.changes(&other.parts).len();
            (changes, Reverse(other.used_at))
        });
        Ok(Self {
            outputs: None,
            task: None,
            provenance: None,
            others: others.len(),
            reuse: match closest {
                Some(other) => Reuse::changed(key.changes(&other.parts)),
                None => Reuse::Not("there is no earlier result".to_owned()),
            },
        })
    }

    /// Returns whether earlier groups do not count. A full series may have dropped a result that had replaced theirs.
    fn is_final(&self) -> bool {
        self.outputs.is_some() || self.others >= PER_SERIES
    }
}

impl ShardCall for FindResult {
    const ACTION: &'static str = "search for the result of a step";

    async fn serve(self, leader: Leader) -> Result<FoundResult, EngineError> {
        let reader = leader.read().await?;
        let Some(found) = reader.entry::<StepResult>(&entry_name(&self.0))? else {
            return FoundResult::miss(&self.0, &reader);
        };
        drop(reader);
        renew(&leader, &found).await?;
        Ok(FoundResult::hit(found.value))
    }
}

shard_call! {
    /// Searches without storing the use, so a replica can serve it.
    struct PeekResult(ResultKey) -> FoundResult as FoundResult;
}

on_replicas!(PeekResult, action: "search for the result of a step");

impl ReadCall for PeekResult {
    fn read(self, reader: &Reader, _: &Cluster) -> Result<FoundResult, EngineError> {
        match reader.entry::<StepResult>(&entry_name(&self.0))? {
            Some(found) => Ok(FoundResult::hit(found.value)),
            None => FoundResult::miss(&self.0, reader),
        }
    }
}

/// Stores that a result was used, so that it is kept.
async fn renew(leader: &Leader, found: &Stored<StepResult>) -> Result<(), EngineError> {
    let now = leader.node.now();
    if now.since(found.value.used_at) >= RENEW_AFTER {
        let renewed = StepResult {
            used_at: now,
            ..found.value.clone()
        };
        let mut edit = Edit::new(leader, leader.read().await?);
        edit.put(&found.name, Some(found), &renewed)?;
        // After a conflict, another call has stored the same.
        edit.commit().await?;
    }
    Ok(())
}
