//! The last reported state of each coordinator. It is kept in memory and refreshed once a second.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Mutex;
use std::time::Duration;

use meson_artifacts::Sight;
use meson_consensus::{DiskSpace, NodeId, Shard, ShardId};
use meson_core::units::{self, Timestamp};
use meson_core::version::ClusterVersion;
use meson_protocol::api::ShapePlaces;
use serde::{Deserialize, Serialize};
use tokio::sync::watch;
use tokio::time::Instant;

use super::copies::MissingCopies;
use super::history::{History, Outage, RUNBOOK};
use super::stall::DiskState;
use crate::foundation::lock;
use crate::foundation::options::Addresses;

/// A coordinator that did not report its state for this time counts as down. The length of a read lease depends on it.
const EXPIRES_AFTER: Duration = Duration::from_secs(3);
/// Larger differences between clocks are logged.
const MAX_CLOCK_DIFFERENCE_MS: u64 = 1_000;

/// The report of a coordinator about itself. The fields after `clock` have defaults, so that
/// [a new node](super::upgrade::refuse_old_members) can read the report of each release.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct NodeState {
    /// It is giving up leadership, and accepts none.
    pub(crate) draining: bool,
    /// Numbers of the shards that it leads.
    pub(crate) leads: Vec<u16>,
    /// Its release.
    pub(crate) version: String,
    /// The newest cluster version that its release supports.
    pub(crate) knows: ClusterVersion,
    /// The time of its machine's clock.
    pub(crate) clock: Timestamp,
    /// The time that it uses. `None`: it has not agreed on one with other coordinators.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) agreed_time: Option<Timestamp>,
    /// Until then, an agreed time from before its start.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) passed_time: Option<Timestamp>,
    /// More about each shard in `leads`.
    #[serde(default)]
    pub(crate) details: BTreeMap<u16, Lead>,
    /// The shards in `leads` for which it reaches no majority.
    #[serde(default)]
    pub(crate) without_majority: Vec<u16>,
    #[serde(default)]
    pub(crate) disk: DiskState,
    /// A damaged file of its database.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) damage: Option<String>,
    /// Its disk, if that is below the reserve.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) low_space: Option<DiskSpace>,
    /// The missing copies in the shards that it leads.
    #[serde(default, skip_serializing_if = "MissingCopies::is_empty")]
    pub(crate) copies: Box<MissingCopies>,
    /// The region in its configuration.
    #[serde(default)]
    pub(crate) region: String,
    /// The revision of its copy of the topology.
    #[serde(default)]
    pub(crate) topology: u64,
    /// The number of shards that it has opened.
    #[serde(default)]
    pub(crate) shards: u16,
    /// The regions with a store in its configuration.
    #[serde(default)]
    pub(crate) stores: Vec<String>,
    /// The pools and stores in its configuration.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) places: Option<Box<ShapePlaces>>,
    /// What it finds at the addresses of its stores, by their sections.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) sights: Option<BTreeMap<String, Sight>>,
    /// The addresses in its configuration, if the cluster has another `addr` for it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) moved_to: Option<Box<Addresses>>,
}

/// The term and the voters of a shard.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Lead {
    pub(crate) term: u64,
    pub(crate) voters: Vec<NodeId>,
    /// The index of the newest commit.
    #[serde(default)]
    pub(crate) committed: Option<u64>,
}

impl Lead {
    /// Reads the replica on this node.
    pub(super) fn of(shard: &Shard) -> Self {
        let status = shard.status();
        Self {
            term: status.term.get(),
            committed: status.commit_index.map(|it| it.get()),
            voters: status.voters,
        }
    }
}

/// The states of the other coordinators, and some states of this one.
#[derive(Debug, Default)]
pub(crate) struct PeerTable {
    peers: Mutex<BTreeMap<NodeId, Entry>>,
    absent: Mutex<BTreeMap<NodeId, Absence>>,
    /// The nodes that a recovery or a restore has given up. The stores keep this list.
    pub(crate) given_up: Mutex<BTreeSet<NodeId>>,
    /// Counts changes of shard leaders.
    pub(super) leader_changes: watch::Sender<u64>,
    /// Whether this coordinator is draining.
    pub(super) draining: watch::Sender<bool>,
    /// The disk of this coordinator.
    pub(super) disk: watch::Sender<DiskState>,
    version: watch::Sender<Option<ClusterVersion>>,
}

#[derive(Debug, Clone)]
struct Entry {
    state: NodeState,
    clock_ahead_ms: i64,
    reported: Instant,
    up_since: Instant,
}

/// A coordinator that runs, but does not serve.
#[derive(Debug)]
struct Absence {
    outage: Outage,
    /// When it begins to count.
    from: Instant,
    reported: Instant,
}

/// A coordinator that is up.
#[derive(Debug, Clone)]
pub(crate) struct Peer {
    pub(crate) state: NodeState,
    /// The clock of its machine minus that of this one.
    pub(crate) clock_ahead_ms: i64,
    pub(crate) up_for: Duration,
}

