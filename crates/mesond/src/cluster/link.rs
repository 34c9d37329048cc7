//! Sends messages of consensus and engine to other coordinators, over one mesh.

use std::collections::BTreeSet;
use std::time::Duration;

use bytes::{BufMut, Bytes, BytesMut};
use futures::future::BoxFuture;
use meson_certs::PeerId;
use meson_consensus::{
    FrameSink, FrameSource, FrameStream, Network, NetworkError, NodeId, PeerRequest, ShardId,
    Urgency,
};
use meson_engine::{Coordinators, PeerLink, PeerTraffic};
use meson_transport as transport;
use meson_transport::{CallError, FrameReceiver, FrameSender, Mesh, Service};

/// Raft messages. They start with the shard number, two bytes.
pub(super) const RAFT: Service = Service(1);
/// Messages of the engine.
pub(super) const ENGINE: Service = Service(2);
/// Requests for the history of a node, see [`meson_engine::bootstrap`].
pub(super) const BOOTSTRAP: Service = Service(3);

/// Upper limit for Raft calls. Consensus sets shorter limits itself.
const RAFT_TIMEOUT: Duration = Duration::from_secs(30);

/// Time limit for a part of a snapshot. The receiver answers the last part after it has written the state to
/// disk, which may take minutes. If the receiver fails, its connection breaks, and the call ends at once.
const SNAPSHOT_TIMEOUT: Duration = Duration::from_secs(600);

/// Implements the network traits of consensus and engine.
pub(crate) struct Link {
    mesh: Mesh,
    /// Nodes that were given up. They are left out of the links, so that no topology comes from them.
    lost: BTreeSet<u64>,
}

impl Link {
    pub(super) fn new(mesh: Mesh, lost: BTreeSet<u64>) -> Self {
        Self { mesh, lost }
    }

    async fn call(
        &self,
        to: NodeId,
        urgency: transport::Urgency,
        service: Service,
        body: Bytes,
        limit: Duration,
    ) -> Result<Bytes, NetworkError> {
        let answer = self.mesh.call(peer(to), urgency, service, body, limit);
        answer.await.map_err(|error| network_error(to, error))
    }

    async fn open(
        &self,
        to: NodeId,
        urgency: transport::Urgency,
        service: Service,
        opening: Bytes,
        limit: Duration,
    ) -> Result<FrameStream, NetworkError> {
        let opened = self.mesh.open(peer(to), urgency, service, opening, limit);
        let (sender, receiver) = opened.await.map_err(|error| network_error(to, error))?;
        Ok(stream(to, sender, receiver))
    }
}

fn peer(node: NodeId) -> PeerId {
    PeerId::new(node.get())
}

pub(super) fn network_error(target: NodeId, error: CallError) -> NetworkError {
    match error {
        CallError::Unreachable { reason, .. } => NetworkError::Unreachable { target, reason },
        CallError::Interrupted { .. } | CallError::Timeout { .. } => NetworkError::Interrupted {
            target,
            reason: error.to_string(),
        },
        _ => NetworkError::Unreachable {
            target,
            reason: error.to_string(),
        },
    }
}

fn urgency(urgency: Urgency) -> transport::Urgency {
    match urgency {
        Urgency::Vote => transport::Urgency::Vote,
        Urgency::Append => transport::Urgency::Append,
        Urgency::Snapshot => transport::Urgency::Bulk,
    }
}

