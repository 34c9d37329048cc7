//! The operator of a simulated cluster: upgrades its nodes, and replaces one or changes its shape, while the faults happen.
//!
//! A program contains only one release. So the previous release is the present code with two limits: it reports the
//! previous cluster version, and it stops at a command that needs the present one.

use std::time::Duration;

use meson_consensus::{CannotApply, NodeId, ShardId, StateMachine, Transaction};
use meson_core::{definition::Replication, version::ClusterVersion};
use meson_engine::{Engine, ErrorKind, ShardMachine};
use meson_protocol::api::{ClusterShape, Group, ShapeMember, ShapeView};
use rand::{RngExt, rngs::StdRng, seq::IndexedRandom};
use tokio::time::sleep;

use super::{
    client::{Client, FOUNDERS, NODES},
    node::{Release, Request, Task, member},
};

/// Milliseconds for which a node stays downgraded while disks fail.
const WAIT_FOR_REPAIR: u64 = 20_000;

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
    /// Upgrades the cluster if it has the previous release. Then does its [`Task`].
    pub(super) async fn work(mut self, installed: Release) {
        if installed == Release::Previous {
            self.upgrade().await;
        }
        let (task, is_regional) = {
            let nodes = self.client.directory.lock();
            (nodes.task, nodes.is_regional)
        };
        match task {
            Task::Nothing => self.request(NODES, Request::Remove),
            Task::Reshape => self.reshape().await,
            // A shard with two replicas does not survive the loss of data.
            Task::Replace if is_regional => {}
            Task::Replace => self.replace_member().await,
        }
    }

    /// Follows `docs/operations/upgrade.md`. Half of the upgrades contain a mistake that the cluster must refuse.
    async fn upgrade(&mut self) {
        for node in 1..=NODES {
            self.install(node, Release::Present).await;
        }
        if self.random.random() {
            // Node 1 usually leads the first shard.
            let node = self.random.random_range(0..=FOUNDERS).max(1);
            self.install(node, Release::Previous).await;
            self.wait_up_to(1_000).await;
            self.client.ask(node % FOUNDERS + 1, finish_upgrade).await;
            self.ask_node_in_repair(node).await;
            self.install(node, Release::Present).await;
        }
        self.client.insist(finish_upgrade).await;
    }

    /// Tries to finish the upgrade on a node that does not know the downgraded one, because it has lost its data.
    async fn ask_node_in_repair(&self, downgraded: u64) {
        let end = self.client.wire.now() + WAIT_FOR_REPAIR;
        while self.client.wire.now() < end && !self.client.directory.lock().spoiled.is_empty() {
            let running = self.client.directory.lock().running.clone();
            for (node, services) in running {
                let members = services.consensus.members().borrow().clone();
                if node != downgraded && !members.contains_key(&NodeId::new(downgraded)) {
                    self.client.ask(node, finish_upgrade).await;
                }
            }
            sleep(Duration::from_millis(10)).await;
        }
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

    /// Adds a node, changes the groups, and removes a node. Some changes are cancelled first.
    async fn reshape(&mut self) {
        for round in 0..3 {
            self.wait_up_to(8_000).await;
            let ShapeView {
                mut members,
                mut groups,
                ..
            } = self.shape().await;
            let mut leaving = None;
            if round == 0 {
                members.push(ShapeMember {
                    id: NODES,
                    addr: member(NODES, "").addr,
                    ..members[0].clone()
                });
            } else if round == 2 {
                leaving = Some(
                    members
                        .remove(self.random.random_range(0..members.len()))
                        .id,
                );
            }
            if self.random.random_ratio(1, 2) {
                groups.push(Group::new(
                    "",
                    Replication::Global,
                    self.random.random_range(1..=2),
                ));
            }
            for group in &mut groups {
                group.replicas = self.random.random_ratio(2, 3).then_some(3);
                let home = members.choose(&mut self.random).map(|it| it.region.clone());
                if !members.iter().any(|it| it.region == group.home)
                    || self.random.random_ratio(1, 4)
                {
                    group.home = home.unwrap_or_default();
                }
            }
            let shape = ClusterShape {
                members,
                groups,
                places: None,
            };
            if self.random.random_ratio(1, 4) {
                self.begin(&shape).await;
                self.wait_up_to(500).await;
                let cancel = |engine: Engine| async move { engine.cancel_reshape().await };
                self.client.ask(round + 1, cancel).await;
            }
            self.reach(&shape).await;
            leaving
                .into_iter()
                .for_each(|node| self.request(node, Request::Remove));
        }
    }

    async fn shape(&self) -> ShapeView {
        self.client
            .answer(|engine| async move { engine.shape().await.ok() })
            .await
    }

    /// Returns the id of the change. `None`: the cluster has this shape.
    async fn begin(&self, shape: &ClusterShape) -> Option<u64> {
        let shape = shape.clone();
        let begin = move |engine: Engine| {
            let shape = shape.clone();
            async move {
                match engine.reshape(shape, Default::default()).await {
                    Err(error) if error.kind() == ErrorKind::BadInput => panic!("{error}"),
                    plan => plan.ok(),
                }
            }
        };
        self.client.answer(begin).await.change
    }

    /// Repeats the request until the cluster has the shape.
    async fn reach(&self, shape: &ClusterShape) {
        while self.begin(shape).await.is_some() {
            sleep(Duration::from_millis(1_000)).await;
        }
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