impl PeerTable {
    /// Stores the history of a coordinator that has refused to report its state.
    pub(super) fn update_absence(&self, node: NodeId, history: &[u8]) {
        let (mut absent, reported) = (lock(&self.absent), Instant::now());
        let before = absent.remove(&node);
        let (outage, from) = match Outage::decode(history) {
            Some(outage) => (outage, reported),
            // Each new member has no data for a moment.
            None if History::decode(history) == History::Empty => (
                Outage::new(format!("it has no data; see {RUNBOOK}"), false),
                before.map_or(reported + EXPIRES_AFTER, |it| it.from),
            ),
            None => return,
        };
        absent.insert(
            node,
            Absence {
                outage,
                from,
                reported,
            },
        );
        drop(absent);
        lock(&self.peers).remove(&node);
    }

    /// Returns the coordinators that run, but are out of service.
    pub(crate) fn outages(&self) -> BTreeMap<NodeId, Outage> {
        let mut absent = lock(&self.absent);
        absent.retain(|_, it| it.reported.elapsed() <= EXPIRES_AFTER);
        let counted = absent.iter().filter(|(_, it)| it.from <= it.reported);
        counted
            .map(|(node, it)| (*node, it.outage.clone()))
            .collect()
    }

    /// Stores a state that was just received. `own_clock` is the time of this machine's clock
    /// when the other coordinator read its own.
    pub(crate) fn update(&self, node: NodeId, state: NodeState, own_clock: Timestamp) {
        let clock_ahead_ms =
            signed(state.clock.since(own_clock)) - signed(own_clock.since(state.clock));
        let differs = |ahead_ms: i64| ahead_ms.unsigned_abs() > MAX_CLOCK_DIFFERENCE_MS;
        let now = Instant::now();
        lock(&self.absent).remove(&node);
        let mut peers = lock(&self.peers);
        let old = peers.get(&node);
        let up_since = match old {
            Some(old) if now.duration_since(old.reported) <= EXPIRES_AFTER => old.up_since,
            _ => now,
        };
        let leaders_changed = old.is_none_or(|old| old.state.leads != state.leads);
        if differs(clock_ahead_ms) && !old.is_some_and(|old| differs(old.clock_ahead_ms)) {
            tracing::warn!(
                %node, ahead_ms = clock_ahead_ms,
                "the clock of another coordinator differs; synchronize the clocks of the machines"
            );
        }
        let entry = Entry {
            state,
            clock_ahead_ms,
            reported: now,
            up_since,
        };
        peers.insert(node, entry);
        drop(peers);
        if leaders_changed {
            self.leader_changes.send_modify(|count| *count += 1);
        }
    }

    /// Returns whether a coordinator is up, and its disk is not stalled.
    pub(super) fn works(&self, node: NodeId) -> bool {
        lock(&self.peers).get(&node).is_some_and(|it| {
            it.reported.elapsed() <= EXPIRES_AFTER && it.state.disk != DiskState::Stalled
        })
    }

    /// Returns whether the last report of any coordinator has a disk below the reserve.
    pub(super) fn has_low_space(&self) -> bool {
        lock(&self.peers)
            .values()
            .any(|it| it.state.low_space.is_some())
    }

    /// Returns a coordinator. `None`: it is down or unknown.
    pub(crate) fn get(&self, node: NodeId) -> Option<Peer> {
        let now = Instant::now();
        let peers = lock(&self.peers);
        let entry = peers.get(&node)?;
        (now.duration_since(entry.reported) <= EXPIRES_AFTER).then(|| Peer {
            state: entry.state.clone(),
            clock_ahead_ms: entry.clock_ahead_ms,
            up_for: now.duration_since(entry.up_since),
        })
    }

    /// Returns the coordinator that reports to lead a shard in the latest term.
    pub(crate) fn leader_of(&self, shard: ShardId) -> Option<(NodeId, Lead)> {
        let now = Instant::now();
        lock(&self.peers)
            .iter()
            .filter(|(_, entry)| now.duration_since(entry.reported) <= EXPIRES_AFTER)
            .filter_map(|(node, entry)| {
                Some((*node, entry.state.details.get(&shard.get())?.clone()))
            })
            .max_by_key(|(_, lead)| lead.term)
    }

    /// Returns whether a leader has reported that it reaches no majority of a shard.
    pub(crate) fn lacks_majority(&self, leader: NodeId, shard: ShardId) -> bool {
        lock(&self.peers)
            .get(&leader)
            .is_some_and(|it| it.state.without_majority.contains(&shard.get()))
    }

    /// Returns the lowest cluster version of the shards with a replica here. `None`: not read yet.
    pub(crate) fn version(&self) -> Option<ClusterVersion> {
        *self.version.borrow()
    }

    pub(crate) fn set_version(&self, version: Option<ClusterVersion>) {
        self.version.send_replace(version);
    }

    pub(crate) fn is_stalled(&self) -> bool {
        *self.disk.borrow() == DiskState::Stalled
    }
}

fn signed(duration: units::Duration) -> i64 {
    i64::try_from(duration.0).unwrap_or(i64::MAX)
}
