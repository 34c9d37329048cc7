//! Group commit: all commands that arrive while an entry is being committed go into the next entry.
//!
//! If the other voters are far away, a command would wait for two round trips. So there, entries overlap.

use std::{pin::pin, sync::Arc, time::Duration};

use bytes::Bytes;
use futures::{StreamExt, future::OptionFuture, stream::FuturesUnordered};
use tokio::{
    sync::{mpsc, oneshot, watch},
    time::{Instant, sleep},
};

use crate::{
    errors::ProposeError,
    ids::{LogIndex, ShardId, Term},
    options::Limits,
    raft::{self, Rest, ShardRaft},
    raft_types::{Command, Commands, Outcome, Written},
};

/// The pause before a leader without a majority tries again.
const RETRY_PAUSE: Duration = Duration::from_millis(10);

/// Entries overlap if a packet to the other voters and back takes this time. Then distance is the reason for the wait,
/// not load.
const FAR: Duration = Duration::from_millis(10);

/// How many entries are on their way at most, if they overlap.
const ENTRIES: usize = 32;

/// A command that is committed and applied.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Committed {
    /// The log entry with the command. It may contain other commands too.
    pub log_index: LogIndex,
    /// The response of the state machine.
    pub response: Bytes,
}

/// A command that waits to be written to the log.
pub(crate) struct Proposal {
    pub(crate) fence: Term,
    pub(crate) command: Bytes,
    pub(crate) reply: oneshot::Sender<Result<Committed, ProposeError>>,
}

/// The task that writes a shard's entries. There is one per shard.
pub(crate) struct Proposer {
    pub(crate) writer: EntryWriter,
    pub(crate) limits: Limits,
    pub(crate) queue: mpsc::Receiver<Proposal>,
    pub(crate) closing: watch::Receiver<bool>,
}

/// Writes entries, and answers their proposers.
#[derive(Clone)]
pub(crate) struct EntryWriter {
    pub(crate) shard: ShardId,
    pub(crate) raft: ShardRaft,
    pub(crate) rest: Arc<Rest>,
    /// How long a leader without a majority waits for it to return.
    pub(crate) quorum_timeout: Duration,
    pub(crate) closing: watch::Receiver<bool>,
}

impl Proposer {
    /// Runs until the node closes, or until all handles to the shard are dropped.
    ///
    /// An entry that no majority receives is never answered. So a node that closes waits for its
    /// entries only as long as for a majority. Then their proposers get [`ProposeError::Closed`].
    pub(crate) async fn run(self) {
        let (mut closing, patience) = (self.closing.clone(), self.writer.quorum_timeout);
        let give_up = async {
            // After an error, the node is gone.
            let _ = closing.wait_for(|closing| *closing).await;
            sleep(patience).await;
        };
        tokio::select! {
            biased;
            () = self.write_entries() => {}
            () = give_up => {}
        }
    }

    async fn write_entries(mut self) {
        let mut held_over = None;
        let writer = self.writer.clone();
        let mut writes = FuturesUnordered::new();
        loop {
            let first = match held_over.take() {
                Some(proposal) => proposal,
                None => tokio::select! {
                    biased;
                    _ = self.closing.wait_for(|closing| *closing) => break,
                    Some(()) = writes.next() => continue,
                    next = self.queue.recv() => match next {
                        Some(proposal) => proposal,
                        None => break,
                    },
                },
            };
            let group = self.gather(first, &mut held_over);
            writes.push(writer.commit(group));
            let distance = writer.rest.distance();
            let next = (distance >= FAR).then(|| sleep(distance / ENTRIES as u32));
            let mut next = pin!(OptionFuture::from(next));
            while !writes.is_empty() {
                tokio::select! {
                    biased;
                    _ = writes.next() => {}
                    Some(()) = &mut next, if writes.len() < ENTRIES => break,
                }
            }
        }
        self.queue.close();
        if let Some(proposal) = held_over {
            let _ = proposal.reply.send(Err(ProposeError::Closed));
        }
        while let Some(proposal) = self.queue.recv().await {
            let _ = proposal.reply.send(Err(ProposeError::Closed));
        }
        while writes.next().await.is_some() {}
    }

    /// Takes all waiting proposals, up to the limits of an entry. The first one that exceeds them
    /// is put into `held_over`.
    fn gather(&mut self, first: Proposal, held_over: &mut Option<Proposal>) -> Vec<Proposal> {
        let mut bytes = first.command.len();
        let mut group = vec![first];
        while group.len() < self.limits.entry_commands {
            let Ok(next) = self.queue.try_recv() else {
                break;
            };
            if bytes + next.command.len() > self.limits.entry_bytes {
                *held_over = Some(next);
                break;
            }
            bytes += next.command.len();
            group.push(next);
        }
        group
    }
}

impl EntryWriter {
    async fn commit(&self, group: Vec<Proposal>) {
        let mut replies = Vec::with_capacity(group.len());
        let mut commands = Vec::with_capacity(group.len());
        for proposal in group {
            // The proposer has dropped its future and does not need the result, so the command is
            // skipped.
            if proposal.reply.is_closed() {
                continue;
            }
            commands.push(Command {
                fence: proposal.fence.get(),
                body: proposal.command,
            });
            replies.push(proposal.reply);
        }
        if commands.is_empty() {
            return;
        }
        reached!("proposed", self.shard, 0);
        match self.write(Commands(commands)).await {
            Ok(written) => {
                reached!("answered to the proposer", self.shard, written.index);
                let log_index = LogIndex::new(written.index);
                let current = Term::new(written.term);
                for (reply, outcome) in replies.into_iter().zip(written.outcomes) {
                    let _ = reply.send(match outcome {
                        Outcome::Applied(response) => Ok(Committed {
                            log_index,
                            response,
                        }),
                        Outcome::Fenced => Err(ProposeError::Fenced { current }),
                        Outcome::Rejected(reason) => Err(ProposeError::Rejected { reason }),
                    });
                }
            }
            Err(error) => {
                for reply in replies {
                    let _ = reply.send(Err(error.clone()));
                }
            }
        }
    }

    /// Appends an entry. Tries again while the leader has lost contact with its majority, which can
    /// happen on a busy machine. The term is still the same, so proposers need not start again.
    async fn write(&self, commands: Commands) -> Result<Written, ProposeError> {
        self.rest.end_for_write().await;
        let until = Instant::now() + self.quorum_timeout;
        loop {
            match raft::write(&self.raft, commands.clone()).await {
                Err(ProposeError::NotLeader { .. })
                    if Instant::now() < until && !*self.closing.borrow() =>
                {
                    sleep(RETRY_PAUSE).await;
                }
                Err(ProposeError::Fatal { .. }) if *self.closing.borrow() => {
                    return Err(ProposeError::Closed);
                }
                written => return written,
            }
        }
    }
}
