//! Copies the state of a shard while the cluster is running. [`Part::of_format`] explains the order of the copies.

use std::io::{self, Write};
use std::sync::Arc;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use futures::StreamExt;
use futures::stream::BoxStream;
use meson_consensus::{Consistency, FrameStream, NodeId, ReplicaLog, Shard, Urgency, View};
use meson_protocol::backup::{NO_REPLICA, Part};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;

use super::Engine;
use crate::cluster::recovery::Survey;
use crate::cluster::{other_nodes, wire};
use crate::foundation::boxed;
use crate::foundation::error::EngineError;
use crate::jobs::backups::copy::contains;
use crate::jobs::retention::backups;
use crate::machine::{Reader, codec};
use crate::pools::messages::Opening;
use crate::routing::{Leader, Node, ShardCall, shard_call};

type Chunks = BoxStream<'static, io::Result<Bytes>>;

const BACK_UP: &str = "back up a shard";
/// Bytes sent at a time.
const CHUNK_BYTES: usize = 256 << 10;
/// Chunks in memory while the client is slow.
const MAX_CHUNKS: usize = 4;
/// Interval between checks whether this replica has caught up with the leader.
const CHECK_INTERVAL: Duration = Duration::from_millis(10);

shard_call! {
    /// Reads the index of the newest log entry in the leader's state.
    pub(super) struct ReadApplied as Applied {} -> u64;
}

impl ShardCall for ReadApplied {
    const ACTION: &'static str = "read the shard's state";

    async fn serve(self, leader: Leader) -> Result<u64, EngineError> {
        Ok(leader.read().await?.applied())
    }
}

fn part_named(name: &str) -> Result<Part, EngineError> {
    let part = Part::ALL.into_iter().find(|it| it.name() == name);
    part.ok_or_else(|| EngineError::BadInput {
        action: BACK_UP,
        reason: format!("unknown part {name:?}"),
        remedy: format!("use one of {}", Part::ALL.map(Part::name).join(", ")),
    })
}

impl Engine {
    /// Returns a copy of a shard's state, with everything that was committed before this call. It
    /// can be restored with [`ConsensusNode::restore`](meson_consensus::ConsensusNode::restore). If
    /// the stream contains an error, the copy is incomplete.
    ///
    /// With `unconfirmed`, it copies the most complete replica that is reachable, and needs no leader.
    ///
    /// # Errors
    /// The part or the shard does not exist, or the shard has no leader or no reachable replica.
    #[boxed]
    pub async fn backup(
        &self,
        shard: u16,
        part: &str,
        unconfirmed: bool,
    ) -> Result<Chunks, EngineError> {
        let part = part_named(part)?;
        let shard = self.shard(shard, BACK_UP)?;
        let own = self.node.consensus().node_id();
        let source = if unconfirmed {
            self.best_replica(&shard).await?
        } else if self.node.leaders().has_replica(&shard) && !self.node.peer_table().is_stalled() {
            own
        } else {
            self.node.call_shard(&shard, ReadApplied {}).await?;
            self.node.leaders().of(&shard).unwrap_or(own)
        };
        let shard = shard.id().get();
        if source == own {
            return self.copy_replica(shard, part, unconfirmed).await;
        }
        self.fetch_backup(
            source,
            &Opening::Backup {
                shard,
                part,
                unconfirmed,
            },
        )
        .await
    }

    pub(super) fn replica_logs(&self) -> Vec<ReplicaLog> {
        self.node
            .consensus()
            .shards()
            .iter()
            .map(Shard::replica_log)
            .collect()
    }

    async fn best_replica(&self, shard: &Shard) -> Result<NodeId, EngineError> {
        let mut survey = Survey::new(self.node.consensus().node_id(), self.replica_logs());
        let mut others = other_nodes(&self.node);
        let links = self.node.peers().links();
        others.retain(|node| {
            !links
                .iter()
                .any(|it| it.node == *node && it.problem.is_some())
        });
        survey.ask(self.node.peers(), others).await;
        survey
            .best(shard.id())
            .map(|(node, _)| node)
            .ok_or_else(|| EngineError::BadInput {
                action: BACK_UP,
                reason: format!("{NO_REPLICA} of shard {}", shard.id()),
                remedy: "start one of its nodes".to_owned(),
            })
    }

