//! The applied state of a shard: openraft's `RaftStateMachine` for a [`StateMachine`].
//!
//! Entries are applied in groups. One batch contains the writes of a group, its applied mark and
//! its members. Proposers get their responses after the batch was written.

use std::{
    io,
    sync::{Arc, Weak, atomic::Ordering},
};

use bytes::Bytes;
use futures::{Stream, StreamExt};
use openraft::{
    EntryPayload, RaftSnapshotBuilder,
    alias::SnapshotOf,
    storage::{ApplyResponder, EntryResponder, RaftStateMachine},
};
use tokio::sync::watch;

use super::{
    LiveKeys, StateSnapshot, Store, StoreError, Turns, blocking,
    changes::RecentChanges,
    history::{History, SharedHistory},
    inbox::SnapshotInbox,
    install::{check, delete_other_generations, install},
    keys::{self, AppliedMark},
    machine::{Applied, CannotApply, Overlay, StateMachine, Transaction},
    pins::Pins,
    snapshot::{self, SnapshotData},
};
use crate::{
    ids::ShardId,
    moments::Moment,
    raft_types::{Commands, LogId, Membership, Outcome, SnapshotMeta, Types, Written, encode},
};

/// The maximum size of a group's writes. It matters when a long log is applied after a restart.
const GROUP_BYTES: usize = 4 << 20;

/// The state of a shard.
pub(crate) struct StateStore {
    shard: ShardId,
    store: Arc<Store>,
    machine: Arc<dyn StateMachine>,
    mark: AppliedMark,
    membership: Membership,
    applied_term: watch::Sender<u64>,
    changes: Arc<RecentChanges>,
    live: Arc<LiveKeys>,
    history: Arc<SharedHistory>,
    pins: Arc<Pins>,
    /// The first index that is not on disk in the log yet. `None`: the state is used without a log
    /// (only in tests).
    durable: Option<watch::Receiver<u64>>,
}

/// The effects of a group of entries before they are written.
#[derive(Default)]
struct Group {
    writes: Overlay,
    bytes: usize,
    commands: u64,
    changes_history: bool,
    last: Option<LogId>,
    membership: Option<Membership>,
    replies: Vec<(ApplyResponder<Types>, Written)>,
}

impl StateStore {
    /// Opens a shard's state, and deletes the remains of an interrupted installation.
    pub(crate) fn open(
        shard: ShardId,
        store: &Arc<Store>,
        machine: Arc<dyn StateMachine>,
        durable: Option<watch::Receiver<u64>>,
    ) -> Result<Self, StoreError> {
        let mark = store.get_meta(shard, keys::Meta::Applied)?;
        let mark = mark
            .as_deref()
            .map(AppliedMark::decode)
            .transpose()?
            .unwrap_or_default();
        let membership: Membership = store
            .read_meta(shard, keys::Meta::Membership, "membership")?
            .unwrap_or_default();
        check(store, &*machine, shard, mark.generation)?;
        delete_other_generations(store, shard, mark.generation)?;
        snapshot::delete_files(&store.snapshots, shard)
            .map_err(|error| StoreError::new("remove an outdated snapshot", error))?;
        let live = Arc::new(LiveKeys::new(machine.short_lived()));
        live.load(&store.state_snapshot(shard)?)?;
        let history = History::read(store, shard, mark.applied)?;
        Ok(Self {
            shard,
            history: Arc::new(SharedHistory::new(history)),
            live,
            pins: Arc::default(),
            durable,
            store: Arc::clone(store),
            machine,
            applied_term: watch::Sender::new(mark.applied.map_or(0, |(term, _)| term)),
            changes: Arc::new(RecentChanges::new(
                mark.applied.map_or(0, |(_, index)| index),
            )),
            mark,
            membership,
        })
    }

    /// Publishes the term of the last applied entry. The channel is closed when the state is dropped.
    pub(crate) fn applied_term(&self) -> watch::Receiver<u64> {
        self.applied_term.subscribe()
    }

    pub(crate) fn changes(&self) -> Arc<RecentChanges> {
        Arc::clone(&self.changes)
    }

    pub(crate) fn live(&self) -> Arc<LiveKeys> {
        Arc::clone(&self.live)
    }

    pub(crate) fn history(&self) -> Arc<SharedHistory> {
        Arc::clone(&self.history)
    }

    pub(crate) fn pins(&self) -> Weak<Pins> {
        Arc::downgrade(&self.pins)
    }

    pub(crate) fn turns(&self) -> Arc<Turns> {
        Arc::clone(&self.store.turns)
    }

    /// Returns the receiver for snapshots from other nodes.
    pub(crate) fn inbox(&self) -> SnapshotInbox {
        SnapshotInbox::new(
            &self.store.snapshots,
            self.shard,
            Arc::clone(&self.store.arrivals),
        )
    }

