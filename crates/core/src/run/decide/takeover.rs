//! Gives a step the result or the checkpoint of an [earlier run](crate::run::takeover).

use super::search::iteration;
use super::{Transition, truncate};
use crate::ids::{Instance, NodeId};
use crate::run::event::RunEvent;
use crate::run::failure::{Failure, FailureClass};
use crate::run::input::Taken;
use crate::run::judge::Question;
use crate::run::limits;
use crate::run::record::{LoopProgress, StepPhase, StepState};
use crate::run::state::header;
use crate::run::training::SavedFolder;

impl Transition<'_> {
    pub(super) fn is_looking(&self, instance: &Instance) -> bool {
        self.state()
            .step(instance)
            .is_some_and(|it| it.phase == StepPhase::LookUp)
    }

    /// Fails a step about whose earlier work only the user can decide.
    pub(super) fn doubted(&mut self, instance: &Instance, reason: &str) {
        let is_due = self.is_looking(instance) && self.state().is_needed(instance);
        let reason = truncate(reason, limits::REASON_BYTES / 2).to_owned();
        let step = self.plan.step(instance.node).filter(|_| is_due);
        if let Some(question) = Question::about(step.map(|it| (&it.name, &reason)), "--repeat") {
            let failure = Failure::new(
                FailureClass::Step,
                question.refusing("continue the earlier run"),
            );
            self.end_step(
                instance,
                StepState::Failed,
                Some(failure),
                Default::default(),
            );
        }
    }

    pub(super) fn taken_over(&mut self, instance: &Instance, taken: &Taken) {
        if !self.is_looking(instance) || !self.state().is_needed(instance) {
            return;
        }
        if taken.outputs.is_some() || taken.training.is_some() {
            self.observe(instance, taken.reads.as_deref());
        }
        if let Some(mut training) = taken.training.clone() {
            let folders = std::mem::take(&mut training.folders)
                .iter()
                .map(SavedFolder::of)
                .collect();
            self.emit(RunEvent::TrainingTakenOver {
                instance: instance.clone(),
                training,
                folders,
            });
        }
        if let Some(files) = &taken.files {
            self.give_files(instance, Some(SavedFolder::of(files)));
        }
        // Clients rank the trials of a search by these two states.
        let is_trial = self
            .plan
            .step(instance.node)
            .is_some_and(|it| it.search.is_some());
        let end = match taken.outputs {
            Some(_) => is_trial.then_some(StepState::Succeeded),
            None => self
                .training(instance)
                .is_paused
                .then_some(StepState::Skipped),
        };
        if let Some(state) = end {
            self.emit(RunEvent::ResultSearched {
                instance: instance.clone(),
                reuse: taken.reuse.clone(),
            });
            return self.end_step(
                instance,
                state,
                None,
                taken.outputs.clone().unwrap_or_default(),
            );
        }
        self.artifacts_looked_up(instance, taken.outputs.as_ref(), Some(&taken.reuse));
    }

    /// Returns whether a search may still get the scores of earlier trials. Without them, it would continue trials that have
    /// already lost.
    pub(super) fn awaits_earlier_trials(
        &self,
        around: &Instance,
        body: NodeId,
        progress: &LoopProgress,
    ) -> bool {
        let is_open = |index: u32| {
            let trial = iteration(around, body, index as usize);
            index >= progress.next || self.is_looking(&trial)
        };
        header(&self.records).is_some_and(|it| it.from.is_some())
            && (0..progress.total.unwrap_or(0)).rev().any(is_open)
    }
}
