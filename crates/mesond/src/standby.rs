//! Keeps a coordinator out of service while its data cannot be used; [`meson_engine::standby`] has the protocol.
//!
//! Before and after that, the process replaces its program by itself. So it keeps its id, and nothing holds the data or a port.

use std::os::unix::fs::MetadataExt;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use anyhow::Context;
use meson_api::{Api, Starting};
use meson_consensus::{Failure, FailureKind, OpenError};
use meson_engine::bootstrap::{BootstrapError, RUNBOOK};
use meson_engine::files::FileError;
use meson_engine::standby::{Outage, SET_ASIDE};
use serde::{Deserialize, Serialize};

use crate::certificates::Certificates;
use crate::claim::Claim;
use crate::cluster::ClusterNode;
use crate::config::Config;
use crate::folder::{DataFolder, Stamp};
use crate::notes::Notes;
use crate::{system, topology};

/// Passes the [`Unusable`] and the [`Stamp`] of its folder to the next program of this process.
const VARIABLE: &str = "MESOND_STANDBY";

/// Why a node cannot use its data.
#[derive(Debug, Clone, Serialize, Deserialize, thiserror::Error)]
pub(crate) enum Unusable {
    #[error(
        "{0}; a cluster repairs such a node, and a single one must be restored from a backup; see {RUNBOOK}"
    )]
    Damaged(String),
    /// The node has commits that the others lack, so a repair would lose them.
    #[error("{0}")]
    Diverged(String),
}

impl Unusable {
    /// Returns `None` for errors that have another cause.
    pub(crate) fn of(error: &anyhow::Error) -> Option<Self> {
        let damage = (error.downcast_ref().and_then(OpenError::damage))
            .or_else(|| error.downcast_ref().and_then(BootstrapError::damage))
            .or_else(|| error.downcast_ref().and_then(FileError::damage));
        damage
            .map(Self::Damaged)
            .or_else(|| error.downcast_ref().cloned())
    }

    pub(crate) fn after(failure: Failure) -> Option<Self> {
        match failure.kind {
            FailureKind::Unfit => Some(Self::Damaged(failure.cause)),
            FailureKind::Diverged => Some(Self::Diverged(format!(
                "{}; {}",
                failure.cause, failure.remedy
            ))),
            FailureKind::Other => None,
        }
    }

    /// Returns the reason that [`restart`] has passed on.
    pub(crate) fn inherited() -> Option<(Self, Stamp)> {
        serde_json::from_str(&std::env::var(VARIABLE).ok()?).ok()
    }
}

/// Returns whether other nodes could repair this one. The configuration may be from the time when it was the only one.
pub(crate) async fn has_peers(config: &Config) -> bool {
    let Some(cluster) = &config.cluster else {
        return false;
    };
    if cluster.join || cluster.members.len() > 1 {
        return true;
    }
    let claim = || Claim::new(config, config.open_stores()?);
    match claim() {
        Ok(claim) => claim.names_other_nodes().await,
        Err(_) => false,
    }
}

/// Starts this program again: with a reason in standby, otherwise in service. Returns only after an error.
pub(crate) fn restart(reason: Option<(&Unusable, Stamp)>) -> anyhow::Result<()> {
    // An upgrade may have deleted the file. The link is the second choice, because it gives the process another name.
    let program = std::env::current_exe().ok().filter(|it| it.exists());
    let mut command = Command::new(program.unwrap_or_else(|| "/proc/self/exe".into()));
    let mut arguments = std::env::args_os();
    command
        .arg0(arguments.next().unwrap_or_default())
        .args(arguments)
        .env_remove(VARIABLE);
    if let Some((reason, judged)) = reason {
        tracing::error!(%reason, "this coordinator leaves service");
        command.env(VARIABLE, serde_json::to_string(&(reason, judged))?);
    }
    Err(command.exec()).context("cannot restart the coordinator; start it again")
}