impl Network for Link {
    fn call(
        &self,
        target: NodeId,
        request: PeerRequest,
    ) -> BoxFuture<'_, Result<Bytes, NetworkError>> {
        Box::pin(async move {
            let mut body = BytesMut::with_capacity(2 + request.body.len());
            body.put_u16(request.shard.get());
            body.put_slice(&request.body);
            let limit = match request.urgency {
                Urgency::Snapshot => SNAPSHOT_TIMEOUT,
                Urgency::Vote | Urgency::Append => RAFT_TIMEOUT,
            };
            let urgency = urgency(request.urgency);
            self.call(target, urgency, RAFT, body.freeze(), limit).await
        })
    }

    fn open(
        &self,
        target: NodeId,
        shard: ShardId,
    ) -> BoxFuture<'_, Result<FrameStream, NetworkError>> {
        let opening = Bytes::copy_from_slice(&shard.get().to_be_bytes());
        let urgency = transport::Urgency::Append;
        Box::pin(self.open(target, urgency, RAFT, opening, RAFT_TIMEOUT))
    }

    fn received(&self, from: NodeId) -> u64 {
        self.mesh.received_bytes(peer(from))
    }

    fn process(&self, of: NodeId) -> Option<u64> {
        self.mesh.process(peer(of))
    }

    fn round_trip(&self, to: NodeId) -> Duration {
        self.mesh.round_trip(peer(to)).unwrap_or_default()
    }
}

impl Coordinators for Link {
    fn call(
        &self,
        to: NodeId,
        body: Bytes,
        bulk: bool,
        limit: Duration,
    ) -> BoxFuture<'_, Result<Bytes, NetworkError>> {
        let urgency = if bulk {
            transport::Urgency::Bulk
        } else {
            transport::Urgency::Call
        };
        Box::pin(self.call(to, urgency, ENGINE, body, limit))
    }

    fn open(
        &self,
        to: NodeId,
        opening: Bytes,
        limit: Duration,
    ) -> BoxFuture<'_, Result<FrameStream, NetworkError>> {
        Box::pin(self.open(to, transport::Urgency::Call, ENGINE, opening, limit))
    }

    fn history(&self, of: NodeId, limit: Duration) -> BoxFuture<'_, Result<Bytes, NetworkError>> {
        Box::pin(self.call(of, transport::Urgency::Call, BOOTSTRAP, Bytes::new(), limit))
    }

    fn links(&self) -> Vec<PeerLink> {
        let peers = self.mesh.peers();
        peers
            .into_iter()
            .filter(|peer| !self.lost.contains(&peer.id.get()))
            .map(|peer| PeerLink {
                node: NodeId::new(peer.id.get()),
                round_trip: peer.rtt,
                problem: (peer.connected_for.is_none())
                    .then_some(peer.last_error)
                    .flatten(),
            })
            .collect()
    }

    fn reached_at(&self, node: NodeId) -> Option<String> {
        self.mesh.reached_at(peer(node))
    }

    fn traffic(&self) -> Vec<PeerTraffic> {
        let peers = self.mesh.peers();
        peers
            .iter()
            .map(|peer| PeerTraffic {
                node: NodeId::new(peer.id.get()),
                sent_bytes: peer.sent_bytes,
                received_bytes: peer.received_bytes,
            })
            .collect()
    }
}

/// Converts a stream of the mesh for consensus and engine.
pub(super) fn stream(peer: NodeId, sender: FrameSender, receiver: FrameReceiver) -> FrameStream {
    FrameStream {
        sink: Box::new(Sink { peer, sender }),
        source: Box::new(Source { peer, receiver }),
    }
}

struct Sink {
    peer: NodeId,
    sender: FrameSender,
}

impl FrameSink for Sink {
    fn send(&mut self, urgent: Urgency, frame: Bytes) -> BoxFuture<'_, Result<(), NetworkError>> {
        Box::pin(async move {
            self.sender
                .send(urgency(urgent), frame)
                .await
                .map_err(|error| network_error(self.peer, error))
        })
    }

    fn finish(self: Box<Self>) {
        self.sender.finish();
    }
}

struct Source {
    peer: NodeId,
    receiver: FrameReceiver,
}

impl FrameSource for Source {
    fn next(&mut self) -> BoxFuture<'_, Result<Option<Bytes>, NetworkError>> {
        Box::pin(async move {
            self.receiver
                .next()
                .await
                .map_err(|error| network_error(self.peer, error))
        })
    }
}
