//! Registers versions of workflows, and deletes workflows.

use std::collections::BTreeMap;

use meson_core::definition::Definition;
use meson_core::owner::Owner;
use serde::{Deserialize, Serialize};

use super::entries::{DefinitionEntry, VersionEntry, WorkflowEntry, version_name};
use super::triggers;
use crate::foundation::error::EngineError;
use crate::machine::{Change, Stored, digest_of};
use crate::runs::{DONE, Leader, ShardCall};

/// Maximum number of versions of a workflow. A new one replaces the oldest.
const MAX_VERSIONS: usize = 500;

/// Registers a version, and makes it the current one. Content that is registered already keeps its
/// number.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Deploy {
    /// The definition as JSON.
    pub(crate) definition: String,
    pub(crate) bundle: Option<String>,
    /// The owner of runs, if the definition has none.
    pub(crate) owner: Option<Owner>,
    pub(crate) author: String,
    pub(crate) note: String,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct DeployedVersion {
    pub(crate) number: u32,
    /// Whether the content is new.
    pub(crate) is_new: bool,
}

impl ShardCall for Deploy {
    type Reply = DeployedVersion;
    const ACTION: &'static str = "deploy the workflow";
    const NAMES: (&'static str, &'static str) = ("Deploy", "Deployed");
    const BULK: bool = true;

    async fn serve(self, leader: Leader) -> Result<DeployedVersion, EngineError> {
        let definition: Definition =
            serde_json::from_str(&self.definition).map_err(crate::machine::codec)?;
        let digest = digest_of(self.definition.as_bytes());
        let after = &definition.automation.triggers;
        let positions = triggers::positions(&leader, after).await?;
        // The time limit of the call ends this loop.
        loop {
            let reader = leader.read().await?;
            let stored = reader.entry::<WorkflowEntry>(&definition.name)?;
            let prefix = format!("{}/", definition.name);
            let versions = reader.entries::<VersionEntry>(&prefix, None, MAX_VERSIONS)?;
            let before = stored.as_ref().map(|it| &it.value.automation);
            let before = before.map_or(&[][..], |it| it.triggers.as_slice());
            let (node, name) = (&leader.node, &definition.name);
            let triggers = triggers::replace(node, &reader, name, before, after, &positions)?;
            drop(reader);
            let same = |known: &&Stored<VersionEntry>| {
                known.value.digest == digest && known.value.bundle == self.bundle
            };
            let known = versions.iter().find(same).map(|known| known.value.number);
            let (revision, before) = stored.map_or((0, WorkflowEntry::default()), |stored| {
                (stored.revision, stored.value)
            });
            let number = known.unwrap_or(before.newest + 1);
            let deployed = DeployedVersion {
                number,
                is_new: known.is_none(),
            };
            if before.version == number {
                return Ok(deployed);
            }
            let after = self.update(&leader, before.clone(), &definition, number);
            let mut changes = triggers;
            changes.push(Change::put(&definition.name, revision, &after)?);
            if known.is_none() {
                let name = version_name(&definition.name, number);
                let entry = VersionEntry {
                    number,
                    digest: digest.clone(),
                    bundle: self.bundle.clone(),
                    author: self.author.clone(),
                    note: self.note.clone(),
                    deployed_at: after.deployed_at,
                };
                changes.push(Change::put(&name, 0, &entry)?);
                changes.push(Change::put(
                    &name,
                    0,
                    &DefinitionEntry(self.definition.clone()),
                )?);
                if versions.len() == MAX_VERSIONS {
                    let oldest = versions.iter().find(|it| it.value.number != before.version);
                    changes.extend(oldest.into_iter().flat_map(delete_version));
                }
            }
            if leader.write(changes).await? {
                return Ok(deployed);
            }
        }
    }
}

impl Deploy {
    /// Returns the workflow with its new version.
    fn update(
        &self,
        leader: &Leader,
        before: WorkflowEntry,
        definition: &Definition,
        number: u32,
    ) -> WorkflowEntry {
        let now = leader.node.now();
        let mut progress = before.progress;
        let schedule = definition.automation.schedule.as_ref();
        progress.deploy(before.automation.schedule.as_ref(), schedule, now);
        let owner = match (&self.owner, definition.owner.as_str()) {
            (Some(owner), "") => owner.clone(),
            (_, owner) => owner.into(),
        };
        WorkflowEntry {
            owner,
            doc: definition.doc.lines().next().unwrap_or_default().to_owned(),
            version: number,
            newest: before.newest.max(number),
            deployed_at: now,
            automation: definition.automation.clone(),
            progress,
            paused: before.paused,
            backfills: before.backfills,
            problem: None,
        }
    }
}

/// Both entries of a version have the same revision, because one command created them.
fn delete_version(version: &Stored<VersionEntry>) -> [Change; 2] {
    [
        Change::delete::<VersionEntry>(&version.name, version.revision),
        Change::delete::<DefinitionEntry>(&version.name, version.revision),
    ]
}

/// Deletes a workflow with all its versions. Its runs are kept.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct RemoveWorkflow {
    pub(crate) workflow: String,
}

impl ShardCall for RemoveWorkflow {
    type Reply = ();
    const ACTION: &'static str = "delete the workflow";
    const NAMES: (&'static str, &'static str) = ("RemoveWorkflow", DONE);

    async fn serve(self, leader: Leader) -> Result<(), EngineError> {
        loop {
            let reader = leader.read().await?;
            let prefix = format!("{}/", self.workflow);
            let versions = reader.entries::<VersionEntry>(&prefix, None, MAX_VERSIONS)?;
            let Some(stored) = reader.entry::<WorkflowEntry>(&self.workflow)? else {
                return Ok(());
            };
            let before = &stored.value.automation.triggers;
            let mut changes = triggers::replace(
                &leader.node,
                &reader,
                &self.workflow,
                before,
                &[],
                &BTreeMap::new(),
            )?;
            drop(reader);
            changes.extend(versions.iter().flat_map(delete_version));
            changes.push(Change::delete::<WorkflowEntry>(
                &self.workflow,
                stored.revision,
            ));
            if leader.write(changes).await? {
                return Ok(());
            }
        }
    }
}
