//! Follows the attempts of one run, and decides which of them gets a fault at which moment. Everything here is pure.
//!
//! * `reactions`: what the steps have done, once the run is over.

mod reactions;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::path::Path;

use meson_core::ids::{RunId, TaskId};
use meson_protocol::moments::Moment;

pub(super) use self::reactions::Repetition;
use super::aim::{Aim, Fault, Place, Target};
use super::saves::FileUse;
use crate::history::Millis;

/// A dynamic function also ends when it makes room, and a trial when it is paused.
const MOST_ENDS: usize = 3;

#[derive(Clone, Debug)]
struct Attempt {
    place: Place,
    task: TaskId,
    is_preemptible: bool,
    began: Millis,
    /// The number of checkpoints before it.
    checkpoint: u32,
    saves: u32,
    /// Its beginning, or its newest checkpoint.
    safe_at: Millis,
    /// When it has reported its success, or its connection was closed.
    ended: Option<Millis>,
    has_succeeded: bool,
    /// Whether it is the last one of a trial that has not failed.
    is_last_of_trial: bool,
    has_state: bool,
    /// `None`: it does not resume by itself, or it commits checkpoints.
    files: Option<FileUse>,
    /// A fault that does not wait for a moment.
    timer: Option<(Fault, Millis)>,
    fault: Option<(Fault, Millis)>,
}

/// A fault to inject.
pub(super) struct Shot {
    pub(super) attempt: usize,
    pub(super) fault: Fault,
    pub(super) text: String,
}

/// The attempts of one run and of the workflows that it calls.
#[derive(Clone, Debug, Default)]
pub(super) struct Course {
    aim: Option<Aim>,
    targets: BTreeMap<Place, Target>,
    /// Several runs of a called workflow have the same steps. Only the first one gets faults.
    first_runs: BTreeMap<Place, RunId>,
    /// By the number of their connection.
    attempts: BTreeMap<usize, Attempt>,
}

impl Course {
    pub(super) fn aimed(aim: Aim, targets: BTreeMap<Place, Target>) -> Self {
        Self {
            aim: Some(aim),
            targets,
            ..Self::default()
        }
    }

    pub(super) fn aim(&self) -> Option<Aim> {
        self.aim
    }

    /// Begins an attempt with its first moment.
    pub(super) fn start(&mut self, number: usize, place: Place, moment: &Moment, now: Millis) {
        let Moment::Start {
            task,
            checkpoint,
            is_preemptible,
            resumes,
            ..
        } = moment
        else {
            return;
        };
        self.first_runs
            .entry(place.clone())
            .or_insert_with(|| task.run.clone());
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
            is_last_of_trial: false,
            has_state: false,
            files: (*resumes && *checkpoint == 0).then(FileUse::default),
            timer: None,
            fault: None,
        };
        let before = self.of_step(&attempt).last();
        let saved = before.map(|it| it.checkpoint + it.saves);
        if attempt.files.is_some() {
            attempt.checkpoint = saved.unwrap_or(0);
        }
        if let Some(Target { habit, .. }) = self.target(&attempt)
            && habit.saves == 0
            && saved.is_none()
        {
            let fault = match self.aim {
                Some(Aim::Saves) => Some(Fault::Halfway),
                Some(Aim::Notice) => Some(Fault::Notice),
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
            Some(Moment::Saving) => attempt.files = None,
            Some(Moment::Saved) => (attempt.saves, attempt.safe_at) = (attempt.saves + 1, now),
            Some(Moment::End) | None => {
                attempt.has_succeeded |= moment.is_some() && fault.is_none();
                attempt.timer = None;
                attempt.ended.get_or_insert(now);
            }
            Some(Moment::Start { .. }) => {}
        }
        if moment == Some(&Moment::End) {
            self.count_saves(number);
        }
        self.shoot(number, fault?, now)
    }

    /// Counts all saves of a script that has done its work. No further write shows the end of the last one.
    fn count_saves(&mut self, number: usize) -> Option<()> {
        let attempt = self.attempts.get(&number)?;
        let state = &self.target(attempt)?.habit.state_files;
        let saves = attempt.files.as_ref()?.saves(state);
        let attempt = self.attempts.get_mut(&number)?;
        attempt.saves = u32::try_from(saves.len()).ok()?;
        attempt.safe_at = *saves.last()?;
        Some(())
    }

