//! Reads the runs whose work a new run [takes over](meson_core::run::takeover). They can be in any shard.

pub(crate) mod curves;
pub(crate) mod journals;

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use meson_core::definition::{Definition, StepKind};
use meson_core::ids::{Attempt, RunId, TaskId};
use meson_core::owner::Owner;
use meson_core::residency::Residency;
use meson_core::run::takeover::{Earlier, Found, takes_over};
use meson_core::run::{
    MemoryRecords, Origin, Plan, Record, RecordKey, RecordsMut, RunHeader, RunState, RunStatus,
};
use serde::{Deserialize, Serialize};

use super::ids::child_run_id;
use super::summary;
use crate::foundation::error::EngineError;
use crate::foundation::layout::ShardKey;
use crate::machine::{digest_of, to_bytes};
use crate::routing::{Leader, Node, ShardCall, shard_call};

const ACTION: &str = "continue the earlier run";
/// A run may fail before it reaches a step. So a step searches this many runs, each the origin of the one before.
const MAX_RUNS: usize = 5;
/// An error lists this many steps.
const NAMED_STEPS: usize = 30;
const PAGE_BYTES: usize = 1 << 20;

fn refusal(reason: String, remedy: impl Into<String>) -> EngineError {
    EngineError::BadInput {
        action: ACTION,
        reason,
        remedy: remedy.into(),
    }
}

