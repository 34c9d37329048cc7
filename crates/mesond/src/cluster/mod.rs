//! Connects a coordinator with the other members of its cluster.
//!
//! Consensus and engine send messages through traits that [`link`] implements with the mesh, the QUIC
//! connections between coordinators. [`router`] passes incoming messages to them. [`bootstrap`] is the engine's
//! module that decides how a node without data starts: it begins a new cluster, or it joins the existing one.
//!
//! ```text
//!   this coordinator                                   another coordinator
//!   consensus ──┐                                      ┌──► consensus
//!   engine ─────┼──► link ──► mesh ═══ QUIC ═══ mesh ──► router ──┼──► engine
//!   bootstrap ──┘                                      └──► bootstrap
//! ```
//!
//! Imports: `config`, `folder`, `system`, `topology` and the libraries.

mod link;
mod router;

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context;
use meson_api::Starting;
use meson_certs::{Identity, PeerId};
use meson_consensus::{ConsensusNode, Members, NodeId, Options};
use meson_engine::bootstrap::{self, Forecast, Newcomer};
use meson_engine::error::EngineError;
use meson_engine::standby::Outage;
use meson_engine::{AtLimit, Engine, Topology};
use meson_transport::{Mesh, MeshOptions};

use self::link::Link;
use self::router::Router;
use crate::config::{Cluster, Config};
use crate::folder::DataFolder;
use crate::{system, topology};

/// Maximum size of a message: a bundle of 16 MiB, and its envelope.
const MAX_CALL_BYTES: usize = 24 << 20;
/// Interval of attempts to register this node.
const RETRY_EVERY: Duration = Duration::from_secs(1);

/// This coordinator as a member of a cluster.
pub(crate) struct ClusterNode {
    mesh: Mesh,
    link: Arc<Link>,
    router: Arc<Router>,
    /// The members in the configuration. Used until the node has received the replicated list.
    founders: Members,
    /// See [`Notes::lost`](crate::notes::Notes::lost).
    lost: BTreeSet<u64>,
}

impl ClusterNode {
    /// Connects to the other coordinators. Until [`serve`](Self::serve), this node only answers bootstrap
    /// requests.
    pub(crate) fn join_mesh(
        config: &Config,
        cluster: &Cluster,
        identity: Identity,
        mut founders: Members,
        lost: BTreeSet<u64>,
        outage: Option<&Outage>,
    ) -> anyhow::Result<Self> {
        let listen: SocketAddr = cluster
            .listen
            .parse()
            .context("invalid address in cluster.listen")?;
        founders.retain(|node, _| !lost.contains(&node.get()));
        let has_data = !ConsensusNode::is_new(config.node.data.join("shards"));
        let router = Arc::new(Router::new(has_data, outage.cloned(), lost.clone()));
        let routes = cluster.routes().into_iter();
        let mut options = MeshOptions::new(
            identity,
            meson_transport::bind(listen)?,
            addresses(&founders),
            system::seed(),
            Arc::clone(&router) as Arc<dyn meson_transport::Handler>,
        );
        options.is_open = cluster.join;
        options.alternatives = addresses(&founders);
        options.limits.call_bytes = MAX_CALL_BYTES;
        // Resting shards rely on it.
        let keep_alive = options.timing.keep_alive;
        options.timing.sign_of_life = keep_alive.min(2 * cluster.timing().heartbeat);
        options.routes = routes
            .map(|(node, addr)| (PeerId::new(node), addr))
            .collect();
        let mesh = Mesh::start(options).context("cannot listen for other coordinators")?;
        Ok(Self {
            link: Arc::new(Link::new(mesh.clone(), lost.clone())),
            mesh,
            router,
            founders,
            lost,
        })
    }

    pub(crate) fn mesh(&self) -> Mesh {
        self.mesh.clone()
    }

    pub(crate) fn link(&self) -> Arc<Link> {
        Arc::clone(&self.link)
    }

