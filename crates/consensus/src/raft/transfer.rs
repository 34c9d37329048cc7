//! Sends a snapshot to another replica, in parts.

use std::{future::Future, io, time::Duration};

use futures::future::{OptionFuture, join};
use openraft::raft::SnapshotResponse;
use tokio::time::Instant;

use super::message::{Chunk, ChunkAnswer};
use crate::{
    blocking::{blocking, pause_after},
    ids::{NodeId, ShardId},
    raft_types::{SnapshotMeta, Types, Vote, record::Recorded},
    store::{SnapshotData, Turns},
};

/// The size of a part of a snapshot. Each part waits for the answer to the previous one, so with a
/// round-trip time of 100 ms this allows 40 MB/s. The transport's limit for a frame is 8 MiB.
const CHUNK_BYTES: usize = 4 << 20;
/// The first part is small, because it is read again and again for a node that is down.
const FIRST_CHUNK_BYTES: usize = 64 << 10;
/// Large snapshots that go to the voters on one node at a time. A learner waits until no other one is on its way.
const FOR_VOTERS: usize = 4;
/// A longer read was stalled, and earns no longer pause.
const LONGEST_READ: Duration = Duration::from_secs(1);

/// One snapshot on its way to one node.
pub(super) struct Transfer<'a> {
    pub(super) shard: ShardId,
    pub(super) to: NodeId,
    pub(super) vote: Vote,
    pub(super) meta: SnapshotMeta,
    pub(super) turns: &'a Turns,
}

impl Transfer<'_> {
    /// Passes each part to `send`, until the node has installed the snapshot.
    pub(super) async fn run<F: Future<Output = io::Result<ChunkAnswer>>>(
        self,
        snapshot: SnapshotData,
        send: impl Fn(Chunk) -> F,
    ) -> io::Result<SnapshotResponse<Types>> {
        let Self {
            shard,
            to,
            vote,
            meta,
            turns,
        } = self;
        // The snapshot has the present state, and openraft panics if it receives an entry of a later term than the vote.
        if meta
            .last_log_id
            .is_some_and(|id| id.leader_id.term > vote.leader_id().term)
        {
            return Err(io::Error::other("this leader was deposed"));
        }
        tracing::debug!(%shard, %to, index = ?meta.last_log_id.map(|id| id.index), "sending a snapshot, because the log no longer contains the entries that the node lacks");
        // Commits may be waiting for a voter, so only a new replica is filled in the background.
        let votes = meta.last_membership.voter_ids().any(|it| it == to.get());
        let limit = if votes { FOR_VOTERS } else { 1 };
        let mut part = Part::read(snapshot, FIRST_CHUNK_BYTES).await?;
        // openraft tries again with a newer snapshot. So the log need not be kept during the wait.
        let busy = || io::Error::other("it receives the snapshots of other shards");
        let turn = part
            .rest
            .is_some()
            .then(|| turns.take(to, limit).ok_or_else(busy));
        let (_turn, mut offset) = (turn.transpose()?, 0);
        loop {
            let Part { data, rest, took } = part;
            let (end, last) = (offset + data.len() as u64, rest.is_none());
            let chunk = Chunk {
                vote: vote.record(),
                meta: meta.record(),
                offset,
                data: data.into(),
                last,
                history: None,
            };
            let next = OptionFuture::from(rest.map(|it| Part::read(it, CHUNK_BYTES)));
            // Once the node has answered, the next part is read while this one is on its way.
            let (answer, next) = match offset {
                0 => (Ok(send(chunk).await?), next.await),
                _ => join(send(chunk), next).await,
            };
            match answer? {
                ChunkAnswer::Installed(vote) => {
                    return SnapshotResponse::restore(vote).map_err(io::Error::other);
                }
                ChunkAnswer::Damaged(reason) => {
                    tracing::warn!(%shard, %to, reason, "a snapshot arrived damaged, and is sent again");
                    return Err(io::Error::other(reason));
                }
                ChunkAnswer::Taken if votes => {}
                ChunkAnswer::Taken => pause_after(took.min(LONGEST_READ)).await,
            }
            let unexpected = || io::Error::other("the answer to the last chunk is not final");
            (part, offset) = (next.ok_or_else(unexpected)??, end);
        }
    }
}

/// The next bytes of a snapshot.
struct Part {
    data: Vec<u8>,
    /// `None`: this part is the last one.
    rest: Option<SnapshotData>,
    took: Duration,
}

impl Part {
    async fn read(mut snapshot: SnapshotData, bytes: usize) -> io::Result<Self> {
        let started = Instant::now();
        let read = blocking(move || {
            let data = snapshot.read_chunk(bytes)?;
            let rest = (data.len() == bytes).then_some(snapshot);
            io::Result::Ok((data, rest))
        });
        let (data, rest) = read.await.map_err(io::Error::other)??;
        let took = started.elapsed();
        Ok(Self { data, rest, took })
    }
}
