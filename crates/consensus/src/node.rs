//! [`ConsensusNode`]: opens a data directory, starts its shards, and closes it.
//!
//! A node has a replica of each shard. Where it does not vote, the replica is empty and costs one sleeping task. So
//! code that goes through all shards needs no special case.

use std::{
    collections::{BTreeMap, BTreeSet},
    path::{Path, PathBuf},
    sync::{Arc, Mutex, PoisonError, atomic::Ordering},
    time::Duration,
};

use bytes::Bytes;
use futures::future::BoxFuture;
use tokio::{
    sync::{mpsc, watch},
    task::JoinSet,
};
use tracing::{info, warn};

use crate::{
    blocking::blocking,
    errors::OpenError,
    failure::{Failure, FailureReport},
    ids::{NodeId, ShardId, shard_of},
    leadership::Leadership,
    members::{Members, StartMode},
    network::{FrameStream, PeerRequest},
    options::Options,
    raft,
    replica::{self, Host},
    shard::{Shard, ShardInner},
    status::{IoStats, NodeStatus},
    store::{self, LogWriter, StateMachine, Store, StoreRef},
    traffic::Traffic,
};

/// The maximum number of shards in a cluster.
const MAX_SHARDS: u16 = 1_024;

/// How long a shutdown waits until the database is no longer in use.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(5);

/// The replicas of all shards on this node, in one data directory.
///
/// It is cheap to clone. End it with [`shutdown`](Self::shutdown). If the last clone is dropped
/// instead, the node stops too, but the data directory is free only some time later.
#[derive(Clone)]
pub struct ConsensusNode {
    inner: Arc<NodeInner>,
}

struct NodeInner {
    node: NodeId,
    incarnation: String,
    opened_empty: bool,
    shards: Vec<Shard>,
    store: StoreRef,
    traffic: Arc<Traffic>,
    failures: FailureReport,
    members: watch::Receiver<Members>,
    removed: watch::Sender<BTreeSet<NodeId>>,
    closing: watch::Sender<bool>,
    running: Mutex<Option<Running>>,
}

/// The tasks that a shutdown waits for.
struct Running {
    tasks: JoinSet<()>,
    writer: LogWriter,
}

impl Drop for NodeInner {
    fn drop(&mut self) {
        self.closing.send_replace(true);
        if let Some(mut running) = self
            .running
            .get_mut()
            .unwrap_or_else(PoisonError::into_inner)
            .take()
        {
            // The tasks end by themselves because of `closing`. Aborting them would lose answers.
            running.tasks.detach_all();
        }
    }
}

impl NodeInner {
    /// Stops the node for good, because it has lost log entries that it had acknowledged.
    fn stop_after_data_loss(&self, shard: ShardId, acknowledged: u64) {
        let reason = format!(
            "shard {shard} lacks log entries, up to {acknowledged}, that this node had acknowledged: the data directory was replaced by an older copy, or lost some of its files"
        );
        if let Some(store) = self.store.get() {
            store.mark_unfit(&reason);
        }
        self.failures
            .must_be_replaced("keep acknowledged log entries", reason);
    }
}

impl ConsensusNode {
    /// Opens a data directory and starts its shards. Creates the directory if it is missing or
    /// empty. Must be called in a tokio runtime, which then runs the node's tasks. The shards elect
    /// their leaders; see [`Shard::leadership`].
    ///
    /// # Errors
    /// See [`OpenError`].
    pub async fn open(
        dir: impl AsRef<Path>,
        options: Options,
        machine: Arc<dyn StateMachine>,
    ) -> Result<Self, OpenError> {
        Self::open_boxed(dir.as_ref().to_owned(), options, machine).await
    }

