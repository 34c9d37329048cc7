//! The processes of a small cluster: a coordinator, a Mesos master and an agent.

use std::{fs, path::Path, time::Duration};

use anyhow::{Result, ensure};
use meson_launcher::{Group, Process, Programs, config, free_ports};
use tokio::process::Command;
use tokio::time::sleep;

use crate::combinations::source::DISK;

/// Dropping it kills all of them, with their executors.
pub(super) struct Site {
    pub(super) url: String,
    _running: Group,
}

impl Site {
    /// Starts the site of this node, perhaps from a backup. All sites in `home` share the store and the secret.
    pub(super) async fn start(
        programs: &Path,
        home: &Path,
        node: u32,
        backup: Option<&Path>,
    ) -> Result<Self> {
        let folder = home.join(format!("site-{node}"));
        fs::create_dir(&folder)?;
        let (programs, mut running) = (Programs(programs.to_owned()), Group::new(&folder));
        let mut master = programs.master(([127, 0, 0, 1], 0).into(), &folder.join("master"));
        let master = ready(running.start("master", &mut master)?).await?;
        let resources = format!("cpus:64;mem:65536;disk:{DISK}");
        let mut agent = programs.agent(&master, &resources, &folder.join("agent"));
        running.start("agent", &mut agent)?;
        let (port, secret) = (free_ports(1)?[0], home.join("secret"));
        let mut text = config::node("games", "data");
        text += &format!("id = {node}\nshards = 2\nsecret = {secret:?}\n");
        text += &format!("[http]\nlisten = '127.0.0.1:{port}'\n");
        text += &config::store(&home.join("store"));
        text += &config::pool([master], &programs.0.join("meson-executor"), "")?;
        let file = folder.join("node.toml");
        fs::write(&file, text)?;
        if let Some(backup) = backup {
            output(Command::from(programs.mesond("restore", &file)).arg(backup)).await?;
        }
        let url = ready(running.start("mesond", &mut programs.mesond("start", &file))?).await?;
        Ok(Self {
            url,
            _running: running,
        })
    }
}

async fn ready(server: &mut Process) -> Result<String> {
    loop {
        sleep(Duration::from_millis(50)).await;
        if let Some(url) = server.url()? {
            return Ok(url);
        }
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
