//! A process that keeps namespaces alive. It reads a pipe of its owner, so it ends even if the owner is killed.

use std::io::{BufRead, BufReader};
use std::os::unix::process::CommandExt;
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};

use anyhow::{Context, Result, bail};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;

use crate::text;

/// The search path for programs of the system. That of a normal user lacks `ip`.
pub(super) const SYSTEM_PATH: &str = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";

/// `/proc` still belongs to the host, so it has the process id that the owner sees.
const BEFORE: &str = "read -r pid _ </proc/self/stat";
/// While the shell waits for `cat`, it also collects orphans.
const AFTER: &str = "echo $pid; cat >/dev/null; exit";

pub(super) struct Holder {
    unshare: Child,
    shell: Pid,
}

impl Holder {
    /// Runs a script in the new namespaces that these options of `unshare` name. Blocks until it has ended.
    pub(super) fn start(options: &[&str], script: &str, arguments: &[String]) -> Result<Self> {
        let mut command = Command::new("unshare");
        command.env_clear().env("PATH", SYSTEM_PATH).args(options);
        command.args(["sh", "-euc", &[BEFORE, script, AFTER].join("\n"), "sh"]);
        command.args(arguments).stdin(Stdio::piped());
        // After Ctrl-C, the owner can still end its servers in order.
        command.process_group(0);
        let started = command.stdout(Stdio::piped()).stderr(Stdio::piped());
        let mut unshare = started.spawn().context("cannot start unshare")?;
        let mut line = String::new();
        BufReader::new(unshare.stdout.take().context("no pipe")?).read_line(&mut line)?;
        match line.trim().parse().map(Pid::from_raw) {
            Ok(shell) => Ok(Self { unshare, shell }),
            Err(_) => bail!("{}", text(&unshare.wait_with_output()?).trim()),
        }
    }

    /// Returns a file of the process, such as `ns/net` or `root`.
    pub(super) fn file(&self, name: &str) -> PathBuf {
        format!("/proc/{}/{name}", self.shell).into()
    }

    /// Returns `nsenter` for these namespaces. The caller adds the program.
    pub(super) fn enter(&self, namespaces: &[&str]) -> Command {
        let mut command = Command::new("/usr/bin/nsenter");
        command.env_clear().env("PATH", SYSTEM_PATH);
        command.arg(format!("--target={}", self.shell));
        command.args(namespaces).stdin(Stdio::null());
        command
    }

    /// Sends SIGKILL. If the holder has a PID namespace, the kernel kills all other processes in it.
    pub(super) fn kill(&mut self) {
        if matches!(self.unshare.try_wait(), Ok(None)) {
            let _ = kill(self.shell, Signal::SIGKILL);
        }
    }
}

impl Drop for Holder {
    /// With a PID namespace, this blocks until the owner has waited for each of its children in it.
    fn drop(&mut self) {
        // This closes the pipe first.
        let _ = self.unshare.wait();
    }
}
