//! Reads in the attempts of a run what its steps do, and how they have reacted to their faults.

use std::collections::BTreeMap;

use super::{Attempt, Course};
use crate::history::verdicts::{Coverage, Hit, Likeness, Reaction};
use crate::own::aim::{Fault, Habit, Habits, Place};

/// The saves that a step has made again in a run with faults.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::own) struct Repetition {
    pub(in crate::own) repeated: u32,
    /// Its saves without a fault.
    pub(in crate::own) usual: u32,
}

impl Repetition {
    pub(in crate::own) fn is_everything(self) -> bool {
        self.repeated >= self.usual.max(2)
    }
}

impl Course {
    /// Returns what each of the user's steps has done.
    pub(in crate::own) fn habits(&self) -> Habits {
        let own = self.attempts.values();
        let habit = |attempt: &Attempt| Habit {
            saves: attempt.checkpoint + attempt.saves,
            took_ms: attempt.ended.unwrap_or(attempt.began) - attempt.began,
            is_preemptible: attempt.is_preemptible,
            has_state: attempt.has_state,
            resumes: attempt.files.is_some(),
            ..Habit::default()
        };
        own.filter(|it| !it.place.installs_packages())
            .map(|it| (it.place.clone(), habit(it)))
            .collect()
    }

    /// Finds the saves of the scripts that resume by themselves. This run must have restarted them after their work.
    pub(in crate::own) fn learn_saves(&mut self, habits: &mut Habits) {
        for place in Vec::from_iter(self.targets.keys().cloned()) {
            let numbers = Vec::from_iter(self.attempts_at(&place).map(|it| it.0));
            let files = |index: usize| self.attempts[numbers.get(index)?].files.as_ref();
            let Some((first, restarted)) = files(0).zip(files(1)) else {
                continue;
            };
            let state_files = first.state(restarted);
            let saves = first.saves(&state_files).len() as u32;
            // Other runs may choose other iterations.
            let all = habits
                .iter_mut()
                .chain(self.targets.iter_mut().map(|(at, it)| (at, &mut it.habit)));
            for (at, habit) in all.filter(|(at, it)| at.step == place.step && it.resumes) {
                if *at == place || habit.saves == 0 {
                    (habit.saves, habit.state_files) = (saves, state_files.clone());
                }
            }
            let mut saved = 0;
            for number in numbers {
                self.count_saves(number);
                if let Some(attempt) = self.attempts.get_mut(&number) {
                    attempt.checkpoint = saved;
                    saved += attempt.saves;
                }
            }
        }
    }

