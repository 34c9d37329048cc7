//! Loses a region: its coordinators, its resources, or both together with its store.

use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::Result;
use meson_protocol::api::{Loss as Region, PartKind};
use tokio::time::Instant;

use super::layout::{bring_back, take_away, try_parts};
use super::{independence::Independence, networks::heal, stage::Stage};
use crate::{
    availability::Loss,
    history::{FaultKind, What},
    load::at_home,
};

/// Pause between two checks of a run.
const CHECK_INTERVAL: Duration = Duration::from_millis(250);

/// Chooses a region without which a majority is left. It has resources, if such a region has any.
fn choose(stage: &mut Stage) -> Option<Region> {
    let mut regions = stage.predictions.clone();
    regions.retain(|it| it.kind == PartKind::Region && !it.stops_cluster);
    if regions.iter().any(|it| !it.pools.is_empty()) {
        regions.retain(|it| !it.pools.is_empty());
    }
    let nodes = BTreeSet::from_iter(regions.iter().flat_map(|it| it.nodes.clone()));
    let node = stage.one_of(&Vec::from_iter(nodes))?;
    regions.into_iter().find(|it| it.nodes.contains(&node))
}

/// Loses a region in three ways in turn: cut off from the others, with everything in it, and only its
/// resources. First, it loses each kind of region that the layout should survive, and does not.
pub(super) async fn regions(stage: &mut Stage) -> Result<()> {
    try_parts(stage, |it| {
        it.kind == PartKind::Region && it.remedy.is_some()
    })
    .await?;
    let Some(region) = choose(stage) else {
        return Ok(());
    };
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
    hold(stage, region, &Loss::of(nodes)).await?;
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
    take_away(stage, region).await?;
    hold(stage, region, &Loss::predicted(region)).await?;
    if let Some(check) = &independence {
        check.during_loss(stage).await;
    }
    bring_back(stage, region).await?;
    stage.healed(format!("region {name} is back"));
    Ok(())
}

async fn lose_resources(stage: &mut Stage, region: &Region) -> Result<()> {
    occupy(stage, region).await?;
    let name = &region.name;
    let text =
        format!("the resources of region {name} are lost: SIGKILL for its masters and agents");
    stage.fault(FaultKind::Master, &[], text);
    let resources = Region {
        nodes: Vec::new(),
        stores: Vec::new(),
        pools_without_store: Vec::new(),
        ..region.clone()
    };
    take_away(stage, &resources).await?;
    hold(stage, region, &Loss::predicted(&resources)).await?;
    bring_back(stage, &resources).await?;
    stage.healed(format!("the resources of region {name} are back"));
    Ok(())
}

async fn hold(stage: &mut Stage, region: &Region, loss: &Loss) -> Result<()> {
    stage.hold_without(loss).await?;
    // Otherwise the steps have no other region.
    if stage.settings.pool_regions().len() > 1 {
        goes_on(stage, region).await?;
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
