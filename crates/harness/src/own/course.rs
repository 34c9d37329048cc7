//! Decides which attempts of a run get a fault at which moment, and how their steps have reacted. Everything here is pure.

use std::collections::BTreeMap;
use std::fmt;

use meson_core::ids::{RunId, TaskId};
use meson_protocol::moments::{Moment, Order};
use rand::{RngExt, rngs::StdRng};

use super::subject::installs_packages;
use crate::history::Millis;
use crate::history::verdicts::{Hit, Likeness, Reaction};

/// A dynamic function also ends when it makes room, and a trial when it is paused.
const MOST_ENDS: usize = 3;

/// A step in one iteration. It is the same in each run.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Place {
    pub(super) step: String,
    /// Empty outside of loops.
    pub(super) iteration: String,
}

impl Place {
    /// Returns whether Meson has added this step to install packages.
    pub(super) fn installs_packages(&self) -> bool {
        self.step.rsplit('/').next().is_some_and(installs_packages)
    }
}

impl fmt::Display for Place {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.iteration.as_str() {
            "" => f.write_str(&self.step),
            iteration => write!(f, "{}[{iteration}]", self.step),
        }
    }
}

/// The faults of one run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Aim {
    /// SIGKILL after the first checkpoint, and during a later save. Without checkpoints: halfway.
    Saves,
    Notice,
    /// SIGKILL just before the step reports its end.
    End,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Fault {
    AfterCheckpoint(u32),
    DuringSave(u32),
    Halfway,
    BeforeEnd,
    Notice,
}

impl Fault {
    fn order(self) -> Order {
        match self {
            Self::Notice => Order::Notice,
            _ => Order::Lose,
        }
    }
}

impl fmt::Display for Fault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::AfterCheckpoint(number) => write!(f, "SIGKILL after checkpoint {number}"),
            Self::DuringSave(number) => write!(f, "SIGKILL during save {number}"),
            Self::Halfway => f.write_str("SIGKILL halfway"),
            Self::BeforeEnd => f.write_str("SIGKILL before it reports its end"),
            Self::Notice => f.write_str("a notice to stop"),
        }
    }
}

/// What a step has done in a rehearsal.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Habit {
    pub(super) saves: u32,
    pub(super) took_ms: u64,
    is_preemptible: bool,
    /// Whether its checkpoint folder had files at its end.
    pub(super) has_state: bool,
}

impl Habit {
    /// Returns whether Meson gives this step a notice before it stops it.
    pub(super) fn gets_notice(&self) -> bool {
        self.saves > 0 || self.is_preemptible
    }
}

/// A step that gets faults.
#[derive(Clone, Debug)]
struct Target {
    habit: Habit,
    /// The number of the save that gets a fault or a notice.
    save: u32,
    /// Several runs of a called workflow have the same steps. Only the first one gets faults.
    run: Option<RunId>,
}

#[derive(Clone, Debug)]
struct Attempt {
    place: Place,
    task: TaskId,
    is_preemptible: bool,
    began: Millis,
    /// The number of the checkpoint that it has got.
    checkpoint: u32,
    saves: u32,
    /// Its beginning, or its newest checkpoint.
    safe_at: Millis,
    /// When it has reported its success, or its connection was closed.
    ended: Option<Millis>,
    has_succeeded: bool,
    has_state: bool,
    /// A fault that does not wait for a moment.
    timer: Option<(Fault, Millis)>,
    fault: Option<(Fault, Millis)>,
}

/// A fault to inject.
pub(super) struct Shot {
    pub(super) attempt: usize,
    pub(super) order: Order,
    pub(super) text: String,
}

/// The attempts of one run and of the workflows that it calls.
#[derive(Clone, Debug, Default)]
pub(super) struct Course {
    aim: Option<Aim>,
    targets: BTreeMap<Place, Target>,
    /// By the number of their connection.
    attempts: BTreeMap<usize, Attempt>,
}

impl Course {
    /// Aims at each step of a rehearsal. Of a loop, it takes the first, the last and one random iteration.
    pub(super) fn aimed(aim: Aim, habits: &BTreeMap<Place, Habit>, random: &mut StdRng) -> Self {
        let mut places = Vec::from_iter(habits);
        places.sort_by_key(|(it, _)| (&it.step, it.iteration.len()));
        let mut targets = BTreeMap::new();
        for all in places.chunk_by(|a, b| a.0.step == b.0.step) {
            for index in [0, random.random_range(0..all.len()), all.len() - 1] {
                let (place, habit) = (all[index].0.clone(), *all[index].1);
                let save = match aim {
                    Aim::Notice => random.random_range(1..habit.saves.max(2)),
                    _ => random.random_range(2..=habit.saves.max(2)),
                };
                let run = None;
                targets.insert(place, Target { habit, save, run });
            }
        }
        Self {
            aim: Some(aim),
            targets,
            attempts: BTreeMap::new(),
        }
    }

