//! Shows the nodes that are out of service or under repair.

use meson_consensus::NodeId;

use super::Engine;
use crate::cluster::bootstrap::RUNBOOK;
use crate::cluster::standby::Outage;

impl Engine {
    /// Completes when this node has all its replicas. Until then, it passes the progress of its repair to `report`.
    pub async fn repaired(&self, report: impl Fn(String)) {
        let mut topology = self.node.watch_topology();
        while let Some(progress) = self.repair_progress(self.node.consensus().node_id()) {
            report(format!("it {progress}"));
            // The sender lives as long as `self`.
            let _ = topology.changed().await;
        }
    }

    fn repair_progress(&self, node: NodeId) -> Option<String> {
        let topology = self.node.topology();
        let repair = topology.unfinished_repair(node)?;
        Some(format!(
            "is being repaired (replicas left: {}): {}",
            repair.left.len(),
            repair.reason
        ))
    }

    pub(super) fn repair_problems(&self) -> Vec<String> {
        let (table, topology) = (self.node.peer_table(), self.node.topology());
        let waiting = table
            .outages()
            .into_iter()
            .map(|(node, Outage { reason, request })| {
                let next = match request {
                    None => String::new(),
                    Some(_) => format!("; it waits for its repair, see {RUNBOOK}"),
                };
                format!("node {node} is out of service: {reason}{next}")
            });
        let repairs = topology.repairs.keys();
        let repairs = repairs
            .filter_map(|node| Some(format!("node {node} {}", self.repair_progress(*node)?)));
        waiting.chain(repairs).collect()
    }
}
