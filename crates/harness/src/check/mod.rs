//! Checks whether a history keeps every promise.
//!
//! Each promise has a file with a pure function of the history. `flow` knows the order of the steps in a
//! workflow. `samples` makes small histories for the tests: a good one that each test breaks in one place.

mod artifacts;
mod automation;
mod available;
mod completion;
mod durable;
mod elsewhere;
mod flow;
mod independent;
mod input;
mod leadership;
mod majority;
mod order;
mod orphans;
mod predicted;
mod recovery;
pub mod replicas;
#[cfg(test)]
mod samples;
mod schedule;
pub mod search;
mod training;

use std::{collections::BTreeSet, fmt};

use clap::ValueEnum;
use serde::{Deserialize, Serialize};

use crate::history::{History, Millis, What, slowness};

/// The promises of the design.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, ValueEnum)]
pub enum Promise {
    /// An acknowledged run is never lost, and it ends.
    Durable,
    /// At most one effective completion per attempt.
    OneCompletion,
    /// At most one leader per shard and term.
    OneLeader,
    /// A step starts only after everything it depends on is done.
    Order,
    /// No task runs without a run that knows it.
    NoOrphans,
    /// All replicas of a shard hold the same bytes at the end.
    SameState,
    /// An acknowledged artifact can be read back unchanged.
    Artifacts,
    /// Bad input gets a clear error.
    BadInput,
    /// A minority accepts nothing and returns no old data.
    MajorityOnly,
    /// Everything works again after the fault.
    Recovery,
    /// Without a region, global runs continue elsewhere.
    Elsewhere,
    /// Each time of a schedule has one run.
    Schedule,
    /// A limit is never exceeded, and each waiter gets its turn.
    Limits,
    /// Each event starts one run, and an ignored event none.
    Events,
    /// Artifacts, results and runs stay with their owners.
    Owners,
    /// Runs and cached results are kept until they are deleted or expire.
    Kept,
    /// No committed checkpoint is lost, and a training ends with the weights of an undisturbed one.
    Checkpoints,
    /// No score or decision of a search is lost or changed, and its result is the best trial.
    Decisions,
    /// During a fault, work that does not need the lost part goes on.
    Available,
    /// The project of a user runs in a region without the others.
    Independent,
    /// Without a part of the cluster, exactly the predicted work stops.
    Predicted,
}

/// The result for a promise.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mark {
    Kept,
    /// There is no evidence, or a part was not tested.
    Unseen,
    /// Only deadlines were missed, on a machine that was too slow.
    Unclear,
    Broken,
}

impl Promise {
    pub fn all() -> impl Iterator<Item = Self> {
        Self::value_variants().iter().copied()
    }

    /// Returns the promise as text.
    #[must_use]
    pub fn text(self) -> &'static str {
        match self {
            Self::Durable => "an acknowledged run is never lost, and it ends",
            Self::OneCompletion => "one effective completion per attempt",
            Self::OneLeader => "one leader per shard and term",
            Self::Order => "a step starts after everything it depends on",
            Self::NoOrphans => "no orphaned or forgotten tasks",
            Self::SameState => "all replicas hold the same bytes",
            Self::Artifacts => "artifacts can be read back unchanged",
            Self::BadInput => "bad input gets a clear error",
            Self::MajorityOnly => "a minority accepts nothing and returns no old data",
            Self::Recovery => "the cluster recovers from each fault",
            Self::Elsewhere => "other regions continue when one is lost",
            Self::Schedule => "each time of a schedule has one run",
            Self::Limits => "a limit holds, and each waiter gets its turn",
            Self::Events => "one run for each event, none for an ignored one",
            Self::Owners => "nothing crosses owners",
            Self::Kept => "runs and results are kept until they expire",
            Self::Checkpoints => "a training continues from its last checkpoint",
            Self::Available => "during a fault, work that does not need the lost part goes on",
            Self::Independent => "regional work needs only its region",
            Self::Predicted => "the prediction of what stops is right",
            Self::Decisions => "a search keeps its scores and decisions",
        }
    }

    /// Returns the amount of evidence in a history. Without evidence, nothing is proved.
    #[must_use]
    pub fn evidence(self, history: &History) -> usize {
        let seen = |what: fn(&What) -> bool| {
            let entries = history.entries.iter();
            entries.filter(|entry| what(&entry.what)).count()
        };
        match self {
            Self::Durable => history.acknowledged().len(),
            Self::OneCompletion if history.is_untraced => history.executions(),
            Self::OneCompletion | Self::NoOrphans => history.end.effects.len() / 2,
            Self::OneLeader => seen(|what| matches!(what, What::Leader { .. })),
            Self::Order => history.end.runs.values().map(|run| run.events.len()).sum(),
            Self::SameState => history.end.replicas.len(),
            Self::Schedule => history.end.scheduled.len(),
            Self::Limits => automation::limits::evidence(history),
            Self::Events => history.end.automation.due().len(),
            Self::Owners => history.end.automation.runs.len(),
            Self::Kept if history.end.automation.is_unread() => 0,
            Self::Kept => history.end.automation.started.len(),
            Self::Checkpoints => training::evidence(history),
            Self::Available => seen(|what| matches!(what, What::Available { .. })),
            Self::Independent if !self.untested(history).is_empty() => 0,
            Self::Independent => seen(|what| matches!(what, What::ProjectWork { .. })),
            Self::Predicted => seen(|what| matches!(what, What::PartTried { .. })),
            Self::Decisions => search::evidence(history),
            Self::Artifacts => history.end.artifacts.len(),
            Self::BadInput => seen(|what| {
                matches!(
                    what,
                    What::BadInput {
                        status: Some(_),
                        ..
                    }
                )
            }),
            Self::MajorityOnly => {
                seen(|what| matches!(what, What::MinorityWrite { .. } | What::MinorityRead { .. }))
            }
            Self::Recovery => seen(|what| matches!(what, What::Recovered { .. })),
            Self::Elsewhere => {
                seen(|what| matches!(what, What::WentOn { .. })) + elsewhere::moved(history)
            }
        }
    }

    /// Returns why parts of the promise were not tested.
    #[must_use]
    pub fn untested(self, history: &History) -> BTreeSet<&str> {
        let reasons = history.pick(|what| match what {
            What::ProjectSkipped { reason } if self == Self::Independent => Some(reason.as_str()),
            What::FatalRegion { text } if self == Self::Elsewhere => Some(text.as_str()),
            _ => None,
        });
        reasons.chain(history.abort()).collect()
    }

    /// Returns the result over several histories, each with its violations.
    pub fn mark<'a>(
        self,
        all: impl Iterator<Item = (&'a History, &'a [Violation])> + Clone,
    ) -> Mark {
        let has_evidence = all.clone().any(|(history, _)| self.evidence(history) > 0);
        let is_whole = all
            .clone()
            .all(|(history, _)| self.untested(history).is_empty());
        let violations = all.flat_map(|(_, violations)| violations);
        let own = violations.filter(|it| it.promise == self);
        match own.map(|it| it.is_unclear).min() {
            Some(false) => Mark::Broken,
            Some(true) => Mark::Unclear,
            None if has_evidence && is_whole => Mark::Kept,
            None => Mark::Unseen,
        }
    }

    /// Returns the unit of the evidence.
    #[must_use]
    pub fn unit(self) -> &'static str {
        match self {
            Self::Durable | Self::Owners | Self::Kept => "runs",
            Self::OneCompletion | Self::NoOrphans | Self::Limits => "executions",
            Self::OneLeader => "views",
            Self::Order | Self::Events => "events",
            Self::SameState => "replicas",
            Self::Artifacts => "artifacts",
            Self::BadInput => "requests",
            Self::MajorityOnly => "probes",
            Self::Recovery => "recoveries",
            Self::Elsewhere => "runs and moves",
            Self::Schedule => "scheduled runs",
            Self::Checkpoints => "starts from a checkpoint",
            Self::Available | Self::Independent => "operations",
            Self::Predicted => "lost parts",
            Self::Decisions => "scores and decisions",
        }
    }
}

