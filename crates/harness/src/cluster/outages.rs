//! Takes power, disks, pools and the store away from the coordinators, and files from steps.

use std::time::Duration;

use anyhow::{Context, Result};
use nix::fcntl::{AT_FDCWD, RenameFlags, renameat2};

use super::{Cluster, LocalFiles, SilentSockets};
use crate::settings::Settings;

impl Cluster {
    pub(crate) fn settings(&self) -> &Settings {
        &self.settings
    }

    pub(crate) fn moments_socket(&self) -> String {
        self.layout.moments_socket()
    }

    /// `None`: the harness does not see the files that steps open.
    pub(crate) fn local_files(&self) -> Option<LocalFiles> {
        self.local_files.clone()
    }

    /// Restarts the agents if the harness sees their files, because that slows them down. No step may run.
    pub(crate) async fn stop_watching_files(&mut self) -> Result<()> {
        if self.local_files.take().is_some() {
            for agent in 1..=self.settings.agents {
                self.kill_agent(agent, true).await?;
                self.start_agent(agent)?;
            }
        }
        Ok(())
    }

    /// Kills a coordinator so that its peers get no packet. Drop the result before its next start.
    pub(crate) async fn cut_power(&mut self, node: u64) -> Result<Option<SilentSockets>> {
        let process = self.pid(node);
        let process = process.with_context(|| format!("node {node} does not run"))?;
        let sockets = match self.placement.is_apart() {
            true => {
                let (server, data) = (self.nodes.remove(&node), self.data(node));
                let name = format!("node-{node}");
                self.placement
                    .cut_power(&name, server, &data)
                    .map(|()| None)
            }
            false => SilentSockets::of(process).map(Some),
        };
        self.kill_node(node).await?;
        sockets
    }

    /// Lets each sync of a coordinator take this time.
    ///
    /// # Errors
    /// The cluster was started without [`slow_disks`](crate::settings::Settings::slow_disks).
    pub fn delay_syncs(&self, node: u64, delay: Duration) -> Result<()> {
        self.syncs
            .get(&node)
            .context("the disks cannot be slowed down")?
            .set(delay);
        Ok(())
    }

    /// Cuts or restores the connections from all coordinators to the master of a pool.
    pub(crate) fn cut_pool(&self, pool: usize, is_cut: bool) -> Result<()> {
        self.relays
            .get(pool)
            .context("the pool has no relay")?
            .cut(is_cut);
        Ok(())
    }

    /// Returns the folder of a region's store. `None`: the default store.
    #[must_use]
    pub fn store_folder(&self, region: Option<&str>) -> std::path::PathBuf {
        self.layout.store(region)
    }

    /// Takes all stores away, or brings them back. The store of the region `except` stays.
    pub(crate) fn exchange_stores(&self, except: Option<&str>) -> Result<()> {
        let is_in_region = self.settings.default_store.is_some();
        let regions = self.settings.stores.iter().map(|it| Some(it.as_str()));
        regions
            .filter(|it| *it != except)
            .chain((!is_in_region).then_some(None))
            .try_for_each(|it| self.exchange_store(it))
    }

    /// Exchanges the folder of a store with a link that leads to itself, so that each access fails. The next call
    /// brings the store back. `None`: the default store.
    ///
    /// # Errors
    /// The folder cannot be moved.
    pub fn exchange_store(&self, region: Option<&str>) -> Result<()> {
        let store = self.layout.store(region);
        let away = store.with_extension("away");
        if away.symlink_metadata().is_err() {
            std::os::unix::fs::symlink(&store, &away)?;
        }
        renameat2(
            AT_FDCWD,
            &store,
            AT_FDCWD,
            &away,
            RenameFlags::RENAME_EXCHANGE,
        )
        .context("cannot move the store")
    }
}
