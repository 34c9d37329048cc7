//! Runs Slurm's commands.

use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;

use tokio::io::{AsyncRead, AsyncReadExt};
use tokio::process::Command;
use tokio::time::timeout;

use crate::error::SlurmError;
use crate::job::{Job, JobId};
use crate::node::{Node, RESERVED};
use crate::partition::Partition;
use crate::record::Record;
use crate::submission::{JobUser, Submission, job_id};

/// Longest time of a command. If the controller does not answer, commands end by themselves after ten seconds
/// (`MessageTimeout`).
const TIME_LIMIT: Duration = Duration::from_secs(60);
/// Longest output of a command, enough for 100,000 jobs.
const MAX_OUTPUT_BYTES: u64 = 64 << 20;
/// Most jobs per `scancel`.
const CANCEL_BATCH: usize = 500;

/// Where the commands are, and their environment.
#[derive(Debug, Clone, Default)]
pub struct Commands {
    /// The folder of the commands. `None`: they are found with `PATH`.
    pub folder: Option<PathBuf>,
    /// The path of `slurm.conf`, if it is not the default.
    pub config: Option<PathBuf>,
    /// Variables for jobs. `sbatch` passes its own environment on to them.
    pub environment: Vec<(String, String)>,
}

/// Slurm's commands. Cheap to clone.
#[derive(Debug, Clone)]
pub struct Slurm {
    commands: std::sync::Arc<Commands>,
}

impl Slurm {
    pub fn new(commands: Commands) -> Self {
        Self {
            commands: std::sync::Arc::new(commands),
        }
    }

    /// Checks that all commands can be started.
    ///
    /// # Errors
    /// A command is missing.
    pub async fn check(&self) -> Result<(), SlurmError> {
        for program in ["sbatch", "scancel", "squeue", "scontrol"] {
            self.run(program, &["--version".to_owned()]).await?;
        }
        Ok(())
    }

    /// Submits a job. After an [uncertain](SlurmError::is_uncertain) error, the job may exist all the same. It can then be
    /// found by its name.
    ///
    /// # Errors
    /// Slurm refuses the job, or its answer is missing.
    pub async fn submit(&self, job: &Submission) -> Result<JobId, SlurmError> {
        let of_user = job.user.iter().flat_map(JobUser::variables);
        let environment: Vec<(&str, OsString)> = of_user.collect();
        job_id(
            &self
                .run_with("sbatch", &job.arguments(), environment)
                .await?,
        )
    }

    /// Checks that Slurm would accept a job, and submits nothing.
    ///
    /// # Errors
    /// Slurm refuses the job, or does not answer.
    pub async fn test(&self, job: &Submission) -> Result<(), SlurmError> {
        let arguments = [vec!["--test-only".to_owned()], job.arguments()].concat();
        self.run("sbatch", &arguments).await.map(drop)
    }

    /// Returns all jobs of a user, including those that have ended within the last `MinJobAge` (five minutes by default).
    ///
    /// # Errors
    /// Slurm does not answer, or the answer is invalid.
    pub async fn jobs(&self, user: &str) -> Result<Vec<Job>, SlurmError> {
        let arguments = [
            "--noheader".to_owned(),
            "--states=all".to_owned(),
            // Also hidden partitions.
            "--all".to_owned(),
            format!("--user={user}"),
            format!("--Format={}", Job::FORMAT),
        ];
        Job::parse_all(&self.run("squeue", &arguments).await?)
    }

    /// Cancels jobs. Pending jobs leave the queue. Running jobs get SIGTERM, and SIGKILL after `KillWait`. Unknown jobs and
    /// jobs that have ended are ignored.
    ///
    /// # Errors
    /// Slurm does not answer.
    pub async fn cancel(&self, jobs: &[JobId]) -> Result<(), SlurmError> {
        self.each("scancel", &["--quiet"], jobs).await
    }

    /// Sends SIGTERM to the batch scripts of jobs, but not to the processes that they have started.
    ///
    /// # Errors
    /// Slurm does not answer.
    pub async fn terminate(&self, jobs: &[JobId]) -> Result<(), SlurmError> {
        self.each("scancel", &["--quiet", "--batch", "--signal=TERM"], jobs)
            .await
    }

