//! Aliases of artifacts. They are entries in the shard of the cluster.
//!
//! An entry has the digests of its versions. So the retention keeps them, like those that a run refers to.

use crate::machine::require;
use meson_core::alias::Named;
use meson_core::automation::news::{News, NewsEvent, Source};
use meson_core::expression::ArtifactRef;
use meson_core::ids::RunId;
use meson_core::owner::Owner;
use meson_core::units::Timestamp;
use meson_core::version::ClusterVersion;
use serde::{Deserialize, Serialize};

use crate::foundation::error::EngineError;
use crate::foundation::layout::ShardKey;
use crate::machine::{Change, Entry};
use crate::routing::{Leader, Node, ShardCall, shard_call};

/// The number of versions in the history of an alias.
const HISTORY: usize = 20;
/// Maximum number of aliases of one owner.
const MAX_ALIASES: usize = 500;

/// The name of the entry is that of [`entry_name`].
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct AliasEntry {
    pub(crate) alias: String,
    pub(crate) owner: Owner,
    /// The present version is the first one.
    pub(crate) history: Vec<Version>,
}

impl Entry for AliasEntry {
    const TABLE: &'static str = "alias/";
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Version {
    pub(crate) id: String,
    pub(crate) blob: ArtifactRef,
    /// The run that has produced it.
    pub(crate) run: RunId,
    /// The token or the task that has set the alias.
    pub(crate) by: String,
    pub(crate) at: Timestamp,
    /// Whether the alias has gone back to it. Needs cluster version 7.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) is_back: bool,
}

impl Version {
    pub(crate) fn named(&self) -> Named {
        Named {
            id: self.id.clone(),
            digest: self.blob.digest.clone(),
        }
    }

    /// Returns whether a move to it would change nothing, or its step has made that move since it was `entered`.
    pub(crate) fn is_in(&self, history: &[Self], entered: Option<Timestamp>) -> bool {
        let is_own = |it: &Self| {
            it.by == self.by && it.blob == self.blob && entered.is_some_and(|at| it.at >= at)
        };
        history
            .first()
            .is_some_and(|it| it.id == self.id && it.blob == self.blob)
            || history.iter().any(is_own)
    }
}

fn entry_name(owner: &Owner, alias: &str) -> String {
    format!("{}/{alias}/", owner.key())
}

/// Asks the leader for the versions of an owner's alias, the present one first.
/// Each has its own digest, because a later artifact can have its id.
pub(crate) async fn history(
    node: &Node,
    owner: &Owner,
    alias: &str,
) -> Result<Vec<Version>, EngineError> {
    let prefix = entry_name(owner, alias);
    let mut found = node
        .call(&ShardKey::cluster(), ReadAliases { prefix })
        .await?;
    Ok(found.pop().map(|it| it.history).unwrap_or_default())
}

shard_call! {
    /// Reads the aliases whose entries have this beginning.
    pub(crate) struct ReadAliases as Aliases {
        pub(crate) prefix: String,
    } -> Vec<AliasEntry>;
}

impl ShardCall for ReadAliases {
    const ACTION: &'static str = "read aliases";
    const BULK: bool = true;

    async fn serve(self, leader: Leader) -> Result<Vec<AliasEntry>, EngineError> {
        let found = leader
            .read()
            .await?
            .entries(&self.prefix, None, usize::MAX)?;
        Ok(found.into_iter().map(|it| it.value).collect())
    }
}

shard_call! {
    /// Moves an alias, unless it names this version already.
    pub(crate) struct MoveAlias {
        pub(crate) alias: String,
        /// The owner, and the depth for triggers.
        pub(crate) source: Source,
        /// `None`: the alias is deleted.
        pub(crate) to: Option<Version>,
        /// Whether a step moves it. The step may repeat the call after a later move, which then stays.
        pub(crate) is_step: bool,
        /// When the run has reached that step. An earlier move with the same task id is of a deleted run.
        pub(crate) entered_at: Timestamp,
        /// The newest move, or no move. If the alias has another one, nothing happens. `None`: any.
        #[serde(default)]
        pub(crate) expected: Option<Vec<Version>>,
    };
}

impl ShardCall for MoveAlias {
    const ACTION: &'static str = "set the alias";

    async fn serve(self, leader: Leader) -> Result<(), EngineError> {
        while !self.try_move(&leader).await? {}
        Ok(())
    }
}

impl MoveAlias {
    /// Returns false if the entry has changed in the meantime.
    async fn try_move(&self, leader: &Leader) -> Result<bool, EngineError> {
        let (alias, owner) = (&self.alias, &self.source.owner);
        let (name, reader) = (entry_name(owner, alias), leader.read().await?);
        let known = reader.entry::<AliasEntry>(&name)?.unwrap_or_default();
        let Some(to) = &self.to else {
            drop(reader);
            return leader
                .write(vec![Change::delete::<AliasEntry>(&name, known.revision)])
                .await;
        };
        let own = format!("{}/", owner.key());
        if known.revision == 0
            && reader.entries::<AliasEntry>(&own, None, MAX_ALIASES)?.len() >= MAX_ALIASES
        {
            return Err(EngineError::BadInput {
                action: Self::ACTION,
                reason: format!("its owner has {MAX_ALIASES} aliases"),
                remedy: "delete one with `mesonctl alias delete`".to_owned(),
            });
        }
        drop(reader);
        let mut history = known.value.history;
        let has_moved = self
            .expected
            .as_ref()
            .is_some_and(|it| it.first() != history.first());
        if has_moved || to.is_in(&history, self.is_step.then_some(self.entered_at)) {
            return Ok(true);
        }
        let is_back = to.is_back && require(&leader.shard, ClusterVersion::DAYS).await.is_ok();
        history.insert(
            0,
            Version {
                is_back,
                ..to.clone()
            },
        );
        history.truncate(HISTORY);
        let news = News {
            at: to.at,
            event: NewsEvent::ArtifactStored {
                name: alias.clone(),
                id: to.id.clone(),
                run: Some(to.run.clone()),
            },
            source: Some(self.source.clone()),
        };
        let entry = AliasEntry {
            alias: alias.clone(),
            owner: owner.clone(),
            history,
        };
        leader
            .write(vec![
                Change::put(&name, known.revision, &entry)?,
                Change::announce(&news)?,
            ])
            .await
    }
}
