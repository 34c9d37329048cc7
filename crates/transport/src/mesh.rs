//! [`Mesh`]: starts and stops all tasks, and changes the members.

use std::net::SocketAddr;
use std::sync::{Arc, Mutex, PoisonError, RwLock};
use std::time::Duration;

use meson_certs::{Identity, PeerId};
use quinn::{Endpoint, TokioRuntime};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use tokio::runtime::Handle;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use crate::errors::MeshError;
use crate::handshake::LocalNode;
use crate::options::{Members, MeshOptions};
use crate::peer::Peer;
use crate::shared::{Shared, State};
use crate::status::{MeshCounters, PeerStatus};
use crate::tls::{self, Settings};
use crate::wire::close;
use crate::{dial, serve};

/// How long handlers of streams may take to end at a shutdown.
const GRACE: Duration = Duration::from_secs(1);

/// The connections between this node and all others. Cheap to clone; all clones are the same mesh.
///
/// It runs until [`shutdown`](Self::shutdown), even if all handles are dropped.
#[derive(Clone)]
pub struct Mesh {
    pub(crate) shared: Arc<Shared>,
}

impl Mesh {
    /// Starts to listen and to connect. Must be called in a tokio runtime, which then runs the
    /// mesh.
    ///
    /// # Errors
    /// An option is out of range, or the certificate or the socket cannot be used.
    pub fn start(options: MeshOptions) -> Result<Self, MeshError> {
        options.check()?;
        let runtime = Handle::try_current().map_err(|error| MeshError::Options {
            reason: format!("a tokio runtime is needed: {error}"),
        })?;
        let mut random = StdRng::seed_from_u64(options.seed);
        let Settings { client, server } = tls::settings(
            &options.identity,
            &options.wall_clock,
            &options.limits,
            &options.timing,
        )?;
        let failed = |source| MeshError::Listen {
            address: format!("{:?}", options.listen.local_addr().ok()),
            source,
        };
        let listen_address = options.listen.local_addr().map_err(failed)?;
        let endpoint = Endpoint::new_with_abstract_socket(
            tls::endpoint(&options.identity, random.random()),
            Some(server),
            options.listen.clone(),
            Arc::new(TokioRuntime),
        )
        .map_err(failed)?;
        let node = LocalNode {
            id: options.identity.id(),
            cluster: options.identity.cluster().to_owned(),
            incarnation: random.random(),
            versions: options.versions,
        };
        tracing::info!(node = %node.id, cluster = node.cluster, address = %listen_address, "the mesh listens");
        let shared = Arc::new(Shared {
            endpoint,
            listen_address,
            node,
            limits: options.limits,
            timing: options.timing,
            handler: options.handler,
            rejections: Arc::default(),
            tasks: TaskTracker::new(),
            runtime,
            stop: CancellationToken::new(),
            kill: CancellationToken::new(),
            crashed: CancellationToken::new(),
            client: RwLock::new(client),
            routes: options.routes,
            alternatives: options.alternatives,
            wall_clock: options.wall_clock,
            state: Mutex::new(State::new(random, options.is_open)),
        });
        shared.spawn_lasting(serve::accept(shared.clone()));
        let mesh = Self { shared };
        mesh.set_members(options.members);
        Ok(mesh)
    }

    /// Resolves when a task that accepts or opens connections has panicked. The process should exit.
    pub async fn crashed(&self) {
        self.shared.crashed.cancelled().await;
    }

    /// Returns the address of the socket.
    #[must_use]
    pub fn local_addr(&self) -> SocketAddr {
        self.shared.listen_address
    }

    /// Returns the number of this node.
    #[must_use]
    pub fn id(&self) -> PeerId {
        self.shared.node.id
    }

    /// Sets the members of the cluster. Connections of removed members are closed in both
    /// directions. Members with a new address are connected again.
    pub fn set_members(&self, members: Members) {
        let shared = &self.shared;
        let mut state = shared.state();
        if !state.is_open && !shared.stop.is_cancelled() {
            state.retain_members(&members);
        }
        for (id, address) in members {
            dial::add_peer(shared, &mut state, id, address);
        }
    }

    /// Lets only members connect from now on. The next [`set_members`](Self::set_members) removes all others.
    pub fn close_membership(&self) {
        self.shared.state().is_open = false;
    }

    /// Returns the status of all other members, in the order of their numbers.
    #[must_use]
    pub fn peers(&self) -> Vec<PeerStatus> {
        let state = self.shared.state();
        let status = |(id, peer): (&PeerId, &Arc<Peer>)| peer.status(&state.incoming(*id));
        state.peers.iter().map(status).collect()
    }

    /// Returns how many bytes have arrived from a member. While a connection is open, this changes at least with
    /// each keep-alive.
    #[must_use]
    pub fn received_bytes(&self, from: PeerId) -> u64 {
        let state = self.shared.state();
        let peer = state.peers.get(&from);
        peer.map_or(0, |peer| peer.status(&state.incoming(from)).received_bytes)
    }

    /// Returns a random number that each process of a member chooses when it starts. `None`: not connected.
    #[must_use]
    pub fn process(&self, of: PeerId) -> Option<u64> {
        Some(self.shared.peer(of)?.main()?.incarnation)
    }

    /// Returns the address at which a member has answered. `None`: not connected.
    #[must_use]
    pub fn reached_at(&self, member: PeerId) -> Option<String> {
        Some(self.shared.peer(member)?.main()?.host.to_string())
    }

    /// Returns the time of a packet to a member and back, as the transport estimates it now. `None`: not connected.
    #[must_use]
    pub fn round_trip(&self, to: PeerId) -> Option<Duration> {
        Some(self.shared.peer(to)?.main()?.connection.rtt())
    }

    #[must_use]
    pub fn counters(&self) -> MeshCounters {
        self.shared.rejections.counters()
    }

    /// Replaces the certificate for new connections, in both directions. Open connections stay.
    ///
    /// # Errors
    /// The certificate belongs to another node or cluster, or TLS cannot use it. The old one then
    /// stays in use.
    pub fn replace_identity(&self, identity: Identity) -> Result<(), MeshError> {
        let shared = &self.shared;
        let node = &shared.node;
        if identity.id() != node.id || identity.cluster() != node.cluster {
            return Err(MeshError::OtherIdentity {
                expected: node.id,
                expected_cluster: node.cluster.clone(),
                found: identity.id(),
                found_cluster: identity.cluster().to_owned(),
            });
        }
        let Settings { client, server } = tls::settings(
            &identity,
            &shared.wall_clock,
            &shared.limits,
            &shared.timing,
        )?;
        *shared
            .client
            .write()
            .unwrap_or_else(PoisonError::into_inner) = client;
        shared.endpoint.set_server_config(Some(server));
        tracing::info!(node = %node.id, "the certificate was replaced");
        Ok(())
    }

    /// Closes all connections and waits until all tasks of the mesh have ended. Later calls fail.
    pub async fn shutdown(&self) {
        let shared = &self.shared;
        {
            // Under the lock, so that `set_members` cannot add peers afterwards.
            let mut state = shared.state();
            shared.stop.cancel();
            state.clear();
        }
        shared
            .endpoint
            .close(close::SHUTDOWN, b"the node is shutting down");
        shared.tasks.close();
        if timeout(GRACE, shared.tasks.wait()).await.is_err() {
            tracing::warn!("handlers did not end at shutdown; dropping them");
            shared.kill.cancel();
            shared.tasks.wait().await;
        }
        // Gives the endpoint time to send the reason to all peers.
        let _ = timeout(GRACE, shared.endpoint.wait_idle()).await;
    }
}