/// A broken promise.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Violation {
    pub promise: Promise,
    /// A run, task, shard or node.
    pub subject: String,
    /// The problem and its evidence.
    pub text: String,
    /// It is a missed deadline, and the machine of the test was too slow.
    #[serde(skip)]
    pub is_unclear: bool,
}

impl fmt::Display for Violation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self {
            promise,
            subject,
            text,
            ..
        } = self;
        write!(f, "{}: {subject}: {text}", promise.text())
    }
}

/// Collects the findings of one check.
struct Findings {
    promise: Promise,
    found: Vec<Violation>,
}

impl Findings {
    fn of(promise: Promise) -> Self {
        Self {
            promise,
            found: Vec::new(),
        }
    }

    fn add(&mut self, subject: impl fmt::Display, text: impl Into<String>) {
        self.found.push(Violation {
            promise: self.promise,
            subject: subject.to_string(),
            text: text.into(),
            is_unclear: false,
        });
    }

    /// Adds a deadline that was missed at this time. Lost or wrong data is never such a finding.
    fn add_late(&mut self, history: &History, at: Millis, subject: impl fmt::Display, text: &str) {
        let excuse = slowness::excuse(&history.entries, at);
        self.found.push(Violation {
            promise: self.promise,
            subject: subject.to_string(),
            is_unclear: excuse.is_some(),
            text: excuse.map_or_else(|| text.to_owned(), |it| format!("{text}; {it}")),
        });
    }

    /// Adds work that was not done at the end of the test.
    fn add_unfinished(&mut self, history: &History, subject: impl fmt::Display, text: &str) {
        self.add_late(history, history.span().1, subject, text);
    }
}

/// Returns all violations in a history.
#[must_use]
pub fn check(history: &History) -> Vec<Violation> {
    [
        durable::check,
        completion::check,
        leadership::check,
        order::check,
        orphans::check,
        replicas::check,
        artifacts::check,
        input::check,
        majority::check,
        recovery::check,
        elsewhere::check,
        schedule::check,
        automation::limits::check,
        automation::events::check,
        automation::owners::check,
        automation::kept::check,
        training::check,
        search::check,
        available::check,
        independent::check,
        predicted::check,
    ]
    .into_iter()
    .flat_map(|check| check(history).found)
    .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn good_history_has_no_violation() {
        assert_eq!(check(&samples::good()), []);
    }

    #[test]
    fn slow_machine_excuses_a_deadline_but_no_lost_run() {
        let mut history = samples::good();
        let text = "node 2 is not healthy".to_owned();
        for what in [
            What::SlowHost { for_ms: 30_000 },
            What::NotRecovered { text },
        ] {
            let at = 100_000;
            history.entries.push(crate::history::Entry { at, what });
        }
        history.end.runs.remove(samples::RUN);
        let found = check(&history);
        let mark = |it: Promise| it.mark(std::iter::once((&history, &found[..])));
        assert_eq!(
            [Promise::Recovery, Promise::Durable].map(mark),
            [Mark::Unclear, Mark::Broken]
        );
    }

    #[test]
    fn empty_history_has_no_violation() {
        assert_eq!(check(&History::default()), []);
    }
}
