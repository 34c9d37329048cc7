//! The operator of a simulated cluster: upgrades its nodes and replaces one, while the faults happen.
//!
//! A program contains only one release. So the previous release is the present code with two limits: it reports the
//! previous cluster version, and it stops at a command that needs the present one.

use std::time::Duration;

use meson_consensus::{CannotApply, NodeId, ShardId, StateMachine, Transaction};
use meson_core::version::ClusterVersion;
use meson_engine::{Engine, ShardMachine};
use rand::{RngExt, rngs::StdRng};
use tokio::time::sleep;

use super::{
    client::{Client, FOUNDERS, NODES},
    node::{Release, Request, member},
};

impl StateMachine for Release {
    fn short_lived(&self) -> &'static [&'static [u8]] {
        ShardMachine.short_lived()
    }

    fn apply(
        &self,
        shard: ShardId,
        command: &[u8],
        tx: &mut Transaction<'_>,
    ) -> Result<Vec<u8>, CannotApply> {
        if *self == Self::Previous
            && let Ok(needs) = ShardMachine::needs(command)
            && needs > self.version()
        {
            return Err(CannotApply {
                cause: format!("the previous release got a command of cluster version {needs}"),
                remedy: "the leader must not propose it yet".to_owned(),
            });
        }
        ShardMachine.apply(shard, command, tx)
    }

    fn announces(&self, key: &[u8]) -> bool {
        ShardMachine.announces(key)
    }

    fn check(&self, state: &Transaction<'_>) -> Result<(), CannotApply> {
        ShardMachine.check(state)
    }
}

pub(super) struct Operator {
    pub(super) client: Client,
    pub(super) random: StdRng,
}

impl Operator {
    /// Upgrades the cluster if it has the previous release. Then replaces a member.
    pub(super) async fn work(mut self, installed: Release) {
        if installed == Release::Previous {
            self.upgrade().await;
        }
        // A shard with two replicas does not survive the loss of data.
        if !self.client.directory.lock().is_regional {
            self.replace_member().await;
        }
    }

    /// Follows `docs/operations/upgrade.md`. Half of the upgrades contain a mistake that the cluster must refuse.
    async fn upgrade(&mut self) {
        for node in 1..=NODES {
            self.install(node, Release::Present).await;
        }
        if self.random.random() {
            let node = self.random.random_range(1..=FOUNDERS);
            self.install(node, Release::Previous).await;
            self.wait_up_to(1_000).await;
            self.client.ask(node % FOUNDERS + 1, finish_upgrade).await;
            self.install(node, Release::Present).await;
        }
        self.client.insist(finish_upgrade).await;
    }

    async fn install(&mut self, node: u64, release: Release) {
        self.wait_up_to(3_000).await;
        let drain = |engine: Engine| async move { engine.leave(Duration::from_secs(1)).await };
        self.client.ask(node, drain).await;
        self.request(node, Request::Install(release));
    }

    /// Adds a node to the cluster, then removes one, perhaps because it has lost its data.
    async fn replace_member(&mut self) {
        self.wait_up_to(15_000).await;
        let join = |engine: Engine| async move {
            let joined = engine.join(NodeId::new(NODES), member(NODES, ""));
            joined.await.is_ok()
        };
        self.client.insist(join).await;

        self.wait_up_to(15_000).await;
        let node = self.random.random_range(1..=NODES);
        if self.random.random() {
            self.request(node, Request::LoseData);
            self.wait_up_to(3_000).await;
        }
        let remove = move |engine: Engine| async move {
            let removed = engine.remove(NodeId::new(node)).await;
            removed.is_ok() || engine.cluster().nodes.iter().all(|it| it.id != node)
        };
        self.client.insist(remove).await;
        self.request(node, Request::Remove);
    }

    fn request(&self, node: u64, request: Request) {
        self.client.directory.lock().requests.push((node, request));
    }

    async fn wait_up_to(&mut self, ms: u64) {
        sleep(Duration::from_millis(self.random.random_range(0..ms))).await;
    }
}

async fn finish_upgrade(engine: Engine) -> bool {
    matches!(engine.upgrade().await, Ok(ClusterVersion::NEWEST))
}
