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
        AppendEntriesRequest, AppendResult, SnapshotResponse, TransferLeaderRequest,
        TransferLeaderResponse, VoteRequest, VoteResponse,
    },
};
use serde::de::DeserializeOwned;
use tokio::{
    task::JoinSet,
    time::{Instant, sleep_until, timeout_at},
};

use super::{
    ReplicaProgress, address,
    campaign::Ballots,
    forks::{ForkGuard, Verdict},
    message::{
        Answer, Chunk, ChunkAnswer, ForkNotice, Invitation, Report, Request, UNREADABLE,
        VoteAnswer, append_kind,
    },
    progress::proves_loss,
    transfer::Transfer,
};
use crate::{
    ids::{FolderId, NodeId, ShardId},
    members::Member,
    network::{FrameSink, FrameSource, FrameStream, Network, NetworkError, PeerRequest, Urgency},
    raft_types::{
        LogId, Types, decode_plain, encode_plain,
        record::{self, Recorded},
    },
    store::{SnapshotData, Turns},
    traffic::{MessageKind, Traffic},
};

/// How long a replica may take to answer [`Request::Lost`].
const LOST_TIMEOUT: Duration = Duration::from_secs(1);

/// How long a replica may take to answer [`Request::Report`] or [`Request::Fork`].
const REPORT_TIMEOUT: Duration = Duration::from_secs(1);

/// The pause after a failed check of a replica's history. openraft pauses only while its appends are read.
const CHECK_PAUSE: Duration = Duration::from_millis(100);

/// How long the notice of a commit waits for the next entries, which then carry it.
const NOTICE_DELAY: Duration = Duration::from_millis(2);

/// Creates clients for the other replicas of a shard.
#[derive(Clone)]
pub(super) struct Peers {
    pub(super) shard: ShardId,
    pub(super) network: Arc<dyn Network>,
    pub(super) traffic: Arc<Traffic>,
    pub(super) turns: Arc<Turns>,
    pub(super) progress: Arc<ReplicaProgress>,
    pub(super) ballots: Arc<Ballots>,
    pub(super) guard: Arc<ForkGuard>,
}

impl Peers {
    /// Asks a replica to rest. Returns whether it does.
    pub(super) async fn invite(
        &self,
        node: NodeId,
        member: &Member,
        invitation: Invitation,
        within: Duration,
    ) -> bool {
        let (request, option) = (Request::Rest(invitation), RPCOption::new(within));
        let client = self.client(node, member);
        client.call_plain(&request, &option).await.unwrap_or(false)
    }

    fn client(&self, target: NodeId, member: &Member) -> Peer {
        Peer {
            peers: self.clone(),
            target,
            folder: member.folder,
        }
    }
}

impl RaftNetworkFactory<Types> for Peers {
    type Network = Peer;

    async fn new_client(&mut self, target: u64, member: &Member) -> Peer {
        self.client(NodeId::new(target), member)
    }
}

/// A client for the replica of a shard on another node.
#[derive(Clone)]
pub(super) struct Peer {
    peers: Peers,
    target: NodeId,
    folder: FolderId,
}

impl Peer {
    async fn ask_for_vote(
        &self,
        request: &Request,
        option: &RPCOption,
    ) -> Result<VoteResponse<Types>, RPCError<Types>> {
        let Peers { guard, ballots, .. } = &self.peers;
        let inquiry = guard.inquire(self.target).map_err(invalid_answer)?;
        let call = self.call_plain::<VoteAnswer>(request, option);
        let answer = ballots.count(self.target, option.hard_ttl(), call).await?;
        let verdict = guard
            .judge_voter(inquiry, answer.report)
            .map_err(invalid_answer)?;
        if let Verdict::Forked(notice) = verdict {
            return Err(self.announce_fork(notice).await);
        }
        VoteResponse::<Types>::restore(answer.voted).map_err(invalid_answer)
    }

    /// Fails unless this leader has all commits of the replica.
    async fn check_history(&self) -> Result<(), RPCError<Types>> {
        let guard = &self.peers.guard;
        let inquiry = guard.inquire(self.target).map_err(invalid_answer)?;
        if guard.is_settled(inquiry) {
            return Ok(());
        }
        let option = RPCOption::new(REPORT_TIMEOUT);
        let answer = self.exchange::<Report>(&Request::Report, &option).await?;
        let report = match answer {
            Err(reason) if reason.starts_with(UNREADABLE) => None,
            answer => Some(answer.map_err(invalid_answer)?),
        };
        let verdict = guard
            .judge_follower(inquiry, report, self.peers.progress.followed())
            .map_err(invalid_answer)?;
        match verdict {
            Verdict::Proceed => Ok(()),
            Verdict::Behind => Err(invalid_answer("it has commits that this node lacks")),
            Verdict::Forked(notice) => Err(self.announce_fork(notice).await),
        }
    }

