//! Records what happens in a scenario, as seen from outside. The checks read it afterwards.
//!
//! * `entry`: the possible entries.
//! * `record`: keeps them in memory and in a file, which survives a crash of the harness.
//! * `effects`: lines that the steps' processes wrote.
//! * `end`: the state of the cluster at the end.
//! * `automation`: the work of the owners who use limits, triggers and signals.
//! * `training`: reports of trainings and trials.
//! * `slowness`: the times in which the machine of the test was too slow.
//! * `verdicts`: the findings about the user's layout and workflows.

pub mod automation;
mod effects;
mod end;
mod entry;
mod record;
pub(crate) mod slowness;
pub mod training;
pub mod verdicts;

use std::collections::BTreeMap;

use meson_core::definition::Definition;
use serde::{Deserialize, Serialize};

pub use self::{
    automation::Automation,
    effects::{Effect, Moment},
    end::{ArtifactAtEnd, End, Replica, RunAtEnd, TaskAtEnd},
    entry::{Entry, FaultKind, What},
    record::Recorder,
};

/// Milliseconds since 1970 by this machine's clock, which all processes share.
pub type Millis = u64;

/// A node of the cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Member {
    pub id: u64,
    pub region: String,
}

/// Everything that is known about a scenario.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct History {
    pub scenario: String,
    /// Seed of the random choices.
    pub seed: u64,
    pub nodes: Vec<Member>,
    pub shards: u16,
    /// Ordered by time.
    pub entries: Vec<Entry>,
    /// All submitted workflows and their child workflows, by name.
    pub workflows: BTreeMap<String, Definition>,
    pub end: End,
    /// The steps ran on other machines, so `end` has no lines of them.
    #[serde(default)]
    pub is_untraced: bool,
}

impl History {
    /// Returns the times of the first and the last entry.
    #[must_use]
    pub fn span(&self) -> (Millis, Millis) {
        let times = self.entries.iter().map(|entry| entry.at);
        (times.clone().min().unwrap_or(0), times.max().unwrap_or(0))
    }

    /// Returns the number of executions of steps.
    #[must_use]
    pub fn executions(&self) -> usize {
        let events = self.end.runs.values().flat_map(|run| &run.events);
        match self.is_untraced {
            true => events.filter(|it| it.kind == "attempt_launching").count(),
            false => self.end.effects.len() / 2,
        }
    }

    /// Returns the values that `pick` finds in the entries, in their order.
    pub(crate) fn pick<'a, T>(
        &'a self,
        mut pick: impl FnMut(&'a What) -> Option<T>,
    ) -> impl Iterator<Item = T> {
        self.entries.iter().filter_map(move |it| pick(&it.what))
    }

    /// Returns the error that has ended the scenario early.
    #[must_use]
    pub fn abort(&self) -> Option<&str> {
        let mut texts = self.pick(|what| match what {
            What::Aborted { text } => Some(text.as_str()),
            _ => None,
        });
        texts.next()
    }

    /// Returns the faults with their times and nodes.
    pub fn faults(&self) -> impl Iterator<Item = (Millis, FaultKind, &[u64])> {
        self.entries.iter().filter_map(|entry| match &entry.what {
            What::Fault { kind, nodes, .. } => Some((entry.at, *kind, nodes.as_slice())),
            _ => None,
        })
    }

    /// Returns the faults that the scenario has left out, each with the reason.
    pub fn left_out(&self) -> impl Iterator<Item = &str> {
        self.pick(|what| match what {
            What::LeftOut { text } => Some(text.as_str()),
            _ => None,
        })
    }

    /// Returns the acknowledged runs with the times of their acknowledgements.
    #[must_use]
    pub fn acknowledged(&self) -> BTreeMap<&str, Millis> {
        let mut runs = BTreeMap::new();
        for entry in &self.entries {
            if let What::Acknowledged { run, .. } | What::OwnRun { run } | What::ProbeRun { run } =
                &entry.what
            {
                runs.entry(run.as_str()).or_insert(entry.at);
            }
        }
        runs
    }
}
