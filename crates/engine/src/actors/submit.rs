//! Creates runs, for users and for steps that run another workflow.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use meson_core::automation::schedules::BY_SCHEDULE;
use meson_core::definition::{Automation, StepKind};
use meson_core::ids::{NodeId, RunId};
use meson_core::params::{ParamError, bind};
use meson_core::run::{Plan, RunHeader};
use meson_core::units::Timestamp;
use meson_core::version::ClusterVersion;

use super::messages::{ActorMissing, RunCreated};
use super::{ActorLeader, ActorNode};
use crate::admission::{Submission, accept, residency};
use crate::catalog::copies::{Copier, files_in, files_in_json};
use crate::catalog::{bundles, profiles, secrets, signals};
use crate::foundation::error::{EngineError, similar};
use crate::foundation::layout::ShardKey;
use crate::machine::{Command, Response, digests_in, require, version_of};
use crate::routing::{ShardCall, shard_call};
use crate::runs::earlier;
use crate::runs::ids::generate_id;

/// Attempts to create a run with a generated id. Two collisions of 60 random bits do not happen.
const ID_ATTEMPTS: usize = 3;
/// The limit for [`RunHeader::code`], because each list of runs reads their headers.
const MAX_CODE_BYTES: usize = 64 << 10;
/// A submission waits this long for the second copies of its files.
const COPY_WITHIN: Duration = Duration::from_secs(600);

/// Creates a run and returns its id. When this returns, the run is durable. A repeated submission
/// with the same id has no effect and returns the same result.
pub(crate) async fn submit(node: &ActorNode, submission: Submission) -> Result<RunId, EngineError> {
    let with_graphs = submission.definition.has_graphs();
    let again = with_graphs.then(|| submission.clone());
    match (Box::pin(create(node, submission)).await, again) {
        // The first submission may have come before cluster version 3.
        (Err(error), Some(mut again)) if error.code() == "run_exists" && again.id.is_some() => {
            again.definition = again.definition.without_graphs();
            let repeated = Box::pin(create(node, again)).await;
            repeated.map_err(|other| if other.is_transient() { other } else { error })
        }
        (result, _) => result,
    }
}

async fn create(node: &ActorNode, submission: Submission) -> Result<RunId, EngineError> {
    let Submission {
        id,
        generation,
        mut definition,
        params,
        bundle,
        force,
        owner,
        parent,
        version,
        tags,
        scheduled_at,
        started_by,
        pause_before,
        mut from,
        mut code,
    } = submission;
    definition.remove_callees();
    // A called workflow has the residency of its caller already.
    if parent.is_none() {
        let owner = owner.as_ref().unwrap_or(&definition.owner).clone();
        residency::confine(node, &mut definition, &owner)?;
    }
    let (bytes, digest, plan) = accept(node, definition).await?;
    let definition = plan.definition();
    if let Some(shard) = node.shard_at(&ShardKey::cluster()) {
        require(&shard, definition.needs()).await?;
    }
    let params = bind(definition, params).map_err(|error| match error {
        ParamError::TooLarge { bytes } => EngineError::TooLarge {
            what: "the parameters",
            bytes,
            limit: meson_core::params::MAX_BYTES,
            remedy: "pass large data as an artifact",
        },
        other => EngineError::Rejected {
            workflow: definition.name.clone(),
            problems: vec![other.to_string()],
        },
    })?;
    let breakpoints = breakpoints(&plan, &pause_before)?;
    bundles::check(node, bundle.as_deref()).await?;
    let run_owner = owner.as_ref().unwrap_or(&definition.owner);
    secrets::check(node, definition, run_owner).await?;
    if let Some(origin) = from.as_mut().filter(|_| parent.is_none()) {
        if let Some(shard) = node.shard_at(&ShardKey::cluster()) {
            require(&shard, ClusterVersion::V4).await?;
        }
        earlier::admit(node, origin, definition, run_owner).await?;
    }
    if serde_json::to_vec(&code).is_ok_and(|it| it.len() > MAX_CODE_BYTES) {
        code.clear();
    }
    let learned = profiles::learned(node, definition, run_owner).await;
    let waits = definition
        .steps()
        .any(|(_, it)| it.options.dynamic || matches!(it.kind, StepKind::Signal { .. }));
    let signals_before = match waits {
        true => signals::newest(node).await,
        false => BTreeMap::new(),
    };
    let new_id = || {
        generate_id(
            node,
            &definition.name,
            &definition.region,
            definition.replication,
        )
    };
    let is_generated = id.is_none();
    let mut id = id.map_or_else(new_id, Ok)?;
    for _ in 0..ID_ATTEMPTS {
        let now = node.now();
        let mut header = RunHeader::new(id.clone(), definition, &digest, params.clone(), now);
        header.bundle.clone_from(&bundle);
        header.force = force;
        header.from.clone_from(&from);
        header.code.clone_from(&code);
        header.learned.clone_from(&learned);
        header.parent = parent.as_ref().map(ToString::to_string);
        header.version = version;
        header.tags.clone_from(&tags);
        header.scheduled_at = scheduled_at;
        header.started_by.clone_from(&started_by);
        // Runs that are not of a registered workflow start at once.
        header.max_runs = version.and(definition.automation.max_runs);
        header.due_at = version.and_then(|_| deadline(&header, &definition.automation));
        header.breakpoints.clone_from(&breakpoints);
        header.signals_before.clone_from(&signals_before);
        let mut steps = definition.steps();
        header.dates_children =
            steps.any(|(_, it)| it.options.dynamic || matches!(it.kind, StepKind::Workflow { .. }));
        if let Some(owner) = &owner {
            header.owner.clone_from(owner);
        }
        residency::admit(node, definition, &id).await?;
        if let Some(copier) = Copier::of(node, definition, &header).filter(|_| parent.is_none()) {
            let mut files = files_in(&params);
            files.extend(files_in_json(&bytes));
            let in_store = bundle
                .iter()
                .filter(|_| !definition.residency.is_anywhere());
            files.extend(in_store.flat_map(|it| digests_in(it.as_bytes())));
            copier.copy_within(&files, COPY_WITHIN).await?;
        }
        let call = CreateRun {
            header: Box::new(header),
            definition: bytes.clone(),
            generation,
        };
        match node.ask(&ShardKey::run(&id), call).await {
            Ok(()) => return Ok(id),
            Err(error) if error.code() == "run_exists" && is_generated => id = new_id()?,
            Err(error) => return Err(error),
        }
    }
    Err(EngineError::RunExists { run: id })
}

