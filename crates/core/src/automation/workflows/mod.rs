//! Registered workflows: their versions, and the requests that change them.

mod deploy;
mod entries;

use serde::{Deserialize, Serialize};

pub use self::deploy::{DeployedVersion, Deployment};
pub use self::entries::{
    CodeEntry, DefinitionEntry, FormerPlace, VersionEntry, WorkflowEntry, version_name,
};
use super::backfills::{self, Backfill, Order};
use super::outbox::Starts;
use super::schedules::{Skipped, note_pause};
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
        /// `None`: the times without a run.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        order: Option<Order>,
    },
    /// Start no more runs of backfills.
    StopBackfills,
    /// The same for the backfill with this id.
    StopBackfill(String),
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
                note_pause(d, name, &workflow)?;
                workflow.progress.until = d.now;
                for backfill in backfills::names(d, name)? {
                    d.wake(Kind::Backfill, &backfill);
                }
                // So no leader starts runs for the events of the pause.
                triggers::replace(d, name, &[], &workflow.automation.triggers, positions)?;
            }
        }
        WorkflowChange::Backfill {
            from,
            to,
            max_parallel,
            order,
        } => {
            let timetable = backfills::timetable_of(name, &workflow.automation)?;
            let order = match order {
                Some(order) => order,
                None => {
                    let times = backfills::times_in(&timetable, (from, to), d.now)?;
                    Order::first_runs(format!("{}-{}", from.0, to.0), times)
                }
            };
            let new = Backfill {
                by,
                from,
                to,
                max_parallel,
                ..Backfill::default()
            };
            backfills::require_room(d, name)?;
            backfills::add(d, name, new, order)?;
        }
        WorkflowChange::StopBackfills => stop_backfills(d, name)?,
        WorkflowChange::StopBackfill(id) => backfills::remove(d, &backfills::name(name, &id))?,
    }
    d.put(name, &workflow)
}

fn stop_backfills(d: &mut Draft<'_>, workflow: &str) -> Result<(), Error> {
    let names = backfills::names(d, workflow)?;
    names.iter().try_for_each(|it| backfills::remove(d, it))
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
    for (skipped, _) in d.list::<Skipped>(&prefix, usize::MAX)? {
        d.delete::<Skipped>(&skipped)?;
    }
    stop_backfills(d, name)?;
    d.delete::<WorkflowEntry>(name)
}
