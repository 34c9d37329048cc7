//! What must hold for each event that [`decide`](super::decide()) applies. Debug builds check it, and so all tests.
//!
//! Replicas do not: they must apply whatever an earlier release has committed.

use super::event::RunEvent;
use super::record::{RunState, StepPhase};
use super::records::Records;
use super::state::{status, step_record};

/// Returns the rule that an event would break.
pub(super) fn broken_by(records: &dyn Records, event: &RunEvent) -> Option<&'static str> {
    let status = status(records)?;
    let step = event.instance().and_then(|it| step_record(records, it));
    let current = step
        .as_ref()
        .filter(|it| it.phase == StepPhase::Attempt)
        .map(|it| it.attempt);
    let is_running = status.state == RunState::Running;
    let (holds, rule) = match event {
        RunEvent::AttemptStarted { .. }
            if !is_running || status.paused.is_some() || status.is_forced =>
        {
            (false, "an ended, paused or forced run starts no attempt")
        }
        RunEvent::AttemptStarted { attempt, .. } => (
            attempt.0 == step.map_or(0, |it| it.attempt.0).saturating_add(1),
            "attempts have consecutive numbers",
        ),
        RunEvent::AttemptLaunching { attempt, .. }
        | RunEvent::AttemptReturned { attempt, .. }
        | RunEvent::AttemptRunning { attempt, .. }
        | RunEvent::AttemptFailed { attempt, .. }
        | RunEvent::AttemptSuspended { attempt, .. }
        | RunEvent::KillRequested { attempt, .. }
        | RunEvent::CheckpointSaved { attempt, .. } => (
            current == Some(*attempt),
            "only the current attempt changes its step",
        ),
        RunEvent::StepEnded { .. } => {
            let has_result = step.is_some_and(|it| {
                it.generation == status.generation
                    && it.state.is_success()
                    && it.skipped_by.is_none()
            });
            (!has_result, "only a retry replaces a result")
        }
        RunEvent::Entered { .. } | RunEvent::StepReady { .. } | RunEvent::FlowEnded { .. } => {
            (is_running, "an ended run does not move")
        }
        RunEvent::RunEnded { .. } => (
            is_running && status.live == 0,
            "a run ends once, after all of its steps",
        ),
        RunEvent::Retried { .. } => (!is_running, "only an ended run is retried"),
        _ => return None,
    };
    (!holds).then_some(rule)
}
