//! A resource manager with a queue of its own, like Slurm or Kubernetes. Tasks must keep their place while coordinators fail.

use std::ops::Range;

use anyhow::{Result, ensure};
use meson_broker::manager::{Event, TaskReport, TaskUpdate};
use meson_broker::state::Input;
use meson_core::run::{Outcome, Seat};
use meson_mesos::scheduler::Event as MesosEvent;
use meson_mesos::types::TaskState;

use super::Simulation;

/// One of this many seeds has a queue.
pub(super) const EVERY: u64 = 200;
/// Milliseconds in the queue.
pub(super) const WAIT: Range<u64> = 2 * 3_600_000..6 * 3_600_000;
/// All of them fit on the agents, also as gangs.
pub(super) const STEPS: u32 = 4;

impl Simulation {
    /// Returns what such a manager reports for a task that has not started.
    pub(super) fn as_queued(&self, event: &MesosEvent) -> Option<Input> {
        let MesosEvent::Update(update) = event else {
            return None;
        };
        let status = &update.status;
        if !self.has_queue || status.state != TaskState::Staging {
            return None;
        }
        Some(Input::Event(Event::Update(TaskUpdate {
            task: status.task_id.as_str().parse().ok()?,
            agent: status.agent_id.as_ref().map(|id| Seat::on(id.as_str())),
            uuid: None,
            report: TaskReport::Queued {
                reason: "the job is pending".to_owned(),
                lacks_room: false,
            },
            container: None,
        })))
    }

    pub(super) fn check_queue(&self) -> Result<()> {
        for (task, attempt) in self.attempts.iter().filter(|_| self.has_queue) {
            let outcome = &attempt.outcome;
            ensure!(
                matches!(outcome, Some(Outcome::Succeeded { .. })),
                "{task} has lost its place in the queue: {outcome:?}"
            );
        }
        Ok(())
    }
}
