//! Calls that change registered workflows, and the cached definitions of their versions.

use std::sync::Arc;

use bytes::Bytes;
use meson_core::automation::triggers::Positions;
use meson_core::automation::workflows::{
    CodeEntry, DefinitionEntry, DeployedVersion, Deployment, Request, VersionEntry, WorkflowChange,
    version_name,
};
use meson_core::automation::{Input, Reply};
use meson_core::definition::Definition;
use meson_core::owner::Owner;

use super::triggers::positions;
use crate::foundation::error::EngineError;
use crate::machine::{Definitions, Reader, Stored, codec, digest_of};
use crate::routing::inbox::unexpected;
use crate::routing::{Leader, ShardCall, shard_call};

shard_call! {
    /// Registers a version, and makes it the current one.
    pub(crate) struct Deploy {
        /// The definition as JSON.
        pub(crate) definition: String,
        pub(crate) bundle: Option<String>,
        /// The owner of runs, if the definition has none.
        pub(crate) owner: Option<Owner>,
        pub(crate) author: String,
        pub(crate) note: String,
        #[serde(default)]
        pub(crate) code: CodeEntry,
    } -> DeployedVersion as Deployed;
}

impl ShardCall for Deploy {
    const ACTION: &'static str = "deploy the workflow";
    const BULK: bool = true;

    async fn serve(self, leader: Leader) -> Result<DeployedVersion, EngineError> {
        leader.require_space(Self::ACTION)?;
        let definition: Definition = serde_json::from_str(&self.definition).map_err(codec)?;
        let positions = match definition.automation.triggers.is_empty() {
            true => Positions::new(),
            false => positions(&leader).await?,
        };
        let name = definition.name.clone();
        let deployment = Box::new(Deployment {
            definition,
            digest: digest_of(self.definition.as_bytes()),
            text: self.definition,
            bundle: self.bundle,
            owner: self.owner.unwrap_or_default(),
            author: self.author,
            note: self.note,
            code: self.code,
        });
        let input = Input::Workflow(name, Request::Deploy(deployment, positions));
        match leader.decide(input).await? {
            Reply::Deployed(version) => Ok(version),
            other => Err(unexpected(Self::ACTION, other)),
        }
    }
}

shard_call! {
    pub(crate) struct ChangeWorkflow {
        pub(crate) workflow: String,
        /// The token of the caller.
        pub(crate) by: String,
        pub(crate) change: WorkflowChange,
    };
}

impl ShardCall for ChangeWorkflow {
    const ACTION: &'static str = "change the workflow";

    async fn serve(self, leader: Leader) -> Result<(), EngineError> {
        let positions = match self.change {
            WorkflowChange::Resume => positions(&leader).await?,
            _ => Positions::new(),
        };
        let input = Input::Workflow(
            self.workflow,
            Request::Change(self.change, self.by, positions),
        );
        leader.decide(input).await.map(drop)
    }
}

shard_call! {
    pub(crate) struct RemoveWorkflow {
        pub(crate) workflow: String,
    };
}

impl ShardCall for RemoveWorkflow {
    const ACTION: &'static str = "delete the workflow";

    async fn serve(self, leader: Leader) -> Result<(), EngineError> {
        let input = Input::Workflow(self.workflow, Request::Remove);
        leader.decide(input).await.map(drop)
    }
}

/// A version with its definition.
#[derive(Debug, Clone)]
pub(crate) struct Version {
    pub(crate) entry: VersionEntry,
    pub(crate) definition: Arc<Definition>,
    pub(crate) code: CodeEntry,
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
    let code = reader.entry::<CodeEntry>(&name)?.unwrap_or_default().value;
    Ok(Some(Version {
        entry,
        definition,
        code,
    }))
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
            code: Default::default(),
            tags: Default::default(),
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
