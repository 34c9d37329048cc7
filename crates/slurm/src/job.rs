//! Jobs, as `squeue` lists them.

use std::fmt;

use crate::error::SlurmError;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct JobId(pub u64);

impl fmt::Display for JobId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// The state of a job. Slurm has more states; see "JOB STATE CODES" in <https://slurm.schedmd.com/squeue.html>.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum JobState {
    /// Waits for resources.
    Pending,
    /// The script runs, or is about to start.
    Running,
    /// The script has ended, and Slurm is cleaning up.
    Completing,
    /// Ended with exit code 0.
    Completed,
    /// Ended with another exit code.
    Failed,
    /// Ended by `scancel`.
    Cancelled,
    /// Reached its time limit or deadline.
    Timeout,
    OutOfMemory,
    /// Its node has failed or could not be started.
    NodeFailed,
    /// Ended in favor of a job with a higher priority.
    Preempted,
}

impl JobState {
    /// Parses a state. An unknown state of a newer Slurm counts as running, so that the job is checked again.
    fn parse(text: &str) -> Self {
        match text {
            "PENDING" | "CONFIGURING" | "REQUEUED" | "REQUEUE_HOLD" | "REQUEUE_FED"
            | "SPECIAL_EXIT" | "RESV_DEL_HOLD" => Self::Pending,
            "COMPLETING" | "STAGE_OUT" => Self::Completing,
            "COMPLETED" => Self::Completed,
            "FAILED" => Self::Failed,
            "CANCELLED" | "REVOKED" => Self::Cancelled,
            "TIMEOUT" | "DEADLINE" => Self::Timeout,
            "OUT_OF_MEMORY" => Self::OutOfMemory,
            "NODE_FAIL" | "BOOT_FAIL" | "LAUNCH_FAILED" | "RECONFIG_FAIL" => Self::NodeFailed,
            "PREEMPTED" => Self::Preempted,
            _ => Self::Running,
        }
    }

    /// Returns whether nothing of the job runs any more.
    pub fn has_ended(self) -> bool {
        !matches!(self, Self::Pending | Self::Running | Self::Completing)
    }
}

impl fmt::Display for JobState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Pending => "pending",
            Self::Running => "running",
            Self::Completing => "completing",
            Self::Completed => "completed",
            Self::Failed => "failed",
            Self::Cancelled => "cancelled",
            Self::Timeout => "ended by its time limit",
            Self::OutOfMemory => "out of memory",
            Self::NodeFailed => "lost with its node",
            Self::Preempted => "preempted",
        })
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Job {
    pub id: JobId,
    pub state: JobState,
    /// The node of the script. `None`: the job has not started.
    pub node: Option<String>,
    /// The result of the script, as `wait(2)` returns it: exit code × 256 + signal.
    pub wait_status: u32,
    /// Slurm's reason why the job waits or has ended.
    pub reason: String,
    pub name: String,
}

impl Job {
    /// The argument of `squeue --Format` for [`parse`](Self::parse). The name is last, because it may contain any character.
    pub(crate) const FORMAT: &'static str =
        "JobID:|,State:|,BatchHost:|,exit_code:|,Reason:|,Name:|";

    /// Parses the output of `squeue`. Invalid lines are skipped: the name of a job may contain a line break, and such a job
    /// must not hide the others.
    ///
    /// # Errors
    /// All lines are invalid.
    pub(crate) fn parse_all(text: &str) -> Result<Vec<Self>, SlurmError> {
        let mut jobs = Vec::new();
        let mut unreadable = None;
        for line in text.lines() {
            match Self::parse(line) {
                Ok(job) => jobs.extend(job),
                Err(error) => {
                    tracing::debug!(%error, "ignored a line of squeue");
                    unreadable.get_or_insert(error);
                }
            }
        }
        match unreadable {
            Some(error) if jobs.is_empty() => Err(error),
            _ => Ok(jobs),
        }
    }

