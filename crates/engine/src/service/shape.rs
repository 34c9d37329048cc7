//! Shows and changes the shape of the cluster.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use meson_consensus::{Members, NodeId};
use meson_core::version::ClusterVersion;
use meson_protocol::api::{ClusterShape, Group, ReshapeOptions, ShapePlan, ShapePool, ShapeView};

use super::Engine;
use crate::cluster::shape::must_move;
use crate::foundation::boxed;
use crate::foundation::error::EngineError;
use crate::foundation::layout::ShardKey;
use crate::foundation::topology::Topology;
use crate::jobs::reshape::requests::{CancelReshape, ReadShape, Reshape, to_shape};
use crate::routing::ShardCall;

const POLL: Duration = Duration::from_millis(200);
const ASK_WITHIN: Duration = Duration::from_secs(3);
/// Workflows that are read at a time.
const PAGE: usize = 100;

impl Engine {
    /// Returns the nodes and groups of the cluster, and the progress of a change.
    ///
    /// # Errors
    /// The shard of the cluster is unavailable.
    #[boxed]
    pub async fn shape(&self) -> Result<ShapeView, EngineError> {
        let (topology, members) = self.present_shape().await?;
        let has_places = self
            .node
            .require(ClusterVersion::SHAPED_POOLS)
            .await
            .is_ok();
        let places = topology.present_places().with(&self.node.configured());
        Ok(ShapeView {
            places: has_places.then_some(places.open),
            members: to_shape(members),
            groups: topology.layout.groups().to_vec(),
            change: topology.change.map(|it| it.progress),
            finished: topology.finished,
        })
    }

    /// Asks the leader for the topology and the members. Updates the copy of this node, which may be a second behind.
    async fn present_shape(&self) -> Result<(Topology, Members), EngineError> {
        let (topology, members) = self.node.call(&ShardKey::cluster(), ReadShape {}).await?;
        self.node.adopt(topology.clone()).await?;
        Ok((topology, members))
    }

    /// Returns the newest topology that this node can get. A leader with release 0.3 has none, and a missing leader gets a
    /// better error from the work that follows.
    pub(super) async fn newest_topology(&self) -> Arc<Topology> {
        let _ = tokio::time::timeout(ASK_WITHIN, self.present_shape()).await;
        self.node.topology()
    }

    /// Begins a change to this shape, and returns its moves. The change continues without the caller.
    ///
    /// # Errors
    /// The cluster cannot have this shape, another change is in progress, or a shard has no leader. Nothing was changed.
    #[boxed]
    pub async fn reshape(
        &self,
        shape: ClusterShape,
        options: ReshapeOptions,
    ) -> Result<ShapePlan, EngineError> {
        Box::pin(self.begin_change(shape, options, false)).await
    }

    async fn begin_change(
        &self,
        shape: ClusterShape,
        options: ReshapeOptions,
        keeps_places: bool,
    ) -> Result<ShapePlan, EngineError> {
        if shape.places.is_some() {
            self.node.require(ClusterVersion::SHAPED_POOLS).await?;
        }
        let ReshapeOptions { dry_run, unconfine } = options;
        let (key, regions) = (
            ShardKey::cluster(),
            BTreeSet::from_iter(shape.members.iter().map(|it| it.region.as_str())),
        );
        let call = |dry_run| Reshape {
            shape: shape.clone(),
            dry_run,
            unconfine,
            keeps_places,
        };
        // The planner is quick, and the comparison of stores is not.
        let mut plan = self.node.call(&key, call(true)).await?;
        let is_changing = self.is_changing_shape();
        let warnings = match &plan.places {
            _ if is_changing => Vec::new(),
            Some(open) => self.check_closing(open, &regions, unconfine).await?,
            None if regions.is_empty() => Vec::new(),
            None => self.check_retirement(&regions, unconfine).await?,
        };
        let stranded = match &plan.places {
            Some(open) => Box::pin(self.stranded_workflows(&open.pools)).await?,
            None => Vec::new(),
        };
        if !dry_run {
            plan = self.node.call(&key, call(false)).await?;
        }
        plan.warnings.extend(warnings);
        plan.must_move = stranded;
        Ok(plan)
    }

    /// Returns the registered workflows that must move if only these pools are open. Reads none if no pool is closed.
    async fn stranded_workflows(&self, open: &[ShapePool]) -> Result<Vec<String>, EngineError> {
        let known = self.node.topology().places.with(&self.node.configured());
        let mut names = Vec::new();
        if known.closed.pools.is_empty() && known.open.pools.iter().all(|it| open.contains(it)) {
            return Ok(names);
        }
        let mut after: Option<String> = None;
        loop {
            let page = self.workflows(after.as_deref(), PAGE).await?;
            for workflow in page.items {
                match self.version(&workflow.name, None).await {
                    Ok(version) if must_move(&version.definition, open) => {
                        names.push(workflow.name)
                    }
                    Err(error) if error.code() != "workflow_not_found" => return Err(error),
                    _ => {}
                }
            }
            after = page.next;
            if after.is_none() {
                return Ok(names);
            }
        }
    }

    /// Returns whether this node knows of a change in progress.
    #[must_use]
    pub fn is_changing_shape(&self) -> bool {
        self.node.topology().change.is_some()
    }

    /// Ends the change that is in progress, if there is one. Its finished moves stay.
    ///
    /// # Errors
    /// The change is creating shards, or the shard of the cluster is unavailable.
    #[boxed]
    pub async fn cancel_reshape(&self) -> Result<(), EngineError> {
        self.node.call(&ShardKey::cluster(), CancelReshape {}).await
    }

    /// Applies an edit of the wanted shape, and waits until that is done or cannot go on.
    pub(super) async fn reshape_and_wait(
        &self,
        edit: impl FnOnce(&mut Members, &mut [Group]),
    ) -> Result<(), EngineError> {
        let (topology, members) = self.present_shape().await?;
        let (mut members, layout) = match topology.change {
            Some(change) => (change.members, change.layout),
            None => (members, topology.layout),
        };
        let mut groups = layout.groups().to_vec();
        edit(&mut members, &mut groups);
        for group in &mut groups {
            group
                .witnesses
                .retain(|it| members.contains_key(&NodeId::new(*it)));
        }
        let members = to_shape(members);
        let shape = ClusterShape {
            members,
            groups,
            places: None,
        };
        let plan = Box::pin(self.begin_change(shape, ReshapeOptions::default(), true)).await?;
        let Some(id) = plan.change else {
            return Ok(());
        };
        loop {
            tokio::time::sleep(POLL).await;
            let view = self.shape().await?;
            let reason = match view.change.filter(|it| it.id == id) {
                None if view.finished == id => return Ok(()),
                None if view.finished > id => "a later change has replaced this one".to_owned(),
                None => "the change was cancelled".to_owned(),
                Some(change) => match change.problem {
                    Some(problem) => format!("{problem}; the change goes on when it can"),
                    None => continue,
                },
            };
            return Err(EngineError::BadInput {
                action: Reshape::ACTION,
                reason,
                remedy: "see `mesonctl cluster status`".to_owned(),
            });
        }
    }
}
