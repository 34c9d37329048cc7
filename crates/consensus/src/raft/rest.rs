//! Shards without work rest: their leaders send no heartbeats, and Raft's clocks stand still.
//!
//! Otherwise an idle node would pay for each of its shards, many times per second. While a shard rests, its
//! replicas observe each other's nodes instead: something arrives from a node that lives, at least the
//! transport's keep-alives ([`Network::received`]).
//!
//! 1. If a shard has no new entries, its leader stops its clock and asks the other replicas to rest. They agree
//!    if they follow this leader and have applied the whole log.
//! 2. A message for the shard ends the rest of its receiver. A proposal or a read ends the rest of the leader,
//!    and the next heartbeat ends that of the others.
//! 3. If a node goes silent or restarts, the replicas that depend on it end their rest, and Raft elects a leader as
//!    usual. A restarted node sends signs of life before it has opened its data, or although it has lost them.
//!
//! The same observation shows how far away the nodes are ([`Rest::distance`]).
//!
//! Resting is not needed for safety: a replica that ends its rest too late or without need is only a slow or an
//! impatient follower.
//!
//! The first write after a rest takes one more round trip. If two nodes cannot reach each other but both reach the
//! leader's node, a resting shard may change its leader once.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering::SeqCst},
    },
    time::Duration,
};

use futures::future::join_all;
use openraft::ReadPolicy;
use openraft::type_config::async_runtime::watch::WatchReceiver as _;
use tokio::{
    sync::watch,
    task::JoinSet,
    time::{MissedTickBehavior, interval, sleep},
};

use super::{
    ShardRaft,
    campaign::{Election, Pacer},
    client::Peers,
    forks::ForkGuard,
    is_leader,
    membership::members,
    message::Invitation,
    term_of,
};
use crate::{
    errors::ReadError,
    ids::{FolderId, NodeId},
    members::Members,
    network::Network,
    options::{Options, Timing},
    raft_types::{LogId, Vote, record::Recorded as _},
    status::Fork,
};

/// A shard rests after this time without a new entry.
const QUIET: Duration = Duration::from_secs(1);
/// Heartbeat intervals within which a replica must agree to rest. Busy machines answer late, and need the rest most.
const INVITATION_BEATS: u32 = 6;

/// The rest of one replica.
pub(crate) struct Rest {
    node: NodeId,
    pub(crate) folder: FolderId,
    pub(super) raft: ShardRaft,
    peers: Peers,
    heartbeat: Duration,
    resting: AtomicBool,
    /// The last term whose leader has begun to pass the shard on. It refuses writes from then on. If its successor does not take
    /// over, only an election helps, and that needs the clocks.
    transferred: AtomicU64,
    /// This node hears nothing from most voters.
    cut_off: AtomicBool,
    /// See [`distance`](Self::distance), in microseconds.
    distance: AtomicU64,
    /// The last entry of an earlier replica on this node that was erased. No candidate with an older log gets a vote, and that
    /// includes this node. Otherwise the voters of an old membership could elect a second leader.
    pub(super) erased: Option<LogId>,
}

impl Rest {
    pub(super) fn new(
        options: &Options,
        raft: ShardRaft,
        peers: Peers,
        erased: Option<LogId>,
    ) -> Self {
        Self {
            node: options.node_id,
            folder: options.folder,
            raft,
            peers,
            heartbeat: options.timing.heartbeat,
            resting: AtomicBool::new(false),
            transferred: AtomicU64::new(0),
            cut_off: AtomicBool::new(false),
            distance: AtomicU64::new(0),
            erased,
        }
    }

    pub(super) fn guard(&self) -> &ForkGuard {
        &self.peers.guard
    }

    pub(crate) fn forks(&self) -> Vec<Fork> {
        self.guard().forks(|node| self.others().contains(&node))
    }

    fn begin(&self) {
        self.raft.runtime_config().tick(false);
        self.raft.runtime_config().elect(false);
        self.resting.store(true, SeqCst);
    }

    /// Ends the rest. Returns whether the replica rested.
    ///
    /// Elections stay off until the next look of [`keep`], so that a heartbeat can renew the leader's lease first.
    pub(crate) fn end(&self) -> bool {
        let rested = self.resting.load(SeqCst) && self.resting.swap(false, SeqCst);
        if rested {
            self.raft.runtime_config().tick(true);
        }
        rested
    }

    /// Allows no further rest in a term.
    pub(crate) fn note_transfer(&self, term: u64) {
        self.transferred.fetch_max(term, SeqCst);
    }

