//! Passes requests to the [automation](meson_core::automation) of a shard. Its driver is in a higher layer.

use std::sync::Arc;

use dashmap::DashMap;
use meson_consensus::{ShardId, Term};
use meson_core::automation::{Input, Kind, Reply, Subject};
use meson_core::ids::RunId;
use tokio::sync::mpsc::{self, Receiver, Sender};
use tokio::sync::{Mutex, OwnedMutexGuard, oneshot};

use crate::foundation::error::EngineError;

/// Requests in one inbox. Further senders wait.
const REQUESTS: usize = 1_024;

pub(crate) type Caller = oneshot::Sender<Result<Reply, EngineError>>;

pub(crate) enum Request {
    Wake(Subject),
    /// Counts only in this term.
    Decide(Term, Box<Input>, Caller),
}

type Inbox = (Sender<Request>, Arc<Mutex<Receiver<Request>>>);

/// The inbox of each shard.
#[derive(Default)]
pub(crate) struct Inboxes(DashMap<ShardId, Inbox>);

impl Inboxes {
    pub(super) fn of(&self, shard: ShardId) -> Inbox {
        let new = || {
            let (sender, receiver) = mpsc::channel(REQUESTS);
            (sender, Arc::new(Mutex::new(receiver)))
        };
        self.0.entry(shard).or_insert_with(new).clone()
    }

    pub(crate) async fn receive(&self, shard: ShardId) -> OwnedMutexGuard<Receiver<Request>> {
        self.of(shard).1.lock_owned().await
    }

    /// Reports that a run has ended or is stuck, for its notifications.
    pub(crate) fn run_changed(&self, shard: ShardId, run: &RunId) {
        let (inbox, subject) = (self.of(shard).0, Kind::Watch.named(run.as_str()));
        tokio::spawn(async move { inbox.send(Request::Wake(subject)).await.is_ok() });
    }
}

/// Returns the error for a reply that does not fit its input.
pub(crate) fn unexpected(action: &'static str, reply: Reply) -> EngineError {
    let reason = format!("unexpected reply {reply:?}");
    EngineError::Internal { action, reason }
}
