//! A child process in its own group, with its output in a file.

use std::{fs::File, path::Path, process::Stdio, time::Duration};

use anyhow::{Context, Result};
use nix::{
    sys::signal::{Signal, kill},
    unistd::Pid,
};
use tokio::{
    process::{Child, Command},
    time::Instant,
};

/// The kernel's unit of processor time in user space (time(7)), in milliseconds.
const TICK_MS: u64 = 10;

/// A child process. Dropping it kills the process.
pub(super) struct Process {
    child: Child,
    pub(super) pid: Pid,
    pub(super) started: Instant,
}

impl Process {
    /// Starts the program. Its output is appended to the log.
    pub(super) fn spawn(mut command: Command, log: &Path) -> Result<Self> {
        let open = || {
            File::options()
                .create(true)
                .append(true)
                .open(log)
                .with_context(|| format!("open {}", log.display()))
        };
        let program = command.as_std().get_program().display().to_string();
        let child = command
            .stdin(Stdio::null())
            .stdout(open()?)
            .stderr(open()?)
            // A group of its own, so that Ctrl-C does not reach it. The harness ends it in order.
            .process_group(0)
            .kill_on_drop(true)
            .spawn()
            .with_context(|| format!("cannot start {program}"))?;
        let pid = child.id().context("it has no process id")?;
        Ok(Self {
            child,
            pid: Pid::from_raw(i32::try_from(pid)?),
            started: Instant::now(),
        })
    }

    /// Sends a signal. The process id stays valid until the process is waited for.
    pub(super) fn signal(&self, signal: Signal) -> Result<()> {
        if self.child.id().is_none() {
            return Ok(());
        }
        kill(self.pid, signal).with_context(|| format!("send {signal} to {}", self.pid))
    }

    /// Returns the processor time (utime and stime in proc_pid_stat(5)).
    pub(super) fn cpu_time(&self) -> Option<Duration> {
        let stat = std::fs::read_to_string(format!("/proc/{}/stat", self.pid)).ok()?;
        // The name in brackets may contain any character.
        let (_, fields) = stat.rsplit_once(')')?;
        let mut fields = fields.split_whitespace().skip(11);
        let mut ticks = || fields.next()?.parse::<u64>().ok();
        Some(Duration::from_millis((ticks()? + ticks()?) * TICK_MS))
    }

    /// Sends SIGKILL and waits for the end.
    pub(super) async fn kill(mut self) -> Result<()> {
        self.child.kill().await.context("kill a process")
    }

    /// Returns whether a coordinator has ended with the code after which a restart does not help.
    pub(super) fn is_misconfigured(&mut self) -> bool {
        matches!(self.child.try_wait(), Ok(Some(status)) if status.code() == Some(2))
    }

    /// Returns whether the process has ended.
    pub(super) fn has_ended(&mut self) -> bool {
        !matches!(self.child.try_wait(), Ok(None))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn process_is_stopped_continued_and_killed() {
        let folder = tempfile::tempdir().unwrap();
        let mut command = Command::new("sleep");
        command.arg("600");
        let mut process = Process::spawn(command, &folder.path().join("log")).unwrap();
        let pid = process.pid;
        process.signal(Signal::SIGSTOP).unwrap();
        process.signal(Signal::SIGCONT).unwrap();
        assert!(!process.has_ended());
        assert!(
            process
                .cpu_time()
                .is_some_and(|time| time < Duration::from_secs(5))
        );
        process.kill().await.unwrap();
        assert!(kill(pid, None).is_err(), "it is gone");
    }

    #[tokio::test]
    async fn process_ends_with_its_handle() {
        let folder = tempfile::tempdir().unwrap();
        let mut command = Command::new("sleep");
        command.arg("600");
        let process = Process::spawn(command, &folder.path().join("log")).unwrap();
        let pid = process.pid;
        drop(process);
        let gone = async {
            // The runtime waits for it some time later.
            while kill(pid, None).is_ok() {
                tokio::time::sleep(Duration::from_millis(5)).await;
            }
        };
        tokio::time::timeout(Duration::from_secs(300), gone)
            .await
            .expect("it is gone");
    }
}
