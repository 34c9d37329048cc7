//! [`Shard`]: proposals, reads, leadership and membership of one shard.

use std::{
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use bytes::Bytes;
use tokio::sync::{mpsc, oneshot, watch};

use crate::{
    errors::{ProposeError, ReadError},
    failure::FailureReport,
    ids::{LogIndex, NodeId, ShardId, Term},
    leadership::Leadership,
    members::{Member, Members, MembershipError},
    proposer::{Committed, Proposal},
    raft,
    raft_types::Commands,
    replica::{Erasure, Replica},
    status::{ReplicaLog, ShardStatus},
    store::{Pins, RecentChanges, StoreRef},
    view::View,
};

/// How long the next leader may take to acknowledge the entries that are already committed.
const CATCH_UP_TIMEOUT: Duration = Duration::from_millis(500);

/// The guarantee of a read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Consistency {
    /// The view contains everything that was acknowledged before the read began. Only the leader
    /// can serve it. It first confirms its leadership (Raft's ReadIndex). With one voter this needs
    /// no I/O.
    Linearizable,
    /// The view contains the state that this replica has applied so far. After a power loss it may
    /// be older than an earlier read.
    Stale,
}

/// A handle to one shard on this node. Cheap to clone.
#[derive(Clone)]
pub struct Shard {
    pub(crate) inner: Arc<ShardInner>,
}

pub(crate) struct ShardInner {
    pub(crate) id: ShardId,
    pub(crate) node: NodeId,
    pub(crate) command_limit: usize,
    pub(crate) replica: watch::Receiver<Arc<Replica>>,
    pub(crate) erasures: mpsc::Sender<Erasure>,
    pub(crate) store: StoreRef,
    pub(crate) leadership: watch::Receiver<Leadership>,
    pub(crate) leader_changes: Arc<AtomicU64>,
    pub(crate) failures: FailureReport,
    pub(crate) closing: watch::Receiver<bool>,
}

impl Shard {
    #[must_use]
    pub fn id(&self) -> ShardId {
        self.inner.id
    }

    pub(crate) fn replica(&self) -> Arc<Replica> {
        Arc::clone(&self.inner.replica.borrow())
    }

    /// Commits and applies a command, and returns the response of the state machine. Commands that
    /// are proposed at the same time share a log entry and an fsync. Commands of one task keep
    /// their order if the task awaits each one before the next.
    ///
    /// `fence` is the term in which the proposer became leader ([`Leadership::term`]). If another
    /// term has begun, the command changes nothing, on any replica. Waits while the shard's queue
    /// is full. If this future is dropped, the command may or may not be committed.
    ///
    /// # Errors
    /// See [`ProposeError`]: each variant states whether the command may have been committed.
    pub async fn propose(&self, fence: Term, command: Bytes) -> Result<Committed, ProposeError> {
        let inner = &*self.inner;
        if command.len() > inner.command_limit {
            return Err(ProposeError::TooLarge {
                limit: inner.command_limit,
                got: command.len(),
            });
        }
        self.check_open()?;
        let leadership = *inner.leadership.borrow();
        if !leadership.local {
            return Err(ProposeError::NotLeader {
                leader: leadership.leader,
            });
        }
        if fence != leadership.term {
            return Err(ProposeError::Fenced {
                current: leadership.term,
            });
        }
        let (reply, answer) = oneshot::channel();
        let proposal = Proposal {
            fence,
            command,
            reply,
        };
        let is_queued = self.replica().queue.send(proposal).await.is_ok();
        if is_queued && let Ok(result) = answer.await {
            return result;
        }
        self.check_open()?;
        Err(ProposeError::Closed)
    }

    fn check_open(&self) -> Result<(), ProposeError> {
        if let Some(failure) = self.inner.failures.current() {
            return Err(ProposeError::Fatal {
                reason: failure.to_string(),
            });
        }
        if *self.inner.closing.borrow() {
            return Err(ProposeError::Closed);
        }
        Ok(())
    }

    /// Subscribes to the shard's leadership.
    #[must_use]
    pub fn leadership(&self) -> watch::Receiver<Leadership> {
        self.inner.leadership.clone()
    }

    /// Waits until this node leads the shard and its state is complete. Returns the fence for
    /// proposals. The caller sets a deadline.
    ///
    /// # Errors
    /// [`ProposeError::Closed`] or [`ProposeError::Fatal`] if the node has stopped.
    pub async fn wait_until_leader(&self) -> Result<Term, ProposeError> {
        let mut leadership = self.leadership();
        let led = leadership
            .wait_for(|leadership| leadership.local)
            .await
            .map(|led| led.term);
        led.map_err(|_| self.check_open().err().unwrap_or(ProposeError::Closed))
    }

