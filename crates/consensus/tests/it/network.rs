//! A network between nodes in one process, which can be interrupted.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{
        Arc, Mutex,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};

use bytes::Bytes;
use futures::future::BoxFuture;
use meson_consensus::{
    ConsensusNode, FrameSink, FrameSource, FrameStream, Network, NetworkError, NodeId, PeerRequest,
    ShardId, Urgency,
};
use tokio::sync::mpsc;

/// The delay of each part of a snapshot. It is longer than the election timeout.
const SNAPSHOT_DELAY: Duration = Duration::from_millis(1_500);

/// A network between all nodes of a test.
#[derive(Default)]
pub(crate) struct TestNetwork {
    pub(crate) nodes: Mutex<BTreeMap<NodeId, ConsensusNode>>,
    /// Nodes without a connection to the others.
    pub(crate) cut_off: Mutex<BTreeSet<NodeId>>,
    /// Nodes that reach the others, but receive nothing.
    pub(crate) deaf: Mutex<BTreeSet<NodeId>>,
    keep_alives: AtomicU64,
    /// How often each node has restarted.
    pub(crate) restarts: Mutex<BTreeMap<NodeId, u64>>,
}

/// The network as one node uses it.
pub(crate) struct NodeNetwork {
    pub(crate) network: Arc<TestNetwork>,
    pub(crate) node: NodeId,
}

impl TestNetwork {
    /// Returns whether nothing gets from one node to the other.
    fn is_cut(&self, from: NodeId, to: NodeId) -> bool {
        let cut_off = self.cut_off.lock().expect("no panic");
        let deaf = self.deaf.lock().expect("no panic");
        cut_off.contains(&from) || cut_off.contains(&to) || deaf.contains(&to)
    }

    /// Returns the other node if it can be reached.
    fn reach(&self, from: NodeId, to: NodeId) -> Result<ConsensusNode, NetworkError> {
        match self.nodes.lock().expect("no panic").get(&to) {
            Some(node) if !self.is_cut(from, to) => Ok(node.clone()),
            _ => Err(cut_off(to)),
        }
    }
}

fn cut_off(target: NodeId) -> NetworkError {
    NetworkError::Unreachable {
        target,
        reason: "cut off".to_owned(),
    }
}

/// One side of a stream. It breaks if a node is cut off.
struct End<T> {
    network: Arc<TestNetwork>,
    from: NodeId,
    to: NodeId,
    channel: T,
}

impl FrameSink for End<mpsc::Sender<Bytes>> {
    fn send(&mut self, _: Urgency, frame: Bytes) -> BoxFuture<'_, Result<(), NetworkError>> {
        Box::pin(async move {
            if self.network.is_cut(self.from, self.to) || self.channel.send(frame).await.is_err() {
                return Err(cut_off(self.to));
            }
            Ok(())
        })
    }

    fn finish(self: Box<Self>) {}
}

impl FrameSource for End<mpsc::Receiver<Bytes>> {
    fn next(&mut self) -> BoxFuture<'_, Result<Option<Bytes>, NetworkError>> {
        Box::pin(async move {
            let frame = self.channel.recv().await;
            if self.network.is_cut(self.from, self.to) {
                return Err(cut_off(self.to));
            }
            Ok(frame)
        })
    }
}

impl Network for NodeNetwork {
    fn call(
        &self,
        target: NodeId,
        request: PeerRequest,
    ) -> BoxFuture<'_, Result<Bytes, NetworkError>> {
        Box::pin(async move {
            if request.urgency == Urgency::Snapshot {
                self.network.reach(self.node, target)?;
                tokio::time::sleep(SNAPSHOT_DELAY).await;
            }
            let answer = self.network.reach(self.node, target)?.handle(request).await;
            match self.network.is_cut(target, self.node) {
                true => Err(cut_off(target)),
                false => Ok(answer),
            }
        })
    }

    fn open(
        &self,
        target: NodeId,
        shard: ShardId,
    ) -> BoxFuture<'_, Result<FrameStream, NetworkError>> {
        Box::pin(async move {
            // openraft repeats a failed call at once, so a paused clock would never advance.
            if self.network.reach(self.node, target).is_err() {
                tokio::time::sleep(Duration::from_millis(20)).await;
            }
            let node = self.network.reach(self.node, target)?;
            let end = |from, to| {
                let network = Arc::clone(&self.network);
                let (sender, receiver) = mpsc::channel(64);
                let sink = End {
                    network: Arc::clone(&network),
                    from,
                    to,
                    channel: sender,
                };
                let source = End {
                    network,
                    from,
                    to,
                    channel: receiver,
                };
                (Box::new(sink), Box::new(source))
            };
            let (sink, heard) = end(self.node, target);
            let (answer, source) = end(target, self.node);
            tokio::spawn(async move {
                let stream = FrameStream {
                    sink: answer,
                    source: heard,
                };
                node.serve(shard, stream).await;
            });
            Ok(FrameStream { sink, source })
        })
    }

    fn received(&self, from: NodeId) -> u64 {
        let lives = self
            .network
            .nodes
            .lock()
            .expect("no panic")
            .contains_key(&from);
        match lives && !self.network.is_cut(from, self.node) {
            true => self.network.keep_alives.fetch_add(1, Relaxed),
            false => 0,
        }
    }

    fn process(&self, of: NodeId) -> Option<u64> {
        let restarts = self.network.restarts.lock().expect("no panic");
        Some(restarts.get(&of).copied().unwrap_or_default())
    }

    fn round_trip(&self, _: NodeId) -> Duration {
        Duration::ZERO
    }
}
