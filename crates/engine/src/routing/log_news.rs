//! Remembers which logs of a followed run have changed, so that its followers need not list all of them.
//!
//! Only the leader of the run's shard has these lists, in memory. A follower that a list cannot serve gets all logs.

use std::collections::{BTreeSet, VecDeque};
use std::fmt;
use std::str::FromStr;
use std::time::Duration;

use dashmap::DashMap;
use meson_consensus::Term;
use meson_core::ids::{RunId, TaskId};
use serde::{Deserialize, Serialize};
use tokio::time::Instant;

use super::updates::{RunUpdates, Subscription};

const MAX_CHANGES: usize = 1_024;
/// A run is not followed any more after this time without a request.
const FOLLOWED_FOR: Duration = Duration::from_secs(120);

/// The changes that a follower knows.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct LogPosition {
    /// Tells the lists of different leaders and times apart.
    list: u64,
    count: u64,
}

impl fmt::Display for LogPosition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}", self.list, self.count)
    }
}

impl FromStr for LogPosition {
    type Err = std::num::ParseIntError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let (list, count) = text.split_once('-').unwrap_or_default();
        Ok(Self {
            list: list.parse()?,
            count: count.parse()?,
        })
    }
}

/// The answer to a follower.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ChangedLogs {
    pub next: LogPosition,
    /// `None`: any log may have changed.
    pub tasks: Option<BTreeSet<TaskId>>,
}

struct Followed {
    end: LogPosition,
    /// Another leader may have received changes between two terms.
    term: Term,
    /// The newest is first.
    tasks: VecDeque<TaskId>,
    asked_at: Instant,
}

#[derive(Default)]
pub(crate) struct LogNews {
    runs: DashMap<RunId, Followed>,
    updates: RunUpdates,
}

impl LogNews {
    pub(crate) fn add(&self, task: &TaskId) {
        if let Some(mut run) = self.runs.get_mut(&task.run) {
            run.end.count += 1;
            run.tasks.push_front(task.clone());
            run.tasks.truncate(MAX_CHANGES);
            self.updates.publish(&task.run);
        }
    }

    pub(crate) fn subscribe(&self, run: &RunId) -> Subscription {
        self.updates.subscribe(run)
    }

    /// Returns the changes after a position, and keeps the later ones.
    pub(crate) fn after(&self, run: &RunId, term: Term, after: Option<LogPosition>) -> ChangedLogs {
        if self.runs.get(run).is_none_or(|it| it.term != term) {
            let stays = |id: &RunId, it: &mut Followed| {
                it.asked_at.elapsed() < FOLLOWED_FOR && (id != run || it.term == term)
            };
            self.runs.retain(stays);
        }
        let mut run = self.runs.entry(run.clone()).or_insert_with(|| Followed {
            end: LogPosition {
                list: rand::random(),
                count: 0,
            },
            term,
            tasks: VecDeque::new(),
            asked_at: Instant::now(),
        });
        run.asked_at = Instant::now();
        let after = after.filter(|it| it.list == run.end.list);
        let count = after.and_then(|it| usize::try_from(run.end.count.checked_sub(it.count)?).ok());
        let count = count.filter(|it| *it <= run.tasks.len());
        ChangedLogs {
            next: run.end,
            tasks: count.map(|it| run.tasks.range(..it).cloned().collect()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn follower_gets_all_logs_unless_each_change_is_known() {
        let (news, task) = (LogNews::default(), "w-1.fit.1".parse::<TaskId>().unwrap());
        let first = news.after(&task.run, Term::new(1), None);
        assert_eq!(first.tasks, None);
        news.add(&task);
        let second = news.after(&task.run, Term::new(1), first.next.to_string().parse().ok());
        assert_eq!(second.tasks, Some([task.clone()].into()));
        let after = |term, known: &ChangedLogs| {
            news.after(&task.run, Term::new(term), Some(known.next))
                .tasks
        };
        assert_eq!(after(1, &second), Some([].into()));
        (0..MAX_CHANGES).for_each(|_| news.add(&task));
        assert_eq!(after(1, &first), None);
        assert!(after(1, &second).is_some());
        assert_eq!(after(2, &second), None);
    }
}
