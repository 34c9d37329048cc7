//! Refuses a run whose data would leave its regions, and records which groups of shards have confined data.

use std::time::Duration;

use meson_consensus::Members;
use meson_core::definition::{Definition, StepKind};
use meson_core::ids::RunId;
use meson_core::owner::Owner;
use meson_core::residency::Residency;

use crate::catalog::topology::Committed;
use crate::cluster::Cluster;
use crate::cluster::shape::outsider;
use crate::foundation::error::EngineError;
use crate::foundation::layout::{Group, ShardKey};
use crate::foundation::topology::Topology;
use crate::routing::{Leader, Node, ShardCall, shard_call};

/// Maximum number of confined owners.
const MAX_OWNERS: usize = 1_000;

const POLL: Duration = Duration::from_millis(100);

/// Gives a definition the residency that its runs have with this owner.
pub(crate) fn confine(
    node: &Cluster,
    definition: &mut Definition,
    owner: &Owner,
) -> Result<(), EngineError> {
    let confined = definition.confine(owner, &node.topology().confined.owners);
    confined.map_err(|problem| EngineError::rejected(&definition.name, problem))
}

/// Returns the members. A coordinator that runs alone has no region in its record.
pub(crate) fn members(node: &Cluster) -> Members {
    let mut members = node.consensus().members().borrow().clone();
    if let Some(own) = members
        .get_mut(&node.consensus().node_id())
        .filter(|it| it.addr.is_empty())
    {
        own.region.clone_from(&node.options().region);
    }
    members
}

/// Returns the problem of a residency with a region that the cluster does not have, with a remedy.
pub(crate) fn unknown_region(node: &Cluster, residency: &Residency) -> Option<String> {
    let known = members(node)
        .into_values()
        .map(|it| it.region)
        .chain(node.regions_of_pools());
    let known = Residency::from_iter(known);
    let unknown = residency
        .difference(&known)
        .next()
        .filter(|_| !node.options().is_one_machine)?;
    Some(format!(
        "the cluster has no region {unknown:?}; use some of {known}"
    ))
}

/// Returns a node outside of the residency that has replicas of an object's group, or can get them.
fn node_outside(
    node: &Cluster,
    topology: &Topology,
    key: &ShardKey,
    residency: &Residency,
) -> Option<String> {
    let (group, members) = (topology.widest().group_with(key), members(node));
    let wanted = topology.change.iter().map(|it| (&it.layout, &it.members));
    let mut shapes = wanted.chain([(&topology.layout, &members)]);
    shapes
        .find_map(|(layout, members)| outsider(layout.groups().get(group)?, members, residency))
        .or_else(|| {
            // A cancelled change can leave replicas elsewhere.
            let (_, shards) = Group::numbered(topology.layout.groups()).nth(group)?;
            let shards = node
                .shards()
                .iter()
                .filter(|it| shards.contains(&it.id().get()));
            let mut voters = shards.flat_map(|it| node.leaders().lead(it).voters);
            let left = voters.find(|it| {
                members
                    .get(it)
                    .is_some_and(|it| !residency.allows(&it.region))
            })?;
            Some(format!("node {left} after a cancelled change"))
        })
}

/// Returns why the shards of a run would take its data out of the residency, with a remedy.
fn shard_problem(
    node: &Cluster,
    topology: &Topology,
    run: &RunId,
    residency: &Residency,
) -> Option<String> {
    let outside = node_outside(node, topology, &ShardKey::run(run), residency)?;
    Some(format!(
        "its data must stay in {residency}, but its shards have replicas on {outside}; choose a `region` and a `replication` whose \
         replicas and witnesses are all there, or add that region to the residency"
    ))
}

/// Returns the same for the pools of the steps. The broker of a pool gets the inputs and outputs of its steps.
fn step_problem(node: &Cluster, definition: &Definition, run: &RunId) -> Option<String> {
    let residency = &definition.residency;
    let of_pool = |pool: &str| {
        node.data_place(&node.region_of(pool), residency).err().or_else(|| {
            let outside = node_outside(node, &node.topology(), &node.pool_key(pool), residency)?;
            Some(format!("{outside} can run the broker of pool {pool}; use another pool, or add that region to the residency"))
        })
    };
    definition.steps().find_map(|(_, step)| {
        let problem = match &step.kind {
            StepKind::Workflow { definition, .. } => step_problem(node, definition, run),
            kind if kind.has_task() => node
                .route(run, &step.pool, &step.regions)
                .pools()
                .iter()
                .find_map(|it| of_pool(&it.name)),
            _ => None,
        };
        Some(format!("step {}: {}", step.name, problem?))
    })
}

