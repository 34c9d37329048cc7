//! Sends openraft's messages to other replicas through the [`Network`]. On the other node, `server`
//! handles them.

use std::{future::Future, sync::Arc, time::Duration};

use bytes::Bytes;
use futures::{
    Stream, StreamExt,
    future::BoxFuture,
    stream::{BoxStream, FusedStream},
};
use openraft::{
    RaftNetworkFactory, RaftNetworkV2,
    alias::{SnapshotOf, VoteOf},
    errors::{RPCError, ReplicationClosed, StreamingError, Unreachable},
    network::RPCOption,
    raft::{
        AppendEntriesRequest, AppendEntriesResponse, SnapshotResponse, StreamAppendResult,
        TransferLeaderRequest, TransferLeaderResponse, VoteRequest, VoteResponse,
    },
};
use serde::de::DeserializeOwned;
use tokio::{
    task::JoinSet,
    time::{Instant, timeout_at},
};

use super::{
    ReplicaProgress,
    campaign::Ballots,
    message::{Answer, Chunk, ChunkAnswer, Invitation, Request, append_kind},
    progress::proves_loss,
};
use crate::{
    blocking::blocking,
    ids::{NodeId, ShardId},
    members::Member,
    network::{FrameSink, FrameSource, FrameStream, Network, NetworkError, PeerRequest, Urgency},
    raft_types::{
        LogId, Types, decode_plain, encode_plain,
        record::{self, Recorded},
    },
    store::SnapshotFile,
    traffic::{MessageKind, Traffic},
};

/// How long a replica may take to answer [`Request::Lost`].
const LOST_TIMEOUT: Duration = Duration::from_secs(1);

/// How long the notice of a commit waits for the next entries, which then carry it.
const NOTICE_DELAY: Duration = Duration::from_millis(2);

/// The size of a part of a snapshot. Each part waits for the answer to the previous one, so with a
/// round-trip time of 100 ms this allows 40 MB/s. The transport's limit for a frame is 8 MiB.
const CHUNK_BYTES: usize = 4 << 20;

/// Creates clients for the other replicas of a shard.
#[derive(Clone)]
pub(super) struct Peers {
    shard: ShardId,
    network: Arc<dyn Network>,
    traffic: Arc<Traffic>,
    progress: Arc<ReplicaProgress>,
    pub(super) ballots: Arc<Ballots>,
}

impl Peers {
    pub(super) fn new(shard: ShardId, network: Arc<dyn Network>, traffic: Arc<Traffic>) -> Self {
        Self {
            shard,
            network,
            traffic,
            progress: Arc::default(),
            ballots: Arc::default(),
        }
    }

    pub(super) fn progress(&self) -> Arc<ReplicaProgress> {
        Arc::clone(&self.progress)
    }

    /// Asks a replica to rest. Returns whether it does.
    pub(super) async fn invite(
        &self,
        node: NodeId,
        invitation: Invitation,
        within: Duration,
    ) -> bool {
        let (request, option) = (Request::Rest(invitation), RPCOption::new(within));
        let client = self.client(node);
        client.call_plain(&request, &option).await.unwrap_or(false)
    }

    fn client(&self, target: NodeId) -> Peer {
        Peer {
            shard: self.shard,
            target,
            network: Arc::clone(&self.network),
            traffic: Arc::clone(&self.traffic),
            progress: Arc::clone(&self.progress),
            ballots: Arc::clone(&self.ballots),
        }
    }
}

impl RaftNetworkFactory<Types> for Peers {
    type Network = Peer;

    async fn new_client(&mut self, target: u64, _node: &Member) -> Peer {
        self.client(NodeId::new(target))
    }
}

/// A client for the replica of a shard on another node.
#[derive(Clone)]
pub(super) struct Peer {
    shard: ShardId,
    target: NodeId,
    network: Arc<dyn Network>,
    traffic: Arc<Traffic>,
    progress: Arc<ReplicaProgress>,
    ballots: Arc<Ballots>,
}

impl Peer {
    async fn ask_for_vote(
        &self,
        request: &Request,
        option: &RPCOption,
    ) -> Result<VoteResponse<Types>, RPCError<Types>> {
        let call = self.call(request, option);
        self.ballots
            .count(self.target, option.hard_ttl(), call)
            .await
    }

