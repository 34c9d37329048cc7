//! Processes of steps. Each step runs in its own session. All its descendants are killed when it ends.
//!
//! * [`guard`]: the parent of the executor, which kills the remaining processes if the executor dies.
//! * [`children`]: all child processes, and their tasks. It reads them from [`meson_procfs`].
//! * [`usage`]: memory and processor time. [`memory`]: memory limits, enforced with [`cgroup`] if possible.
//! * [`observer`]: the library that reports which files they use.
//! * [`sys`]: system calls between fork and exec.

pub mod cgroup;
pub mod children;
mod forked;
pub mod guard;
pub mod memory;
pub mod observer;
pub mod sys;
pub mod usage;

use std::collections::BTreeMap;
use std::ffi::CString;
use std::io;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use cgroup::StepCgroup;
use children::{ChildProcesses, exit_status};
use forked::EndPipe;
use memory::MemoryLimit;
use meson_backoff::Backoff;
use meson_procfs::{Stat, peak_memory};
use meson_protocol::task::Usage;
use meson_protocol::token::Secret;
use nix::sys::signal::{Signal, kill, killpg};
use nix::sys::stat::Mode;
use nix::sys::wait::{WaitStatus, waitpid};
use nix::unistd::{Pid, Uid};
use tokio::signal::unix::{Signal as SignalStream, SignalKind, signal};
use tokio::time::{Instant, sleep, timeout};
use usage::UsageMeter;

use crate::attempt::runner::{EndCause, StopSignal, Supervised};
use crate::failure::Exit;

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
    /// Folders that the process must not change, even as root.
    pub read_only: Vec<PathBuf>,
    /// `None`: that of the executor. A forked process always has that one.
    pub umask: Option<u32>,
    /// Whether stderr is the pipe of stdout. Only one pipe keeps the exact order of all writes.
    pub has_one_pipe: bool,
    /// The log for its observer. `None`: it runs untouched.
    pub log: Option<PathBuf>,
}

impl Program {
    fn launch<'a>(
        &self,
        streams: [BorrowedFd<'a>; 3],
        cgroup: Option<BorrowedFd<'a>>,
    ) -> io::Result<sys::Launch<'a>> {
        let (name, arguments) = self.argv.split_first().ok_or(io::ErrorKind::InvalidInput)?;
        let path = self.env.get("PATH").map_or("", String::as_str);
        let found = match name.contains('/') {
            true => Some(PathBuf::from(name)),
            false => which(name, path),
        };
        let files = match &found {
            Some(file) => vec![file.clone()],
            // The folders can be relative to the working directory, and the file can lack a permission.
            None => path
                .split(':')
                .map(|it| Path::new(".").join(it).join(name))
                .collect(),
        };
        let of_path = |path: &Path| CString::new(path.as_os_str().as_bytes());
        let first = of_path(found.as_deref().unwrap_or(Path::new(name)));
        let argv = std::iter::once(first).chain(arguments.iter().map(|it| CString::new(&**it)));
        let mut own = BTreeMap::from([("PWD".to_owned(), self.directory.display().to_string())]);
        let file = files
            .iter()
            .map(|it| self.directory.join(it))
            .find(|it| it.is_file());
        if let Some((log, file)) = self.log.as_ref().zip(file)
            && let Some(library) = observer::library_for(&file)
        {
            let preloaded = self.env.get(meson_observer::PRELOAD).map(String::as_str);
            own.extend(observer::variables(library, log, preloaded));
        }
        let plain = self
            .env
            .iter()
            .filter(|it| !own.contains_key(it.0))
            .chain(&own);
        let plain = plain.filter(|it| !self.secrets.contains_key(it.0));
        let plain = plain.map(|(name, value)| (name, value.as_str()));
        let secrets = self.secrets.iter().map(|(name, it)| (name, it.expose()));
        let env = plain.chain(secrets);
        let env = env.map(|(name, value)| CString::new(format!("{name}={value}")));
        let read_only = self.read_only.iter().filter(|_| Uid::effective().is_root());
        Ok(sys::Launch {
            files: files
                .iter()
                .map(|it| of_path(it))
                .collect::<Result<_, _>>()?,
            argv: argv.collect::<Result<_, _>>()?,
            env: env.collect::<Result<_, _>>()?,
            directory: of_path(&self.directory)?,
            umask: self.umask.map(Mode::from_bits_truncate),
            streams,
            cgroup,
            read_only: read_only.map(|it| of_path(it)).collect::<Result<_, _>>()?,
        })
    }
}

