//! Derives the [effects](super::effect) of a transition, and of a restart.

use super::effect::Effect;
use super::event::{LateReport, RunEvent};
use super::key::{Family, RecordKey, Scan};
use super::launch::produced_artifacts;
use super::plan::Plan;
use super::record::{AttemptPlacement, RunState, StepPhase, StepRecord};
use super::records::Records;
use super::reuse::result_key;
use super::state::{status, step_record};
use crate::definition::{Builtin, StepKind};
use crate::ids::{Attempt, Instance};

/// Number of records to read at once.
const PAGE: usize = 512;

/// Returns the effects of committed events. `records` are the records after the events.
pub fn effects(plan: &Plan, records: &dyn Records, events: &[RunEvent]) -> Vec<Effect> {
    let mut effects = Vec::new();
    let mut left_over = false;
    for event in events {
        match event {
            RunEvent::StepReady { instance, .. }
                if step_record(records, instance)
                    .is_some_and(|record| record.phase == StepPhase::LookUp) =>
            {
                effects.push(look_up(plan, records, instance));
            }
            RunEvent::AttemptStarted {
                instance, attempt, ..
            } if step_record(records, instance)
                .is_some_and(|record| record.is_in_attempt(*attempt)) =>
            {
                effects.push(start(plan, instance, *attempt, None));
            }
            RunEvent::AttemptRunning {
                instance,
                attempt,
                timer: Some(at),
                ..
            }
            | RunEvent::AttemptUnreachable {
                instance,
                attempt,
                timer: Some(at),
                ..
            }
            | RunEvent::TimerMoved {
                instance,
                attempt,
                timer: at,
            }
            | RunEvent::AttemptFailed {
                instance,
                attempt,
                given_up: false,
                retry_at: at,
                ..
            } => {
                effects.push(Effect::SetTimer {
                    instance: instance.clone(),
                    attempt: *attempt,
                    at: *at,
                });
            }
            RunEvent::AttemptFailed {
                instance,
                attempt,
                given_up: true,
                ..
            }
            | RunEvent::KillRequested {
                instance, attempt, ..
            }
            | RunEvent::LateUpdate {
                instance,
                attempt,
                update: LateReport::Alive,
                ..
            } => {
                effects.push(Effect::KillAttempt {
                    instance: instance.clone(),
                    attempt: *attempt,
                });
            }
            RunEvent::TodoSet { .. } | RunEvent::TodoDone { .. } | RunEvent::Retried { .. } => {
                left_over = true
            }
            // A loop may wait for a late cleanup.
            RunEvent::StepEnded { .. } if plan.has_cleanups() => left_over = true,
            // A cancellation ends a pause, which may have held cleanup steps.
            RunEvent::CancelRequested { .. } if !plan.has_cleanups() => {}
            RunEvent::Resumed { .. } | RunEvent::CancelRequested { .. } => {
                left_over = true;
                for_each_live(records, |instance, record| {
                    if record.phase == StepPhase::BackOff {
                        recover_step(plan, records, instance, record, &mut effects);
                    }
                });
            }
            RunEvent::RunEnded { .. } => effects.push(Effect::RunEnded),
            _ => {}
        }
    }
    if left_over
        && status(records)
            .is_some_and(|status| status.todo > 0 && status.state == RunState::Running)
    {
        effects.push(Effect::Continue);
    }
    effects
}

/// Returns the effects that continue a run after a restart of its actor. Repeating them is
/// harmless, because running attempts are recognized by their number.
pub fn recover(plan: &Plan, records: &dyn Records) -> Vec<Effect> {
    let Some(status) = status(records) else {
        return Vec::new();
    };
    if status.state != RunState::Running {
        return vec![Effect::RunEnded];
    }
    let mut effects = Vec::new();
    for_each_live(records, |instance, record| {
        recover_step(plan, records, instance, record, &mut effects);
    });
    // A run that was never started begins with its first input, so `Continue` starts it.
    if status.todo > 0 || status.started_at.is_none() {
        effects.push(Effect::Continue);
    }
    effects
}

fn for_each_live(records: &dyn Records, mut visit: impl FnMut(&Instance, &StepRecord)) {
    let mut after: Option<RecordKey> = None;
    loop {
        let page = records.scan(&Scan::all(Family::Live), after.as_ref(), PAGE);
        for instance in page.iter().filter_map(|(key, _)| key.instance()) {
            if let Some(record) = step_record(records, instance) {
                visit(instance, &record);
            }
        }
        if page.len() < PAGE {
            return;
        }
        after = page.last().map(|(key, _)| key.clone());
    }
}

fn recover_step(
    plan: &Plan,
    records: &dyn Records,
    instance: &Instance,
    record: &StepRecord,
    effects: &mut Vec<Effect>,
) {
    let attempt = record.attempt;
    match record.phase {
        StepPhase::LookUp => effects.push(look_up(plan, records, instance)),
        StepPhase::Attempt => {
            effects.push(start(plan, instance, attempt, record.place.clone()));
            if record.kill.is_some() {
                effects.push(Effect::KillAttempt {
                    instance: instance.clone(),
                    attempt,
                });
            }
        }
        StepPhase::BackOff | StepPhase::Ended => {}
    }
    if let Some(at) = record.timer.filter(|_| record.phase != StepPhase::Ended) {
        effects.push(Effect::SetTimer {
            instance: instance.clone(),
            attempt,
            at,
        });
    }
}

fn start(
    plan: &Plan,
    instance: &Instance,
    attempt: Attempt,
    place: Option<Box<AttemptPlacement>>,
) -> Effect {
    let noop = plan.step(instance.node).is_some_and(|step| {
        matches!(
            step.kind,
            StepKind::Noop | StepKind::Builtin(Builtin::BestTrial)
        )
    });
    let instance = instance.clone();
    if noop {
        Effect::CompleteNoop { instance, attempt }
    } else {
        Effect::StartAttempt {
            instance,
            attempt,
            place,
        }
    }
}

fn look_up(plan: &Plan, records: &dyn Records, instance: &Instance) -> Effect {
    // The key was evaluated when the step was entered, and its inputs do not change, so this cannot
    // fail. If it did, nothing would be found, and the step would run.
    let artifacts = plan
        .step(instance.node)
        .and_then(|step| produced_artifacts(plan, records, instance, step).ok());
    let key = result_key(plan, records, instance).unwrap_or_default();
    Effect::LookUpArtifacts {
        instance: instance.clone(),
        key: key.map(Box::new),
        artifacts: artifacts.unwrap_or_default(),
    }
}