/// Returns the regions of the pools that the steps of a run can use. `None`: they are not known.
pub(super) fn of_pools(node: &Cluster, definition: &Definition, run: &RunId) -> Option<Residency> {
    let mut found = Vec::new();
    for (_, step) in definition.steps() {
        match &step.kind {
            _ if step.dynamic.is_some() => return None,
            StepKind::Workflow { definition, .. } => {
                found.extend(of_pools(node, definition, run)?.iter().cloned());
            }
            kind if kind.has_task() => {
                let regions = match step.regions.is_empty() && !definition.region.is_empty() {
                    true => std::slice::from_ref(&definition.region),
                    false => &step.regions,
                };
                let route = node.route(run, &step.pool, regions);
                found.extend(route.pools().iter().map(|it| it.region.clone()));
            }
            _ => {}
        }
    }
    (!found.iter().any(String::is_empty)).then(|| Residency::from_iter(found))
}

/// Fails if the cluster cannot keep a run with this id in the residency of its definition.
pub(crate) fn check(
    node: &Cluster,
    definition: &Definition,
    run: &RunId,
) -> Result<(), EngineError> {
    let residency = &definition.residency;
    if residency.is_anywhere() || node.options().is_one_machine {
        return Ok(());
    }
    let problem = unknown_region(node, residency)
        .or_else(|| shard_problem(node, &node.topology(), run, residency))
        .or_else(|| step_problem(node, definition, run));
    problem.map_or(Ok(()), |problem| {
        Err(EngineError::rejected(&definition.name, problem))
    })
}

/// Checks a new run, and makes sure that no later change takes its group out of its regions. Only the first such run of a group
/// waits for another region.
pub(crate) async fn admit(
    node: &Node,
    definition: &Definition,
    run: &RunId,
) -> Result<(), EngineError> {
    let (topology, residency) = (node.topology(), &definition.residency);
    if residency.is_anywhere() || node.options().is_one_machine {
        return Ok(());
    }
    check(node, definition, run)?;
    let group = topology.widest().group_with(&ShardKey::run(run));
    let is_confined = |it: &Topology| {
        let known = it.confined.groups.get(&group);
        known.is_some_and(|it| it.is_within(residency))
    };
    if !is_confined(&topology) {
        let call = ConfineGroup {
            run: run.clone(),
            residency: residency.clone(),
        };
        if let Some(problem) = node.call(&ShardKey::cluster(), call).await? {
            return Err(EngineError::rejected(&definition.name, problem));
        }
    }
    // A node that does not know it would copy the group's bundles to other regions.
    spread(node, ConfineGroup::ACTION, is_confined).await
}

/// Waits until the topology of this node has a change, and all reachable nodes have that topology.
pub(crate) async fn spread(
    node: &Cluster,
    action: &'static str,
    has_change: impl Fn(&Topology) -> bool,
) -> Result<(), EngineError> {
    let spread = async {
        while !has_change(&node.topology()) {
            tokio::time::sleep(POLL).await;
        }
        let revision = node.topology().revision;
        let is_behind = |member| {
            node.reported_state(member)
                .is_some_and(|it| it.topology < revision)
        };
        while members(node).into_keys().any(is_behind) {
            tokio::time::sleep(POLL).await;
        }
    };
    let spread = tokio::time::timeout(node.timing().call, spread).await;
    spread.map_err(|_| EngineError::Unavailable {
        action,
        reason: "not all coordinators have confirmed it".to_owned(),
    })
}

shard_call! {
    /// Confines the group of a run. The reply is the reason against it.
    struct ConfineGroup {
        run: RunId,
        residency: Residency,
    } -> Option<String>;
}

impl ShardCall for ConfineGroup {
    const ACTION: &'static str = "confine the shards of the run";

    async fn serve(self, leader: Leader) -> Result<Option<String>, EngineError> {
        let committed = Committed::read(&leader).await?;
        let mut next = committed.topology.clone();
        if let Some(problem) = shard_problem(&leader.node, &next, &self.run, &self.residency) {
            return Ok(Some(problem));
        }
        let group = next.widest().group_with(&ShardKey::run(&self.run));
        let known = next.confined.groups.entry(group).or_default();
        *known = known.and(&self.residency).unwrap_or(self.residency);
        if next != committed.topology {
            committed.replace(next).await?;
        }
        Ok(None)
    }
}

shard_call! {
    /// Sets the residency of an owner. The reply is the revision of the topology that has it.
    pub(crate) struct ConfineOwner {
        pub(crate) owner: Owner,
        pub(crate) residency: Residency,
    } -> u64;
}

impl ShardCall for ConfineOwner {
    const ACTION: &'static str = "set the residency of the owner";

    async fn serve(self, leader: Leader) -> Result<u64, EngineError> {
        let committed = Committed::read(&leader).await?;
        let mut next = committed.topology.clone();
        next.confined.owners.insert(self.owner, self.residency);
        next.confined.owners.retain(|_, it| !it.is_anywhere());
        if next.confined.owners.len() > MAX_OWNERS {
            return Err(EngineError::BadInput {
                action: Self::ACTION,
                reason: format!("{MAX_OWNERS} owners have a residency"),
                remedy: "remove that of an unused owner".to_owned(),
            });
        }
        Ok(committed.replace(next).await?.topology.revision)
    }
}