    /// Returns a consistent view of the shard's state.
    ///
    /// # Errors
    /// See [`ReadError`].
    pub async fn read(&self, consistency: Consistency) -> Result<View, ReadError> {
        let inner = &*self.inner;
        if inner.failures.current().is_some() || *inner.closing.borrow() {
            return Err(ReadError::Closed);
        }
        if consistency == Consistency::Linearizable {
            // On the heap, because this future is large, and would be a part of each caller's future.
            Box::pin(self.replica().rest.read_barrier()).await?;
        }
        self.read_local()
    }

    /// Returns the state that this replica has applied, also while the node closes.
    ///
    /// # Errors
    /// See [`ReadError`].
    pub fn read_local(&self) -> Result<View, ReadError> {
        let inner = &*self.inner;
        let store = inner.store.get().ok_or(ReadError::Closed)?;
        Ok(View::new(
            store.state_snapshot(inner.id)?,
            Arc::clone(&self.replica().live),
        ))
    }

    /// Commits an entry at which each replica keeps its state for [`pinned`](Self::pinned). The caller sets a deadline.
    /// `None`: this node cannot commit, for example because it does not lead the shard.
    pub async fn pin(&self) -> Option<(Term, LogIndex)> {
        self.check_open().ok()?;
        let replica = self.replica();
        Box::pin(replica.rest.end_for_write()).await;
        let written = Box::pin(raft::write(&replica.raft, Commands(Vec::new())))
            .await
            .ok()?;
        Some((Term::new(written.term), LogIndex::new(written.index)))
    }

    /// Returns the state at an entry of [`pin`](Self::pin), once. `None`: this replica has not applied that entry within a few
    /// seconds before or after the call.
    pub async fn pinned(&self, (term, index): (Term, LogIndex)) -> Option<View> {
        let replica = self.replica();
        let state = Pins::take(&replica.pins, (term.get(), index.get())).await?;
        Some(View::new(state, Arc::clone(&replica.live)))
    }

    /// Returns the last changes of the state, as this replica has applied them.
    #[must_use]
    pub fn changes(&self) -> Arc<RecentChanges> {
        Arc::clone(&self.replica().changes)
    }

    /// Gives up leadership. Another voter takes over. If this node is the only voter, it leads
    /// again in a new term. In both cases the old fence becomes invalid. Does not wait for the new
    /// term; see [`leadership`](Self::leadership).
    pub async fn step_down(&self) {
        let leadership = *self.inner.leadership.borrow();
        if leadership.leader != Some(self.inner.node) {
            return;
        }
        tracing::info!(shard = %self.inner.id, term = %leadership.term, "stepping down");
        self.replica().rest.note_transfer(leadership.term.get());
        self.replica().rest.end();
        raft::step_down(
            &self.replica().raft,
            self.inner.node.get(),
            self.replica().log.last(),
        )
        .await;
    }

    /// Transfers leadership to another voter. Does not wait for it; see
    /// [`leadership`](Self::leadership). Does nothing if `to` is this node.
    ///
    /// # Errors
    /// This node does not lead the shard, or the other one is not a voter or is behind.
    pub async fn transfer(&self, to: NodeId) -> Result<(), MembershipError> {
        let leader = self.inner.leadership.borrow().leader;
        if leader != Some(self.inner.node) {
            return Err(MembershipError::NotLeader { leader });
        }
        // openraft would refuse all writes and wait for a new leader, which never comes.
        if to == self.inner.node {
            return Ok(());
        }
        if !self.status().voters.contains(&to) {
            return Err(MembershipError::Refused {
                reason: format!("node {to} is not a voter of shard {}", self.inner.id),
            });
        }
        // A voter that is behind loses the election. The shard would take no writes until the next one, and a snapshot
        // on its way to that voter would begin again.
        let committed = self.status().commit_index.map_or(0, LogIndex::get);
        if !raft::acknowledges(&self.replica().raft, to, committed, CATCH_UP_TIMEOUT).await? {
            return Err(MembershipError::Behind { node: to });
        }
        // Without a recent heartbeat, any voter that learns of the transfer would become a candidate at once.
        self.replica().rest.end_for_transfer().await;
        raft::transfer(&self.replica().raft, to).await
    }

    /// Returns whether this node leads, and a replica is receiving a snapshot. A new leader would start that again.
    #[must_use]
    pub fn fills_replica(&self) -> bool {
        self.replica().progress.fills_replica()
    }

    /// Returns the members of the shard, as this node knows them.
    #[must_use]
    pub fn members(&self) -> Members {
        raft::members(&self.replica().raft)
    }

