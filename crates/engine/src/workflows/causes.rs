//! Starts the runs for events that [`triggers`](super::triggers) have matched.

use std::collections::BTreeMap;

use meson_core::definition::{Param, ParamType};
use meson_core::owner::Owner;
use meson_core::trigger::{MAX_DEPTH, Source, Trigger, Verdict};
use meson_core::units::Timestamp;
use meson_protocol::api::RunSummary;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use tracing::info;

use super::entries::{Version, WorkflowEntry, read_version};
use super::scheduler::Planned;
use super::starts::start_run;
use crate::foundation::error::EngineError;
use crate::foundation::layout::ShardKey;
use crate::machine::{ArtifactEntry, Change, Entry, News, NewsEvent, Reader};
use crate::runs::artifacts::FindArtifact;
use crate::runs::signals::ReadSignals;
use crate::runs::submit::{MAX_TAG_BYTES, Submission, keyed_run_id};
use crate::runs::{Leader, Node, control};

/// The tag with the run, artifact or signal that has started a run.
const CAUSE: &str = "cause";
/// The tag with the [`Source::depth`] of a run, from 2 on.
const DEPTH: &str = "cause_depth";

/// An event that must start a run. The name is the workflow, and the shard and number of the news.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Cause {
    pub(super) trigger: Trigger,
    pub(super) news: News,
}

impl Entry for Cause {
    const TABLE: &'static str = "cause/";
}

impl Planned for Cause {
    const ACTION: &'static str = "start triggered runs";

    fn due(&self, _: &str, now: Timestamp) -> Option<Timestamp> {
        Some(now)
    }

    /// Starts the run. A paused or deleted workflow gets none.
    async fn advance(leader: &Leader, name: &str) -> Result<Option<Timestamp>, EngineError> {
        let reader = Reader::local(&leader.shard).await?;
        let Some(cause) = reader.entry::<Self>(name)? else {
            return Ok(None);
        };
        let workflow = name.split('/').next().unwrap_or_default();
        let known = reader.entry::<WorkflowEntry>(workflow)?;
        let known = known.filter(|known| known.value.paused.is_none());
        let version = known.as_ref().map(|known| {
            let definitions = leader.node.definitions();
            read_version(&reader, definitions, workflow, known.value.version)
        });
        drop(reader);
        if let (Some(known), Some(version)) = (known, version.transpose()?.flatten()) {
            let owner = &known.value.owner;
            cause.value.start(leader, name, owner, version).await?;
        }
        let done = Change::delete::<Self>(name, cause.revision);
        leader.write(vec![done]).await?;
        Ok(None)
    }
}

/// Stores why the last run could not be started. `None`: it was started.
async fn set_problem(
    leader: &Leader,
    workflow: &str,
    problem: Option<String>,
) -> Result<(), EngineError> {
    loop {
        let reader = Reader::local(&leader.shard).await?;
        let stored = reader.entry::<WorkflowEntry>(workflow)?;
        drop(reader);
        let Some(mut stored) = stored.filter(|it| it.value.problem != problem) else {
            return Ok(());
        };
        stored.value.problem.clone_from(&problem);
        let change = Change::put(workflow, stored.revision, &stored.value)?;
        if leader.write(vec![change]).await? {
            return Ok(());
        }
    }
}

