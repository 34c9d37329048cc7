//! Gives a step the result or the checkpoint of an [earlier run](crate::run::takeover).

use std::collections::BTreeMap;

use super::Transition;
use super::search::iteration;
use crate::ids::{Instance, NodeId};
use crate::run::event::RunEvent;
use crate::run::input::Taken;
use crate::run::record::{LoopProgress, StepPhase, StepState};
use crate::run::state::header;
use crate::run::training::SavedFolder;

impl Transition<'_> {
    fn is_looking(&self, instance: &Instance) -> bool {
        self.state()
            .step(instance)
            .is_some_and(|it| it.phase == StepPhase::LookUp)
    }

    pub(super) fn taken_over(&mut self, instance: &Instance, taken: &Taken) {
        if !self.is_looking(instance) || !self.state().is_needed(instance) {
            return;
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
        if taken.outputs.is_none() && self.training(instance).is_paused {
            self.emit(RunEvent::ResultSearched {
                instance: instance.clone(),
                reuse: taken.reuse.clone(),
            });
            return self.end_step(instance, StepState::Skipped, None, BTreeMap::new());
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
