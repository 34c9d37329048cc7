//! Passes the requests that a replica receives, and its answers, to the witness.

use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use futures::future::BoxFuture;
use meson_consensus::{
    ConsensusNode, FrameSink, FrameSource, FrameStream, NetworkError, PeerRequest, ShardId, Urgency,
};

use super::{
    Replica, Witness,
    messages::{
        Append, Appended, Candidacy, ChunkAnswer, Request, Vote, Voted, answer, decode,
        without_address,
    },
};

impl Witness {
    /// Notes a request that a node sends. A candidate has voted for itself.
    pub(in crate::sim) fn calls(&self, node: u64, request: &PeerRequest) {
        if let Some(candidacy) = Request::decode(&request.body).vote {
            self.grant((node, request.shard), candidacy, true);
        }
    }

    /// Lets a node answer a request.
    pub(in crate::sim) async fn handle(&self, node: &ConsensusNode, request: PeerRequest) -> Bytes {
        let replica = (node.node_id().get(), request.shard);
        let Request {
            append,
            vote,
            snapshot,
        } = Request::decode(&request.body);
        if let Some(append) = &append {
            self.lock().receive_entries(replica, append);
        }
        if let Some(chunk) = &snapshot {
            self.lock().receive_snapshot(replica, chunk);
        }
        let before = *self.lock().of(replica);
        let reply = Box::pin(node.handle(request)).await;
        if let Some(candidacy) = vote
            && let Some(Voted { granted: true }) = answer(&reply)
        {
            self.grant(replica, candidacy, before.forbid(candidacy));
        }
        if let Some(chunk) = snapshot
            && let Some(ChunkAnswer::Installed(vote)) = answer(&reply)
            && vote == chunk.vote
        {
            self.lock().unsent.push((replica, vote, chunk.meta.last));
        }
        reply
    }

    /// Answers can overtake each other. So a vote is only wrong if it `was_forbidden` when its request arrived, and still is.
    fn grant(&self, replica: Replica, candidacy: Candidacy, was_forbidden: bool) {
        let mut seen = self.lock();
        let promises = *seen.of(replica);
        if was_forbidden && promises.forbid(candidacy) {
            let (vote, last) = (promises.vote, promises.defended.last);
            let text =
                format!("votes for {candidacy:?}, but has acknowledged {vote:?} and {last:?}");
            seen.report(replica, &text);
        }
        seen.unsent.push((replica, candidacy.vote, None));
    }

    /// Returns the same stream of a leader's entries to a node, but reads all of its frames.
    pub(in crate::sim) fn tap(
        &self,
        node: u64,
        shard: ShardId,
        stream: FrameStream,
    ) -> FrameStream {
        let tap = Arc::new(Tap {
            witness: self.clone(),
            replica: (node, shard),
            leader: OnceLock::new(),
        });
        FrameStream {
            sink: Box::new(Sink(stream.sink, Arc::clone(&tap))),
            source: Box::new(Source(stream.source, tap)),
        }
    }
}

struct Tap {
    witness: Witness,
    replica: Replica,
    leader: OnceLock<Vote>,
}

struct Source(Box<dyn FrameSource>, Arc<Tap>);

impl FrameSource for Source {
    fn next(&mut self) -> BoxFuture<'_, Result<Option<Bytes>, NetworkError>> {
        let Self(source, tap) = self;
        Box::pin(async move {
            let frame = source.next().await;
            if let Ok(Some(frame)) = &frame
                && !without_address(frame).is_empty()
            {
                let append: Append = decode(frame);
                tap.leader.get_or_init(|| append.vote);
                tap.witness.lock().receive_entries(tap.replica, &append);
            }
            frame
        })
    }
}

struct Sink(Box<dyn FrameSink>, Arc<Tap>);

impl FrameSink for Sink {
    fn send(&mut self, urgency: Urgency, frame: Bytes) -> BoxFuture<'_, Result<(), NetworkError>> {
        let Self(sink, tap) = self;
        if let Some(Appended {
            last: last @ Some(_),
        }) = answer(&frame)
            && let Some(leader) = tap.leader.get()
        {
            tap.witness.lock().unsent.push((tap.replica, *leader, last));
        }
        sink.send(urgency, frame)
    }

    fn finish(self: Box<Self>) {
        self.0.finish();
    }
}
