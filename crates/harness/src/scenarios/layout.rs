//! Takes each distinct kind of part away, also the fatal ones, and compares what stops with the cluster's prediction.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use meson_protocol::api::{ClusterView, Loss as Prediction, PartKind, PoolView};
use rand::seq::IndexedRandom;
use tokio::time::Instant;

use super::stage::Stage;
use crate::availability::Loss;
use crate::cluster::{Directory, Http};
use crate::history::{FaultKind, What};
use crate::observe::Asker;
use crate::waiting::repeat;

/// Returns the cluster's prediction, as soon as its first node knows all nodes and replicas.
pub(super) async fn predict(
    http: &Http,
    directory: &Directory,
    limit: Duration,
) -> Result<Vec<Prediction>> {
    let asker = Asker { http, directory };
    repeat(Instant::now() + limit, async || {
        let view: ClusterView = asker.ask("/v1/cluster").await?;
        let is_known = view.nodes.iter().all(|it| it.state == "up")
            && view.shards.iter().all(|it| it.leader.is_some());
        ensure!(
            is_known,
            "some nodes or leaders are missing without a fault"
        );
        asker.ask("/v1/cluster/losses").await
    })
    .await
}

pub(super) async fn layout(stage: &mut Stage) -> Result<()> {
    try_parts(stage, |_| true).await
}

/// Tries one of each kind of these parts, the weaknesses first. Leaves out the kinds that an earlier round has tried.
pub(super) async fn try_parts(
    stage: &mut Stage,
    is_wanted: impl Fn(&Prediction) -> bool,
) -> Result<()> {
    let mut kinds = BTreeMap::<_, Vec<Prediction>>::new();
    for it in stage.predictions.iter().filter(|it| is_wanted(it)) {
        let sizes = [
            it.nodes.len(),
            it.stopped_shards.len(),
            it.stopped_pools.len(),
            it.stops.len(),
        ];
        let kind = (it.remedy.is_none(), it.kind, it.stops_cluster, sizes);
        kinds.entry(kind).or_default().push(it.clone());
    }
    for alike in kinds.into_values() {
        let is_tried = |what: &What| matches!(what, What::PartTried { part, .. } if alike.iter().any(|it| it.part() == *part));
        let Some(part) = alike
            .choose(&mut stage.random)
            .filter(|_| stage.recorder.count(is_tried) == 0)
        else {
            continue;
        };
        Box::pin(try_part(stage, part)).await?;
        if !stage.recovers().await? {
            break;
        }
    }
    Ok(())
}

async fn try_part(stage: &mut Stage, part: &Prediction) -> Result<()> {
    let kind = match part.kind {
        PartKind::Store => FaultKind::Store,
        PartKind::Pool => FaultKind::Master,
        _ => FaultKind::Kill,
    };
    let name = part.part();
    stage.fault(kind, &part.nodes, format!("{name} is lost"));
    take_away(stage, part).await?;
    stage.hold_without(&Loss::predicted(part)).await?;
    let deadline = Instant::now() + Duration::from_millis(stage.settings.recover_ms);
    let problem = repeat(deadline, async || compare(stage, part).await)
        .await
        .err();
    stage.recorder.note(What::PartTried {
        part: name.clone(),
        problem: problem.map(|it| format!("{it:#}")),
    });
    bring_back(stage, part).await?;
    stage.healed(format!("{name} is back"));
    Ok(())
}

/// Fails unless each surviving node sees exactly the predicted shards, pools and stores stop.
async fn compare(stage: &Stage, part: &Prediction) -> Result<()> {
    let (http, nodes) = (&stage.submitter.http, &stage.submitter.directory.nodes);
    for (node, url) in nodes.iter().filter(|(it, _)| !part.nodes.contains(it)) {
        let silent = || format!("node {node} does not answer");
        let view = stage.get(*node, "/v1/cluster").await;
        let view: ClusterView = view.ok().with_context(silent)?;
        let pools = stage.get(*node, "/v1/pools").await;
        let pools: Vec<PoolView> = pools.ok().with_context(silent)?;
        let workflows = http.get(&format!("{url}/v1/workflows")).await;
        let works = workflows.is_some_and(|it| it.status == 200);
        let sorted = |mut names: Vec<String>| {
            names.sort();
            names
        };
        let stopped = view.shards.iter().filter(|it| it.leader.is_none());
        let stopped = Vec::from_iter(stopped.map(|it| it.id));
        // The broker of a leader that has lost its majority stays connected, but can record no launch.
        let has_stopped =
            |it: &PoolView| !it.connected || it.shard.is_some_and(|it| stopped.contains(&it));
        let pools = sorted(
            pools
                .into_iter()
                .filter(has_stopped)
                .map(|it| it.name)
                .collect(),
        );
        let seen = (
            !works,
            stopped,
            pools,
            Vec::from_iter(
                view.stores
                    .into_iter()
                    .filter(|it| it.state != "up")
                    .map(|it| it.region),
            ),
        );
        let predicted = (
            part.stops_cluster,
            part.stopped_shards.clone(),
            sorted(part.stopped_pools.clone()),
            part.stores.clone(),
        );
        ensure!(
            seen == predicted,
            "node {node} sees {seen:?} instead of {predicted:?}: whether the cluster stops, and the stopped shards, pools and stores"
        );
    }
    Ok(())
}

/// Returns the masters of a part by their indexes, and their agents.
fn resources(stage: &Stage, part: &Prediction) -> (Vec<usize>, Vec<u64>) {
    let settings = &stage.settings;
    let pools = Vec::from_iter(
        (0..settings.pools().len()).filter(|it| part.pools.contains(&settings.pool_name(*it))),
    );
    let agents = (1..=settings.agents)
        .filter(|it| pools.contains(&settings.pool_of(*it)))
        .collect();
    (pools, agents)
}

fn exchange_stores(stage: &Stage, part: &Prediction) -> Result<()> {
    let mut regions = part
        .stores
        .iter()
        .map(|it| Some(it.as_str()).filter(|it| !it.is_empty()));
    regions.try_for_each(|it| stage.cluster.exchange_store(it))
}

/// Sends SIGKILL to the nodes, masters and agents of a part, and makes its stores unreadable.
pub(super) async fn take_away(stage: &mut Stage, part: &Prediction) -> Result<()> {
    for node in &part.nodes {
        stage.cluster.kill_node(*node).await?;
    }
    let (pools, agents) = resources(stage, part);
    for pool in pools {
        stage.cluster.kill_master(pool).await?;
    }
    for agent in agents {
        stage.cluster.kill_agent(agent, true).await?;
    }
    exchange_stores(stage, part)
}

pub(super) async fn bring_back(stage: &mut Stage, part: &Prediction) -> Result<()> {
    exchange_stores(stage, part)?;
    let (pools, agents) = resources(stage, part);
    for pool in pools {
        stage.cluster.start_master(pool)?;
        stage.cluster.wait_for_master(pool).await?;
    }
    for agent in agents {
        stage.cluster.start_agent(agent)?;
    }
    part.nodes
        .iter()
        .try_for_each(|it| stage.cluster.start_node(*it))
}
