//! Combines the reports of the executor and of Slurm about the end of an attempt.
//!
//! The executor knows how the process ended, and Slurm knows why. For example, a process that gets SIGTERM because its job
//! is preempted looks like a failed step to the executor. So if Slurm has ended the job, its cause replaces a failure that
//! the executor reports. A success is never changed.

use meson_mesos::types::{Data, StatusReason, StatusSource, TaskState, TaskStatus};
use meson_slurm::{Job, JobState};

use crate::manager::{TaskFailure, without_failure};

/// Why Slurm ended a job. Mesos's states and reasons decide which retry budget is charged.
struct EndBySlurm {
    state: TaskState,
    reason: Option<StatusReason>,
    message: String,
}

/// Returns why Slurm ended a job. `None`: it ended by itself.
fn end_by_slurm(job: &Job) -> Option<EndBySlurm> {
    let (state, reason) = match job.state {
        // The limit of the pool or the partition. The executor applies the step's own timeout.
        JobState::Timeout => (
            TaskState::Failed,
            Some(StatusReason::MaxCompletionTimeReached),
        ),
        JobState::OutOfMemory => (
            TaskState::Failed,
            Some(StatusReason::ContainerLimitationMemory),
        ),
        JobState::NodeFailed => (TaskState::Gone, Some(StatusReason::AgentRemoved)),
        JobState::Preempted => (TaskState::Failed, Some(StatusReason::ContainerPreempted)),
        // Not by the broker: attempts that it has killed are handled before.
        JobState::Cancelled => (TaskState::Killed, None),
        _ => return None,
    };
    Some(EndBySlurm {
        state,
        reason,
        message: format!("Slurm job {} was {}", job.id, describe(job)),
    })
}

pub(super) fn describe(job: &Job) -> String {
    match job.reason.as_str() {
        "" | "None" => job.state.to_string(),
        reason => format!("{} ({reason})", job.state),
    }
}

/// Returns the final status of an executor, corrected if Slurm has ended its job.
pub(super) fn combine(mut status: TaskStatus, job: Option<&Job>, killed: bool) -> TaskStatus {
    if status.state == TaskState::Finished {
        return status;
    }
    if killed {
        status.state = TaskState::Killed;
        return status;
    }
    let Some(end) = job.and_then(end_by_slurm) else {
        return status;
    };
    status.message = Some(match status.message {
        Some(own) if !own.is_empty() => format!("{}; {own}", end.message),
        _ => end.message,
    });
    status.state = end.state;
    status.reason = end.reason;
    status.source = Some(StatusSource::Agent);
    status.data = status.data.as_deref().and_then(without_failure).map(Data);
    status
}

/// Returns the status of a job that has committed a checkpoint. After its time limit, the step continues in another job.
pub(super) fn after_progress(mut status: TaskStatus) -> TaskStatus {
    if status.source == Some(StatusSource::Agent) {
        status
            .reason
            .take_if(|it| *it == StatusReason::MaxCompletionTimeReached);
    }
    status
}

/// Returns the final status of a step that no job can run. It is not repeated.
pub(super) fn invalid(status: TaskStatus, reason: &str) -> TaskStatus {
    let failure = TaskFailure::invalid(reason.to_owned());
    TaskStatus {
        state: TaskState::Dropped,
        message: Some(failure.message),
        data: Some(Data(failure.result)),
        ..status
    }
}

/// Returns the final status of an attempt without a final update of its executor. `started`: an executor has started.
pub(super) fn final_status(
    mut status: TaskStatus,
    job: Option<&Job>,
    killed: bool,
    started: bool,
) -> TaskStatus {
    status.source = Some(StatusSource::Agent);
    if killed {
        status.state = TaskState::Killed;
        status.message = Some("killed on request".to_owned());
        return status;
    }
    let end = job.and_then(end_by_slurm).unwrap_or_else(|| match job {
        Some(job) if started => EndBySlurm {
            state: TaskState::Failed,
            reason: Some(StatusReason::ExecutorTerminated),
            message: format!(
                "the executor ended without a final update: Slurm job {} {}, {}",
                job.id,
                describe(job),
                job.exit()
            ),
        },
        Some(job) => EndBySlurm {
            state: TaskState::Dropped,
            reason: Some(StatusReason::ContainerLaunchFailed),
            message: format!(
                "Slurm job {} did not get as far as the executor: {}, {}; check that the node has the executor and the shared folder",
                job.id,
                describe(job),
                job.exit()
            ),
        },
        None => EndBySlurm {
            state: TaskState::Lost,
            reason: Some(StatusReason::ExecutorTerminated),
            message: "Slurm has no job for the attempt any more".to_owned(),
        },
    });
    status.state = end.state;
    status.reason = end.reason;
    status.message = Some(end.message);
    status
}