    /// Begins an attempt with its first moment.
    pub(super) fn start(&mut self, number: usize, place: Place, moment: &Moment, now: Millis) {
        let Moment::Start {
            task,
            checkpoint,
            is_preemptible,
            ..
        } = moment
        else {
            return;
        };
        if let Some(target) = self.targets.get_mut(&place) {
            target.run.get_or_insert_with(|| task.run.clone());
        }
        let mut attempt = Attempt {
            place,
            task: task.clone(),
            is_preemptible: *is_preemptible,
            began: now,
            checkpoint: *checkpoint,
            saves: 0,
            safe_at: now,
            ended: None,
            has_succeeded: false,
            has_state: false,
            timer: None,
            fault: None,
        };
        if let Some(Target { habit, .. }) = self.target(&attempt)
            && habit.saves == 0
            && self.of_step(&attempt).next().is_none()
        {
            let fault = match self.aim {
                Some(Aim::Saves) => Some(Fault::Halfway),
                Some(Aim::Notice) if habit.gets_notice() => Some(Fault::Notice),
                _ => None,
            };
            attempt.timer = fault.map(|it| (it, now + habit.took_ms / 2));
        }
        self.attempts.insert(number, attempt);
    }

    /// Notes that the checkpoint folder of an attempt has files.
    pub(super) fn find_state(&mut self, number: usize) {
        if let Some(attempt) = self.attempts.get_mut(&number) {
            attempt.has_state = true;
        }
    }

    /// Takes a later moment of an attempt. `None`: the attempt is over.
    pub(super) fn pass(
        &mut self,
        number: usize,
        moment: Option<&Moment>,
        now: Millis,
    ) -> Option<Shot> {
        let fault = moment.and_then(|it| self.fault_at(self.attempts.get(&number)?, it));
        let attempt = self.attempts.get_mut(&number)?;
        match moment {
            Some(Moment::Saved) => (attempt.saves, attempt.safe_at) = (attempt.saves + 1, now),
            Some(Moment::End) | None => {
                attempt.has_succeeded |= moment.is_some() && fault.is_none();
                attempt.timer = None;
                attempt.ended.get_or_insert(now);
            }
            Some(_) => {}
        }
        self.shoot(number, fault?, now)
    }

    fn fault_at(&self, attempt: &Attempt, moment: &Moment) -> Option<Fault> {
        let target = self.target(attempt).filter(|_| attempt.fault.is_none())?;
        let hits = self
            .of_step(attempt)
            .filter(|it| it.fault.is_some())
            .count();
        let number = attempt.checkpoint + attempt.saves + 1;
        match (self.aim?, moment, hits, target.habit.saves) {
            (Aim::Saves, Moment::Saving, 0, 1) => Some(Fault::DuringSave(number)),
            (Aim::Saves, Moment::Saved, 1, 1) | (Aim::Saves, Moment::Saved, 0, 2..) => {
                Some(Fault::AfterCheckpoint(number))
            }
            (Aim::Saves, Moment::Saving, 1, 2..) if number >= target.save => {
                Some(Fault::DuringSave(number))
            }
            (Aim::Notice, Moment::Saved, 0, 1..) if number >= target.save => Some(Fault::Notice),
            (Aim::End, Moment::End, ..MOST_ENDS, _) => {
                let earlier = self.of_step(attempt).filter(|it| it.task != attempt.task);
                let is_repetition = earlier.last().is_some_and(|it| it.fault.is_some());
                (!is_repetition).then_some(Fault::BeforeEnd)
            }
            _ => None,
        }
    }

    /// Returns the time of the next fault that does not wait for a moment.
    pub(super) fn next_timer(&self) -> Option<Millis> {
        self.attempts
            .values()
            .filter_map(|it| Some(it.timer?.1))
            .min()
    }

    /// Returns one such fault, if it is due.
    pub(super) fn fire(&mut self, now: Millis) -> Option<Shot> {
        let due = |(number, it): (&usize, &mut Attempt)| {
            Some((*number, it.timer.take_if(|it| it.1 <= now)?.0))
        };
        let (number, fault) = self.attempts.iter_mut().find_map(due)?;
        self.shoot(number, fault, now)
    }

    fn shoot(&mut self, number: usize, fault: Fault, now: Millis) -> Option<Shot> {
        let attempt = self.attempts.get_mut(&number)?;
        attempt.fault = Some((fault, now));
        Some(Shot {
            attempt: number,
            order: fault.order(),
            text: format!("step {}: {fault}", attempt.place),
        })
    }

    fn target(&self, attempt: &Attempt) -> Option<&Target> {
        let target = self.targets.get(&attempt.place)?;
        (target.run.as_ref() == Some(&attempt.task.run)).then_some(target)
    }

    /// Returns all attempts of the same step and iteration, in their order.
    fn of_step<'a>(&'a self, attempt: &'a Attempt) -> impl Iterator<Item = &'a Attempt> {
        let all = self.attempts.values();
        all.filter(move |it| it.place == attempt.place && it.task.run == attempt.task.run)
    }