    /// Creates a shard that was added to a running cluster. Each of its first `voters` should call this, and all with the
    /// same ones. Does nothing on another node, or if the replica has a log.
    ///
    /// # Errors
    /// The node has stopped.
    pub async fn create(&self, voters: &Members) -> Result<(), MembershipError> {
        if voters.get(&self.inner.node).map(|it| it.folder) != Some(self.replica().rest.folder) {
            return Ok(());
        }
        self.replica().rest.end();
        if self.replica().log.last().is_some() {
            return Ok(());
        }
        let voters = voters.iter().map(|(node, it)| (node.get(), it.clone()));
        let created = raft::initialize(&self.replica().raft, voters.collect()).await;
        created.map_err(|reason| MembershipError::Refused { reason })
    }

    /// Replaces the addresses, the region and the zone of a member. Does nothing if the node is not a member.
    ///
    /// # Errors
    /// See [`MembershipError`].
    pub async fn describe(&self, node: NodeId, member: Member) -> Result<(), MembershipError> {
        self.replica().rest.end_for_write().await;
        let Some(known) = self.members().remove(&node) else {
            return Ok(());
        };
        let member = Member {
            folder: known.folder,
            ..member
        };
        if member == known {
            return Ok(());
        }
        raft::change(&self.replica().raft, raft::Change::Describe(node, member)).await
    }

    /// Adds a node as a learner, and makes it a voter when it has caught up. The replica in an earlier folder of the node is
    /// removed first, which needs a majority without it. Can be repeated. After an error, the node may stay a learner.
    ///
    /// # Errors
    /// See [`MembershipError`].
    pub async fn add_voter(&self, node: NodeId, member: Member) -> Result<(), MembershipError> {
        if self
            .members()
            .get(&node)
            .is_some_and(|it| it.folder < member.folder)
        {
            Box::pin(self.remove(node)).await?;
        }
        let (replica, addr) = (self.replica(), member.addr.clone());
        let raft = &replica.raft;
        replica.rest.end_for_write().await;
        // The promotion of a voter is repeated, because an earlier leader may have committed only its first half.
        if !self.status().voters.contains(&node)
            && !Box::pin(raft::add_learner(raft, &replica.progress, node, member)).await?
        {
            // Also removes a learner that an earlier leader added.
            raft::change(raft, raft::Change::Remove(node)).await?;
            return Err(MembershipError::Refused {
                reason: format!(
                    "node {node} does not answer at {addr:?}; it must run, and be reachable there from every member; see its log"
                ),
            });
        }
        replica.rest.end_for_write().await;
        raft::change(raft, raft::Change::Promote(node)).await
    }

    /// Removes a node from the shard. Does nothing if it is not a member.
    ///
    /// # Errors
    /// See [`MembershipError`]; the last voter cannot be removed.
    pub async fn remove(&self, node: NodeId) -> Result<(), MembershipError> {
        let status = self.status();
        if status.voters.contains(&node) {
            if status.voters.len() == 1 {
                return Err(MembershipError::Refused {
                    reason: format!("node {node} is the last voter of shard {}", self.inner.id),
                });
            }
            self.replica().rest.end_for_write().await;
            raft::change(&self.replica().raft, raft::Change::Demote(node)).await?;
        }
        if self.status().replicas.contains(&node) {
            self.replica().rest.end_for_write().await;
            raft::change(&self.replica().raft, raft::Change::Remove(node)).await?;
        }
        Ok(())
    }

    /// Deletes the log, the state and the snapshots of this node's replica, if it `is_removed`. Returns whether it did. The
    /// node can be added to the shard again.
    ///
    /// `is_removed` must ask the leader for the members, after a linearizable read. The replica is stopped while that runs,
    /// so a leader that adds it again gets no acknowledgement of the old log.
    pub async fn erase_if(&self, is_removed: impl Future<Output = bool> + Send + 'static) -> bool {
        let (erased, answer) = oneshot::channel();
        let erasure = Erasure {
            is_removed: Box::pin(is_removed),
            erased,
        };
        self.inner.erasures.send(erasure).await.is_ok() && answer.await.unwrap_or(false)
    }

    /// Returns the voters and the end of the log on this node.
    #[must_use]
    pub fn replica_log(&self) -> ReplicaLog {
        let last = self.replica().log.last();
        ReplicaLog {
            voters: self.status().voters,
            last: last.map(|last| (last.leader_id.term, last.index)),
        }
    }

    /// Returns this node's view of the shard.
    #[must_use]
    pub fn status(&self) -> ShardStatus {
        let mut status = raft::status(&self.replica().raft, self.inner.id);
        status.log_bytes = self.replica().log.bytes();
        status.leader_changes = self.inner.leader_changes.load(Ordering::Relaxed);
        if status.commit_index < status.applied_index {
            status.commit_index = status.applied_index;
        }
        status
    }
}
