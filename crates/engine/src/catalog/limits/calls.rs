//! Calls to the leader of a limit.

use std::time::Duration;

use meson_consensus::ShardId;
use meson_core::automation::limits::{Limit, LimitChange};
use meson_core::automation::{Input, Reply};
use tokio::sync::broadcast::Receiver;
use tokio::sync::broadcast::error::RecvError;
use tokio::time::Instant;

use crate::foundation::error::EngineError;
use crate::machine::{Entry, Reader};
use crate::routing::node::EntryChanges;
use crate::routing::{Leader, ShardCall, shard_call};

shard_call! {
    /// Changes a limit. The reply is whether the request of [`LimitChange::Join`] has its slots now.
    pub(crate) struct ChangeLimit {
        pub(crate) limit: String,
        pub(crate) change: LimitChange,
    } -> bool as LimitChanged;
}

impl ShardCall for ChangeLimit {
    const ACTION: &'static str = "change the limit";

    async fn serve(self, leader: Leader) -> Result<bool, EngineError> {
        let reply = leader.decide(Input::Limit(self.limit, self.change)).await?;
        Ok(reply == Reply::HasSlots(true))
    }
}

shard_call! {
    /// Reads a limit. The reply is empty if the limit does not exist.
    pub(crate) struct ReadLimit as Limit {
        pub(crate) limit: String,
        /// Waits while this holder is in the queue.
        pub(crate) holder: String,
        pub(crate) wait: Duration,
    } -> Limit;
}

impl ReadLimit {
    /// Returns a call that does not wait.
    pub(crate) fn now(limit: &str) -> Self {
        Self {
            limit: limit.to_owned(),
            holder: String::new(),
            wait: Duration::ZERO,
        }
    }
}

impl ShardCall for ReadLimit {
    const ACTION: &'static str = "read the limit";

    fn wait(&self) -> Duration {
        self.wait
    }

    async fn serve(self, leader: Leader) -> Result<Limit, EngineError> {
        // Subscribes before the first read, so that no change is missed.
        let mut changes = leader.node.changes().subscribe();
        let until = Instant::now() + self.wait.min(leader.node.timing().long_poll);
        let key = format!("{}{}", Limit::TABLE, self.limit);
        loop {
            // The leader has applied the change that it was woken for.
            let reader = Reader::local(&leader.shard).await?;
            let stored = reader.entry::<Limit>(&self.limit)?;
            let limit = stored.unwrap_or_default().value;
            drop(reader);
            if limit.position(&self.holder).is_none()
                || !leader
                    .wait_for(changed(leader.shard.id(), &mut changes, &key), until)
                    .await?
            {
                return Ok(limit);
            }
        }
    }
}

/// Waits for a change of an entry.
async fn changed(shard: ShardId, changes: &mut Receiver<EntryChanges>, key: &str) {
    loop {
        match changes.recv().await {
            Ok((changed, keys)) if changed != shard || !keys.iter().any(|it| it == key) => {}
            Ok(_) | Err(RecvError::Lagged(_)) => return,
            // The node owns the sender.
            Err(RecvError::Closed) => std::future::pending().await,
        }
    }
}