    /// Sends a signal to the processes that `srun` has started in jobs.
    ///
    /// # Errors
    /// Slurm does not answer.
    pub async fn signal_steps(&self, jobs: &[JobId], signal: i32) -> Result<(), SlurmError> {
        self.each("scancel", &["--quiet", &format!("--signal={signal}")], jobs)
            .await
    }

    async fn each(
        &self,
        program: &'static str,
        options: &[&str],
        jobs: &[JobId],
    ) -> Result<(), SlurmError> {
        for batch in jobs.chunks(CANCEL_BATCH) {
            let mut arguments: Vec<String> =
                options.iter().map(|text| (*text).to_owned()).collect();
            arguments.extend(batch.iter().map(JobId::to_string));
            match self.run(program, &arguments).await {
                // One of the jobs has ended already. The others were handled.
                Err(SlurmError::Refused { message, .. }) => {
                    tracing::debug!(message, "some jobs had ended already");
                }
                other => {
                    other?;
                }
            }
        }
        Ok(())
    }

    /// Returns the nodes of a reservation, or else all nodes.
    ///
    /// # Errors
    /// Slurm does not answer.
    pub async fn nodes(&self, reservation: Option<&str>) -> Result<Vec<Node>, SlurmError> {
        let text = self.show(&["--details", "show", "nodes"]).await?;
        let mut nodes: Vec<Node> = text.lines().filter_map(Node::parse).collect();
        let Some(reservation) = reservation else {
            return Ok(nodes);
        };
        let text = self.show(&["show", "reservation", reservation]).await?;
        let names = match Record::parse(text.trim()).get("Nodes") {
            Some(list) => self.show(&["show", "hostnames", list]).await?,
            None => String::new(),
        };
        let names: std::collections::BTreeSet<&str> = names.split_whitespace().collect();
        nodes.retain(|node| names.contains(node.name.as_str()));
        for node in &mut nodes {
            // Jobs of the reservation may run there.
            node.states
                .retain(|state| !RESERVED.contains(&state.as_str()));
        }
        Ok(nodes)
    }

    /// Returns a partition.
    ///
    /// # Errors
    /// The partition does not exist, or Slurm does not answer.
    pub async fn partition(&self, name: &str) -> Result<Partition, SlurmError> {
        let text = self.show(&["show", "partition", name]).await?;
        let partition = text.lines().find_map(Partition::parse);
        partition.ok_or_else(|| SlurmError::Unreadable {
            command: "scontrol",
            reason: format!("partition {name:?} is missing"),
        })
    }

    async fn show(&self, what: &[&str]) -> Result<String, SlurmError> {
        let mut arguments = vec!["--oneliner".to_owned(), "--all".to_owned()];
        arguments.extend(what.iter().map(|word| (*word).to_owned()));
        self.run("scontrol", &arguments).await
    }

    async fn run(&self, name: &'static str, arguments: &[String]) -> Result<String, SlurmError> {
        self.run_with(name, arguments, Vec::new()).await
    }

    async fn run_with(
        &self,
        name: &'static str,
        arguments: &[String],
        environment: Vec<(&str, OsString)>,
    ) -> Result<String, SlurmError> {
        let program = match &self.commands.folder {
            Some(folder) => folder.join(name),
            None => PathBuf::from(name),
        };
        tracing::trace!(program = %program.display(), ?arguments, "running");
        let missing = |error: std::io::Error| SlurmError::Missing {
            program: program.clone(),
            reason: error.to_string(),
        };
        let mut child = self
            .command(&program, environment)
            .args(arguments)
            .spawn()
            .map_err(missing)?;
        let (stdout, stderr) = (child.stdout.take(), child.stderr.take());
        let whole = async {
            let (stdout, stderr) = tokio::join!(read(stdout), read(stderr));
            (child.wait().await, stdout, stderr)
        };
        // After a timeout, the child is dropped, which kills it.
        let (status, stdout, stderr) =
            timeout(TIME_LIMIT, whole)
                .await
                .map_err(|_| SlurmError::TimedOut {
                    command: name,
                    limit: TIME_LIMIT,
                })?;
        let (Ok(status), Some(stdout), Some(stderr)) = (status, stdout, stderr) else {
            return Err(SlurmError::Unreadable {
                command: name,
                reason: format!("it is unreadable or longer than {MAX_OUTPUT_BYTES} bytes"),
            });
        };
        if status.success() {
            Ok(stdout)
        } else {
            Err(SlurmError::from_output(name, &stderr, &stdout))
        }
    }