    /// Returns an error for openraft, whose next try repeats a lost notice.
    async fn announce_fork(&self, notice: ForkNotice) -> RPCError<Types> {
        let option = RPCOption::new(REPORT_TIMEOUT);
        let _ = self.call_plain::<()>(&Request::Fork(notice), &option).await;
        invalid_answer("it has another history")
    }

    async fn send_chunk(
        &self,
        mut chunk: Chunk,
        option: &RPCOption,
    ) -> std::io::Result<ChunkAnswer> {
        let failed = |error: RPCError<Types>| std::io::Error::other(error.to_string());
        self.check_history().await.map_err(failed)?;
        chunk.history = chunk.last.then(|| self.peers.guard.history.whole());
        let request = Request::Snapshot(chunk);
        self.call_plain(&request, option).await.map_err(failed)
    }

    async fn call_plain<T: DeserializeOwned>(
        &self,
        request: &Request,
        option: &RPCOption,
    ) -> Result<T, RPCError<Types>> {
        self.exchange::<T>(request, option)
            .await?
            .map_err(invalid_answer)
    }

    async fn exchange<T: DeserializeOwned>(
        &self,
        request: &Request,
        option: &RPCOption,
    ) -> Result<Answer<T>, RPCError<Types>> {
        let mut body = encode_plain(request).map_err(|error| unreachable(&error))?;
        if let Some(address) = address::of(self.folder) {
            body = [address, body].concat();
        }
        self.peers.traffic.sent(request.kind(), body.len());
        let answered = request.answer_kind();
        let request = PeerRequest {
            shard: self.peers.shard,
            urgency: request.urgency(),
            body: Bytes::from(body),
        };
        let call = self.peers.network.call(self.target, request);
        let answer = match tokio::time::timeout(option.hard_ttl(), call).await {
            Ok(answer) => answer.map_err(network_error)?,
            Err(elapsed) => return Err(unreachable(&elapsed)),
        };
        self.peers.traffic.received(answered, answer.len());
        decode_plain::<Answer<T>>(&answer).map_err(|error| unreachable(&error))
    }

    /// Requests that a replica stops because it has lost acknowledged entries. Returns an error for
    /// openraft, which must not get the replica's answer: Raft has no rule for this case.
    async fn stop_replica(&self, acknowledged: LogId) -> RPCError<Types> {
        let (shard, index) = (self.peers.shard, acknowledged.index);
        tracing::error!(node = %self.target, %shard, index, "the node has lost log entries that it had acknowledged, and must leave service");
        let (request, option) = (
            Request::Lost(acknowledged.record()),
            RPCOption::new(LOST_TIMEOUT),
        );
        if let Err(error) = self.call_plain::<()>(&request, &option).await {
            tracing::debug!(node = %self.target, %shard, %error, "the node did not answer");
        }
        invalid_answer("it has lost log entries that it had acknowledged")
    }
}

/// Returns an error after which openraft pauses before it retries.
fn unreachable<E: std::error::Error + 'static>(error: &E) -> RPCError<Types> {
    RPCError::Unreachable(Unreachable::new(error))
}

