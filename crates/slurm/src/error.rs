//! Errors of Slurm's commands: temporary ones, and those that an operator has to correct.

use std::path::PathBuf;
use std::time::Duration;

/// A Slurm command has failed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum SlurmError {
    /// The program cannot be started.
    #[error(
        "cannot run {program}: {reason}; install Slurm's commands (Debian: slurm-client), or configure their folder"
    )]
    Missing { program: PathBuf, reason: String },
    /// The controller does not answer now.
    #[error("{command}: Slurm's controller does not answer: {message}")]
    Unavailable {
        command: &'static str,
        /// The output of the command.
        message: String,
    },
    /// The command took too long and was killed. It may have had an effect.
    #[error("{command}: timed out after {limit:?}")]
    TimedOut {
        command: &'static str,
        limit: Duration,
    },
    /// Something between this process and the command has failed. The command may have had an effect.
    #[error("{0}")]
    Indirect(String),
    /// Slurm refuses the request.
    #[error("{command}: {message}")]
    Refused {
        command: &'static str,
        /// The output of the command.
        message: String,
    },
    /// Slurm refuses the smallest job of the pool in the same way, so the cause is not in this one.
    #[error("{0}; correct the pool or Slurm")]
    RefusedForAll(String),
    #[error("cannot read the output of {command}: {reason}")]
    Unreadable {
        command: &'static str,
        reason: String,
    },
}

/// Messages of the commands while the controller or munge is unavailable; see
/// <https://github.com/SchedMD/slurm/blob/master/src/common/slurm_errno.c>. All other messages are refusals.
const TEMPORARY: [&str; 21] = [
    "Unable to contact slurm controller",
    "Socket timed out",
    "Connection refused",
    "Connection timed out",
    "Connection reset",
    "Communication connection failure",
    "Transport endpoint",
    "Zero Bytes were transmitted",
    "Slurm backup controller in standby mode",
    "Protocol authentication error",
    "Unable to resolve",
    "Resource temporarily unavailable",
    "Message send failure",
    "Message receive failure",
    "Communication shutdown failure",
    "Unexpected missing socket error",
    "Failed to send entire message",
    "Controller is in standby mode",
    "Invalid authentication credential",
    "Authentication credential invalid",
    "Failed to connect to authentication agent",
];

/// Parts of refusals that end without a change of the job: limits from <https://slurm.schedmd.com/resource_limits.html>, and faults
/// of the controller from the file above.
const NOT_NOW: [&str; 11] = [
    "MaxSubmitJob",
    "GrpSubmitJob",
    "Required partition not available",
    "Partition in DOWN state",
    "System submissions disabled",
    "Unable to create job record",
    "I/O error writing script",
    "Error generating job credential",
    "Slurm internal error",
    "Unable to connect to database",
    "Incompatible versions of client and server",
];

impl SlurmError {
    /// Returns the error for the output of a failed command.
    pub(crate) fn from_output(command: &'static str, stderr: &str, stdout: &str) -> Self {
        let mut message = one_line(stderr);
        if message.is_empty() {
            message = one_line(stdout);
        }
        if TEMPORARY.iter().any(|text| message.contains(text)) {
            Self::Unavailable { command, message }
        } else {
            Self::Refused { command, message }
        }
    }

    /// Returns whether the same command may succeed later.
    pub fn is_temporary(&self) -> bool {
        matches!(
            self,
            Self::Unavailable { .. } | Self::TimedOut { .. } | Self::Indirect(_)
        )
    }

    /// Returns whether Slurm has refused the request, and waiting would not help.
    #[must_use]
    pub fn is_lasting_refusal(&self) -> bool {
        matches!(self, Self::Refused { .. }) && !self.is_not_now()
    }

    /// Returns whether Slurm takes no further job now, for example until another job of the user has ended.
    pub fn is_not_now(&self) -> bool {
        match self {
            Self::Refused { message, .. } => NOT_NOW.iter().any(|it| message.contains(it)),
            Self::Missing { .. } | Self::RefusedForAll(_) => true,
            Self::Unavailable { .. }
            | Self::TimedOut { .. }
            | Self::Indirect(_)
            | Self::Unreadable { .. } => false,
        }
    }

    /// Compares the refusal of a job with the error of [`Slurm::test`](crate::Slurm::test) for a job without options of a step.
    #[must_use]
    pub fn beside(self, of_plain_job: &Self) -> Self {
        let cause = |error: &Self| {
            let text = error
                .to_string()
                .replace("Batch job submission failed: ", "");
            text.replace("allocation failure: ", "")
        };
        // A site can refuse the plain job for a reason of its own, like a minimum of GPUs.
        match cause(&self) == cause(of_plain_job) {
            true => Self::RefusedForAll(self.to_string()),
            false => self,
        }
    }

    /// Returns whether the command may have had an effect.
    pub fn is_uncertain(&self) -> bool {
        // The controller may have handled the request before the connection was lost.
        self.is_temporary() || matches!(self, Self::Unreadable { .. })
    }
}

/// Returns the text in one line, without the program's name.
fn one_line(text: &str) -> String {
    let lines = text.lines().filter_map(|line| {
        let line = line.trim();
        let line = line.split_once(": error: ").map_or(line, |(_, rest)| rest);
        (!line.is_empty()).then_some(line)
    });
    let mut all = lines.collect::<Vec<_>>().join("; ");
    if let Some((end, _)) = all.char_indices().nth(500) {
        all.truncate(end);
    }
    all
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn temporary_errors_are_recognized() {
        let of = |stderr| SlurmError::from_output("sbatch", stderr, "");
        for (stderr, temporary) in [
            (
                "sbatch: error: Batch job submission failed: Unable to contact slurm controller (connect failure)\n",
                true,
            ),
            (
                "slurm_load_jobs error: Socket timed out on send/recv operation\n",
                true,
            ),
            (
                "sbatch: error: invalid partition specified: nope\nsbatch: error: Batch job submission failed: Invalid partition name specified\n",
                false,
            ),
        ] {
            assert_eq!(of(stderr).is_temporary(), temporary, "{stderr}");
        }
        assert_eq!(
            of("sbatch: error: a\n\nsbatch: error: b\n").to_string(),
            "sbatch: a; b"
        );
    }

    #[test]
    fn long_message_is_cut_between_characters() {
        let long = "é".repeat(10_000);
        let SlurmError::Refused { message, .. } = SlurmError::from_output("squeue", &long, "")
        else {
            panic!("a refusal")
        };
        assert_eq!(message.chars().count(), 500);
    }
}
