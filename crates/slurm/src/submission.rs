//! Jobs to submit, as arguments of `sbatch`.

use std::ffi::OsString;
use std::path::PathBuf;

use crate::error::SlurmError;
use crate::job::JobId;

/// A job. Its amounts are those of each task.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Submission {
    /// The job can be found by this name.
    pub name: String,
    /// Shown in the queue.
    pub comment: String,
    /// The text of the batch script, for `sh`.
    pub script: String,
    /// The working directory.
    pub folder: PathBuf,
    /// The file for the output.
    pub output: PathBuf,
    pub partition: String,
    /// Nodes that Slurm must not choose.
    pub excluded: Vec<String>,
    /// For more than one task, the command must be `srun`.
    pub tasks: u32,
    pub distinct_nodes: bool,
    /// Further arguments of `sbatch`. They override the others.
    pub options: Vec<String>,
    pub cpus: u64,
    /// At least 1, because Slurm takes 0 for all memory of the node.
    pub mem_mib: u64,
    pub gpus: u64,
    /// The account to charge.
    pub account: Option<String>,
    /// The quality of service.
    pub qos: Option<String>,
    pub reservation: Option<String>,
    /// `None`: the partition's default applies.
    pub time_limit_minutes: Option<u64>,
}

/// A user that jobs run as.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct JobUser {
    pub name: String,
    pub home: PathBuf,
    pub shell: PathBuf,
}

impl JobUser {
    /// Returns the variables that describe the user of a process. Otherwise a job would get those of this process.
    pub(crate) fn variables(&self) -> [(&'static str, OsString); 4] {
        [
            ("HOME", self.home.clone().into()),
            ("USER", self.name.clone().into()),
            ("LOGNAME", self.name.clone().into()),
            ("SHELL", self.shell.clone().into()),
        ]
    }
}

impl Submission {
    /// Returns the arguments of `sbatch`.
    pub(crate) fn arguments(&self) -> Vec<String> {
        let mut arguments = vec![
            "--parsable".to_owned(),
            // Retries are up to the caller. If Slurm started the job again, the same attempt would run twice.
            "--no-requeue".to_owned(),
        ];
        let mut set = |name: &str, value: &str| arguments.push(format!("--{name}={value}"));
        set("cpus-per-task", &self.cpus.max(1).to_string());
        let (tasks, mem_mib) = (self.tasks.max(1).to_string(), self.mem_mib.max(1));
        set("ntasks", &tasks);
        let is_one_per_node = self.tasks <= 1 || self.distinct_nodes;
        if is_one_per_node {
            set("nodes", &tasks);
            set("mem", &format!("{mem_mib}M"));
        } else {
            set(
                "mem-per-cpu",
                &format!("{}M", mem_mib.div_ceil(self.cpus.max(1))),
            );
        }
        set("job-name", &self.name);
        set("chdir", &self.folder.display().to_string());
        // A percent sign starts a pattern in this option.
        set(
            "output",
            &self.output.display().to_string().replace('%', "%%"),
        );
        set("open-mode", "append");
        match self.gpus {
            0 => {}
            gpus if is_one_per_node => set("gres", &format!("gpu:{gpus}")),
            gpus => set("gpus-per-task", &gpus.to_string()),
        }
        if let Some(minutes) = self.time_limit_minutes {
            set("time", &minutes.to_string());
        }
        for (name, value) in [
            ("partition", Some(&self.partition)),
            ("comment", Some(&self.comment)),
            ("exclude", Some(&self.excluded.join(","))),
            ("account", self.account.as_ref()),
            ("qos", self.qos.as_ref()),
            ("reservation", self.reservation.as_ref()),
        ] {
            if let Some(value) = value.filter(|value| !value.is_empty()) {
                set(name, value);
            }
        }
        set("wrap", &self.script);
        arguments.extend_from_slice(&self.options);
        arguments
    }
}

/// Parses the output of `sbatch --parsable`: a job id, and perhaps the name of a cluster.
pub(crate) fn job_id(stdout: &str) -> Result<JobId, SlurmError> {
    let line = stdout.trim();
    line.split(';')
        .next()
        .and_then(|id| id.parse().ok())
        .map(JobId)
        .ok_or_else(|| SlurmError::Unreadable {
            command: "sbatch",
            reason: format!(
                "no job id in {:?}",
                line.chars().take(200).collect::<String>()
            ),
        })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn job() -> Submission {
        Submission {
            name: "a.b.1".to_owned(),
            script: "exec /bin/x '5 $HOME'".to_owned(),
            folder: "/tmp/a%b".into(),
            output: "/tmp/a%b/log".into(),
            partition: "main".to_owned(),
            ..Submission::default()
        }
    }

    #[test]
    fn unset_options_are_left_out() {
        let arguments = job().arguments();
        for absent in ["--account", "--gres", "--time", "--exclude"] {
            assert!(!arguments.iter().any(|a| a.starts_with(absent)), "{absent}");
        }
        for present in [
            "--no-requeue",
            "--cpus-per-task=1",
            "--mem=1M",
            "--chdir=/tmp/a%b",
            "--output=/tmp/a%%b/log",
            "--wrap=exec /bin/x '5 $HOME'",
        ] {
            assert!(arguments.contains(&present.to_owned()), "{arguments:?}");
        }
    }

    #[test]
    fn all_options_are_passed() {
        let full = Submission {
            excluded: vec!["n1".to_owned()],
            gpus: 2,
            account: Some("ml".to_owned()),
            qos: Some("high".to_owned()),
            reservation: Some("night".to_owned()),
            time_limit_minutes: Some(90),
            ..job()
        };
        let arguments = full.arguments();
        for present in [
            "--exclude=n1",
            "--gres=gpu:2",
            "--account=ml",
            "--qos=high",
            "--reservation=night",
            "--time=90",
        ] {
            assert!(arguments.contains(&present.to_owned()), "{arguments:?}");
        }
    }

    #[test]
    fn job_id_is_parsed_with_and_without_a_cluster() {
        assert_eq!(job_id("17\n").unwrap(), JobId(17));
        assert_eq!(job_id("17;west\n").unwrap(), JobId(17));
        assert!(job_id("Submitted batch job 17").is_err());
    }
}
