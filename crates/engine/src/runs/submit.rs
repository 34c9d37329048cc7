//! Creates runs, for users and for steps that run another workflow.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use meson_core::automation::schedules::BY_SCHEDULE;
use meson_core::definition::{Automation, Definition, Replication, StepKind};
use meson_core::ids::{IdError, NodeId, RunId, TaskId};
use meson_core::owner::Owner;
use meson_core::params::{ParamError, bind};
use meson_core::run::{Plan, RunHeader};
use meson_core::units::Timestamp;
use meson_core::version::ClusterVersion;
use serde_json::Value;
use sha2::{Digest, Sha256};

use super::call::{Leader, ShardCall, shard_call};
use super::guardian::ActorMissing;
use super::node::Node;
use super::{bundles, control, profiles, secrets, signals};
use crate::foundation::error::{EngineError, similar};
use crate::foundation::layout::{ID_ALPHABET, ShardKey};
use crate::machine::{Command, Response, digest_of, require, to_bytes, version_of};

/// Attempts to create a run with a generated id. Two collisions of 60 random bits do not happen.
const ID_ATTEMPTS: usize = 3;
/// A run to create.
#[derive(Clone)]
pub(crate) struct Submission {
    /// `None`: an id is generated.
    pub(crate) id: Option<RunId>,
    pub(crate) definition: Definition,
    pub(crate) params: BTreeMap<String, Value>,
    /// Digest of the bundle.
    pub(crate) bundle: Option<String>,
    /// Whether steps run even if their artifacts exist.
    pub(crate) force: bool,
    /// `None`: the owner from the definition.
    pub(crate) owner: Option<Owner>,
    /// The attempt that runs this workflow as its step.
    pub(crate) parent: Option<TaskId>,
    /// The version of the registered workflow.
    pub(crate) version: Option<u32>,
    pub(crate) tags: BTreeMap<String, String>,
    /// The time of the schedule.
    pub(crate) scheduled_at: Option<Timestamp>,
    /// What starts the run: `schedule`, a trigger, or the name of a token.
    pub(crate) started_by: Option<String>,
    /// Names of steps before which the run pauses.
    pub(crate) pause_before: Vec<String>,
}

impl Submission {
    /// Returns a submission with default settings.
    pub(crate) fn new(definition: Definition) -> Self {
        Self {
            id: None,
            definition,
            params: BTreeMap::new(),
            bundle: None,
            force: false,
            owner: None,
            parent: None,
            version: None,
            tags: BTreeMap::new(),
            scheduled_at: None,
            started_by: None,
            pause_before: Vec::new(),
        }
    }
}