    /// Ends the rest if this node leads the shard.
    fn end_if_led_by(&self, node: NodeId) {
        let leader = self.raft.server_metrics().borrow_watched().current_leader;
        if leader == Some(node.get()) {
            self.end();
        }
    }

    /// Ends the rest of the leader before a write. openraft refuses writes until a majority has acknowledged a
    /// recent heartbeat.
    pub(crate) async fn end_for_write(&self) {
        if self.end() {
            // After an error, the write fails in the same way.
            let _ = super::read_barrier(&self.raft).await;
        }
    }

    /// Ends the rest of the leader with a round of heartbeats. Does not wait for the local state, whose disk may be stalled.
    pub(crate) async fn end_for_transfer(&self) {
        self.note_transfer(term_of(&self.raft.server_metrics().borrow_watched()));
        if self.end() {
            let _ = self.raft.get_read_linearizer(ReadPolicy::ReadIndex).await;
        }
    }

    /// Waits until the local state contains everything that was acknowledged before the call.
    pub(crate) async fn read_barrier(&self) -> Result<(), ReadError> {
        self.end();
        // The barrier sends heartbeats, and followers that receive them would not elect another leader.
        if self.cut_off.load(SeqCst) {
            return Err(ReadError::NoQuorum {
                reason: "nothing arrives from most voters".to_owned(),
            });
        }
        super::read_barrier(&self.raft).await
    }

    /// Ends the rest before the answer to a candidate. No heartbeat has renewed the leader's lease, so the
    /// candidate would get the vote although the leader lives. The candidate asks the leader too, which then
    /// sends a heartbeat.
    pub(super) async fn end_for_candidate(&self) {
        if !self.resting.load(SeqCst) {
            return;
        }
        if is_leader(&self.raft.server_metrics().borrow_watched()) {
            self.end_for_write().await;
        } else {
            sleep(self.heartbeat).await;
            self.end();
        }
    }

    /// Rests if this replica follows the leader that asks for it and has applied the whole log.
    pub(super) fn accept(&self, invitation: Invitation) -> Result<bool, String> {
        let (vote, last) = (
            Vote::restore(invitation.vote)?,
            LogId::restore(invitation.last)?,
        );
        let metrics = self.raft.metrics().borrow_watched().clone();
        let agrees = metrics.vote == vote
            && metrics.current_term > self.transferred.load(SeqCst)
            && metrics.last_log_index == Some(last.index)
            && metrics.last_applied == Some(last);
        if agrees {
            self.begin();
        }
        Ok(agrees)
    }

    /// Returns the last log entry if this node leads the shard and all replicas have the whole log.
    fn settled(&self) -> Option<LogId> {
        let metrics = self.raft.metrics().borrow_watched().clone();
        let last = metrics.last_applied?;
        let mut replicas = metrics.replication.as_ref()?.values();
        let settled = metrics.state.is_leader()
            && metrics.current_term > self.transferred.load(SeqCst)
            && metrics.last_log_index == Some(last.index)
            && replicas.all(|matched| *matched == Some(last));
        settled.then_some(last)
    }

    /// Stops the leader's clock, and asks the other replicas to rest.
    async fn invite(self: Arc<Self>, last: LogId) {
        let vote = self.raft.server_metrics().borrow_watched().vote;
        self.begin();
        // A heartbeat that is still on its way would end the rest of its receiver.
        sleep(self.heartbeat).await;
        if !self.resting.load(SeqCst) {
            return;
        }
        let mut others = members(&self.raft);
        others.remove(&self.node);
        let invited = others.iter().map(|(node, member)| {
            let (vote, last) = (vote.record(), last.record());
            let invitation = Invitation { vote, last };
            self.peers
                .invite(*node, member, invitation, INVITATION_BEATS * self.heartbeat)
        });
        if !join_all(invited).await.into_iter().all(|agrees| agrees) {
            self.end();
        }
    }

    /// Returns the time of a packet to the nearest majority of voters and back, without waiting times on busy
    /// machines.
    pub(crate) fn distance(&self) -> Duration {
        Duration::from_micros(self.distance.load(SeqCst))
    }