/// Converts an error for openraft. It pauses before a retry only after `Unreachable`.
fn network_error(error: NetworkError) -> RPCError<Types> {
    match error {
        error @ NetworkError::Unreachable { .. } => unreachable(&error),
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
) -> impl Stream<Item = Result<AppendResult<Types>, RPCError<Types>>> + Send {
    futures::stream::unfold(Some((source, sender, peer)), |open| async move {
        let (mut source, sender, peer) = open?;
        let answer = match source.next().await {
            Ok(Some(frame)) => frame,
            Ok(None) => return None,
            Err(error) => return Some((Err(network_error(error)), None)),
        };
        peer.peers
            .traffic
            .received(MessageKind::Answer, answer.len());
        let answer = decode_plain::<Answer<record::Streamed>>(&answer)
            .map(|answer| answer.and_then(AppendResult::<Types>::restore));
        match answer {
            Ok(Ok(Ok(flushed))) => {
                if let Some(flushed) = &flushed {
                    reached!("acknowledged", peer.peers.shard, flushed.index);
                }
                Some((Ok(Ok(flushed)), Some((source, sender, peer))))
            }
            // A refused append ends the stream on both sides.
            Ok(Ok(refused)) => match peer.peers.progress.acknowledged_by(peer.target.get()) {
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
    unreachable(&std::io::Error::other(reason))
}

impl RaftNetworkV2<Types> for Peer {
    type SnapshotData = SnapshotData;

    fn stream_append<'s, S>(
        &'s mut self,
        input: S,
        option: RPCOption,
    ) -> BoxFuture<
        's,
        Result<BoxStream<'s, Result<AppendResult<Types>, RPCError<Types>>>, RPCError<Types>>,
    >
    where
        S: Stream<Item = AppendEntriesRequest<Types>> + Send + Unpin + 'static,
    {
        Box::pin(async move {
            // Only the stream of a heartbeat has a known length.
            let is_heartbeat = input.size_hint() == (1, Some(1));
            let open = self.peers.network.open(self.target, self.peers.shard);
            let deadline = Instant::now() + option.hard_ttl();
            let FrameStream { mut sink, source } = match timeout_at(deadline, open).await {
                Ok(Ok(opened)) => opened,
                Ok(Err(error)) => {
                    // openraft pauses only while `input` is read, so it would try again at once.
                    sleep_until(deadline).await;
                    return Err(network_error(error));
                }
                Err(elapsed) => return Err(unreachable(&elapsed)),
            };
            if let Some(address) = address::of(self.folder) {
                let sent = sink.send(Urgency::Vote, address.into()).await;
                sent.map_err(network_error)?;
            }
            // The check follows the opening, so that the stream cannot lead to a later process than the checked one.
            let peer = self.clone();
            let checked = async move {
                if let Err(error) = peer.check_history().await {
                    tokio::time::sleep(CHECK_PAUSE).await;
                    return futures::stream::iter([Err(error)]).boxed();
                }
                let mut sender = JoinSet::new();
                sender.spawn(send_appends(
                    peer.peers.shard,
                    input,
                    sink,
                    Arc::clone(&peer.peers.traffic),
                ));
                answers(source, sender, peer).boxed()
            };
            let answers = futures::stream::once(checked).flatten();
            Ok(if is_heartbeat {
                // openraft sends no further heartbeat to this replica until the stream ends.
                answers.take_until(sleep_until(deadline)).boxed()
            } else {
                answers.boxed()
            })
        })
    }

    async fn append_entries(
        &mut self,
        rpc: AppendEntriesRequest<Types>,
        option: RPCOption,
    ) -> Result<AppendResult<Types>, RPCError<Types>> {
        self.check_history().await?;
        let request = Request::Append(rpc.record());
        let answer: record::Appended = self.call_plain(&request, &option).await?;
        answer.result_of(&rpc).map_err(invalid_answer)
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
        let request = Request::TransferLeader(req.record());
        let answer: record::Transferred = self.call_plain(&request, &option).await?;
        TransferLeaderResponse::<Types>::restore(answer).map_err(invalid_answer)
    }

    async fn full_snapshot(
        &mut self,
        vote: VoteOf<Types>,
        snapshot: SnapshotOf<Types, SnapshotData>,
        cancel: impl Future<Output = ReplicationClosed> + Send + 'static,
        option: RPCOption,
    ) -> Result<SnapshotResponse<Types>, StreamingError<Types>> {
        let (peer, node) = (&*self, self.target.get());
        let progress = &peer.peers.progress;
        progress.set_snapshot(node, snapshot.meta.last_log_id);
        let transfer = Transfer {
            shard: self.peers.shard,
            to: self.target,
            vote,
            meta: snapshot.meta,
            turns: &self.peers.turns,
        };
        let option = &option;
        let send = transfer.run(snapshot.snapshot, |chunk| async move {
            let answer = peer.send_chunk(chunk, option).await;
            answer.inspect(|_| progress.note_answered_chunk(node))
        });
        let sent = tokio::select! {
            closed = cancel => Err(StreamingError::Closed(closed)),
            sent = send => sent.map_err(|error| StreamingError::Unreachable(Unreachable::new(&error))),
        };
        sent.inspect_err(|_| progress.set_snapshot(node, None))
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
