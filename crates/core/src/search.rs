//! Searches: loops whose iterations are trials with a score.
//!
//! Bad trials stop early by asynchronous successive halving (ASHA, <https://arxiv.org/abs/1810.05934>). A trial reaches a
//! *rung* after 1, 3, 9 and more epochs. It continues only while it is in the best third of all trials that have
//! reached this rung. Otherwise it pauses, and may continue when later trials are worse.
//!
//! An epoch is a checkpoint with a higher step of the metric. Only the first trial at a rung counts them. Its step then
//! is the place of the rung for all others, so they may save more or less often.
//!
//! `meson.halving` in the Python package has the same rules, for `local()`.

use std::cmp::Ordering;
use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use serde_json::Value;
use utoipa::ToSchema;

use crate::expression::typed;

/// Maximum number of trials. Each decision reads the scores of all of them.
pub const MAX_TRIALS: u32 = 2_000;

/// Returns the output with the name of the metric, also from a returned dict.
#[must_use]
pub fn returned_score(metric: &str, outputs: &BTreeMap<String, Value>) -> Option<Score> {
    let outputs = typed::all_plain(outputs.clone());
    let returned = (outputs.get(metric)).or_else(|| outputs.get("result")?.get(metric))?;
    // Functions return NaN and infinity as objects.
    let not_finite = || returned.get("$float").map(|_| f64::NAN);
    returned.as_f64().or_else(not_finite).map(Score)
}

/// Returns the error for a trial without a score.
#[must_use]
pub fn not_logged(metric: &str, when: &str) -> String {
    format!(
        "the search needs the metric {metric:?}, but the trial has not logged it {when}; log it with meson.log() or in \
         $MESON_METRICS, or correct the name"
    )
}

/// The settings of a step whose iterations are trials.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Search {
    /// The metric with the score of a trial.
    pub metric: String,
    pub maximize: bool,
    /// The number of epochs at the first rung. 0: no trial stops early.
    pub first_rung: u32,
    /// One of this many trials continues at a rung. The next rung has this many times the epochs.
    pub reduction: u32,
    /// Whether each logged step is an epoch, and a stopped trial never continues.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub without_checkpoints: bool,
    /// The names of settings that no variable can have, like `optimizer.lr`, by variable.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub names: BTreeMap<String, String>,
}

/// A step of the metric, and its value there.
pub type Logged = (i64, Score);

/// How far a trial has come.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Course {
    pub epochs: u32,
    /// The highest step of the metric.
    pub step: Option<i64>,
    /// The steps of the rungs that it has reached, by their numbers.
    pub rungs: BTreeMap<usize, i64>,
    /// Whether it logs an epoch after its checkpoint. Then it stops before its next one, so that no epoch lacks its score.
    pub logs_late: bool,
}

/// A value of the metric. A trial has diverged if it is not finite.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Score(pub f64);

impl PartialEq for Score {
    fn eq(&self, other: &Self) -> bool {
        self.0.to_bits() == other.0.to_bits()
    }
}

impl Eq for Score {}

impl Score {
    pub fn has_diverged(self) -> bool {
        !self.0.is_finite()
    }
}

/// What the decisions know about a trial.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Trial {
    /// Its score at each rung that it has reached.
    pub rungs: Vec<Score>,
    /// Its newest score.
    pub score: Option<Score>,
    pub state: TrialState,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum TrialState {
    /// It has not started, runs, or has failed.
    #[default]
    Other,
    Paused,
    Finished,
}

impl Trial {
    fn usable_score(&self) -> Option<Score> {
        self.score.filter(|it| !it.has_diverged())
    }
}

impl Search {
    /// Returns how many rungs a trial has reached after these epochs.
    #[must_use]
    pub fn rungs_within(&self, epochs: u32) -> usize {
        let next = |rung: &u32| rung.checked_mul(self.reduction).filter(|it| it > rung);
        let rungs = std::iter::successors(Some(self.first_rung), next);
        rungs.take_while(|rung| (1..=epochs).contains(rung)).count()
    }

    /// The better score is less. Of equal ones, that of the earlier trial is.
    pub(crate) fn compare(&self, a: (usize, Score), b: (usize, Score)) -> Ordering {
        let loss = |score: Score| match () {
            () if score.has_diverged() => f64::INFINITY,
            () if self.maximize => -score.0,
            () => score.0,
        };
        let by_loss = loss(a.1).partial_cmp(&loss(b.1));
        by_loss.unwrap_or(Ordering::Equal).then(a.0.cmp(&b.0))
    }