    fn set_distance(&self, nodes: &BTreeMap<NodeId, Duration>) {
        let server = self.raft.server_metrics().borrow_watched().clone();
        let voters = server.membership_config.voter_ids().map(NodeId::new);
        let others = voters.filter(|node| *node != self.node);
        let mut distances: Vec<Duration> = others
            .map(|node| nodes.get(&node).copied().unwrap_or_default())
            .collect();
        distances.sort_unstable();
        // With this node, these are a majority.
        let needed = distances.len().div_ceil(2);
        let distance = needed.checked_sub(1).and_then(|last| distances.get(last));
        let distance = distance.copied().unwrap_or_default().as_micros();
        self.distance
            .store(u64::try_from(distance).unwrap_or(u64::MAX), SeqCst);
    }

    /// Returns whether this replica takes part in elections. Others need no clock.
    fn votes(&self) -> bool {
        let server = self.raft.server_metrics().borrow_watched().clone();
        let mut voters = server.membership_config.voter_ids();
        voters.any(|voter| voter == self.node.get())
    }

    fn others(&self) -> Vec<NodeId> {
        let members = members(&self.raft).into_keys();
        members.filter(|node| *node != self.node).collect()
    }

    /// Returns whether all other replicas are on nodes that this one hears.
    fn hears_all(&self, silent: &BTreeSet<NodeId>) -> bool {
        self.others().iter().all(|node| !silent.contains(node))
    }

    fn pace_elections(&self, pacer: &mut Pacer, silent: &BTreeSet<NodeId>) {
        let election = {
            let server = self.raft.server_metrics();
            let server = server.borrow_watched();
            let voters = server.membership_config.voter_ids().count();
            Election {
                other_voters: u32::try_from(voters).unwrap_or(u32::MAX).saturating_sub(1),
                leader: server.current_leader.map(|it| (it, term_of(&server))),
            }
        };
        let may = pacer.look(&self.peers.ballots.take(), silent, election);
        let last = self.raft.data_metrics().borrow_watched().last_log;
        let may = may && !self.resting.load(SeqCst) && last >= self.erased && self.is_listed();
        // openraft lets a node campaign until it knows that its demotion is committed. It would then lead as a learner for ever.
        let may = may && self.votes();
        let switches = self.raft.runtime_config();
        // Each call wakes the replica.
        if switches.is_elect_enabled() != may {
            switches.elect(may);
        }
    }

    /// While a later folder receives the log, its members are old ones, which name an earlier folder of this node as a voter.
    fn is_listed(&self) -> bool {
        let server = self.raft.server_metrics();
        let server = server.borrow_watched();
        let own = server
            .membership_config
            .membership()
            .get_node(&self.node.get());
        own.map(|it| it.folder).unwrap_or_default() == self.folder
    }

    /// Ends the rest if a node is silent on which it depends. A leader that hears nothing from most voters stops
    /// its heartbeats, so that followers which still receive them elect another leader (Ongaro's dissertation,
    /// section 6.2, <https://github.com/ongardie/dissertation>).
    fn observe(&self, silent: &BTreeSet<NodeId>) {
        if silent.is_empty() && !self.cut_off.load(SeqCst) {
            return;
        }
        let server = self.raft.server_metrics().borrow_watched().clone();
        let leads = is_leader(&server);
        if self.resting.load(SeqCst) {
            let depends = match server.current_leader {
                Some(leader) if !leads => silent.contains(&NodeId::new(leader)),
                _ => !self.hears_all(silent),
            };
            if depends {
                self.end();
            }
            // The next heartbeat ends the rest of followers that still hear this node.
            return;
        }
        let membership = server.membership_config.membership();
        let cut_off = leads
            && membership.get_joint_config().iter().any(|voters| {
                let lost = voters
                    .iter()
                    .filter(|node| silent.contains(&NodeId::new(**node)));
                2 * lost.count() >= voters.len()
            });
        if self.cut_off.swap(cut_off, SeqCst) != cut_off {
            self.raft.runtime_config().heartbeat(!cut_off);
        }
    }
}

