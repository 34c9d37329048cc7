//! A child process with its output in a file.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::time::Duration;

use anyhow::{Context, Result, bail};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use procfs_core::{FromRead, process::Stat};
use tokio::time::Instant;

/// Bytes from the end of a log that an error shows.
const LOG_SHOWN: usize = 4_000;

const CHECK_INTERVAL: Duration = Duration::from_millis(5);

/// A child process. Dropping it kills the process.
pub struct Process {
    child: Child,
    log: PathBuf,
    status: Option<ExitStatus>,
    pub pid: Pid,
    pub started: Instant,
}

impl Process {
    /// Starts the program. Its output is appended to the log.
    pub fn spawn(command: &mut Command, log: &Path) -> Result<Self> {
        Self::start(command.stdout(append(log)?), log)
    }

    /// Does the same, but keeps the standard output in a new file with the extension `out`, for [`Self::url`].
    pub fn serve(command: &mut Command, log: &Path) -> Result<Self> {
        let output = File::create(log.with_extension("out"))?;
        Self::start(command.stdout(output), log)
    }

    fn start(command: &mut Command, log: &Path) -> Result<Self> {
        let child = command.stdin(Stdio::null()).stderr(append(log)?).spawn();
        let program = command.get_program().display();
        let child = child.with_context(|| format!("cannot start {program}"))?;
        Ok(Self {
            pid: Pid::from_raw(child.id().cast_signed()),
            child,
            log: log.to_owned(),
            status: None,
            started: Instant::now(),
        })
    }

    pub fn log(&self) -> String {
        fs::read_to_string(&self.log).unwrap_or_default()
    }

    /// Fails with the end of the log if the process has ended.
    pub fn check(&mut self) -> Result<()> {
        match self.status() {
            Some(end) => bail!("the process has ended ({end}):\n{}", end_of_log(&self.log)),
            None => Ok(()),
        }
    }

    /// Returns the address in the first line of a server, `ready URL`. `None`: it is still starting.
    pub fn url(&mut self) -> Result<Option<String>> {
        let running = self.check();
        let output = fs::read_to_string(self.log.with_extension("out"))?;
        let Some((line, _)) = output.split_once('\n') else {
            return running.map(|()| None);
        };
        match line.strip_prefix("ready ") {
            Some(url) => Ok(Some(url.to_owned())),
            None => bail!("the server has printed {line:?} instead of its address"),
        }
    }

    /// Blocks until a server is ready, and returns its address.
    pub fn wait_ready(&mut self, limit: Duration) -> Result<String> {
        poll(limit, || self.url().transpose())
            .with_context(|| format!("not ready after {limit:?}:\n{}", end_of_log(&self.log)))?
    }

    /// Sends a signal. The process id stays valid until the process is waited for.
    pub fn signal(&self, signal: Signal) -> Result<()> {
        if self.status.is_some() {
            return Ok(());
        }
        kill(self.pid, signal).with_context(|| format!("send {signal} to {}", self.pid))
    }

    /// Returns the processor time without that of its children.
    pub fn cpu_time(&self) -> Option<Duration> {
        let stat = Stat::from_file(format!("/proc/{}/stat", self.pid)).ok()?;
        let ms = (stat.utime + stat.stime) * 1_000 / meson_procfs::TICKS_PER_SECOND;
        Some(Duration::from_millis(ms))
    }

    /// Returns how the process has ended. `None`: it runs.
    pub fn status(&mut self) -> Option<ExitStatus> {
        self.status = self.child.try_wait().ok().flatten();
        self.status
    }

    pub fn has_ended(&mut self) -> bool {
        self.status().is_some()
    }

    /// Blocks until the process has ended.
    pub fn wait(&mut self) -> Result<ExitStatus> {
        Ok(*self.status.insert(self.child.wait()?))
    }

    /// Sends a signal, and blocks until the process has ended.
    pub fn end(&mut self, signal: Signal) -> Result<ExitStatus> {
        self.signal(signal)?;
        self.wait()
    }

    /// Sends SIGTERM, and SIGKILL after the grace period. Blocks until the process has ended.
    pub fn stop(&mut self, grace: Duration) {
        let _ = self.signal(Signal::SIGTERM);
        poll(grace, || self.status());
        let _ = self.end(Signal::SIGKILL);
    }

    /// Sends SIGKILL, and waits for the end without blocking the thread.
    pub async fn kill(mut self) -> Result<()> {
        self.signal(Signal::SIGKILL)?;
        while !self.has_ended() {
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
        Ok(())
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        let _ = self.end(Signal::SIGKILL);
    }
}

fn append(log: &Path) -> Result<File> {
    let file = File::options().create(true).append(true).open(log);
    file.with_context(|| format!("cannot open {}", log.display()))
}

pub fn end_of_log(log: &Path) -> String {
    let bytes = fs::read(log).unwrap_or_default();
    String::from_utf8_lossy(&bytes[bytes.len().saturating_sub(LOG_SHOWN)..]).into_owned()
}

#[expect(clippy::disallowed_methods, reason = "waits for other processes")]
fn poll<T>(limit: Duration, mut look: impl FnMut() -> Option<T>) -> Option<T> {
    let started = std::time::Instant::now();
    loop {
        match look() {
            None if started.elapsed() < limit => std::thread::sleep(CHECK_INTERVAL),
            found => return found,
        }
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
        let mut process = Process::spawn(&mut command, &folder.path().join("log")).unwrap();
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

    #[test]
    fn process_ends_with_its_handle() {
        let folder = tempfile::tempdir().unwrap();
        let mut command = Command::new("sleep");
        command.arg("600");
        let process = Process::spawn(&mut command, &folder.path().join("log")).unwrap();
        let pid = process.pid;
        drop(process);
        assert!(kill(pid, None).is_err(), "it is gone");
    }

    #[test]
    fn failed_restart_reports_its_log_not_the_old_address() {
        let folder = tempfile::tempdir().unwrap();
        let log = folder.path().join("log");
        let start = |script: &str| {
            let server = Process::serve(Command::new("sh").args(["-c", script]), &log);
            server.unwrap().wait_ready(Duration::from_secs(300))
        };
        assert_eq!(start("echo ready here").unwrap(), "here");
        let error = start("echo no disk >&2").unwrap_err().to_string();
        assert!(error.contains("no disk"), "{error}");
    }
}