impl Cause {
    /// Starts the run if the trigger accepts the event. Its id is derived from the name of the cause.
    async fn start(
        &self,
        leader: &Leader,
        name: &str,
        owner: &Owner,
        version: Version,
    ) -> Result<(), EngineError> {
        let (node, definition) = (&leader.node, &*version.definition);
        let (workflow, mut object) = (definition.name.as_str(), self.object());
        let artifact = self.artifact(node, owner).await?;
        let source = self.source(node, artifact.as_ref()).await?;
        let is_replaced = artifact.as_ref().and_then(|it| it.owner.as_ref());
        let is_replaced = is_replaced.is_some_and(|it| it != owner);
        let problem = match self.trigger.decide(owner, source.as_ref()) {
            Verdict::Ignore => {
                info!(
                    workflow,
                    artifact = object,
                    "artifact ignored: no registered workflow of the same owner has stored it"
                );
                return Ok(());
            }
            Verdict::Circle => Some(format!(
                "cannot start a run for {object}: triggers have started {MAX_DEPTH} runs in a row; \
                 remove a trigger from this circle of workflows"
            )),
            Verdict::Start(_) if is_replaced => Some(format!(
                "cannot start a run for {object}: another owner has stored an artifact with the same name \
                 and id; choose other ids"
            )),
            Verdict::Start(depth) => {
                let values = self.values(node, artifact).await?;
                let params = definition.params.iter().filter_map(|param| {
                    let value = values.get(&param.name)?.clone();
                    Some((param.name.clone(), fit(param, value)))
                });
                object.truncate(object.floor_char_boundary(MAX_TAG_BYTES));
                let mut tags = BTreeMap::from([(CAUSE.to_owned(), object)]);
                tags.extend((depth > 1).then(|| (DEPTH.to_owned(), depth.to_string())));
                let submission = Submission {
                    id: Some(keyed_run_id(node, definition, name)?),
                    params: params.collect(),
                    bundle: version.entry.bundle.clone(),
                    owner: Some(owner.clone()),
                    version: Some(version.entry.number),
                    tags,
                    started_by: Some(self.trigger.to_string()),
                    ..Submission::new(definition.clone())
                };
                start_run(node, workflow, submission).await?
            }
        };
        set_problem(leader, workflow, problem).await
    }

    /// Returns the id of the run, the artifact or the signal.
    fn object(&self) -> String {
        match &self.news.event {
            NewsEvent::RunEnded { run, .. } => run.to_string(),
            NewsEvent::ArtifactStored { name, id, .. } => format!("{name}/{id}"),
            NewsEvent::SignalSent { name, number } => format!("{name}/{number}"),
        }
    }

    /// Returns the newest artifact with the name and id of the event.
    async fn artifact(
        &self,
        node: &Node,
        owner: &Owner,
    ) -> Result<Option<ArtifactEntry>, EngineError> {
        let NewsEvent::ArtifactStored { name, id, .. } = &self.news.event else {
            return Ok(None);
        };
        let (key, name, id) = (ShardKey::artifact(name, id), name.clone(), id.clone());
        node.call(
            &key,
            FindArtifact {
                name,
                id,
                owner: Some(owner.clone()),
            },
        )
        .await
    }

    async fn source(
        &self,
        node: &Node,
        artifact: Option<&ArtifactEntry>,
    ) -> Result<Option<Source>, EngineError> {
        let run = match &self.news.event {
            NewsEvent::RunEnded { run, .. } => Some(run),
            NewsEvent::ArtifactStored { run, .. } => run.as_ref().or(artifact.map(|it| &it.run)),
            NewsEvent::SignalSent { .. } => None,
        };
        let Some(run) = run else {
            return Ok(None);
        };
        let found = control::find(node, run).await?;
        Ok(found.map(|run| Source {
            is_registered: run.version.is_some(),
            depth: depth(&run),
            owner: run.owner,
        }))
    }

    /// Returns the values for the parameters of the new run.
    async fn values(
        &self,
        node: &Node,
        artifact: Option<ArtifactEntry>,
    ) -> Result<BTreeMap<String, Value>, EngineError> {
        Ok(match &self.news.event {
            NewsEvent::RunEnded { run, .. } => BTreeMap::from([("run_id".to_owned(), json!(run))]),
            NewsEvent::ArtifactStored { id, .. } => {
                let mut values = BTreeMap::from([("artifact_id".to_owned(), json!(id))]);
                values.extend(artifact.map(|found| (found.name, found.blob.to_value())));
                values
            }
            NewsEvent::SignalSent { name, number } => {
                let call = ReadSignals {
                    name: name.clone(),
                    after: number.saturating_sub(1),
                };
                let found = node.call(&ShardKey::signal(name), call).await?;
                let sent = found.into_iter().find(|it| it.number == *number);
                sent.map(|it| it.values).unwrap_or_default()
            }
        })
    }
}

fn depth(run: &RunSummary) -> u32 {
    let tagged = run.tags.get(DEPTH).and_then(|depth| depth.parse().ok());
    tagged.unwrap_or_else(|| run.tags.contains_key(CAUSE).into())
}

/// Converts a number to text if the parameter is a text. `mesonctl signal x date=20261101` sends a
/// number.
fn fit(param: &Param, value: Value) -> Value {
    match value {
        Value::Number(number) if param.kind == ParamType::String => json!(number.to_string()),
        value => value,
    }
}