    /// Returns the attempts of a step that gets faults, with their numbers.
    fn attempts_at<'a>(&'a self, place: &'a Place) -> impl Iterator<Item = (usize, &'a Attempt)> {
        let all = self.attempts.iter().map(|(number, it)| (*number, it));
        all.filter(move |(_, it)| it.place == *place && self.target(it).is_some())
    }

    /// Returns the steps that have got a fault, and have succeeded with more saves than without one.
    pub(in crate::own) fn repetitions(&self) -> BTreeMap<Place, Repetition> {
        let repetition = |place: &Place| {
            let (_, last) = self.attempts_at(place).last()?;
            let usual = self.target(last)?.habit.saves;
            let repeated = (last.checkpoint + last.saves).saturating_sub(usual);
            let is_known = last.has_succeeded && self.faults(last).next().is_some();
            (is_known && repeated > 0).then(|| (place.clone(), Repetition { repeated, usual }))
        };
        self.targets.keys().filter_map(repetition).collect()
    }

    /// Returns the number of checkpoints after which a step was killed.
    pub(in crate::own) fn kills(&self, place: &Place) -> u32 {
        let is_kill = |it: &Attempt| matches!(it.fault, Some((Fault::AfterCheckpoint(_), _)));
        self.attempts_at(place).filter(|it| is_kill(it.1)).count() as u32
    }

    /// Returns whether a step has repeated a save for each kill. If it saves again what it has loaded, the kills let it get no further.
    pub(in crate::own) fn is_stuck(&self, place: &Place) -> bool {
        let repeated = self.repetitions().get(place).map_or(0, |it| it.repeated);
        let is_expected = self
            .targets
            .get(place)
            .is_some_and(|it| it.habit.saves_at_start);
        repeated >= self.kills(place).max(2) && !is_expected
    }

    /// Returns the scripts that [got no further](Self::is_stuck), and read none of their saves after a kill.
    pub(in crate::own) fn without_state(&self) -> impl Iterator<Item = &Place> {
        let all = self.targets.iter().filter(|(place, target)| {
            let state = &target.habit.state_files;
            let later = self.attempts_at(place).skip(1);
            let mut files = later.filter_map(|it| it.1.files.as_ref()).peekable();
            self.is_stuck(place)
                && files.peek().is_some()
                && files.all(|files| !state.iter().any(|it| files.has_loaded(it)))
        });
        all.map(|it| it.0)
    }

    /// Returns a line for each step with checkpoints that was aimed at.
    pub(in crate::own) fn coverage(&self) -> Vec<Coverage> {
        let (repetitions, hits) = (self.repetitions(), self.hits(&[]));
        let saving = self.targets.iter().filter(|(_, it)| it.habit.saves > 0);
        let coverage = saving.map(|(place, target)| {
            let repeated_saves = repetitions.get(place).map_or(0, |it| it.repeated);
            let lost = hits
                .iter()
                .filter(|it| it.0 == *place)
                .map(|it| it.1.lost_ms);
            let Habit { saves, took_ms, .. } = target.habit;
            let work = repeated_saves.saturating_sub(match target.habit.saves_at_start {
                true => self.kills(place),
                false => 0,
            });
            Coverage {
                step: place.to_string(),
                checkpoints: saves,
                killed_after: if self.is_stuck(place) {
                    1
                } else {
                    self.kills(place)
                },
                repeated_saves,
                repeated_ms: lost.sum::<u64>() + took_ms * u64::from(work) / u64::from(saves),
            }
        });
        coverage.collect()
    }

    /// Notes that a trial has not failed. If its search has stopped it, it has reported no end.
    pub(in crate::own) fn end_trial(&mut self, place: &Place) {
        let mut all = self.attempts.values_mut();
        if let Some(last) = all.rfind(|it| it.place == *place) {
            last.is_last_of_trial = true;
        }
    }

    /// Returns the faults with the reactions of their steps. The steps in `starting_over` ignore their checkpoints.
    /// The kills after the checkpoints of a step are one hit.
    pub(in crate::own) fn hits(&self, starting_over: &[Place]) -> Vec<(Place, Hit)> {
        let (mut hits, mut series) = (Vec::<(Place, Hit)>::new(), BTreeMap::new());
        for attempt in self.attempts.values() {
            let (place, Some(mut hit)) = (&attempt.place, self.hit(attempt, starting_over)) else {
                continue;
            };
            if let Some((Fault::AfterCheckpoint(_), _)) = attempt.fault {
                let index = *series.entry(place).or_insert(hits.len());
                if let Some((_, first)) = hits.get_mut(index) {
                    first.lost_ms += hit.lost_ms;
                    continue;
                }
                let all = self.target(attempt).map_or(0, |it| it.habit.saves);
                if let kills @ 2.. = self.kills(place) {
                    hit.fault = match self.is_stuck(place) {
                        true => format!("SIGKILL after its first save, {kills} times"),
                        false => format!("SIGKILL after {kills} of {all} checkpoints"),
                    };
                }
            }
            hits.push((place.clone(), hit));
        }
        hits
    }

    fn hit(&self, attempt: &Attempt, starting_over: &[Place]) -> Option<Hit> {
        let (fault, at) = attempt.fault?;
        let mut later = self
            .of_step(attempt)
            .filter(|it| it.task.attempt > attempt.task.attempt);
        let goes_on = self
            .of_step(attempt)
            .last()
            .is_some_and(|it| it.has_succeeded || it.is_last_of_trial);
        // A step works on after its notice.
        let end = attempt
            .ended
            .filter(|_| fault == Fault::Notice)
            .unwrap_or(at);
        let (reaction, since) = match later.next() {
            None if goes_on => (Reaction::Finished, end),
            Some(next)
                if goes_on && next.checkpoint > 0 && !starting_over.contains(&next.place) =>
            {
                (Reaction::Resumed, attempt.safe_at)
            }
            Some(_) if goes_on => (Reaction::Restarted, attempt.began),
            _ => (Reaction::Failed, attempt.began),
        };
        Some(Hit {
            step: attempt.place.to_string(),
            fault: fault.to_string(),
            reaction,
            lost_ms: end.saturating_sub(since),
            result: Likeness::Nothing,
        })
    }
}
