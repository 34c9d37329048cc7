//! The network between coordinators, as a trait. The binary implements it, because it knows the
//! transport.

use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use meson_consensus::{FrameStream, NetworkError, NodeId};

/// Connections to the other coordinators of the cluster.
pub trait Coordinators: Send + Sync + 'static {
    /// Sends a request to [`Engine::answer`](crate::Engine::answer) of another coordinator and returns
    /// the reply. Replies can arrive in any order. `bulk` requests are large, and smaller ones may
    /// overtake them.
    fn call(
        &self,
        to: NodeId,
        body: Bytes,
        bulk: bool,
        limit: Duration,
    ) -> BoxFuture<'_, Result<Bytes, NetworkError>>;

    /// Opens a stream to [`Engine::converse`](crate::Engine::converse) of another coordinator.
    fn open(
        &self,
        to: NodeId,
        opening: Bytes,
        limit: Duration,
    ) -> BoxFuture<'_, Result<FrameStream, NetworkError>>;

    /// Asks another coordinator for its [`History`](crate::bootstrap::History). It answers before it has opened its data.
    fn history(&self, of: NodeId, limit: Duration) -> BoxFuture<'_, Result<Bytes, NetworkError>>;

    /// Returns the state of the connection to each coordinator.
    fn links(&self) -> Vec<PeerLink>;

    /// Returns the network traffic with each coordinator since this process started.
    fn traffic(&self) -> Vec<PeerTraffic>;

    /// Returns the address at which a coordinator has answered. `None`: it is not connected, or the network has no addresses.
    fn reached_at(&self, _: NodeId) -> Option<String> {
        None
    }
}

/// The connection to another coordinator.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PeerLink {
    pub node: NodeId,
    /// Measured by the transport. `None`: not connected.
    pub round_trip: Option<Duration>,
    /// Why the node is not connected.
    pub problem: Option<String>,
}

/// Bytes exchanged with another coordinator, including the transport's headers and retransmissions.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct PeerTraffic {
    pub node: NodeId,
    pub sent_bytes: u64,
    pub received_bytes: u64,
}

/// The network of a coordinator that runs alone.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct NoPeers;

impl NoPeers {
    fn unreachable<T>(target: NodeId) -> Result<T, NetworkError> {
        Err(NetworkError::Unreachable {
            target,
            reason: "this coordinator runs without a cluster".to_owned(),
        })
    }
}

impl Coordinators for NoPeers {
    fn call(
        &self,
        to: NodeId,
        _: Bytes,
        _: bool,
        _: Duration,
    ) -> BoxFuture<'_, Result<Bytes, NetworkError>> {
        Box::pin(async move { Self::unreachable(to) })
    }

    fn open(
        &self,
        to: NodeId,
        _: Bytes,
        _: Duration,
    ) -> BoxFuture<'_, Result<FrameStream, NetworkError>> {
        Box::pin(async move { Self::unreachable(to) })
    }

    fn history(&self, of: NodeId, _: Duration) -> BoxFuture<'_, Result<Bytes, NetworkError>> {
        Box::pin(async move { Self::unreachable(of) })
    }

    fn links(&self) -> Vec<PeerLink> {
        Vec::new()
    }

    fn traffic(&self) -> Vec<PeerTraffic> {
        Vec::new()
    }
}
