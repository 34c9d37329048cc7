//! Pauses the run, and skips steps.
//!
//! While the run is paused, it continues as usual, except that no attempt starts:
//!
//! * A step that would start waits as [`StepPhase::BackOff`]. At the end of the pause, its timer
//!   fires again.
//! * An attempt without an agent stays in the queue of its broker. If the broker finds a place, the
//!   attempt is withdrawn, and another one starts after the pause.
//! * A loop that has more iterations than one transition may start keeps its
//!   [`Todo`](crate::run::record::Todo) record.

use std::collections::BTreeMap;

use super::{Rejected, Transition, truncate};
use crate::ids::{Instance, IterPath, NodeId};
use crate::run::event::RunEvent;
use crate::run::limits;
use crate::run::record::{
    KillReason, Pause, RunState, RunStatus, StepPhase, StepRecord, StepState,
};
use crate::run::state::status;
use crate::run::view::{current_path, is_beyond};
use crate::units::Timestamp;

impl Transition<'_> {
    /// Pauses the run. If it is paused already, nothing changes.
    pub(super) fn pause(
        &mut self,
        status: &RunStatus,
        by: &str,
        note: &str,
    ) -> Result<(), Rejected> {
        if status.state != RunState::Running || status.is_ending() {
            return Err(Rejected::Over {
                state: status.state,
            });
        }
        if status.paused.is_none() {
            self.emit_pause(by, truncate(note, limits::REASON_BYTES).to_owned(), None);
        }
        Ok(())
    }

    fn emit_pause(&mut self, by: &str, note: String, breakpoint: Option<NodeId>) {
        let pause = Pause {
            by: by.to_owned(),
            note,
            at: self.now,
        };
        self.emit(RunEvent::Paused { pause, breakpoint });
    }

    /// Ends the pause that began at `since`.
    pub(super) fn resume(&mut self, status: &RunStatus, by: &str, since: Option<Timestamp>) {
        let is_same = |pause: &Pause| since.is_none_or(|since| since == pause.at);
        if status.paused.as_ref().is_some_and(is_same) {
            self.emit(RunEvent::Resumed {
                by: by.to_owned(),
                at: self.now,
            });
        }
    }

    pub(super) fn is_paused(&self) -> bool {
        status(&self.records).is_some_and(|status| status.paused.is_some())
    }

    /// Lets a step wait if the run is paused, or has to pause before this step. Returns false if
    /// the step may start.
    pub(super) fn hold_back(&mut self, instance: &Instance) -> bool {
        let is_breakpoint = |status: &RunStatus| {
            status.paused.is_none()
                && !status.is_ending()
                && status.breakpoints.contains(&instance.node)
        };
        if status(&self.records).is_some_and(|status| is_breakpoint(&status)) {
            let name = self.plan.step(instance.node).map_or("", |step| &step.name);
            let note = format!("breakpoint before {name}");
            self.emit_pause("", note, Some(instance.node));
        }
        if !self.is_paused() {
            return false;
        }
        let waits = |record: StepRecord| record.phase == StepPhase::BackOff;
        if !self.step_record(instance).is_some_and(waits) {
            self.emit(RunEvent::StepHeld {
                instance: instance.clone(),
                at: self.now,
            });
        }
        true
    }

    /// Continues after the end of an attempt that was withdrawn.
    pub(super) fn withdrawn(&mut self, instance: &Instance, record: &StepRecord) {
        let state = match record.skipped_by {
            Some(_) => StepState::Skipped,
            None if self.state().is_needed(instance) => {
                return self.start_attempt(instance.clone());
            }
            None => StepState::Killed,
        };
        self.end_step(instance, state, None, BTreeMap::new());
    }

    /// Skips a step. If the run has not reached it yet, or if it has failed, its record is enough:
    /// the run continues behind it when it reaches the step, or after a retry.
    pub(super) fn skip(
        &mut self,
        status: &RunStatus,
        node: NodeId,
        path: Option<&IterPath>,
        by: &str,
    ) -> Result<(), Rejected> {
        let is_over = match status.state {
            RunState::Running => status.is_ending() && !self.plan.is_cleanup(node),
            RunState::Succeeded => true,
            RunState::Failed | RunState::Cancelled => false,
        };
        if is_over {
            return Err(Rejected::Over {
                state: status.state,
            });
        }
        let instance = self.instance_to_skip(node, path)?;
        let record = self
            .state()
            .step(&instance)
            .map(|record| record.into_owned());
        let name = || {
            self.plan
                .step(node)
                .map_or_else(String::new, |step| step.name.clone())
        };
        match &record {
            Some(record) if record.skipped_by.is_some() => return Ok(()),
            Some(record) if record.state.is_success() => {
                return Err(Rejected::HasSucceeded { step: name() });
            }
            Some(record) if record.phase == StepPhase::Attempt && !record.awaits_launch() => {
                return Err(Rejected::IsRunning { step: name() });
            }
            _ => {}
        }
        self.emit(RunEvent::SkipRequested {
            instance: instance.clone(),
            by: by.into(),
            at: self.now,
        });
        match record {
            Some(record) if record.phase == StepPhase::Attempt => {
                if record.kill.is_none() {
                    self.request_kill(&instance, record.attempt, KillReason::Withdrawn);
                }
            }
            Some(record) if record.phase != StepPhase::Ended => {
                self.end_step(&instance, StepState::Skipped, None, BTreeMap::new());
            }
            _ => self.emit(RunEvent::bare_end(instance, StepState::Skipped, self.now)),
        }
        Ok(())
    }

    fn instance_to_skip(
        &self,
        node: NodeId,
        path: Option<&IterPath>,
    ) -> Result<Instance, Rejected> {
        let Some(step) = self.plan.step(node) else {
            return Err(Rejected::NoSuchStep { node: node.0 });
        };
        let path = match path {
            Some(path) => path.clone(),
            None => current_path(&self.state(), node).ok_or_else(|| Rejected::NeedsIteration {
                step: step.name.clone(),
            })?,
        };
        let instance = Instance { node, path };
        if !self.plan.fits(&instance) || is_beyond(self.plan, &self.records, node, &instance.path) {
            return Err(Rejected::NoSuchIteration {
                step: step.name.clone(),
                path: instance.path,
            });
        }
        Ok(instance)
    }
}