    /// Takes a file that a script reads in its working directory.
    pub(super) fn read(&mut self, number: usize, name: &Path) {
        let attempt = self.attempts.get_mut(&number);
        if let Some(files) = attempt.and_then(|it| it.files.as_mut()) {
            files.read(name);
        }
    }

    /// Takes a file that a script is about to write there.
    pub(super) fn write(&mut self, number: usize, name: &Path, now: Millis) -> Option<Shot> {
        let attempt = self.attempts.get(&number).filter(|it| it.fault.is_none())?;
        let state = self.target(attempt).map(|it| it.habit.state_files.clone());
        let files = self.attempts.get_mut(&number)?.files.as_mut()?;
        let write = files.write(name, &state.unwrap_or_default(), now)?;
        if let Some(at) = write.ends_save {
            let shot = self.pass(number, Some(&Moment::Saved), now);
            self.attempts.get_mut(&number)?.safe_at = at;
            if shot.is_some() {
                return shot;
            }
        }
        // Each attempt gets one file further in its save.
        let attempt = self.attempts.get(&number)?;
        let save = self.next_checkpoint(attempt);
        let is_due = self.aim == Some(Aim::Writes)
            && save >= self.target(attempt)?.save
            && write.position == self.faults(attempt).count();
        self.shoot(number, is_due.then_some(Fault::DuringSave(save))?, now)
    }

    /// Returns the number that the next checkpoint of an attempt has in a run without a fault.
    fn next_checkpoint(&self, attempt: &Attempt) -> u32 {
        let has_repeated =
            |it: &&Attempt| it.checkpoint > 0 && (it.saves > 0 || it.task == attempt.task);
        let repeated = match self.target(attempt) {
            Some(it) if it.habit.saves_at_start => {
                self.of_step(attempt).filter(has_repeated).count()
            }
            _ => 0,
        };
        (attempt.checkpoint + attempt.saves + 1).saturating_sub(repeated as u32)
    }

    fn fault_at(&self, attempt: &Attempt, moment: &Moment) -> Option<Fault> {
        let target = self.target(attempt).filter(|_| attempt.fault.is_none())?;
        let (faults, number) = (self.faults(attempt).count(), self.next_checkpoint(attempt));
        let once = |fault| self.faults(attempt).all(|it| it != fault).then_some(fault);
        match (self.aim?, moment) {
            (Aim::Saves, Moment::Saving) if number == target.save => {
                once(Fault::DuringSave(number))
            }
            (Aim::Saves, Moment::Saved) if target.kills.contains(&number) => {
                once(Fault::AfterCheckpoint(number))
            }
            // The files of a script show the end of a save only with the next one.
            (Aim::Saves, Moment::End)
                if attempt.files.is_some() && target.kills.contains(&number) =>
            {
                once(Fault::AfterCheckpoint(number)).filter(|_| number == target.habit.saves)
            }
            (Aim::Notice, Moment::Saved) if faults == 0 && target.habit.saves > 0 => {
                (number >= target.save).then_some(Fault::Notice)
            }
            (Aim::End, Moment::End) if faults < MOST_ENDS => {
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
            fault,
            text: format!("step {}: {fault}", attempt.place),
        })
    }

    fn target(&self, attempt: &Attempt) -> Option<&Target> {
        let is_first = self.first_runs.get(&attempt.place) == Some(&attempt.task.run);
        self.targets.get(&attempt.place).filter(|_| is_first)
    }

    /// Returns all attempts of the same step and iteration, in their order.
    fn of_step<'a>(&'a self, attempt: &'a Attempt) -> impl Iterator<Item = &'a Attempt> {
        let all = self.attempts.values();
        all.filter(move |it| it.place == attempt.place && it.task.run == attempt.task.run)
    }

    fn faults<'a>(&'a self, attempt: &'a Attempt) -> impl Iterator<Item = Fault> {
        self.of_step(attempt).filter_map(|it| Some(it.fault?.0))
    }
}