/// Returns when a new run should have ended. `None`: its workflow has no deadline.
fn deadline(header: &RunHeader, automation: &Automation) -> Option<Timestamp> {
    // A backfill starts runs for times in the past. They would all be late.
    let is_scheduled = header.started_by.as_deref() == Some(BY_SCHEDULE);
    let nominal = header.scheduled_at.filter(|_| is_scheduled);
    let start = nominal.unwrap_or(header.created_at);
    automation.deadline.map(|deadline| start.after(deadline))
}

/// Returns the steps with these names.
fn breakpoints(plan: &Plan, names: &[String]) -> Result<Vec<NodeId>, EngineError> {
    let find = |name: &String| {
        let unknown = || {
            let known = plan.definition().steps();
            let similar = similar(name, known.map(|(_, step)| step.name.as_str()));
            EngineError::BadInput {
                action: "set a breakpoint",
                reason: format!("the workflow has no step {name:?}"),
                remedy: match similar.is_empty() {
                    true => "list the steps with `mesonctl check FILE`".to_owned(),
                    false => format!("did you mean {}?", similar.join(" or ")),
                },
            }
        };
        plan.step_named(name).ok_or_else(unknown)
    };
    names.iter().map(find).collect()
}

shard_call! {
    /// Stores a new run and starts its actor.
    pub(crate) struct CreateRun {
        pub(crate) header: Box<RunHeader>,
        /// The definition as JSON.
        pub(crate) definition: Bytes,
        #[serde(default)]
        pub(crate) generation: Option<usize>,
    };
}

impl ShardCall<ActorLeader> for CreateRun {
    const ACTION: &'static str = "create the run";

    async fn serve(mut self, leader: ActorLeader) -> Result<(), EngineError> {
        let (run, created_at) = (self.header.id.clone(), self.header.created_at);
        let version = version_of(&leader.shard).await?;
        // The user has not asked for these fields, so they must not prevent the run.
        if version < ClusterVersion::V4 {
            self.header.code.clear();
        }
        if version < ClusterVersion::V3 {
            self.header.dates_children = false;
            self.header.signals_before.clear();
        }
        if version < ClusterVersion::V2 {
            self.header.started_by = None;
        }
        let command = Command::CreateRun {
            header: self.header,
            definition: self.definition,
            indexed: version >= ClusterVersion::V2,
            generation: self.generation.filter(|_| version >= ClusterVersion::V4),
        };
        let created = leader.propose(&command).await;
        if created.is_err()
            && let Some(guardian) = leader.node.guardian(leader.shard.id())
        {
            // The run may have been committed nevertheless.
            let (term, run) = (leader.term, run.clone());
            let _ = guardian.try_send(ActorMissing { term, run });
        }
        match created? {
            response @ (Response::Done | Response::Exists) => {
                if response == Response::Done {
                    leader.node.metrics().runs_submitted.inc();
                }
                // If the actor cannot start now, the shard's next leader starts it.
                if let Some(actor) = leader
                    .actor(&run)
                    .await
                    .filter(|_| response == Response::Done)
                {
                    let _ = actor.try_send(RunCreated(created_at));
                }
                Ok(())
            }
            Response::Conflict if leader.read().await?.header(&run)?.is_none() => {
                Err(EngineError::Unavailable {
                    action: Self::ACTION,
                    reason: "the logs of a deleted run with this id are still being removed"
                        .to_owned(),
                })
            }
            Response::Conflict => Err(EngineError::RunExists { run }),
            Response::FormerLayout => Err(EngineError::Unavailable {
                action: Self::ACTION,
                reason: "the groups of shards have just changed".to_owned(),
            }),
            other => Err(other.unexpected(Self::ACTION)),
        }
    }
}
