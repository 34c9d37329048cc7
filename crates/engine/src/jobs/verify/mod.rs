//! Finds damaged files, and replicas that differ.
//!
//! ```text
//!   any node ── PinState ──► leader ── a log entry without commands ──► each replica keeps its state
//!      ├─────── Check::Range ──► each voter hashes the next range of that state; then a pause, and the next entry
//!      └─────── Check::Verdicts ──► all nodes report a difference, and an outvoted one leaves service
//! ```
//!
//! Each range has its own entry, because the database keeps all writes in memory while a view is open. A replica has the state of an
//! entry only if it has applied that entry. So one that is behind, erased or on another history is not compared.
//!
//! [`schedule`] starts the work, [`compare`] asks, [`serve`] answers, and [`decide`] judges.

mod compare;
mod decide;
pub(crate) mod digest;
mod schedule;
mod serve;

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use futures::future::{join, join_all};
use meson_consensus::{DAMAGE_RUNBOOK, NodeId, ShardId};
use meson_protocol::api::{Integrity, Verification, Verified};
use prometheus_client::metrics::gauge::Gauge;
use tokio::sync::Notify;

use crate::cluster::checks::{Check, Checked, Verdict};
use crate::cluster::monitor::states_of;
use crate::cluster::{other_nodes, wire};
use crate::foundation::lock;
use crate::foundation::supervision::{AtLimit, Jobs};
use crate::routing::Node;

const FILES_TIMEOUT: Duration = Duration::from_secs(6 * 3_600);
/// A range may lie behind millions of deleted keys.
const RANGE_TIMEOUT: Duration = Duration::from_secs(60);
const UNEXPECTED: &str = "it has sent an unexpected reply";

/// Cheap to clone.
#[derive(Clone)]
pub(crate) struct Verifier {
    node: Node,
    shared: Arc<Shared>,
}

#[derive(Default)]
struct Shared {
    /// Held during a scrub or a comparison, so that several requests do not raise the rate.
    turn: tokio::sync::Mutex<()>,
    differences: Mutex<BTreeMap<ShardId, Verdict>>,
    differing: Gauge,
    outvoted: Notify,
}

impl Verifier {
    pub(crate) fn start(jobs: &Jobs, node: &Node) -> Self {
        let verifier = Self {
            node: node.clone(),
            shared: Arc::default(),
        };
        let (help, gauge) = (
            "Shards whose replicas differ",
            verifier.shared.differing.clone(),
        );
        node.metrics()
            .register(|it| it.register("shards_differing", help, gauge));
        jobs.start("verify data", AtLimit::Rest, verifier.clone(), Self::run);
        verifier
    }

    async fn run(self) {
        join(self.follow_schedule(), self.leave_if_outvoted()).await;
    }

    /// Checks the files of all nodes, and compares the replicas of all shards.
    pub(crate) async fn verify(&self) -> Verification {
        let nodes = join_all(self.nodes().into_iter().map(|node| self.check_files(node))).await;
        let mut verdicts = Vec::new();
        for shard in self.node.shards() {
            verdicts.push(self.compare(shard).await);
        }
        // At the end, because this node may have to leave service.
        self.announce(verdicts.clone()).await;
        let shards = Vec::from_iter(verdicts.into_iter().map(|it| Verified {
            id: it.shard.get().into(),
            result: it.result,
            detail: it.detail,
        }));
        let worst = nodes.iter().chain(&shards).map(|it| it.result).max();
        Verification {
            result: worst.unwrap_or(Integrity::Unknown),
            nodes,
            shards,
        }
    }

    /// Returns the damaged files of all nodes, and the shards whose replicas differ.
    pub(crate) fn problems(&self) -> Vec<String> {
        let consensus = self.node.consensus();
        let damaged = self.nodes().into_iter().filter_map(|node| {
            let damage = match node == consensus.node_id() {
                true => consensus.damage()?,
                false => self.node.reported_state(node)?.damage?,
            };
            Some(format!("node {node} has damaged data: {damage}"))
        });
        let differing = Vec::from_iter(self.differences().values().map(|it| it.detail.clone()));
        damaged
            .chain(differing)
            .map(|it| format!("{it}; see {DAMAGE_RUNBOOK}"))
            .collect()
    }

    fn differences(&self) -> MutexGuard<'_, BTreeMap<ShardId, Verdict>> {
        lock(&self.shared.differences)
    }

    fn nodes(&self) -> Vec<NodeId> {
        let mut nodes = other_nodes(&self.node);
        nodes.push(self.node.consensus().node_id());
        nodes.sort();
        nodes
    }

    async fn check_files(&self, node: NodeId) -> Verified {
        let (result, detail) = match self.ask(node, Check::Files).await {
            Ok(Checked::Files { damage: None }) => {
                (Integrity::Intact, "all checksums match".to_owned())
            }
            Ok(Checked::Files { damage: Some(it) }) => (Integrity::Damaged, it),
            Ok(_) => (Integrity::Unknown, UNEXPECTED.to_owned()),
            Err(reason) => (Integrity::Unknown, format!("not checked: {reason}")),
        };
        Verified {
            id: node.get(),
            result,
            detail,
        }
    }

    async fn announce(&self, verdicts: Vec<Verdict>) {
        let check = Check::Verdicts(verdicts);
        join_all(
            self.nodes()
                .into_iter()
                .map(|node| self.ask(node, check.clone())),
        )
        .await;
    }

    /// Fails if a node is down or out of service.
    async fn can_verify(&self, node: NodeId) -> Result<(), String> {
        let state = match self.node.reported_state(node) {
            None if node != self.node.consensus().node_id() => {
                states_of(&self.node, vec![node]).await.remove(&node)
            }
            state => state,
        };
        state
            .map(drop)
            .ok_or_else(|| match self.node.peer_table().outages().remove(&node) {
                Some(outage) => format!("it is out of service: {}", outage.reason),
                None => "it is down".to_owned(),
            })
    }

    async fn ask(&self, node: NodeId, check: Check) -> Result<Checked, String> {
        self.can_verify(node).await?;
        let limit = match check {
            Check::Files => FILES_TIMEOUT,
            Check::Range { .. } => RANGE_TIMEOUT,
            Check::Verdicts(_) | Check::Votes => self.node.timing().call,
        };
        let checked = if node == self.node.consensus().node_id() {
            self.serve(check).await
        } else {
            let checked = wire::check(self.node.peers(), node, check, limit).await;
            checked.map_err(|error| error.to_string())?
        };
        match checked {
            Checked::Failed { reason } => Err(reason),
            checked => Ok(checked),
        }
    }
}
