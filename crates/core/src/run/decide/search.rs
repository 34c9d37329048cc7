//! Pauses and continues the trials of a [search](crate::search), and returns the best one.
//!
//! A paused trial is a skipped iteration, so its loop can end without it. When it continues, its step gets a new attempt.

use std::collections::BTreeMap;

use serde_json::{Value, json};

use super::Transition;
use crate::definition::Step;
use crate::ids::{Instance, NodeId};
use crate::run::event::RunEvent;
use crate::run::failure::{Failure, FailureClass};
use crate::run::key::RecordKey;
use crate::run::record::{LoopProgress, Record, StepState};
use crate::run::records::Records;
use crate::run::scope::Scope;
use crate::search::{Score, Search, Trial, TrialState, not_logged, returned_score};

type Outputs = BTreeMap<String, Value>;

fn failure(message: String) -> Failure {
    Failure::new(FailureClass::Step, message).retryable(false)
}

pub(super) fn iteration(around: &Instance, body: NodeId, index: usize) -> Instance {
    around.inside(body, u32::try_from(index).unwrap_or(u32::MAX))
}

impl Transition<'_> {
    /// Returns the first `count` trials of a loop.
    fn trials(&self, around: &Instance, body: NodeId, count: u32) -> Vec<Trial> {
        let state = self.state();
        let trial = |index: usize| {
            let record = state.step(&iteration(around, body, index))?;
            let training = record.training.as_ref()?;
            let state = match record.state {
                StepState::Succeeded => TrialState::Finished,
                StepState::Skipped if training.is_paused => TrialState::Paused,
                _ => TrialState::Other,
            };
            Some(Trial {
                rungs: training.rungs.clone(),
                score: training.score,
                state,
            })
        };
        let all = (0..count as usize).map(trial);
        all.map(Option::unwrap_or_default).collect()
    }

    pub(super) fn all_trials(&self, around: &Instance, body: NodeId) -> Vec<Trial> {
        self.trials(around, body, self.state().iterations(around))
    }

    /// Ends the iteration of a paused trial, after the end of its attempt. Returns false if the step is no such trial.
    pub(super) fn end_paused_trial(&mut self, instance: &Instance) -> bool {
        let Some(search) = self
            .plan
            .step(instance.node)
            .and_then(|it| it.search.as_ref())
        else {
            return false;
        };
        let training = self.training(instance);
        if training.is_paused {
            let missing = training
                .score
                .is_none()
                .then(|| failure(not_logged(&search.metric, "before its checkpoint")));
            let state = missing
                .as_ref()
                .map_or(StepState::Skipped, |_| StepState::Failed);
            self.end_step(instance, state, missing, Outputs::new());
        }
        training.is_paused
    }

    /// Makes sure that a finished trial has a score. An output with the name of the metric counts, also in a returned dict.
    pub(super) fn score_trial(
        &mut self,
        instance: &Instance,
        step: &Step,
        outputs: &Outputs,
    ) -> Result<(), Failure> {
        let Some(search @ Search { metric, .. }) = &step.search else {
            return Ok(());
        };
        match returned_score(metric, outputs) {
            Some(score) if self.is_left_from_start(instance, search, score) => Ok(()),
            Some(score) => {
                let instance = instance.clone();
                self.emit(RunEvent::TrialScored { instance, score });
                Ok(())
            }
            None if self.training(instance).score.is_some() => Ok(()),
            None => Err(failure(not_logged(metric, "at all"))),
        }
    }

    /// A trial that continues after its last epoch skips its loop, so it returns the first value of its variable.
    /// Returns whether the attempt has saved nothing, and returns 0 or a worse score than the logged one.
    fn is_left_from_start(&self, instance: &Instance, search: &Search, returned: Score) -> bool {
        let training = self.training(instance);
        let started_at = self.step_record(instance).and_then(|it| it.started_at);
        let has_not_saved = training
            .saved_at
            .is_some_and(|saved| started_at.is_none_or(|it| saved < it));
        let is_poor =
            |logged| returned.0 == 0.0 || search.compare((0, returned), (0, logged)).is_gt();
        has_not_saved && training.score.is_some_and(is_poor)
    }

    /// Continues up to `most` paused trials of a loop.
    pub(super) fn promote_trials(
        &mut self,
        around: &Instance,
        body: NodeId,
        progress: &mut LoopProgress,
        most: u32,
    ) {
        let search = self.plan.step(body).and_then(|it| it.search.as_ref());
        let Some(search) = search.filter(|_| most > 0 && self.state().is_awaited(around)) else {
            return;
        };
        if self.awaits_earlier_trials(around, body, progress) {
            return;
        }
        let is_last = progress.running == 0 && Some(progress.next) == progress.total;
        let promoted = search.promoted(&self.trials(around, body, progress.next), is_last);
        for index in promoted.into_iter().take(most as usize) {
            progress.succeeded = progress.succeeded.saturating_sub(1);
            progress.running += 1;
            self.start_attempt(iteration(around, body, index));
        }
    }

    /// Carries out a [`Builtin::BestTrial`](crate::definition::Builtin::BestTrial).
    pub(super) fn return_best_trial(&mut self, instance: &Instance, step: &Step) {
        match self.best_trial(instance, step) {
            Ok(outputs) => {
                if let Some(warning) = outputs.get("scores").and_then(equal_scores) {
                    self.warn(instance, &warning);
                }
                self.end_step(instance, StepState::Succeeded, None, outputs);
            }
            Err(message) => self.end_step(
                instance,
                StepState::Failed,
                Some(failure(message)),
                Outputs::new(),
            ),
        }
    }

    fn best_trial(&self, instance: &Instance, step: &Step) -> Result<Outputs, String> {
        let found = self
            .plan
            .definition()
            .trials_of(step)
            .and_then(|(body, _, search)| {
                let (path, _) = Scope::new(self.plan, &self.records, instance).loop_around(body)?;
                let node = *self.plan.loops(body).last()?;
                let around = Some(Instance { node, path }).filter(|it| self.plan.fits(it))?;
                Some((around, body, search))
            });
        let (around, body, search) =
            found.ok_or("its search has not run, or is in another loop")?;
        let trials = self.all_trials(&around, body);
        if trials.is_empty() {
            return Err(
                "the search has no trials, because the lists in its space are empty".into(),
            );
        }
        let best = search.best(&trials).ok_or_else(|| {
            format!(
                "none of the {} trials has finished with a finite value of {:?}; look at their curves, and change the space",
                trials.len(),
                search.metric
            )
        })?;
        let winner = iteration(&around, body, best);
        let own = self.plan.kind(around.node).variables();
        let items = Scope::new(self.plan, &self.records, &winner).items();
        let items = items.map_err(|error| error.to_string())?.into_iter();
        let params: serde_json::Map<_, _> = items
            .filter(|(name, _)| own.contains(&name.as_str()))
            .map(|(name, value)| (search.names.get(&name).cloned().unwrap_or(name), value))
            .collect();
        let scores: Vec<Value> = trials
            .iter()
            .map(|it| json!(it.score.map(|score| score.0)))
            .collect();
        let mut outputs = Outputs::from([
            ("trial".to_owned(), json!(best)),
            ("score".to_owned(), scores[best].clone()),
            ("params".to_owned(), params.into()),
            ("scores".to_owned(), scores.into()),
        ]);
        if let Some(Record::Outputs(own)) = self.records.get(&RecordKey::Outputs(winner)).as_deref()
        {
            outputs.extend(own.clone());
        }
        Ok(outputs)
    }
}

/// Returns a warning if several trials have scores, and these do not differ.
fn equal_scores(scores: &Value) -> Option<String> {
    let scores = Vec::from_iter(scores.as_array()?.iter().filter(|it| !it.is_null()));
    let [first, _, ..] = scores[..] else {
        return None;
    };
    scores.iter().all(|it| *it == first).then(|| {
        format!(
            "{} trials have the same score, {first}, so none is better; check that their values reach the code",
            scores.len()
        )
    })
}
