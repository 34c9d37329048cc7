//! Follows each attempt that has a folder, from the updates of its executor and the list of Slurm's jobs. It only decides:
//! observations come in, [`Action`]s come out.
//!
//! The list of jobs and the folders are read at different times, in any order. If something is missing (a job, an update),
//! conclusions are drawn only from a reading that began after it must have been there.
//!
//! * `attempt`: one attempt. * `deferred`: attempts that wait for their submission. * This file: all of them, and commands of the broker.

mod attempt;
mod deferred;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};

use meson_core::units::Timestamp;
use meson_mesos::types::{
    Data, StatusReason, StatusSource, TaskId, TaskInfo, TaskState, TaskStatus,
};
use meson_protocol::folder::Claim;
use meson_slurm::node::Amounts;
use meson_slurm::{Job, JobId, JobState, SlurmError};

use self::attempt::{Attempt, RETRY, Submission};
use super::spool::FolderContent;
use crate::manager::TaskReport;

/// The number of the update that is written in the place of an executor. It comes after all updates of the executor.
pub(super) const OWN_UPDATE: u64 = 1 << 40;

/// Something to do. The first value is the task id.
#[derive(Debug, Clone, PartialEq)]
pub(super) enum Action {
    /// Submit a job for the attempt. If there is an `info`, write it to a new folder first.
    Submit {
        task: String,
        info: Option<Box<TaskInfo>>,
    },
    /// Send SIGTERM to the script of this job.
    Terminate(JobId),
    /// Let the executors of this job stop their tasks.
    StopGang(JobId),
    /// Let Slurm end this job.
    Cancel(JobId),
    /// Claim the attempt, so that no job can start it any more.
    Claim(String),
    /// Create the folder already claimed, so that a late submitter cannot start the attempt.
    ClaimAbsent(String),
    /// Write this update in the place of the executor.
    WriteUpdate(String, Box<TaskStatus>),
    /// Delete the update with this number, which is acknowledged.
    DeleteUpdate(String, u64),
    /// Mark the folder as finished: the last update is acknowledged.
    Close(String),
    /// Remove the folder.
    Remove(String),
    /// Send this update to the broker.
    Report(Box<TaskStatus>),
    /// Report why the task of this status waits.
    Queued(Box<TaskStatus>, TaskReport),
    /// Report the host of the task.
    Located(String, String),
    /// Send this message of an executor to the broker.
    Message(Vec<u8>),
}

/// All attempts, by task id.
#[derive(Debug, Default)]
pub(super) struct Attempts {
    all: BTreeMap<String, Attempt>,
    executor_mib: u64,
    launches: u64,
    /// The owners of which Slurm takes no further job.
    limits: BTreeMap<String, deferred::Limit>,
    /// When the last list of jobs was requested.
    listed_at: Option<Timestamp>,
    /// When the last reading of the folders began.
    read_at: Option<Timestamp>,
}

