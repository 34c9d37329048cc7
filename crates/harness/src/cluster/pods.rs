//! A Kubernetes cluster that runs the steps.

use std::{os::unix::fs::PermissionsExt, path::Path};

use anyhow::{Context, Result};
use tokio::task::{block_in_place, spawn_blocking};

use crate::history::TaskAtEnd;
use crate::servers::{KubernetesServer, Servers};

/// Starts a Kubernetes cluster. Its containers see `mounts`, and can write to the file `traces`.
pub(super) async fn start(
    traces: &Path,
    mounts: &[String],
    servers: Option<&'static dyn Servers>,
) -> Result<Box<dyn KubernetesServer>> {
    std::fs::write(traces, "")?;
    // Steps run as another user.
    std::fs::set_permissions(traces, PermissionsExt::from_mode(0o666))?;
    let mut mounts = mounts.to_vec();
    mounts.push(format!("{}:rw", traces.display()));
    let started = spawn_blocking(move || servers?.start_kubernetes(&mounts)).await?;
    started.context("Kubernetes is not installed")
}

/// Returns the tasks whose Pods still exist.
pub(super) fn left(kubernetes: &dyn KubernetesServer) -> Vec<TaskAtEnd> {
    let pods = block_in_place(|| kubernetes.pods());
    let of = |name: &str| TaskAtEnd {
        id: name.trim_start_matches("pod/").to_owned(),
        state: "a Pod".to_owned(),
    };
    pods.lines().map(of).collect()
}