    /// Boxed, so that the code of openraft is compiled for this crate, and not again for each one that opens a node.
    fn open_boxed(
        dir: PathBuf,
        options: Options,
        machine: Arc<dyn StateMachine>,
    ) -> BoxFuture<'static, Result<Self, OpenError>> {
        Box::pin(Self::open_dir(dir, options, machine))
    }

    async fn open_dir(
        dir: PathBuf,
        options: Options,
        machine: Arc<dyn StateMachine>,
    ) -> Result<Self, OpenError> {
        check(&options)?;
        let store = {
            let (dir, options) = (dir.clone(), options.clone());
            blocking(move || Store::open(&dir, &options))
        };
        let store = store.await.map_err(|error| OpenError::Start {
            dir: dir.clone(),
            reason: error.to_string(),
        })??;
        let store = Arc::new(store);
        let failures = store.failures.clone();
        let (closing, closed) = watch::channel(false);
        let writer = LogWriter::start(Arc::clone(&store));
        let mut node = NodeBuilder {
            options: Arc::new(options.clone()),
            store: &store,
            writer: &writer,
            store_ref: StoreRef::new(Arc::clone(&store)),
            closed,
            tasks: JoinSet::new(),
            shards: Vec::new(),
            traffic: Arc::default(),
            empty: true,
        };
        for number in 0..options.shards {
            let shard = ShardId::new(number);
            if let Err(reason) = node.start(shard, Arc::clone(&machine)).await {
                closing.send_replace(true);
                for shard in &node.shards {
                    let _ = shard.replica().raft.shutdown().await;
                }
                return Err(OpenError::Start {
                    dir,
                    reason: format!("shard {shard}: {reason}"),
                });
            }
        }
        let NodeBuilder {
            mut tasks,
            shards,
            store_ref,
            closed,
            traffic,
            empty,
            ..
        } = node;
        // The caller may read the members before their task has run.
        let known = shards
            .iter()
            .flat_map(|shard| raft::members(&shard.replica().raft));
        let (all_members, members) = watch::channel(known.collect::<Members>());
        let replicas = Vec::from_iter(shards.iter().map(|it| it.inner.replica.clone()));
        let removed = watch::Sender::default();
        let following = replica::follow_members(replicas.clone(), removed.subscribe(), all_members);
        tasks.spawn(failures.guard("follow the members", following));
        let rests = move || Vec::from_iter(replicas.iter().map(|it| Arc::clone(&it.borrow().rest)));
        let keeping = raft::keep(
            options.node_id,
            rests,
            options.network,
            options.timing,
            members.clone(),
            closed,
        );
        tasks.spawn(failures.guard("watch resting shards", keeping));
        info!(node = %options.node_id, shards = shards.len(), dir = %dir.display(), "consensus node opened");
        Ok(Self {
            inner: Arc::new(NodeInner {
                node: options.node_id,
                incarnation: store.incarnation.clone(),
                opened_empty: empty,
                shards,
                store: store_ref,
                traffic,
                failures,
                members,
                removed,
                closing,
                running: Mutex::new(Some(Running { tasks, writer })),
            }),
        })
    }

    /// Creates the data directory of a node in a new cluster that continues from a backup.
    /// `backups` contains the files that [`View::write_backup`](crate::View::write_backup) wrote
    /// for each shard. A shard with an empty list starts empty.
    /// All nodes of the new cluster need the same files. Blocks the thread. After
    /// an error the directory is unusable.
    ///
    /// # Errors
    /// The directory contains data, or a backup is damaged or missing.
    pub fn restore(
        dir: impl AsRef<Path>,
        options: &Options,
        backups: &BTreeMap<ShardId, Vec<PathBuf>>,
    ) -> Result<(), OpenError> {
        check(options)?;
        store::restore(dir.as_ref(), options, backups)
    }

    #[must_use]
    pub fn node_id(&self) -> NodeId {
        self.inner.node
    }

    /// Returns the random text of this data directory; see [`Options::incarnation`].
    #[must_use]
    pub fn incarnation(&self) -> &str {
        &self.inner.incarnation
    }

    /// Returns whether no shard had a log when the directory was opened: it was new, or has lost
    /// its logs.
    #[must_use]
    pub fn opened_empty(&self) -> bool {
        self.inner.opened_empty
    }

    /// Returns a shard by its number.
    #[must_use]
    pub fn shard(&self, shard: ShardId) -> Option<Shard> {
        self.inner.shards.get(usize::from(shard.get())).cloned()
    }

    /// Returns all shards in order.
    #[must_use]
    pub fn shards(&self) -> &[Shard] {
        &self.inner.shards
    }

    /// Returns the shard that owns a key; see [`shard_of`].
    #[must_use]
    pub fn shard_of(&self, key: &[u8]) -> ShardId {
        shard_of(
            key,
            u16::try_from(self.inner.shards.len()).unwrap_or(u16::MAX),
        )
    }

    /// Returns the status of this node and its shards.
    #[must_use]
    pub fn status(&self) -> NodeStatus {
        NodeStatus {
            node: self.inner.node,
            failure: self.inner.failures.current(),
            shards: self.inner.shards.iter().map(Shard::status).collect(),
            io: self
                .inner
                .store
                .get()
                .map_or_else(IoStats::default, |store| store.counters.stats()),
            traffic: self.inner.traffic.stats(),
        }
    }

    /// Returns the number of the write of the log that is in progress. While it stays the same, the disk makes no progress.
    #[must_use]
    pub fn pending_write(&self) -> Option<u64> {
        let store = self.inner.store.get()?;
        let number = store.counters.pending_write.load(Ordering::Relaxed);
        (number > 0).then_some(number)
    }

    /// Starts a small write with a sync, so that [`pending_write`](Self::pending_write) shows the disk of an idle node.
    pub fn probe_disk(&self) {
        let running = self.inner.running.lock();
        if let Some(running) = &*running.unwrap_or_else(PoisonError::into_inner) {
            running.writer.probe();
        }
    }

    /// Becomes `Some` when the node has failed, for example because of a failed fsync or a full
    /// disk. The node does not recover. Restart the process when the cause is fixed.
    #[must_use]
    pub fn failures(&self) -> watch::Receiver<Option<Failure>> {
        self.inner.failures.watch()
    }

    /// Subscribes to the members of all shards, as this node's replicas know them. Empty until the
    /// first shard has members.
    #[must_use]
    pub fn members(&self) -> watch::Receiver<Members> {
        self.inner.members.clone()
    }

    /// Leaves these nodes out of [`members`](Self::members). A replica that was removed from its shard keeps its last list of
    /// members, so it still names nodes that have left the cluster since then.
    pub fn set_removed(&self, nodes: BTreeSet<NodeId>) {
        self.inner.removed.send_replace(nodes);
    }

    /// Gives a closed data directory at least `options.shards` shards, and returns their number. The new ones are empty. Blocks
    /// the thread.
    ///
    /// # Errors
    /// See [`OpenError`].
    pub fn add_shards(dir: impl AsRef<Path>, options: &Options) -> Result<u16, OpenError> {
        store::add_shards(dir.as_ref(), options)
    }

    /// Returns whether a data directory contains no node yet.
    #[must_use]
    pub fn is_new(dir: impl AsRef<Path>) -> bool {
        Store::is_new(dir.as_ref())
    }

    /// Serves a stream that another node opened through its [`crate::Network`], until it ends.
    pub async fn serve(&self, shard: ShardId, stream: FrameStream) {
        if let Some(shard) = self.shard(shard) {
            raft::serve_stream(
                shard.id(),
                &shard.replica().rest,
                stream,
                &self.inner.traffic,
            )
            .await;
        }
    }

    /// Answers a request that another node sent through its [`crate::Network`].
    pub async fn handle(&self, request: PeerRequest) -> Bytes {
        let index = usize::from(request.shard.get());
        match self.inner.shards.get(index).map(Shard::replica) {
            Some(replica) => {
                let lost_data =
                    |acknowledged| self.inner.stop_after_data_loss(request.shard, acknowledged);
                let (rest, traffic) = (&replica.rest, &self.inner.traffic);
                raft::serve(rest, &replica.inbox, &request.body, traffic, lost_data).await
            }
            // An empty answer cannot be decoded, so the caller treats this replica as unreachable.
            None => Bytes::new(),
        }
    }

    /// Stops the node, completes commands in progress, and closes the data directory. Afterwards
    /// the directory can be opened again, unless a [`crate::View`] still exists.
    pub async fn shutdown(&self) {
        self.inner.closing.send_replace(true);
        let running = self
            .inner
            .running
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .take();
        let Some(Running { mut tasks, writer }) = running else {
            return;
        };
        while tasks.join_next().await.is_some() {}
        for shard in &self.inner.shards {
            if let Err(error) = shard.replica().raft.shutdown().await {
                warn!(shard = %shard.id(), %error, "the shard's consensus task had failed");
            }
        }
        writer.close().await;
        let Some(store) = self.inner.store.take() else {
            return;
        };
        let mut closed = store.closed();
        drop(store);
        // Some tasks of openraft may use the store a little longer.
        let closed = async { while closed.changed().await.is_ok() {} };
        if tokio::time::timeout(CLOSE_TIMEOUT, closed).await.is_err() {
            warn!(node = %self.inner.node, "the data directory is still in use; a view may still exist");
        } else {
            info!(node = %self.inner.node, "consensus node closed");
        }
    }
}

