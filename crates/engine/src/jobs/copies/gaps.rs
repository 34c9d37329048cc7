//! The objects of one shard whose files lack copies, and the order of their repairs.

use std::collections::BTreeMap;
use std::time::Duration;

use tokio::time::Instant;

use super::objects::Object;
use crate::cluster::copies::MissingCopies;

/// The pause after a failed repair.
const RETRY_AFTER: Duration = Duration::from_secs(3);
/// Each gap adds this to the pause. So many gaps cause no more requests than a few.
const RETRY_PER_GAP: Duration = Duration::from_millis(200);

/// The problem of a file, from the mildest to the worst.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Problem {
    Single,
    /// No copy was found, but a store or a read has failed.
    Unreadable,
    /// All stores have responded, and none has it.
    Lost,
}

/// The reason for a check.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Occasion {
    Change,
    Count,
    Repair,
}

struct Gap {
    problem: Problem,
    occasion: Occasion,
    due: Instant,
}

#[derive(Default)]
pub(super) struct Gaps(BTreeMap<Object, Gap>);

impl Gaps {
    /// Stores the result of a check. Returns whether the problem is new.
    pub(super) fn note(
        &mut self,
        object: &Object,
        problem: Option<Problem>,
        occasion: Occasion,
        now: Instant,
    ) -> bool {
        let Some(problem) = problem else {
            // A count uses listings that can be outdated. So only the repair closes this gap.
            if occasion != Occasion::Count {
                self.0.remove(object);
            } else if let Some(gap) = self.0.get_mut(object) {
                gap.due = now;
            }
            return false;
        };
        let gaps = u32::try_from(self.0.len()).unwrap_or(u32::MAX);
        let due = match occasion {
            Occasion::Repair => now + RETRY_AFTER + RETRY_PER_GAP * gaps,
            Occasion::Change | Occasion::Count => now,
        };
        let known = self.0.insert(
            object.clone(),
            Gap {
                problem,
                occasion,
                due,
            },
        );
        known.is_none_or(|it| it.problem != problem)
    }

    /// Returns the objects to repair next. New ones do not wait behind the backlog of a count.
    pub(super) fn due(&self, now: Instant, limit: usize) -> Vec<Object> {
        let of = |occasion: Occasion| {
            self.0
                .iter()
                .filter(move |(_, it)| it.occasion == occasion && it.due <= now)
        };
        let all = [Occasion::Change, Occasion::Count, Occasion::Repair]
            .into_iter()
            .flat_map(of);
        all.take(limit).map(|(object, _)| object.clone()).collect()
    }

    pub(super) fn report(&self) -> MissingCopies {
        let mut report = MissingCopies::default();
        for (object, gap) in &self.0 {
            match gap.problem {
                Problem::Single => report.single += 1,
                Problem::Unreadable => report.unreadable += 1,
                Problem::Lost => report.lost += 1,
            }
            if gap.problem != Problem::Single && report.examples.len() < MissingCopies::EXAMPLES {
                report.examples.insert(object.to_string());
            }
        }
        report
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn new_objects_come_first_and_failed_repairs_wait() {
        let (mut gaps, now) = (Gaps::default(), Instant::now());
        let alias = |name: &str| Object::Alias(format!("key/{name}@best/"));
        gaps.note(&alias("a"), Some(Problem::Lost), Occasion::Repair, now);
        gaps.note(&alias("b"), Some(Problem::Single), Occasion::Count, now);
        gaps.note(&alias("c"), Some(Problem::Single), Occasion::Change, now);
        assert_eq!(gaps.due(now, 9), ["c", "b"].map(alias));
        assert_eq!(gaps.due(now + RETRY_AFTER, 9), ["c", "b", "a"].map(alias));

        gaps.note(&alias("a"), None, Occasion::Count, now);
        gaps.note(&alias("b"), None, Occasion::Repair, now);
        assert_eq!(gaps.due(now, 9), ["c", "a"].map(alias));
        let report = gaps.report();
        assert_eq!((report.single, report.lost), (1, 1));
        assert_eq!(Vec::from_iter(report.examples), ["alias a@best"]);
    }
}
