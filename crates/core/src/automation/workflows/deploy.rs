//! Registers a version of a workflow. Content that is registered already keeps its number.

use serde::{Deserialize, Serialize};

use super::entries::{
    CodeEntry, DefinitionEntry, FormerPlace, VersionEntry, WorkflowEntry, version_name,
};
use crate::automation::Error;
use crate::automation::schedules::note_omission;
use crate::automation::state::Draft;
use crate::automation::triggers::{self, Positions};
use crate::definition::Definition;
use crate::owner::Owner;

/// Maximum number of versions of a workflow. A new one replaces the oldest.
const MAX_VERSIONS: usize = 500;

#[derive(Debug, Clone)]
pub struct Deployment {
    pub definition: Definition,
    /// The definition as JSON, and its digest.
    pub text: String,
    pub digest: String,
    pub bundle: Option<String>,
    /// The owner for which the caller's permission was checked, if the definition names none.
    pub owner: Owner,
    /// The token of the caller.
    pub author: String,
    pub note: String,
    pub code: CodeEntry,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeployedVersion {
    pub number: u32,
    /// Whether the content is new.
    pub is_new: bool,
}

pub(super) fn deploy(
    d: &mut Draft<'_>,
    new: Deployment,
    positions: &Positions,
) -> Result<DeployedVersion, Error> {
    let Deployment {
        definition,
        text,
        digest,
        bundle,
        owner,
        author,
        note,
        code,
    } = new;
    let name = &definition.name;
    let mut workflow = d.get::<WorkflowEntry>(name)?.unwrap_or_default();
    let versions = d.list::<VersionEntry>(&format!("{name}/"), MAX_VERSIONS)?;
    let known = versions
        .iter()
        .find(|(_, it)| it.digest == digest && it.bundle == bundle);
    let number = known.map_or(workflow.newest + 1, |(_, known)| known.number);
    let deployed = DeployedVersion {
        number,
        is_new: known.is_none(),
    };
    // The same content may have been committed to git since.
    if code != CodeEntry::default() {
        d.put(&version_name(name, number), &code)?;
    }
    if workflow.version == number {
        return Ok(deployed);
    }
    if workflow.version > 0 {
        if definition.owner.is_default() && owner != workflow.owner {
            return Err(Error::Refused {
                action: "deploy the workflow",
                reason: format!("another owner has just registered a workflow {name}"),
                remedy: "choose another name",
            });
        }
        remember_place(d, &mut workflow, &definition)?;
    }
    if deployed.is_new {
        let oldest = versions
            .iter()
            .find(|(_, it)| it.number != workflow.version);
        if let Some((oldest, _)) = oldest.filter(|_| versions.len() == MAX_VERSIONS) {
            delete_version(d, oldest)?;
        }
        let entry = VersionEntry {
            number,
            digest,
            bundle,
            author,
            note,
            deployed_at: d.now,
        };
        d.put(&version_name(name, number), &entry)?;
        d.put(&version_name(name, number), &DefinitionEntry(text))?;
    }
    let (before, after) = (&workflow.automation, &definition.automation);
    triggers::replace(d, name, &before.triggers, &after.triggers, positions)?;
    let progress = workflow.progress.clone();
    workflow
        .progress
        .deploy(before.schedule.as_ref(), after.schedule.as_ref(), d.now);
    note_omission(d, name, &workflow, &progress)?;
    let workflow = WorkflowEntry {
        owner: definition.owner.or(&owner).clone(),
        doc: definition.doc.lines().next().unwrap_or_default().to_owned(),
        version: number,
        newest: workflow.newest.max(number),
        deployed_at: d.now,
        automation: after.clone(),
        problem: None,
        ..workflow
    };
    d.put(name, &workflow)?;
    Ok(deployed)
}

/// Takes note of the region and replication of the current version, if the next one has others.
fn remember_place(
    d: &Draft<'_>,
    workflow: &mut WorkflowEntry,
    next: &Definition,
) -> Result<(), Error> {
    let current = d.get::<DefinitionEntry>(&version_name(&next.name, workflow.version))?;
    let current = current.and_then(|text| serde_json::from_str::<Definition>(&text.0).ok());
    let Some(Definition {
        region,
        replication,
        ..
    }) = current
    else {
        return Ok(());
    };
    if (&region, replication) != (&next.region, next.replication) {
        let places = &mut workflow.former_places;
        places.retain(|it| (&it.region, it.replication) != (&region, replication));
        places.push(FormerPlace {
            region,
            replication,
            until: d.now,
        });
    }
    Ok(())
}

pub(super) fn delete_version(d: &mut Draft<'_>, name: &str) -> Result<(), Error> {
    d.delete::<VersionEntry>(name)?;
    d.delete::<CodeEntry>(name)?;
    d.delete::<DefinitionEntry>(name)
}
