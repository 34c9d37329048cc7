//! One attempt.

use std::collections::BTreeMap;

use meson_core::units::{Duration, Timestamp};
use meson_mesos::types::{AgentId, TaskId, TaskInfo, TaskState, TaskStatus};
use meson_protocol::folder::Claim;
use meson_slurm::node::Amounts;
use meson_slurm::{Job, JobId, JobState};

use super::super::nodes::amounts;
use super::super::spool::{FolderContent, SavedUpdate};
use super::super::{job, verdict};
use super::{Action, OWN_UPDATE};

/// An update that is not acknowledged is reported again after this time.
const REPORT_AGAIN: Duration = Duration::from_secs(10);
/// Time from the end of a job to the conclusion that its executor has written its last update. A network file system may
/// show it late.
const LAST_UPDATE: Duration = Duration::from_secs(5);
/// How long a failure that the executor reports waits for the end of its job, which may show a better cause.
const JOB_END: Duration = Duration::from_secs(15);
/// A job that does not end after SIGTERM is cancelled after this time. A training needs 30 seconds for its checkpoint.
const CANCEL_AFTER: Duration = Duration::from_secs(45);
/// A step can write the claim, so its host name has a limit.
const MAX_HOST_BYTES: usize = 253;
/// How long the claim of an attempt that was never launched is kept: longer than a deposed coordinator takes to notice
/// that it must not submit jobs.
const KEEP_CLAIM: Duration = Duration::from_secs(600);
/// Time between two tries to submit or to end a job, or to write to a folder.
pub(super) const RETRY: Duration = Duration::from_secs(5);
/// Most submissions of one attempt, if none is known to have succeeded.
pub(super) const MAX_SUBMISSIONS: u32 = 10;

#[derive(Debug, Default)]
pub(super) struct Attempt {
    /// The node for which the broker counts it. Slurm may choose another one.
    pub(super) node: String,
    pub(super) owner: String,
    pub(super) priority: i32,
    /// Counts the launches of this session.
    pub(super) position: u64,
    /// The first task of its gang, which submits the job of all. `None`: it is that task.
    pub(super) first: Option<String>,
    /// The other tasks of its gang, if it is the first one.
    pub(super) mates: Vec<String>,
    /// Whether its job has committed a checkpoint.
    pub(super) has_saved: bool,
    /// The resources of its job.
    pub(super) amounts: Amounts,
    pub(super) claim: Option<Claim>,
    /// Updates that are not acknowledged, by number.
    pub(super) updates: BTreeMap<u64, TaskStatus>,
    /// The newest message of the executor.
    pub(super) message: Vec<u8>,
    /// The broker launched it in this session, or asked about it by name.
    pub(super) wanted: bool,
    /// The last update is acknowledged.
    pub(super) closed: bool,
    /// Its job, as the last list or its submission shows it.
    pub(super) job: Option<Job>,
    /// Since when no job can write updates.
    pub(super) no_job_since: Option<Timestamp>,
    pub(super) submission: Submission,
    /// When the oldest update was reported in this session.
    pub(super) reported_at: Option<Timestamp>,
    /// Why it waits, as far as the broker knows.
    pub(super) reported_wait: Option<String>,
    /// Since when a failure waits for the end of its job.
    pub(super) failed_at: Option<Timestamp>,
    pub(super) killed_at: Option<Timestamp>,
    /// When its job was last asked to end.
    pub(super) end_requested_at: Option<Timestamp>,
    /// A claim, an update or a removal of the folder is in progress.
    pub(super) writing: bool,
    /// Not before this time is the folder written again.
    pub(super) retry_at: Timestamp,
}

#[derive(Debug, Clone, PartialEq, Default)]
pub(super) enum Submission {
    /// By another session, or long ago.
    #[default]
    Unknown,
    Running {
        tries: u32,
    },
    /// It is unknown whether the last try succeeded.
    Unsure {
        tries: u32,
        at: Timestamp,
    },
    /// Slurm accepted the job at this time.
    Done(Timestamp),
    /// Slurm refused the job, for this reason.
    Refused(String),
    /// No job can run the step, for this reason.
    Invalid(String),
    /// See [`deferred`](super::deferred).
    Deferred,
}

impl Attempt {
    pub(super) fn new(info: &TaskInfo, executor_mib: u64) -> Self {
        let mut attempt = Self {
            node: info.agent_id.value.clone(),
            amounts: amounts(info, executor_mib),
            ..Self::default()
        };
        if let Some(spec) = job::payload(info).map(|it| it.spec) {
            let name = |rank| spec.task.member(rank).to_string();
            (attempt.owner, attempt.priority) = (spec.owner.to_string(), spec.priority);
            match spec.task.rank {
                0 => attempt.mates = (1..spec.hosts.len() as u32).map(name).collect(),
                _ => attempt.first = Some(name(0)),
            }
        }
        attempt
    }

    pub(super) fn is_in_gang(&self) -> bool {
        self.first.is_some() || !self.mates.is_empty()
    }

