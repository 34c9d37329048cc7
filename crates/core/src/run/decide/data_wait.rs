//! Lets a step `external` look for its data again. Between two looks, it has only a timer.

use super::{Transition, backoff};
use crate::definition::{Command, Step};
use crate::ids::Instance;
use crate::run::event::RunEvent;
use crate::run::failure::{Failure, FailureCause};
use crate::run::record::{StepRecord, StepState};
use crate::units::Duration;

/// Limits of the pause between two looks. In between, it is half of the time waited so far.
const PAUSES: (Duration, Duration) = (Duration::from_secs(1), Duration::from_secs(300));

impl Transition<'_> {
    /// Handles an attempt that has not found its data.
    pub(super) fn data_is_missing(
        &mut self,
        instance: &Instance,
        record: &StepRecord,
        failure: Failure,
    ) {
        let step = self.plan.step(instance.node);
        let limit = match step.and_then(Step::command) {
            Some(Command::External { wait, .. }) => *wait,
            _ => None,
        };
        let end = record.entered_at.after(limit.unwrap_or_default());
        if self.now < end && self.state().is_needed(instance) {
            let growing =
                Duration(self.now.since(record.entered_at).0 / 2).clamp(PAUSES.0, PAUSES.1);
            let varied = self
                .task(instance, record.attempt)
                .map(|it| backoff::varied(&it, growing));
            let pause = step
                .and_then(|it| it.retry_delay)
                .or(varied)
                .unwrap_or(growing);
            return self.emit(RunEvent::AttemptFailed {
                instance: instance.clone(),
                attempt: record.attempt,
                failure,
                given_up: false,
                retry_at: self.now.after(pause).min(end),
                at: self.now,
            });
        }
        let message = match limit {
            Some(limit) => format!(
                "its data has not arrived within {limit}: {}; when it is there, retry the run",
                failure.message
            ),
            None => format!("{}; correct the path, or set `wait`", failure.message),
        };
        let failure = Failure::new(failure.class, message).because(FailureCause::DataMissing);
        self.end_step(
            instance,
            StepState::Failed,
            Some(failure.retryable(false)),
            Default::default(),
        );
    }
}
