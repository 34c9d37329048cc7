//! Runs the calls of a dynamic function, and suspends, wakes and unwinds the function.

use std::collections::BTreeMap;
use std::sync::Arc;

use serde_json::Value;
use sha2::{Digest, Sha256};

use super::{NodeResult, Rejected, Task, Transition, truncate};
use crate::definition::{Callee, Definition};
use crate::ids::{Attempt, Instance, NodeId};
use crate::run::event::RunEvent;
use crate::run::input::Outcome;
use crate::run::journal::{
    Call, CallId, Cause, Change, Entry, Request, StoredCallee, Suspension, Turn,
};
use crate::run::key::{Family, Scan};
use crate::run::limits;
use crate::run::plan::Plan;
use crate::run::record::{
    GroupProgress, KillReason, LoopProgress, RunState, StepPhase, StepRecord, StepState,
};
use crate::run::records::Records;
use crate::run::state::{group, header, journal, status};
use crate::units::Timestamp;

/// Maximum length of the texts with which a function describes a call or a callee.
const LABEL_BYTES: usize = 200;

fn refused(reason: impl Into<String>) -> Rejected {
    Rejected::Call {
        reason: reason.into(),
    }
}

impl Transition<'_> {
    /// Handles a request. That of an attempt which is replaced or being killed changes nothing.
    pub(super) fn request(
        &mut self,
        instance: &Instance,
        attempt: Attempt,
        request: &Request,
    ) -> Result<(), Rejected> {
        self.check(instance, attempt)?;
        let is_current = |it: StepRecord| it.is_in_attempt(attempt) && it.kill.is_none();
        if !self.step_record(instance).is_some_and(is_current) || !self.state().is_awaited(instance)
        {
            return Ok(());
        }
        let journal = journal(&self.records);
        match request {
            Request::Raise(exception) if exception.len() <= limits::EXCEPTION_BYTES => {
                self.note_cause(instance, attempt, Cause::Exception(exception.clone()));
            }
            Request::Warn(text) => self.warn(instance, text),
            _ if self.plan.function().as_ref() != Some(instance) => {
                return Err(refused("only a dynamic workflow can call steps"));
            }
            _ if journal.suspension.is_some_and(|it| it.attempt == attempt) => {}
            Request::Define { number, callee } if *number == journal.callees => {
                self.define(instance, callee)?
            }
            Request::Start {
                number,
                call,
                arguments,
            } if *number == journal.calls => self.start_call(instance, call, arguments)?,
            Request::Turn { number, turn } if *number == journal.moments && turn.size() > 0 => {
                self.take_turn(instance, turn)?;
            }
            Request::Group(parts) => {
                let fits = |it| matches!(it, &Request::Start { .. } | &Request::Turn { .. });
                if parts.len() > limits::GROUPED || !parts.iter().all(fits) {
                    return Err(refused(
                        "the group is too large, or has other requests than starts and turns",
                    ));
                }
                for part in parts {
                    self.request(instance, attempt, part)?;
                    self.run_queue();
                }
            }
            // Without an active call or a timer, nothing would wake the function.
            &Request::Suspend { seen, until, timer }
                if seen == journal.entries
                    && (timer.is_some()
                        || status(&self.records).is_some_and(|it| it.live > 1 || it.todo > 0)) =>
            {
                let until = until.filter(|it| self.is_under_way(*it));
                self.change(
                    instance,
                    Change::Suspension(Suspension {
                        attempt,
                        until,
                        is_over: false,
                        timer,
                    }),
                );
            }
            _ => {}
        }
        Ok(())
    }

    /// Adds a warning to the run, unless it has this one or too many.
    pub(super) fn warn(&mut self, instance: &Instance, text: &str) {
        let text = truncate(text, limits::REASON_BYTES).replace(char::is_control, " ");
        let known = journal(&self.records).warnings;
        if known.len() < limits::WARNINGS && !known.contains(&text) {
            self.change(instance, Change::Warned(text));
        }
    }

    /// Adds a warning about a step, unless the run has it already, or has many.
    pub(super) fn note(&mut self, instance: &Instance, note: &str) {
        const MAX_WARNINGS: usize = 20;
        let note = truncate(note, limits::REASON_BYTES).replace(char::is_control, " ");
        let known = journal(&self.records).warnings;
        if known.len() < MAX_WARNINGS && !known.contains(&note) {
            self.change(instance, Change::Warned(note));
        }
    }

    fn take_turn(&mut self, function: &Instance, turn: &Turn) -> Result<(), Rejected> {
        if journal(&self.records).moments.saturating_add(turn.size()) > limits::MOMENTS {
            return Err(refused(format!(
                "the run has reached the limit of {} results, timers and readings of the clock; end its loop, or wait in a step",
                limits::MOMENTS
            )));
        }
        if turn.cancelled.len() > limits::GROUPED {
            return Err(refused("the turn cancels too many calls at once"));
        }
        self.change(function, Change::Appended(Entry::Turn(turn.clone())));
        for id in turn.cancelled.iter().filter_map(|it| it.1) {
            self.cancel_call(id);
            self.run_queue();
        }
        Ok(())
    }

    /// Kills the steps of a call. A single step ends the call when its process has ended; a loop ends it at once.
    fn cancel_call(&mut self, id: CallId) {
        let Some((_, body)) = self.plan.call(id).filter(|_| self.is_under_way(id)) else {
            return;
        };
        match self.step_record(&body).map(|it| it.phase) {
            Some(StepPhase::Attempt) => self.kill(&body, KillReason::Cancelled),
            Some(_) => self.end_step(&body, StepState::Killed, None, BTreeMap::new()),
            None => {
                self.end(body.clone(), Err("the function has cancelled it".into()));
                self.kill_below(&body, KillReason::Cancelled, None, None, false);
            }
        }
    }

    fn is_under_way(&self, call: CallId) -> bool {
        let state = self.state();
        self.plan.call(call).is_some_and(|(_, body)| {
            let is_killed = state
                .step(&body)
                .is_some_and(|it| it.state == StepState::Killed);
            state.is_current(&body)
                && !is_killed
                && !state.is_done(&body)
                && !state.has_failed(&body)
        })
    }

    fn change(&mut self, instance: &Instance, change: Change) {
        self.emit(RunEvent::Dynamic {
            instance: instance.clone(),
            change: Box::new(change),
        });
    }

    /// Does nothing in a graph workflow.
    pub(super) fn note_cause(&mut self, instance: &Instance, attempt: Attempt, cause: Cause) {
        if self.plan.function().is_some() {
            self.change(instance, Change::Raised { attempt, cause });
        }
    }

    fn define(&mut self, function: &Instance, callee: &Callee) -> Result<(), Rejected> {
        let journal = journal(&self.records);
        if journal.callees >= limits::CALLEES {
            return Err(refused(format!(
                "the run has reached the limit of {} different steps; a step counts again for each set of options and each shell command, so pass changing values as arguments",
                limits::CALLEES
            )));
        }
        let mut definition = Definition::clone(self.plan.definition());
        let first = definition.nodes.len();
        definition.add_callee(callee.clone());
        let plan = Plan::new(Arc::new(definition)).map_err(|problems| {
            refused(Vec::from_iter(problems.iter().map(ToString::to_string)).join("; "))
        })?;
        let is_new = |node: &NodeId| node.0 as usize >= first;
        let result = plan
            .step_named(&callee.result)
            .filter(is_new)
            .ok_or_else(|| refused("the callee lacks the step with its result"))?;
        let steps = plan
            .definition()
            .steps()
            .filter(|(node, _)| is_new(node))
            .map(|(_, it)| it.name.clone())
            .collect();
        let nodes = callee
            .to_stored()
            .map_err(|error| refused(error.to_string()))?;
        let submitted = header(&self.records)
            .map(|it| it.definition.clone())
            .unwrap_or_default();
        let digest = hex::encode(Sha256::digest(format!(
            "{submitted} {} {nodes}",
            journal.digest
        )));
        self.change(
            function,
            Change::CalleeAdded {
                callee: StoredCallee { nodes, result },
                digest,
            },
        );
        self.change(
            function,
            Change::Appended(Entry::Defined {
                key: truncate(&callee.key, LABEL_BYTES).to_owned(),
                steps,
            }),
        );
        Ok(())
    }

    fn start_call(
        &mut self,
        function: &Instance,
        call: &Call,
        arguments: &BTreeMap<String, Value>,
    ) -> Result<(), Rejected> {
        if journal(&self.records).calls >= limits::CALLS {
            return Err(refused(format!(
                "the run has reached the limit of {} calls; end its loop or recursion, or use map()",
                limits::CALLS
            )));
        }
        let (calls, body) = self
            .plan
            .call(call.id)
            .ok_or_else(|| refused("its callee is unknown"))?;
        let known = group(&self.records, &calls).and_then(|it| it.kind.as_loop());
        let mut total = known.map_or(0, |it| it.next);
        if call.id.1 > total || self.state().is_current(&body) {
            return Err(refused("it is not the next call of its callee"));
        }
        if call.id.1 == total {
            let arguments = Value::from_iter(arguments.clone());
            let bytes = arguments.to_string().len();
            if bytes > limits::ARGUMENTS_BYTES {
                return Err(refused(format!(
                    "its arguments have {bytes} bytes, more than the limit of {}; pass fewer futures at once",
                    limits::ARGUMENTS_BYTES
                )));
            }
            total += 1;
            self.emit(RunEvent::ItemsStored {
                instance: calls.clone(),
                chunk: total,
                values: vec![arguments],
            });
        }
        let progress = LoopProgress {
            total: Some(total),
            next: total,
            ..LoopProgress::default()
        };
        self.begin(&calls, GroupProgress::ForEach(progress));
        let [fingerprint, place] =
            [&call.fingerprint, &call.place].map(|it| truncate(it, LABEL_BYTES).to_owned());
        self.change(
            function,
            Change::Appended(Entry::Started(Call {
                fingerprint,
                place,
                ..call.clone()
            })),
        );
        self.queue.push_back(Task::Enter(body));
        Ok(())
    }

    /// Adds the end of a call to the journal, and wakes a function that waits for it.
    pub(super) fn call_ended(&mut self, calls: &Instance, body: &Instance, has_succeeded: bool) {
        let callee = self
            .plan
            .callees()
            .iter()
            .position(|it| *it == calls.node)
            .and_then(|it| u32::try_from(it).ok());
        let (Some(function), Some(callee), Some(&iteration)) =
            (self.plan.function(), callee, body.path.0.first())
        else {
            return;
        };
        let id = CallId(callee, iteration);
        let at = (journal(&self.records).moments > 0).then_some(self.now);
        self.change(
            &function,
            Change::Appended(Entry::Ended {
                id,
                has_succeeded,
                at,
            }),
        );
        let waits = |it: &Suspension| !it.is_over && it.until.is_none_or(|until| until == id);
        if let Some(suspension) = journal(&self.records).suspension.filter(waits) {
            self.change(
                &function,
                Change::Suspension(Suspension {
                    is_over: true,
                    ..suspension
                }),
            );
            self.wake(&function, suspension.attempt, self.now);
        }
    }

    /// Starts the next attempt of a suspended function. With a timer, it also starts at the end of a pause.
    fn wake(&mut self, instance: &Instance, attempt: Attempt, timer: Timestamp) {
        if self
            .step_record(instance)
            .is_some_and(|it| it.attempt == attempt && it.phase == StepPhase::BackOff)
        {
            self.move_timer(instance, attempt, timer);
        }
    }

    /// Handles the end of an attempt of the function that has no result, because it was suspended or has only cleaned up.
    /// Returns false for all other attempts.
    pub(super) fn end_without_result(
        &mut self,
        instance: &Instance,
        record: &StepRecord,
        outcome: &Outcome,
    ) -> bool {
        if self.plan.function().as_ref() != Some(instance) {
            return false;
        }
        let (journal, attempt) = (journal(&self.records), record.attempt);
        match journal.suspension.filter(|it| it.attempt == attempt) {
            Some(suspension) if self.state().is_needed(instance) => {
                self.emit(RunEvent::AttemptSuspended {
                    instance: instance.clone(),
                    attempt,
                    at: self.now,
                });
                if let Some(timer) = suspension.is_over.then_some(self.now).or(suspension.timer) {
                    self.wake(instance, attempt, timer);
                }
            }
            None if !journal.is_unwinding || !matches!(outcome, Outcome::Succeeded { .. }) => {
                return false;
            }
            _ => self.end_step(instance, StepState::Killed, None, BTreeMap::new()),
        }
        true
    }

    /// Ends the node around the function with its result, and kills the calls that it has left.
    pub(super) fn function_ended(&mut self, around: &Instance, end: NodeResult) {
        for &calls in self.plan.callees() {
            let error = end
                .is_err()
                .then(|| "the function has not succeeded".into());
            self.emit(RunEvent::GroupEnded {
                instance: around.at(calls),
                error,
            });
        }
        self.end(around.clone(), end);
        self.kill_below(around, KillReason::Cancelled, None, None, false);
    }

    /// Adds a retry to the journal. Does nothing in a graph workflow.
    pub(super) fn retry_calls(&mut self, from: Option<NodeId>, reuse: &[NodeId]) {
        if let Some(function) = self.plan.function() {
            let name = |node: NodeId| Some(self.plan.step(node)?.name.clone());
            let entry = Entry::Retried {
                from: from.and_then(name),
                reuse: reuse.iter().copied().filter_map(name).collect(),
            };
            self.change(&function, Change::Appended(entry));
        }
    }

    /// Runs the function once more when a cancellation has killed all steps, so that its `finally` blocks can call steps.
    pub(super) fn unwind(&mut self) {
        let Some(function) = self.plan.function() else {
            return;
        };
        let is_due = status(&self.records).is_some_and(|it| {
            it.state == RunState::Running
                && it.live == 0
                && it.cancelling.is_some()
                && !it.is_forced
        });
        let journal = journal(&self.records);
        if !is_due || !journal.is_guarded || journal.is_unwinding || self.state().is_done(&function)
        {
            return;
        }
        // The loops of killed calls must not continue.
        for (key, _) in self
            .records
            .scan(&Scan::all(Family::Todo), None, usize::MAX)
        {
            if let Some(instance) = key.instance().cloned() {
                self.emit(RunEvent::TodoDone { instance });
            }
        }
        self.change(&function, Change::Appended(Entry::Cancelled));
        self.start_attempt(function);
    }
}
