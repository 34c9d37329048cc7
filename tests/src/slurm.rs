//! A real Slurm cluster on this machine for one test: munge, a controller and a few nodes, with a folder,
//! ports and a key of their own.

use std::fmt::Write as _;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Output, Stdio};
use std::time::Duration;

use meson_launcher::{Process, config, free_ports};

use crate::{available, pause, text, wait_for};

const SOON: Duration = crate::DEADLINE;
/// Debian's folder for daemons. The path of a normal user does not contain it.
const DAEMONS: &str = "/usr/sbin";

/// A node: name, number of processors (even, except for the first node) and memory in MiB.
pub type NodeSize = (&'static str, u32, u32);

pub struct Slurm {
    folder: tempfile::TempDir,
    munge: Option<Process>,
    controller: Option<Process>,
    nodes: Vec<Process>,
}

impl Slurm {
    /// Starts a cluster and waits until its nodes are idle. Returns `None` if Slurm is not installed.
    pub fn start(nodes: &[NodeSize]) -> Option<Self> {
        let there = ["slurmctld", "slurmd", "munged"]
            .iter()
            .all(|daemon| Path::new(DAEMONS).join(daemon).exists());
        if !available("slurm", there) {
            return None;
        }
        let folder = tempfile::Builder::new()
            .prefix("slurm")
            .tempdir()
            .expect("a folder");
        std::fs::set_permissions(folder.path(), std::fs::Permissions::from_mode(0o755))
            .expect("our own folder");
        let mut slurm = Self {
            folder,
            munge: None,
            controller: None,
            nodes: Vec::new(),
        };
        slurm.configure(nodes);
        slurm.start_munge();
        slurm.start_controller();
        for (name, _, _) in nodes {
            let node = slurm.daemon("slurmd", &["-D", "-N", name], name);
            slurm.nodes.push(node);
        }
        slurm.wait_for_nodes(nodes.len());
        Some(slurm)
    }

    /// Returns the path of the configuration that Slurm's commands need.
    pub fn config(&self) -> PathBuf {
        self.folder.path().join("slurm.conf")
    }

    /// Returns the folder that coordinators and nodes share.
    pub fn shared(&self) -> PathBuf {
        self.folder.path().join("shared")
    }

    /// Returns the configuration of a pool on this cluster, with `more` settings.
    pub fn pool(&self, more: &str) -> String {
        let mut path = std::env::var("PATH").unwrap_or_default();
        path.push_str(":/usr/bin:/bin");
        // A TOML table must not have the same key twice.
        let user = if more.contains("user = ") {
            String::new()
        } else {
            format!("user = {:?}", user())
        };
        format!(
            r#"
[[pool]]
kind = "slurm"
partition = "main"
spool = "{shared}"
slurm_conf = "{config}"
poll_ms = 300
executor = {{ command = "{executor}", cache = "" }}
environment = {{ PATH = "{path}" }}
# The first node has GPUs, and is often the only one.
keep_gpus = false
{user}
{more}
"#,
            shared = self.shared().display(),
            config = self.config().display(),
            executor = crate::binaries().join("meson-executor").display(),
        )
    }

    fn configure(&self, nodes: &[NodeSize]) {
        let root = self.folder.path();
        for folder in ["munge", "state", "shared"] {
            std::fs::create_dir_all(root.join(folder)).expect("our own folder");
        }
        let host = meson_procfs::hostname().expect("this machine has a name");
        let ports = free_ports(nodes.len() + 1).expect("free ports");
        let mut text = format!(
            "\
ClusterName=test
SlurmctldHost={host}(127.0.0.1)
SlurmctldPort={}
SlurmUser={user}
SlurmdUser={user}
AuthType=auth/munge
AuthInfo=socket={root}/munge/socket
CredType=cred/munge
StateSaveLocation={root}/state
SlurmdSpoolDir={root}/spool-%n
SlurmctldPidFile={root}/slurmctld.pid
SlurmdPidFile={root}/slurmd-%n.pid
SlurmctldLogFile={root}/slurmctld.log
SlurmdLogFile={root}/slurmd-%n.log
# No control groups: a container on a laptop has none to give.
ProctrackType=proctrack/linuxproc
TaskPlugin=task/none
JobAcctGatherType=jobacct_gather/none
SwitchType=switch/none
MpiDefault=none
SelectType=select/cons_tres
SelectTypeParameters=CR_CPU_Memory
SlurmdParameters=config_overrides
SchedulerParameters=sched_interval=1,sched_min_interval=100000,batch_sched_delay=1
GresTypes=gpu
ReturnToService=2
KillWait=30
MessageTimeout=10
",
            ports[0],
            user = user(),
            root = root.display(),
        );
        let mut names = Vec::new();
        for ((name, cpus, mem), port) in nodes.iter().zip(&ports[1..]) {
            std::fs::create_dir_all(root.join(format!("spool-{name}"))).expect("our own folder");
            // The first node has features and GPUs. The others have cores with two threads, which Slurm
            // allocates as a whole.
            let special = if names.is_empty() {
                "Feature=ssd,rack=a Gres=gpu:2".to_owned()
            } else {
                format!("Sockets=1 CoresPerSocket={} ThreadsPerCore=2", cpus / 2)
            };
            names.push(*name);
            let _ = writeln!(
                text,
                "NodeName={name} NodeHostname={host} NodeAddr=127.0.0.1 Port={port} CPUs={cpus} RealMemory={mem} {special}"
            );
        }
        let _ = writeln!(
            text,
            "PartitionName=main Nodes={} Default=YES MaxTime=2-0 DefaultTime=60 State=UP",
            names.join(",")
        );
        std::fs::write(self.config(), text).expect("our own folder");
        // Devices that exist on every machine take the place of GPUs.
        let gres = format!("NodeName={} Name=gpu File=/dev/null,/dev/zero\n", names[0]);
        std::fs::write(root.join("gres.conf"), gres).expect("our own folder");
    }

    fn start_munge(&mut self) {
        let folder = self.folder.path().join("munge");
        let key = folder.join("key");
        let random: Vec<u8> = (0..64)
            .flat_map(|_| *uuid::Uuid::new_v4().as_bytes())
            .collect();
        std::fs::write(&key, random).expect("our own folder");
        std::fs::set_permissions(&key, std::fs::Permissions::from_mode(0o600))
            .expect("our own file");
        let option = |name: &str, file: &str| format!("--{name}={}", folder.join(file).display());
        let options = [
            "--foreground".to_owned(),
            // munge refuses a folder below one that all users can write to, unless it is forced.
            "--force".to_owned(),
            option("key-file", "key"),
            option("socket", "socket"),
            option("pid-file", "pid"),
            option("log-file", "log"),
            option("seed-file", "seed"),
        ];
        let options: Vec<&str> = options.iter().map(String::as_str).collect();
        self.munge = Some(self.daemon("munged", &options, "munged"));
        wait_for("munge is there", SOON, || {
            folder.join("socket").exists().then_some(())
        });
    }

    fn start_controller(&mut self) {
        self.controller = Some(self.daemon("slurmctld", &["-D"], "slurmctld"));
        wait_for("Slurm's controller answers", SOON, || {
            self.command("scontrol", &["ping"])
                .status
                .success()
                .then_some(())
        });
    }

    fn wait_for_nodes(&self, count: usize) {
        wait_for(&format!("{count} nodes are idle"), SOON, || {
            let output = self.command("sinfo", &["--noheader", "--Node", "--format=%N %T"]);
            let idle = String::from_utf8_lossy(&output.stdout);
            let idle = idle.lines().filter(|line| line.ends_with(" idle")).count();
            (idle == count).then_some(())
        });
    }

    /// Starts a daemon that ends with the calling thread, even if that thread panics.
    fn daemon(&self, program: &str, arguments: &[&str], log: &str) -> Process {
        let log = self.folder.path().join(format!("{log}.out"));
        let mut command = Command::new("setpriv");
        command
            .args(["--pdeathsig", "KILL"])
            .arg(Path::new(DAEMONS).join(program))
            .args(arguments)
            .env("SLURM_CONF", self.config());
        Process::spawn(&mut command, &log).expect("it is installed")
    }

    /// Runs a Slurm command.
    pub fn command(&self, program: &str, arguments: &[&str]) -> Output {
        Command::new(program)
            .args(arguments)
            .env("SLURM_CONF", self.config())
            .stdin(Stdio::null())
            .output()
            .expect("it is installed")
    }

    /// Runs a Slurm command that must succeed.
    pub fn run(&self, program: &str, arguments: &[&str]) -> String {
        let output = self.command(program, arguments);
        assert!(
            output.status.success(),
            "{program} {arguments:?}: {}",
            text(&output)
        );
        String::from_utf8_lossy(&output.stdout).into_owned()
    }

    /// Returns number and name of all jobs that have not ended.
    pub fn live_jobs(&self) -> Vec<(String, String)> {
        let text = self.run("squeue", &["--noheader", "--format=%i %j"]);
        text.lines()
            .filter_map(|line| line.split_once(' '))
            .map(|(id, name)| (id.to_owned(), name.to_owned()))
            .collect()
    }

    /// Sends SIGKILL to the controller after it has saved its jobs. It saves them every few seconds, and
    /// loses everything newer.
    pub fn kill_controller(&mut self) {
        let jobs = self.live_jobs();
        // Makes a change and waits until it is saved: everything before it is then saved too. Otherwise the
        // controller might come back, consider a job pending and start it a second time.
        for (id, _) in &jobs {
            let job = format!("JobId={id}");
            self.run("scontrol", &["update", &job, "Comment=as-it-is-now"]);
        }
        let state = self.folder.path().join("state/job_state");
        wait_for("the controller has saved its jobs", SOON, || {
            let saved = std::fs::read(&state).unwrap_or_default();
            let saved = String::from_utf8_lossy(&saved);
            (saved.matches("as-it-is-now").count() >= jobs.len()).then_some(())
        });
        self.controller = None;
    }

    /// Starts the controller with its saved state.
    pub fn restart_controller(&mut self) {
        self.start_controller();
        // If the controller starts a job before a node has answered, that node may get the job twice and is
        // then taken out of service.
        wait_for("the nodes have answered", SOON, || {
            let output = self.command("sinfo", &["--noheader", "--Node", "--format=%T"]);
            let states = String::from_utf8_lossy(&output.stdout);
            states
                .lines()
                .all(|state| ["idle", "mixed", "allocated"].contains(&state))
                .then_some(())
        });
    }

    fn logs(&self) -> String {
        let mut all = String::new();
        let entries = std::fs::read_dir(self.folder.path()).into_iter().flatten();
        for path in entries.filter_map(Result::ok).map(|entry| entry.path()) {
            if path
                .extension()
                .is_some_and(|end| end == "log" || end == "out")
            {
                let text = std::fs::read_to_string(&path).unwrap_or_default();
                let _ = writeln!(all, "--- {}\n{text}", path.display());
            }
        }
        all
    }
}

impl Drop for Slurm {
    fn drop(&mut self) {
        if std::thread::panicking() {
            eprintln!("{}", self.logs());
        }
        // Jobs are not children of this process. Only a running Slurm can end them.
        if self.controller.is_some() {
            let _ = self.command("scancel", &["--user", &user()]);
            for _ in 0..200 {
                let left = self.command("squeue", &["--noheader"]);
                if !left.status.success() || left.stdout.is_empty() {
                    break;
                }
                pause();
            }
        }
        for daemon in self
            .nodes
            .iter_mut()
            .chain(&mut self.controller)
            .chain(&mut self.munge)
        {
            daemon.stop(Duration::from_secs(10));
        }
    }
}

/// Returns the name of the user that runs the tests.
pub fn user() -> String {
    config::user().unwrap_or_else(|_| "root".to_owned())
}
