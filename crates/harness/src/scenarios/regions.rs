//! Loses a region: its coordinators, its resources, or both together with its store.

use std::time::Duration;

use anyhow::Result;
use tokio::time::Instant;

use super::{independence::Independence, networks::heal, stage::Stage};
use crate::{
    availability::Loss,
    history::{FaultKind, What},
    load::at_home,
    settings::Settings,
};

/// Pause between two checks of a run.
const CHECK_INTERVAL: Duration = Duration::from_millis(250);

/// The lost region.
struct Region {
    name: String,
    nodes: Vec<u64>,
    agents: Vec<u64>,
    /// The indexes of its own Mesos masters.
    pools: Vec<usize>,
}

impl Region {
    /// Chooses a region that has resources, if there is one.
    fn choose(stage: &mut Stage) -> Self {
        let pools = stage.settings.pools();
        let own: Vec<u64> = stage
            .others(&[])
            .into_iter()
            .filter(|node| {
                pools
                    .iter()
                    .any(|pool| pool == stage.settings.region(*node))
            })
            .collect();
        // Global runs cannot continue without a majority.
        let survivable = survivable(&stage.settings);
        let own: Vec<u64> = own
            .into_iter()
            .filter(|it| survivable.contains(it))
            .collect();
        let own = if own.is_empty() { survivable } else { own };
        let node = stage.one_of(&own).unwrap_or_else(|| stage.any_node());
        let settings = &stage.settings;
        let name = settings.region(node).to_owned();
        let here = |number: &u64| settings.region(*number) == name;
        Self {
            nodes: (1..=settings.nodes).filter(here).collect(),
            agents: (1..=settings.agents)
                .filter(|it| pools[settings.pool_of(*it)] == name)
                .collect(),
            pools: (0..pools.len()).filter(|it| pools[*it] == name).collect(),
            name,
        }
    }
}

/// Loses a region in three ways in turn: cut off from the others, with everything in it, and only its
/// resources.
pub(super) async fn regions(stage: &mut Stage) -> Result<()> {
    let region = Region::choose(stage);
    match (stage.turn % 3, region.pools.first()) {
        (1, _) => Box::pin(cut_off(stage, &region)).await,
        (0, Some(_)) => lose_resources(stage, &region).await,
        _ => Box::pin(lose_everything(stage, &region)).await,
    }
}

/// Starts a run of each kind in the region, for the fault to interrupt.
async fn occupy(stage: &mut Stage, region: &Region) -> Result<()> {
    for kind in ["regional", "global"] {
        submit(stage, region, kind, 'b').await?;
    }
    stage.a_while(1_500).await
}

async fn cut_off(stage: &mut Stage, region: &Region) -> Result<()> {
    let (name, nodes) = (&region.name, &region.nodes);
    let independence = Box::pin(Independence::prepare(stage, name)).await?;
    occupy(stage, region).await?;
    let text = format!("region {name} is cut off with nodes {nodes:?}");
    stage.fault(FaultKind::Partition, nodes, text);
    stage.cluster.network().split(&[nodes]);
    stage.probe(nodes, 'a').await;
    hold(stage, region, nodes, false).await?;
    stage.probe(nodes, 'b').await;
    if let Some(check) = &independence {
        check.during_cut(stage).await?;
    }
    heal(stage)
}

async fn lose_everything(stage: &mut Stage, region: &Region) -> Result<()> {
    let (name, nodes) = (&region.name, &region.nodes);
    let independence = Box::pin(Independence::prepare(stage, name)).await?;
    if let Some(check) = &independence {
        check.before_loss(stage).await;
    }
    occupy(stage, region).await?;
    let text = format!("region {name} is lost: SIGKILL for nodes {nodes:?} and all its resources");
    stage.fault(FaultKind::Kill, nodes, text);
    for node in nodes {
        stage.cluster.kill_node(*node).await?;
    }
    kill_resources(stage, region).await?;
    exchange_store(stage, region)?;
    hold(stage, region, nodes, true).await?;
    if let Some(check) = &independence {
        check.during_loss(stage).await;
    }
    exchange_store(stage, region)?;
    start_resources(stage, region).await?;
    for node in nodes {
        stage.cluster.start_node(*node)?;
    }
    stage.healed(format!("region {name} is back"));
    Ok(())
}

/// Does nothing unless the region has its own store.
fn exchange_store(stage: &Stage, region: &Region) -> Result<()> {
    if stage.settings.stores.contains(&region.name) {
        stage.cluster.exchange_store(Some(&region.name))?;
    }
    Ok(())
}

