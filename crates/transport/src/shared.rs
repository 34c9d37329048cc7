//! The state that all tasks of a mesh share: members, and the connections that they have opened to
//! this node.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::panic::AssertUnwindSafe;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, RwLock};

use futures::FutureExt;
use meson_certs::PeerId;
use quinn::{ClientConfig, Connection, Endpoint};
use rand::rngs::StdRng;
use rustls::time_provider::TimeProvider;
use tokio::runtime::Handle;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use crate::errors::CallError;
use crate::handler::Handler;
use crate::handshake::LocalNode;
use crate::options::{Members, MeshLimits, MeshTiming};
use crate::peer::Peer;
use crate::rejections::RejectionLog;
use crate::wire::close;

/// How many connections one peer may open to this node. It needs two. Older ones may remain from an
/// earlier process or attempt.
const MAX_CONNECTIONS_PER_PEER: usize = 16;

/// A repair removes a member for a moment. One that stays removed learns that when it connects again.
const MEMBERS_CHANGED: &str = "the members are changing, as in a repair or a removal";

pub(crate) struct Shared {
    pub(crate) endpoint: Endpoint,
    pub(crate) listen_address: SocketAddr,
    pub(crate) node: LocalNode,
    pub(crate) limits: MeshLimits,
    pub(crate) timing: MeshTiming,
    pub(crate) handler: Arc<dyn Handler>,
    pub(crate) rejections: Arc<RejectionLog>,
    pub(crate) tasks: TaskTracker,
    /// The runtime for all tasks. Members may be set from any thread.
    pub(crate) runtime: Handle,
    /// Cancelled at shutdown.
    pub(crate) stop: CancellationToken,
    /// Cancelled when handlers have not ended in time after `stop`.
    pub(crate) kill: CancellationToken,
    /// Cancelled when a lasting task has panicked.
    pub(crate) crashed: CancellationToken,
    /// TLS settings for the next connection that this node opens.
    pub(crate) client: RwLock<ClientConfig>,
    /// Addresses that replace those in the members list.
    pub(crate) routes: BTreeMap<PeerId, String>,
    /// See [`MeshOptions::alternatives`](crate::MeshOptions::alternatives).
    pub(crate) alternatives: Members,
    pub(crate) wall_clock: Arc<dyn TimeProvider>,
    pub(crate) state: Mutex<State>,
}

/// Members and incoming connections have one lock, so that a removed member cannot register a
/// connection.
pub(crate) struct State {
    pub(crate) peers: BTreeMap<PeerId, Arc<Peer>>,
    pub(crate) random: StdRng,
    /// See [`MeshOptions::is_open`](crate::MeshOptions::is_open).
    pub(crate) is_open: bool,
    incoming: BTreeMap<PeerId, Vec<InboundConnection>>,
    processes: BTreeMap<PeerId, ProcessHistory>,
}

impl State {
    pub(crate) fn new(random: StdRng, is_open: bool) -> Self {
        Self {
            peers: BTreeMap::new(),
            random,
            is_open,
            incoming: BTreeMap::new(),
            processes: BTreeMap::new(),
        }
    }

    /// Removes peers that are not in `members`, and closes their connections in both directions.
    pub(crate) fn retain_members(&mut self, members: &Members) {
        self.peers.retain(|id, peer| {
            let stays = members.contains_key(id);
            if !stays {
                peer.close(close::NOT_A_MEMBER, MEMBERS_CHANGED);
                peer.removed.cancel();
            }
            stays
        });
        self.incoming.retain(|id, connections| {
            let stays = members.contains_key(id);
            if !stays {
                for inbound in connections {
                    inbound
                        .connection
                        .close(close::NOT_A_MEMBER, MEMBERS_CHANGED.as_bytes());
                }
            }
            stays
        });
        self.processes.retain(|id, _| members.contains_key(id));
    }

    /// Returns the connections that a peer has opened.
    pub(crate) fn incoming(&self, id: PeerId) -> Vec<Connection> {
        let connections = self.incoming.get(&id).into_iter().flatten();
        connections
            .map(|inbound| inbound.connection.clone())
            .collect()
    }

    pub(crate) fn clear(&mut self) {
        self.peers.clear();
        self.incoming.clear();
    }
}

/// A connection that a peer has opened to this node.
struct InboundConnection {
    connection: Connection,
    incarnation: u64,
}

/// The last two processes that connected with the same node number.
///
/// A process that has ended never returns. So if the earlier process connects again, both are
/// running.
#[derive(Default)]
struct ProcessHistory {
    current: Option<(u64, SocketAddr)>,
    previous: Option<u64>,
    /// The last two processes that ran at the same time.
    twins: Vec<u64>,
}

