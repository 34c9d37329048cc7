//! Compares a trial of a [search](crate::search) with the others, at equal steps of its metric.

use std::collections::BTreeMap;

use super::Transition;
use super::search::iteration;
use crate::ids::Instance;
use crate::run::event::RunEvent;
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
        let (steps, mut score, mut continues) =
            (self.steps_of_rungs(instance), training.score, true);
        let size = if search.without_checkpoints {
            1
        } else {
            usize::MAX
        };
        let mut epochs = logged.chunks(size);
        while continues && let Some(epoch) = epochs.next() {
            continues = self.pass_epoch(instance, search, &steps, &mut course, score, epoch);
            score = epoch.last().map(|it| it.1);
        }
        self.set_score(instance, score);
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

    /// Returns whether the trial continues after the values of one epoch. `before` is its score until then.
    fn pass_epoch(
        &mut self,
        instance: &Instance,
        search: &Search,
        steps: &BTreeMap<usize, i64>,
        course: &mut Course,
        before: Option<Score>,
        logged: &[Logged],
    ) -> bool {
        let Some(&(step, score)) = logged.last() else {
            return true;
        };
        course.epochs += u32::from(Some(step) > course.step);
        course.step = course.step.max(Some(step));
        let mut continues = true;
        loop {
            let rung = self.training(instance).rungs.len();
            let is_beyond = course.rungs.values().all(|it| *it < step);
            let own = (is_beyond && search.rungs_within(course.epochs) > rung).then_some(step);
            let Some(at) = steps.get(&rung).copied().or(own).filter(|it| *it <= step) else {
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

        continues && !score.has_diverged()
    }

    /// Returns the steps at which trials were compared, by rung.
    fn steps_of_rungs(&self, instance: &Instance) -> BTreeMap<usize, i64> {
        let (state, mut steps) = (self.state(), BTreeMap::new());
        if let Some(around) = self.plan.parent(instance) {
            for index in 0..state.iterations(&around) as usize {
                let record = state.step(&iteration(&around, instance.node, index));
                let course = record
                    .as_ref()
                    .and_then(|it| it.training.as_ref()?.course.as_ref());
                steps.extend(course.into_iter().flat_map(|it| &it.rungs));
            }
        }
        steps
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
