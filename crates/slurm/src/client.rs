//! Runs Slurm's commands.

use std::ffi::OsString;
use std::path::PathBuf;
use std::sync::Arc;

use crate::call::{Call, Ended, MAX_OUTPUT_BYTES, Runner, TIME_LIMIT};
use crate::error::SlurmError;
use crate::job::{Job, JobId};
use crate::node::{Node, RESERVED};
use crate::partition::Partition;
use crate::record::Record;
use crate::submission::{JobUser, Submission, job_id};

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
    commands: Arc<Commands>,
    /// The user of the jobs. `None`: that of this process.
    user: Option<JobUser>,
    runner: Option<Arc<dyn Runner>>,
}

impl Slurm {
    pub fn new(commands: Commands) -> Self {
        Self {
            commands: Arc::new(commands),
            user: None,
            runner: None,
        }
    }

    /// Returns the commands for the jobs of another user. The `runner` starts them as that user. Only root needs none.
    #[must_use]
    pub fn for_user(&self, user: JobUser, runner: Option<Arc<dyn Runner>>) -> Self {
        Self {
            commands: Arc::clone(&self.commands),
            user: Some(user),
            runner,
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
        job_id(&self.sbatch(job.arguments()).await?)
    }

    /// Checks that Slurm would accept a job, and submits nothing.
    ///
    /// # Errors
    /// Slurm refuses the job, or does not answer.
    pub async fn test(&self, job: &Submission) -> Result<(), SlurmError> {
        let arguments = [vec!["--test-only".to_owned()], job.arguments()].concat();
        self.sbatch(arguments).await.map(drop)
    }

    async fn sbatch(&self, mut arguments: Vec<String>) -> Result<String, SlurmError> {
        let of_root = self.user.as_ref().filter(|_| self.runner.is_none());
        arguments.extend(of_root.map(|it| format!("--uid={}", it.name)));
        self.run("sbatch", &arguments).await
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
        self.scancel(&[], jobs).await
    }

    /// Sends SIGTERM to the batch scripts of jobs, but not to the processes that they have started.
    ///
    /// # Errors
    /// Slurm does not answer.
    pub async fn terminate(&self, jobs: &[JobId]) -> Result<(), SlurmError> {
        self.scancel(&["--batch", "--signal=TERM"], jobs).await
    }

    /// Sends a signal to the processes that `srun` has started in jobs.
    ///
    /// # Errors
    /// Slurm does not answer.
    pub async fn signal_steps(&self, jobs: &[JobId], signal: i32) -> Result<(), SlurmError> {
        self.scancel(&[&format!("--signal={signal}")], jobs).await
    }

    async fn scancel(&self, options: &[&str], jobs: &[JobId]) -> Result<(), SlurmError> {
        for batch in jobs.chunks(CANCEL_BATCH) {
            let mut arguments = vec!["--quiet".to_owned()];
            arguments.extend(options.iter().map(|text| (*text).to_owned()));
            arguments.extend(batch.iter().map(JobId::to_string));
            match self.run("scancel", &arguments).await {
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

    /// Returns the `ClusterName` of the controller that answers. `None`: it reports none.
    ///
    /// # Errors
    /// The command has failed.
    pub async fn cluster_name(&self) -> Result<Option<String>, SlurmError> {
        let text = self.show(&["show", "config"]).await?;
        let mut settings = text.lines().filter_map(|it| it.split_once('='));
        let name = settings.find(|it| it.0.trim() == "ClusterName");
        Ok(name.map(|it| it.1.trim().to_owned()))
    }

    async fn show(&self, what: &[&str]) -> Result<String, SlurmError> {
        let mut arguments = vec!["--oneliner".to_owned(), "--all".to_owned()];
        arguments.extend(what.iter().map(|word| (*word).to_owned()));
        self.run("scontrol", &arguments).await
    }

    async fn run(&self, name: &'static str, arguments: &[String]) -> Result<String, SlurmError> {
        let program = self.commands.folder.clone().unwrap_or_default().join(name);
        tracing::trace!(program = %program.display(), ?arguments, "running");
        let call = Call {
            program: program.clone(),
            arguments: arguments.to_vec(),
            environment: self.environment(),
        };
        let ended = match &self.runner {
            Some(runner) => runner.run(call).await,
            None => Ok(call.run().await),
        };
        match ended.map_err(|error| SlurmError::Indirect(error.to_string()))? {
            Ended::Exited {
                has_succeeded: true,
                stdout,
                ..
            } => Ok(stdout),
            Ended::Exited { stdout, stderr, .. } => {
                Err(SlurmError::from_output(name, &stderr, &stdout))
            }
            Ended::NotStarted(reason) => Err(SlurmError::Missing { program, reason }),
            Ended::TimedOut => Err(SlurmError::TimedOut {
                command: name,
                limit: TIME_LIMIT,
            }),
            Ended::Unreadable => Err(SlurmError::Unreadable {
                command: name,
                reason: format!("it is unreadable or longer than {MAX_OUTPUT_BYTES} bytes"),
            }),
        }
    }

    /// Returns only a few variables of this process, because `sbatch` passes its environment on to the job. Those of the user
    /// replace some of them, and the operator's settings replace both.
    fn environment(&self) -> Vec<(OsString, OsString)> {
        let of_user = self.user.iter().flat_map(JobUser::variables);
        let configured = self.commands.environment.iter();
        inherited()
            .chain(of_user.map(|(name, value)| (name.into(), value)))
            .chain(configured.map(|(name, value)| (name.into(), value.into())))
            .chain(
                self.commands
                    .config
                    .iter()
                    .map(|it| ("SLURM_CONF".into(), it.into())),
            )
            .collect()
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
            "#!/bin/sh\nfor last; do :; done; echo \"$HOME $USER $LOGNAME $SHELL $last\" > {}\necho 7\n",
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
        let alice = JobUser {
            name: "alice".to_owned(),
            home: "/home/alice".into(),
            shell: "/bin/bash".into(),
        };
        let (slurm, job) = (slurm.for_user(alice, None), Submission::default());
        assert_eq!(slurm.submit(&job).await.unwrap(), JobId(7));
        let seen = std::fs::read_to_string(seen).unwrap();
        assert_eq!(
            seen, "/home/alice alice alice /bin/zsh --uid=alice\n",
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
