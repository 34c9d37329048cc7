//! Handles the messages of other replicas, which `client` sends.

use std::sync::Arc;

use bytes::Bytes;
use futures::StreamExt;
use openraft::type_config::async_runtime::watch::WatchReceiver as _;
use openraft::{
    alias::SnapshotOf,
    raft::{AppendEntriesRequest, TransferLeaderRequest, VoteRequest, VoteResponse},
};

use super::{
    Rest, address,
    message::{Answer, Chunk, ChunkAnswer, Request, UNREADABLE, VoteAnswer, append_kind},
    progress::lacks,
};
use crate::{
    blocking::blocking,
    ids::ShardId,
    network::{FrameStream, Urgency},
    raft_types::{
        CodecError, SnapshotMeta, Types, Vote, decode_plain, encode_plain,
        record::{self, Recorded},
    },
    store::{SnapshotData, SnapshotInbox},
    traffic::{MessageKind, Traffic},
};

/// Answers a request from another replica of the shard. If this replica has lost entries that it
/// had acknowledged, calls `lost_data` with the index of the last one.
pub(crate) async fn serve(
    rest: &Rest,
    inbox: &SnapshotInbox,
    body: &[u8],
    traffic: &Traffic,
    lost_data: impl FnOnce(u64),
) -> Bytes {
    let Some(body) = address::strip(body, rest.folder) else {
        return address::refusal();
    };
    let mut kind = MessageKind::Answer;
    let answer = match decode_plain::<Request>(body) {
        Ok(request) => {
            traffic.received(request.kind(), body.len());
            kind = request.answer_kind();
            let is_invitation = matches!(request, Request::Rest(_));
            let answer = answer(rest, inbox, request, lost_data).await;
            if !is_invitation {
                rest.end();
            }
            answer
        }
        Err(error) => encode_plain(&Answer::<()>::Err(format!("{UNREADABLE}: {error}"))),
    };
    match answer {
        Ok(bytes) => {
            traffic.sent(kind, bytes.len());
            Bytes::from(bytes)
        }
        Err(error) => {
            tracing::error!(%error, "cannot encode an answer to another node");
            Bytes::new()
        }
    }
}

/// Handles a stream of appends from the shard's leader, until one side ends it.
pub(crate) async fn serve_stream(
    shard: ShardId,
    rest: &Rest,
    stream: FrameStream,
    traffic: &Arc<Traffic>,
) {
    let Some(FrameStream { mut sink, source }) = address::accept(stream, rest.folder).await else {
        return;
    };
    let counted = Arc::clone(traffic);
    let requests = futures::stream::unfold(
        (source, counted),
        move |(mut source, counted)| async move {
            let frame = source.next().await.ok().flatten()?;
            let request = decode_plain::<record::Append>(&frame).and_then(|request| {
                counted.received(append_kind(&request), frame.len());
                AppendEntriesRequest::<Types>::restore(request).map_err(CodecError::Invalid)
            });
            match request {
                Ok(request) => {
                    if let Some(last) = request.entries.last() {
                        reached!("received", shard, last.log_id.index);
                    }
                    Some((request, (source, counted)))
                }
                Err(error) => {
                    tracing::warn!(%error, "cannot read log entries of the leader; closing the stream");
                    None
                }
            }
        },
    );
    let mut results = Box::pin(rest.raft.stream_append(requests));
    while let Some(result) = results.next().await {
        rest.end();
        let flushed = result
            .as_ref()
            .ok()
            .and_then(|it| it.as_ref().ok()?.as_ref());
        let flushed = flushed.map(|id| id.index);
        let frame = match reply(result) {
            Ok(frame) => frame,
            Err(error) => {
                tracing::error!(%error, "cannot encode an answer to another node");
                return;
            }
        };
        traffic.sent(MessageKind::Answer, frame.len());
        if sink.send(Urgency::Vote, frame.into()).await.is_err() {
            return;
        }
        if let Some(flushed) = flushed {
            reached!("answered", shard, flushed);
        }
    }
    sink.finish();
}

