//! Runs the [`Collector`] of each store on one coordinator of the store's region.
//!
//! It frees the checkpoints that had no reference in two rounds; the time between them lets a download end. Once a day, it marks
//! and deletes the other unused blobs. Two collectors of one store do no harm, so one may finish its work after a lost election.

use std::time::Duration;

use futures::future::{join_all, join3};
use meson_artifacts::{ABANDONED_AFTER, Collector, Replaced, Store, Stores};
use meson_consensus::{Shard, ShardId};
use meson_core::definition::Replication;
use meson_core::ids::TaskId;
use meson_protocol::api::Group;
use tokio::time::{Instant, sleep};

use super::SearchTimer;
use super::catalog::{Shards, failed, time};
use super::freeing::report;
use super::ownership::is_own;
use crate::foundation::error::EngineError;
use crate::foundation::layout::ShardKey;
use crate::routing::Node;

/// A round reads the whole state. The pause after it is at least this many times as long, up to `LONGEST_PAUSE`.
const PAUSE_FACTOR: u32 = 10;
const LONGEST_PAUSE: Duration = Duration::from_secs(1_800);
const WITHDRAW_EVERY: Duration = Duration::from_secs(30);

pub(super) async fn run((node, stores): (Node, Stores)) {
    let (node, stores) = (&node, &stores);
    let serve = |store| async move {
        let keeper = Keeper {
            node,
            stores,
            store,
        };
        let (checkpoints, blobs) = (
            Box::pin(keeper.free_checkpoints()),
            Box::pin(keeper.free_blobs()),
        );
        join3(checkpoints, blobs, Box::pin(keeper.recover())).await
    };
    join_all(Vec::from_iter(stores.all().iter().map(serve))).await;
}

/// Returns the shard whose leader collects in a region. A regional one keeps its leader when the region is cut off.
fn shard_in(groups: &[Group], region: &str) -> Option<ShardId> {
    let own = Group::numbered(groups).filter(|(it, _)| !region.is_empty() && it.home == region);
    let (_, shards) = own.min_by_key(|(it, _)| it.replication != Replication::Regional)?;
    Some(ShardId::new(shards.start))
}

#[derive(Clone, Copy)]
struct Keeper<'a> {
    node: &'a Node,
    stores: &'a Stores,
    store: &'a Store,
}

impl<'a> Keeper<'a> {
    /// Returns the shard of this store if this coordinator leads it.
    fn led_shard(self) -> Option<Shard> {
        let own = shard_in(self.node.topology().layout().groups(), &self.store.region);
        // A retired region has no coordinators.
        let shard = match own.filter(|_| !self.store.is_closed()) {
            Some(shard) => self.node.consensus().shard(shard),
            None => self.node.shard_at(&ShardKey::cluster()),
        };
        shard.filter(|it| it.leadership().borrow().local)
    }

    fn collector(self, catalog: &'a Shards, scratch: &'a std::path::Path) -> Collector<'a> {
        let Self { stores, store, .. } = self;
        Collector {
            store,
            stores,
            catalog,
            scratch,
        }
    }

    /// Cleans up after deletions that were interrupted.
    async fn recover(self) {
        loop {
            sleep(WITHDRAW_EVERY).await;
            if self.led_shard().is_some() {
                // The health check reports a store or a shard that fails.
                let _ = self.store.blobs.withdraw_abandoned(ABANDONED_AFTER).await;
                let _ = self.finish_interrupted().await;
            }
        }
    }

    async fn finish_interrupted(self) -> Result<(), EngineError> {
        if is_own(self.node, self.stores, self.store).await? {
            let catalog = Shards::all(self.node);
            let freed = self
                .collector(&catalog, &catalog.scratch())
                .finish_interrupted()
                .await;
            report(self.node, "unused data freed", freed.map_err(failed)?);
        }
        Ok(())
    }

    async fn free_blobs(self) {
        let (retention, mut timer) = (self.node.options().retention, SearchTimer::default());
        loop {
            if timer.is_due(self.led_shard().is_some(), &retention)
                && let Err(error) = Box::pin(self.search()).await
            {
                tracing::warn!(%error, store = self.store.section(), "cannot delete unused data, trying again later");
                timer.retry(&retention);
            }
            sleep(retention.every).await;
        }
    }

    async fn search(self) -> Result<(), EngineError> {
        if is_own(self.node, self.stores, self.store).await? {
            let catalog = Shards::all(self.node);
            let (now, keep) = (time(self.node.now()), self.node.retention().idle_blobs);
            let freed = self
                .collector(&catalog, &catalog.scratch())
                .free_idle(now, keep.to_std())
                .await;
            report(self.node, "unused blobs deleted", freed.map_err(failed)?);
        }
        Ok(())
    }

    async fn free_checkpoints(self) {
        let Some(mut keep) = self.node.options().retention.replaced_checkpoints else {
            return;
        };
        let (mut replaced, mut pause) = (Replaced::default(), Duration::ZERO);
        loop {
            sleep(pause.max(keep.to_std())).await;
            let (longest, start) = (self.node.retention().replaced_checkpoints, Instant::now());
            pause = Duration::ZERO;
            // The pause may have been that of another time.
            if longest != Some(keep) || self.led_shard().is_none() {
                (keep, replaced) = (longest.unwrap_or(keep), Replaced::default());
                continue;
            }
            match Box::pin(self.round(&replaced)).await {
                Ok(found) => {
                    (replaced, pause) = (found, LONGEST_PAUSE.min(start.elapsed() * PAUSE_FACTOR))
                }
                Err(EngineError::ClusterVersion { .. }) => {}
                Err(error) => {
                    tracing::warn!(%error, store = self.store.section(), "cannot free replaced checkpoints, trying again later")
                }
            }
        }
    }

    /// Returns the checkpoints without a reference, and frees those that the `previous` round has returned too.
    ///
    /// While some shards are lost, these are only the checkpoints that no other run can have got.
    async fn round(self, previous: &Replaced) -> Result<Replaced, EngineError> {
        let node = self.node;
        if !is_own(node, self.stores, self.store).await? {
            return Ok(Replaced::default());
        }
        let (lost, reachable): (Vec<Shard>, Vec<Shard>) = node
            .shards()
            .iter()
            .cloned()
            .partition(|it| node.leaders().is_lost(it));
        let is_reachable = |task: &str| {
            let shard = task
                .parse::<TaskId>()
                .map(|it| node.shard_of(&ShardKey::run(&it.run)));
            shard.is_ok_and(|shard| reachable.iter().any(|it| it.id() == shard))
        };
        let catalog = match lost.is_empty() {
            true => Shards::all(node),
            false => Shards::only(node, reachable.clone()),
        };
        let scratch = catalog.scratch();
        let collector = self.collector(&catalog, &scratch);
        let found = Box::pin(collector.replaced()).await.map_err(failed)?;
        let mut due = found.also_in(previous);
        if !lost.is_empty() {
            due = Box::pin(collector.superseded(due, &is_reachable))
                .await
                .map_err(failed)?;
        }
        let freed = Box::pin(collector.free_checkpoints(due))
            .await
            .map_err(failed)?;
        report(node, "unused data freed", freed);
        Ok(found)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn regional_group_collects_in_its_region() {
        let groups = [
            Group::new("eu", Replication::Global, 2),
            Group::new("us", Replication::Global, 2),
            Group::new("eu", Replication::Regional, 2),
        ];
        let shards = ["eu", "us", "asia", ""].map(|it| shard_in(&groups, it).map(ShardId::get));
        assert_eq!(shards, [Some(4), Some(2), None, None]);
    }
}
