//! The replica of one shard on this node. One task starts it, and replaces it by an empty one when it is erased.

use std::{
    collections::BTreeSet,
    sync::{Arc, Weak, atomic::AtomicU64},
};

use futures::future::{BoxFuture, select_all};
use tokio::{
    sync::{mpsc, oneshot, watch},
    task::JoinSet,
};

use crate::{
    compaction::Compaction,
    ids::{NodeId, ShardId},
    leadership::{self, Leadership},
    members::Members,
    options::Options,
    proposer::{EntryWriter, Proposal, Proposer},
    raft::{self, ReplicaProgress, Rest, ShardRaft},
    store::{
        LiveKeys, LogInfo, LogStore, Pins, RecentChanges, SnapshotInbox, StateMachine, StateStore,
        Store, WriterHandle,
    },
    traffic::Traffic,
};

/// The handles of a running replica. They do not keep the store open.
pub(crate) struct Replica {
    pub(crate) raft: ShardRaft,
    pub(crate) rest: Arc<Rest>,
    pub(crate) progress: Arc<ReplicaProgress>,
    pub(crate) log: LogInfo,
    pub(crate) changes: Arc<RecentChanges>,
    pub(crate) live: Arc<LiveKeys>,
    pub(crate) pins: Weak<Pins>,
    pub(crate) inbox: SnapshotInbox,
    pub(crate) queue: mpsc::Sender<Proposal>,
}

/// A request of [`Shard::erase_if`](crate::Shard::erase_if).
pub(crate) struct Erasure {
    pub(crate) is_removed: BoxFuture<'static, bool>,
    pub(crate) erased: oneshot::Sender<bool>,
}

/// Everything that is needed to start the replica of a shard.
pub(crate) struct Host {
    pub(crate) shard: ShardId,
    pub(crate) options: Arc<Options>,
    pub(crate) machine: Arc<dyn StateMachine>,
    pub(crate) store: Arc<Store>,
    pub(crate) writer: WriterHandle,
    pub(crate) traffic: Arc<Traffic>,
    pub(crate) leader_changes: Arc<AtomicU64>,
    pub(crate) closing: watch::Receiver<bool>,
}

/// A replica, and what is needed to stop it.
pub(crate) struct Started {
    pub(crate) replica: Arc<Replica>,
    pub(crate) had_log: bool,
    log: LogStore,
    applied_term: watch::Receiver<u64>,
    tasks: JoinSet<()>,
}

impl Host {
    pub(crate) async fn start(&self) -> Result<Started, String> {
        let (shard, options) = (self.shard, &*self.options);
        let log = LogStore::open(
            shard,
            &self.store,
            self.writer.clone(),
            options.limits.log_cache_bytes,
        )
        .map_err(|error| error.to_string())?;
        let state = StateStore::open(
            shard,
            &self.store,
            Arc::clone(&self.machine),
            Some(log.durable()),
        )
        .map_err(|error| error.to_string())?;
        let (inbox, changes, live) = (state.inbox(), state.changes(), state.live());
        let pins = state.pins();
        let applied_term = state.applied_term();
        // A crash in the first installation of a snapshot can leave a state without a log.
        let had_log = log.info().last().is_some() || *applied_term.borrow() > 0;
        let (rest, progress, raft) = raft::start(
            shard,
            options,
            &self.traffic,
            &self.store.failures,
            log.clone(),
            state,
        )
        .await?;
        let (queue, proposals) = mpsc::channel(options.limits.queue);
        let proposer = Proposer {
            writer: EntryWriter {
                shard,
                raft: raft.clone(),
                rest: Arc::clone(&rest),
                quorum_timeout: 2 * options.timing.election_max,
                closing: self.closing.clone(),
            },
            limits: options.limits,
            queue: proposals,
            closing: self.closing.clone(),
        };
        let compaction = Compaction {
            raft: raft.clone(),
            progress: Arc::clone(&progress),
            log: log.info(),
            appended: log.durable(),
            store: Arc::clone(&self.store),
            policy: options.snapshots,
        };
        let mut tasks = JoinSet::new();
        let failures = &self.store.failures;
        tasks.spawn(failures.guard("propose commands", proposer.run()));
        tasks.spawn(failures.guard("compact the log", compaction.run(self.closing.clone())));
        let replica = Arc::new(Replica {
            raft,
            rest,
            progress,
            log: log.info(),
            changes,
            live,
            pins,
            inbox,
            queue,
        });
        Ok(Started {
            replica,
            had_log,
            log,
            applied_term,
            tasks,
        })
    }

