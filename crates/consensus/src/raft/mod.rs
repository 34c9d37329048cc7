//! One openraft group per shard: starts it, writes entries, confirms reads, and changes members and
//! leaders.
//!
//! * `mod.rs`: start, writes, reads, leadership, status.
//! * `membership`: adds and removes voters and learners.
//! * `client`: sends openraft's messages to other replicas; `server` handles them there; `message`
//!   is their format, and `address` names the data folder that they are for. `transfer` sends a snapshot in parts.
//! * `rest`: stops heartbeats and clocks of shards without work. `campaign`: pauses elections on overloaded machines.
//! * `progress`: how far each replica has acknowledged the log, and whether it has lost
//!   acknowledged entries.
//! * `forks`: keeps replicas with different histories apart.
//!
//! This module may import `store` and everything below it. openraft's types do not leave the crate.

mod address;
mod campaign;
mod client;
mod forks;
mod membership;
mod message;
mod progress;
mod rest;
mod server;
mod transfer;

use std::{sync::Arc, time::Duration};

use openraft::{
    Raft, ReadPolicy,
    errors::{ClientWriteError, Fatal, ForwardReason, LinearizableReadError, RaftError},
    raft::VoteRequest,
    type_config::async_runtime::watch::WatchReceiver as _,
};

use self::{client::Peers, forks::ForkGuard};
pub(crate) use self::{
    membership::{Change, acknowledges, add_learner, change, follow_members, initialize, members},
    progress::ReplicaProgress,
    rest::{Rest, keep},
    server::{serve, serve_stream},
};
use crate::{
    errors::{ProposeError, ReadError},
    failure::FailureReport,
    ids::{LogIndex, NodeId, ShardId, Term},
    members::{MembershipError, StartMode},
    options::Options,
    raft_types::{Commands, LogId, ServerMetrics, Types, Vote, Written},
    status::ShardStatus,
    store::{LogStore, StateStore},
    traffic::Traffic,
};

/// How long a replica may take to answer a part of a snapshot. After the last part it installs the
/// snapshot, which depends on its disk. The transport notices an interrupted connection earlier.
const SNAPSHOT_PART_TIMEOUT: Duration = Duration::from_secs(600);

pub(crate) type ShardRaft = Raft<Types, StateStore>;

/// Appends an entry, and waits until it is committed and applied.
///
/// [`ProposeError::NotLeader`]: the leader has lost contact with its majority, perhaps only for a moment. The entry was not
/// appended.
pub(crate) async fn write(raft: &ShardRaft, commands: Commands) -> Result<Written, ProposeError> {
    match raft.client_write(commands).await {
        Ok(response) => Ok(response.data),
        Err(RaftError::APIError(ClientWriteError::ForwardToLeader(to)))
            if to.reason == ForwardReason::LeaseExpired =>
        {
            Err(ProposeError::NotLeader { leader: None })
        }
        // The entry may or may not have been appended before this node was deposed. Both cases
        // are reported as `Interrupted`.
        Err(RaftError::APIError(
            ClientWriteError::ForwardToLeader(to) | ClientWriteError::LogEntryDiscarded(to),
        )) => Err(ProposeError::Interrupted {
            leader: to.leader_id.map(NodeId::new),
        }),
        Err(RaftError::Fatal(Fatal::Stopped)) => Err(ProposeError::Closed),
        Err(error) => Err(ProposeError::Fatal {
            reason: error.to_string(),
        }),
    }
}

/// Waits until the local state contains everything that was acknowledged before the call.
pub(crate) async fn read_barrier(raft: &ShardRaft) -> Result<(), ReadError> {
    let linearizer = raft
        .get_read_linearizer(ReadPolicy::ReadIndex)
        .await
        .map_err(|error| match error {
            RaftError::APIError(LinearizableReadError::ForwardToLeader(to)) => {
                ReadError::NotLeader {
                    leader: to.leader_id.map(NodeId::new),
                }
            }
            RaftError::APIError(LinearizableReadError::QuorumNotEnough(error)) => {
                ReadError::NoQuorum {
                    reason: error.to_string(),
                }
            }
            RaftError::Fatal(_) => ReadError::Closed,
        })?;
    linearizer
        .await_ready(raft)
        .await
        .map_err(|_| ReadError::Closed)?;
    Ok(())
}

pub(crate) fn term_of(server: &ServerMetrics) -> u64 {
    server.vote.leader_id().term
}

pub(crate) fn is_leader(server: &ServerMetrics) -> bool {
    server.state.is_leader()
}

/// Starts a shard's Raft group. If it has no log, bootstraps it according to
/// [`Options::start_mode`].
pub(crate) async fn start(
    shard: ShardId,
    options: &Options,
    traffic: &Arc<Traffic>,
    failures: &FailureReport,
    log: LogStore,
    state: StateStore,
) -> Result<(Arc<Rest>, Arc<ReplicaProgress>, ShardRaft), String> {
    let node = options.node_id.get();
    let erased = log.erased();
    // `Rest` allows it for a later folder.
    let may_campaign = log.info().last() >= erased && options.folder.is_first();
    let config = config(options, shard, may_campaign)?;
    let guard = ForkGuard::new(
        shard,
        options,
        failures.clone(),
        log.downgrade(),
        state.history(),
    );
    let progress = Arc::new(ReplicaProgress::default());
    let peers = Peers {
        shard,
        network: Arc::clone(&options.network),
        traffic: Arc::clone(traffic),
        turns: state.turns(),
        progress: Arc::clone(&progress),
        ballots: Arc::default(),
        guard: Arc::new(guard),
    };
    let raft = Raft::new(node, config, peers.clone(), log, state)
        .await
        .map_err(|error| error.to_string())?;
    progress.start(&raft);
    let first_voters = options.first_voters(shard);
    if raft
        .is_initialized()
        .await
        .map_err(|error| error.to_string())?
    {
        let mut voters = raft.voter_ids();
        if may_campaign && voters.next() == Some(node) && voters.next().is_none() {
            // The only voter always wins, so it need not wait for an election timeout.
            raft.trigger()
                .elect(false)
                .await
                .map_err(|error| error.to_string())?;
        }
    } else if options.start_mode == StartMode::Bootstrap && first_voters.contains_key(&node) {
        initialize(&raft, first_voters).await?;
    }
    let rest = Rest::new(options, raft.clone(), peers, erased);
    Ok((Arc::new(rest), progress, raft))
}

