//! `mesond install --lost`: takes lost nodes out of the cluster, before the node gets its new file.
//!
//! ```text
//!   shards without a leader? ──► recover ──► the file lists the nodes?  yes: remove them
//!                                                                       no:  apply its groups, pools and stores
//! ```
//!
//! Each step looks at the cluster first. So the command can be repeated, and on further machines it finds nothing to do.

use std::path::Path;
use std::time::Duration;

use meson_engine::error::listed;
use meson_protocol::api::{ClusterShape, ClusterView, Group, ShapePlan, ShapeView, ShardView};
use reqwest::Method;
use tokio::time::{Instant, sleep};

use super::emergency::Node;
use super::{refusal, service};
use crate::config::Config;
use crate::nodes::{Nodes, successful};
use crate::topology;

const SHAPE: &str = "/v1/cluster/shape";
/// The time for elections after a start, and for a move that has a problem.
const PATIENCE: Duration = Duration::from_secs(90);
const POLL: Duration = Duration::from_millis(500);

/// `next` is the new configuration.
pub(super) async fn give_up(node: &Node<'_>, lost: &[u64], next: &Path) -> anyhow::Result<()> {
    let nodes = service::nodes(node.number)?;
    let view: Option<ClusterView> = nodes.get(nodes.own, "/v1/cluster").await.ok();
    let mut members = view.iter().flat_map(|it| &it.nodes);
    if let Some(alive) = members.find(|it| lost.contains(&it.id) && it.state != "down") {
        let id = alive.id;
        return Err(refusal(format!(
            "node {id} is running; take it out of --lost, or wait some seconds if it has just failed"
        )));
    }
    // After their removal, a shard without a leader is only in an election.
    let has_lost = |view: &ClusterView| view.nodes.iter().any(|it| lost.contains(&it.id));
    if let Some(other) = view
        .as_ref()
        .filter(|it| has_lost(it))
        .and_then(|it| witness(it, lost, nodes.own))
    {
        return Err(refusal(format!(
            "node {other} has the last replicas of the lost nodes; run this command there first"
        )));
    }
    let (host, named) = (node.host, listed(lost));
    if view.is_none_or(|it| has_lost(&it) && !leaderless(&it, lost).is_empty())
        && host.begins(&format!(
            "stop the node, and let its shards continue without nodes {named}"
        ))
    {
        node.recover(lost)?;
    }
    if !host.begins(&format!("take nodes {named} out of the cluster")) {
        return Ok(());
    }
    let shape = wait_for_leaders(&nodes, lost).await?;
    let config = Config::read(next, Some(node.number))?;
    let mut stated = config.cluster.iter().flat_map(|it| &it.members);
    if !stated.any(|it| lost.contains(&it.id)) {
        return apply(&nodes, shape, &config, lost).await;
    }
    for member in shape.members.iter().filter(|it| lost.contains(&it.id)) {
        let path = format!("/v1/cluster/nodes/{}", member.id);
        let request = nodes.request(Method::DELETE, nodes.own, &path);
        let removed = successful(request.timeout(PATIENCE).send().await?).await;
        removed.map_err(refusal)?;
    }
    Ok(())
}

/// Includes a shard whose leader has not yet noticed the loss of its majority.
fn leaderless(view: &ClusterView, lost: &[u64]) -> Vec<u16> {
    let works = |it: &ShardView| {
        let left = it.replicas.iter().filter(|it| !lost.contains(it));
        it.leader.is_some_and(|it| !lost.contains(&it)) && left.count() * 2 > it.replicas.len()
    };
    let shards = view.shards.iter().filter(|it| !works(it));
    shards.map(|it| it.id).collect()
}

/// Returns a survivor with a replica of the shards without a leader, if the `own` node has none.
fn witness(view: &ClusterView, lost: &[u64], own: u64) -> Option<u64> {
    let stopped = leaderless(view, lost);
    let shards = view.shards.iter().filter(|it| stopped.contains(&it.id));
    let mut replicas = Vec::from_iter(shards.flat_map(|it| it.replicas.iter().copied()));
    // A node knows the replicas of such a shard only if it has one.
    for (group, shards) in Group::numbered(&view.groups) {
        if stopped.iter().any(|it| shards.contains(it)) {
            replicas.extend(&group.witnesses);
        }
    }
    replicas.retain(|it| !lost.contains(it));
    replicas
        .first()
        .copied()
        .filter(|_| !replicas.contains(&own))
}

async fn wait_for_leaders(nodes: &Nodes, lost: &[u64]) -> anyhow::Result<ShapeView> {
    let began = Instant::now();
    loop {
        let shape = async {
            let shards = leaderless(&nodes.get(nodes.own, "/v1/cluster").await?, lost);
            anyhow::ensure!(
                shards.is_empty(),
                "shards {} have no leader; if the lines above name another node, run this command there first",
                listed(&shards)
            );
            nodes.get(nodes.own, SHAPE).await
        };
        match shape.await {
            Err(_) if began.elapsed() < PATIENCE => sleep(POLL).await,
            shape => return shape.map_err(refusal),
        }
    }
}

/// Gives the cluster the groups, pools and stores of a configuration. Its other members stay, even if the file lacks them.
async fn apply(
    nodes: &Nodes,
    ShapeView { mut members, .. }: ShapeView,
    config: &Config,
    lost: &[u64],
) -> anyhow::Result<()> {
    members.retain(|it| !lost.contains(&it.id));
    let shape = ClusterShape {
        members,
        groups: config.stated_groups().unwrap_or_default(),
        places: Some(topology::places(config)),
    };
    let request = nodes.request(Method::PUT, nodes.own, &format!("{SHAPE}?give_up=true"));
    let answer = successful(request.timeout(PATIENCE).json(&shape).send().await?).await;
    let plan: ShapePlan = answer.map_err(refusal)?.json().await?;
    if !plan.must_move.is_empty() {
        println!(
            "warning  these workflows start no run: {}; deploy them again with another `region` or `pool`",
            listed(&plan.must_move)
        );
    }
    let mut worked = Instant::now();
    while let Some(id) = plan.change {
        sleep(POLL).await;
        let problem = match nodes.get::<ShapeView>(nodes.own, SHAPE).await {
            Ok(view) if view.finished >= id => break,
            Ok(ShapeView { change, .. }) => change.map_or_else(
                || Some("the change was cancelled".to_owned()),
                |it| it.problem,
            ),
            Err(error) => Some(format!("{error:#}")),
        };
        match problem {
            None => worked = Instant::now(),
            Some(problem) if worked.elapsed() > PATIENCE => {
                return Err(refusal(format!(
                    "{problem}; mend that, and repeat this command"
                )));
            }
            Some(_) => {}
        }
    }
    Ok(())
}
