//! Faults of Mesos, its agents and executors, of the store, and a full disk.

use std::time::Duration;

use anyhow::{Context, Result};
use rand::{RngExt, seq::IndexedRandom};

use super::stage::Stage;
use crate::availability::Loss;
use crate::history::FaultKind;

/// The node with the small disk.
pub(super) const SMALL_DISK: u64 = 1;

/// Kills an agent, every other time with everything that runs on it.
pub(super) async fn agent_kill(stage: &mut Stage) -> Result<()> {
    let agent = stage.random.random_range(1..=stage.settings.agents);
    let everything = stage.round.is_multiple_of(2);
    let what = if everything {
        "and everything that runs on it"
    } else {
        "but not for its executors"
    };
    stage.fault(
        FaultKind::Agent,
        &[],
        format!("SIGKILL for agent {agent}, {what}"),
    );
    stage.cluster.kill_agent(agent, everything).await?;
    stage.a_while(stage.settings.fault_ms * 2).await?;
    stage.cluster.start_agent(agent)?;
    stage.healed(format!("agent {agent} was started again"));
    Ok(())
}

/// Kills executors, one after the other.
pub(super) async fn executor_kill(stage: &mut Stage) -> Result<()> {
    for _ in 0..3 {
        let executors = stage.cluster.executors();
        if let Some(pid) = executors.choose(&mut stage.random) {
            stage.fault(
                FaultKind::Executor,
                &[],
                format!("SIGKILL for executor {pid}"),
            );
            stage.cluster.kill_process(*pid);
        }
        stage.a_while(1_000).await?;
    }
    stage.healed("no more executors are killed");
    Ok(())
}

/// Kills the Mesos master.
pub(super) async fn master_restart(stage: &mut Stage) -> Result<()> {
    let pools = stage.settings.pools().len();
    let pool = stage.random.random_range(0..pools);
    stage.fault(FaultKind::Master, &[], "SIGKILL for the Mesos master");
    stage.cluster.kill_master(pool).await?;
    stage.a_while(stage.settings.fault_ms).await?;
    stage.cluster.start_master(pool)?;
    stage.healed("the Mesos master was started again");
    Ok(())
}

/// Fills the disk of a node.
pub(super) async fn disk_full(stage: &mut Stage) -> Result<()> {
    stage.fault(
        FaultKind::Disk,
        &[SMALL_DISK],
        format!("the disk of node {SMALL_DISK} is full"),
    );
    let disk = stage.cluster.disk().context("no small disk is mounted")?;
    disk.fill()?;
    stage.hold().await?;
    let disk = stage.cluster.disk().context("no small disk is mounted")?;
    disk.free()?;
    stage.healed(format!("the disk of node {SMALL_DISK} has space again"));
    // By then, a node that gave up was started again.
    stage.pass(Duration::from_millis(1_500)).await
}

/// Cuts all coordinators off from a pool, whose steps continue.
pub(super) async fn pool_cut(stage: &mut Stage) -> Result<()> {
    let pool = stage.random.random_range(0..stage.settings.pools().len());
    let name = stage.settings.pool_name(pool);
    stage.fault(
        FaultKind::Master,
        &[],
        format!("the coordinators cannot reach pool {name}"),
    );
    stage.cluster.cut_pool(pool, true)?;
    stage
        .hold_without(&Loss {
            pools: vec![name],
            ..Loss::default()
        })
        .await?;
    stage.cluster.cut_pool(pool, false)?;
    stage.healed("the pool is reachable again");
    Ok(())
}

pub(super) async fn store_cut(stage: &mut Stage) -> Result<()> {
    stage.fault(
        FaultKind::Store,
        &[],
        "the coordinators cannot reach the store",
    );
    stage.cluster.exchange_stores(None)?;
    stage
        .hold_without(&Loss {
            store: true,
            ..Loss::default()
        })
        .await?;
    stage.cluster.exchange_stores(None)?;
    stage.healed("the store is reachable again");
    Ok(())
}