async fn lose_resources(stage: &mut Stage, region: &Region) -> Result<()> {
    occupy(stage, region).await?;
    let name = &region.name;
    let text =
        format!("the resources of region {name} are lost: SIGKILL for its masters and agents");
    stage.fault(FaultKind::Master, &[], text);
    kill_resources(stage, region).await?;
    hold(stage, region, &[], true).await?;
    start_resources(stage, region).await?;
    stage.healed(format!("the resources of region {name} are back"));
    Ok(())
}

/// Returns the nodes of the regions without which a majority is left.
pub(super) fn survivable(settings: &Settings) -> Vec<u64> {
    let size = |node: &u64| {
        (1..=settings.nodes)
            .filter(|it| settings.region(*it) == settings.region(*node))
            .count() as u64
    };
    (1..=settings.nodes)
        .filter(|node| 2 * size(node) < settings.nodes)
        .collect()
}

async fn hold(
    stage: &mut Stage,
    region: &Region,
    nodes: &[u64],
    has_lost_pools: bool,
) -> Result<()> {
    let pools = region
        .pools
        .iter()
        .filter(|_| has_lost_pools)
        .map(|it| stage.settings.pool_name(*it))
        .collect();
    let (settings, name) = (&stage.settings, &region.name);
    let regional_store = has_lost_pools && !nodes.is_empty() && settings.stores.contains(name);
    // A pool in a region without a store writes to the default one.
    let store = regional_store
        && settings.default_store.as_ref() == Some(name)
        && settings
            .pools()
            .iter()
            .any(|it| !settings.stores.contains(it));
    stage
        .hold_without(&Loss {
            store,
            regional_store,
            pools,
            ..Loss::of(nodes)
        })
        .await?;
    // Otherwise the steps have no other region.
    if stage.settings.pool_regions().len() > 1 {
        goes_on(stage, region).await?;
    }
    Ok(())
}

/// Does nothing unless the region has its own resources.
async fn kill_resources(stage: &mut Stage, region: &Region) -> Result<()> {
    for pool in &region.pools {
        stage.cluster.kill_master(*pool).await?;
    }
    for agent in &region.agents {
        stage.cluster.kill_agent(*agent, true).await?;
    }
    Ok(())
}

async fn start_resources(stage: &mut Stage, region: &Region) -> Result<()> {
    for pool in &region.pools {
        stage.cluster.start_master(*pool)?;
        stage.cluster.wait_for_master(*pool).await?;
    }
    for agent in &region.agents {
        stage.cluster.start_agent(*agent)?;
    }
    Ok(())
}

/// Submits a run that is at home in the region to nodes elsewhere. Returns its id if it was acknowledged.
/// `moment` distinguishes the runs of a round.
async fn submit(
    stage: &Stage,
    region: &Region,
    kind: &str,
    moment: char,
) -> Result<Option<String>> {
    let workflow = at_home(kind, &region.name);
    let workload = &stage.submitter.workload;
    if !workload.definitions().contains_key(&workflow) {
        return Ok(None);
    }
    let run = workload.run_id(
        &workflow,
        &format!("{:x}r{}{moment}", stage.seed, stage.round),
    );
    let others = stage.others(&region.nodes);
    let acknowledged = stage.submitter.submit(&run, &workflow, &others).await?;
    Ok(acknowledged.then_some(run))
}

/// Checks that a global run whose steps may move ends while the region is lost.
async fn goes_on(stage: &mut Stage, region: &Region) -> Result<()> {
    let workflow = at_home("global", &region.name);
    if !stage
        .submitter
        .workload
        .definitions()
        .contains_key(&workflow)
    {
        return Ok(());
    }
    let began = Instant::now();
    let limit = Duration::from_millis(stage.settings.recover_ms);
    let run = submit(stage, region, "global", 'w').await?;
    while let Some(run) = &run {
        if stage.submitter.state(run).await.as_deref() == Some("succeeded") {
            let after_ms = u64::try_from(began.elapsed().as_millis())?;
            stage.recorder.note(What::WentOn { after_ms });
            return Ok(());
        }
        if began.elapsed() > limit {
            break;
        }
        stage.pass(CHECK_INTERVAL).await?;
    }
    let run = run.unwrap_or_else(|| format!("a run of {workflow}"));
    stage.recorder.note(What::StoodStill {
        text: format!(
            "{run} did not end within {} s while region {} was lost",
            limit.as_secs(),
            region.name
        ),
    });
    Ok(())
}