    /// Parses one line. Returns `None` if it is empty.
    fn parse(line: &str) -> Result<Option<Self>, SlurmError> {
        if line.trim().is_empty() {
            return Ok(None);
        }
        let unreadable = |what: &str| SlurmError::Unreadable {
            command: "squeue",
            reason: format!("{what} in {:?}", line.chars().take(200).collect::<String>()),
        };
        let mut fields = line.splitn(6, '|').map(str::trim);
        let mut next = || fields.next().ok_or_else(|| unreadable("too few fields"));
        let (id, state, node, wait_status, reason, name) =
            (next()?, next()?, next()?, next()?, next()?, next()?);
        let id = id.parse().map_err(|_| unreadable("invalid job id"))?;
        let number = |text: &str| text.parse::<u32>().unwrap_or(0);
        let no_node = ["", "n/a", "(null)"].contains(&node);
        Ok(Some(Self {
            id: JobId(id),
            state: JobState::parse(state),
            node: (!no_node).then(|| node.to_owned()),
            wait_status: match wait_status.split_once(':') {
                // Since Slurm 23.02: the exit code and the signal.
                Some((code, signal)) => (number(code) << 8) | number(signal),
                None => number(wait_status),
            },
            reason: reason.to_owned(),
            name: name.strip_suffix('|').unwrap_or(name).to_owned(),
        }))
    }

    /// Returns whether the job is the next one for resources, or waits for other jobs of its user or account.
    pub fn lacks_room(&self) -> bool {
        let reason = self.reason.as_str();
        let is_limit = ["PerUser", "PerAccount", "Grp", "MaxJobs"]
            .iter()
            .any(|it| reason.contains(it));
        let is_about_time = reason.contains("Minutes") || reason.contains("Wall");
        reason == "Resources" || is_limit && !is_about_time
    }

    /// Returns the result of the script as text.
    pub fn exit(&self) -> String {
        match (self.wait_status >> 8, self.wait_status & 0x7f) {
            (code, 0) => format!("exit code {code}"),
            (_, signal) => format!("signal {signal}"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The lines are from Slurm 22.05.
    #[test]
    fn squeue_lines_are_parsed() {
        let lines = "\
1|CANCELLED|n1|15|None|flow-01abc.step.2-3.1|
2|FAILED|n1|768|NonZeroExitCode|a|b|
4|PENDING|n/a|0|ReqNodeNotAvail, UnavailableNodes:n2|c|

";
        let jobs: Vec<Job> = lines
            .lines()
            .filter_map(|line| Job::parse(line).unwrap())
            .collect();
        assert_eq!(jobs.len(), 3);
        assert_eq!(jobs[0].name, "flow-01abc.step.2-3.1");
        assert_eq!(
            (jobs[0].state, jobs[0].exit().as_str()),
            (JobState::Cancelled, "signal 15")
        );
        assert_eq!(
            (jobs[1].name.as_str(), jobs[1].exit().as_str()),
            ("a|b", "exit code 3")
        );
        assert_eq!(jobs[2].node, None);
        assert!(!jobs[2].lacks_room());
    }

    #[test]
    fn invalid_lines_are_errors() {
        for line in ["slurm_load_jobs", "x|RUNNING|n|0|None|a", "1|RUNNING"] {
            assert!(Job::parse(line).is_err(), "{line}");
        }
    }

    #[test]
    fn job_name_with_a_line_break_hides_no_other_job() {
        let text = "1|RUNNING|n1|0|None|odd\nname|\n2|PENDING|n/a|0|Priority|a.b.1|\n";
        let jobs = Job::parse_all(text).unwrap();
        let names: Vec<&str> = jobs.iter().map(|job| job.name.as_str()).collect();
        assert_eq!(names, ["odd", "a.b.1"]);
        assert!(Job::parse_all("slurm_load_jobs: unexpected text\n").is_err());
        assert_eq!(Job::parse_all("\n").unwrap(), []);
    }

    #[test]
    fn unknown_state_counts_as_running() {
        assert!(!JobState::parse("EXPEDITING").has_ended());
        for ended in ["COMPLETED", "BOOT_FAIL", "DEADLINE", "PREEMPTED"] {
            assert!(JobState::parse(ended).has_ended(), "{ended}");
        }
    }
}