    /// Returns what each of the user's steps has done.
    pub(super) fn habits(&self) -> BTreeMap<Place, Habit> {
        let mut habits = BTreeMap::new();
        for attempt in self
            .attempts
            .values()
            .filter(|it| !it.place.installs_packages())
        {
            let habit = Habit {
                saves: attempt.checkpoint + attempt.saves,
                took_ms: attempt.ended.unwrap_or(attempt.began) - attempt.began,
                is_preemptible: attempt.is_preemptible,
                has_state: attempt.has_state,
            };
            habits.insert(attempt.place.clone(), habit);
        }
        habits
    }

    /// Returns the steps that had all their checkpoints, and then saved most of them again. So they did not load the last one.
    pub(super) fn starting_over(&self) -> Vec<Place> {
        let last = self.attempts.values().filter(|it| it.has_succeeded);
        let starts_over = |attempt: &&Attempt| {
            let saves = self.target(attempt).map_or(0, |it| it.habit.saves);
            let is_after_end = |it: &Attempt| matches!(it.fault, Some((Fault::BeforeEnd, _)));
            attempt.saves >= (saves - saves / 4).max(2)
                && attempt.checkpoint >= saves.max(2)
                && self.of_step(attempt).any(is_after_end)
        };
        last.filter(starts_over)
            .map(|it| it.place.clone())
            .collect()
    }

    /// Returns the faults with the reactions of their steps. The steps in `starting_over` ignore their checkpoints.
    pub(super) fn hits(&self, starting_over: &[Place]) -> Vec<(Place, Hit)> {
        let hit = |attempt: &Attempt| {
            let (fault, at) = attempt.fault?;
            let mut later = self
                .of_step(attempt)
                .filter(|it| it.task.attempt > attempt.task.attempt);
            let goes_on = self
                .of_step(attempt)
                .last()
                .is_some_and(|it| it.has_succeeded);
            // A step works on after its notice.
            let end = attempt
                .ended
                .filter(|_| fault == Fault::Notice)
                .unwrap_or(at);
            let (reaction, since) = match later.next() {
                None if attempt.has_succeeded => (Reaction::Finished, end),
                Some(next)
                    if goes_on && next.checkpoint > 0 && !starting_over.contains(&next.place) =>
                {
                    (Reaction::Resumed, attempt.safe_at)
                }
                Some(_) if goes_on => (Reaction::Restarted, attempt.began),
                _ => (Reaction::Failed, attempt.began),
            };
            let hit = Hit {
                step: attempt.place.to_string(),
                fault: fault.to_string(),
                reaction,
                lost_ms: end.saturating_sub(since),
                result: Likeness::Nothing,
            };
            Some((attempt.place.clone(), hit))
        };
        self.attempts.values().filter_map(hit).collect()
    }
}

#[cfg(test)]
mod tests {
    use rand::SeedableRng;

    use super::*;

    fn place(iteration: &str) -> Place {
        let (step, iteration) = ("fit".to_owned(), iteration.to_owned());
        Place { step, iteration }
    }

    /// Plays a training with five epochs of a second, until an attempt succeeds.
    fn play(mut course: Course, loads: bool) -> Course {
        let (mut now, mut committed) = (0, 0);
        'attempts: for number in 1.. {
            let start = Moment::Start {
                task: format!("w-1.fit.{number}").parse().unwrap(),
                folder: String::new(),
                checkpoint: committed,
                is_preemptible: false,
            };
            course.start(number, place(""), &start, now);
            let epochs = if loads { committed..5 } else { 0..5 };
            for moment in epochs
                .flat_map(|_| [Moment::Saving, Moment::Saved])
                .chain([Moment::End])
            {
                now += 1_000 * u64::from(moment == Moment::Saving);
                committed += u32::from(moment == Moment::Saved);
                if course.pass(number, Some(&moment), now).is_some() {
                    continue 'attempts;
                }
            }
            break;
        }
        course
    }

    fn aimed(aim: Aim, loads: bool) -> Course {
        let habits = play(Course::default(), loads).habits();
        play(
            Course::aimed(aim, &habits, &mut StdRng::seed_from_u64(1)),
            loads,
        )
    }

    fn reactions(course: &Course) -> Vec<(Reaction, u64)> {
        let hits = course.hits(&course.starting_over());
        hits.iter()
            .map(|(_, it)| (it.reaction, it.lost_ms))
            .collect()
    }

    #[test]
    fn kill_during_a_save_loses_one_epoch() {
        let expected = [(Reaction::Resumed, 0), (Reaction::Resumed, 1_000)];
        assert_eq!(reactions(&aimed(Aim::Saves, true)), expected);
    }

    #[test]
    fn step_that_saves_everything_again_has_restarted() {
        assert_eq!(reactions(&aimed(Aim::End, true)), [(Reaction::Resumed, 0)]);
        assert_eq!(
            reactions(&aimed(Aim::End, false)),
            [(Reaction::Restarted, 5_000)]
        );
    }

    #[test]
    fn wide_loop_has_three_samples() {
        let habits = (0..1_000).map(|it| (place(&it.to_string()), Habit::default()));
        let course = Course::aimed(Aim::End, &habits.collect(), &mut StdRng::seed_from_u64(1));
        assert_eq!(course.targets.len(), 3);
        assert!(
            course.targets.contains_key(&place("0")) && course.targets.contains_key(&place("999"))
        );
    }
}