    /// Returns a command with only a few variables of this process, because `sbatch` passes its environment on to the job.
    /// `environment` replaces some of them, and the operator's settings replace both.
    fn command(&self, program: &Path, environment: Vec<(&str, OsString)>) -> Command {
        let mut command = Command::new(program);
        command
            .env_clear()
            .envs(inherited())
            .envs(environment)
            .envs(self.commands.environment.iter().cloned())
            .stdin(Stdio::null())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .kill_on_drop(true);
        if let Some(config) = &self.commands.config {
            command.env("SLURM_CONF", config);
        }
        command
    }
}

/// Returns variables that programs expect, and those that lead Slurm's commands to their cluster.
fn inherited() -> impl Iterator<Item = (OsString, OsString)> {
    [
        "PATH",
        "HOME",
        "USER",
        "LOGNAME",
        "SHELL",
        "LANG",
        "LC_ALL",
        "TZ",
        "SLURM_CONF",
        "SLURM_CONF_SERVER",
        "LD_LIBRARY_PATH",
    ]
    .into_iter()
    .filter_map(|name| Some((OsString::from(name), std::env::var_os(name)?)))
}

/// Returns the output. `None`: it is too long, or cannot be read.
async fn read(pipe: Option<impl AsyncRead + Unpin>) -> Option<String> {
    let mut bytes = Vec::new();
    let mut pipe = pipe?.take(MAX_OUTPUT_BYTES + 1);
    pipe.read_to_end(&mut bytes).await.ok()?;
    (bytes.len() as u64 <= MAX_OUTPUT_BYTES).then(|| String::from_utf8_lossy(&bytes).into_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn missing_command_is_reported_with_a_remedy() {
        let slurm = Slurm::new(Commands {
            folder: Some("/nowhere".into()),
            ..Commands::default()
        });
        let error = slurm.check().await.unwrap_err().to_string();
        assert!(
            error.contains("/nowhere/sbatch") && error.contains("slurm-client"),
            "{error}"
        );
    }

    #[tokio::test]
    async fn job_of_another_user_gets_that_users_home() {
        let folder = tempfile::tempdir().unwrap();
        let seen = folder.path().join("seen");
        let program = folder.path().join("sbatch");
        let script = format!(
            "#!/bin/sh\necho \"$HOME $USER $LOGNAME $SHELL\" > {}\necho 7\n",
            seen.display()
        );
        std::fs::write(&program, script).unwrap();
        let mode = std::os::unix::fs::PermissionsExt::from_mode(0o755);
        std::fs::set_permissions(&program, mode).unwrap();
        let slurm = Slurm::new(Commands {
            folder: Some(folder.path().to_owned()),
            environment: vec![("SHELL".to_owned(), "/bin/zsh".to_owned())],
            ..Commands::default()
        });
        let job = Submission {
            user: Some(JobUser {
                name: "alice".to_owned(),
                home: "/home/alice".into(),
                shell: "/bin/bash".into(),
            }),
            ..Submission::default()
        };
        assert_eq!(slurm.submit(&job).await.unwrap(), JobId(7));
        let seen = std::fs::read_to_string(seen).unwrap();
        assert_eq!(
            seen, "/home/alice alice alice /bin/zsh\n",
            "the operator's settings win"
        );
    }

    #[tokio::test]
    async fn failed_command_is_an_error() {
        let folder = tempfile::tempdir().unwrap();
        // A program with the right name that always fails.
        std::os::unix::fs::symlink("/bin/false", folder.path().join("squeue")).unwrap();
        let slurm = Slurm::new(Commands {
            folder: Some(folder.path().to_owned()),
            ..Commands::default()
        });
        assert!(matches!(
            slurm.jobs("root").await,
            Err(SlurmError::Refused {
                command: "squeue",
                ..
            })
        ));
    }
}
