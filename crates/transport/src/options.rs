//! Options of a mesh.

use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use meson_certs::{Identity, PeerId};
use quinn::{AsyncUdpSocket, Runtime, TokioRuntime};
use rustls::time_provider::{DefaultTimeProvider, TimeProvider};
use socket2::{Domain, Protocol, Socket, Type};

use crate::errors::MeshError;
use crate::handler::Handler;
use crate::wire::Versions;

/// The members of the cluster and their addresses (`host:port`).
pub type Members = BTreeMap<PeerId, String>;

pub struct MeshOptions {
    /// This node's certificate and the authorities that it trusts.
    pub identity: Identity,
    /// The UDP socket; see [`bind`].
    pub listen: Arc<dyn AsyncUdpSocket>,
    /// The nodes that may connect and that this node connects to. It may contain this node, which
    /// is ignored.
    pub members: Members,
    /// Addresses that replace those in `members`, for example for a proxy or address translation.
    pub routes: BTreeMap<PeerId, String>,
    /// Addresses that are tried if those in `members` do not answer, because a node may have moved.
    pub alternatives: Members,
    /// Whether every node of the cluster may connect, until [`Mesh::close_membership`](crate::Mesh::close_membership). A
    /// node that joins does not know the members yet.
    pub is_open: bool,
    pub limits: MeshLimits,
    pub timing: MeshTiming,
    /// The protocol versions that this node supports.
    pub versions: Versions,
    /// A random number that differs in each process. It seeds jitter, and the number by which peers
    /// notice a restart.
    pub seed: u64,
    /// The clock for the validity of certificates.
    pub wall_clock: Arc<dyn TimeProvider>,
    pub handler: Arc<dyn Handler>,
}

impl MeshOptions {
    #[must_use]
    pub fn new(
        identity: Identity,
        listen: Arc<dyn AsyncUdpSocket>,
        members: Members,
        seed: u64,
        handler: Arc<dyn Handler>,
    ) -> Self {
        Self {
            identity,
            listen,
            members,
            routes: BTreeMap::new(),
            alternatives: Members::new(),
            is_open: false,
            limits: MeshLimits::default(),
            timing: MeshTiming::default(),
            versions: Versions::default(),
            seed,
            wall_clock: Arc::new(DefaultTimeProvider),
            handler,
        }
    }
}

/// Opens a UDP socket for a mesh. Must be called in a tokio runtime.
///
/// # Errors
/// The address cannot be used.
pub fn bind(address: SocketAddr) -> Result<Arc<dyn AsyncUdpSocket>, MeshError> {
    let open = || -> io::Result<Arc<dyn AsyncUdpSocket>> {
        let domain = Domain::for_address(address);
        let socket = Socket::new(domain, Type::DGRAM, Some(Protocol::UDP))?;
        // Large buffers hold bursts while the process is busy. The system may grant less.
        let _ = socket.set_recv_buffer_size(SOCKET_BUFFER_BYTES);
        let _ = socket.set_send_buffer_size(SOCKET_BUFFER_BYTES);
        socket.bind(&address.into())?;
        TokioRuntime.wrap_udp_socket(socket.into())
    };
    open().map_err(|source| MeshError::Listen {
        address: address.to_string(),
        source,
    })
}

const SOCKET_BUFFER_BYTES: usize = 4 << 20;

/// Limits on memory, per connection unless stated otherwise.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MeshLimits {
    /// The largest frame of a stream.
    pub frame_bytes: usize,
    /// The largest body of a call, and of its answer.
    pub call_bytes: usize,
    /// The size of all call bodies of one connection that are being read or handled.
    pub calls_in_flight_bytes: usize,
    /// Unread bytes of one stream.
    pub stream_window_bytes: u32,
    /// Unread bytes of all streams. It should be much larger than `stream_window_bytes`, so that a
    /// few unread streams do not block the others.
    pub connection_window_bytes: u32,
    /// Concurrent streams and calls of one peer on the main connection.
    pub streams: u32,
    /// Concurrent streams and calls of one peer on the bulk connection.
    pub bulk_streams: u32,
    /// Handshakes in progress, of all clients together.
    pub handshakes: usize,
}

impl Default for MeshLimits {
    fn default() -> Self {
        Self {
            frame_bytes: 8 << 20,
            call_bytes: 8 << 20,
            calls_in_flight_bytes: 64 << 20,
            stream_window_bytes: 1 << 20,
            connection_window_bytes: 32 << 20,
            streams: 1024,
            bulk_streams: 16,
            handshakes: 128,
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MeshTiming {
    /// How often an idle connection sends a keep-alive.
    pub keep_alive: Duration,
    /// The same for one connection between each two nodes. Both notice from it that the other one lives.
    pub sign_of_life: Duration,
    /// A connection is lost after this time without a packet.
    pub idle_timeout: Duration,
    /// The time limit for opening a connection, including the handshake.
    pub connect: Duration,
    /// The wait after the first failed attempt to connect. It doubles with each further failure.
    pub backoff_min: Duration,
    /// The longest wait between attempts.
    pub backoff_max: Duration,
    /// The assumed round-trip time before the first measurement. A lost first packet is repeated
    /// after three times this value.
    pub initial_rtt: Duration,
}

impl Default for MeshTiming {
    fn default() -> Self {
        Self {
            keep_alive: Duration::from_millis(500),
            sign_of_life: Duration::from_millis(500),
            idle_timeout: Duration::from_secs(3),
            connect: Duration::from_secs(2),
            backoff_min: Duration::from_millis(50),
            backoff_max: Duration::from_secs(2),
            initial_rtt: Duration::from_millis(20),
        }
    }
}

impl MeshOptions {
    pub(crate) fn check(&self) -> Result<(), MeshError> {
        let (limits, timing) = (&self.limits, &self.timing);
        let frames = 1..=MAX_FRAME_BYTES;
        let wrong = if !frames.contains(&limits.frame_bytes) {
            format!(
                "frame_bytes is {}, not 1 to {MAX_FRAME_BYTES}",
                limits.frame_bytes
            )
        } else if !frames.contains(&limits.call_bytes) {
            format!(
                "call_bytes is {}, not 1 to {MAX_FRAME_BYTES}",
                limits.call_bytes
            )
        } else if limits.calls_in_flight_bytes < limits.call_bytes {
            "calls_in_flight_bytes is less than call_bytes".to_owned()
        } else if limits.streams == 0 || limits.bulk_streams == 0 || limits.handshakes == 0 {
            "streams, bulk_streams and handshakes must be at least 1".to_owned()
        } else if timing.keep_alive.max(timing.sign_of_life) > timing.idle_timeout / 2 {
            "keep_alive and sign_of_life must be at most half of idle_timeout, or idle connections are lost"
                .to_owned()
        } else if timing.backoff_min.is_zero() || timing.backoff_min > timing.backoff_max {
            "backoff_min must be greater than 0 and at most backoff_max".to_owned()
        } else if self.versions.min > self.versions.max {
            format!(
                "versions are {}; the first must not be greater",
                self.versions
            )
        } else {
            return Ok(());
        };
        Err(MeshError::Options { reason: wrong })
    }
}

const MAX_FRAME_BYTES: usize = 1 << 30;
