//! Attempts whose folder is written, but whose job must wait: for the folders of the rest of its gang, or because Slurm limits the
//! submitted jobs.

use std::collections::BTreeSet;

use meson_core::units::{Duration, Timestamp};
use meson_mesos::types::TaskState;
use meson_slurm::SlurmError;

use super::attempt::{Attempt, Submission};
use super::{Action, Attempts};
use crate::manager::TaskReport;

/// One job of an owner is tried again after this time, or when another one has ended.
const TRY_EVERY: Duration = Duration::from_secs(20);

#[derive(Debug)]
pub(super) struct Limit {
    reason: String,
    pub(super) try_at: Timestamp,
}

impl Limit {
    pub(super) fn new(error: &SlurmError, now: Timestamp) -> Self {
        Self {
            reason: format!("Slurm takes no further job now: {error}"),
            try_at: now.after(TRY_EVERY),
        }
    }
}

impl Attempts {
    /// Returns whether a new attempt gets only its folder for now.
    pub(in crate::slurm) fn must_wait(&self, name: &str) -> bool {
        let waits = |it: &Attempt| it.is_in_gang() || self.limits.contains_key(&it.owner);
        self.all.get(name).is_some_and(waits)
    }

    pub(in crate::slurm) fn written(&mut self, name: &str) {
        if let Some(attempt) = self.all.get_mut(name) {
            attempt.submission = Submission::Deferred;
        }
    }

    /// Submits one job of each owner at a time, the most urgent one first.
    pub(super) fn submit_deferred(&mut self, now: Timestamp, actions: &mut Vec<Action>) {
        let is_written = |name: &String| self.all.get(name).is_some_and(|it| !it.is_submitting());
        let is_ready = |it: &Attempt| {
            it.submission == Submission::Deferred
                && it.first.is_none()
                && it.job.is_none()
                && it.claim.is_none()
                && it.killed_at.is_none()
                && self
                    .limits
                    .get(&it.owner)
                    .is_none_or(|limit| limit.try_at <= now)
                && it.mates.iter().all(is_written)
        };
        let mut ready: Vec<_> = self.all.iter().filter(|(_, it)| is_ready(it)).collect();
        ready.sort_by_key(|(_, it)| (std::cmp::Reverse(it.priority), it.position));
        let busy = self.all.values().filter(|it| it.is_submitting());
        let mut busy: BTreeSet<&String> = busy.map(|it| &it.owner).collect();
        ready.retain(|(_, it)| busy.insert(&it.owner));
        for name in Vec::from_iter(ready.into_iter().map(|(name, _)| name.clone())) {
            if let Some(attempt) = self.all.get_mut(&name) {
                attempt.submit_again(&name, 0, actions);
            }
        }
    }

    /// Reports why attempts wait, unless the broker knows it.
    pub(in crate::slurm) fn report_waits(&mut self, actions: &mut Vec<Action>) {
        for (name, attempt) in self.all.iter_mut().filter(|(_, it)| it.waits()) {
            let (reason, lacks_room) = match (&attempt.job, self.limits.get(&attempt.owner)) {
                (Some(job), _) => (
                    format!(
                        "Slurm job {} is {}",
                        job.id,
                        crate::slurm::verdict::describe(job)
                    ),
                    job.lacks_room(),
                ),
                (None, Some(limit)) => (limit.reason.clone(), false),
                (None, None) => ("its Slurm job is not submitted yet".to_owned(), false),
            };
            if attempt.reported_wait.as_ref() != Some(&reason) {
                attempt.reported_wait = Some(reason.clone());
                let status = Box::new(attempt.status(name, TaskState::Staging));
                actions.push(Action::Queued(
                    status,
                    TaskReport::Queued { reason, lacks_room },
                ));
            }
        }
    }
}
