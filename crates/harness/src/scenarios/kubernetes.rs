//! Faults while steps run on Kubernetes.

use anyhow::{Context, Result};
use nix::sys::signal::Signal;
use tokio::task::block_in_place;

use super::{processes::leader_kill, stage::Stage};
use crate::history::FaultKind;
use crate::servers::KubernetesServer;

const API_SERVER: &str = "kube-apiserver";

/// One fault after the other, and then two at once.
pub(super) async fn kubernetes(stage: &mut Stage) -> Result<()> {
    match stage.round % 4 {
        1 => silent_api_server(stage).await,
        2 => drain(stage).await,
        3 => leader_kill(stage).await,
        _ => {
            on(stage)?.signal(API_SERVER, Signal::SIGKILL);
            leader_kill(stage).await
        }
    }
}

fn on(stage: &Stage) -> Result<&dyn KubernetesServer> {
    let kubernetes = stage.cluster.kubernetes();
    kubernetes.context("steps do not run on Kubernetes")
}

/// Stops the API server. Its connections stay open.
async fn silent_api_server(stage: &mut Stage) -> Result<()> {
    stage.fault(FaultKind::Master, &[], "SIGSTOP for the API server");
    on(stage)?.signal(API_SERVER, Signal::SIGSTOP);
    stage.hold().await?;
    on(stage)?.signal(API_SERVER, Signal::SIGCONT);
    stage.healed("the API server continues");
    Ok(())
}

/// Drains the node, as an operator does for its maintenance.
async fn drain(stage: &mut Stage) -> Result<()> {
    stage.fault(FaultKind::Agent, &[], "kubectl drain");
    let arguments = [
        "drain",
        "node-1",
        "--delete-emptydir-data",
        "--grace-period=2",
    ];
    block_in_place(|| on(stage).map(|it| it.kubectl(&arguments)))?;
    stage.hold().await?;
    block_in_place(|| on(stage).map(|it| it.kubectl(&["uncordon", "node-1"])))?;
    stage.healed("the node takes Pods again");
    Ok(())
}