    /// Checks that an entry follows the last applied one. A gap would make this replica differ from
    /// the others.
    fn check_order(&self, id: LogId, group: &Group) -> Result<(), StoreError> {
        let applied = group.last.map(|last| last.index);
        let Some(applied) = applied.or(self.mark.applied.map(|(_, index)| index)) else {
            return Ok(());
        };
        let expected = applied + 1;
        // Without a log, any entries are allowed, because openraft's test suite applies entries
        // with gaps.
        if id.index == expected || self.durable.is_none() {
            return Ok(());
        }
        Err(StoreError::new(
            "apply the log",
            format!("expected entry {expected}, got {}", id.index),
        ))
    }

    fn apply_commands(
        &self,
        id: LogId,
        commands: Commands,
        group: &mut Group,
    ) -> Result<Vec<Outcome>, StoreError> {
        let base = self.store.state_base(self.shard, self.mark.generation);
        let term = id.leader_id.term;
        let mut outcomes = Vec::with_capacity(commands.0.len());
        for command in commands.0 {
            group.commands += 1;
            // The proposer was deposed before its command was appended.
            if command.fence != term {
                outcomes.push(Outcome::Fenced);
                continue;
            }
            let mut tx = Transaction::new(&base, &group.writes);
            let response = self
                .machine
                .apply(self.shard, &command.body, &mut tx)
                .map_err(|error| self.cannot_apply(id, error))?;
            outcomes.push(match tx.finish()? {
                Applied::Writes(writes) => {
                    for (key, value) in writes {
                        group.bytes += key.len() + value.as_ref().map_or(0, Bytes::len);
                        group.writes.insert(key, value);
                    }
                    Outcome::Applied(Bytes::from(response))
                }
                Applied::Rejected(reason) => Outcome::Rejected(reason),
            });
        }
        Ok(outcomes)
    }

    /// Stops the node before a command that it cannot apply. With a release that can, the node
    /// continues at this command.
    fn cannot_apply(&self, id: LogId, error: CannotApply) -> StoreError {
        let action = format!("apply entry {} of shard {}", id.index, self.shard);
        let stopped = StoreError::new(&action, &error.cause);
        self.store
            .failures
            .needs_upgrade(action, error.cause, error.remedy);
        stopped
    }

    /// Waits until an entry is on disk in this node's log. Other nodes may have committed it
    /// earlier. But if the state survived a crash and the log did not, the state would be newer
    /// than the log.
    async fn wait_for_log(&mut self, index: u64) -> Result<(), StoreError> {
        let Some(durable) = &mut self.durable else {
            return Ok(());
        };
        let mut failed = self.store.failures.watch();
        let failure = |reason: &str| StoreError::new("wait for the log", reason);
        tokio::select! {
            reached = durable.wait_for(|next| *next > index) => {
                reached.map(drop).map_err(|_| failure("it is closed"))
            }
            _ = failed.wait_for(Option::is_some) => Err(failure("the node has failed")),
        }
    }

    async fn write(&mut self, group: Group) -> Result<(), StoreError> {
        let Some(last) = group.last else {
            return Ok(());
        };
        self.wait_for_log(last.index).await?;
        reached!("decided", self.shard, last.index);
        let mark = AppliedMark {
            applied: Some((last.leader_id.term, last.index)),
            ..self.mark
        };
        let announced = group.writes.keys();
        let announced = announced.filter(|key| self.machine.announces(key));
        let is_news = self.changes.add(last.index, announced);
        let ended = self.live.add(&group.writes);
        let mut batch = self.store.batch();
        let (base, mut deleted) = (self.store.state_base(self.shard, mark.generation), 0);
        for (key, _) in group.writes.iter().filter(|(_, value)| value.is_none()) {
            deleted += base.get(key)?.map_or(0, |value| key.len() + value.len());
        }
        self.store.garbage.add(&mut batch, deleted);
        for (key, value) in group.writes {
            let key = keys::state(self.shard, mark.generation, &key);
            match value {
                Some(value) => batch.insert(&self.store.state, key, &value[..]),
                None => batch.remove(&self.store.state, key),
            }
        }
        batch.insert(
            &self.store.meta,
            keys::meta(self.shard, keys::Meta::Applied),
            mark.encode(),
        );
        if let Some(membership) = &group.membership {
            let bytes = encode(membership)
                .map_err(|error| StoreError::new("write the membership", error))?;
            batch.insert(
                &self.store.meta,
                keys::meta(self.shard, keys::Meta::Membership),
                bytes,
            );
        }
        if group.changes_history {
            self.history
                .whole()
                .write(&self.store, self.shard, &mut batch)?;
        }
        self.store.commit(batch, "write the state").await?;
        self.live.remove(&ended);
        self.store
            .counters
            .commands
            .fetch_add(group.commands, Ordering::Relaxed);
        self.set_applied(mark, group.membership);
        if is_news {
            self.changes.publish(last.index);
        }
        reached!("applied", self.shard, last.index);
        for (reply, written) in group.replies {
            reply.send(written);
        }
        Ok(())
    }

    fn set_applied(&mut self, mark: AppliedMark, membership: Option<Membership>) {
        self.mark = mark;
        if let Some(membership) = membership {
            self.membership = membership;
        }
        let term = mark.applied.map_or(0, |(term, _)| term);
        self.applied_term
            .send_if_modified(|current| std::mem::replace(current, term) != term);
    }

