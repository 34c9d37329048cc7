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
    let states = current_states(cluster).await;
    for other in other_nodes(cluster) {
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