#[cfg(test)]
mod tests {
    use meson_core::run::{Failure, FailureClass};
    use meson_mesos::types::TaskId;
    use meson_protocol::task::{TaskResult, Usage};
    use meson_slurm::JobId;

    use super::*;

    fn job(state: JobState) -> Job {
        Job {
            id: JobId(7),
            state,
            node: Some("n1".to_owned()),
            wait_status: 9,
            reason: "None".to_owned(),
            name: "r-1.a.1".to_owned(),
        }
    }

    fn status(state: TaskState) -> TaskStatus {
        let result = TaskResult {
            failure: Some(Failure::new(FailureClass::Step, "killed by SIGTERM")),
            usage: Usage {
                peak_rss_bytes: 5,
                ..Usage::default()
            },
            ..TaskResult::default()
        };
        TaskStatus {
            data: Some(result.encode().unwrap().into()),
            source: Some(StatusSource::Executor),
            message: Some("killed by SIGTERM".to_owned()),
            ..TaskStatus::new(TaskId::new("r-1.a.1"), state)
        }
    }

    #[test]
    fn cause_of_slurm_replaces_failures_of_the_executor() {
        use {JobState as J, StatusReason as R, TaskState as T};
        for (job_state, state, reason) in [
            (J::Timeout, T::Failed, Some(R::MaxCompletionTimeReached)),
            (
                J::OutOfMemory,
                T::Failed,
                Some(R::ContainerLimitationMemory),
            ),
            (J::NodeFailed, T::Gone, Some(R::AgentRemoved)),
            (J::Preempted, T::Failed, Some(R::ContainerPreempted)),
            (J::Cancelled, T::Killed, None),
        ] {
            for own in [T::Failed, T::Killed] {
                let combined = combine(status(own), Some(&job(job_state)), false);
                assert_eq!(
                    (combined.state, &combined.reason),
                    (state.clone(), &reason),
                    "{job_state}"
                );
                assert!(combined.message.unwrap().contains("SIGTERM"));
                let rest = TaskResult::decode(&combined.data.unwrap()).unwrap();
                assert_eq!((rest.failure, rest.usage.peak_rss_bytes), (None, 5));
            }
        }
    }

    #[test]
    fn failure_stays_if_slurm_did_not_end_the_job() {
        for job in [
            None,
            Some(job(JobState::Failed)),
            Some(job(JobState::Completed)),
        ] {
            let combined = combine(status(TaskState::Failed), job.as_ref(), false);
            assert_eq!(combined, status(TaskState::Failed));
        }
    }

    #[test]
    fn success_is_never_changed() {
        let finished = status(TaskState::Finished);
        assert_eq!(
            combine(finished.clone(), Some(&job(JobState::Cancelled)), true),
            finished
        );
    }

    #[test]
    fn killed_attempts_do_not_count_as_failed() {
        let combined = combine(
            status(TaskState::Failed),
            Some(&job(JobState::Cancelled)),
            true,
        );
        assert_eq!(combined.state, TaskState::Killed);
        let combined = final_status(status(TaskState::Staging), None, true, false);
        assert_eq!(combined.state, TaskState::Killed);
    }

    #[test]
    fn missing_final_update_is_an_infrastructure_failure() {
        let of = |job: Option<&Job>, started| {
            let combined = final_status(status(TaskState::Staging), job, false, started);
            (combined.state, combined.message.unwrap())
        };
        let (state, message) = of(Some(&job(JobState::Failed)), true);
        assert_eq!(state, TaskState::Failed);
        assert!(
            message.contains("job 7") && message.contains("signal 9"),
            "{message}"
        );
        assert_eq!(
            of(Some(&job(JobState::Failed)), false).0,
            TaskState::Dropped
        );
        assert_eq!(
            of(Some(&job(JobState::NodeFailed)), true).0,
            TaskState::Gone
        );
        assert_eq!(of(None, true).0, TaskState::Lost);
    }
}