    pub(super) fn is_submitting(&self) -> bool {
        matches!(self.submission, Submission::Running { .. })
    }

    /// Returns whether its job was submitted at or after this time, or will be.
    pub(super) fn is_submitted_since(&self, time: Timestamp) -> bool {
        match &self.submission {
            Submission::Running { .. } => true,
            Submission::Done(at) | Submission::Unsure { at, .. } => *at >= time,
            Submission::Deferred => self.claim.is_none() && self.job.is_none(),
            _ => false,
        }
    }

    /// Returns whether it waits for its submission, or in Slurm's queue.
    pub(super) fn waits(&self) -> bool {
        let is_pending = self
            .job
            .as_ref()
            .is_none_or(|it| it.state == JobState::Pending);
        is_pending && self.claim.is_none() && !self.closed
    }

    pub(super) fn location(&self, name: &str) -> Option<Action> {
        match &self.claim {
            Some(Claim::Job { host, .. }) if host.len() <= MAX_HOST_BYTES => {
                Some(Action::Located(name.to_owned(), host.clone()))
            }
            _ => None,
        }
    }

    /// Returns a status without a uuid.
    pub(super) fn status(&self, name: &str, state: TaskState) -> TaskStatus {
        TaskStatus {
            agent_id: Some(AgentId::new(&self.node)),
            ..TaskStatus::new(TaskId::new(name), state)
        }
    }

    pub(super) fn folder_read(
        &mut self,
        name: &str,
        content: FolderContent,
        actions: &mut Vec<Action>,
    ) {
        self.has_saved |= content.has_saved;
        if content.claim.is_some() && content.claim != self.claim {
            self.claim = content.claim;
            actions.extend(self.location(name));
        }
        for (number, update) in content.updates {
            match update {
                SavedUpdate::Status(mut status) => {
                    status.agent_id = Some(AgentId::new(&self.node));
                    self.updates.insert(number, *status);
                }
                SavedUpdate::Unreadable => {
                    tracing::warn!(task = name, number, "deleting an unreadable update");
                    actions.push(Action::DeleteUpdate(name.to_owned(), number));
                }
            }
        }
        if let Some(message) = content.message.filter(|new| *new != self.message) {
            self.message.clone_from(&message);
            actions.push(Action::Message(message));
        }
    }

    /// Returns the state of an attempt without updates.
    pub(super) fn state(&self) -> TaskState {
        match (&self.claim, &self.job) {
            (Some(Claim::Job { .. }), _) if self.killed_at.is_some() => TaskState::Killing,
            (Some(Claim::Job { .. }), _) => TaskState::Running,
            (_, Some(job)) if job.state == JobState::Running => TaskState::Starting,
            _ => TaskState::Staging,
        }
    }

    pub(super) fn decide(
        &mut self,
        name: &str,
        listed_at: Option<Timestamp>,
        read_at: Option<Timestamp>,
        now: Timestamp,
        actions: &mut Vec<Action>,
    ) {
        let live = self.job.as_ref().filter(|job| !job.state.has_ended());
        let live = live.map(|job| job.id);
        // No more updates can follow.
        let is_over = self.no_job_since.is_some_and(|since| {
            now.since(since) >= LAST_UPDATE && read_at.is_some_and(|read_at| read_at > since)
        });
        if let (Some(Claim::Void), Some(job), true) = (&self.claim, live, self.may_end_job(now)) {
            self.end_requested_at = Some(now);
            actions.push(Action::Cancel(job));
        }
        let is_writable = !self.writing && self.retry_at <= now;
        if self.closed {
            self.remove_folder(name, is_writable, now, actions);
            return;
        }
        self.report(name, listed_at, now, actions);
        let mut updates = self.updates.values();
        if updates.any(|status| status.state.is_terminal()) || !is_writable {
            return;
        }
        match &self.claim {
            Some(Claim::Void) => {
                let status = self.never_started(name);
                self.writing = true;
                actions.push(Action::WriteUpdate(name.to_owned(), Box::new(status)));
            }
            Some(Claim::Job { job, .. }) if is_over => {
                tracing::warn!(
                    task = name,
                    job,
                    "the executor ended without a final update"
                );
                let status = self.status(name, TaskState::Staging);
                let killed = self.killed_at.is_some();
                let status = verdict::final_status(status, self.job.as_ref(), killed, true);
                self.writing = true;
                actions.push(Action::WriteUpdate(name.to_owned(), Box::new(status)));
            }
            Some(Claim::Job { job, .. }) => {
                let job = job.parse().map(JobId).ok().or(live);
                if let (Some(since), true, Some(job)) = (self.killed_at, self.may_end_job(now), job)
                {
                    self.end_requested_at = Some(now);
                    actions.push(if now.since(since) >= CANCEL_AFTER {
                        Action::Cancel(job)
                    } else if self.is_in_gang() {
                        Action::StopGang(job)
                    } else {
                        Action::Terminate(job)
                    });
                }
            }
            None => self.not_started(name, is_over, listed_at, now, actions),
        }
    }

