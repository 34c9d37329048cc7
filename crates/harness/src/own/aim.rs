//! The kinds of faults, and the choice of the steps and saves that get them. Everything here is pure.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use meson_protocol::moments::Order;
use rand::{RngExt, rngs::StdRng};

use super::saves::Pattern;
use super::subject::installs_packages;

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
    /// SIGKILL after each checkpoint, and before the commit of one. Without checkpoints: halfway.
    Saves,
    /// SIGKILL while a script that resumes by itself writes its files.
    Writes,
    Notice,
    /// SIGKILL just before the step reports its end.
    End,
}

impl Aim {
    pub(super) fn name(self) -> &'static str {
        match self {
            Self::End => "SIGKILL before the end",
            Self::Saves => "SIGKILL during the work",
            Self::Writes => "SIGKILL during a save",
            Self::Notice => "a notice to stop",
        }
    }

    pub(super) fn applies_to(self, habit: &Habit) -> bool {
        match self {
            Self::End | Self::Saves => true,
            Self::Writes => !habit.state_files.is_empty(),
            Self::Notice => habit.is_preemptible || habit.commits(),
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Fault {
    AfterCheckpoint(u32),
    DuringSave(u32),
    Halfway,
    BeforeEnd,
    Notice,
}

impl Fault {
    pub(super) fn order(self) -> Order {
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

/// What a step does without a fault, and after a restart.
#[derive(Clone, Debug, Default)]
pub(super) struct Habit {
    pub(super) saves: u32,
    pub(super) took_ms: u64,
    pub(super) is_preemptible: bool,
    /// Whether its checkpoint folder had files at its end.
    pub(super) has_state: bool,
    /// Whether it resumes by itself, and commits no checkpoint.
    pub(super) resumes: bool,
    /// The files in which such a step saves.
    pub(super) state_files: BTreeSet<Pattern>,
    /// Whether it saves a checkpoint again after it has loaded it.
    pub(super) saves_at_start: bool,
}

impl Habit {
    fn commits(&self) -> bool {
        self.saves > 0 && !self.resumes
    }
}

pub(super) type Habits = BTreeMap<Place, Habit>;

/// A step that gets faults.
#[derive(Clone, Debug)]
pub(super) struct Target {
    pub(super) habit: Habit,
    /// The number of the save during which it is killed, or after which it gets a notice.
    pub(super) save: u32,
    /// The checkpoints after which it is killed.
    pub(super) kills: BTreeSet<u32>,
}

/// Aims at each step. Of a loop, it takes the first, the last and one random iteration.
pub(super) fn targets(
    aim: Aim,
    habits: &Habits,
    most_kills: u32,
    random: &mut StdRng,
) -> BTreeMap<Place, Target> {
    let mut places = Vec::from_iter(habits.iter().filter(|(_, it)| aim.applies_to(it)));
    places.sort_by_key(|(it, _)| (&it.step, it.iteration.len()));
    let mut targets = BTreeMap::new();
    for all in places.chunk_by(|a, b| a.0.step == b.0.step) {
        for index in [0, random.random_range(0..all.len()), all.len() - 1] {
            let (place, habit) = (all[index].0.clone(), all[index].1.clone());
            let save = match aim {
                Aim::Notice => random.random_range(1..habit.saves.max(2)),
                _ => random.random_range(2..=habit.saves.max(2)).min(habit.saves),
            };
            let kills = spread(habit.saves, most_kills, random);
            targets.insert(place, Target { habit, save, kills });
        }
    }
    targets
}

/// Returns at most `most` of the numbers from 1 to `count`: the first, and a random one of each further equal part.
fn spread(count: u32, most: u32, random: &mut StdRng) -> BTreeSet<u32> {
    let parts = u64::from(count.min(most));
    let start = |part: u64| (part * u64::from(count) / parts) as u32 + 1;
    let chosen = (0..parts).map(|part| match part {
        0 => 1,
        _ => random.random_range(start(part)..start(part + 1)),
    });
    chosen.collect()
}

#[cfg(test)]
mod tests {
    use rand::SeedableRng;

    use super::*;

    #[test]
    fn wide_loop_has_three_samples() {
        let place = |it: usize| Place {
            step: "fit".to_owned(),
            iteration: it.to_string(),
        };
        let habits = (0..1_000).map(|it| (place(it), Habit::default()));
        let chosen = targets(
            Aim::End,
            &habits.collect(),
            1,
            &mut StdRng::seed_from_u64(1),
        );
        assert_eq!(chosen.len(), 3);
        assert!(chosen.contains_key(&place(0)) && chosen.contains_key(&place(999)));
    }

    #[test]
    fn kills_are_spread_over_all_checkpoints() {
        let random = &mut StdRng::seed_from_u64(1);
        assert_eq!(spread(4, 50, random), [1, 2, 3, 4].into());
        let many = spread(10_000, 50, random);
        assert!(many.len() == 50 && many.last() > Some(&9_800));
        assert!(spread(0, 50, random).is_empty());
    }
}