/// Reports the reason to clients and members, until the node has a new data folder or gets a signal.
pub(crate) async fn run(mut config: Config, reason: Unusable, judged: Stamp) -> anyhow::Result<()> {
    let mut signal = Box::pin(system::stop_signal()?);
    let secret = meson_protocol::secret::read_or_create(&config.secret_file()?, rand::random())?;
    let certificates = Certificates::load(&config, &secret)?;
    // The present members may be younger than the configuration.
    config.cluster.iter_mut().for_each(|it| it.join = true);
    let (Some(cluster), Some(identity)) = (&config.cluster, certificates.identity()) else {
        return Err(reason.into());
    };
    let data = &config.node.data;
    let folder = DataFolder::open(data)?;
    let pinned = folder.pinned();
    let outage = match reason {
        Unusable::Diverged(reason) => Outage::new(reason, false),
        Unusable::Damaged(reason) => match refusal(cluster.repair, data) {
            Some(refusal) => Outage::new(format!("{reason}; {refusal}; see {RUNBOOK}"), false),
            None => Outage::new(reason, true),
        },
    };
    let listener = Api::bind(config.http.address()?)?;
    let starting = Starting::serve(&listener, certificates.https()?, &outage.reason)?;
    let mut notes = Notes::read(data).unwrap_or_default();
    // The notes may be lost too. Replaced nodes can have a majority among themselves, and would repair this node with their data.
    let claim = || Claim::with_notes(&config, config.open_stores()?, notes.clone());
    if let Ok(claim) = claim() {
        notes.lost.extend(claim.retired_nodes().await);
    }
    let member = ClusterNode::join_mesh(
        &config,
        cluster,
        identity,
        cluster.members(),
        notes.lost.clone(),
        Some(&outage),
    )?;
    let (link, mut logged) = (member.link(), std::collections::BTreeSet::new());
    let report = |reason: String| {
        if logged.insert(reason.clone()) {
            tracing::warn!(reason, "this coordinator is out of service");
        }
        starting.set_reason(format!("it is out of service: {reason}"));
    };
    let (_, options) = topology::configured(&config)?;
    let repair = folder.guard(
        Some(judged),
        outage.repair(&pinned, options, &*link, report),
    );
    let repaired = tokio::select! {
        repaired = repair => Some(repaired),
        () = &mut signal => None,
    };
    member.leave().await;
    let failed = || format!("cannot repair {}", data.display());
    let aside = match repaired {
        Some(Ok(aside)) => aside.with_context(failed)?,
        Some(Err(_)) => return start_over(signal).await,
        None => return Ok(()),
    };
    notes.write(&pinned).with_context(failed)?;
    let aside = data.join(aside.strip_prefix(&pinned)?);
    tracing::warn!(folder = %aside.display(), "the former data is set aside; starting as a new replica");
    start_over(signal).await
}

/// Starts with the folder that is now in place, unless the node must stop.
pub(crate) async fn start_over(signal: impl Future<Output = ()>) -> anyhow::Result<()> {
    if has_arrived(signal).await {
        return Ok(());
    }
    tracing::info!("the data folder has changed; starting again");
    restart(None)
}

/// Takes a last look at a signal, which a [`restart`] would lose. Another thread delivers it.
pub(crate) async fn has_arrived(signal: impl Future<Output = ()>) -> bool {
    tokio::time::timeout(Duration::from_millis(10), signal)
        .await
        .is_ok()
}

/// Returns why the node does not ask for a repair.
fn refusal(is_on: bool, data: &Path) -> Option<String> {
    if !is_on {
        return Some("`repair` is off in [cluster]".to_owned());
    }
    let free = meson_consensus::DiskSpace::of(data)?.free;
    (free < bytes_on_disk(&data.join("shards"))).then(|| format!(
        "its disk has no room for a second copy; enlarge it, or move `shards` or `{SET_ASIDE}` out of {}, then restart the node",
        data.display()
    ))
}

/// Leaves out what cannot be read.
fn bytes_on_disk(folder: &Path) -> u64 {
    let entries = folder.read_dir().into_iter().flatten().flatten();
    let sizes = entries.filter_map(|entry| match entry.metadata().ok()? {
        it if it.is_dir() => Some(bytes_on_disk(&entry.path())),
        it => Some(it.blocks() * 512),
    });
    sizes.sum()
}
