//! Gives the artifacts from before cluster version 3 the owners of their runs, once for each shard.
//!
//! An artifact whose run is deleted stays without an owner, until an artifact with its name and id replaces it.

use futures::future::try_join_all;
use serde::{Deserialize, Serialize};

use crate::foundation::error::EngineError;
use crate::machine::{ArtifactEntry, Change, Command, Entry, OwnedArtifact, Reader};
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

pub(super) fn is_due(reader: &Reader) -> Result<bool, EngineError> {
    Ok(reader.entry::<OwnersAreAssigned>("")?.is_none()
        && !reader.artifacts(None, None, 1)?.is_empty())
}

pub(super) async fn assign_owners(leader: &Leader) -> Result<(), EngineError> {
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
