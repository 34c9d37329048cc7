//! Registered workflows: their versions, and the requests that change them.

mod deploy;

use serde::{Deserialize, Serialize};

pub use self::deploy::{DeployedVersion, Deployment};
use super::outbox::Starts;
use super::schedules::{Backfill, Progress};
use super::state::Draft;
use super::triggers::{self, Positions};
use super::{Entry, Error, Kind, Reply};
use crate::definition::{Automation, Replication};
use crate::owner::Owner;
use crate::run::Pause;
use crate::units::Timestamp;

/// A registered workflow. The name of the entry is the name of the workflow.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct WorkflowEntry {
    pub owner: Owner,
    /// The first line of its documentation.
    pub doc: String,
    /// The number of the version that runs use.
    pub version: u32,
    /// The highest number of a version.
    pub newest: u32,
    pub deployed_at: Timestamp,
    /// The settings of the version.
    pub automation: Automation,
    pub progress: Progress,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub paused: Option<Pause>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub backfills: Vec<Backfill>,
    /// Why the last run could not be started.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub problem: Option<String>,
    /// Needs cluster version 3.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub former_places: Vec<FormerPlace>,
}

impl Entry for WorkflowEntry {
    const TABLE: &'static str = "workflow/";
}

/// Where earlier versions have stored their runs. The id of a scheduled run depends on it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct FormerPlace {
    pub region: String,
    pub replication: Replication,
    /// Later nominal times have no runs there.
    pub until: Timestamp,
}

/// A version of a workflow. It never changes. Its name is that of the workflow and a number ([`version_name`]).
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct VersionEntry {
    pub number: u32,
    /// The digest of the definition.
    pub digest: String,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub bundle: Option<String>,
    /// The token that deployed the version.
    pub author: String,
    pub note: String,
    pub deployed_at: Timestamp,
}

impl Entry for VersionEntry {
    const TABLE: &'static str = "version/";
}

/// The definition of a version as JSON, under the same name. Lists of versions do not read it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct DefinitionEntry(pub String);

impl Entry for DefinitionEntry {
    const TABLE: &'static str = "definition/";
}

/// Returns the name of a version's entries. They are sorted by number.
pub fn version_name(workflow: &str, number: u32) -> String {
    format!("{workflow}/{number:010}")
}

#[derive(Debug, Clone)]
pub enum Request {
    /// Registers a version, and makes it the current one. New triggers begin at these positions.
    Deploy(Box<Deployment>, Positions),
    /// A change by the caller with this token. After a pause, the triggers begin again at these positions.
    Change(WorkflowChange, String, Positions),
    /// Deletes the workflow with all its versions. Its runs are kept.
    Remove,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum WorkflowChange {
    /// Start no more runs by itself.
    Pause { note: String },
    /// Continue. Nominal times and events during the pause get no runs.
    Resume,
    /// Start runs for the nominal times from `from` to `to`, both included.
    Backfill {
        from: Timestamp,
        to: Timestamp,
        max_parallel: u32,
    },
    /// Start no more runs of backfills.
    StopBackfills,
}

pub(super) fn decide(d: &mut Draft<'_>, name: &str, request: Request) -> Result<Reply, Error> {
    d.wake(Kind::Schedule, name);
    match request {
        Request::Deploy(deployment, positions) => {
            return deploy::deploy(d, *deployment, &positions).map(Reply::Deployed);
        }
        Request::Change(wanted, by, positions) => change(d, name, wanted, by, &positions)?,
        Request::Remove => remove(d, name)?,
    }
    Ok(Reply::Done)
}

fn change(
    d: &mut Draft<'_>,
    name: &str,
    change: WorkflowChange,
    by: String,
    positions: &Positions,
) -> Result<(), Error> {
    let known = d.get::<WorkflowEntry>(name)?;
    let mut workflow = known.ok_or_else(|| Error::UnknownWorkflow(name.to_owned()))?;
    match change {
        WorkflowChange::Pause { note } => {
            workflow.paused.get_or_insert(Pause {
                by,
                note,
                at: d.now,
            });
        }
        WorkflowChange::Resume => {
            if workflow.paused.take().is_some() {
                workflow.progress.until = d.now;
                // So no leader starts runs for the events of the pause.
                triggers::replace(d, name, &[], &workflow.automation.triggers, positions)?;
            }
        }
        WorkflowChange::Backfill {
            from,
            to,
            max_parallel,
        } => {
            let new = Backfill::new(
                name,
                &workflow.automation,
                by,
                (from, to),
                max_parallel,
                d.now,
            )?;
            let is_repeated = workflow
                .backfills
                .iter()
                .any(|it| (it.from, it.to) == (from, to));
            workflow.backfills.extend((!is_repeated).then_some(new));
        }
        WorkflowChange::StopBackfills => workflow.backfills.clear(),
    }
    d.put(name, &workflow)
}

fn remove(d: &mut Draft<'_>, name: &str) -> Result<(), Error> {
    let Some(workflow) = d.get::<WorkflowEntry>(name)? else {
        return Ok(());
    };
    triggers::replace(
        d,
        name,
        &workflow.automation.triggers,
        &[],
        &Positions::new(),
    )?;
    let prefix = format!("{name}/");
    for (version, _) in d.list::<VersionEntry>(&prefix, usize::MAX)? {
        deploy::delete_version(d, &version)?;
    }
    // The next workflow with this name uses the same numbers for its versions.
    for (unsent, _) in d.list::<Starts>(&prefix, usize::MAX)? {
        d.delete::<Starts>(&unsent)?;
    }
    d.delete::<WorkflowEntry>(name)
}
