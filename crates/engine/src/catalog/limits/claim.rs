//! What an attempt or a run takes from a limit.

use std::collections::BTreeMap;

use meson_core::automation::limits::Request;
use meson_core::ids::{RunId, TaskId};
use meson_core::run::RunHeader;
use meson_core::units::Timestamp;
use serde::{Deserialize, Serialize};

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Claim {
    pub(crate) limit: String,
    pub(crate) request: Request,
}

/// The holder of slots.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Holder {
    Attempt(TaskId),
    /// A run, and how often it was retried. So the end of a run does not release the slot that its
    /// next retry has taken.
    Run(RunId, u32),
}

impl Claim {
    /// Returns what an attempt takes, in this order. It begins to wait at `since`.
    pub(crate) fn of_attempt(
        task: &TaskId,
        limits: &BTreeMap<String, u32>,
        since: Timestamp,
    ) -> Vec<Self> {
        let claim = |(limit, slots): (&String, &u32)| Self {
            limit: limit.clone(),
            request: Request {
                holder: task.to_string(),
                slots: *slots,
                since,
                max: None,
            },
        };
        limits.iter().map(claim).collect()
    }

    /// Returns what a run takes. `None`: its workflow has no limit. Runs start in the order in which
    /// they were submitted or retried, so `now` only counts for a retried run.
    pub(crate) fn of_run(header: &RunHeader, retries: u32, now: Timestamp) -> Option<Self> {
        // A refused run fails without a slot.
        if retries == 0 && header.refusal.is_some() {
            return None;
        }
        let since = if retries == 0 { header.created_at } else { now };
        Some(Self {
            // A name with a slash cannot be the name of a limit in a workflow file.
            limit: format!("workflow/{}", header.workflow),
            request: Request {
                holder: format!("{}/{retries}", header.id),
                slots: 1,
                since,
                max: Some(header.max_runs?),
            },
        })
    }
}

impl Holder {
    /// Returns `None` if the text was not written by [`Claim`].
    pub(crate) fn read(text: &str) -> Option<Self> {
        match text.split_once('/') {
            Some((run, retries)) => Some(Self::Run(run.parse().ok()?, retries.parse().ok()?)),
            None => Some(Self::Attempt(text.parse().ok()?)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn holders_are_attempts_or_runs() {
        let task: TaskId = "w-1.load.3.2".parse().unwrap();
        let limits = BTreeMap::from([("b".to_owned(), 1), ("a".to_owned(), 2)]);
        let claims = Claim::of_attempt(&task, &limits, Timestamp(7));
        assert_eq!(
            (claims[0].limit.as_str(), claims[0].request.slots),
            ("a", 2)
        );
        let holder = Holder::read(&claims[1].request.holder);
        assert_eq!(holder, Some(Holder::Attempt(task)));
        let run = Holder::read("w-1/2");
        assert_eq!(run, Some(Holder::Run("w-1".parse().unwrap(), 2)));
        assert_eq!(Holder::read("w-1"), None);
    }
}