/// Creates a run and returns its id. When this returns, the run is durable. A repeated submission
/// with the same id has no effect and returns the same result.
pub(crate) async fn submit(node: &Node, submission: Submission) -> Result<RunId, EngineError> {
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

async fn create(node: &Node, submission: Submission) -> Result<RunId, EngineError> {
    let Submission {
        id,
        definition,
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
    } = submission;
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
    check_bundle(node, bundle.as_deref()).await?;
    let run_owner = owner.as_ref().unwrap_or(&definition.owner);
    secrets::check(node, definition, run_owner).await?;
    let learned = profiles::learned(node, definition, run_owner).await;
    let waits = definition
        .steps()
        .any(|(_, it)| matches!(it.kind, StepKind::Signal { .. }));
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
        header.dates_children = steps.any(|(_, it)| matches!(it.kind, StepKind::Workflow { .. }));
        if let Some(owner) = &owner {
            header.owner.clone_from(owner);
        }
        let call = CreateRun {
            header: Box::new(header),
            definition: bytes.clone(),
        };
        match node.call(&ShardKey::run(&id), call).await {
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

/// Fails if the bundle does not exist.
pub(crate) async fn check_bundle(node: &Node, digest: Option<&str>) -> Result<(), EngineError> {
    match digest {
        Some(digest) if !bundles::exists(node, digest).await? => Err(EngineError::BundleNotFound {
            digest: digest.to_owned(),
        }),
        _ => Ok(()),
    }
}

/// Checks a definition, and returns it as [`validate`] does. Below cluster version 3, it replaces its graphs.
pub(crate) async fn accept(
    node: &Node,
    definition: Definition,
) -> Result<(Bytes, String, Arc<Plan>), EngineError> {
    let (bytes, digest, plan) = validate(node, definition)?;
    let definition = plan.definition();
    let problems = node.misplaced_steps(definition);
    if !problems.is_empty() {
        let workflow = definition.name.clone();
        return Err(EngineError::Rejected { workflow, problems });
    }
    if definition.has_graphs()
        && let Some(shard) = node.shard_at(&ShardKey::cluster())
        && let Err(error) = require(&shard, ClusterVersion::V3).await
    {
        let is_old = matches!(error, EngineError::ClusterVersion { .. });
        return match is_old.then(|| definition.without_graphs()) {
            Some(definition) if !definition.has_graphs() => validate(node, definition),
            _ => Err(error),
        };
    }
    Ok((bytes, digest, plan))
}

/// Checks a definition. Returns it as bytes, with their digest, and as a plan. The plan is cached.
fn validate(
    node: &Node,
    definition: Definition,
) -> Result<(Bytes, String, Arc<Plan>), EngineError> {
    let bytes = Bytes::from(to_bytes(&definition)?);
    let limit = node.limits().definition_bytes;
    if bytes.len() > limit {
        return Err(EngineError::TooLarge {
            what: "a definition",
            bytes: bytes.len(),
            limit,
            remedy: "use a loop instead of many steps, and move long texts and lists into files",
        });
    }
    let digest = digest_of(&bytes);
    let definitions = node.definitions();
    if let Some(plan) = definitions.cached(&digest) {
        return Ok((bytes, digest, plan));
    }
    let workflow = definition.name.clone();
    let plan = Plan::new(Arc::new(definition)).map_err(|problems| EngineError::Rejected {
        workflow,
        problems: problems.iter().map(ToString::to_string).collect(),
    })?;
    let plan = Arc::new(plan);
    definitions.insert(&digest, Arc::clone(&plan));
    Ok((bytes, digest, plan))
}

/// Generates the id of a new run. It selects a shard that fits the region and the replication.
pub(crate) fn generate_id(
    node: &Node,
    workflow: &str,
    region: &str,
    replication: Replication,
) -> Result<RunId, EngineError> {
    let suffix = node.random_run_suffix(region, replication);
    RunId::new(workflow, &suffix).map_err(|error| invalid_id(workflow, &error))
}

/// Returns the id of the run for a nominal time of a schedule, like `report-20261223t060000z`. The
/// last character selects the group of shards.
pub(crate) fn scheduled_run_id(
    node: &Node,
    workflow: &str,
    place: (&str, Replication),
    time: Timestamp,
) -> Result<RunId, EngineError> {
    let digits = |character: char| character.is_ascii_digit() || character == 'T';
    let time: String = time.to_rfc3339().chars().filter(|it| digits(*it)).collect();
    let time = time[..15].to_ascii_lowercase();
    derived_id(node, workflow, place, &time, |last| {
        if last.contains(&b'z') { b'z' } else { last[0] }
    })
}

/// Returns 125 bits of a hash as characters of a run id.
fn id_characters(hash: &[u8]) -> String {
    hash.iter()
        .take(25)
        .map(|byte| char::from(ID_ALPHABET[usize::from(byte & 31)]))
        .collect()
}

/// Returns an id that is derived from a text: 125 bits of its hash.
pub(crate) fn keyed_run_id(
    node: &Node,
    definition: &Definition,
    key: &str,
) -> Result<RunId, EngineError> {
    let hash = Sha256::digest(key);
    let place = (definition.region.as_str(), definition.replication);
    derived_id(
        node,
        &definition.name,
        place,
        &id_characters(&hash),
        |last| last[usize::from(hash[25]) % last.len()],
    )
}

/// Returns the id of the run that an owner starts with a key. Each owner has its own keys.
///
/// Before cluster version 3, the id did not depend on the owner. Such a run keeps its key.
pub(crate) async fn run_id_for_key(
    node: &Node,
    definition: &Definition,
    owner: &Owner,
    key: &str,
) -> Result<RunId, EngineError> {
    let shared = keyed_run_id(node, definition, key)?;
    if owner.is_default() {
        return Ok(shared);
    }
    let found = control::find(node, &shared).await?;
    if found.is_some_and(|run| run.owner == *owner) {
        return Ok(shared);
    }
    let own = keyed_run_id(node, definition, &format!("{owner}\0{key}"))?;
    let version = match node.shard_at(&ShardKey::cluster()) {
        Some(shard) => version_of(&shard).await?,
        None => ClusterVersion::NEWEST,
    };
    // Another coordinator may have seen version 3 earlier than this one.
    let is_own = version >= ClusterVersion::V3 || control::find(node, &own).await?.is_some();
    Ok(if is_own { own } else { shared })
}

/// Returns the workflow whose schedule, triggers or keys can derive this id.
pub(crate) fn deriving_workflow(run: &RunId) -> Option<&str> {
    let (workflow, suffix) = run.as_str().rsplit_once('-')?;
    let is_derived = match suffix.as_bytes() {
        [day @ .., b't', a, b, c, d, e, f, _] if day.len() == 8 => {
            day.iter().chain([a, b, c, d, e, f]).all(u8::is_ascii_digit)
        }
        hash => hash.len() == 26 && hash.iter().all(|it| ID_ALPHABET.contains(it)),
    };
    is_derived.then_some(workflow)
}

/// Returns the id of the run that an attempt starts: 125 bits of the hash of its task id and
/// [`RunHeader::date_of_children`]. The last character is that of the parent's id, so both runs are
/// in the same group of shards (see [`layout`](crate::foundation::layout)).
pub(super) fn child_run_id(
    workflow: &str,
    task: &TaskId,
    date: Option<Timestamp>,
) -> Result<RunId, IdError> {
    let text = date.map_or_else(|| task.to_string(), |date| format!("{task}@{}", date.0));
    let mut suffix = id_characters(&Sha256::digest(text));
    suffix.extend(task.run.as_str().chars().last());
    RunId::new(workflow, &suffix)
}

/// Returns an id that is the same on every coordinator. So the region of this coordinator must not
/// matter.
fn derived_id(
    node: &Node,
    workflow: &str,
    (region, replication): (&str, Replication),
    suffix: &str,
    choose: impl Fn(&[u8]) -> u8,
) -> Result<RunId, EngineError> {
    let last = node.layout().last_characters(region, replication);
    let suffix = format!("{suffix}{}", char::from(choose(&last)));
    RunId::new(workflow, &suffix).map_err(|error| invalid_id(workflow, &error))
}

fn invalid_id(workflow: &str, error: &IdError) -> EngineError {
    EngineError::Rejected {
        workflow: workflow.to_owned(),
        problems: vec![error.to_string()],
    }
}

shard_call! {
    /// Stores a new run and starts its actor.
    pub(crate) struct CreateRun {
        pub(crate) header: Box<RunHeader>,
        /// The definition as JSON.
        pub(crate) definition: Bytes,
    };
}

impl ShardCall for CreateRun {
    const ACTION: &'static str = "create the run";

    async fn serve(mut self, leader: Leader) -> Result<(), EngineError> {
        let run = self.header.id.clone();
        let version = version_of(&leader.shard).await?;
        // The user has not asked for these fields, so they must not prevent the run.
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
                leader.actor(&run).await;
                Ok(())
            }
            Response::Conflict => Err(EngineError::RunExists { run }),
            other => Err(other.unexpected(Self::ACTION)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn child_run_id_depends_on_the_attempt_and_the_date() {
        let task: TaskId = "parent-1.sub.3.1".parse().unwrap();
        let run = child_run_id("child", &task, None).unwrap();
        assert_eq!(run, child_run_id("child", &task, None).unwrap());
        let next: TaskId = "parent-1.sub.3.2".parse().unwrap();
        assert_ne!(run, child_run_id("child", &next, None).unwrap());
        let dated = |ms| child_run_id("child", &task, Some(Timestamp(ms))).unwrap();
        assert!(dated(1) != run && dated(1) != dated(2));
        let longest = "w".repeat(meson_core::ids::MAX_NAME_BYTES);
        assert!(child_run_id(&longest, &task, None).is_ok());
    }
}
