//! The child processes of the executor, and the task that each of them belongs to.
//!
//! The executor is a child subreaper: when a process dies, its children become children of the executor, even if they
//! run in another session. So the processes that outlive the first process of a task are exactly the descendants of
//! those children that the executor has not started itself. They are called orphans here. An orphan belongs to the
//! task of its session, to the task named by `MESON_TASK` in its environment, or to the task in which it was seen
//! before.
//!
//! A process that the executor [keeps](crate::runtimes::reuse) is a task here too. It is idle while it runs no attempt.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::process::Child;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use meson_procfs::Stat;
use nix::sys::signal::{Signal, kill};
use nix::sys::wait::{Id, WaitPidFlag, WaitStatus, waitid, waitpid};
use nix::unistd::Pid;
use tokio::task::spawn_blocking;
use tokio::time::{Instant, sleep};

use super::cgroup::Cgroup;
use super::usage::{SAMPLE_EVERY, UsageMeter};
use crate::mutex::lock;

/// Pause after a sample, as a multiple of its duration.
const PAUSE_FACTOR: u32 = 20;
/// Younger attempts cause no regular sample. Each attempt is also measured at its end.
const SAMPLE_FROM: Duration = Duration::from_millis(50);

/// The processes of one task.
#[derive(Debug)]
struct TaskProcesses {
    /// `MESON_TASK=<task id>`.
    variable: String,
    /// The pids and start times of all descendants seen until now.
    known: BTreeSet<(i32, u64)>,
    usage: UsageMeter,
    cgroup: Option<Cgroup>,
    is_idle: bool,
    /// The start of the last attempt.
    since: Instant,
}

impl TaskProcesses {
    fn new(task: &str, cgroup: Option<Cgroup>) -> Self {
        Self {
            variable: format!("MESON_TASK={task}"),
            known: BTreeSet::new(),
            usage: UsageMeter::default(),
            cgroup,
            is_idle: false,
            since: Instant::now(),
        }
    }

    fn sample(&mut self, members: &[Stat]) {
        self.usage.sample(members);
        if let Some(resident) = self.cgroup.as_ref().and_then(Cgroup::resident) {
            self.usage.add_resident(resident);
        }
    }
}

#[derive(Debug, Default)]
struct State {
    /// By the pid of the task's first process.
    tasks: BTreeMap<i32, TaskProcesses>,
}

/// The child processes of the executor. Cheap to clone.
#[derive(Debug, Clone, Default)]
pub struct ChildProcesses(Arc<Mutex<State>>);

impl ChildProcesses {
    fn state(&self) -> MutexGuard<'_, State> {
        lock(&self.0)
    }

    /// Adds the first process of a task. `start` returns its pid.
    pub fn add(
        &self,
        start: impl FnOnce() -> io::Result<i32>,
        task: &str,
        cgroup: Option<Cgroup>,
    ) -> io::Result<i32> {
        // Locked before the start, so that the new process is never taken for an orphan.
        let mut state = self.state();
        let pid = start()?;
        state.tasks.insert(pid, TaskProcesses::new(task, cgroup));
        Ok(pid)
    }

    pub fn set_idle(&self, first: i32) {
        if let Some(task) = self.state().tasks.get_mut(&first) {
            task.is_idle = true;
        }
    }

    /// Starts the usage of an idle task at zero.
    pub fn begin_attempt(&self, first: i32) {
        if let Some(task) = self.state().tasks.get_mut(&first) {
            (task.is_idle, task.since) = (false, Instant::now());
            task.known.clear();
            task.usage.restart();
        }
    }

    /// Returns the running processes of the task with this first process.
    pub fn members(&self, first: i32) -> Vec<Stat> {
        let all = meson_procfs::snapshot();
        let mut members = self.state().members(first, &all);
        members.retain(|stat| !stat.dead);
        members
    }

    /// Returns whether there may be orphans of a task, or of none. This only reads the children, so it is fast.
    pub fn may_have_orphans(&self, first: Option<i32>) -> bool {
        let state = self.state();
        let is_of_other = |pid: i32| {
            let stat = Stat::of(pid).filter(|it| !it.dead && Some(it.session) != first);
            stat.is_some_and(|it| state.tasks.contains_key(&it.session) || is_helper(&it))
        };
        meson_procfs::children_of_main_thread()
            .into_iter()
            .any(|pid| !state.tasks.contains_key(&pid) && !is_of_other(pid))
    }

    /// Must be called after waiting for the first process of a task.
    pub fn remove(&self, first: i32) {
        self.state().tasks.remove(&first);
    }

    /// Updates the usage of all tasks regularly. Never returns.
    pub async fn sample_regularly(self) {
        let mut pause = SAMPLE_EVERY;
        loop {
            sleep(pause).await;
            let is_due = |it: &TaskProcesses| !it.is_idle && it.since.elapsed() >= SAMPLE_FROM;
            let has_work = self.state().tasks.values().any(is_due);
            if !has_work && !self.may_have_orphans(None) {
                continue;
            }
            let children = self.clone();
            let began = Instant::now();
            let _ = spawn_blocking(move || children.sample()).await;
            // A sample reads all processes of the machine. If there are many, samples must not slow them down.
            pause = SAMPLE_EVERY.max(began.elapsed() * PAUSE_FACTOR);
        }
    }

    fn sample(&self) {
        let all = meson_procfs::snapshot();
        let mut state = self.state();
        let busy = state.tasks.iter().filter(|(_, task)| !task.is_idle);
        let tasks: Vec<i32> = busy.map(|(first, _)| *first).collect();
        for first in tasks {
            let members = state.members(first, &all);
            if let Some(task) = state.tasks.get_mut(&first) {
                task.sample(&members);
            }
        }
        state.wait_for_orphans(&all);
    }

    /// Adds a sample of a task. Returns its memory.
    pub fn sample_task(&self, first: i32, members: &[Stat]) -> u64 {
        let mut state = self.state();
        let Some(task) = state.tasks.get_mut(&first) else {
            return 0;
        };
        task.sample(members);
        task.usage.resident_bytes()
    }

    /// Returns the usage of a task. `latest` is a new sample of its first process, which may have ended.
    pub fn usage(&self, first: i32, latest: Option<Stat>) -> UsageMeter {
        let mut state = self.state();
        let Some(task) = state.tasks.get_mut(&first) else {
            return UsageMeter::default();
        };
        if let Some(latest) = latest {
            task.sample(&[latest]);
        }
        task.usage
    }

    /// Kills all orphans that belong to no task, unless an attempt runs.
    pub async fn kill_orphans(&self) {
        if !self.may_have_orphans(None) {
            return;
        }
        let children = self.clone();
        let killing = spawn_blocking(move || {
            let all = meson_procfs::snapshot();
            let state = children.state();
            if state.tasks.values().all(|it| it.is_idle) {
                let mut orphans = state.orphans(&all, None);
                for first in state.tasks.keys() {
                    let kept = state.orphans(&all, Some(*first));
                    orphans.retain(|pid| !kept.contains(pid));
                }
                for stat in meson_procfs::with_descendants(orphans, &all) {
                    let _ = kill(Pid::from_raw(stat.pid), Signal::SIGKILL);
                }
            }
            state.wait_for_orphans(&all);
        });
        let _ = killing.await;
    }
}

