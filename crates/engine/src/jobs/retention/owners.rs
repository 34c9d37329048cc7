//! Gives the artifacts from before cluster version 3 the owners of their runs, once for each shard.
//!
//! An artifact whose run is deleted stays without an owner, until an artifact with its name and id replaces it.

use futures::future::try_join_all;
use meson_core::version::ClusterVersion;
use serde::{Deserialize, Serialize};

use crate::foundation::error::EngineError;
use crate::machine::{
    ArtifactEntry, Change, Command, Entry, OwnedArtifact, Reader, stored_version,
};
use crate::routing::Leader;
use crate::runs::summary;

/// Artifacts per command.
const PAGE: usize = 128;

/// Exists, with an empty name, when the work is done.
#[derive(Serialize, Deserialize)]
struct OwnersAreAssigned;

impl Entry for OwnersAreAssigned {
    const TABLE: &'static str = "artifact-owners/";
}

pub(super) async fn assign(leader: &Leader) -> Result<(), EngineError> {
    let reader = Reader::local(&leader.shard).await?;
    let is_done = reader.entry::<OwnersAreAssigned>("")?.is_some();
    drop(reader);
    // A new shard has no version yet, and may get an older one.
    if is_done || stored_version(&leader.shard).await? < Some(ClusterVersion::OWNERS) {
        return Ok(());
    }
    let mut after = None;
    loop {
        let page = leader.read().await?.artifacts(None, after.as_ref(), PAGE)?;
        let Some(last) = page.last() else {
            let done = Change::put("", 0, &OwnersAreAssigned)?;
            return leader.write(vec![done]).await.map(drop);
        };
        after = Some((last.name.clone(), last.id.clone()));
        let ownerless = page.into_iter().filter(|entry| entry.owner.is_none());
        let found = try_join_all(ownerless.map(|entry| with_owner(leader, entry))).await?;
        let items: Vec<_> = found.into_iter().flatten().collect();
        if !items.is_empty() {
            let command = Command::AssignArtifacts { items };
            leader
                .commit(&command, "give artifacts their owners")
                .await?;
        }
    }
}

async fn with_owner(
    leader: &Leader,
    entry: ArtifactEntry,
) -> Result<Option<OwnedArtifact>, EngineError> {
    let run = summary::find(&leader.node, &entry.run).await?;
    Ok(run.map(|run| OwnedArtifact {
        name: entry.name,
        id: entry.id,
        task: entry.task,
        owner: run.owner,
    }))
}
