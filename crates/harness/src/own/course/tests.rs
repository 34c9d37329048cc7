use rand::{SeedableRng, rngs::StdRng};

use super::*;
use crate::history::verdicts::Reaction;
use crate::own::aim::{Habits, targets};

const EPOCHS: u32 = 5;

fn place() -> Place {
    let (step, iteration) = ("fit".to_owned(), String::new());
    Place { step, iteration }
}

/// A training with epochs of a second.
#[derive(Clone, Copy)]
struct Training {
    /// Returns the epoch of its first save, after it has found this epoch.
    first: fn(u32) -> u32,
    resumes: bool,
}

const CORRECT: Training = Training {
    first: |done| done + 1,
    resumes: false,
};

impl Training {
    /// Plays attempts until one succeeds. Also returns the epoch that each has found.
    fn play(self, mut course: Course) -> (Course, Vec<u32>) {
        let (mut now, mut committed, mut done, mut found) = (0, 0, 0, Vec::new());
        'attempts: for number in 1.. {
            let start = Moment::Start {
                task: format!("w-1.fit.{number}").parse().unwrap(),
                folder: String::new(),
                work_folder: String::new(),
                checkpoint_folder: String::new(),
                checkpoint: committed,
                is_preemptible: false,
                resumes: self.resumes,
            };
            course.start(number, place(), &start, now);
            found.push(done);
            if done > 0 {
                course.read(number, "last.pt".as_ref());
            }
            for epoch in (self.first)(done)..=EPOCHS {
                now += 1_000;
                let shot = match self.resumes {
                    true => course.write(number, "last.pt".as_ref(), now),
                    false => course.pass(number, Some(&Moment::Saving), now),
                };
                if shot.is_some() {
                    continue 'attempts;
                }
                (done, committed) = (epoch, committed + u32::from(!self.resumes));
                if !self.resumes && course.pass(number, Some(&Moment::Saved), now).is_some() {
                    continue 'attempts;
                }
            }
            if course.pass(number, Some(&Moment::End), now).is_none() {
                break;
            }
        }
        (course, found)
    }

    fn aimed(self, aim: Aim, habits: &Habits) -> (Course, Vec<u32>) {
        let targets = targets(aim, habits, 50, &mut StdRng::seed_from_u64(1));
        self.play(Course::aimed(aim, targets))
    }

    fn habits(self) -> Habits {
        let mut habits = self.play(Course::default()).0.habits();
        self.aimed(Aim::End, &habits).0.learn_saves(&mut habits);
        habits
    }
}

#[test]
fn training_is_resumed_from_each_checkpoint() {
    for resumes in [false, true] {
        let training = Training { resumes, ..CORRECT };
        let (course, mut found) = training.aimed(Aim::Saves, &training.habits());
        found.dedup();
        assert_eq!(found, [0, 1, 2, 3, 4, 5]);
        assert!(course.kills(&place()) == 5 && course.repetitions().is_empty());
    }
}

#[test]
fn kill_during_a_save_loses_one_epoch() {
    let hits = CORRECT.aimed(Aim::Saves, &CORRECT.habits()).0.hits(&[]);
    assert_eq!(
        Vec::from_iter(hits.iter().map(|(_, it)| (it.reaction, it.lost_ms))),
        [(Reaction::Resumed, 0), (Reaction::Resumed, 1_000)]
    );
}

#[test]
fn training_that_saves_at_its_start_reaches_each_checkpoint() {
    for resumes in [false, true] {
        let first = |done: u32| done.max(1);
        let training = Training { first, resumes };
        let mut habits = training.habits();
        habits.values_mut().for_each(|it| it.saves_at_start = true);
        let (_, mut found) = training.aimed(Aim::Saves, &habits);
        found.dedup();
        assert_eq!(found, [0, 1, 2, 3, 4, 5]);
    }
}

#[test]
fn older_checkpoint_shows_in_the_repeated_saves() {
    let repeated = |first| {
        let training = Training { first, ..CORRECT };
        let (course, _) = training.aimed(Aim::End, &training.habits());
        let found = course.repetitions().pop_first();
        found.map(|(_, it)| (it.repeated, it.is_everything()))
    };
    assert_eq!(repeated(CORRECT.first), None);
    assert_eq!(repeated(|done| done.min(2) + 1), Some((3, false)));
    assert_eq!(repeated(|_| 1), Some((5, true)));
}
