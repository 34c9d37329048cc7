//! Adds, removes and restores coordinators, as an operator does.

use std::collections::BTreeSet;
use std::process::Stdio;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use meson_protocol::api::RunAccepted;
use tokio::process::Command;

use super::{Cluster, READY, SyncDelay};
use crate::settings::Group;

impl Cluster {
    /// Returns the members of the cluster, running or not.
    #[must_use]
    pub fn present(&self) -> &BTreeSet<u64> {
        &self.present
    }

    /// Starts a spare coordinator, and makes it a member.
    ///
    /// # Errors
    /// It cannot join, or does not become healthy.
    pub async fn add_node(&mut self, node: u64) -> Result<()> {
        self.start_node(node)?;
        let mesh = self.layout.mesh();
        let address = mesh.get(&node).context("the node has no address")?;
        let (address, url) = (address.to_string(), self.layout.url(node));
        self.operate("join", node, &["--addr", &address, "--http", &url])
            .await?;
        self.present.insert(node);
        self.wait_healthy(node, READY).await
    }

    /// Removes a member, and ends its process.
    ///
    /// # Errors
    /// The cluster refuses the removal.
    pub async fn remove_node(&mut self, node: u64) -> Result<()> {
        self.present.remove(&node);
        self.operate("remove", node, &[]).await?;
        self.kill_node(node).await
    }

    /// Writes another shape into all configurations, and returns the path of one of them.
    pub(crate) fn configure(
        &mut self,
        members: BTreeSet<u64>,
        groups: Vec<Group>,
    ) -> Result<String> {
        self.layout.members = Some(members);
        self.layout.settings.groups = groups;
        self.write_configs()?;
        Ok(self.layout.config(1).display().to_string())
    }

    /// Ends the nodes that have left with the configured shape, and deletes their data.
    pub(crate) async fn adopt_configured(&mut self) -> Result<()> {
        let members = self
            .layout
            .members
            .clone()
            .context("the shape was not changed")?;
        for node in &self.present - &members {
            self.kill_node(node).await?;
            std::fs::remove_dir_all(self.layout.data(node))?;
        }
        self.present = members;
        Ok(())
    }

    pub(crate) async fn operate(&self, command: &str, node: u64, options: &[&str]) -> Result<()> {
        self.mesonctl(&[&["cluster", command, &node.to_string()], options].concat())
            .await
            .map(drop)
    }

    /// Runs `mesonctl` for this cluster, and returns its output.
    ///
    /// # Errors
    /// The command fails.
    pub async fn mesonctl(&self, arguments: &[&str]) -> Result<String> {
        self.run("mesonctl", &[&["--url", &self.urls()], arguments].concat())
            .await
    }

    fn urls(&self) -> String {
        Vec::from_iter(self.present.iter().map(|it| self.layout.url(*it))).join(",")
    }

    /// Writes a backup to a slow disk. So the shards change between their copies, as in a large cluster.
    pub(crate) async fn back_up_slowly(&self, folder: &str) -> Result<()> {
        let disk = SyncDelay::is_possible().then(SyncDelay::default);
        disk.iter().for_each(|it| it.set(Duration::from_secs(1)));
        let arguments = ["--url", &self.urls(), "backup", folder];
        self.run_on(disk, "mesonctl", &arguments).await.map(drop)
    }

    pub(super) async fn run(&self, program: &str, arguments: &[&str]) -> Result<String> {
        self.run_on(None, program, arguments).await
    }

    async fn run_on(
        &self,
        disk: Option<SyncDelay>,
        program: &str,
        arguments: &[&str],
    ) -> Result<String> {
        let mut command = Command::new(self.layout.program(program)?);
        command
            .args(arguments)
            .env_remove("MESON_TOKEN")
            .env_remove("MESON_CA")
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .kill_on_drop(true);
        let process = match disk {
            Some(disk) => disk.around(|| Ok(command.spawn()?))?,
            None => command.spawn()?,
        };
        let output = process.wait_with_output().await?;
        let error = String::from_utf8_lossy(&output.stderr);
        ensure!(
            output.status.success(),
            "`{program} {}` failed: {}",
            arguments.join(" "),
            error.trim()
        );
        Ok(String::from_utf8_lossy(&output.stdout).into_owned())
    }

    /// Replaces all coordinators, which must be down, by new ones with the data of a backup. They keep their addresses.
    pub(crate) async fn restore(&mut self, backup: &str) -> Result<()> {
        self.layout.restores += 1;
        self.write_configs()?;
        for node in self.present.clone() {
            let config = self.layout.config(node).display().to_string();
            self.run("mesond", &["restore", "--config", &config, backup])
                .await?;
        }
        self.present
            .clone()
            .into_iter()
            .try_for_each(|node| self.start_node(node))
    }
}

/// Returns the id in the output of `mesonctl run --json`.
///
/// # Errors
/// The output has another form.
pub fn run_id(printed: &str) -> Result<String> {
    let accepted: RunAccepted = serde_json::from_str(printed)
        .with_context(|| format!("cannot read the id of the run in {printed:?}"))?;
    Ok(accepted.id.to_string())
}
