//! What a call can do on the leader of its shard.

use meson_consensus::{Shard, Term};
use meson_core::automation::{Input, Reply};
use tokio::sync::oneshot;
use tokio::time::Instant;

use super::inbox::Request;
use super::node::Node;
use super::updates::Subscription;
use crate::foundation::error::{EngineError, Overload};
use crate::machine::{self, Change, Command, Reader, Response};

/// The leader of a shard in one term, while it serves a call.
#[derive(Clone)]
pub(crate) struct Leader {
    pub(crate) node: Node,
    pub(crate) shard: Shard,
    pub(crate) term: Term,
}

impl Leader {
    /// Returns this coordinator as the leader of a shard. `None`: it does not lead the shard.
    pub(crate) fn here(node: &Node, shard: &Shard) -> Option<Self> {
        let now = *shard.leadership().borrow();
        now.local.then(|| Self {
            node: node.clone(),
            shard: shard.clone(),
            term: now.term,
        })
    }

    /// Reads the state with everything that was committed before this call.
    pub(crate) async fn read(&self) -> Result<Reader, EngineError> {
        Reader::latest(&self.shard).await
    }

    /// Fails while the disks of the shard are below their reserve. For writes that no active run needs.
    pub(crate) fn require_space(&self, action: &'static str) -> Result<(), EngineError> {
        match self.node.lacks_space(&self.shard) {
            None => Ok(()),
            Some(reason) => Err(EngineError::Overloaded {
                action,
                cause: Overload::Disk,
                reason,
            }),
        }
    }

    pub(crate) async fn propose(&self, command: &Command) -> Result<Response, EngineError> {
        // Without its version, a new shard would apply commands as release 0.1 does, and mix the data of owners.
        machine::begin(
            &self.shard,
            self.term,
            self.node.options().newest_version,
            false,
        )
        .await?;
        machine::propose(&self.shard, self.term, command).await
    }

    /// Changes entries. Returns false if one of them has another revision: then nothing was changed.
    pub(crate) async fn write(&self, changes: Vec<Change>) -> Result<bool, EngineError> {
        const ACTION: &str = "change stored data";
        let leader = self.clone();
        // A separate task: subscribers must learn of the change even if the caller stops waiting.
        let write = tokio::spawn(async move {
            let keys = changes.iter().map(|change| change.key.clone()).collect();
            match leader.propose(&Command::Write { changes }).await? {
                Response::Done => {
                    // Without subscribers this fails.
                    let _ = leader.node.changes().send((leader.shard.id(), keys));
                    Ok(true)
                }
                Response::Conflict => Ok(false),
                other => Err(other.unexpected(ACTION)),
            }
        });
        write.await.unwrap_or_else(|stopped| {
            Err(EngineError::Internal {
                action: ACTION,
                reason: stopped.to_string(),
            })
        })
    }

    /// Commits a command. Any response except [`Response::Done`] is an error.
    pub(crate) async fn commit(
        &self,
        command: &Command,
        action: &'static str,
    ) -> Result<(), EngineError> {
        match self.propose(command).await? {
            Response::Done => Ok(()),
            other => Err(other.unexpected(action)),
        }
    }

    /// Returns the reply to an input, after the commit of its decision.
    pub(crate) async fn decide(&self, input: Input) -> Result<Reply, EngineError> {
        let (caller, reply) = oneshot::channel();
        let request = Request::Decide(self.term, Box::new(input), caller);
        let inbox = self.node.inboxes().of(self.shard.id()).0;
        let reply = async {
            inbox.send(request).await.ok()?;
            reply.await.ok()
        };
        let mut leadership = self.shard.leadership();
        let reply = tokio::select! {
            biased;
            reply = reply => reply,
            _ = leadership.wait_for(|now| !now.local || now.term != self.term) => None,
            () = self.node.closed() => None,
        };
        reply.unwrap_or_else(|| {
            Err(EngineError::Unavailable {
                action: "change stored data",
                reason: "the leader of the shard was interrupted".to_owned(),
            })
        })
    }

    /// Waits for a change of a run. Returns false if there is none in time.
    pub(crate) async fn next_change(
        &self,
        changes: &mut Subscription,
        until: Instant,
    ) -> Result<bool, EngineError> {
        self.wait_for(changes.changed(), until).await
    }

    /// Waits for a change. Returns false if there is none in time.
    ///
    /// Changes are published on the leader only. So if leadership moves, this fails and the caller
    /// has to ask the new leader.
    pub(crate) async fn wait_for(
        &self,
        change: impl Future<Output = ()>,
        until: Instant,
    ) -> Result<bool, EngineError> {
        let mut leadership = self.shard.leadership();
        tokio::select! {
            change = tokio::time::timeout_at(until, change) => Ok(change.is_ok()),
            _ = leadership.wait_for(|now| !now.local || now.term != self.term) => {
                Err(moved("wait for changes"))
            }
        }
    }
}

pub(crate) fn moved(action: &'static str) -> EngineError {
    EngineError::Unavailable {
        action,
        reason: "another coordinator now leads its shard".to_owned(),
    }
}
