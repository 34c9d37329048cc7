//! Shows and changes the shape of the cluster.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use meson_consensus::{Members, NodeId};
use meson_core::definition::Definition;
use meson_core::ids::RunId;
use meson_protocol::api::{ClusterShape, Group, ReshapeOptions, ShapePlan, ShapePool, ShapeView};

use super::Engine;
use super::lists::Coverage;
use crate::cluster::shape::{must_move, needs_pool};
use crate::foundation::boxed;
use crate::foundation::error::EngineError;
use crate::foundation::layout::ShardKey;
use crate::foundation::lock;
use crate::foundation::topology::Topology;
use crate::jobs::reshape::requests::{CancelReshape, ReadShape, Reshape, to_shape};
use crate::routing::{Leader, ShardCall, shard_call};

const POLL: Duration = Duration::from_millis(200);
const ASK_WITHIN: Duration = Duration::from_secs(3);
/// Workflows that are read at a time.
const PAGE: usize = 100;
/// The most runs, and the most workflows, that the warning about a pool names.
const NAMED_USERS: usize = 3;

impl Engine {
    /// Returns the nodes and groups of the cluster, and the progress of a change.
    ///
    /// # Errors
    /// The shard of the cluster is unavailable.
    #[boxed]
    pub async fn shape(&self) -> Result<ShapeView, EngineError> {
        let (topology, members) = self.present_shape().await?;
        let places = topology.present_places().with(&self.node.configured());
        let retired = self.node.retired(&topology, &members);
        Ok(ShapeView {
            retired: retired.into_iter().map(NodeId::get).collect(),
            places: Some(places.open),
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

    /// Returns the newest topology that this node can get. A missing leader gets a better error from the work that follows.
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
        let ReshapeOptions {
            dry_run,
            unconfine,
            close_pools,
            give_up,
        } = options;
        let (key, regions) = (
            ShardKey::cluster(),
            BTreeSet::from_iter(shape.members.iter().map(|it| it.region.as_str())),
        );
        let call = |dry_run, may_close: &[ShapePool]| Reshape {
            shape: shape.clone(),
            dry_run,
            unconfine,
            keeps_places,
            give_up,
            may_close: (!close_pools).then(|| may_close.to_vec()),
        };
        // The planner is quick, and the comparison of stores is not.
        let mut plan = self.node.call(&key, call(true, &[])).await?;
        let is_changing = self.is_changing_shape();
        let mut warnings = match &plan.places {
            _ if is_changing || give_up => Vec::new(),
            Some(open) => self.check_closing(open, &regions, unconfine).await?,
            None if regions.is_empty() => Vec::new(),
            None => self.check_retirement(&regions, unconfine).await?,
        };
        let mut unused = Vec::new();
        if let (Some(open), Some(stated), false) = (&plan.places, &shape.places, close_pools) {
            let (omitted, mut others) = (open.pools_omitted_by(stated), open.pools.clone());
            others.retain(|it| !omitted.contains(it));
            for pool in omitted {
                let reason = match is_changing {
                    true => Some("a change is in progress".to_owned()),
                    false => Box::pin(self.reason_to_keep(&pool, &others)).await?,
                };
                match reason {
                    Some(reason) => warnings.push(format!(
                        "the file leaves out {pool}, but it stays open, because {reason}; \
                         to close it anyway, add `--close-pools` to `mesonctl cluster apply`"
                    )),
                    None => unused.push(pool),
                }
            }
        }
        if !unused.is_empty() {
            plan = self.node.call(&key, call(true, &unused)).await?;
        }
        let stranded = match &plan.places {
            Some(open) => Box::pin(self.stranded_workflows(&open.pools)).await?,
            None => Vec::new(),
        };
        if !dry_run {
            plan = self.node.call(&key, call(false, &unused)).await?;
        }
        plan.warnings.extend(warnings);
        plan.must_move = stranded;
        Ok(plan)
    }

    /// Names some active runs and deployments that need a pool, although the `others` are open. `None`: there are none.
    async fn reason_to_keep(
        &self,
        pool: &ShapePool,
        others: &[ShapePool],
    ) -> Result<Option<String>, EngineError> {
        let workflows = self
            .find_workflows(|it| needs_pool(it, pool, others))
            .await?;
        let call = FindRunsThatNeed {
            pool: pool.clone(),
            others: others.to_vec(),
        };
        let (runs, _) = self.call_all_shards(&call, Coverage::Whole).await?;
        let workflows = workflows
            .iter()
            .take(NAMED_USERS)
            .map(|it| format!("workflow {it}"));
        let runs = runs
            .iter()
            .flatten()
            .take(NAMED_USERS)
            .map(|it| format!("run {it}"));
        let users = Vec::from_iter(runs.chain(workflows));
        Ok((!users.is_empty())
            .then(|| format!("it is needed, for example by {}", users.join(", "))))
    }

    /// Returns the registered workflows that must move if only these pools are open. Reads none if no pool is closed.
    async fn stranded_workflows(&self, open: &[ShapePool]) -> Result<Vec<String>, EngineError> {
        let known = self.node.topology().places.with(&self.node.configured());
        if known.closed.pools.is_empty() && known.open.pools.iter().all(|it| open.contains(it)) {
            return Ok(Vec::new());
        }
        self.find_workflows(|it| must_move(it, open)).await
    }

    /// Returns the names of the registered workflows whose present version passes a test.
    async fn find_workflows(
        &self,
        test: impl Fn(&Definition) -> bool,
    ) -> Result<Vec<String>, EngineError> {
        let (mut names, mut after) = (Vec::new(), None::<String>);
        loop {
            let page = self.workflows(after.as_deref(), PAGE).await?;
            for workflow in page.items {
                match self.version(&workflow.name, None).await {
                    Ok(version) if test(&version.definition) => names.push(workflow.name),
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

    /// Notes nodes that a recovery or a restore has given up, so that no new node gets their numbers.
    pub fn give_up(&self, nodes: &BTreeSet<u64>) {
        lock(&self.node.peer_table().given_up).extend(nodes.iter().copied().map(NodeId::new));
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

shard_call! {
    /// Returns some active runs that need a pool, although the `others` are open.
    struct FindRunsThatNeed {
        pool: ShapePool,
        others: Vec<ShapePool>,
    } -> Vec<RunId>;
}

impl ShardCall for FindRunsThatNeed {
    const ACTION: &'static str = "find the runs that need a pool";

    async fn serve(self, leader: Leader) -> Result<Vec<RunId>, EngineError> {
        let (reader, mut found) = (leader.read().await?, Vec::new());
        for run in reader.active_ids(usize::MAX)? {
            // A run that cannot be read may need each pool.
            let may_need = match reader.plan_of(&run, leader.node.definitions()) {
                Ok(plan) => needs_pool(plan.definition(), &self.pool, &self.others),
                Err(error) => error.code() != "run_not_found",
            };
            found.extend(may_need.then_some(run));
            if found.len() == NAMED_USERS {
                break;
            }
            tokio::task::yield_now().await;
        }
        Ok(found)
    }
}