impl Attempts {
    pub(super) fn new(executor_mib: u64) -> Self {
        Self {
            executor_mib,
            ..Self::default()
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.all.is_empty()
    }

    pub(super) fn len(&self) -> usize {
        self.all.len()
    }

    pub(super) fn any_waits(&self) -> bool {
        self.all.values().any(|it| it.claim.is_none())
    }

    /// Returns the numbers of the updates that were read already.
    pub(super) fn known_updates(&self) -> BTreeMap<String, BTreeSet<u64>> {
        let numbers = |attempt: &Attempt| attempt.updates.keys().copied().collect();
        let all = self.all.iter();
        all.map(|(name, attempt)| (name.clone(), numbers(attempt)))
            .collect()
    }

    /// Returns the node of a task. Slurm names only the node of the script, and a gang may fail because of another one. So a gang
    /// has a node only if its first task never started.
    pub(super) fn node_of(&self, name: &str) -> Option<String> {
        let attempt = self.all.get(name)?;
        let first = self.all.get(attempt.first.as_deref().unwrap_or(name))?;
        let is_known = first.mates.is_empty() || first.claim == Some(Claim::Void);
        first.job.as_ref().filter(|_| is_known)?.node.clone()
    }

    /// Returns the resources of the attempts, by the node for which the broker counts them.
    pub(super) fn planned(&self) -> BTreeMap<String, Amounts> {
        let mut planned = BTreeMap::new();
        for attempt in self.all.values().filter(|it| !it.closed) {
            let held: &mut Amounts = planned.entry(attempt.node.clone()).or_default();
            *held = held.plus(attempt.amounts);
        }
        planned
    }

    pub(super) fn launch(&mut self, info: TaskInfo, actions: &mut Vec<Action>) {
        let name = info.task_id.value.clone();
        if self.all.contains_key(&name) {
            tracing::warn!(task = name, "ignored a second launch");
            return;
        }
        let mut attempt = Attempt::new(&info, self.executor_mib);
        attempt.submission = Submission::Running { tries: 1 };
        attempt.wanted = true;
        self.launches += 1;
        attempt.position = self.launches;
        self.all.insert(name.clone(), attempt);
        actions.push(Action::Submit {
            task: name,
            info: Some(Box::new(info)),
        });
    }

    /// Handles the result of a submission.
    pub(super) fn submitted(
        &mut self,
        name: &str,
        result: Result<JobId, SlurmError>,
        now: Timestamp,
    ) {
        let Some(attempt) = self.all.get_mut(name) else {
            return;
        };
        let tries = match attempt.submission {
            Submission::Running { tries } => tries,
            _ => 1,
        };
        attempt.submission = match result {
            Ok(id) => {
                self.limits.remove(&attempt.owner);
                attempt.job.get_or_insert_with(|| Job {
                    id,
                    state: JobState::Pending,
                    node: None,
                    wait_status: 0,
                    reason: String::new(),
                    name: name.to_owned(),
                });
                Submission::Done(now)
            }
            Err(error) if error.is_not_now() => {
                self.limits
                    .insert(attempt.owner.clone(), deferred::Limit::new(&error, now));
                Submission::Deferred
            }
            Err(error) if error.is_uncertain() => Submission::Unsure { tries, at: now },
            Err(error) => Submission::Refused(error.to_string()),
        };
    }

    /// Handles a step that no job can run.
    pub(super) fn invalid(&mut self, name: &str, reason: String) {
        if let Some(attempt) = self.all.get_mut(name) {
            attempt.submission = Submission::Invalid(reason);
        }
    }

    /// Handles a folder that could not be written, so that no job was submitted.
    pub(super) fn not_written(&mut self, name: &str, reason: &str, actions: &mut Vec<Action>) {
        if let Some(attempt) = self.all.remove(name) {
            let mut status = attempt.status(name, TaskState::Dropped);
            status.source = Some(StatusSource::Master);
            status.message = Some(format!("cannot write the attempt's folder: {reason}"));
            actions.push(Action::Report(Box::new(status)));
        }
    }

    /// Handles a list of jobs that was requested at `asked_at`. It may contain jobs of other programs.
    pub(super) fn jobs_listed(
        &mut self,
        jobs: Vec<Job>,
        asked_at: Timestamp,
        actions: &mut Vec<Action>,
    ) {
        let mut by_name: BTreeMap<String, Vec<Job>> = BTreeMap::new();
        for job in jobs {
            if self.all.contains_key(&job.name) {
                by_name.entry(job.name.clone()).or_default().push(job);
            }
        }
        self.listed_at = Some(asked_at);
        // The list may not contain a job that was submitted after the request.
        let newer = self
            .all
            .iter()
            .filter(|(_, it)| it.is_submitted_since(asked_at));
        let newer: BTreeSet<String> = newer.map(|(name, _)| name.clone()).collect();
        for (name, attempt) in &mut self.all {
            let first = attempt.first.as_ref().unwrap_or(name);
            // Release 0.3 has submitted a job for each task of a gang.
            let jobs = by_name
                .get(name)
                .or(by_name.get(first))
                .map_or(&[][..], Vec::as_slice);
            let own = job_of_attempt(jobs, attempt.claim.as_ref());
            let awaits_job = attempt.first.is_some() && attempt.claim.is_none() && own.is_none();
            let submitted_since = newer.contains(first) || awaits_job;
            // If the attempt was submitted twice, one job is enough.
            for other in jobs {
                if own.is_some_and(|own| own.id != other.id) && other.state == JobState::Pending {
                    actions.push(Action::Cancel(other.id));
                }
            }
            if own.is_some() || !submitted_since {
                attempt.job = own.cloned();
            }
            let job = attempt.job.as_ref();
            if submitted_since || job.is_some_and(|job| !job.state.has_ended()) {
                attempt.no_job_since = None;
            } else {
                if let (None, Some(limit)) =
                    (attempt.no_job_since, self.limits.get_mut(&attempt.owner))
                {
                    limit.try_at = asked_at;
                }
                attempt.no_job_since.get_or_insert(asked_at);
            }
        }
    }

    /// Handles the contents of all folders. The reading began at `began`, when the updates in `known` were read already.
    pub(super) fn folders_read(
        &mut self,
        contents: BTreeMap<String, FolderContent>,
        known: &BTreeMap<String, BTreeSet<u64>>,
        began: Timestamp,
        actions: &mut Vec<Action>,
    ) {
        self.read_at = Some(began);
        let executor_mib = self.executor_mib;
        for (name, content) in contents {
            if known.contains_key(&name) && !self.all.contains_key(&name) {
                // The folder was removed during the reading.
                continue;
            }
            let attempt = self.all.entry(name.clone()).or_insert_with(|| {
                let closed = Attempt {
                    closed: true,
                    ..Attempt::default()
                };
                let info = content.task.as_ref();
                info.map_or(closed, |info| Attempt::new(info, executor_mib))
            });
            attempt.folder_read(&name, content, actions);
        }
    }

    /// Handles the answer to [`Action::Claim`]: the claim that the attempt has now.
    pub(super) fn claimed(&mut self, name: &str, claim: Claim) {
        if let Some(attempt) = self.all.get_mut(name) {
            attempt.writing = false;
            attempt.claim = Some(claim);
        }
    }

    /// Handles the success of [`Action::ClaimAbsent`]: the attempt was never launched, and never will be.
    pub(super) fn absent_claimed(&mut self, name: &str, actions: &mut Vec<Action>) {
        let attempt = self.all.entry(name.to_owned()).or_insert_with(|| Attempt {
            claim: Some(Claim::Void),
            closed: true,
            ..Attempt::default()
        });
        if attempt.closed {
            actions.push(dropped(name));
        }
    }

    /// Handles the success of [`Action::WriteUpdate`].
    pub(super) fn update_written(&mut self, name: &str, status: TaskStatus) {
        if let Some(attempt) = self.all.get_mut(name) {
            attempt.writing = false;
            attempt.updates.insert(OWN_UPDATE, status);
        }
    }

    /// Handles an error while writing to a folder. It is tried again later.
    pub(super) fn write_failed(&mut self, name: &str, now: Timestamp) {
        if let Some(attempt) = self.all.get_mut(name) {
            attempt.writing = false;
            attempt.retry_at = now.after(RETRY);
        }
    }

    pub(super) fn folder_removed(&mut self, name: &str) {
        self.all.remove(name);
    }

    /// Kills an attempt. Returns whether it is known.
    pub(super) fn kill(&mut self, name: &str, now: Timestamp) -> bool {
        match self.all.get_mut(name) {
            Some(attempt) => {
                attempt.killed_at.get_or_insert(now);
                true
            }
            None => false,
        }
    }

    pub(super) fn acknowledge(&mut self, name: &str, uuid: &Data, actions: &mut Vec<Action>) {
        let Some(attempt) = self.all.get_mut(name) else {
            return;
        };
        let mut updates = attempt.updates.iter();
        let update = updates.find(|(_, status)| status.uuid.as_ref() == Some(uuid));
        let Some(number) = update.map(|(number, _)| *number) else {
            return;
        };
        let Some(status) = attempt.updates.remove(&number) else {
            return;
        };
        attempt.reported_at = None;
        if status.state.is_terminal() {
            attempt.closed = true;
            actions.push(Action::Close(name.to_owned()));
        }
        actions.push(Action::DeleteUpdate(name.to_owned(), number));
    }

    /// Reports the state of these attempts, or of all if `names` is empty.
    pub(super) fn reconcile(&mut self, names: &[String], actions: &mut Vec<Action>) {
        let all: Vec<String> = self
            .all
            .keys()
            .take_while(|_| names.is_empty())
            .cloned()
            .collect();
        for name in if names.is_empty() { &all } else { names } {
            let Some(attempt) = self.all.get_mut(name) else {
                actions.push(Action::ClaimAbsent(name.clone()));
                continue;
            };
            if attempt.closed {
                if !names.is_empty() {
                    actions.push(dropped(name));
                }
                continue;
            }
            attempt.wanted |= !names.is_empty();
            actions.extend(attempt.location(name));
            if attempt.waits() {
                // `report_waits` answers.
                attempt.reported_wait = None;
            } else if attempt.updates.is_empty() {
                let mut status = attempt.status(name, attempt.state());
                status.reason = Some(StatusReason::Reconciliation);
                status.source = Some(StatusSource::Master);
                actions.push(Action::Report(Box::new(status)));
            } else {
                // The oldest update is the answer. It is reported again.
                attempt.reported_at = None;
            }
        }
    }

    /// Decides the next steps.
    pub(super) fn decide(&mut self, now: Timestamp, actions: &mut Vec<Action>) {
        let (listed_at, read_at) = (self.listed_at, self.read_at);
        for (name, attempt) in &mut self.all {
            attempt.decide(name, listed_at, read_at, now, actions);
        }
        self.submit_deferred(now, actions);
    }
}

/// Returns the job of an attempt, if several have its name: the one with the claim, or the one that may get it.
fn job_of_attempt<'a>(jobs: &'a [Job], claim: Option<&Claim>) -> Option<&'a Job> {
    if let Some(Claim::Job { job, .. }) = claim {
        return jobs.iter().find(|other| other.id.to_string() == *job);
    }
    let live = jobs.iter().filter(|job| !job.state.has_ended());
    live.min_by_key(|job| job.id)
        .or_else(|| jobs.iter().max_by_key(|job| job.id))
}

/// Reports that an attempt does not exist, or not any more.
fn dropped(name: &str) -> Action {
    Action::Report(Box::new(TaskStatus {
        reason: Some(StatusReason::Reconciliation),
        source: Some(StatusSource::Master),
        message: Some("the Slurm pool has no such attempt".to_owned()),
        ..TaskStatus::new(TaskId::new(name), TaskState::Dropped)
    }))
}
