//! Compares the releases of the coordinators: before a node starts, and before the cluster version is raised.
//!
//! Until the version is raised, every coordinator can go back to the previous release, because no
//! command was proposed that this release cannot read. So after an upgrade of all coordinators an
//! operator runs `mesonctl cluster upgrade`. A coordinator without a cluster raises the version by
//! itself.
//!
//! The operator chooses the time, because the defects of a release often appear under load, hours later.

use std::time::Duration;

use futures::future::join_all;
use meson_consensus::NodeId;
use meson_core::version::ClusterVersion;

use super::monitor::current_states;
use super::wire::fetch_state;
use super::{Cluster, other_nodes};
use crate::foundation::boxed;
use crate::foundation::coordinators::Coordinators;
use crate::foundation::error::EngineError;
use crate::machine::RELEASE;

const ANSWER_TIMEOUT: Duration = Duration::from_secs(1);

/// A running member whose release does not know the [floor](ClusterVersion::FLOOR).
#[derive(Debug, thiserror::Error)]
#[error(
    "cannot start release {RELEASE}: node {node} runs release {release}, which cannot work with it; \
     upgrade all coordinators to release {} first, or stop all of them and install release {RELEASE} on each",
    ClusterVersion::FLOOR.release().unwrap_or_default()
)]
pub struct OldMember {
    node: NodeId,
    release: String,
}

/// Asks the other members for their releases, before this node opens its data. It does not wait for those that are down:
/// an old one stops without loss when it gets a command that it cannot read.
///
/// # Errors
/// A member is too old.
#[boxed]
pub async fn refuse_old_members(peers: &dyn Coordinators) -> Result<(), OldMember> {
    let asked = peers.links().into_iter().map(|link| async move {
        let state = fetch_state(peers, link.node, ANSWER_TIMEOUT).await.ok()?;
        (state.knows < ClusterVersion::FLOOR).then_some(OldMember {
            node: link.node,
            release: state.version,
        })
    });
    let old = join_all(asked).await.into_iter().flatten().next();
    old.map_or(Ok(()), Err)
}

/// Returns whether all coordinators knew a cluster version at their last report.
pub(crate) fn is_possible(cluster: &Cluster, to: ClusterVersion) -> bool {
    other_nodes(cluster).into_iter().all(|node| {
        let peer = cluster.peer_table().get(node);
        peer.is_some_and(|peer| peer.state.knows >= to)
    })
}

/// Checks that all coordinators know a cluster version now. Since its last report, a coordinator
/// may have gone back to the previous release.
pub(crate) async fn check(cluster: &Cluster, to: ClusterVersion) -> Result<(), EngineError> {
    let (own, mut states) = (cluster.consensus().node_id(), current_states(cluster).await);
    // The node that has asked this leader may not know all members, for example during its repair.
    states.insert(own, cluster.own_state());
    for other in other_nodes(cluster).into_iter().chain([own]) {
        let reason = match states.get(&other) {
            None => format!("node {other} is down"),
            Some(state) if state.knows < to => format!(
                "node {other} runs release {}, which knows version {}",
                state.version, state.knows
            ),
            Some(_) => continue,
        };
        return Err(EngineError::BadInput {
            action: "raise the cluster version",
            reason,
            remedy: format!(
                "install release {} or later on every coordinator, and wait until all are up; if a node is lost, remove it with `mesonctl cluster remove`",
                to.release().unwrap_or("with this version")
            ),
        });
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use futures::future::BoxFuture;
    use meson_consensus::{FrameStream, NetworkError};

    use super::*;
    use crate::cluster::wire::encode;
    use crate::foundation::coordinators::{NoPeers, PeerLink, PeerTraffic};

    /// Node 1 is down. Node 2 reports the fields that all releases have, for the release with this cluster version.
    struct Peers(u32);

    #[derive(serde::Serialize)]
    enum OldAnswer {
        State {
            draining: bool,
            leads: Vec<u16>,
            version: String,
            knows: u32,
            clock: u64,
        },
    }

    type Reply<'a, T> = BoxFuture<'a, Result<T, NetworkError>>;

    impl Coordinators for Peers {
        fn call(&self, to: NodeId, body: Bytes, bulk: bool, limit: Duration) -> Reply<'_, Bytes> {
            if to.get() == 1 {
                return NoPeers.call(to, body, bulk, limit);
            }
            let state = OldAnswer::State {
                draining: false,
                leads: Vec::new(),
                version: format!("0.{}.0", self.0),
                knows: self.0,
                clock: 0,
            };
            Box::pin(async move { Ok(encode("a state", &state).unwrap()) })
        }

        fn open(&self, to: NodeId, opening: Bytes, limit: Duration) -> Reply<'_, FrameStream> {
            NoPeers.open(to, opening, limit)
        }

        fn history(&self, of: NodeId, limit: Duration) -> Reply<'_, Bytes> {
            NoPeers.history(of, limit)
        }

        fn links(&self) -> Vec<PeerLink> {
            let link = |node| PeerLink {
                node: NodeId::new(node),
                round_trip: None,
                problem: None,
            };
            [1, 2].map(link).into()
        }

        fn traffic(&self) -> Vec<PeerTraffic> {
            Vec::new()
        }
    }

    #[tokio::test]
    async fn only_a_running_member_below_the_floor_stops_a_start() {
        let refusal = refuse_old_members(&Peers(5)).await.unwrap_err().to_string();
        assert!(refusal.contains("node 2 runs release 0.5.0"), "{refusal}");
        refuse_old_members(&Peers(ClusterVersion::FLOOR.0))
            .await
            .unwrap();
    }
}