    fn builder(&self) -> Builder {
        Builder {
            state: self.store.state_snapshot(self.shard),
            membership: self.membership.clone(),
        }
    }

    /// Reports a failure to apply entries. The node must stop, because its state is incomplete.
    fn failed(&self, error: StoreError) -> io::Error {
        self.store
            .failures
            .report(format!("apply the log of shard {}", self.shard), &error);
        error.into()
    }
}

impl RaftStateMachine<Types> for StateStore {
    type SnapshotData = SnapshotData;
    type SnapshotBuilder = Builder;

    async fn applied_state(&mut self) -> Result<(Option<LogId>, Membership), io::Error> {
        Ok((log_id(self.mark), self.membership.clone()))
    }

    async fn apply<Strm>(&mut self, mut entries: Strm) -> Result<(), io::Error>
    where
        Strm: Stream<Item = Result<EntryResponder<Types>, io::Error>> + Unpin + Send,
    {
        let mut group = Group::default();
        while let Some(item) = entries.next().await {
            let (entry, responder) = item?;
            let id = entry.log_id;
            reached!("committed", self.shard, id.index);
            self.check_order(id, &group)
                .map_err(|error| self.failed(error))?;
            group.changes_history |= self.history.add(&entry);
            let is_pin = matches!(&entry.payload, EntryPayload::Normal(it) if it.0.is_empty());
            let outcomes = match entry.payload {
                EntryPayload::Normal(commands) => self
                    .apply_commands(id, commands, &mut group)
                    .map_err(|error| self.failed(error))?,
                EntryPayload::Membership(membership) => {
                    Moment::Members.report();
                    group.membership = Some(Membership::new(Some(id), membership));
                    Vec::new()
                }
                EntryPayload::Blank => Vec::new(),
            };
            let written = Written {
                term: id.leader_id.term,
                index: id.index,
                outcomes,
            };
            group.last = Some(id);
            group
                .replies
                .extend(responder.map(|responder| (responder, written)));
            if is_pin || group.bytes >= GROUP_BYTES {
                let full = std::mem::take(&mut group);
                self.write(full).await.map_err(|error| self.failed(error))?;
            }
            if is_pin && let Ok(state) = self.store.state_snapshot(self.shard) {
                self.pins.add(state);
            }
        }
        self.write(group).await.map_err(|error| self.failed(error))
    }

    async fn get_snapshot_builder(&mut self) -> Builder {
        let built = &self.store.counters.snapshots_built;
        built.fetch_add(1, Ordering::Relaxed);
        self.builder()
    }

    async fn install_snapshot(
        &mut self,
        meta: &SnapshotMeta,
        snapshot: SnapshotData,
    ) -> Result<(), io::Error> {
        let (store, machine) = (Arc::clone(&self.store), Arc::clone(&self.machine));
        let (shard, old, live) = (self.shard, self.mark, self.live());
        let meta = meta.clone();
        let membership = meta.last_membership.clone();
        let bytes = snapshot.len;
        // Written first, so that the sync of the installation covers it.
        self.history
            .adopt(meta.last_log_id.map(|id| (id.leader_id.term, id.index)));
        let mut batch = store.batch();
        self.history.whole().write(&store, shard, &mut batch)?;
        store.commit(batch, "write the history").await?;
        self.changes
            .restart(meta.last_log_id.map_or(0, |last| last.index));
        let mark = blocking("install a snapshot", move || {
            let mark = install(&store, &*machine, (shard, old), &meta, snapshot)?;
            live.load(&store.state_snapshot(shard)?)?;
            Ok(mark)
        })
        .await
        .map_err(|error| self.failed(error))?;
        let installed = &self.store.counters.snapshots_installed;
        installed.fetch_add(1, Ordering::Relaxed);
        tracing::info!(shard = %self.shard, index = ?mark.applied.map(|(_, index)| index), bytes, "installed a snapshot from another node");
        self.set_applied(mark, Some(membership));
        Ok(())
    }

    async fn get_current_snapshot(
        &mut self,
    ) -> Result<Option<SnapshotOf<Types, SnapshotData>>, io::Error> {
        if self.mark.applied.is_none() {
            return Ok(None);
        }
        self.builder().build_snapshot().await.map(Some)
    }
}

pub(super) fn log_id(mark: AppliedMark) -> Option<LogId> {
    mark.applied
        .map(|(term, index)| LogId::new_term_index(term, index))
}

/// Builds a snapshot of the state at the time when the builder was created.
pub(crate) struct Builder {
    state: Result<StateSnapshot, StoreError>,
    membership: Membership,
}

impl RaftSnapshotBuilder<Types> for Builder {
    type SnapshotData = SnapshotData;

    async fn build_snapshot(&mut self) -> Result<SnapshotOf<Types, SnapshotData>, io::Error> {
        let state = self.state.as_ref().map_err(StoreError::clone)?;
        let meta = SnapshotMeta {
            last_log_id: log_id(state.mark),
            last_membership: self.membership.clone(),
        };
        let snapshot = SnapshotData::of(&meta, state)?;
        Ok(SnapshotOf::<Types, SnapshotData> { meta, snapshot })
    }
}
