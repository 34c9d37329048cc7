//! Takes disks, pools and the store away from the coordinators, without ending any process.

use std::time::Duration;

use anyhow::{Context, Result};
use nix::fcntl::{AT_FDCWD, RenameFlags, renameat2};

use super::Cluster;

impl Cluster {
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

    /// Exchanges the folder of the store with a link that leads to itself, so that each access fails. The next call
    /// brings the store back.
    pub(crate) fn exchange_store(&self) -> Result<()> {
        let (store, away) = (
            self.folder().join("store"),
            self.folder().join("store-away"),
        );
        if away.symlink_metadata().is_err() {
            std::os::unix::fs::symlink("store", &away)?;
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
