//! The command lines of our programs.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::{Command, Output, Stdio};

use anyhow::{Context, Result, ensure};

/// The folder with the programs of one release.
pub struct Programs(pub PathBuf);

impl Programs {
    fn command(&self, name: &str, arguments: &[&str]) -> Command {
        let mut command = Command::new(self.0.join(name));
        command.args(arguments).stdin(Stdio::null());
        command
    }

    /// Returns `mesond start`, `check` or `restore`.
    pub fn mesond(&self, action: &str, config: impl AsRef<Path>) -> Command {
        let mut command = self.command("mesond", &[action, "--config"]);
        command.arg(config.as_ref());
        command
    }

    pub fn mesonctl(&self, urls: &str, arguments: &[&str]) -> Command {
        let mut command = self.command("mesonctl", arguments);
        command.env("MESON_URL", urls).env("NO_COLOR", "1");
        command
    }

    /// Creates the certificates of a cluster in `folder`.
    pub fn certificates(&self, folder: &Path, cluster: &str, options: &[&str]) -> Result<()> {
        let mut init = self.command("mesonctl", &["certs", "init", "--cluster", cluster]);
        run(init.arg(folder).args(options)).map(drop)
    }

    /// Returns an admin token, derived from the cluster's secret.
    pub fn admin_token(&self, secret: &Path) -> Result<String> {
        let mut create = self.command("mesonctl", &["token", "create", "--role", "admin"]);
        Ok(run(create.arg("--secret").arg(secret))?.trim().to_owned())
    }

    pub fn master(&self, address: SocketAddr, folder: &Path) -> Command {
        let (ip, port) = (address.ip().to_string(), address.port().to_string());
        self.minimesos(&["master", "--ip", &ip, "--port", &port], folder)
    }

    pub fn agent(&self, master: &str, resources: &str, folder: &Path) -> Command {
        let arguments = ["agent", "--master", master, "--resources", resources];
        self.minimesos(&arguments, folder)
    }

    /// In an installation, master and agent are a part of `mesond`.
    fn minimesos(&self, arguments: &[&str], folder: &Path) -> Command {
        let mut command = self.command("minimesos", &[]);
        if !self.0.join("minimesos").is_file() {
            // The `mesond` in this folder may be of a release without them.
            let own = std::env::current_exe().map(|it| it.with_file_name("mesond"));
            let own = own.ok().filter(|it| it.is_file());
            command = Command::new(own.unwrap_or_else(|| self.0.join("mesond")));
            command.arg("minimesos").env("MESON_LOG", "info");
        }
        command.args(arguments).arg("--work-dir").arg(folder);
        command.env("RUST_LOG", "info").env("NO_COLOR", "1");
        command
    }
}

/// Runs a command that must succeed, and returns its standard output.
pub fn run(command: &mut Command) -> Result<String> {
    let (output, program) = (command.output(), command.get_program().display());
    let output = output.with_context(|| format!("cannot start {program}"))?;
    let (status, printed) = (output.status, text(&output));
    let words = Vec::from_iter(command.get_args());
    ensure!(status.success(), "{program} {words:?}: {status}\n{printed}");
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
}

/// Returns everything that a command printed.
pub fn text(output: &Output) -> String {
    String::from_utf8_lossy(&[&output.stdout[..], &output.stderr].concat()).into_owned()
}