    /// Returns the topology, and the options for opening the data of this node. A node without data first waits until
    /// [`bootstrap`] has decided how it starts, and reports the reason through `starting`.
    pub(crate) async fn prepare(
        &self,
        config: &Config,
        cluster: &Cluster,
        starting: &Starting,
    ) -> anyhow::Result<(Topology, Options)> {
        let folder = DataFolder::open(&config.node.data)?;
        let pinned = folder.pinned();
        let newcomer = self.newcomer(config, cluster, &pinned);
        let report = |reason: String| starting.set_reason(reason);
        let decided = folder.guard(Some(folder.stamp()), newcomer.decide(report));
        let (start_mode, incarnation) = decided.await??;
        starting.set_reason("it is opening its data");
        // A new member has just received the topology.
        let (topology, options) = topology::of_node(config)?;
        let options = Options {
            members: self.founders.clone(),
            start_mode,
            incarnation,
            timing: cluster.timing(),
            network: self.link(),
            ..options
        };
        Ok((topology, options))
    }

    /// Returns what [`Self::prepare`] would do now without data.
    pub(crate) async fn forecast(&self, config: &Config, cluster: &Cluster) -> Forecast {
        self.newcomer(config, cluster, &config.node.data)
            .forecast()
            .await
    }

    fn newcomer<'a>(
        &'a self,
        config: &'a Config,
        cluster: &Cluster,
        pinned: &'a Path,
    ) -> Newcomer<'a> {
        Newcomer {
            node: NodeId::new(config.node.id),
            data: &config.node.data,
            pinned,
            members: &self.founders,
            joins: cluster.join,
            peers: &*self.link,
        }
    }

    /// Starts to answer all requests of other coordinators.
    pub(crate) fn serve(&self, consensus: &ConsensusNode, engine: &Engine, data: &Path) {
        self.router.connect(consensus, engine);
        let (jobs, input) = (engine.jobs(), (consensus.clone(), data.to_owned()));
        jobs.start("record first data", AtLimit::FailNode, input, |it| {
            bootstrap::record_first_data(it.0, it.1)
        });
        let (founders, lost) = (self.founders.clone(), self.lost.clone());
        let input = (self.mesh(), consensus.clone(), founders, lost);
        jobs.start("follow members", AtLimit::FailNode, input, follow_members);
    }

    /// Closes the connections to other coordinators.
    pub(crate) async fn leave(&self) {
        self.router.disconnect();
        self.mesh.shutdown().await;
    }
}

/// Registers this node. Resolves with the reason if the cluster knows the node number with another data folder.
pub(crate) async fn wait_for_node_id_conflict(engine: Engine) -> String {
    loop {
        match engine.register().await {
            Ok(()) => return std::future::pending().await,
            Err(error @ EngineError::NodeTaken { .. }) => {
                return format!("{error}; {}", error.remedy());
            }
            // Without a leader, this node cannot commit anything, so a late answer does no harm.
            Err(error) => tracing::debug!(%error, "cannot register the node yet"),
        }
        tokio::time::sleep(RETRY_EVERY).await;
    }
}

fn addresses(members: &Members) -> BTreeMap<PeerId, String> {
    members
        .iter()
        .map(|(node, member)| (PeerId::new(node.get()), member.addr.clone()))
        .collect()
}

/// Updates the addresses in the mesh when members change. A node that has not received the list of members
/// yet also uses the members in its configuration.
async fn follow_members(
    (mesh, consensus, configured, lost): (Mesh, ConsensusNode, Members, BTreeSet<u64>),
) {
    let mut members = consensus.members();
    loop {
        let mut known = members.borrow_and_update().clone();
        if known
            .get(&consensus.node_id())
            .is_some_and(|it| it.folder == consensus.folder())
        {
            mesh.close_membership();
        } else {
            for (node, member) in &configured {
                known.entry(*node).or_insert_with(|| member.clone());
            }
        }
        known.retain(|node, _| !lost.contains(&node.get()));
        mesh.set_members(addresses(&known));
        if members.changed().await.is_err() {
            return;
        }
    }
}