shard_call! {
    /// Returns an ended run, if a run of this owner and residency may continue it.
    pub(crate) struct OpenEarlier {
        pub(crate) run: RunId,
        pub(crate) owner: Owner,
        pub(crate) residency: Residency,
        /// Also returns a run that has not ended.
        #[serde(default)]
        pub(crate) may_run: bool,
    } -> Box<Opened>;
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(crate) struct Opened {
    pub(crate) header: RunHeader,
    pub(crate) status: RunStatus,
    /// As JSON, with the callees of a dynamic workflow.
    definition: Bytes,
}

impl Opened {
    pub(crate) fn plan(&self, node: &Node) -> Result<Arc<Plan>, EngineError> {
        let load = || Ok(Some(self.definition.clone()));
        node.definitions().get(&digest_of(&self.definition), load)
    }
}

impl ShardCall for OpenEarlier {
    const ACTION: &'static str = ACTION;

    async fn serve(self, leader: Leader) -> Result<Box<Opened>, EngineError> {
        let (run, reader) = (&self.run, leader.read().await?);
        let Some((header, status)) = reader.header(run)?.zip(reader.status(run)?) else {
            let reason =
                format!("run {run} does not exist in this cluster, was deleted, or has expired");
            return Err(refusal(
                reason,
                "`mesonctl runs` lists the runs that are kept",
            ));
        };
        if header.owner != self.owner {
            return Err(refusal(
                format!("run {run} belongs to another owner"),
                "name a run with the owner of the new one",
            ));
        }
        if status.state == RunState::Running && !self.may_run {
            return Err(refusal(
                format!("run {run} has not ended"),
                format!("wait for its end, or stop it with `mesonctl cancel {run}`"),
            ));
        }
        let plan = reader.plan(&header, leader.node.definitions())?;
        if plan.definition().residency != self.residency {
            return Err(refusal(
                format!("run {run} has another residency"),
                "give the workflow the same `residency`, or start it from the beginning",
            ));
        }
        let definition = to_bytes(plan.definition())?.into();
        Ok(Box::new(Opened {
            header,
            status,
            definition,
        }))
    }
}

shard_call! {
    /// Returns the next records of a run, as they are stored. Empty: there are no more.
    struct ReadRecords {
        run: RunId,
        after: Option<RecordKey>,
    } -> Vec<(RecordKey, Bytes)>;
}

impl ShardCall for ReadRecords {
    const ACTION: &'static str = ACTION;

    async fn serve(self, leader: Leader) -> Result<Vec<(RecordKey, Bytes)>, EngineError> {
        leader
            .read()
            .await?
            .encoded_records(&self.run, self.after.as_ref(), PAGE_BYTES)
    }
}

impl OpenEarlier {
    pub(crate) async fn send(self, node: &Node) -> Result<Box<Opened>, EngineError> {
        node.call(&ShardKey::run(&self.run), self).await
    }

    /// Returns this run, and the runs that it has continued without success.
    pub(crate) async fn load(mut self, node: &Node) -> Result<Vec<Earlier>, EngineError> {
        let mut all = Vec::new();
        while all.len() < MAX_RUNS {
            let opened = match self.clone().send(node).await {
                Err(error) if !error.is_transient() && !all.is_empty() => break,
                opened => *opened?,
            };
            let plan = opened.plan(node)?;
            let Opened { header, status, .. } = opened;
            let mut records = read_records(node, &self.run).await?;
            let next = header
                .from
                .clone()
                .filter(|_| status.state != RunState::Succeeded);
            // With these two, `is_unchanged` also notices a change between the pages.
            records.put(RecordKey::Header, Record::Header(Box::new(header)));
            records.put(RecordKey::Status, Record::Status(Box::new(status)));
            let indexed = meson_consensus::blocking(move || Earlier::new(plan, records));
            all.extend(indexed.await.map_err(unreadable)?);
            let Some(next) = next else { break };
            self.run = next.run;
        }
        Ok(all)
    }
}

fn unreadable(error: impl std::fmt::Display) -> EngineError {
    EngineError::Internal {
        action: ACTION,
        reason: error.to_string(),
    }
}

async fn read_records(node: &Node, run: &RunId) -> Result<MemoryRecords, EngineError> {
    let (mut records, mut after) = (MemoryRecords::new(), None);
    loop {
        let page = node
            .call(
                &ShardKey::run(run),
                ReadRecords {
                    run: run.clone(),
                    after,
                },
            )
            .await?;
        let Some((last, _)) = page.last() else {
            return Ok(records);
        };
        after = Some(last.clone());
        for (key, bytes) in page {
            records.put(key, Record::decode(&bytes).map_err(unreadable)?);
        }
    }
}

/// Checks that a new run may continue the run that a user has named, and sets [`Origin::time`].
pub(crate) async fn admit(
    node: &Node,
    origin: &mut Origin,
    definition: &Definition,
    owner: &Owner,
) -> Result<(), EngineError> {
    let open = OpenEarlier {
        run: origin.run.clone(),
        owner: owner.clone(),
        residency: definition.residency.clone(),
        may_run: false,
    };
    let opened = *open.send(node).await?;
    let header = &opened.header;
    check_workflow(header, definition)?;
    origin.time = header.time().at;
    if origin.repeat.is_empty() && origin.reuse.is_empty() {
        return Ok(());
    }
    check_named_steps(origin, opened.plan(node)?.definition())
}

/// Fails unless the earlier run is of the same workflow.
pub(crate) fn check_workflow(
    header: &RunHeader,
    definition: &Definition,
) -> Result<(), EngineError> {
    if header.workflow != definition.name {
        return Err(refusal(
            format!(
                "run {} is of the workflow {}, not of {}",
                header.id, header.workflow, definition.name
            ),
            format!(
                "choose one from `mesonctl runs --workflow {}`",
                definition.name
            ),
        ));
    }
    Ok(())
}

/// Refuses a name that would have no effect.
fn check_named_steps(origin: &Origin, earlier: &Definition) -> Result<(), EngineError> {
    // Only the run of a called dynamic workflow knows its steps.
    let (mut steps, mut workflows, mut is_open) = (BTreeMap::new(), vec![earlier], false);
    while let Some(workflow) = workflows.pop() {
        for (_, step) in workflow.steps() {
            is_open |= step.dynamic.is_some() && !std::ptr::eq(workflow, earlier);
            let calls = matches!(step.kind, StepKind::Workflow { .. });
            if let StepKind::Workflow { definition, .. } = &step.kind {
                workflows.push(definition);
            }
            if takes_over(step) {
                steps.insert(step.name.as_str(), calls);
            }
        }
    }
    let names = Vec::from_iter(steps.keys().copied().take(NAMED_STEPS)).join(", ");
    for name in origin.repeat.iter().chain(&origin.reuse) {
        let is_reused = origin.reuse.contains(name);
        let (problem, remedy) = match steps.get(name.as_str()) {
            None if !is_open => (
                format!("run {} has no reusable step {name:?}", origin.run),
                format!("name one of {names}"),
            ),
            _ if is_reused && origin.repeat.contains(name) => (
                format!("step {name} is both to be repeated and to be reused"),
                "remove one of the two options".to_owned(),
            ),
            Some(true) if is_reused => (
                format!("step {name} calls a workflow"),
                "name the steps of that workflow".to_owned(),
            ),
            _ => continue,
        };
        return Err(refusal(problem, remedy));
    }
    Ok(())
}

/// Returns whether a run still keeps the files that were found in it.
pub(crate) async fn is_unchanged(node: &Node, found: &Found) -> Result<bool, EngineError> {
    let now = summary::find(node, &found.task.run).await?;
    Ok(now.is_some_and(|it| {
        it.retries == found.retries && it.created_at == found.header.created_at.to_rfc3339()
    }))
}

/// Returns the origin for the run of a called workflow: the last run that its step has started.
pub(crate) async fn child(
    node: &Node,
    found: &Found,
    mut open: OpenEarlier,
    of_caller: &Origin,
) -> Result<Option<Origin>, EngineError> {
    let Some((workflow, changed)) = &found.called else {
        return Ok(None);
    };
    for attempt in (1..=found.task.attempt.0).rev().map(Attempt) {
        let task = TaskId {
            attempt,
            ..found.task.clone()
        };
        let id = child_run_id(
            workflow,
            &task,
            node.topology().ending_of(&task.run),
            found.header.date_of_children(),
        );
        open.run = id.map_err(unreadable)?;
        if summary::find(node, &open.run).await?.is_some() {
            let header = open.send(node).await?.header;
            return Ok(Some(Origin {
                time: header.time().at,
                run: header.id,
                changed: changed.clone(),
                ..of_caller.clone()
            }));
        }
    }
    Ok(None)
}