fn config(
    options: &Options,
    shard: ShardId,
    may_campaign: bool,
) -> Result<Arc<openraft::Config>, String> {
    let millis = |duration: Duration| u64::try_from(duration.as_millis()).unwrap_or(u64::MAX);
    let timing = options.timing;
    // openraft waits for the end of the leader's lease, which lasts as long as its longest election
    // timeout, and then for an election timeout. So half of our timeout is used for each.
    let heartbeat = millis(timing.heartbeat);
    let longest = (millis(timing.election_max) / 2).max(heartbeat + 2);
    let shortest = millis(timing.election_min).saturating_sub(longest);
    let shortest = shortest
        .max(longest / 2)
        .max(heartbeat + 1)
        .min(longest - 1);
    let config = openraft::Config {
        cluster_name: format!("{}/{shard}", options.cluster_id),
        heartbeat_interval: heartbeat,
        election_timeout_min: shortest,
        election_timeout_max: longest,
        // `compaction` requests snapshots and purges, because it knows the sizes of log and state.
        snapshot_policy: openraft::SnapshotPolicy::Never,
        max_in_snapshot_log_to_keep: u64::MAX,
        install_snapshot_timeout: millis(SNAPSHOT_PART_TIMEOUT),
        enable_elect: may_campaign,
        enable_pre_vote: Some(true),
        // A restarted leader needs a new election. If its old term were restored, two processes of
        // a node could share a term, and the term is the fence of proposals.
        enable_leader_restore: Some(false),
        ..openraft::Config::default()
    };
    config
        .validate()
        .map(Arc::new)
        .map_err(|error| error.to_string())
}

/// Gives up leadership. The voter with the longest log takes over. A single voter leads again in a
/// new term.
pub(crate) async fn step_down(raft: &ShardRaft, node: u64, last_log_id: Option<LogId>) {
    let metrics = raft.metrics().borrow_watched().clone();
    let best = metrics
        .replication
        .iter()
        .flatten()
        .filter(|(peer, _)| {
            metrics
                .membership_config
                .voter_ids()
                .any(|voter| voter == **peer)
                && **peer != node
        })
        .max_by_key(|(_, matched)| matched.as_ref().map(|id| id.index))
        .map(|(peer, _)| *peer);
    // Errors mean that the group has stopped, so this node does not lead any more.
    if let Some(peer) = best {
        let _ = raft.trigger().transfer_leader(peer).await;
        return;
    }
    // This node is the only voter, and openraft ignores an election that a leader starts. So the
    // node is deposed by a request to vote for a node that does not exist, in the next term. Then
    // it wins an election in a later term.
    let nonexistent = !node;
    let vote = Vote::new(metrics.current_term + 1, nonexistent);
    let mut request = VoteRequest::new(vote, last_log_id);
    request.leadership_transfer_from = Some(metrics.vote);
    match raft.vote(request).await {
        Ok(response) if !response.vote_granted => {
            tracing::warn!(node, "could not step down: the log grew meanwhile");
        }
        Ok(_) => {
            let _ = raft.trigger().elect(false).await;
        }
        Err(_) => {}
    }
}

/// Transfers leadership to a voter.
pub(crate) async fn transfer(raft: &ShardRaft, to: NodeId) -> Result<(), MembershipError> {
    raft.trigger()
        .transfer_leader(to.get())
        .await
        .map_err(|_| MembershipError::Closed)
}

/// Returns openraft's view of the shard. The caller must set `log_bytes` and `leader_changes`.
pub(crate) fn status(raft: &ShardRaft, shard: ShardId) -> ShardStatus {
    let metrics = raft.metrics().borrow_watched().clone();
    let index = |id: Option<LogId>| id.map(|id| LogIndex::new(id.index));
    let membership = metrics.membership_config.membership();
    let last = metrics.last_log_index.unwrap_or_default();
    let lag = |matched: &Option<LogId>| last.saturating_sub(matched.map_or(0, |id| id.index));
    let lags = metrics
        .replication
        .iter()
        .flatten()
        .filter(|(peer, _)| **peer != metrics.id)
        .map(|(peer, matched)| (NodeId::new(*peer), lag(matched)))
        .collect();
    ShardStatus {
        id: shard,
        leader: metrics.current_leader.map(NodeId::new),
        term: Term::new(metrics.current_term),
        replicas: membership
            .nodes()
            .map(|(node, _)| NodeId::new(*node))
            .collect(),
        voters: membership.voter_ids().map(NodeId::new).collect(),
        commit_index: index(metrics.local_committed),
        applied_index: index(metrics.last_applied),
        last_index: metrics.last_log_index.map(LogIndex::new),
        snapshot_index: index(metrics.snapshot),
        purged_index: index(metrics.purged),
        log_bytes: 0,
        leader_changes: 0,
        lags,
    }
}