impl ProcessHistory {
    /// Records a connection. Returns the address of the other process if two processes are running.
    fn record(&mut self, incarnation: u64, address: SocketAddr) -> Option<SocketAddr> {
        let last = self.current.replace((incarnation, address));
        let (last, other) = last.filter(|(last, _)| *last != incarnation)?;
        let returned = self.previous.replace(last) == Some(incarnation);
        if returned {
            self.twins = vec![last, incarnation];
        }
        returned.then_some(other)
    }
}

impl Shared {
    pub(crate) fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns a member by its number. Returns `None` for this node.
    pub(crate) fn peer(&self, id: PeerId) -> Option<Arc<Peer>> {
        self.state().peers.get(&id).cloned()
    }

    /// Runs a task that [`Mesh::shutdown`](crate::Mesh::shutdown) waits for.
    pub(crate) fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        self.tasks.spawn_on(task, &self.runtime);
    }

    /// The same for a task without which the mesh cannot work.
    pub(crate) fn spawn_lasting(&self, task: impl Future<Output = ()> + Send + 'static) {
        let (task, crashed) = (AssertUnwindSafe(task).catch_unwind(), self.crashed.clone());
        self.spawn(task.map(move |ended| ended.unwrap_or_else(|_| crashed.cancel())));
    }

    /// Returns the error for a call to a peer that is not in the members list.
    pub(crate) fn unknown_peer(&self, id: PeerId) -> CallError {
        if self.stop.is_cancelled() {
            CallError::Unreachable {
                peer: id,
                reason: "this node is shutting down".to_owned(),
            }
        } else {
            CallError::UnknownPeer { peer: id }
        }
    }

    /// Returns the address (`host:port`) at which this node dials a peer.
    pub(crate) fn address_of(&self, peer: &Peer) -> String {
        match self.routes.get(&peer.id) {
            Some(route) => route.clone(),
            None => peer.address(),
        }
    }

    /// Registers a connection that a peer has opened. Refuses it if the peer has been removed
    /// meanwhile, or is a second process of its node.
    pub(crate) fn register(
        &self,
        id: PeerId,
        incarnation: u64,
        connection: &Connection,
    ) -> Result<(), String> {
        let mut state = self.state();
        let Some(peer) = state.peers.get(&id).cloned() else {
            return Err(MEMBERS_CHANGED.to_owned());
        };
        let address = connection.remote_address();
        let processes = state.processes.entry(id).or_default();
        if let Some(other) = processes.record(incarnation, address) {
            self.rejections.duplicate_node(id, address, other);
        }
        // The one at the member's address stays. Otherwise they would close each other's connections without end.
        if processes.twins.contains(&incarnation)
            && peer.main().is_some_and(|it| it.incarnation != incarnation)
        {
            return Err(format!(
                "another process runs as node {id}, at {}; stop one of them",
                self.address_of(&peer)
            ));
        }
        let connections = state.incoming.entry(id).or_default();
        let before = connections.len();
        connections.retain(|inbound| {
            let same_process = inbound.incarnation == incarnation;
            if !same_process {
                inbound
                    .connection
                    .close(close::RESTARTED, b"you have restarted");
            }
            same_process
        });
        if connections.len() < before {
            tracing::info!(peer = %id, "the peer has restarted");
        }
        if connections.len() >= MAX_CONNECTIONS_PER_PEER {
            let oldest = connections.remove(0);
            oldest
                .connection
                .close(close::TOO_MANY, b"too many connections of one node");
        }
        connections.push(InboundConnection {
            connection: connection.clone(),
            incarnation,
        });
        drop(state);
        peer.on_incoming(incarnation);
        Ok(())
    }

    /// Removes a connection that has ended.
    pub(crate) fn unregister(&self, id: PeerId, connection: &Connection) {
        let mut state = self.state();
        if let Some(connections) = state.incoming.get_mut(&id) {
            connections.retain(|inbound| inbound.connection.stable_id() != connection.stable_id());
        }
        if let Some(peer) = state.peers.get(&id) {
            peer.add_traffic(connection);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_process_that_returns_after_its_successor_is_a_duplicate() {
        let at = |port| SocketAddr::from(([127, 0, 0, 1], port));
        let mut history = ProcessHistory::default();
        assert_eq!(history.record(1, at(1)), None);
        assert_eq!(history.record(1, at(2)), None, "another connection");
        assert_eq!(history.record(2, at(3)), None, "a restart");
        assert_eq!(history.record(3, at(4)), None, "another restart");
        assert_eq!(history.record(2, at(5)), Some(at(4)), "it never ended");
        assert_eq!(history.record(3, at(6)), Some(at(5)));
        assert_eq!(history.record(4, at(7)), None);
    }
}
