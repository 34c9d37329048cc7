//! Processes of steps. Each step runs in its own session. All its descendants are killed when it ends.
//!
//! * [`guard`]: the parent of the executor, which kills the remaining processes if the executor dies.
//! * [`children`]: all child processes, and their tasks. It reads them from [`procfs`].
//! * [`usage`]: memory and processor time. [`memory`]: memory limits, enforced with [`cgroup`] if possible.
//! * [`sys`]: system calls between fork and exec.

pub mod cgroup;
pub mod children;
pub mod guard;
pub mod memory;
pub mod procfs;
pub mod sys;
pub mod usage;

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::io;
use std::os::unix::fs::PermissionsExt;
use std::path::PathBuf;
use std::process::{Child, ChildStderr, ChildStdout, Command, Stdio};
use std::time::Duration;

use cgroup::StepCgroup;
use children::{ChildProcesses, exit_status, pid_of};
use memory::MemoryLimit;
use meson_protocol::task::Usage;
use meson_protocol::token::Secret;
use nix::sys::signal::{Signal, kill, killpg};
use nix::sys::wait::WaitStatus;
use nix::unistd::Pid;
use procfs::{Stat, peak_memory};
use tokio::signal::unix::{Signal as SignalStream, SignalKind, signal};
use tokio::time::{Instant, sleep, timeout};
use usage::UsageMeter;

use crate::failure::Exit;
use crate::runner::StopSignal;

/// If processes do not end within this time after SIGKILL, the executor continues without them.
const KILL_WITHIN: Duration = Duration::from_secs(10);

/// A program to start.
#[derive(Debug, Clone)]
pub struct Program {
    /// The program and its arguments. The program is searched in the `PATH` of `env`.
    pub argv: Vec<String>,
    /// The complete environment, except for secrets.
    pub env: BTreeMap<String, String>,
    /// Further variables with the values of secrets.
    pub secrets: BTreeMap<String, Secret>,
    /// The working directory.
    pub directory: PathBuf,
    /// See [`sys::protect_folders`].
    pub read_only: Vec<PathBuf>,
    /// Whether stderr is the pipe of stdout. Only one pipe keeps the exact order of all writes.
    pub has_one_pipe: bool,
}

/// The first process of a step, which stands for all its descendants too. They are killed if this is dropped before
/// [`StepProcess::finish`].
#[derive(Debug)]
pub struct StepProcess {
    child: Child,
    pid: i32,
    children: ChildProcesses,
    /// Receives a signal when a child process has ended.
    child_ended: SignalStream,
    memory: MemoryLimit,
    finished: bool,
}