    /// Publishes the present replica and its leadership, until the node closes or fails.
    pub(crate) async fn run(
        self,
        mut started: Started,
        present: watch::Sender<Arc<Replica>>,
        leadership: watch::Sender<Leadership>,
        mut erasures: mpsc::Receiver<Erasure>,
    ) {
        let failures = &self.store.failures;
        loop {
            let following = leadership::follow(
                self.shard,
                started.replica.raft.server_metrics(),
                started.applied_term.clone(),
                self.options.may_lead.clone(),
                self.closing.clone(),
                failures.clone(),
                (&leadership, &self.leader_changes),
            );
            let erasure = tokio::select! {
                biased;
                () = following => break,
                Some(erasure) = erasures.recv() => erasure,
            };
            leadership.send_modify(|it| (it.local, it.leader) = (false, None));
            let is_erased;
            (started, is_erased) = match self.restart(started, erasure.is_removed).await {
                Ok(next) => next,
                Err(error) => {
                    failures.report(format!("erase shard {}", self.shard), &error);
                    return;
                }
            };
            present.send_replace(Arc::clone(&started.replica));
            let _ = erasure.erased.send(is_erased);
        }
        drop((leadership, erasures));
        while started.tasks.join_next().await.is_some() {}
    }

    /// Stops a replica, erases it if it `is_removed`, and starts it again. Also returns whether it was erased.
    async fn restart(
        &self,
        mut old: Started,
        is_removed: BoxFuture<'static, bool>,
    ) -> Result<(Started, bool), String> {
        old.tasks.shutdown().await;
        let stopped = old.replica.raft.shutdown().await;
        stopped.map_err(|error| error.to_string())?;
        // The task of openraft that owns the state may still write.
        while old.applied_term.changed().await.is_ok() {}
        old.log.flush().await.map_err(|error| error.to_string())?;
        let mut closing = self.closing.clone();
        let is_removed = tokio::select! {
            biased;
            _ = closing.wait_for(|closing| *closing) => false,
            is_removed = is_removed => is_removed,
        };
        if is_removed {
            old.log.erase().await.map_err(|error| error.to_string())?;
        }
        Ok((self.start().await?, is_removed))
    }
}

/// The present replica of each shard.
pub(crate) type Replicas = Vec<watch::Receiver<Arc<Replica>>>;

/// Publishes the members of the present replicas, without the `removed` nodes, until their hosts end.
pub(crate) async fn follow_members(
    mut opened: watch::Receiver<Replicas>,
    removed: watch::Receiver<BTreeSet<NodeId>>,
    out: watch::Sender<Members>,
) {
    loop {
        let mut replicas = opened.borrow_and_update().clone();
        let metrics = replicas
            .iter_mut()
            .map(|it| it.borrow_and_update().raft.server_metrics());
        let following = raft::follow_members(metrics.collect(), removed.clone(), &out);
        let mut changes = select_all(replicas.iter_mut().map(|it| Box::pin(it.changed())));
        let (replaced, ..) = tokio::select! {
            biased;
            first = &mut changes => first,
            Ok(()) = opened.changed() => continue,
            () = following => changes.await,
        };
        if replaced.is_err() {
            return;
        }
    }
}
