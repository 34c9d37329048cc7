//! Lists, sets and deletes aliases of artifacts.

use meson_core::alias::{self, Named};
use meson_core::automation::news::Source;
use meson_core::owner::Owner;
use meson_protocol::api::{AliasVersion, AliasView, ArtifactView};

use super::Engine;
use super::records::order_of;
use crate::catalog::aliases::{AliasEntry, MoveAlias, Version, history};
use crate::catalog::artifacts::FindArtifact;
use crate::catalog::copies;
use crate::foundation::boxed;
use crate::foundation::error::EngineError;
use crate::foundation::layout::ShardKey;
use crate::machine::{ArtifactEntry, digests_in};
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
        let all = self.aliases_of("").await?;
        let visible = all.into_iter().filter(|it| self.shows(&it.owner));
        Ok(visible.collect())
    }

    /// Lets an alias name the artifact with this id, or the one that the run with this id has promoted. Returns the id of the version.
    ///
    /// With a `digest`, the version must have this content, and can be an earlier one of the alias. `is_back` marks a step
    /// back in its history. `by` is the name of the token.
    ///
    /// # Errors
    /// The alias is invalid, the artifact does not exist, or a shard is unavailable.
    #[boxed]
    pub async fn set_alias(
        &self,
        alias: &str,
        owner: Owner,
        id: &str,
        (digest, is_back): (Option<&str>, bool),
        by: &str,
    ) -> Result<String, EngineError> {
        let name = artifact_in(alias)?;
        let (version, entry) = match self.find_version(&owner, alias, id, digest).await {
            Err(missing @ EngineError::ArtifactNotFound { .. }) => {
                let promoted = match id.parse() {
                    Ok(run) => self.promoted_by(&owner, alias, &run).await?,
                    Err(_) => None,
                };
                let Named { id: own, digest } = promoted.ok_or(missing)?;
                self.find_version(&owner, alias, &own, Some(&digest)).await.map_err(|error| match error {
                    EngineError::ArtifactNotFound { .. } => refusal(
                        format!("run {id} has promoted the version {own}, which is deleted"),
                        format!("choose one from `mesonctl alias history {alias}`, or repeat the run"),
                    ),
                    other => other,
                })?
            }
            found => found?,
        };
        let files = digests_in(version.blob.digest.as_bytes()).collect();
        copies::before_response(&self.node, files, None).await;
        // A rollback must not wait for the region of an old run. A job adds the record later.
        let order = order_of(&owner, name, &version, entry.as_ref());
        drop(tokio::time::timeout(self.node.timing().call / 2, self.record(order)).await);
        let (id, by, at) = (version.id.clone(), by.to_owned(), self.node.now());
        self.move_alias(
            alias,
            owner,
            Some(Version {
                by,
                at,
                is_back,
                ..version
            }),
        )
        .await?;
        Ok(id)
    }

    /// Deletes an alias with its history.
    ///
    /// # Errors
    /// The alias is invalid, or the shard of the cluster is unavailable.
    #[boxed]
    pub async fn delete_alias(&self, alias: &str, owner: Owner) -> Result<(), EngineError> {
        artifact_in(alias)?;
        self.move_alias(alias, owner, None).await
    }

    /// Returns a version from the history of an alias, or else from the registry, with its entry there.
    async fn find_version(
        &self,
        owner: &Owner,
        alias: &str,
        id: &str,
        digest: Option<&str>,
    ) -> Result<(Version, Option<ArtifactEntry>), EngineError> {
        let name = alias::artifact_of(alias);
        let find = FindArtifact {
            name: name.to_owned(),
            id: id.to_owned(),
            owner: Some(owner.clone()),
        };
        let entry = self.node.call(&ShardKey::artifact(name, id), find).await?;
        if let Some(digest) = digest {
            let earlier = history(&self.node, owner, alias).await?.into_iter();
            let is_same = |it: &Version| it.id == id && it.blob.digest == digest;
            match (earlier.rev().find(is_same), &entry) {
                (Some(first), Some(_)) => return Ok((first, None)),
                // The versions in a history do not expire.
                (Some(_), None) => {
                    return Err(refusal(
                        format!("the version {id} is deleted"),
                        format!(
                            "choose another one from `mesonctl alias history {alias}`, and use `mesonctl alias set`"
                        ),
                    ));
                }
                (None, _) => {}
            }
        }
        if id.starts_with('@')
            && !history(&self.node, owner, &format!("{name}{id}"))
                .await?
                .is_empty()
        {
            return Err(refusal(
                format!("{name}{id} is an alias, and not an id"),
                format!("name the id that `mesonctl alias history {name}{id}` shows"),
            ));
        }
        let (name, id) = (name.to_owned(), id.to_owned());
        let entry = entry.ok_or(EngineError::ArtifactNotFound { name, id })?;
        if digest.is_some_and(|it| it != entry.blob.digest) {
            let reason = format!("the id {:?} has other content now", entry.id);
            return Err(refusal(reason, "look at this version again".to_owned()));
        }
        let version = Version {
            id: entry.id.clone(),
            blob: entry.blob.clone(),
            run: entry.run.clone(),
            by: String::new(),
            at: entry.created_at,
            is_back: false,
        };
        Ok((version, Some(entry)))
    }

    async fn move_alias(
        &self,
        alias: &str,
        owner: Owner,
        to: Option<Version>,
    ) -> Result<(), EngineError> {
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
            expected: None,
        };
        self.node.call(&ShardKey::cluster(), call).await
    }
}

fn refusal(reason: String, remedy: String) -> EngineError {
    EngineError::BadInput {
        action: MoveAlias::ACTION,
        reason,
        remedy,
    }
}

/// Returns the name of the artifact in an alias.
fn artifact_in(alias: &str) -> Result<&str, EngineError> {
    let invalid = || {
        refusal(
            format!("{alias:?} is not an alias"),
            alias::REMEDY.to_owned(),
        )
    };
    Ok(alias::split(alias).ok_or_else(invalid)?.0)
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
    let moves = Vec::from_iter(entry.history.iter().map(|it| (it.named(), it.is_back)));
    AliasView {
        previous: alias::previous(&moves),
        alias: entry.alias,
        owner: entry.owner,
        history: entry.history.into_iter().map(version).collect(),
    }
}
