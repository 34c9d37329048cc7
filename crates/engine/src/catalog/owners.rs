//! The settings of owners. They are entries in the shard of the cluster.

use meson_core::owner::{Owner, OwnerSettings, Owners};
use serde::{Deserialize, Serialize};

use crate::cluster::Cluster;
use crate::foundation::error::EngineError;
use crate::foundation::layout::ShardKey;
use crate::machine::{Change, Entry, Reader};
use crate::routing::{Leader, Node, ReadCall, ShardCall, on_replicas, shard_call};

/// Maximum number of owners with other settings than the default ones.
const MAX_OWNERS: usize = 1_000;

/// The name of the entry is that of the owner.
#[derive(Serialize, Deserialize)]
#[serde(transparent)]
struct OwnerEntry(OwnerSettings);

impl Entry for OwnerEntry {
    const TABLE: &'static str = "owner/";
}

/// Returns the settings in a replica of the cluster's shard.
pub(crate) fn in_replica(reader: &Reader) -> Result<Owners, EngineError> {
    let all = reader.entries::<OwnerEntry>("", None, usize::MAX)?;
    let all = all.into_iter().map(|it| (it.name.into(), it.value.0));
    Ok(Owners(all.collect()))
}

/// Returns the settings with all changes that were acknowledged before this call.
pub(crate) async fn from_leader(node: &Node) -> Result<Owners, EngineError> {
    node.call(&ShardKey::cluster(), ReadOwners {}).await
}

shard_call! {
    pub(crate) struct ReadOwners as Owners {} -> Owners;
}

on_replicas!(ReadOwners, action: "read the settings of owners");

impl ReadCall for ReadOwners {
    fn read(self, reader: &Reader, _: &Cluster) -> Result<Owners, EngineError> {
        in_replica(reader)
    }
}

/// Changes the settings of an owner. Those that are `None` stay.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct OwnerChange {
    pub private: Option<bool>,
    pub closed: Option<bool>,
    pub shares_with: Option<std::collections::BTreeSet<Owner>>,
}

shard_call! {
    pub(crate) struct ChangeOwner {
        pub(crate) owner: Owner,
        pub(crate) change: OwnerChange,
    };
}

impl ShardCall for ChangeOwner {
    const ACTION: &'static str = "change the settings of the owner";

    async fn serve(self, leader: Leader) -> Result<(), EngineError> {
        let Self { owner, change } = self;
        loop {
            let reader = leader.read().await?;
            let known = reader.entry::<OwnerEntry>(&owner)?;
            if known.is_none() && in_replica(&reader)?.0.len() >= MAX_OWNERS {
                return Err(EngineError::BadInput {
                    action: Self::ACTION,
                    reason: format!("{MAX_OWNERS} owners have settings"),
                    remedy: "give an unused owner the default settings".to_owned(),
                });
            }
            drop(reader);
            let revision = known.as_ref().map_or(0, |it| it.revision);
            let before = known.map(|it| it.value.0).unwrap_or_default();
            let after = OwnerSettings {
                private: change.private.unwrap_or(before.private),
                closed: change.closed.unwrap_or(before.closed),
                shares_with: change.shares_with.clone().unwrap_or(before.shares_with),
            };
            let write = match after == OwnerSettings::default() {
                true => Change::delete::<OwnerEntry>(&owner, revision),
                false => Change::put(&owner, revision, &OwnerEntry(after))?,
            };
            if leader.write(vec![write]).await? {
                return Ok(());
            }
        }
    }
}
