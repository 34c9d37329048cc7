//! Runs a step: searches for an earlier result, starts attempts, and ends the step.

use std::borrow::Cow;
use std::collections::BTreeMap;

use serde_json::Value;

use super::{Task, Transition, outputs};
use crate::definition::Step;
use crate::ids::{Attempt, Instance};
use crate::run::event::RunEvent;
use crate::run::failure::{Failure, FailureClass};
use crate::run::limits;
use crate::run::origin::Origin;
use crate::run::record::{KillReason, StepPhase, StepState};
use crate::run::result::Reuse;
use crate::run::reuse::result_key;
use crate::run::state::header;
use crate::run::takeover;
use crate::text::without_middle;

/// The error of a run quotes this many bytes of a failure, or its first and its last line if they are longer.
const CAUSE_BYTES: usize = 300;
/// Maximum length of each of these two lines. With the name of the step, they fit into [`limits::REASON_BYTES`].
const LINE_BYTES: usize = 400;

impl Transition<'_> {
    pub(super) fn enter_step(&mut self, instance: Instance, step: &Step) {
        if self
            .step_record(&instance)
            .is_some_and(|record| record.generation == self.state().generation())
        {
            return;
        }
        // Other steps must pass the takeover, so that it repeats the steps after them.
        let has_key = step.has_own_key();
        let is_named = |it: &Origin| has_key && it.repeat.contains(&step.name);
        let force = header(&self.records)
            .is_some_and(|it| it.force || it.from.as_deref().is_some_and(is_named))
            || self.was_released(&instance);
        self.reset_training(&instance);
        if (!has_key && !takeover::is_due(self.plan, &self.records, &instance))
            || force
            || self.state().is_named_by_retry(&instance)
        {
            return self.start_attempt(instance);
        }
        match result_key(self.plan, &self.records, &instance) {
            Ok(_) => self.emit(RunEvent::StepReady {
                instance,
                at: self.now,
            }),
            Err(error) => {
                let failure = Failure::new(FailureClass::Step, error.to_string()).retryable(false);
                self.end_step(&instance, StepState::Failed, Some(failure), BTreeMap::new());
            }
        }
    }

    pub(super) fn start_attempt(&mut self, instance: Instance) {
        if self.hold_back(&instance) {
            return;
        }
        let newest = self
            .step_record(&instance)
            .map_or(0, |record| record.attempt.0);
        let attempt = Attempt(newest.saturating_add(1));
        // This reads the record of the last attempt, which the next event replaces.
        let asked = self.next_request(&instance);
        self.emit(RunEvent::AttemptStarted {
            instance: instance.clone(),
            attempt,
            at: self.now,
        });
        if let Some(outputs) = self.passed_value(&instance) {
            self.end_step(&instance, StepState::Succeeded, None, outputs);
        } else if let Some(asked) = asked {
            self.emit(RunEvent::AttemptSized {
                instance,
                attempt,
                asked,
            });
        }
    }

    pub(super) fn artifacts_looked_up(
        &mut self,
        instance: &Instance,
        found: Option<&BTreeMap<String, Value>>,
        reuse: Option<&Reuse>,
    ) {
        let looking = self
            .step_record(instance)
            .is_some_and(|record| record.phase == StepPhase::LookUp);
        if !looking || !self.state().is_needed(instance) {
            return;
        }
        let fits = |outputs: &BTreeMap<String, Value>| {
            self.plan
                .step(instance.node)
                .is_some_and(|step| outputs::check(step, outputs).is_ok())
        };
        let fitting = found.filter(|outputs| fits(outputs));
        if let Some(reuse) = reuse {
            let reuse = if found.is_some() && fitting.is_none() {
                Reuse::Not("the outputs of the step have changed".to_owned())
            } else {
                reuse.clone()
            };
            let instance = instance.clone();
            self.emit(RunEvent::ResultSearched { instance, reuse });
        }
        match fitting {
            Some(outputs) => self.end_step(instance, StepState::Memoized, None, outputs.clone()),
            None => self.start_attempt(instance.clone()),
        }
    }

    /// Ends a step. Continues the parent node if it still needs the result.
    pub(super) fn end_step(
        &mut self,
        instance: &Instance,
        state: StepState,
        failure: Option<Failure>,
        outputs: BTreeMap<String, Value>,
    ) {
        let wanted = self.state().is_awaited(instance);
        let end = if state.is_success() {
            Ok(())
        } else {
            Err(self.cause(instance, state, failure.as_ref()))
        };
        self.emit(RunEvent::StepEnded {
            instance: instance.clone(),
            state,
            failure,
            outputs,
            at: self.now,
        });
        if wanted {
            self.queue.push_back(Task::Ended(instance.clone(), end));
        } else {
            self.clean_up_after(instance);
        }
    }

    pub(super) fn cause(
        &self,
        instance: &Instance,
        state: StepState,
        failure: Option<&Failure>,
    ) -> Box<str> {
        let name = self.plan.step(instance.node).map_or("", |step| &step.name);
        let place = if instance.path.0.is_empty() {
            String::new()
        } else {
            format!(" ({})", instance.path)
        };
        let verb = match state {
            StepState::TimedOut => "took too long",
            StepState::Killed => "was killed",
            _ => "failed",
        };
        let why = failure.map_or_else(String::new, |f| format!(": {}", shorten(&f.message)));
        format!("step {name}{place} {verb}{why}").into()
    }

    /// Ends a step because its result is no longer needed.
    pub(super) fn kill(&mut self, instance: &Instance, reason: KillReason) {
        let Some(record) = self.step_record(instance) else {
            return;
        };
        match record.phase {
            StepPhase::LookUp | StepPhase::BackOff => {
                let event = RunEvent::bare_end(instance.clone(), StepState::Killed, self.now);
                self.emit(event);
                self.clean_up_after(instance);
            }
            StepPhase::Attempt
                if !matches!(
                    record.kill,
                    Some(KillReason::Cancelled | KillReason::OtherBranchWon)
                ) =>
            {
                let attempt = record.attempt;
                self.request_kill(instance, attempt, reason);
                // The agent may never return, and the run must not wait for it.
                let latest = self.now.after(limits::UNWANTED_GRACE);
                if record.state == StepState::Unreachable
                    && record.timer.is_none_or(|timer| timer > latest)
                {
                    self.move_timer(instance, attempt, latest);
                }
            }
            StepPhase::Attempt | StepPhase::Ended => {}
        }
    }
}

