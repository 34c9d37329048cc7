//! Grants new data folders to nodes in [`standby`](crate::cluster::standby), and rebuilds their replicas.

use std::collections::BTreeMap;
use std::time::Duration;

use futures::future::join_all;
use meson_consensus::{NodeId, ShardId};

use super::Committed;
use super::members::{AddVoter, CATCH_UP_TIMEOUT, ReadReplicas};
use crate::cluster::standby::Outage;
use crate::foundation::error::EngineError;
use crate::foundation::topology::Topology;
use crate::routing::{Leader, Node};

const LOOK_EVERY: Duration = Duration::from_millis(500);
const ASK_WITHIN: Duration = Duration::from_secs(3);

/// Answers the requests for repairs. Never returns.
pub(super) async fn grant_all(leader: Leader) {
    let mut logged = BTreeMap::new();
    loop {
        tokio::time::sleep(LOOK_EVERY).await;
        for (node, outage) in leader.node.peer_table().outages() {
            let problem = grant(&leader, node, outage)
                .await
                .err()
                .map(|it| it.to_string());
            if logged.insert(node, problem.clone()).flatten() != problem
                && let Some(problem) = problem
            {
                tracing::warn!(%node, problem, "the repair of a node waits");
            }
        }
    }
}

async fn grant(leader: &Leader, node: NodeId, outage: Outage) -> Result<(), EngineError> {
    let Some(request) = outage.request else {
        return Ok(());
    };
    let refusal = |reason| EngineError::Unavailable {
        action: "repair the node",
        reason,
    };
    // Without its data, the node does not know that it belongs to a drill, and would launch steps.
    if leader.node.options().is_drill {
        return Err(refusal(
            "the cluster is a drill; restore it again".to_owned(),
        ));
    }
    let committed = Committed::read(leader).await?;
    let mut next = committed.topology.clone();
    if next
        .repairs
        .get(&node)
        .is_some_and(|it| it.incarnation == request)
    {
        return Ok(());
    }
    let shards = (0..next.layout.shards()).map(|number| async move {
        let shard = leader.node.consensus().shard(ShardId::new(number))?;
        leader
            .node
            .call_unless_lost(&shard, ReadReplicas {}, ASK_WITHIN)
            .await
            .ok()
    });
    let repair = next
        .plan_repair(
            node,
            &join_all(shards).await,
            (request, outage.reason),
            leader.node.now(),
        )
        .map_err(refusal)?;
    tracing::warn!(%node, reason = repair.reason, "repairing a node");
    next.repairs.insert(node, repair);
    committed.replace(next).await.map(drop)
}

/// Returns the replicas that can be rebuilt now.
pub(super) fn due(node: &Node, topology: &Topology) -> Vec<(NodeId, u16)> {
    // Between its removal from the only shard and its addition, a node is asked for no report.
    topology
        .due_repairs(|it| node.is_up(it) || !node.consensus().members().borrow().contains_key(&it))
}

/// Completes when a replica can be rebuilt.
pub(super) async fn become_due(node: &Node) {
    while due(node, &node.topology()).is_empty() {
        tokio::time::sleep(LOOK_EVERY).await;
    }
}

/// Rebuilds one replica after the other, which leaves the cluster most of its speed. One that fails does not stop the others.
pub(super) async fn rebuild_all(mut committed: Committed<'_>) -> Result<(), EngineError> {
    let own = &committed.leader.node;
    let mut outcome = Ok(());
    for (node, number) in due(own, &committed.topology) {
        let mut next = committed.topology.clone();
        let (Some(shard), Some(repair)) = (
            own.consensus().shard(ShardId::new(number)),
            next.repairs.get_mut(&node),
        ) else {
            let reason = format!("this node must restart to open shard {number}");
            outcome = Err(EngineError::Unavailable {
                action: "repair the node",
                reason,
            });
            continue;
        };
        let call = AddVoter {
            node,
            member: repair.member.clone(),
        };
        let is_wanted = || {
            let now = own.topology();
            now.folder_of(node) == committed.topology.folder_of(node)
                && due(own, &now).contains(&(node, number))
        };
        let given_up = async {
            while is_wanted() {
                tokio::time::sleep(LOOK_EVERY).await;
            }
        };
        let added = tokio::select! {
            biased;
            () = given_up => return Ok(()),
            added = own.call_unless_lost(&shard, call, CATCH_UP_TIMEOUT) => added,
        };
        if added.is_err() {
            outcome = added;
            continue;
        }
        repair.left.remove(&number);
        tracing::info!(%node, shard = number, left = repair.left.len(), "rebuilt a replica");
        committed = committed.replace(next).await?;
    }
    outcome
}
