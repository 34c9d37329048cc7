//! The log writer: one task per node that writes the log entries and votes of all shards, with one
//! batch and one fsync.
//!
//! While one batch is synced, the next one is collected. So on a busy node, each fsync covers more
//! entries. The thread that syncs a batch also calls the callbacks, which saves a task switch.

use std::{
    collections::BTreeMap,
    sync::{Arc, atomic::Ordering},
};

use tokio::{sync::mpsc, task::JoinHandle};

use super::{Store, StoreError, blocking, journal::SYNC_MARK_KEY};

/// Limits of one batch.
const BATCH_BYTES: usize = 8 << 20;
const BATCH_OPERATIONS: usize = 4_096;

/// The number of operations that may wait.
const QUEUE: usize = 1_024;

/// A keyspace that the log writer writes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Column {
    Log,
    Meta,
}

/// Is called when an operation was written (and synced, if requested), or has failed.
type Done = Box<dyn FnOnce(Result<(), StoreError>) + Send>;

/// Writes that belong together. After a crash, either all of them exist or none.
pub(super) struct Operation {
    pub(super) writes: Vec<(Column, Vec<u8>, Option<Vec<u8>>)>,
    /// Whether `done` must wait for an fsync.
    pub(super) sync: bool,
    pub(super) done: Done,
}

impl Operation {
    fn bytes(&self) -> usize {
        self.writes
            .iter()
            .map(|(_, key, value)| key.len() + value.as_ref().map_or(0, Vec::len))
            .sum()
    }
}

enum Message {
    Write(Operation),
    Close,
}

/// Sends operations to the log writer, which keeps their order.
#[derive(Clone)]
pub(crate) struct WriterHandle(mpsc::Sender<Message>);

impl WriterHandle {
    /// Queues an operation. Waits while the queue is full. If the writer has ended, the operation
    /// fails at once.
    pub(super) async fn write(&self, operation: Operation) {
        if let Err(mpsc::error::SendError(Message::Write(operation))) =
            self.0.send(Message::Write(operation)).await
        {
            (operation.done)(Err(StoreError::new(
                "write the log",
                "the node is shut down",
            )));
        }
    }
}

pub(crate) struct LogWriter {
    sender: mpsc::Sender<Message>,
    task: JoinHandle<()>,
}

impl LogWriter {
    pub(crate) fn start(store: Arc<Store>) -> Self {
        let (sender, receiver) = mpsc::channel(QUEUE);
        let failures = store.failures.clone();
        Self {
            sender,
            task: tokio::spawn(failures.guard("write the log", run(store, receiver))),
        }
    }

    pub(crate) fn handle(&self) -> WriterHandle {
        WriterHandle(self.sender.clone())
    }

    /// Queues a sync. Does nothing if the queue is full.
    pub(crate) fn probe(&self) {
        let probe = Operation {
            writes: Vec::new(),
            sync: true,
            done: Box::new(drop),
        };
        let _ = self.sender.try_send(Message::Write(probe));
    }

    /// Completes all queued operations, then ends the task.
    pub(crate) async fn close(self) {
        let _ = self.sender.send(Message::Close).await;
        let _ = self.task.await;
    }
}

async fn run(store: Arc<Store>, mut queue: mpsc::Receiver<Message>) {
    let mut open = true;
    let (pending, mut number) = (&store.counters.pending_write, 0);
    while open {
        let mut operations = Vec::new();
        let mut bytes = 0;
        let mut next = queue.recv().await;
        loop {
            match next {
                Some(Message::Write(operation)) => {
                    bytes += operation.bytes();
                    operations.push(operation);
                }
                Some(Message::Close) | None => {
                    open = false;
                    break;
                }
            }
            if bytes >= BATCH_BYTES || operations.len() >= BATCH_OPERATIONS {
                break;
            }
            match queue.try_recv() {
                Ok(message) => next = Some(message),
                Err(_) => break,
            }
        }
        if !operations.is_empty() {
            number += 1;
            pending.store(number, Ordering::Relaxed);
            if let Some(mut delays) = store.write_delay.clone() {
                let delay = *delays.borrow_and_update();
                if !delay.is_zero() {
                    let _ = tokio::time::timeout(delay, delays.changed()).await;
                }
            }

            let store = Arc::clone(&store);
            let written = blocking("write the log", move || {
                write(&store, operations);
                Ok(())
            })
            .await;
            pending.store(0, Ordering::Relaxed);
            if written.is_err() {
                // The runtime shuts down, or the thread has panicked. The callbacks were dropped,
                // so nothing was reported as durable.
                open = false;
            }
        }
    }
}

fn write(store: &Store, operations: Vec<Operation>) {
    let result = write_batch(store, &operations);
    for operation in operations {
        (operation.done)(result.clone());
    }
}

fn write_batch(store: &Store, operations: &[Operation]) -> Result<(), StoreError> {
    if let Some(failure) = store.failures.current() {
        return Err(StoreError::new("write the log", failure));
    }
    // The last write of a key wins, for example if an entry was truncated and written again. fjall
    // gives all writes of a batch the same sequence number, so a key may occur only once.
    let mut writes = BTreeMap::new();
    for operation in operations {
        for (column, key, value) in &operation.writes {
            writes.insert((*column, key), value);
        }
    }
    let mut batch = store.batch();
    for ((column, key), value) in writes {
        let keyspace = match column {
            Column::Log => &store.log,
            Column::Meta => &store.meta,
        };
        match value {
            Some(value) => batch.insert(keyspace, key.as_slice(), value.as_slice()),
            None => batch.remove(keyspace, key.as_slice()),
        }
    }
    let mut mark = super::lock(&store.mark);
    mark.batch += 1;
    batch.insert(&store.meta, SYNC_MARK_KEY, mark.encode());
    store.commit_now(batch, "write the log")?;
    store.counters.log_batches.fetch_add(1, Ordering::Relaxed);
    if operations.iter().any(|operation| operation.sync) {
        store.sync()?;
        mark.synced = mark.batch;
    }
    super::lock(&store.sealer).note(mark.synced);
    Ok(())
}