impl State {
    /// Returns all processes of a task, including zombies.
    fn members(&mut self, first: i32, all: &[Stat]) -> Vec<Stat> {
        let mut roots = self.orphans(all, Some(first));
        roots.push(first);
        // The children of a template are other tasks.
        let is_other = |stat: &Stat| stat.pid != first && self.tasks.contains_key(&stat.pid);
        let all: Vec<Stat> = all.iter().filter(|it| !is_other(it)).copied().collect();
        let members = meson_procfs::with_descendants(roots, &all);
        if let Some(task) = self.tasks.get_mut(&first) {
            task.known
                .extend(members.iter().map(|stat| (stat.pid, stat.start_ticks)));
        }
        members
    }

    /// Returns the pids of the orphans of one task, or of all.
    fn orphans(&self, all: &[Stat], task: Option<i32>) -> Vec<i32> {
        let own = nix::unistd::getpid().as_raw();
        all.iter()
            .filter(|stat| stat.parent == own && !self.tasks.contains_key(&stat.pid))
            .filter(|stat| !is_helper(stat))
            .filter(|stat| task.is_none_or(|task| self.task_of(stat) == Some(task)))
            .map(|stat| stat.pid)
            .collect()
    }

    /// Returns the task of an orphan, as the pid of its first process.
    fn task_of(&self, stat: &Stat) -> Option<i32> {
        if self.tasks.contains_key(&stat.session) {
            return Some(stat.session);
        }
        let key = (stat.pid, stat.start_ticks);
        let find = |matches: &dyn Fn(&TaskProcesses) -> bool| {
            let mut tasks = self.tasks.iter();
            tasks.find(|(_, task)| matches(task)).map(|(pid, _)| *pid)
        };
        find(&|task| task.known.contains(&key))
            .or_else(|| {
                find(&|task| !stat.dead && meson_procfs::has_variable(stat.pid, &task.variable))
            })
            // If only one task runs, the orphan must belong to it.
            .or_else(|| {
                let busy = self.tasks.values().filter(|it| !it.is_idle).count();
                find(&|task| busy == 1 && !task.is_idle)
            })
    }

    /// Waits for the orphans that have ended, so that they do not remain as zombies.
    fn wait_for_orphans(&self, all: &[Stat]) {
        for pid in self.orphans(all, None) {
            let _ = waitpid(Pid::from_raw(pid), Some(WaitPidFlag::WNOHANG));
        }
    }
}

/// Returns whether the executor or one of its libraries has started a process for itself. Each task has another session.
fn is_helper(stat: &Stat) -> bool {
    nix::unistd::getsid(None).is_ok_and(|own| own.as_raw() == stat.session)
}

pub fn pid_of(child: &Child) -> i32 {
    // The largest pid on Linux is 2^22 (PID_MAX_LIMIT).
    i32::try_from(child.id()).unwrap_or(i32::MAX)
}

pub fn is_child(pid: i32) -> bool {
    let flags = WaitPidFlag::WEXITED | WaitPidFlag::WNOHANG | WaitPidFlag::WNOWAIT;
    waitid(Id::Pid(Pid::from_raw(pid)), flags).is_ok()
}

/// Returns how a child has ended, or `None` if it still runs. The child stays a zombie, so that `/proc/PID/stat` can
/// still be read.
pub fn exit_status(pid: i32) -> Option<WaitStatus> {
    let flags = WaitPidFlag::WEXITED | WaitPidFlag::WNOHANG | WaitPidFlag::WNOWAIT;
    match waitid(Id::Pid(Pid::from_raw(pid)), flags) {
        Ok(WaitStatus::StillAlive) => None,
        Ok(status) => Some(status),
        Err(nix::errno::Errno::EINTR) => None,
        // Other code has waited for the child, so its status is lost.
        Err(_) => Some(WaitStatus::Exited(Pid::from_raw(pid), 1)),
    }
}
