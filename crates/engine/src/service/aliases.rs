//! Lists, sets and deletes aliases of artifacts.

use meson_core::alias;
use meson_core::automation::news::Source;
use meson_core::owner::Owner;
use meson_protocol::api::{AliasVersion, AliasView, ArtifactView};

use super::Engine;
use crate::catalog::aliases::{AliasEntry, MoveAlias, ReadAliases, Version, history};
use crate::catalog::artifacts::FindArtifact;
use crate::catalog::copies;
use crate::foundation::boxed;
use crate::foundation::error::EngineError;
use crate::foundation::layout::ShardKey;
use crate::machine::digests_in;
use crate::routing::ShardCall;

impl Engine {
    /// Returns the aliases of all visible owners.
    ///
    /// # Errors
    /// The shard of the cluster is unavailable.
    #[boxed]
    pub async fn aliases(&self) -> Result<Vec<AliasView>, EngineError> {
        Ok(self
            .alias_entries()
            .await?
            .into_iter()
            .map(alias_view)
            .collect())
    }

    /// Returns the version that an alias names, for each visible owner that has this alias.
    ///
    /// # Errors
    /// A shard is unavailable.
    #[boxed]
    pub async fn aliased(&self, alias: &str) -> Result<Vec<ArtifactView>, EngineError> {
        let (name, mut found) = (alias::artifact_of(alias), Vec::new());
        for entry in self
            .alias_entries()
            .await?
            .into_iter()
            .filter(|it| it.alias == alias)
        {
            let Some(Version {
                id, blob, run, at, ..
            }) = entry.history.into_iter().next()
            else {
                continue;
            };
            let mut registered = self.artifacts_with(name, &id).await?.into_iter();
            let same = registered.find(|it| {
                it.owner == entry.owner && it.digest == blob.digest && it.file == blob.name
            });
            // If other content has replaced it in the registry, its step is unknown.
            found.push(same.unwrap_or(ArtifactView {
                name: name.to_owned(),
                id,
                owner: entry.owner,
                digest: blob.digest,
                bytes: blob.bytes.0,
                directory: blob.directory,
                file: blob.name,
                run,
                step: String::new(),
                task: String::new(),
                created_at: at.to_rfc3339(),
            }));
        }
        Ok(found)
    }

    async fn alias_entries(&self) -> Result<Vec<AliasEntry>, EngineError> {
        let prefix = String::new();
        let all = self
            .node
            .call(&ShardKey::cluster(), ReadAliases { prefix })
            .await?;
        let visible = all.into_iter().filter(|it| self.shows(&it.owner));
        Ok(visible.collect())
    }

    /// Lets an alias name the artifact with this id, or deletes it. With a `digest`, the version must have this content, and
    /// can be an earlier one of the alias. `by` is the name of the token.
    ///
    /// # Errors
    /// The alias is invalid, the artifact does not exist, an upgrade is not finished, or a shard is unavailable.
    #[boxed]
    pub async fn set_alias(
        &self,
        alias: &str,
        owner: Owner,
        id: Option<&str>,
        digest: Option<&str>,
        by: &str,
    ) -> Result<(), EngineError> {
        let (name, _) = alias::split(alias).ok_or_else(|| EngineError::BadInput {
            action: MoveAlias::ACTION,
            reason: format!("{alias:?} is not an alias"),
            remedy: alias::REMEDY.to_owned(),
        })?;
        let key = ShardKey::cluster();
        let mut to = None;
        if let Some((id, digest)) = id.zip(digest) {
            let mut earlier = history(&self.node, &owner, alias).await?.into_iter();
            let same = earlier.find(|it| it.id == id && it.blob.digest == digest);
            to = same.map(|it| Version {
                by: by.to_owned(),
                at: self.node.now(),
                ..it
            });
        }
        if let Some(id) = id.filter(|_| to.is_none()) {
            if id.starts_with('@')
                && !history(&self.node, &owner, &format!("{name}{id}"))
                    .await?
                    .is_empty()
            {
                return Err(EngineError::BadInput {
                    action: MoveAlias::ACTION,
                    reason: format!("{name}{id} is an alias, and not an id"),
                    remedy: format!("name the id that `mesonctl alias history {name}{id}` shows"),
                });
            }
            let (place, name, id) = (ShardKey::artifact(name, id), name.to_owned(), id.to_owned());
            let find = FindArtifact {
                name: name.clone(),
                id: id.clone(),
                owner: Some(owner.clone()),
            };
            let entry = self.node.call(&place, find).await?;
            let entry = entry.ok_or(EngineError::ArtifactNotFound { name, id })?;
            if digest.is_some_and(|it| it != entry.blob.digest) {
                return Err(EngineError::BadInput {
                    action: MoveAlias::ACTION,
                    reason: format!("the id {:?} has other content now", entry.id),
                    remedy: "look at this version again".to_owned(),
                });
            }
            to = Some(Version {
                id: entry.id,
                blob: entry.blob,
                run: entry.run,
                by: by.to_owned(),
                at: self.node.now(),
            });
        }
        if let Some(version) = &to {
            let files = digests_in(version.blob.digest.as_bytes()).collect();
            copies::before_response(&self.node, files, None).await;
        }
        let call = MoveAlias {
            alias: alias.to_owned(),
            // Like an upload, it starts the workflows with its trigger.
            source: Source {
                owner,
                depth: Some(0),
            },
            to,
            is_step: false,
            entered_at: self.node.now(),
        };
        self.node.call(&key, call).await
    }
}

fn alias_view(entry: AliasEntry) -> AliasView {
    let version = |it: Version| AliasVersion {
        id: it.id,
        digest: it.blob.digest,
        bytes: it.blob.bytes.0,
        run: it.run,
        by: it.by,
        at: it.at.to_rfc3339(),
    };
    AliasView {
        alias: entry.alias,
        owner: entry.owner,
        history: entry.history.into_iter().map(version).collect(),
    }
}
