//! The records of promoted versions. They are entries in the shard of the cluster, and are written once.
//!
//! The only digest in a record is that of its bundle. So the retention keeps the code, but a record does not keep its version.

use meson_core::alias::Named;
use meson_core::automation::Entry;
use meson_core::ids::RunId;
use meson_core::owner::Owner;
use meson_core::units::Timestamp;
use meson_protocol::api::VersionRecord;
use serde::{Deserialize, Serialize};

use crate::foundation::error::EngineError;
use crate::foundation::layout::ShardKey;
use crate::machine::{Change, Stored};
use crate::routing::{Leader, Node, ShardCall, shard_call};

/// Records per call.
const PAGE: usize = 32;

/// A version of an artifact.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Subject {
    pub(crate) owner: Owner,
    pub(crate) name: String,
    pub(crate) id: String,
    /// The digits of its digest.
    hash: String,
}

impl Subject {
    pub(crate) fn new(owner: &Owner, name: &str, version: &Named) -> Self {
        Self {
            owner: owner.clone(),
            name: name.to_owned(),
            id: version.id.clone(),
            hash: version.digest.trim_start_matches("sha256:").to_owned(),
        }
    }

    pub(crate) fn version(&self) -> Named {
        Named {
            id: self.id.clone(),
            digest: format!("sha256:{}", self.hash),
        }
    }

    fn entry_name(&self) -> String {
        format!(
            "{}{}/{}",
            prefix(&self.owner, &self.name),
            self.hash,
            self.id
        )
    }
}

/// Returns the beginning of the names of an artifact's records.
pub(crate) fn prefix(owner: &Owner, name: &str) -> String {
    format!("{}/{name}/", owner.key())
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(crate) struct RecordEntry {
    pub(crate) subject: Subject,
    /// The time of the run.
    pub(crate) time: Timestamp,
    pub(crate) stored_at: Timestamp,
    #[serde(with = "meson_core::json")]
    pub(crate) record: VersionRecord,
}

impl Entry for RecordEntry {
    const TABLE: &'static str = "record/";
}

/// What is needed to write a record.
#[derive(Debug, Clone)]
pub(crate) struct Order {
    pub(crate) subject: Subject,
    pub(crate) run: RunId,
    /// The task that has made or promoted the version. Its iteration has the scores.
    pub(crate) task: String,
    /// Later retries of the run have nothing to do with the version.
    pub(crate) made_at: Timestamp,
}

pub(crate) async fn find(
    node: &Node,
    subject: &Subject,
) -> Result<Option<RecordEntry>, EngineError> {
    let call = ReadVersionRecords {
        prefix: subject.entry_name(),
        after: None,
        limit: 1,
    };
    let found = node.call(&ShardKey::cluster(), call).await?.pop();
    Ok(found.map(|it| it.value).filter(|it| it.subject == *subject))
}

/// Returns `pick` of each record whose name has this beginning.
pub(crate) async fn all<T>(
    node: &Node,
    prefix: &str,
    pick: impl Fn(Stored<RecordEntry>) -> Option<T>,
) -> Result<Vec<T>, EngineError> {
    let (mut found, mut after) = (Vec::new(), None);
    loop {
        let call = ReadVersionRecords {
            prefix: prefix.to_owned(),
            after,
            limit: PAGE,
        };
        let page = node.call(&ShardKey::cluster(), call).await?;
        after = page.get(PAGE - 1).map(|it| it.name.clone());
        found.extend(page.into_iter().filter_map(&pick));
        if after.is_none() {
            return Ok(found);
        }
    }
}

shard_call! {
    struct ReadVersionRecords {
        prefix: String,
        after: Option<String>,
        limit: usize,
    } -> Vec<Stored<RecordEntry>>;
}

impl ShardCall for ReadVersionRecords {
    const ACTION: &'static str = "read the record of a version";
    const BULK: bool = true;

    async fn serve(self, leader: Leader) -> Result<Self::Reply, EngineError> {
        let reader = leader.read().await?;
        reader.entries(&self.prefix, self.after.as_deref(), self.limit)
    }
}

shard_call! {
    /// Stores a record, unless its version has one.
    pub(crate) struct PutRecord(pub(crate) Box<RecordEntry>);
}

impl ShardCall for PutRecord {
    const ACTION: &'static str = "store the record of a version";
    const BULK: bool = true;

    async fn serve(self, leader: Leader) -> Result<(), EngineError> {
        let change = Change::put(&self.0.subject.entry_name(), 0, &*self.0)?;
        leader.write(vec![change]).await.map(drop)
    }
}