/// Keeps the first line and the last lines of `text`, because the last line of a traceback is the actual error.
fn shorten(text: &str) -> Cow<'_, str> {
    let text = text.trim_end();
    if text.len() <= CAUSE_BYTES {
        return text.into();
    }
    let Some((first, rest)) = text.split_once('\n') else {
        return without_middle(text, 2 * LINE_BYTES);
    };
    let first = without_middle(first, LINE_BYTES);
    let left = CAUSE_BYTES.saturating_sub(first.len());
    let mut end = rest.rsplit('\n').next().unwrap_or(rest);
    // Adds complete lines before the last one.
    for (start, _) in rest.rmatch_indices('\n') {
        let lines = &rest[start + 1..];
        if lines.len() > left {
            break;
        }
        end = lines;
    }
    let omitted = if end.len() < rest.len() { "…\n" } else { "" };
    format!("{first}\n{omitted}{}", without_middle(end, LINE_BYTES)).into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn shortened_traceback_keeps_first_and_last_line() {
        let frame = "  File \"/sandbox/train.py\", line 7, in fit\n";
        let text = format!(
            "exit status 1\nTraceback (most recent call last):\n{}ValueError: no ratings\n",
            frame.repeat(20)
        );
        let short = shorten(&text);
        assert!(short.len() <= CAUSE_BYTES + "\n…\n".len(), "{short}");
        assert!(short.starts_with("exit status 1\n…\n  File"), "{short}");
        assert!(short.ends_with("\nValueError: no ratings"), "{short}");
        assert_eq!(shorten("exit status 1\n"), "exit status 1");
    }

    #[test]
    fn shortened_lines_keep_their_remedies() {
        for length in [60, 900] {
            let line = format!("cannot read {}; add it to `files`", "é".repeat(length));
            for count in [1, 2, 9] {
                let text = vec![line.as_str(); count].join("\n");
                let short = shorten(&text);
                assert!(short.len() <= 2 * LINE_BYTES + "\n…\n".len(), "{short}");
                for kept in short.lines().filter(|kept| *kept != "…") {
                    assert!(kept.starts_with("cannot read é"), "{short}");
                    assert!(kept.ends_with("é; add it to `files`"), "{short}");
                }
            }
        }
    }
}