async fn answer(
    rest: &Rest,
    inbox: &SnapshotInbox,
    request: Request,
    lost_data: impl FnOnce(u64),
) -> Result<Vec<u8>, CodecError> {
    let raft = &rest.raft;
    match request {
        Request::Append(rpc) => {
            let rpc = restore(rpc)?;
            let result = raft.append_entries(rpc).await;
            let answer = result.as_ref().map(record::Appended::of);
            encode_plain(&answer.map_err(ToString::to_string))
        }
        Request::Vote(rpc) => {
            let mut rpc: VoteRequest<Types> = restore(rpc)?;
            if rpc.last_log_id < rest.erased {
                return refuse_candidate();
            }
            if let Some(leader) = &mut rpc.leadership_transfer_from {
                *leader = raft.server_metrics().borrow_watched().vote;
            }
            reply_to_candidate(rest, raft.vote(rpc).await)
        }
        Request::PreVote(rpc) => {
            let rpc: VoteRequest<Types> = restore(rpc)?;
            if rpc.last_log_id < rest.erased {
                return refuse_candidate();
            }
            rest.end_for_candidate().await;
            reply_to_candidate(rest, raft.pre_vote(rpc).await)
        }
        Request::TransferLeader(rpc) => {
            let rpc: TransferLeaderRequest<Types> = restore(rpc)?;
            rest.note_transfer(rpc.from_leader().leader_id.term);
            reply(raft.handle_transfer_leader(rpc).await)
        }
        Request::Snapshot(chunk) => encode_plain(&take_chunk(rest, inbox, chunk).await),
        Request::Lost(acknowledged) => {
            let acknowledged = restore(acknowledged)?;
            // A deposed leader may not know that the replica was removed.
            if Some(acknowledged) > rest.erased && lacks(raft, acknowledged) {
                lost_data(acknowledged.index);
            }
            encode_plain(&Answer::Ok(()))
        }
        Request::Rest(invitation) => encode_plain(&rest.accept(invitation)),
        Request::Report => encode_plain(&rest.guard().report()),
        Request::Fork(notice) => {
            rest.guard().take_notice(notice);
            encode_plain(&Answer::Ok(()))
        }
    }
}

fn reply_to_candidate<E: std::fmt::Display>(
    rest: &Rest,
    result: Result<VoteResponse<Types>, E>,
) -> Result<Vec<u8>, CodecError> {
    let answer = result.map_err(|error| error.to_string()).and_then(|it| {
        Ok(VoteAnswer {
            voted: it.record(),
            report: Some(rest.guard().report()?),
        })
    });
    encode_plain(&answer)
}

fn refuse_candidate() -> Result<Vec<u8>, CodecError> {
    let reason = "the log of the candidate is older than the erased one of this node";
    encode_plain(&Answer::<()>::Err(reason.to_owned()))
}

fn restore<T: Recorded>(record: T::Record) -> Result<T, CodecError> {
    T::restore(record).map_err(CodecError::Invalid)
}

fn reply<T: Recorded, E: std::fmt::Display>(result: Result<T, E>) -> Result<Vec<u8>, CodecError> {
    let answer: Answer<T::Record> = result
        .map(|value| value.record())
        .map_err(|error| error.to_string());
    encode_plain(&answer)
}

async fn take_chunk(rest: &Rest, inbox: &SnapshotInbox, chunk: Chunk) -> Answer<ChunkAnswer> {
    let Chunk {
        vote,
        meta,
        offset,
        data,
        last,
        history,
    } = chunk;
    let (vote, meta) = (Vote::restore(vote)?, SnapshotMeta::restore(meta)?);
    let taken = inbox
        .take((vote, meta.last_log_id), offset, data, last)
        .await
        .map_err(|error| error.to_string())?;
    let Some(file) = taken else {
        return Ok(ChunkAnswer::Taken);
    };
    // Checked before the installation, because openraft stops the shard if an installation fails.
    let check = file.clone();
    let checked = blocking(move || check.verify()).await;
    if let Err(error) = checked.map_err(|error| error.to_string())? {
        return Ok(ChunkAnswer::Damaged(error.to_string()));
    }
    let snapshot = SnapshotOf::<Types, SnapshotData> {
        meta,
        snapshot: file.into(),
    };
    rest.guard().history.offer(history);
    rest.raft
        .install_full_snapshot(vote, snapshot)
        .await
        .map(|response| ChunkAnswer::Installed(response.record()))
        .map_err(|error| error.to_string())
}