    /// Receives a copy from another coordinator. An empty frame marks its end.
    async fn fetch_backup(&self, from: NodeId, opening: &Opening) -> Result<Chunks, EngineError> {
        let opening = wire::encode("the first message of a stream", opening)?;
        let stream = self
            .node
            .peers()
            .open(from, opening, self.node.timing().call)
            .await;
        let stream = stream.map_err(|error| unavailable(error.to_string()))?;
        let mut chunks = futures::stream::try_unfold(stream, |mut stream| async move {
            match stream.source.next().await.map_err(io::Error::other)? {
                Some(chunk) => Ok((!chunk.is_empty()).then_some((chunk, stream))),
                None => Err(io::Error::from(io::ErrorKind::UnexpectedEof)),
            }
        })
        .boxed();
        // Before the first byte, the client can still try another coordinator.
        match chunks.next().await {
            Some(Ok(first)) => Ok(futures::stream::iter([Ok(first)]).chain(chunks).boxed()),
            _ => Err(unavailable(format!(
                "node {from} sent no copy; see its log"
            ))),
        }
    }

    /// Sends a copy to [`fetch_backup`](Self::fetch_backup).
    pub(super) async fn send_backup(
        &self,
        shard: u16,
        part: Part,
        unconfirmed: bool,
        mut stream: FrameStream,
    ) {
        let sent = async {
            let chunks = self
                .copy_replica(shard, part, unconfirmed)
                .await
                .map_err(io::Error::other)?;
            let mut chunks = chunks.chain(futures::stream::iter([Ok(Bytes::new())]));
            while let Some(chunk) = chunks.next().await {
                stream
                    .sink
                    .send(Urgency::Snapshot, chunk?)
                    .await
                    .map_err(io::Error::other)?;
            }
            io::Result::Ok(())
        };
        if let Err(error) = sent.await {
            tracing::warn!(shard, %error, "cannot send the copy of a shard");
        }
        stream.sink.finish();
    }

    async fn copy_replica(
        &self,
        shard: u16,
        part: Part,
        unconfirmed: bool,
    ) -> Result<Chunks, EngineError> {
        let shard = self.shard(shard, BACK_UP)?;
        let view = Arc::new(self.current_view(&shard, unconfirmed).await?);
        let state = Reader::of_view(Arc::clone(&view));
        // A shard without a leader cannot commit this.
        let keeping = (matches!(part, Part::Runs | Part::RunsAndWorkflows) && !unconfirmed)
            .then(|| tokio::spawn(backups::keep(Node::clone(&self.node), shard, state, None)));
        let failure = futures::stream::iter(keeping).filter_map(|task| async move {
            let kept = task.await.map_err(codec).and_then(|it| it);
            kept.err().map(|error| Err(io::Error::other(error)))
        });
        let (chunks, copied) = mpsc::channel(MAX_CHUNKS);
        tokio::task::spawn_blocking(move || {
            let mut out = ChunkWriter {
                chunks,
                next: BytesMut::new(),
            };
            let written = view.write_backup(|key| contains(part, key), &mut out);
            if let Err(error) = written.and_then(|()| out.flush()) {
                // The client may have disconnected.
                let _ = out.chunks.blocking_send(Err(error));
            }
        });
        Ok(ReceiverStream::new(copied).chain(failure).boxed())
    }

    /// Waits until this coordinator's replica has caught up with the leader, and returns a view of it.
    async fn current_view(&self, shard: &Shard, unconfirmed: bool) -> Result<View, EngineError> {
        let own = self.node.consensus().node_id();
        if !shard.status().replicas.contains(&own) {
            return Err(unavailable(format!(
                "node {own} has no replica of shard {}",
                shard.id()
            )));
        }
        let applied = match unconfirmed {
            true => 0,
            false => self.node.call_shard(shard, ReadApplied {}).await?,
        };
        let caught_up = async {
            loop {
                let view = shard.read(Consistency::Stale).await;
                let view = view.map_err(|error| unavailable(error.to_string()))?;
                if view.applied().map_or(0, |index| index.get()) >= applied {
                    return Ok(view);
                }
                drop(view);
                tokio::time::sleep(CHECK_INTERVAL).await;
            }
        };
        let caught_up = tokio::time::timeout(self.node.timing().call, caught_up).await;
        caught_up.unwrap_or_else(|_| {
            Err(unavailable(format!(
                "the replica of node {own} is behind the leader"
            )))
        })
    }
}

fn unavailable(reason: String) -> EngineError {
    EngineError::Unavailable {
        action: BACK_UP,
        reason,
    }
}

/// Sends written bytes in chunks.
struct ChunkWriter {
    chunks: mpsc::Sender<io::Result<Bytes>>,
    next: BytesMut,
}

impl Write for ChunkWriter {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.next.extend_from_slice(bytes);
        if self.next.len() >= CHUNK_BYTES {
            self.flush()?;
        }
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        if self.next.is_empty() {
            return Ok(());
        }
        let chunk = self.next.split().freeze();
        self.chunks
            .blocking_send(Ok(chunk))
            .map_err(|_| io::ErrorKind::BrokenPipe.into())
    }
}