/// The first process of a step, which stands for all its descendants too. They are killed if this is dropped before
/// [`StepProcess::finish`].
#[derive(Debug)]
pub struct StepProcess {
    pid: i32,
    children: ChildProcesses,
    /// Receives a signal when a child process has ended.
    child_ended: SignalStream,
    memory: MemoryLimit,
    /// `Some` if a template is the parent.
    forked: Option<EndPipe>,
    finished: bool,
}

impl StepProcess {
    /// Starts a program in a new session. Must be called on the main thread, with whose end the kernel kills the process.
    ///
    /// Returns the pipes of its stdout and stderr.
    pub fn spawn(
        program: &Program,
        input: BorrowedFd<'_>,
        task: &str,
        children: &ChildProcesses,
        memory: MemoryLimit,
    ) -> io::Result<(Self, [OwnedFd; 2])> {
        let child_ended = signal(SignalKind::child())?;
        let ((out, to_out), (err, to_err)) = (io::pipe()?, io::pipe()?);
        let to_err = if program.has_one_pipe {
            &to_out
        } else {
            &to_err
        };
        let threads = memory.cgroup().map(StepCgroup::open_threads).transpose()?;
        let streams = [input, to_out.as_fd(), to_err.as_fd()];
        let launch = program.launch(streams, threads.as_ref().map(AsFd::as_fd))?;
        let cgroup = memory.cgroup().map(|cgroup| cgroup.cgroup().clone());
        let process = Self {
            pid: children.add(|| launch.spawn(), task, cgroup)?,
            children: children.clone(),
            child_ended,
            memory,
            forked: None,
            finished: false,
        };
        Ok((process, [out.into(), err.into()]))
    }

    /// Takes over a process that a template has forked. The template writes its end to the pipe `end`.
    pub fn adopt(
        pid: i32,
        end: OwnedFd,
        task: &str,
        children: &ChildProcesses,
        memory: MemoryLimit,
    ) -> io::Result<Self> {
        let child_ended = signal(SignalKind::child())?;
        let forked = Some(EndPipe::new(end)?);
        children.add(
            || Ok(pid),
            task,
            memory.cgroup().map(|it| it.cgroup().clone()),
        )?;
        Ok(Self {
            pid,
            children: children.clone(),
            child_ended,
            memory,
            forked,
            finished: false,
        })
    }

    pub fn pid(&self) -> i32 {
        self.pid
    }

    /// Returns whether the first process has not ended.
    pub fn runs(&self) -> bool {
        match &self.forked {
            Some(pipe) if !children::is_child(self.pid) => pipe.reported().is_none(),
            _ => exit_status(self.pid).is_none(),
        }
    }

    /// Returns whether a template has forked the process.
    pub fn is_forked(&self) -> bool {
        self.forked.is_some()
    }

    /// Marks a process that runs no attempt now.
    pub fn set_idle(&self) {
        self.children.set_idle(self.pid);
    }

    /// Starts the measurements for another attempt in an idle process. `was_quiet`: its peak has not risen since the last call.
    pub fn begin_attempt(&mut self, was_quiet: bool) {
        if !was_quiet {
            meson_procfs::reset_peak_memory(self.pid);
        }
        self.children.begin_attempt(self.pid);
        self.memory.begin_attempt();
    }

    /// Returns the memory of the first process without its mapped files.
    pub fn private_bytes(&self) -> u64 {
        meson_procfs::anonymous_memory(self.pid).unwrap_or(0)
    }

