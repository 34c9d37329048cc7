//! The stored data of registered workflows.

use std::sync::Arc;

use bytes::Bytes;
use meson_core::definition::{Automation, Definition};
use meson_core::owner::Owner;
use meson_core::run::Pause;
use meson_core::schedule::Progress;
use meson_core::units::Timestamp;
use serde::{Deserialize, Serialize};

use crate::foundation::error::EngineError;
use crate::machine::{Definitions, Entry, Reader, Stored, codec};

/// A registered workflow. The name of the entry is the name of the workflow.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct WorkflowEntry {
    pub(crate) owner: Owner,
    /// The first line of its documentation.
    pub(crate) doc: String,
    /// The number of the version that runs use.
    pub(crate) version: u32,
    /// The highest number of a version.
    pub(crate) newest: u32,
    pub(crate) deployed_at: Timestamp,
    /// The settings of the version.
    pub(crate) automation: Automation,
    pub(crate) progress: Progress,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) paused: Option<Pause>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) backfills: Vec<Backfill>,
    /// Why the last run could not be started.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) problem: Option<String>,
}

impl Entry for WorkflowEntry {
    const TABLE: &'static str = "workflow/";
}

/// Runs for nominal times in the past.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Backfill {
    pub(crate) by: String,
    pub(crate) from: Timestamp,
    /// The last nominal time.
    pub(crate) to: Timestamp,
    /// Runs were started up to this nominal time.
    pub(crate) until: Timestamp,
    pub(crate) max_parallel: u32,
    /// Number of nominal times.
    pub(crate) total: u32,
    pub(crate) started: u32,
    /// Nominal times whose runs have not ended.
    pub(crate) running: Vec<Timestamp>,
}

/// A version of a workflow. It never changes. Its name is that of the workflow and a number
/// ([`version_name`]).
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct VersionEntry {
    pub(crate) number: u32,
    /// The digest of the definition.
    pub(crate) digest: String,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) bundle: Option<String>,
    /// The token that deployed the version.
    pub(crate) author: String,
    pub(crate) note: String,
    pub(crate) deployed_at: Timestamp,
}

impl Entry for VersionEntry {
    const TABLE: &'static str = "version/";
}

/// The definition of a version as JSON, under the same name. Lists of versions do not read it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub(crate) struct DefinitionEntry(pub(crate) String);

impl Entry for DefinitionEntry {
    const TABLE: &'static str = "definition/";
}

/// Returns the name of a version's entries. They are sorted by number.
pub(crate) fn version_name(workflow: &str, number: u32) -> String {
    format!("{workflow}/{number:010}")
}

/// A version with its definition.
#[derive(Debug, Clone)]
pub(crate) struct Version {
    pub(crate) entry: VersionEntry,
    pub(crate) definition: Arc<Definition>,
}

/// Reads a version. `None`: it does not exist. Parses the definition only if it is not in the cache.
pub(crate) fn read_version(
    reader: &Reader,
    definitions: &Definitions,
    workflow: &str,
    number: u32,
) -> Result<Option<Version>, EngineError> {
    let name = version_name(workflow, number);
    let Some(Stored { value: entry, .. }) = reader.entry::<VersionEntry>(&name)? else {
        return Ok(None);
    };
    let text = || -> Result<Option<String>, EngineError> {
        let stored = reader.entry::<DefinitionEntry>(&name)?;
        Ok(stored.map(|stored| stored.value.0))
    };
    let plan = definitions.get(&entry.digest, || Ok(text()?.map(Bytes::from)));
    let definition = match plan {
        Ok(plan) => Arc::clone(plan.definition()),
        // This release cannot run the definition. The start of a run fails with the reason.
        Err(_) => match text()? {
            Some(text) => serde_json::from_str(&text).map_err(codec)?,
            None => return Ok(None),
        },
    };
    Ok(Some(Version { entry, definition }))
}

#[cfg(test)]
mod tests {
    use meson_protocol::api::DeployWorkflow;

    use super::*;
    use crate::flows::{noop, workflow};
    use crate::foundation::layout::ShardKey;
    use crate::scripted::{Cluster, Fate};
    use crate::service::Submitter;
    use crate::world::World;

    #[actix::test]
    async fn definition_is_parsed_once() {
        let dir = tempfile::tempdir().unwrap();
        let cluster = Cluster::new(std::time::Duration::ZERO, |_, _| Fate::Hang);
        let world = World::open(dir.path(), &cluster).await;
        let request = DeployWorkflow {
            definition: workflow("w", noop("a")),
            bundle: None,
            note: String::new(),
        };
        let deployed = world.engine.deploy(request, Submitter::default()).await;
        let node = &world.engine.node;
        let shard = node.shard_at(&ShardKey::workflow("w")).unwrap();
        let reader = Reader::local(&shard).await.unwrap();
        let read = || {
            let version = read_version(
                &reader,
                node.definitions(),
                "w",
                deployed.as_ref().unwrap().version,
            );
            version.unwrap().unwrap().definition
        };
        assert!(Arc::ptr_eq(&read(), &read()));
        drop(reader);
        world.close().await;
    }
}