    /// Returns the trials that may pass a rung, the best first. These are `at_least` as many, if there are enough.
    fn leaders(&self, trials: &[Trial], rung: usize, at_least: usize) -> Vec<usize> {
        let all = trials.iter().enumerate();
        let mut all: Vec<_> = all
            .filter_map(|(index, it)| Some((index, *it.rungs.get(rung)?)))
            .collect();
        all.sort_unstable_by(|a, b| self.compare(*a, *b));
        all.truncate((all.len() / self.reduction.max(1) as usize).max(at_least));
        all.into_iter().map(|(index, _)| index).collect()
    }

    /// Returns whether a trial continues at the rung that it has just reached.
    pub fn continues(&self, trials: &[Trial], trial: usize) -> bool {
        let rung = trials
            .get(trial)
            .and_then(|it| it.rungs.len().checked_sub(1));
        rung.is_none_or(|rung| {
            self.leaders(trials, rung, self.without_checkpoints.into())
                .contains(&trial)
        })
    }

    /// Returns the paused trials that continue now, those of the highest rung first.
    ///
    /// With `is_last`, no trial runs and none is left to start. Then the best trial of each rung continues, however few
    /// have reached it, and the search goes on until one has finished.
    pub fn promoted(&self, trials: &[Trial], is_last: bool) -> Vec<usize> {
        if self.without_checkpoints {
            return Vec::new();
        }
        let rungs = trials.iter().map(|it| it.rungs.len()).max().unwrap_or(0);
        let waiting = |at_least: usize| -> Vec<usize> {
            let of_rung = |rung: usize| {
                let leaders = self.leaders(trials, rung, at_least).into_iter();
                leaders.filter(move |&index| {
                    let trial = &trials[index];
                    trial.state == TrialState::Paused
                        && trial.rungs.len() == rung + 1
                        && trial.usable_score().is_some()
                })
            };
            (0..rungs).rev().flat_map(of_rung).collect()
        };
        let mut found = waiting(usize::from(is_last));
        if found.is_empty() && is_last && self.best(trials).is_none() {
            found.extend(waiting(usize::MAX).first());
        }
        found
    }

    /// Returns the finished trial with the best score. `None`: none has finished with a finite one.
    pub fn best(&self, trials: &[Trial]) -> Option<usize> {
        let all = trials.iter().enumerate();
        let finished = all.filter(|(_, it)| it.state == TrialState::Finished);
        let scores = finished.filter_map(|(index, it)| Some((index, it.usable_score()?)));
        scores.min_by(|a, b| self.compare(*a, *b)).map(|it| it.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn search(maximize: bool) -> Search {
        Search {
            metric: "loss".to_owned(),
            maximize,
            first_rung: 1,
            reduction: 3,
            without_checkpoints: false,
            names: BTreeMap::new(),
        }
    }

    fn trial(state: TrialState, rungs: &[f64]) -> Trial {
        let rungs: Vec<Score> = rungs.iter().copied().map(Score).collect();
        let score = rungs.last().copied();
        Trial {
            rungs,
            score,
            state,
        }
    }

    fn paused(scores: &[f64]) -> Vec<Trial> {
        let all = scores.iter();
        all.map(|it| trial(TrialState::Paused, &[*it])).collect()
    }

    #[test]
    fn rungs_grow_by_the_reduction() {
        let rungs = |search: Search| {
            Vec::from_iter(
                (1..30).filter(|it| search.rungs_within(*it) > search.rungs_within(it - 1)),
            )
        };
        assert_eq!(rungs(search(false)), [1, 3, 9, 27]);
        let never = Search {
            first_rung: 0,
            ..search(false)
        };
        assert!(rungs(never).is_empty());
    }

    #[test]
    fn best_third_of_a_rung_continues() {
        let trials = paused(&[0.5, 0.1, f64::NAN, 0.9, 0.3, 0.7]);
        assert_eq!(search(false).promoted(&trials, false), [1, 4]);
        assert_eq!(search(true).promoted(&trials, false), [3, 5]);
        assert!(search(false).continues(&trials, 4) && !search(false).continues(&trials, 0));
        assert!(search(false).promoted(&trials[..2], false).is_empty());
        assert_eq!(search(false).promoted(&trials[..2], true), [1]);
    }

    #[test]
    fn next_trial_continues_if_the_leader_has_diverged() {
        let mut trials = paused(&[0.5, 0.1, 0.3]);
        trials[1].score = Some(Score(f64::NEG_INFINITY));
        assert!(search(false).promoted(&trials, false).is_empty());
        assert_eq!(search(false).promoted(&trials, true), [2]);
        trials[2] = trial(TrialState::Finished, &[0.3, 0.2]);
        assert!(search(false).promoted(&trials, true).is_empty());
        assert_eq!(search(false).best(&trials), Some(2));
    }
}
