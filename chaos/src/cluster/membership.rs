//! Adds and removes coordinators, as an operator does.

use std::collections::BTreeSet;

use anyhow::{Context, Result, ensure};
use tokio::process::Command;

use super::{Cluster, READY};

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

    async fn operate(&self, command: &str, node: u64, options: &[&str]) -> Result<()> {
        let urls: Vec<_> = self.present.iter().map(|it| self.layout.url(*it)).collect();
        let output = Command::new(self.layout.program("mesonctl")?)
            .args(["cluster", command, &node.to_string()])
            .args(options)
            .env("MESON_URL", urls.join(","))
            .output()
            .await?;
        let error = String::from_utf8_lossy(&output.stderr);
        ensure!(output.status.success(), "cannot {command} {node}: {error}");
        Ok(())
    }
}