/// Observes the other nodes, and lets the shards of this node rest, until the node closes.
pub(crate) async fn keep(
    node: NodeId,
    shards: impl Fn() -> Vec<Arc<Rest>>,
    network: Arc<dyn Network>,
    timing: Timing,
    members: watch::Receiver<Members>,
    mut closing: watch::Receiver<bool>,
) {
    let pause = 2 * timing.heartbeat;
    let looks_in = |time: Duration| time.as_millis().div_ceil(pause.as_millis().max(1));
    let mut nodes = Silence::new(looks_in(timing.election_max));
    let mut looks = interval(pause);
    looks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut last_entries = vec![None; shards().len()];
    let mut pacers: Vec<Pacer> = Vec::new();
    let mut distances = BTreeMap::new();
    let mut processes = BTreeMap::new();
    let mut invitations = JoinSet::new();
    for look in 1.. {
        tokio::select! {
            _ = closing.wait_for(|closing| *closing) => break,
            _ = looks.tick() => {}
        }
        let shards = shards();
        last_entries.resize(shards.len(), None);
        let added = pacers.len()..shards.len();
        pacers.extend(added.map(|it| Pacer::new(pause, node, it)));
        let mut others: Vec<NodeId> = members.borrow().keys().copied().collect();
        others.retain(|other| *other != node);
        distances.retain(|node, _| others.contains(node));
        for other in &others {
            let known = distances.entry(*other).or_default();
            *known = nearer(*known, network.round_trip(*other));
            let Some(process) = network.process(*other) else {
                continue;
            };
            let last = processes.insert(*other, process);
            if last.is_some_and(|last| last != process) {
                for shard in &shards {
                    shard.end_if_led_by(*other);
                }
            }
        }
        let received = others
            .into_iter()
            .map(|node| (node, network.received(node)));
        let silent = nodes.look(received);
        for (shard, pacer) in shards.iter().zip(&mut pacers) {
            shard.observe(&silent);
            shard.pace_elections(pacer, &silent);
        }
        while invitations.try_join_next().is_some() {}
        if look % looks_in(QUIET) != 0 {
            continue;
        }
        for shard in &shards {
            shard.set_distance(&distances);
        }
        for (shard, last_entry) in shards.iter().zip(&mut last_entries) {
            if shard.resting.load(SeqCst) {
                continue;
            }
            if !shard.votes() {
                shard.begin();
                continue;
            }
            let last = std::mem::replace(last_entry, shard.settled());
            if let Some(entry) = last.filter(|_| last == *last_entry && shard.hears_all(&silent)) {
                invitations.spawn(Arc::clone(shard).invite(entry));
            }
        }
    }
    invitations.shutdown().await;
}

/// Returns the distance of a node after a new measurement. Packets wait on busy machines, so the shortest times count, and
/// longer ones only if they last.
fn nearer(known: Duration, measured: Duration) -> Duration {
    if known.is_zero() || measured < known {
        return measured;
    }
    measured.min(known + known / 64)
}

/// Finds out which nodes are silent: what arrived from them is the same at several looks in a row. It counts
/// looks, not time, because packets wait while this process is paused.
struct Silence {
    looks: u128,
    /// What has arrived from each node, and how many looks ago that changed.
    nodes: BTreeMap<NodeId, (u64, u128)>,
}

impl Silence {
    fn new(looks: u128) -> Self {
        Self {
            looks,
            nodes: BTreeMap::new(),
        }
    }

    fn look(&mut self, received: impl Iterator<Item = (NodeId, u64)>) -> BTreeSet<NodeId> {
        let look = |(node, received)| {
            let (last, since) = self.nodes.remove(&node).unwrap_or((received, 0));
            let since = if last == received { since + 1 } else { 0 };
            (node, (received, since))
        };
        self.nodes = received.map(look).collect();
        let silent = self
            .nodes
            .iter()
            .filter(|(_, (_, since))| *since >= self.looks);
        silent.map(|(node, _)| *node).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn load_does_not_look_like_distance() {
        let ms = Duration::from_millis;
        let mut known = Duration::ZERO;
        for measured in [40, 90, 200, 41, 70] {
            known = nearer(known, ms(measured));
        }
        assert!((ms(40)..ms(42)).contains(&known), "{known:?}");
        for _ in 0..200 {
            known = nearer(known, ms(120));
        }
        assert_eq!(known, ms(120));
    }

    #[test]
    fn node_is_silent_after_several_looks_without_news() {
        let (one, two) = (NodeId::new(1), NodeId::new(2));
        let mut nodes = Silence::new(3);
        let mut silent = |from_one, from_two| {
            let silent = nodes.look([(one, from_one), (two, from_two)].into_iter());
            silent.into_iter().collect::<Vec<_>>()
        };
        assert_eq!(silent(5, 0), []);
        assert_eq!(silent(6, 0), []);
        assert_eq!(silent(7, 0), [two]);
        assert_eq!(silent(7, 1), []);
        assert_eq!(silent(7, 2), []);
        assert_eq!(silent(7, 3), [one]);
        assert_eq!(nodes.look([(two, 3)].into_iter()), [].into());
    }
}
