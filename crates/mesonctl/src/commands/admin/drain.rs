//! `mesonctl cluster drain`: moves leadership off a node, and finds out whether the node can stop.

use std::time::Duration;

use meson_protocol::api::{ClusterView, Danger, DrainNode, Loss, PartKind, ShardView};
use serde_json::Value;

use crate::api::client::Client;
use crate::api::patience::with_jitter;
use crate::failure::Failure;

const DRAIN_POLL: Duration = Duration::from_millis(200);
/// Together 20 seconds.
const DRAIN_POLLS: u32 = 100;
const DANGER_POLL: Duration = Duration::from_secs(1);
/// Together the time for an election. A shard without a leader may still elect the drained node.
const ELECTION_POLLS: u32 = 15;

pub(super) async fn set(client: &Client, node: u64, on: bool) -> Result<(), Failure> {
    let path = format!("/v1/cluster/nodes/{node}/drain");
    let _: Value = client.post(&path, &DrainNode { on }).await?;
    Ok(())
}

/// Drains a node. Fails if a shard needs it. With `wait`, waits until none does.
pub(super) async fn run(client: &Client, node: u64, wait: bool) -> Result<(), Failure> {
    let patient = client.patient(format!("the drain of node {node} continues"));
    loop {
        if wait {
            wait_until_safe(client, node).await?;
            let ClusterView { nodes, shards, .. } = patient.cluster().await?;
            // A node that has just started can lead before its first report.
            let leads = shards.iter().any(|it| it.leader == Some(node));
            if !leads && nodes.iter().any(|it| it.id == node && it.state == "down") {
                return Ok(());
            }
        }
        set(client, node, true).await?;
        wait_until_drained(&patient, node).await?;
        match danger_of(&patient, node).await? {
            None => return Ok(()),
            // Another command may have drained another node at the same time, and now waits for this one.
            Some(_) if wait => {
                set(client, node, false).await?;
                tokio::time::sleep(with_jitter(DANGER_POLL)).await;
            }
            Some(danger) if danger.is_lasting => return Err(lasting(&danger)),
            Some(Danger { message, .. }) => {
                return Err(Failure::unreachable(format!(
                    "node {node} leads no shards, but do not stop it now: {message}; wait with `mesonctl cluster drain {node} --wait`"
                )));
            }
        }
    }
}

fn lasting(danger: &Danger) -> Failure {
    Failure::input(format!(
        "{}; add a node or a witness, or accept a pause and stop the node without a drain",
        danger.message
    ))
}

/// Returns a warning for each node that is needed only because others are missing.
pub(super) async fn warnings(
    client: &Client,
    cluster: &ClusterView,
) -> Result<Vec<String>, Failure> {
    if cluster.is_cut_off || cluster.nodes.len() < 2 {
        return Ok(Vec::new());
    }
    let dangers = losses(client).await?.into_iter().filter_map(|it| it.danger);
    let dangers = dangers.filter(|it| !it.missing.is_empty());
    Ok(dangers.map(|it| it.message).collect())
}

async fn losses(client: &Client) -> Result<Vec<Loss>, Failure> {
    client.get("/v1/cluster/losses", &[]).await
}

/// Returns `None` if the node can stop. So can one that does not exist, for which the drain has the better error.
async fn danger_of(client: &Client, node: u64) -> Result<Option<Danger>, Failure> {
    let mut losses = losses(client).await?.into_iter();
    let loss = losses.find(|it| it.kind == PartKind::Node && it.nodes == [node]);
    Ok(loss
        .and_then(|it| it.danger)
        .filter(|it| !it.shards.is_empty()))
}

async fn wait_until_safe(client: &Client, node: u64) -> Result<(), Failure> {
    let client = client.patient(format!("do not stop node {node} yet"));
    let mut shown = Vec::new();
    while let Some(danger) = danger_of(&client, node).await? {
        if danger.is_lasting {
            return Err(lasting(&danger));
        }
        // The shards change with each step of a repair.
        if !shown.contains(&danger.missing) {
            eprintln!("waiting: {}", danger.message);
            shown.push(danger.missing);
        }
        tokio::time::sleep(DANGER_POLL).await;
    }
    Ok(())
}

async fn wait_until_drained(client: &Client, node: u64) -> Result<(), Failure> {
    for poll in 0..DRAIN_POLLS {
        let cluster = client.cluster().await?;
        let has_moved = |it: &ShardView| it.leader.map_or(poll >= ELECTION_POLLS, |it| it != node);
        if cluster.shards.iter().all(has_moved) {
            return Ok(());
        }
        tokio::time::sleep(DRAIN_POLL).await;
    }
    let danger = danger_of(client, node).await?;
    let danger = danger.map_or_else(String::new, |it| format!("; {}", it.message));
    Err(Failure::unreachable(format!(
        "node {node} still leads shards, because no other node can lead them now{danger}; check `mesonctl cluster status`"
    )))
}
