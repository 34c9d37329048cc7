//! The resource usage of a workflow's steps in earlier runs, merged from all shards.

use std::collections::BTreeMap;
use std::time::Duration;

use futures::future::{join, join_all};
use meson_core::definition::Definition;
use meson_core::owner::Owner;
use meson_core::run::RunHeader;
use meson_core::sizing::{Profile, UsageSummary};
use meson_protocol::api::MissingShard;
use tracing::warn;

use crate::cluster::Cluster;
use crate::foundation::error::EngineError;
use crate::foundation::layout::ShardKey;
use crate::machine::Reader;
use crate::routing::{Node, ReadCall, on_replicas, shard_call};

/// A new run waits at most this long for the profiles of a shard. It also learns from its own first
/// steps.
const WAIT: Duration = Duration::from_secs(2);

shard_call! {
    /// Reads the profiles of a workflow's steps from one shard.
    pub(crate) struct ReadProfiles as Profiles {
        workflow: String,
        /// `None`: all owners.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        owner: Option<Owner>,
    } -> Vec<(String, Profile)>;
}

on_replicas!(ReadProfiles, action: "read the resource usage of steps");

impl ReadCall for ReadProfiles {
    fn read(self, reader: &Reader, _: &Cluster) -> Result<Vec<(String, Profile)>, EngineError> {
        reader.profiles(&self.workflow, self.owner.as_ref())
    }
}

/// Asks the leaders of these shards for the profiles of a workflow's steps, by owner. Also returns the shards without a reply.
/// `owner` leaves out other owners.
pub(crate) async fn read(
    node: &Node,
    shards: &[meson_consensus::Shard],
    workflow: &str,
    owner: Option<&Owner>,
) -> Result<
    (
        BTreeMap<Owner, BTreeMap<String, Profile>>,
        Vec<MissingShard>,
    ),
    EngineError,
> {
    let call = ReadProfiles {
        workflow: workflow.to_owned(),
        owner: owner.cloned(),
    };
    let (parts, missing) = node
        .call_reachable(shards, &call, node.timing().call)
        .await?;
    let mut owners: BTreeMap<Owner, Vec<_>> = BTreeMap::new();
    for (step, profile) in parts.into_iter().flatten() {
        let owner = profile
            .owner
            .as_ref()
            .or(owner)
            .cloned()
            .unwrap_or_default();
        owners.entry(owner).or_default().push((step, profile));
    }
    let merged = owners
        .into_iter()
        .map(|(owner, part)| (owner, merge([part])));
    Ok((merged.collect(), missing))
}

/// Asks the leaders of a run's group for the past resource usage of its steps with `auto` resources. Shards that do not reply in
/// time are left out. Other groups count as far as this region has their replicas.
pub(crate) async fn learned(
    node: &Node,
    definition: &Definition,
    header: &RunHeader,
) -> BTreeMap<String, UsageSummary> {
    let steps: Vec<&str> = definition
        .steps()
        .filter(|(_, step)| step.auto.is_some())
        .map(|(_, step)| step.name.as_str())
        .collect();
    if steps.is_empty() {
        return BTreeMap::new();
    }
    let call = ReadProfiles {
        workflow: definition.name.clone(),
        owner: Some(header.owner.clone()),
    };
    let group = node
        .topology()
        .layout
        .shards_near(&ShardKey::run(&header.id));
    let (mut shards, mut others) = (Vec::new(), Vec::new());
    for shard in node.shards() {
        if group.contains(&shard.id().get()) {
            shards.push(shard.clone());
        } else {
            others.push(node.read_stale(shard, &call));
        }
    }
    let (own, others) = join(node.call_reachable(&shards, &call, WAIT), join_all(others)).await;
    let (parts, _) = own.unwrap_or_default();
    if parts.len() < shards.len() {
        warn!(
            shards = shards.len() - parts.len(),
            "cannot read all step profiles for a new run"
        );
    }
    merge(parts.into_iter().chain(others.into_iter().flatten()))
        .into_iter()
        .filter(|(step, _)| steps.contains(&step.as_str()))
        .map(|(step, profile)| (step, profile.learned()))
        .collect()
}

fn merge(parts: impl IntoIterator<Item = Vec<(String, Profile)>>) -> BTreeMap<String, Profile> {
    let mut merged: BTreeMap<String, Profile> = BTreeMap::new();
    for (step, profile) in parts.into_iter().flatten() {
        merged.entry(step).or_default().merge(&profile);
    }
    merged
}
