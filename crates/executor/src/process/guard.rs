//! The guard process. It kills the processes of steps if the executor dies.
//!
//! The agent starts the guard and waits for it. The guard forks the executor and waits for the executor. It is a
//! child subreaper (`PR_SET_CHILD_SUBREAPER`, <https://man7.org/linux/man-pages/man2/prctl.2.html>): when the
//! executor dies, even from `kill -9`, the processes that it has started become children of the guard. The guard
//! kills all of them before it exits.
//!
//! If the guard dies first, the executor receives SIGTERM and stops its tasks. If both are killed at the same time,
//! the kernel kills the first process of each step. The agent kills their descendants together with the container.

use std::process::{Command, Stdio};

use meson_protocol::folder::{STOP, WARNING};
use nix::errno::Errno;
use nix::sys::prctl;
use nix::sys::signal::{SigSet, Signal, kill};
use nix::sys::wait::{WaitPidFlag, WaitStatus, waitpid};
use nix::unistd::{Pid, getppid};

use super::cgroup;
use super::sys::fork_single_threaded;

/// With this argument, the guard starts this program to remove containers.
pub const REAP_ARGUMENT: &str = "--reap-containers-of";

/// Forks this process. The parent becomes the guard, and never returns from this function. The child is the
/// executor, and continues. The process must have only one thread.
///
/// # Errors
/// A system call failed.
pub fn fork_executor(instance: &str) -> nix::Result<()> {
    prctl::set_child_subreaper(true)?;
    let mut signals = SigSet::empty();
    for signal in [
        Signal::SIGCHLD,
        Signal::SIGTERM,
        Signal::SIGINT,
        Signal::SIGHUP,
        WARNING,
        STOP,
    ] {
        signals.add(signal);
    }
    signals.thread_block()?;
    let guard = nix::unistd::getpid();
    match fork_single_threaded()? {
        Some(executor) => watch(executor, &signals, instance),
        None => {
            signals.thread_unblock()?;
            // A child does not inherit this.
            prctl::set_child_subreaper(true)?;
            prctl::set_pdeathsig(Signal::SIGTERM)?;
            if getppid() != guard {
                return Err(Errno::ESRCH);
            }
            Ok(())
        }
    }
}

/// Waits for the end of the executor, and kills the remaining processes.
fn watch(executor: Pid, signals: &SigSet, instance: &str) -> ! {
    let status = loop {
        match signals.wait() {
            Ok(Signal::SIGCHLD) => {
                if let Some(status) = reap(executor) {
                    break status;
                }
            }
            Ok(signal @ (WARNING | STOP)) => {
                let _ = kill(executor, signal);
            }
            // The executor stops its tasks and exits.
            Ok(_) => {
                let _ = kill(executor, Signal::SIGTERM);
            }
            Err(_) => {}
        }
    };
    kill_all();
    cgroup::remove_children(instance);
    let code = match status {
        WaitStatus::Exited(_, code) => code,
        WaitStatus::Signaled(_, signal, _) => 128 + signal as i32,
        _ => 1,
    };
    if code != 0 {
        remove_containers(instance);
    }
    std::process::exit(code)
}

/// Waits for all ended children. Returns the status of the executor if it is one of them.
fn reap(executor: Pid) -> Option<WaitStatus> {
    let mut end = None;
    while let Ok(status) = waitpid(None, Some(WaitPidFlag::WNOHANG)) {
        match status.pid() {
            Some(pid) if pid == executor => end = Some(status),
            Some(_) => {}
            None => break,
        }
    }
    end
}

/// Kills all descendants. If they start new processes meanwhile, these become children of the guard and are killed
/// in the next round.
fn kill_all() {
    loop {
        let children = meson_procfs::own_children();
        if !children.is_empty() {
            for stat in meson_procfs::with_descendants(children, &meson_procfs::snapshot()) {
                let _ = kill(Pid::from_raw(stat.pid), Signal::SIGKILL);
            }
        }
        // Waits until one child has ended, and then for all others that have.
        match waitpid(None, None) {
            Ok(_) | Err(Errno::EINTR) => {
                while matches!(waitpid(None, Some(WaitPidFlag::WNOHANG)), Ok(s) if s != WaitStatus::StillAlive)
                {
                }
            }
            Err(_) => return,
        }
    }
}

/// Removes the containers of the executor. They are not descendants of the guard, but of the Docker engine.
fn remove_containers(instance: &str) {
    let child = Command::new("/proc/self/exe")
        .arg(REAP_ARGUMENT)
        .arg(instance)
        .stdin(Stdio::null())
        .spawn();
    if let Err(error) = child.and_then(|mut child| child.wait()) {
        eprintln!("meson-executor: cannot remove the containers of the executor: {error}");
    }
}
