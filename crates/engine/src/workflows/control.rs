//! Pauses workflows, and starts and stops backfills.

use meson_core::definition::Automation;
use meson_core::run::Pause;
use meson_core::schedule::Timetable;
use meson_core::units::Timestamp;
use serde::{Deserialize, Serialize};

use super::entries::{Backfill, WorkflowEntry};
use super::triggers;
use crate::foundation::error::EngineError;
use crate::machine::{Change, Stored};
use crate::runs::{DONE, Leader, ShardCall};

/// Maximum number of runs of one backfill.
pub(crate) const MAX_BACKFILL: usize = 10_000;

/// Changes a registered workflow.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct ChangeWorkflow {
    pub(crate) workflow: String,
    /// The token of the caller.
    pub(crate) by: String,
    pub(crate) change: WorkflowChange,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum WorkflowChange {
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

impl ShardCall for ChangeWorkflow {
    type Reply = ();
    const ACTION: &'static str = "change the workflow";
    const NAMES: (&'static str, &'static str) = ("ChangeWorkflow", DONE);

    async fn serve(self, leader: Leader) -> Result<(), EngineError> {
        loop {
            let reader = leader.read().await?;
            let stored = reader.entry::<WorkflowEntry>(&self.workflow)?;
            let Some(Stored {
                revision,
                mut value,
                ..
            }) = stored
            else {
                return Err(EngineError::WorkflowNotFound {
                    workflow: self.workflow,
                });
            };
            let before = value.clone();
            self.apply(&mut value, leader.node.now())?;
            if value == before {
                return Ok(());
            }
            let mut changes = vec![Change::put(&self.workflow, revision, &value)?];
            if self.change == WorkflowChange::Resume {
                // The triggers begin again, so that no leader starts runs for events of the pause.
                let (node, name, all) = (&leader.node, &self.workflow, &value.automation.triggers);
                let positions = triggers::positions(&leader, all).await?;
                changes.extend(triggers::replace(
                    node,
                    &reader,
                    name,
                    &[],
                    all,
                    &positions,
                )?);
            }
            drop(reader);
            if leader.write(changes).await? {
                return Ok(());
            }
        }
    }
}

impl ChangeWorkflow {
    fn apply(&self, workflow: &mut WorkflowEntry, now: Timestamp) -> Result<(), EngineError> {
        match &self.change {
            WorkflowChange::Pause { note } => {
                workflow.paused.get_or_insert_with(|| Pause {
                    by: self.by.clone(),
                    note: note.clone(),
                    at: now,
                });
            }
            WorkflowChange::Resume => {
                if workflow.paused.take().is_some() {
                    workflow.progress.until = now;
                }
            }
            WorkflowChange::Backfill {
                from,
                to,
                max_parallel,
            } => {
                let backfill = self.backfill(workflow, (*from, *to), *max_parallel, now)?;
                let same =
                    |known: &Backfill| (known.from, known.to) == (backfill.from, backfill.to);
                // A repeated request.
                if !workflow.backfills.iter().any(same) {
                    workflow.backfills.push(backfill);
                }
            }
            WorkflowChange::StopBackfills => workflow.backfills.clear(),
        }
        Ok(())
    }

    fn backfill(
        &self,
        workflow: &WorkflowEntry,
        (from, to): (Timestamp, Timestamp),
        max_parallel: u32,
        now: Timestamp,
    ) -> Result<Backfill, EngineError> {
        let timetable = timetable_of(&self.workflow, &workflow.automation)?;
        if to < from || to > now {
            return Err(refused(
                format!(
                    "{} to {} is not a period in the past",
                    from.to_rfc3339(),
                    to.to_rfc3339()
                ),
                "--from must be before --to, and both must be in the past",
            ));
        }
        let total = timetable.between(from, to).take(MAX_BACKFILL + 1).count();
        if total > MAX_BACKFILL {
            return Err(refused(
                format!("the period has more than {MAX_BACKFILL} times of the schedule"),
                "choose a shorter period",
            ));
        }
        if total == 0 {
            return Err(refused(
                "the period has no time of the schedule".to_owned(),
                "see the times with `mesonctl schedule next NAME`",
            ));
        }
        Ok(Backfill {
            by: self.by.clone(),
            from,
            to,
            until: Timestamp(from.0.saturating_sub(1)),
            max_parallel: max_parallel.max(1),
            total: u32::try_from(total).unwrap_or(u32::MAX),
            started: 0,
            running: Vec::new(),
        })
    }
}

/// Returns the timetable for a backfill of a workflow.
pub(crate) fn timetable_of(
    workflow: &str,
    automation: &Automation,
) -> Result<Timetable, EngineError> {
    let schedule = automation.schedule.as_ref().ok_or_else(|| {
        refused(
            format!("workflow {workflow} has no schedule"),
            "start single runs with `mesonctl run`",
        )
    })?;
    Timetable::new(&schedule.times)
        .map_err(|error| refused(error.to_string(), "deploy a corrected schedule"))
}

fn refused(reason: String, remedy: &str) -> EngineError {
    EngineError::BadInput {
        action: "start the backfill",
        reason,
        remedy: remedy.to_owned(),
    }
}
