//! Metrics that other components count: the shards' log, the network and the disk. They are read
//! when the metrics are requested.

use std::fmt;
use std::sync::Arc;

use meson_consensus::{
    ConsensusNode, Durations, LogIndex, MessageKind, NodeId, NodeStatus, ShardStatus,
};
use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, EncodeMetric};
use prometheus_client::metrics::MetricType;
use prometheus_client::metrics::counter::ConstCounter;
use prometheus_client::metrics::gauge::ConstGauge;

use super::leaders::Leaders;
use super::topology::{Known, lacking_replicas};
use crate::foundation::coordinators::Coordinators;

/// Reads these metrics.
pub(super) struct NodeCollector {
    pub(super) consensus: ConsensusNode,
    pub(super) peers: Arc<dyn Coordinators>,
    pub(super) leaders: Arc<Leaders>,
    pub(super) topology: Arc<Known>,
}

impl fmt::Debug for NodeCollector {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("NodeCollector").finish_non_exhaustive()
    }
}

/// The labels of a metric and its value.
type Labeled<const N: usize> = ([(&'static str, String); N], u64);

impl Collector for NodeCollector {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> Result<(), fmt::Error> {
        let status = self.consensus.status();
        let io = status.io;
        for (name, help, value) in [
            ("log_fsyncs", "Syncs of the log to disk", io.fsyncs),
            ("log_batches", "Batches written to the log", io.log_batches),
            ("log_entries", "Log entries appended", io.entries),
            ("log_commands", "Commands applied", io.commands),
            (
                "snapshots_built",
                "Snapshots created of this node's shards",
                io.snapshots_built,
            ),
            (
                "snapshots_installed",
                "Snapshots received from other nodes to catch up",
                io.snapshots_installed,
            ),
        ] {
            counters(&mut encoder, name, help, [([], value)])?;
        }
        let kept = status.shards.iter().map(|shard| {
            let index = |index: Option<LogIndex>| index.map_or(0, LogIndex::get);
            index(shard.last_index).saturating_sub(index(shard.purged_index))
        });
        let bytes = status.shards.iter().map(|shard| shard.log_bytes);
        gauge(
            &mut encoder,
            "log_kept_entries",
            "Log entries on disk",
            kept.sum(),
        )?;
        gauge(
            &mut encoder,
            "log_kept_bytes",
            "Bytes of these log entries",
            bytes.sum(),
        )?;
        fsyncs(&mut encoder, &io.fsync_times)?;
        self.leadership(&mut encoder, &status)?;
        self.repairs(&mut encoder)?;
        gauge(
            &mut encoder,
            "data_damaged",
            "1 if this coordinator has found damage in its database",
            self.consensus.damage().is_some().into(),
        )?;
        gauge(
            &mut encoder,
            "disk_stalled",
            "1 while writes to the data folder make no progress",
            self.leaders.table.is_stalled().into(),
        )?;
        if let Some(space) = self.consensus.disk_space() {
            gauge(
                &mut encoder,
                "disk_free_bytes",
                "Free space on the disk with this coordinator's data",
                space.free,
            )?;
            gauge(
                &mut encoder,
                "disk_size_bytes",
                "Size of the disk with this coordinator's data",
                space.size,
            )?;
            gauge(
                &mut encoder,
                "disk_reserve_bytes",
                "Free space that new runs must leave on this disk",
                space.reserve,
            )?;
        }
        let directions = |of: fn(meson_consensus::Amount) -> u64| {
            MessageKind::ALL.into_iter().flat_map(move |kind| {
                [
                    ("sent", status.traffic.sent(kind)),
                    ("received", status.traffic.received(kind)),
                ]
                .map(|(direction, amount)| {
                    (
                        [
                            ("kind", kind.name().to_owned()),
                            ("direction", direction.to_owned()),
                        ],
                        of(amount),
                    )
                })
            })
        };
        counters(
            &mut encoder,
            "raft_messages",
            "Messages between replicas",
            directions(|amount| amount.messages),
        )?;
        counters(
            &mut encoder,
            "raft_bytes",
            "Bytes of messages between replicas, without the transport's headers",
            directions(|amount| amount.bytes),
        )?;
        let peers = self.peers.traffic().into_iter().flat_map(|peer| {
            let labels = move |direction: &str| {
                [
                    ("peer", peer.node.to_string()),
                    ("direction", direction.to_owned()),
                ]
            };
            [
                (labels("sent"), peer.sent_bytes),
                (labels("received"), peer.received_bytes),
            ]
        });
        counters(
            &mut encoder,
            "peer_bytes",
            "UDP bytes between this coordinator and another one",
            peers,
        )
    }
}

impl NodeCollector {
    fn repairs(&self, encoder: &mut DescriptorEncoder<'_>) -> Result<(), fmt::Error> {
        let labels = |node: &NodeId, reason: &str| {
            // The encoder does not escape values.
            let reason = reason
                .replace('\\', r"\\")
                .replace('"', "\\\"")
                .replace('\n', " ");
            [("peer", node.to_string()), ("reason", reason)]
        };
        let (topology, outages) = (self.topology.get(), self.leaders.table.outages());
        let repairs = topology.repairs.iter();
        let unfinished = repairs
            .clone()
            .filter(|(node, _)| topology.is_repairing(**node) && !outages.contains_key(node));
        let out = outages
            .iter()
            .map(|(node, it)| (node, &it.reason))
            .chain(unfinished.map(|(node, it)| (node, &it.reason)));
        gauges(
            encoder,
            "node_out_of_service",
            "1 for a coordinator whose data cannot be used, until its repair has ended",
            out.map(|(node, reason)| (labels(node, reason), 1)),
        )?;
        gauges(
            encoder,
            "node_repair_timestamp_seconds",
            "When the last repair of a coordinator began",
            repairs.map(|(node, it)| (labels(node, &it.reason), it.at.0 / 1_000)),
        )
    }

    fn leadership(
        &self,
        encoder: &mut DescriptorEncoder<'_>,
        status: &NodeStatus,
    ) -> Result<(), fmt::Error> {
        let shard = |shard: &ShardStatus| ("shard", shard.id.to_string());
        let leads = status.shards.iter().map(|it| {
            let leads = it.leader == Some(status.node);
            ([shard(it)], u64::from(leads))
        });
        gauges(
            encoder,
            "shard_leader",
            "1 if this coordinator leads the shard",
            leads,
        )?;
        let topology = self.topology.get();
        let lacking = lacking_replicas(&self.consensus, &self.leaders, &topology);
        gauge(
            encoder,
            "shards_lacking_replicas",
            "Shards with fewer replicas than their group should have",
            lacking.iter().map(|(_, shards)| *shards as u64).sum(),
        )?;
        let without = self
            .leaders
            .working(topology.in_use(&self.consensus))
            .into_iter()
            .filter(Option::is_none);
        gauge(
            encoder,
            "shards_without_leader",
            "Shards for which this coordinator reaches no working leader",
            without.count() as u64,
        )?;
        gauge(
            encoder,
            "replicas_with_other_history",
            "Replicas on other coordinators whose history differs from that of this one",
            status.forks.len() as u64,
        )?;
        let changes = status.shards.iter();
        counters(
            encoder,
            "leader_changes",
            "Leader changes seen by this coordinator",
            changes.map(|it| ([shard(it)], it.leader_changes)),
        )?;
        let lags = status.shards.iter().flat_map(|it| {
            let lag = move |(peer, entries): &(NodeId, u64)| {
                ([shard(it), ("peer", peer.to_string())], *entries)
            };
            it.lags.iter().map(lag)
        });
        gauges(
            encoder,
            "replication_lag_entries",
            "Log entries that a replica is behind its leader",
            lags,
        )
    }
}

fn fsyncs(encoder: &mut DescriptorEncoder<'_>, times: &Durations) -> Result<(), fmt::Error> {
    let help = "Duration of syncs of the log to disk";
    let name = "log_fsync_seconds";
    let mut metric = encoder.encode_descriptor(name, help, None, MetricType::Histogram)?;
    let seconds = |micros: u64| micros as f64 / 1e6;
    let bounds = Durations::BOUNDS_US.into_iter().map(seconds);
    let buckets: Vec<(f64, u64)> = bounds.chain([f64::INFINITY]).zip(times.counts).collect();
    let count = times.counts.iter().sum();
    metric.encode_histogram::<[(&str, &str); 0]>(seconds(times.sum_us), count, &buckets, None)
}

fn gauges<const N: usize>(
    encoder: &mut DescriptorEncoder<'_>,
    name: &str,
    help: &str,
    values: impl IntoIterator<Item = Labeled<N>>,
) -> Result<(), fmt::Error> {
    let mut metric = encoder.encode_descriptor(name, help, None, MetricType::Gauge)?;
    for (labels, value) in values {
        ConstGauge::new(value).encode(metric.encode_family(&labels)?)?;
    }
    Ok(())
}

fn gauge(
    encoder: &mut DescriptorEncoder<'_>,
    name: &str,
    help: &str,
    value: u64,
) -> Result<(), fmt::Error> {
    let metric = encoder.encode_descriptor(name, help, None, MetricType::Gauge)?;
    ConstGauge::new(value).encode(metric)
}

fn counters<const N: usize>(
    encoder: &mut DescriptorEncoder<'_>,
    name: &str,
    help: &str,
    values: impl IntoIterator<Item = Labeled<N>>,
) -> Result<(), fmt::Error> {
    let mut metric = encoder.encode_descriptor(name, help, None, MetricType::Counter)?;
    for (labels, value) in values {
        ConstCounter::new(value).encode(metric.encode_family(&labels)?)?;
    }
    Ok(())
}
