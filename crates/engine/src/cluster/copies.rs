//! The missing copies that leaders have found. Each coordinator reports its own to the others, so all show the sum.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Mutex;

use meson_consensus::ShardId;
use serde::{Deserialize, Serialize};

use super::{Cluster, other_nodes};
use crate::foundation::lock;

const RUNBOOK: &str = "docs/operations/runbooks/copies-missing.md";

/// Counts objects, such as aliases and artifacts, by the worst state of their files.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct MissingCopies {
    pub(crate) single: u32,
    pub(crate) unreadable: u32,
    pub(crate) lost: u32,
    /// Some of the unreadable and lost objects.
    pub(crate) examples: BTreeSet<String>,
    /// Whether there may be more, because a count has not ended.
    pub(crate) is_partial: bool,
}

pub(super) type CopyReports = Mutex<BTreeMap<ShardId, MissingCopies>>;

impl MissingCopies {
    pub(crate) const EXAMPLES: usize = 5;

    fn plus(mut self, other: Self) -> Self {
        self.single += other.single;
        self.unreadable += other.unreadable;
        self.lost += other.lost;
        self.is_partial |= other.is_partial;
        self.examples.extend(other.examples);
        self.examples = self.examples.into_iter().take(Self::EXAMPLES).collect();
        self
    }

    pub(super) fn is_empty(&self) -> bool {
        *self == Self::default()
    }

    /// Returns the problems without any name, because `/health` needs no token.
    pub(crate) fn problems(&self) -> Vec<String> {
        let kinds = [
            (
                self.single,
                "lack a second copy",
                "Meson makes the copies when a store accepts them",
            ),
            (
                self.unreadable,
                "have no copy that can be read now",
                "bring their store back",
            ),
            (
                self.lost,
                "have no copy left",
                "restore their store, or replace or delete them",
            ),
        ];
        let found = kinds.into_iter().filter(|it| it.0 > 0).map(|(count, state, remedy)| {
            format!("artifacts, aliases, workflows or runs whose files {state}: {count}; {remedy}; see {RUNBOOK}")
        });
        let partial = "the copies of files are not counted yet, so some may be missing";
        found
            .chain(self.is_partial.then(|| partial.to_owned()))
            .collect()
    }

    /// Returns the problems, and then a line for each example.
    pub(crate) fn problems_with_names(&self) -> Vec<String> {
        let named = self
            .examples
            .iter()
            .map(|it| format!("cannot read the files of {it}"));
        self.problems().into_iter().chain(named).collect()
    }
}

impl Cluster {
    /// Replaces the report for a shard.
    pub(crate) fn report_copies(&self, shard: ShardId, missing: MissingCopies) {
        lock(&self.inner.copies).insert(shard, missing);
        let (own, metrics) = (self.own_missing_copies(), self.metrics());
        metrics.copies_missing.set(i64::from(
            own.single + own.unreadable + u32::from(own.is_partial),
        ));
        metrics.copies_lost.set(i64::from(own.lost));
    }

    pub(super) fn own_missing_copies(&self) -> MissingCopies {
        let reports = lock(&self.inner.copies);
        reports
            .values()
            .cloned()
            .fold(MissingCopies::default(), MissingCopies::plus)
    }

    /// Returns the sum over all coordinators that are up.
    pub(crate) fn missing_copies(&self) -> MissingCopies {
        other_nodes(self)
            .into_iter()
            .filter_map(|it| Some(*self.peer_table().get(it)?.state.copies))
            .fold(self.own_missing_copies(), MissingCopies::plus)
    }
}