    /// Sends a request, and converts the answer to openraft's type.
    async fn call<T: Recorded>(
        &self,
        request: &Request,
        option: &RPCOption,
    ) -> Result<T, RPCError<Types>> {
        let answer = self.call_plain(request, option).await?;
        T::restore(answer).map_err(|reason| self.unreachable(&std::io::Error::other(reason)))
    }

    async fn call_plain<T: DeserializeOwned>(
        &self,
        request: &Request,
        option: &RPCOption,
    ) -> Result<T, RPCError<Types>> {
        let body = encode_plain(request).map_err(|error| self.unreachable(&error))?;
        self.traffic.sent(request.kind(), body.len());
        let answered = request.answer_kind();
        let request = PeerRequest {
            shard: self.shard,
            urgency: request.urgency(),
            body: Bytes::from(body),
        };
        let call = self.network.call(self.target, request);
        let answer = match tokio::time::timeout(option.hard_ttl(), call).await {
            Ok(answer) => answer.map_err(network_error)?,
            Err(elapsed) => return Err(self.unreachable(&elapsed)),
        };
        self.traffic.received(answered, answer.len());
        decode_plain::<Answer<T>>(&answer)
            .map_err(|error| self.unreachable(&error))?
            .map_err(|reason| self.unreachable(&std::io::Error::other(reason)))
    }

    /// Requests that a replica stops because it has lost acknowledged entries. Returns an error for
    /// openraft, which must not get the replica's answer: Raft has no rule for this case.
    async fn stop_replica(&self, acknowledged: LogId) -> RPCError<Types> {
        let (shard, index) = (self.shard, acknowledged.index);
        tracing::error!(node = %self.target, %shard, index, "the node has lost log entries that it had acknowledged and must stop; remove it, and let a new node join");
        let (request, option) = (
            Request::Lost(acknowledged.record()),
            RPCOption::new(LOST_TIMEOUT),
        );
        if let Err(error) = self.call_plain::<()>(&request, &option).await {
            tracing::debug!(node = %self.target, %shard, %error, "the node did not answer");
        }
        self.unreachable(&std::io::Error::other(
            "it has lost log entries that it had acknowledged",
        ))
    }

    /// Returns an error after which openraft pauses before it retries.
    fn unreachable<E: std::error::Error + 'static>(&self, error: &E) -> RPCError<Types> {
        RPCError::Unreachable(Unreachable::new(error))
    }
}

/// Converts an error for openraft. It pauses before a retry only after `Unreachable`.
fn network_error(error: NetworkError) -> RPCError<Types> {
    match error {
        error @ NetworkError::Unreachable { .. } => RPCError::Unreachable(Unreachable::new(&error)),
        error @ NetworkError::Interrupted { .. } => {
            RPCError::Network(openraft::errors::NetworkError::new(&error))
        }
    }
}

/// Returns the next append to send.
///
/// After each commit, openraft creates an append without entries as a notice. On a busy shard these would be half
/// of all messages, so the following append replaces the notice. A heartbeat ends its stream, and is not delayed.
async fn next_append(
    requests: &mut (impl FusedStream<Item = AppendEntriesRequest<Types>> + Unpin),
) -> Option<AppendEntriesRequest<Types>> {
    let mut request = requests.next().await?;
    let until = Instant::now() + NOTICE_DELAY;
    while request.entries.is_empty()
        && let Ok(Some(next)) = timeout_at(until, requests.next()).await
    {
        request = next;
    }
    Some(request)
}

/// Sends openraft's appends until openraft ends them or the stream breaks. Heartbeats are appends
/// without entries. They get a higher priority, so that they do not wait for large appends.
async fn send_appends(
    shard: ShardId,
    requests: impl Stream<Item = AppendEntriesRequest<Types>> + Unpin,
    mut sink: Box<dyn FrameSink>,
    traffic: Arc<Traffic>,
) {
    let mut requests = requests.fuse();
    while let Some(request) = next_append(&mut requests).await {
        let last = request.entries.last().map(|entry| entry.log_id.index);
        let request = request.record();
        let kind = append_kind(&request);
        let urgency = match kind {
            MessageKind::Heartbeat => Urgency::Vote,
            _ => Urgency::Append,
        };
        let frame = match encode_plain(&request) {
            Ok(frame) => frame,
            Err(error) => {
                tracing::error!(%error, "cannot encode log entries");
                return;
            }
        };
        traffic.sent(kind, frame.len());
        // openraft gets the error from the stream of answers.
        if sink.send(urgency, frame.into()).await.is_err() {
            return;
        }
        if let Some(last) = last {
            reached!("sent", shard, last);
        }
    }
    sink.finish();
}

