//! Commits the checkpoints of a step.

use super::Transition;
use crate::ids::{Attempt, Instance};
use crate::run::event::RunEvent;
use crate::run::record::StepState;
use crate::run::training::{SavedFolder, Training};
use crate::search::{Logged, Score};

impl Transition<'_> {
    pub(super) fn training(&self, instance: &Instance) -> Training {
        let training = self.step_record(instance).and_then(|it| it.training);
        training.map(|it| *it).unwrap_or_default()
    }

    /// Ignores stale attempts and repeated requests. The sender reads from the record whether its checkpoint counts.
    pub(super) fn saved(
        &mut self,
        instance: &Instance,
        attempt: Attempt,
        rank: u32,
        folder: Option<&(u32, SavedFolder)>,
        score: Option<Score>,
        logged: Option<&[Logged]>,
    ) {
        let record = self.step_record(instance);
        let is_current = record.is_some_and(|it| it.is_in_attempt(attempt));
        let Some(step) = self.plan.step(instance.node).filter(|_| is_current) else {
            return;
        };
        let (known, tasks) = (self.training(instance), step.gang.tasks);
        let is_next = |number: u32| {
            number > known.checkpoints
                && !known.is_out_of_step(step, number)
                && !known.next.contains_key(&rank)
        };
        if known.is_paused || rank >= tasks || folder.is_some_and(|(number, _)| !is_next(*number)) {
            return;
        }
        let is_last = known.next.len() + 1 >= tasks as usize;
        let search = step.search.as_ref();
        match search.zip(logged.filter(|_| rank == 0)) {
            // Only rank 0 logs, so its folder completes the checkpoint. Its executor repeats the request.
            Some(_) if folder.is_some() && !is_last => return,
            Some((search, logged)) => self.follow_trial(instance, search, logged, folder.is_some()),
            None if search.is_some() && rank == 0 => self.set_score(instance, score),
            None => {}
        }
        let Training {
            is_paused, course, ..
        } = self.training(instance);
        let is_ahead = is_paused && course.is_some_and(|it| it.logs_late);
        let Some((number, folder)) = folder.cloned().filter(|_| !is_ahead) else {
            return;
        };
        self.emit(RunEvent::CheckpointSaved {
            instance: instance.clone(),
            attempt,
            number,
            rank,
            tasks,
            folder,
            at: self.now,
        });
        if let Some(search) = search.filter(|_| is_last && logged.is_none()) {
            self.rate_trial(instance, search, number);
        }
    }

    pub(super) fn resumes(&self, instance: &Instance) -> bool {
        (self.plan.step(instance.node)).is_some_and(|it| it.options.resumes)
    }

    pub(super) fn give_files(&mut self, instance: &Instance, folder: Option<SavedFolder>) {
        let instance = instance.clone();
        self.emit(RunEvent::FilesGiven { instance, folder });
    }

    /// Discards the checkpoint and the given files of a step that a retry starts from its beginning.
    pub(super) fn reset_training(&mut self, instance: &Instance) {
        let record = self.step_record(instance);
        let Some(record) = record.filter(|it| it.training.is_some() || it.given.is_some()) else {
            return;
        };
        let starts_anew = self
            .state()
            .step(instance)
            .is_none_or(|it| matches!(it.state, StepState::Succeeded | StepState::Memoized));
        if starts_anew && record.given.is_some() {
            self.give_files(instance, None);
        }
        if starts_anew && record.training.is_some() {
            let instance = instance.clone();
            self.emit(RunEvent::TrainingReset { instance });
        }
    }
}
