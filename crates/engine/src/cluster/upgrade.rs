//! Checks before the cluster version is raised.
//!
//! Until the version is raised, every coordinator can go back to the previous release, because no
//! command was proposed that this release cannot read. So after an upgrade of all coordinators an
//! operator runs `mesonctl cluster upgrade`. A coordinator without a cluster raises the version by
//! itself.
//!
//! The operator chooses the time, because the defects of a release often appear under load, hours later.

use meson_core::version::ClusterVersion;

use super::monitor::current_states;
use super::{Cluster, other_nodes};
use crate::foundation::error::EngineError;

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