/// Returns the stream of the replica's answers. It owns the task that sends the appends.
fn answers(
    source: Box<dyn FrameSource>,
    sender: JoinSet<()>,
    peer: Peer,
) -> impl Stream<Item = Result<StreamAppendResult<Types>, RPCError<Types>>> + Send {
    futures::stream::unfold(Some((source, sender, peer)), |open| async move {
        let (mut source, sender, peer) = open?;
        let answer = match source.next().await {
            Ok(Some(frame)) => frame,
            Ok(None) => return None,
            Err(error) => return Some((Err(network_error(error)), None)),
        };
        peer.traffic.received(MessageKind::Answer, answer.len());
        let answer = decode_plain::<Answer<record::Streamed>>(&answer)
            .map(|answer| answer.and_then(StreamAppendResult::<Types>::restore));
        match answer {
            Ok(Ok(Ok(flushed))) => {
                if let Some(flushed) = &flushed {
                    reached!("acknowledged", peer.shard, flushed.index);
                }
                Some((Ok(Ok(flushed)), Some((source, sender, peer))))
            }
            // A refused append ends the stream on both sides.
            Ok(Ok(refused)) => match peer.progress.acknowledged_by(peer.target.get()) {
                Some(acknowledged) if proves_loss(&refused, acknowledged) => {
                    Some((Err(peer.stop_replica(acknowledged).await), None))
                }
                _ => Some((Ok(refused), None)),
            },
            Ok(Err(reason)) => Some((Err(invalid_answer(reason)), None)),
            Err(error) => Some((Err(invalid_answer(error)), None)),
        }
    })
}

fn invalid_answer(reason: impl Into<Box<dyn std::error::Error + Send + Sync>>) -> RPCError<Types> {
    RPCError::Unreachable(Unreachable::new(&std::io::Error::other(reason)))
}

impl RaftNetworkV2<Types> for Peer {
    type SnapshotData = SnapshotFile;