    /// Waits until the first process has ended. Its descendants may still run.
    pub async fn exited(&mut self) -> Exit {
        while let Some(pipe) = &mut self.forked {
            tokio::select! {
                biased;
                end = pipe.read() => match end {
                    Some(end) => return end.exit,
                    None => break,
                },
                _ = timeout(Duration::from_secs(1), self.child_ended.recv()) => {
                    if children::is_child(self.pid) {
                        break;
                    }
                }
            }
        }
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

    /// Kills the remaining processes, and returns the usage of all. The first process must have ended.
    pub async fn finish(mut self) -> Finished {
        let left_behind = if self.children.may_have_orphans(Some(self.pid)) {
            self.kill_all().await
        } else {
            0
        };
        if self.forked.is_some() {
            let _ = timeout(KILL_WITHIN, self.exited()).await;
        }
        if let Some(end) = self.forked.as_ref().and_then(EndPipe::reported) {
            let mut usage = self.children.usage(self.pid, None);
            usage.add_peak_with_files(end.peak_bytes);
            usage.add_cpu_nanos(end.cpu_ms.saturating_mul(1_000_000));
            self.finished = true;
            self.children.remove(self.pid);
            return Finished { usage, left_behind };
        }
        // A zombie still has the processor time of itself and its children, but no memory.
        let last = Stat::of(self.pid);
        let mut usage = self.children.usage(self.pid, last);
        if let Some(peak) = self.wait() {
            usage.add_peak_with_files(peak);
        }
        Finished { usage, left_behind }
    }

    /// Samples the first process and its descendants now. Returns their memory.
    pub fn sample_all(&self) -> u64 {
        self.children
            .sample_task(self.pid, &meson_procfs::family(self.pid))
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
        // A new process begins in the memory of the executor, so its peak is at least that of the executor.
        let own = peak_memory(nix::unistd::getpid().as_raw()).unwrap_or(0);
        peak.filter(|peak| *peak > own)
    }
}

impl Supervised for StepProcess {
    async fn ended(&mut self) -> EndCause {
        let exit = self.exited().await;
        let out_of_memory = self.memory.kill_reason(exit);
        EndCause::Exited {
            exit,
            out_of_memory,
        }
    }

    async fn terminate(&mut self, grace: Duration, stop: &mut StopSignal) {
        if grace.is_zero() {
            self.kill_all().await;
            return;
        }
        let mut deadline = Instant::now() + grace;
        let _ = killpg(Pid::from_raw(self.pid), Signal::SIGTERM);
        for stat in self.members().await {
            if stat.group != self.pid {
                let _ = kill(Pid::from_raw(stat.pid), Signal::SIGTERM);
            }
            // A stopped process runs its handler only when it continues.
            let _ = kill(Pid::from_raw(stat.pid), Signal::SIGCONT);
        }
        let mut backoff = Backoff::new(Duration::from_millis(5), Duration::from_millis(100));
        while !self.members().await.is_empty() && Instant::now() < deadline {
            tokio::select! {
                () = sleep(backoff.next_delay().min(deadline - Instant::now())) => {}
                _ = self.child_ended.recv() => {}
                grace = stop.requested() => deadline = deadline.min(Instant::now() + grace),
            }
        }
        self.kill_all().await;
    }

    async fn sample(&mut self) {
        self.children.usage(self.pid, Stat::of(self.pid));
    }

    fn usage(&self, wall: Duration) -> Usage {
        self.children.usage(self.pid, None).usage(wall)
    }

    fn is_watched(&self) -> bool {
        self.memory.is_watched()
    }

    async fn excess_memory(&mut self) -> Option<u64> {
        let resident = self.children.usage(self.pid, None).resident_bytes();
        if !self.memory.add_sample(resident) {
            return None;
        }
        let members = self.members().await;
        self.memory.exceeded_by(&members)
    }
}

impl Drop for StepProcess {
    fn drop(&mut self) {
        if self.finished {
            return;
        }
        // A template does not keep the zombie of an idle process, so another process may have its pid now.
        let has_ended = self.forked.as_ref().and_then(EndPipe::reported).is_some();
        if !has_ended || Stat::of(self.pid).is_none() {
            for stat in self.children.members(self.pid) {
                let _ = kill(Pid::from_raw(stat.pid), Signal::SIGKILL);
            }
            let _ = waitpid(Pid::from_raw(self.pid), None);
        }
        self.children.remove(self.pid);
    }
}

/// The result when all processes of a step have ended.
#[derive(Debug, Clone, Copy)]
pub struct Finished {
    pub usage: UsageMeter,
    /// The number of processes that still ran when the first process had ended.
    pub left_behind: usize,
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
