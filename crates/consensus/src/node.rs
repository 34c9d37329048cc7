//! [`ConsensusNode`]: opens a data directory, starts its shards, and closes it.
//!
//! A node has a replica of each shard. Where it does not vote, the replica is empty and costs one sleeping task. So
//! code that goes through all shards needs no special case.

use std::{
    collections::{BTreeMap, BTreeSet},
    path::{Path, PathBuf},
    sync::{Arc, Mutex, atomic::Ordering},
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
    errors::{FileError, OpenError},
    failure::{Failure, FailureKind, FailureReport},
    ids::{FolderId, NodeId, ShardId, shard_of},
    leadership::Leadership,
    members::{Members, StartMode},
    network::{FrameStream, PeerRequest},
    options::Options,
    raft,
    replica::{self, Host, Replicas},
    shard::{Shard, ShardInner},
    shard_list::ShardList,
    status::{DiskSpace, IoStats, NodeStatus},
    store::{self, Damage, LogWriter, StateMachine, Store, StoreRef, WriterHandle, lock},
    traffic::Traffic,
};

/// The maximum number of shards in a cluster.
const MAX_SHARDS: u16 = 1_024;

/// How long a shutdown waits until the database is no longer in use.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(5);

/// The action in the failure of a node with damaged data.
const TRUST_DATA: &str = "trust its data";
const OPEN_SHARDS: &str = "open new shards";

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
    folder: FolderId,
    opened_empty: bool,
    shards: Arc<ShardList>,
    /// The number of shards that the node should have.
    wanted: watch::Sender<u16>,
    opened: watch::Receiver<Replicas>,
    store: StoreRef,
    traffic: Arc<Traffic>,
    failures: FailureReport,
    damage: Arc<Damage>,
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
        if let Some(mut running) = lock(&self.running).take() {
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
        self.leave_service("keep acknowledged log entries", &reason);
    }

    /// An unfit node must not vote, even in the moment before its process stops.
    fn is_unfit(&self) -> bool {
        self.failures
            .current()
            .is_some_and(|it| it.kind == FailureKind::Unfit)
    }

    fn leave_service(&self, action: &str, reason: &str) {
        if let Some(store) = self.store.get() {
            store.mark_unfit(reason);
        }
        self.failures.must_be_replaced(action, reason);
    }

    /// Leaves service, unless a shard has no majority without this node. That cannot be repaired, so the node serves the data
    /// that it can still read.
    fn react_to_damage(&self, reason: &str) {
        let voters = Vec::from_iter(self.shards.all().iter().map(|it| it.status().voters));
        // Just after its start, Raft may not have published any voters.
        if voters.iter().any(|it| !it.is_empty())
            && voters
                .iter()
                .all(|it| it.len() > 2 || !it.contains(&self.node))
        {
            self.leave_service(TRUST_DATA, reason);
        }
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
        let options = Options {
            folder: store.folder,
            ..options
        };
        let failures = store.failures.clone();
        let (closing, closed) = watch::channel(false);
        let writer = LogWriter::start(Arc::clone(&store));
        let mut node = NodeBuilder {
            options: Arc::new(options.clone()),
            store: Arc::clone(&store),
            writer: writer.handle(),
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
                let error = OpenError::Start {
                    dir: dir.clone(),
                    reason: format!("shard {shard}: {reason}"),
                };
                return Err(store.damage.explain(&dir, error));
            }
        }
        let (mut tasks, shards) = (std::mem::take(&mut node.tasks), node.shards.clone());
        let (store_ref, closed) = (node.store_ref.clone(), node.closed.clone());
        let (traffic, empty) = (Arc::clone(&node.traffic), node.empty);
        // The caller may read the members before their task has run.
        let known = shards
            .iter()
            .flat_map(|shard| raft::members(&shard.replica().raft));
        let (all_members, members) = watch::channel(known.collect::<Members>());
        let (publish, opened) = watch::channel(node.replicas());
        let (wanted, requests) = watch::channel(options.shards);
        let (shards, replicas) = (Arc::new(ShardList::new(shards)), opened.clone());
        let growing = node.grow(dir.clone(), machine, requests, Arc::clone(&shards), publish);
        tasks.spawn(failures.guard(OPEN_SHARDS, growing));
        let removed = watch::Sender::default();
        let following = replica::follow_members(replicas.clone(), removed.subscribe(), all_members);
        tasks.spawn(failures.guard("follow the members", following));
        let reclaiming = store::reclaim(Arc::clone(&store), closed.clone());
        tasks.spawn(failures.guard("reclaim disk space", reclaiming));
        let rests = move || {
            let replicas = replicas.borrow();
            Vec::from_iter(replicas.iter().map(|it| Arc::clone(&it.borrow().rest)))
        };
        let keeping = raft::keep(
            options.node_id,
            rests,
            options.network,
            options.timing,
            members.clone(),
            closed,
        );
        tasks.spawn(failures.guard("watch resting shards", keeping));
        info!(node = %options.node_id, shards = options.shards, dir = %dir.display(), "consensus node opened");
        let node = Self {
            inner: Arc::new(NodeInner {
                node: options.node_id,
                incarnation: store.incarnation.clone(),
                folder: store.folder,
                opened_empty: empty,
                shards,
                wanted,
                opened,
                store: store_ref,
                traffic,
                failures,
                damage: Arc::clone(&store.damage),
                members,
                removed,
                closing,
                running: Mutex::new(Some(Running { tasks, writer })),
            }),
        };
        let inner = Arc::downgrade(&node.inner);
        store.damage.react(move |reason| {
            if let Some(inner) = inner.upgrade() {
                inner.react_to_damage(reason);
            }
        });
        Ok(node)
    }

    /// Stops the node, because its data cannot be trusted, and marks the data directory as unfit.
    pub fn leave_service(&self, reason: &str) {
        self.inner.leave_service(TRUST_DATA, reason);
    }

    /// Returns a damaged file and its problem. The node has then left service, unless it has the only replica of a shard.
    #[must_use]
    pub fn damage(&self) -> Option<String> {
        self.inner.damage.found()
    }

    /// Reads all tables from the disk at a limited rate, and updates [`damage`](Self::damage).
    ///
    /// # Errors
    /// See [`FileError`].
    pub async fn scrub(&self, with_journal: bool) -> Result<(), FileError> {
        self.inner.damage.scrub(with_journal).await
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

    /// Creates a data directory without starting its shards. Blocks the thread.
    ///
    /// # Errors
    /// See [`OpenError`].
    pub fn create(dir: impl AsRef<Path>, options: &Options) -> Result<(), OpenError> {
        Store::open(dir.as_ref(), options).map(drop)
    }

    #[must_use]
    pub fn folder(&self) -> FolderId {
        self.inner.folder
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
        self.shards().get(usize::from(shard.get())).cloned()
    }

    /// Returns all shards in order.
    #[must_use]
    pub fn shards(&self) -> &[Shard] {
        self.inner.shards.all()
    }

    /// Gives the running node at least this number of shards. The new ones are empty, until [`Shard::create`] is called.
    ///
    /// Returns without them if the node closes or [fails](Self::failures).
    pub async fn open_shards(&self, shards: u16) {
        let (shards, mut opened) = (shards.min(MAX_SHARDS), self.inner.opened.clone());
        self.inner.wanted.send_modify(|it| *it = shards.max(*it));
        let _ = opened.wait_for(|it| it.len() >= usize::from(shards)).await;
    }

    /// Returns the shard that owns a key; see [`shard_of`].
    #[must_use]
    pub fn shard_of(&self, key: &[u8]) -> ShardId {
        shard_of(key, u16::try_from(self.shards().len()).unwrap_or(u16::MAX))
    }

    /// Returns the status of this node and its shards.
    #[must_use]
    pub fn status(&self) -> NodeStatus {
        NodeStatus {
            node: self.inner.node,
            failure: self.inner.failures.current(),
            shards: self.shards().iter().map(Shard::status).collect(),
            forks: self
                .shards()
                .iter()
                .flat_map(|it| it.replica().rest.forks())
                .collect(),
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

    /// Measures the disk with the data directory. `None`: its size is unknown, or the node is closed.
    #[must_use]
    pub fn disk_space(&self) -> Option<DiskSpace> {
        self.inner.store.get()?.space()
    }

    /// Starts a small write with a sync, so that [`pending_write`](Self::pending_write) shows the disk of an idle node.
    pub fn probe_disk(&self) {
        if let Some(running) = &*lock(&self.inner.running) {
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
        store::is_new(dir.as_ref())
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
        match self
            .shards()
            .get(index)
            .filter(|_| !self.inner.is_unfit())
            .map(Shard::replica)
        {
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
        let running = lock(&self.inner.running).take();
        let Some(Running { mut tasks, writer }) = running else {
            return;
        };
        while tasks.join_next().await.is_some() {}
        for shard in self.shards() {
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
struct NodeBuilder {
    options: Arc<Options>,
    store: Arc<Store>,
    writer: WriterHandle,
    store_ref: StoreRef,
    closed: watch::Receiver<bool>,
    tasks: JoinSet<()>,
    shards: Vec<Shard>,
    traffic: Arc<Traffic>,
    /// Whether no shard so far had a log.
    empty: bool,
}

impl NodeBuilder {
    fn replicas(&self) -> Replicas {
        Vec::from_iter(self.shards.iter().map(|it| it.inner.replica.clone()))
    }

    /// Adds shards on request, until the node closes. A shutdown waits for this task, so it finds all shards in `list`.
    async fn grow(
        mut self,
        dir: PathBuf,
        machine: Arc<dyn StateMachine>,
        mut wanted: watch::Receiver<u16>,
        list: Arc<ShardList>,
        opened: watch::Sender<Replicas>,
    ) {
        loop {
            tokio::select! {
                biased;
                _ = self.closed.wait_for(|closing| *closing) => break,
                Ok(()) = wanted.changed() => {}
            }
            let shards = *wanted.borrow_and_update();
            if shards <= self.options.shards {
                continue;
            }
            let added = Box::pin(self.add(dir.clone(), shards, Arc::clone(&machine))).await;
            list.replace(self.shards.clone());
            opened.send_replace(self.replicas());
            if let Err(reason) = added {
                self.store.failures.report(OPEN_SHARDS, reason);
                break;
            }
            info!(shards, "new shards opened");
        }
        drop(opened);
        while self.tasks.join_next().await.is_some() {}
    }

    /// Starts shards without voters, up to this number. The identity is written first, so the next start opens them too.
    async fn add(
        &mut self,
        dir: PathBuf,
        shards: u16,
        machine: Arc<dyn StateMachine>,
    ) -> Result<(), String> {
        let (before, first) = (Arc::clone(&self.options), self.options.shards);
        let write = move || store::set_shards(&dir, &before, shards).map_err(|it| it.to_string());
        blocking(write).await.map_err(|it| it.to_string())??;
        let options = Arc::make_mut(&mut self.options);
        options.shards = shards;
        for number in first..shards {
            options.voters.insert(ShardId::new(number), BTreeSet::new());
        }
        for number in first..shards {
            self.start(ShardId::new(number), Arc::clone(&machine))
                .await?;
        }
        Ok(())
    }

    async fn start(
        &mut self,
        shard: ShardId,
        machine: Arc<dyn StateMachine>,
    ) -> Result<(), String> {
        let host = Host {
            shard,
            options: Arc::clone(&self.options),
            machine,
            store: Arc::clone(&self.store),
            writer: self.writer.clone(),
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
