//! What load balancers and alerts see.

use anyhow::{Result, ensure};
use meson_protocol::api::ClusterView;

use super::{LEADERS, Trial};
use crate::cluster::Reading;

impl Trial<'_> {
    pub(super) async fn monitoring(&self, node: u64) {
        let leaders = async || {
            let view: ClusterView = self.prober.get(node, "/v1/cluster").await?;
            for shard in view
                .shards
                .iter()
                .filter(|it| !self.lost_shards.contains(&it.id))
            {
                ensure!(shard.leader.is_some(), "shard {} has no leader", shard.id);
                let leader = shard.leader.unwrap_or_default();
                ensure!(
                    !self.loss.nodes.contains(&leader),
                    "node {leader} still leads shard {}",
                    shard.id
                );
            }
            Ok(())
        };
        if self.has_majority() {
            self.expect(node, LEADERS, leaders).await;
        }
        // A stalled node stays connected, so its shards do not count as leaderless.
        let leaderless = if self.loss.is_stall {
            0
        } else {
            self.lost_shards.len()
        };
        let alerts = async || {
            let expected = [
                ("meson_shards_without_leader", leaderless),
                ("meson_store_up", usize::from(!self.loss.has_any_store())),
            ];
            self.has_metrics(node, &expected).await
        };
        self.expect(node, "metrics and alerts", alerts).await;
        // Last, because a node is also ready while it has not noticed the fault.
        self.expect(node, "readiness", async || {
            self.is_ready(node, self.has_majority()).await
        })
        .await;
    }

    /// Checks that the stalled nodes report their disks, and leave the load balancer.
    pub(super) async fn stalled_nodes(&self) {
        for node in self
            .loss
            .nodes
            .iter()
            .copied()
            .filter(|_| self.loss.is_stall)
        {
            let reports = async || {
                self.is_ready(node, false).await?;
                self.has_metrics(node, &[("meson_disk_stalled", 1)]).await
            };
            self.expect(node, "report of the stalled disk", reports)
                .await;
        }
    }

    async fn is_ready(&self, node: u64, is_ready: bool) -> Result<()> {
        let status = self
            .prober
            .http
            .status(&self.prober.url(node, "/readyz"))
            .await?;
        ensure!(
            status == if is_ready { 200 } else { 503 },
            "/readyz returns {status}"
        );
        Ok(())
    }

    async fn has_metrics(&self, node: u64, expected: &[(&str, usize)]) -> Result<()> {
        let reading = Reading::take(&self.prober.http, [&self.prober.url(node, "")]).await?;
        // An operator may take only the agents of a pool away.
        for pool in self
            .loss
            .pools
            .iter()
            .filter(|_| !self.prober.directory.masters.is_empty())
        {
            let connected = reading.sum("meson_broker_connected", &format!("pool={pool:?}"));
            ensure!(
                connected < 1.0,
                "meson_broker_connected is 1 for pool {pool}"
            );
        }
        for (name, expected) in expected {
            let found = reading.sum(name, "") as usize;
            ensure!(
                found == *expected,
                "{name} is {found} instead of {expected}"
            );
        }
        Ok(())
    }
}
