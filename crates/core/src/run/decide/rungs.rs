//! Compares a trial of a [search](crate::search) with the others, at equal steps of its metric.

use super::Transition;
use super::search::iteration;
use crate::ids::Instance;
use crate::run::event::RunEvent;
use crate::run::record::GroupProgress;
use crate::search::{Course, Logged, Score, Search};

impl Transition<'_> {
    /// Takes the new values of a trial, and pauses it if it is behind. `saves`: they come with a checkpoint.
    pub(super) fn follow_trial(
        &mut self,
        instance: &Instance,
        search: &Search,
        logged: &[Logged],
        saves: bool,
    ) {
        let training = self.training(instance);
        let mut course = training.course.clone().unwrap_or_else(|| Course {
            epochs: training.checkpoints,
            logs_late: saves && logged.is_empty() && training.score.is_none(),
            ..Course::default()
        });
        // It has repeated an epoch after its pause, so it does log before it saves.
        course.logs_late &= !(saves && logged.last().is_some_and(|it| Some(it.0) == course.step));
        let mut continues = true;
        for epoch in logged.chunks(if search.without_checkpoints {
            1
        } else {
            usize::MAX
        }) {
            continues = continues && self.pass_epoch(instance, search, &mut course, epoch);
        }
        let may_stop = saves || search.without_checkpoints || course.logs_late;
        if !continues && may_stop {
            self.emit(RunEvent::TrialPaused {
                instance: instance.clone(),
            });
        }
        if training.course.as_ref() != Some(&course) {
            self.emit(RunEvent::TrialAdvanced {
                instance: instance.clone(),
                course,
            });
        }
    }

    /// Returns whether the trial continues after the values of one epoch.
    fn pass_epoch(
        &mut self,
        instance: &Instance,
        search: &Search,
        course: &mut Course,
        logged: &[Logged],
    ) -> bool {
        let Some(&(step, score)) = logged.last() else {
            return true;
        };
        course.epochs += u32::from(Some(step) > course.step);
        course.step = course.step.max(Some(step));
        let (before, mut continues) = (self.training(instance).score, true);
        loop {
            let rung = self.training(instance).rungs.len();
            let is_beyond = course.rungs.values().all(|it| *it < step);
            let own = (is_beyond && search.rungs_within(course.epochs) > rung).then_some(step);
            let Some(at) = self
                .step_of_rung(instance, rung)
                .or(own)
                .filter(|it| *it <= step)
            else {
                break;
            };
            let there = logged
                .iter()
                .rfind(|it| it.0 <= at)
                .map(|it| it.1)
                .or(before);
            // Without a value so early, it counts as the worst there, but passes.
            self.set_score(instance, there.or(Some(Score(f64::NAN))));
            course.rungs.insert(rung, at);
            // If it has passed several rungs, the highest decides.
            continues = self.reach_rung(instance, search) || there.is_none();
        }
        self.set_score(instance, Some(score));
        continues && !score.has_diverged()
    }

    /// Returns the step at which other trials were compared.
    fn step_of_rung(&self, instance: &Instance, rung: usize) -> Option<i64> {
        let (state, around) = (self.state(), self.plan.parent(instance)?);
        let GroupProgress::ForEach(progress) = state.group(&around)?.kind else {
            return None;
        };
        (0..progress.total? as usize).find_map(|index| {
            let record = state.step(&iteration(&around, instance.node, index))?;
            record
                .training
                .as_ref()?
                .course
                .as_ref()?
                .rungs
                .get(&rung)
                .copied()
        })
    }

    /// Decides after the checkpoint with this number, for a trial that reports no steps.
    pub(super) fn rate_trial(&mut self, instance: &Instance, search: &Search, number: u32) {
        let training = self.training(instance);
        let is_rung = search.rungs_within(number) > training.rungs.len();
        let continues = match training.score {
            Some(score) => (!is_rung || self.reach_rung(instance, search)) && !score.has_diverged(),
            // It pauses, and then fails.
            None => !is_rung,
        };
        if !continues {
            self.emit(RunEvent::TrialPaused {
                instance: instance.clone(),
            });
        }
    }

    pub(super) fn set_score(&mut self, instance: &Instance, score: Option<Score>) {
        if let Some(score) = score.filter(|it| self.training(instance).score != Some(*it)) {
            self.emit(RunEvent::TrialScored {
                instance: instance.clone(),
                score,
            });
        }
    }

    /// Returns whether the trial continues at its next rung.
    fn reach_rung(&mut self, instance: &Instance, search: &Search) -> bool {
        self.emit(RunEvent::RungReached {
            instance: instance.clone(),
        });
        let place = self.plan.parent(instance).zip(instance.path.0.last());
        place.is_none_or(|(around, index)| {
            search.continues(&self.all_trials(&around, instance.node), *index as usize)
        })
    }
}
