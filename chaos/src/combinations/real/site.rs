//! The processes of a small cluster: a coordinator, a Mesos master and an agent.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use nix::unistd::{Uid, User};
use tokio::process::{Child, Command};
use tokio::time::sleep;

use crate::combinations::source::DISK;

/// Dropping it kills all of them, with their executors.
pub(super) struct Site {
    pub(super) url: String,
    folder: PathBuf,
    processes: Vec<Child>,
}

impl Site {
    /// Starts the site of this node, perhaps from a backup. All sites in `home` share the store and the secret.
    pub(super) async fn start(
        programs: &Path,
        home: &Path,
        node: u32,
        backup: Option<&Path>,
    ) -> Result<Self> {
        let mut site = Self {
            url: String::new(),
            folder: home.join(format!("site-{node}")),
            processes: Vec::new(),
        };
        fs::create_dir(&site.folder)?;
        let program = |name: &str| Command::new(programs.join(name));
        let master = site
            .serve(
                "master",
                program("minimesos").args(["master", "--port=0", "--work_dir=master"]),
            )
            .await?;
        let mut agent = program("minimesos");
        agent.args([
            "agent",
            "--master",
            &master,
            "--resources",
            &format!("cpus:64;mem:65536;disk:{DISK}"),
        ]);
        let agent = site
            .spawn(
                "agent",
                agent.arg("--work_dir").arg(site.folder.join("agent")),
            )?
            .0;
        site.processes.push(agent);
        let user = User::from_uid(Uid::effective())?
            .context("this user has no name")?
            .name;
        let port = meson_harness::cluster::free_ports(1)?[0];
        let (secret, executor) = (home.join("secret"), programs.join("meson-executor"));
        let (config, store) = (
            site.folder.join("node.toml"),
            format!("file://{}/store", home.display()),
        );
        fs::write(
            &config,
            format!(
                "[node]\nid = {node}\ncluster = 'games'\ndata = 'data'\nshards = 2\nsecret = {secret:?}\n\
             [http]\nlisten = '127.0.0.1:{port}'\n[store]\nurl = {store:?}\n\
             [[pool]]\nmasters = [{master:?}]\nuser = {user:?}\nexecutor = {{ command = {executor:?} }}\n"
            ),
        )?;
        if let Some(backup) = backup {
            output(
                program("mesond")
                    .args(["restore", "--config"])
                    .args([&config, backup]),
            )
            .await?;
        }
        site.url = site
            .serve(
                "mesond",
                program("mesond").args(["start", "--config"]).arg(config),
            )
            .await?;

        Ok(site)
    }

    /// Starts a program, and returns it with its log.
    fn spawn(&self, name: &str, command: &mut Command) -> Result<(Child, PathBuf)> {
        let log = self.folder.join(format!("{name}.log"));
        let file = File::options().create(true).append(true).open(&log)?;
        command
            .current_dir(&self.folder)
            .stdin(Stdio::null())
            .stdout(file.try_clone()?)
            .stderr(file)
            .kill_on_drop(true);
        Ok((
            command
                .spawn()
                .with_context(|| format!("cannot start {command:?}"))?,
            log,
        ))
    }

    /// Starts a server, and returns the URL in its line `ready`.
    async fn serve(&mut self, name: &str, command: &mut Command) -> Result<String> {
        let (mut child, log) = self.spawn(name, command)?;
        loop {
            sleep(Duration::from_millis(50)).await;
            let (end, text) = (child.try_wait()?, fs::read_to_string(&log)?);
            if let Some(status) = end {
                bail!("cannot start {name} ({status}): {text}");
            }
            if let Some(rest) = text.lines().find_map(|it| it.strip_prefix("ready")) {
                self.processes.push(child);
                return Ok(rest.trim().to_owned());
            }
        }
    }
}

impl Drop for Site {
    fn drop(&mut self) {
        self.processes.clear();
        meson_harness::cluster::kill_processes_in(&self.folder, "");
    }
}

/// Runs a program, and returns what it prints.
pub(super) async fn output(command: &mut Command) -> Result<String> {
    let output = command.kill_on_drop(true).output().await?;
    ensure!(
        output.status.success(),
        "refusal: {}",
        String::from_utf8_lossy(&output.stderr)
    );
    Ok(String::from_utf8_lossy(&output.stdout).trim().to_owned())
}
