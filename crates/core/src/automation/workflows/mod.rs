//! Registered workflows: their versions, and the requests that change them.

mod deploy;
mod entries;

use serde::{Deserialize, Serialize};

pub use self::deploy::{DeployedVersion, Deployment};
pub use self::entries::{DefinitionEntry, FormerPlace, VersionEntry, WorkflowEntry, version_name};
use super::outbox::Starts;
use super::schedules::Backfill;
use super::state::Draft;
use super::triggers::{self, Positions};
use super::{Error, Kind, Reply};
use crate::run::Pause;
use crate::units::Timestamp;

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