impl StepProcess {
    /// Starts a program in a new session. Must be called on the main thread: see [`sys::use_new_session`].
    pub fn spawn(
        program: &Program,
        task: &str,
        children: &ChildProcesses,
        memory: MemoryLimit,
    ) -> io::Result<(Self, ChildStdout, ChildStderr)> {
        let child_ended = signal(SignalKind::child())?;
        let (name, arguments) = program
            .argv
            .split_first()
            .ok_or(io::ErrorKind::InvalidInput)?;
        let mut command = Command::new(find(name, program).unwrap_or_else(|| OsString::from(name)));
        command
            .args(arguments)
            .env_clear()
            .envs(&program.env)
            .envs(
                program
                    .secrets
                    .iter()
                    .map(|(name, value)| (name, value.expose())),
            )
            .current_dir(&program.directory)
            .stdin(Stdio::null())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped());
        let processes = memory
            .cgroup()
            .map(StepCgroup::open_processes)
            .transpose()?;
        sys::protect_folders(&mut command, &program.read_only)?;
        if program.has_one_pipe {
            sys::join_pipes(&mut command);
        }
        sys::use_new_session(&mut command, processes);
        let cgroup = memory.cgroup().map(|cgroup| cgroup.cgroup().clone());
        let mut child = children.spawn(&mut command, task, cgroup)?;
        let (stdout, stderr) = (child.stdout.take(), child.stderr.take());
        let pid = pid_of(&child);
        let process = Self {
            child,
            pid,
            children: children.clone(),
            child_ended,
            memory,
            finished: false,
        };
        match (stdout, stderr) {
            (Some(stdout), Some(stderr)) => Ok((process, stdout, stderr)),
            _ => Err(io::Error::other("the new process has no pipes")),
        }
    }

    /// Waits until the first process has ended. Its descendants may still run.
    pub async fn exited(&mut self) -> Exit {
        loop {
            match exit_status(self.pid) {
                Some(WaitStatus::Exited(_, code)) => return Exit::Code(code),
                Some(WaitStatus::Signaled(_, signal, _)) => return Exit::Signal(signal as i32),
                // It runs, or is stopped or traced.
                Some(_) | None => {}
            }
            // A signal can only be missed if it came before `child_ended` was created. The timeout covers this.
            let _ = timeout(Duration::from_secs(1), self.child_ended.recv()).await;
        }
    }

    /// Sends SIGTERM to all processes, and SIGKILL after the grace period. A further stop request can shorten it.
    pub async fn terminate(&mut self, grace: Duration, stop: &mut StopSignal) {
        let mut deadline = Instant::now() + grace;
        let _ = killpg(Pid::from_raw(self.pid), Signal::SIGTERM);
        for stat in self.members().await {
            if stat.group != self.pid {
                let _ = kill(Pid::from_raw(stat.pid), Signal::SIGTERM);
            }
        }
        let mut pause = Duration::from_millis(5);
        while !self.members().await.is_empty() && Instant::now() < deadline {
            tokio::select! {
                () = sleep(pause.min(deadline - Instant::now())) => {}
                _ = self.child_ended.recv() => {}
                grace = stop.requested() => deadline = deadline.min(Instant::now() + grace),
            }
            pause = (pause * 2).min(Duration::from_millis(100));
        }
        self.kill_all().await;
    }

    /// Kills the remaining processes, and returns the usage of all. The first process must have ended.
    pub async fn finish(mut self) -> Finished {
        let left_behind = if self.children.may_have_orphans() {
            self.kill_all().await
        } else {
            0
        };
        // A zombie still has the processor time of itself and its children, but no memory.
        let last = Stat::of(self.pid).map(|stat| Stat {
            rss_pages: 0,
            ..stat
        });
        let mut usage = self.children.usage(self.pid, last);
        if let Some(peak) = self.wait() {
            usage.add_peak(peak);
        }
        Finished { usage, left_behind }
    }

    /// Samples the first process now. This measures processes that end before the next regular sample.
    pub fn sample(&self) {
        self.children.usage(self.pid, Stat::of(self.pid));
    }

    /// Returns the usage until now. `wall` is the time since the start.
    pub fn usage(&self, wall: Duration) -> Usage {
        self.children.usage(self.pid, None).usage(wall)
    }

    /// Returns whether [`Self::excess_memory`] must be called regularly.
    pub fn is_watched(&self) -> bool {
        self.memory.is_watched()
    }

    /// Returns the memory of the step if it was above the limit for too long. Each call counts as a sample.
    pub async fn excess_memory(&mut self) -> Option<u64> {
        let resident = self.children.usage(self.pid, None).resident_bytes();
        if !self.memory.add_sample(resident) {
            return None;
        }
        let members = self.members().await;
        self.memory.exceeded_by(&members)
    }

    /// Returns the message for the user if the kernel killed the step because of its memory.
    pub fn out_of_memory(&self, exit: Exit) -> Option<String> {
        self.memory.kill_reason(exit)
    }

    /// Sends SIGKILL until all processes have ended. Returns how many there were at the beginning.
    async fn kill_all(&mut self) -> usize {
        let deadline = Instant::now() + KILL_WITHIN;
        let mut first = None;
        loop {
            let members = self.members().await;
            let count = *first.get_or_insert(members.len());
            if members.is_empty() {
                return count;
            }
            for stat in &members {
                let _ = kill(Pid::from_raw(stat.pid), Signal::SIGKILL);
            }
            if Instant::now() > deadline {
                let pids: Vec<i32> = members.iter().map(|stat| stat.pid).collect();
                tracing::error!(?pids, "processes still run after SIGKILL");
                return count;
            }
            let _ = timeout(Duration::from_millis(10), self.child_ended.recv()).await;
        }
    }

    async fn members(&self) -> Vec<Stat> {
        let (children, pid) = (self.children.clone(), self.pid);
        tokio::task::spawn_blocking(move || children.members(pid))
            .await
            .unwrap_or_default()
    }

    /// Waits for the first process, which has ended. Returns the largest resident memory of one process, if it is
    /// known.
    fn wait(&mut self) -> Option<u64> {
        self.finished = true;
        let peak = sys::wait_for_dead(self.pid);
        self.children.remove(self.pid);
        // A new process is a copy of the executor, so its peak is at least that of the executor.
        let own = peak_memory(nix::unistd::getpid().as_raw()).unwrap_or(0);
        peak.filter(|peak| *peak > own)
    }
}

impl Drop for StepProcess {
    fn drop(&mut self) {
        if !self.finished {
            for stat in self.children.members(self.pid) {
                let _ = kill(Pid::from_raw(stat.pid), Signal::SIGKILL);
            }
            let _ = self.child.wait();
            self.children.remove(self.pid);
        }
    }
}

/// The result when all processes of a step have ended.
#[derive(Debug, Clone, Copy)]
pub struct Finished {
    pub usage: UsageMeter,
    /// The number of processes that still ran when the first process had ended.
    pub left_behind: usize,
}

/// Searches a program in the `PATH` that the program itself will have.
fn find(name: &str, program: &Program) -> Option<OsString> {
    if name.contains('/') {
        return None;
    }
    which(name, program.env.get("PATH")?).map(PathBuf::into_os_string)
}

/// Returns the first executable file `name` in the folders of `path`.
pub fn which(name: &str, path: &str) -> Option<PathBuf> {
    path.split(':')
        .filter(|folder| !folder.is_empty())
        .map(|folder| PathBuf::from(folder).join(name))
        .find(|file| {
            std::fs::metadata(file)
                .is_ok_and(|meta| meta.is_file() && meta.permissions().mode() & 0o111 != 0)
        })
}