fn check(options: &Options) -> Result<(), OpenError> {
    let refuse = |reason: String| Err(OpenError::Options { reason });
    if !(1..=MAX_SHARDS).contains(&options.shards) {
        return refuse(format!(
            "shards is {}, but must be 1 to {MAX_SHARDS}",
            options.shards
        ));
    }
    if options.start_mode == StartMode::Bootstrap && !options.members.contains_key(&options.node_id)
    {
        return refuse(format!(
            "members does not contain this node, {}",
            options.node_id
        ));
    }
    let limits = &options.limits;
    if limits.queue == 0 || limits.entry_commands == 0 || limits.command_bytes == 0 {
        return refuse("queue, entry_commands and command_bytes must be greater than 0".to_owned());
    }
    Ok(())
}

/// Starts the shards of a node.
struct NodeBuilder<'a> {
    options: Arc<Options>,
    store: &'a Arc<Store>,
    writer: &'a LogWriter,
    store_ref: StoreRef,
    closed: watch::Receiver<bool>,
    tasks: JoinSet<()>,
    shards: Vec<Shard>,
    traffic: Arc<Traffic>,
    /// Whether no shard so far had a log.
    empty: bool,
}

impl NodeBuilder<'_> {
    async fn start(
        &mut self,
        shard: ShardId,
        machine: Arc<dyn StateMachine>,
    ) -> Result<(), String> {
        let host = Host {
            shard,
            options: Arc::clone(&self.options),
            machine,
            store: Arc::clone(self.store),
            writer: self.writer.handle(),
            traffic: Arc::clone(&self.traffic),
            leader_changes: Arc::default(),
            closing: self.closed.clone(),
        };
        let started = host.start().await?;
        self.empty &= !started.had_log;
        let (present, replica) = watch::channel(Arc::clone(&started.replica));
        let (leads, leadership) = watch::channel(Leadership::default());
        let (erasures, requests) = mpsc::channel(1);
        self.shards.push(Shard {
            inner: Arc::new(ShardInner {
                id: shard,
                node: self.options.node_id,
                command_limit: self.options.limits.command_bytes,
                replica,
                erasures,
                store: self.store_ref.clone(),
                leadership,
                leader_changes: Arc::clone(&host.leader_changes),
                failures: self.store.failures.clone(),
                closing: self.closed.clone(),
            }),
        });
        let hosting = host.run(started, present, leads, requests);
        self.tasks
            .spawn(self.store.failures.guard("run a replica", hosting));
        Ok(())
    }
}
