//! Runs a command of the user.

use std::fs::File;
use std::path::Path;
use std::process::Stdio;

use anyhow::{Context, Result};
use nix::sys::signal::{Signal, killpg};
use nix::unistd::Pid;
use tokio::process::{Child, Command};

/// Kills a command with its children when it is dropped.
pub(crate) struct ProcessGroup(Pid);

impl ProcessGroup {
    /// Starts a command in a group of its own, which Ctrl-C does not reach. Its output goes to `log`.
    pub(crate) fn spawn(command: &mut Command, log: &Path) -> Result<(Child, Self)> {
        let output = File::create(log)?;
        let child = command
            .stdin(Stdio::null())
            .stdout(output.try_clone()?)
            .stderr(output)
            .process_group(0)
            .spawn()
            .context("cannot start sh")?;
        let pid = child.id().context("it has no process id")?;
        Ok((child, Self(Pid::from_raw(i32::try_from(pid)?))))
    }

    /// Returns the end of a command's output. Each line begins with a line break.
    pub(crate) fn last_lines(log: &Path, count: usize) -> Result<String> {
        let output = String::from_utf8_lossy(&std::fs::read(log)?).into_owned();
        let shown = output
            .lines()
            .skip(output.lines().count().saturating_sub(count));
        Ok(shown.flat_map(|line| ["\n  ", line]).collect())
    }
}

impl Drop for ProcessGroup {
    fn drop(&mut self) {
        let _ = killpg(self.0, Signal::SIGKILL);
    }
}