    /// Removes the folder of a closed attempt once its job has ended: the executor may still send logs from there. The
    /// folder of an attempt that was never launched stays longer, to keep its claim.
    fn remove_folder(
        &mut self,
        name: &str,
        is_writable: bool,
        now: Timestamp,
        actions: &mut Vec<Action>,
    ) {
        let never_launched = self.claim == Some(Claim::Void) && self.job.is_none();
        let keep = if never_launched {
            KEEP_CLAIM
        } else {
            Duration(0)
        };
        let no_job_since = self.no_job_since;
        if is_writable && no_job_since.is_some_and(|since| now.since(since) >= keep) {
            self.writing = true;
            actions.push(Action::Remove(name.to_owned()));
        }
    }

    /// Returns the final status of an attempt that no job has started, and none can start any more.
    fn never_started(&self, name: &str) -> TaskStatus {
        let killed = self.killed_at.is_some();
        let status = self.status(name, TaskState::Staging);
        let mut status = verdict::final_status(status, self.job.as_ref(), killed, false);
        if killed {
            return status;
        }
        if let Submission::Refused(reason) = &self.submission {
            status.state = TaskState::Dropped;
            status.message = Some(reason.clone());
        } else if let Submission::Invalid(reason) = &self.submission {
            return verdict::invalid(status, reason);
        }
        status
    }

    /// Decides about an attempt that no job has claimed yet: it is submitted again, or given up.
    fn not_started(
        &mut self,
        name: &str,
        is_over: bool,
        listed_at: Option<Timestamp>,
        now: Timestamp,
        actions: &mut Vec<Action>,
    ) {
        let refused = matches!(
            self.submission,
            Submission::Refused(_) | Submission::Invalid(_)
        );
        let submitting = self.is_submitting();
        let killed = self.killed_at.is_some();
        if submitting || !(killed || refused || is_over) {
            // The claim ensures that only one job runs the attempt, so a second one does no harm.
            if let (Submission::Unsure { tries, at }, None) = (&self.submission, &self.job)
                && now.since(*at) >= RETRY
                && listed_at.is_some_and(|listed_at| listed_at > *at)
                && *tries < MAX_SUBMISSIONS
            {
                self.submit_again(name, *tries, actions);
            }
            return;
        }
        let has_no_job = is_over && self.job.is_none();
        // The broker may not need an attempt that an earlier session has written. If it does, it asks by name.
        if has_no_job && !self.wanted && !killed {
            return;
        }
        let tries = match self.submission {
            Submission::Unsure { tries, .. } => tries,
            // The coordinator failed between writing the folder and submitting the job.
            Submission::Unknown => 0,
            // The controller has lost the job.
            _ => 1,
        };
        if has_no_job && !killed && !refused && tries < MAX_SUBMISSIONS {
            self.no_job_since = None;
            self.submit_again(name, tries, actions);
            return;
        }
        self.writing = true;
        actions.push(Action::Claim(name.to_owned()));
    }

    pub(super) fn submit_again(&mut self, name: &str, tries: u32, actions: &mut Vec<Action>) {
        self.submission = Submission::Running { tries: tries + 1 };
        actions.push(Action::Submit {
            task: name.to_owned(),
            info: None,
        });
    }

    fn may_end_job(&self, now: Timestamp) -> bool {
        let requested_at = self.end_requested_at;
        requested_at.is_none_or(|at| now.since(at) >= RETRY)
    }

    /// Reports the oldest update, and reports it again if it is not acknowledged for a while.
    fn report(
        &mut self,
        name: &str,
        listed_at: Option<Timestamp>,
        now: Timestamp,
        actions: &mut Vec<Action>,
    ) {
        let Some((&number, status)) = self.updates.first_key_value() else {
            return;
        };
        let reported_at = self.reported_at;
        if reported_at.is_some_and(|at| now.since(at) < REPORT_AGAIN) {
            return;
        }
        let killed = self.killed_at.is_some();
        let has_failed = status.state.is_terminal() && status.state != TaskState::Finished;
        let status = if has_failed && number != OWN_UPDATE {
            let failed_at = *self.failed_at.get_or_insert(now);
            let job_ended = self.no_job_since.is_some();
            // The other tasks of a gang keep the job running.
            let goes_on = self.is_in_gang()
                && listed_at > Some(failed_at)
                && self
                    .job
                    .as_ref()
                    .is_some_and(|it| it.state == JobState::Running);
            if !job_ended && !goes_on && !killed && now.since(failed_at) < JOB_END {
                return;
            }
            verdict::combine(status.clone(), self.job.as_ref(), killed)
        } else {
            status.clone()
        };
        let status = if self.has_saved {
            verdict::after_progress(status)
        } else {
            status
        };
        tracing::debug!(task = name, state = %status.state, number, "status update sent to the broker");
        self.reported_at = Some(now);
        actions.push(Action::Report(Box::new(status)));
    }
}