    fn stream_append<'s, S>(
        &'s mut self,
        input: S,
        option: RPCOption,
    ) -> BoxFuture<
        's,
        Result<BoxStream<'s, Result<StreamAppendResult<Types>, RPCError<Types>>>, RPCError<Types>>,
    >
    where
        S: Stream<Item = AppendEntriesRequest<Types>> + Send + Unpin + 'static,
    {
        Box::pin(async move {
            let open = self.network.open(self.target, self.shard);
            let FrameStream { sink, source } =
                match tokio::time::timeout(option.hard_ttl(), open).await {
                    Ok(opened) => opened.map_err(network_error)?,
                    Err(elapsed) => return Err(self.unreachable(&elapsed)),
                };
            let mut sender = JoinSet::new();
            sender.spawn(send_appends(
                self.shard,
                input,
                sink,
                Arc::clone(&self.traffic),
            ));
            Ok(answers(source, sender, self.clone()).boxed())
        })
    }

    async fn append_entries(
        &mut self,
        rpc: AppendEntriesRequest<Types>,
        option: RPCOption,
    ) -> Result<AppendEntriesResponse<Types>, RPCError<Types>> {
        self.call(&Request::Append(rpc.record()), &option).await
    }

    async fn vote(
        &mut self,
        rpc: VoteRequest<Types>,
        option: RPCOption,
    ) -> Result<VoteResponse<Types>, RPCError<Types>> {
        self.ask_for_vote(&Request::Vote(rpc.record()), &option)
            .await
    }

    async fn pre_vote(
        &mut self,
        rpc: VoteRequest<Types>,
        option: RPCOption,
    ) -> Result<VoteResponse<Types>, RPCError<Types>> {
        self.ask_for_vote(&Request::PreVote(rpc.record()), &option)
            .await
    }

    async fn transfer_leader(
        &mut self,
        req: TransferLeaderRequest<Types>,
        option: RPCOption,
    ) -> Result<TransferLeaderResponse<Types>, RPCError<Types>> {
        self.call(&Request::TransferLeader(req.record()), &option)
            .await
    }

    async fn full_snapshot(
        &mut self,
        vote: VoteOf<Types>,
        snapshot: SnapshotOf<Types, SnapshotFile>,
        cancel: impl Future<Output = ReplicationClosed> + Send + 'static,
        option: RPCOption,
    ) -> Result<SnapshotResponse<Types>, StreamingError<Types>> {
        let unreachable =
            |error: &std::io::Error| StreamingError::Unreachable(Unreachable::new(error));
        tracing::debug!(shard = %self.shard, to = %self.target, index = ?snapshot.meta.last_log_id.map(|id| id.index), bytes = snapshot.snapshot.len(), "sending a snapshot, because the log no longer contains the entries that the node lacks");
        let send = async {
            let mut offset = 0;
            loop {
                let file = snapshot.snapshot.clone();
                let data = blocking(move || file.read_chunk(offset, CHUNK_BYTES))
                    .await
                    .map_err(|error| unreachable(&std::io::Error::other(error)))?
                    .map_err(|error| unreachable(&error))?;
                let next = offset + data.len() as u64;
                let last = next >= snapshot.snapshot.len();
                let chunk = Chunk {
                    vote: vote.record(),
                    meta: snapshot.meta.record(),
                    offset,
                    data: data.into(),
                    last,
                };
                let answer = self.call_plain(&Request::Snapshot(chunk), &option).await;
                match answer
                    .map_err(|error| unreachable(&std::io::Error::other(error.to_string())))?
                {
                    ChunkAnswer::Installed(vote) => {
                        return SnapshotResponse::restore(vote)
                            .map_err(|reason| unreachable(&std::io::Error::other(reason)));
                    }
                    ChunkAnswer::Damaged(reason) => {
                        tracing::warn!(shard = %self.shard, to = %self.target, reason, "a snapshot arrived damaged: checking the file that was sent");
                        let file = snapshot.snapshot.clone();
                        // openraft then requests the current snapshot again, and gets a new one.
                        let checked = blocking(move || file.remove_if_damaged());
                        if let Ok(Err(error)) = checked.await {
                            tracing::error!(shard = %self.shard, %error, "cannot remove a damaged snapshot");
                        }
                        return Err(unreachable(&std::io::Error::other(reason)));
                    }
                    ChunkAnswer::Taken if last => {
                        return Err(unreachable(&std::io::Error::other(
                            "the answer to the last chunk is not final",
                        )));
                    }
                    ChunkAnswer::Taken => {
                        self.progress.count_snapshot_part();
                        offset = next;
                    }
                }
            }
        };
        let node = self.target.get();
        self.progress.set_snapshot(node, snapshot.meta.last_log_id);
        let sent = tokio::select! {
            closed = cancel => Err(StreamingError::Closed(closed)),
            sent = send => sent,
        };
        sent.inspect_err(|_| self.progress.set_snapshot(node, None))
    }
}

#[cfg(test)]
mod tests {
    use futures::stream::{iter, pending};

    use super::*;
    use crate::raft_types::Vote;

    /// Returns an append without entries. The term identifies it.
    fn notice(term: u64) -> AppendEntriesRequest<Types> {
        AppendEntriesRequest {
            vote: Vote::new_committed(term, 1),
            prev_log_id: None,
            entries: Vec::new(),
            leader_commit: None,
        }
    }

    #[tokio::test(start_paused = true)]
    async fn only_the_last_notice_is_sent_after_the_delay() {
        let start = Instant::now();
        let mut requests = iter([notice(1), notice(2)]).chain(pending()).fuse();
        let sent = next_append(&mut requests).await.unwrap();
        assert_eq!((sent.vote, start.elapsed()), (notice(2).vote, NOTICE_DELAY));
    }

    #[tokio::test(start_paused = true)]
    async fn heartbeat_is_sent_at_once() {
        let start = Instant::now();
        let mut requests = iter([notice(1)]).fuse();
        assert!(next_append(&mut requests).await.is_some());
        assert!(next_append(&mut requests).await.is_none());
        assert_eq!(start.elapsed(), Duration::ZERO);
    }
}
