//! Submits, changes and shows runs.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use meson_core::definition::{Definition, Replication};
use meson_core::ids::{IterPath, NodeId, RunId};
use meson_core::owner::Owner;
use meson_core::run::view::{self, IterationPage};
use meson_core::run::{Input, MAX_TAG_BYTES, MAX_TAGS, RunState, RunStatus};
use meson_protocol::api::{EventView, RunAccepted, RunDetail, RunSummary, SubmitRun};
use tokio::time::Instant;

use super::Engine;
use super::events::event_view;
use super::iterations::{parse_iteration, read_step};
use super::run_detail::run_detail;
use crate::actors::control::{self, ResumeRun};
use crate::actors::submit::{self, CreateRun};
use crate::actors::{ActorLeader, ActorNode};
use crate::admission::Submission;
use crate::admission::repeat::{named_time, origin};
use crate::foundation::boxed;
use crate::foundation::error::EngineError;
use crate::foundation::layout::ShardKey;
use crate::jobs::retention::{self, DeleteRun};
use crate::routing::{Json, Leader, ShardCall, shard_call};
use crate::runs::ids;
use crate::runs::summary::{ReadSummary, STUCK};

/// The caller of a request that starts runs.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Submitter {
    /// The owner of runs whose workflow names none.
    pub owner: Option<Owner>,
    /// The name of the token. `None`: this coordinator needs no tokens.
    pub token: Option<String>,
}

pub(super) fn check_tags(tags: &BTreeMap<String, String>) -> Result<(), EngineError> {
    let invalid = |(name, value): (&String, &String)| {
        name.is_empty() || name.len() > MAX_TAG_BYTES || value.len() > MAX_TAG_BYTES
    };
    if tags.len() <= MAX_TAGS && !tags.iter().any(invalid) {
        return Ok(());
    }
    Err(EngineError::BadInput {
        action: CreateRun::ACTION,
        reason: "its tags are too many or too long".to_owned(),
        remedy: format!(
            "use at most {MAX_TAGS} tags, with names and values of up to {MAX_TAG_BYTES} bytes"
        ),
    })
}

impl Engine {
    /// Creates a run. When this returns, the run is durable. If the client chose the id, it can
    /// repeat the request safely.
    ///
    /// # Errors
    /// The definition or the parameters are invalid, the bundle is missing, another run has the id,
    /// or the shard is unavailable.
    #[boxed]
    pub async fn submit(&self, request: SubmitRun) -> Result<RunAccepted, EngineError> {
        self.submit_for(request, Submitter::default()).await
    }

    /// Creates a run for a caller.
    ///
    /// # Errors
    /// See [`submit`](Self::submit).
    #[boxed]
    pub async fn submit_for(
        &self,
        request: SubmitRun,
        submitter: Submitter,
    ) -> Result<RunAccepted, EngineError> {
        let submission = self.submission(request, submitter).await?;
        self.refuse_doubt(&submission).await?;
        let id = submit::submit(&self.node, submission).await?;
        Ok(RunAccepted { id })
    }

    #[boxed]
    pub(super) async fn submission(
        &self,
        request: SubmitRun,
        submitter: Submitter,
    ) -> Result<Submission, EngineError> {
        let SubmitRun {
            id,
            mut definition,
            params,
            bundle,
            force,
            tags,
            key,
            pause_before,
            from,
            keep_checkpoints,
            repeat,
            reuse,
            code,
            variables_of,
            at,
        } = request;
        check_tags(&tags)?;
        crate::admission::complete(&self.node, &mut definition).await?;
        let origin = origin(
            from.clone(),
            (at.as_deref(), force),
            (keep_checkpoints, repeat, reuse),
        )?;
        let time = at.map(|it| named_time(&it, &definition)).transpose()?;
        let owner = submitter.owner.as_ref().unwrap_or(&definition.owner);
        let generation = key.as_ref().map(|_| ids::generation(&self.node));
        let id = match (id, key) {
            (Some(_), Some(_)) => {
                return Err(EngineError::BadInput {
                    action: CreateRun::ACTION,
                    reason: "the request has an id and a key".to_owned(),
                    remedy: "remove one of them".to_owned(),
                });
            }
            (None, Some(key)) => {
                Some(ids::run_id_for_key(&self.node, &definition, owner, &key).await?)
            }
            (Some(id), None) => Some(self.check_chosen_id(id, owner).await?),
            (None, None) => None,
        };
        let mut submission = Submission {
            id,
            generation,
            params,
            bundle,
            force,
            tags,
            owner: submitter.owner,
            started_by: submitter.token,
            pause_before,
            from: origin,
            time,
            code,
            variables_of,
            ..Submission::new(definition)
        };
        if let Some(run) = from {
            submission.repeat(&self.node, &run, false).await?;
        }
        Ok(submission)
    }

    /// Refuses an id that a registered workflow of another owner may need.
    async fn check_chosen_id(&self, id: RunId, owner: &Owner) -> Result<RunId, EngineError> {
        let Some(workflow) = ids::deriving_workflow(&id) else {
            return Ok(id);
        };
        match self.owner_if_registered(workflow).await? {
            Some(other) if other != *owner => Err(EngineError::BadInput {
                action: CreateRun::ACTION,
                reason: format!(
                    "the id {id} is reserved for the schedule, triggers and keys of workflow {workflow}, which has another owner"
                ),
                remedy: "choose another id, or use a key".to_owned(),
            }),
            _ => Ok(id),
        }
    }

    /// Generates the id of a new run, for a client that wants to repeat its submission safely.
    /// Nothing is stored.
    ///
    /// # Errors
    /// The workflow's name is invalid.
    pub fn draw_id(
        &self,
        workflow: &str,
        region: &str,
        replication: Replication,
    ) -> Result<RunId, EngineError> {
        ids::generate_id(&self.node, workflow, region, replication)
    }

    /// Cancels a run and stops its tasks. Does nothing if the run is already cancelled.
    ///
    /// # Errors
    /// The run does not exist or has ended, or its shard is unavailable.
    #[boxed]
    pub async fn cancel(&self, run: &RunId, reason: &str) -> Result<(), EngineError> {
        control::cancel(&self.node, run, reason).await
    }

    /// Does the same, and also stops its cleanup steps and those of the workflows that it calls.
    ///
    /// # Errors
    /// See [`cancel`](Self::cancel).
    #[boxed]
    pub async fn force_cancel(&self, run: &RunId, reason: &str) -> Result<(), EngineError> {
        control::force_cancel(&self.node, run, reason).await
    }

    /// Continues a run that has ended: runs the steps that did not succeed, or all steps from
    /// `from` on. A stuck run continues where it stopped.
    ///
    /// # Errors
    /// The run or the step does not exist, the run has not ended, or its shard is unavailable.
    #[boxed]
    pub async fn retry(&self, run: &RunId, from: Option<&str>) -> Result<(), EngineError> {
        self.retry_with(run, from, &[]).await
    }

    /// Does the same, and keeps the results of the steps in `reuse` in spite of changes.
    ///
    /// # Errors
    /// See [`retry`](Self::retry).
    #[boxed]
    pub async fn retry_with(
        &self,
        run: &RunId,
        from: Option<&str>,
        reuse: &[String],
    ) -> Result<(), EngineError> {
        let key = ShardKey::run(run);
        let Some(input) = self.retry_input(run, from, reuse).await? else {
            return self.node.ask(&key, ResumeRun { run: run.clone() }).await;
        };
        control::change(&self.node, run, input).await
    }

    /// Returns `None` for a stuck run.
    #[boxed]
    pub(super) async fn retry_input(
        &self,
        run: &RunId,
        from: Option<&str>,
        reuse: &[String],
    ) -> Result<Option<Input>, EngineError> {
        let summary = self.summary(run).await?;
        if summary.finished_at.is_some() {
            self.require_outcome(&summary).await?;
        }
        let RunSummary {
            state,
            retries,
            finished_at,
            ..
        } = summary;
        let wrong_state = |action, state, remedy| EngineError::WrongState {
            action,
            run: run.clone(),
            state,
            remedy,
        };
        if state == STUCK {
            if from.is_some() || !reuse.is_empty() {
                let remedy = "retry it without a step, or cancel it first";
                return Err(wrong_state("retry a step of", state, remedy));
            }
            return Ok(None);
        }
        if state == RunStatus::PAUSED {
            let remedy = "continue it with `mesonctl resume RUN`";
            return Err(wrong_state("retry", state, remedy));
        }
        if finished_at.is_none() {
            let remedy = "wait until it has ended, or cancel it first";
            return Err(wrong_state("retry", state, remedy));
        }
        if state == RunState::Succeeded.name() && from.is_none() {
            let remedy = "no step failed; name the step from which to run it again";
            return Err(wrong_state("retry", state, remedy));
        }
        let from = match from {
            Some(step) => Some(self.find_step(run, step).await?),
            None => None,
        };
        let mut kept = Vec::new();
        for step in reuse {
            kept.push(self.find_step(run, step).await?);
        }
        Ok(Some(Input::Retry {
            from,
            after: Some(retries),
            reuse: kept,
            judged: Box::default(),
        }))
    }

    /// Deletes a run that has ended, with its history and logs. Its artifacts stay in the registry.
    ///
    /// # Errors
    /// The run does not exist or is running, it is a step of a running run, or its shard is
    /// unavailable.
    #[boxed]
    pub async fn delete(&self, run: &RunId) -> Result<(), EngineError> {
        if let Some(parent) = retention::active_parent(&self.node, run).await? {
            return Err(EngineError::BadInput {
                action: DeleteRun::ACTION,
                reason: format!("it is a step of run {parent}, which is running"),
                remedy: format!("wait until {parent} has ended"),
            });
        }
        let call = DeleteRun { run: run.clone() };
        self.node.ask(&ShardKey::run(run), call).await
    }

    /// Returns a run with its steps and live attempts.
    ///
    /// # Errors
    /// The run does not exist, or its shard is unavailable.
    #[boxed]
    pub async fn run(&self, run: &RunId) -> Result<RunDetail, EngineError> {
        let call = ShowRun { run: run.clone() };
        let Json(mut detail) = self.node.ask(&ShardKey::run(run), call).await?;
        self.add_time_left(&mut detail).await;
        Ok(detail)
    }

    /// Returns the entry of a run in the list of runs.
    ///
    /// # Errors
    /// The run does not exist, or its shard is unavailable.
    #[boxed]
    pub async fn summary(&self, run: &RunId) -> Result<RunSummary, EngineError> {
        let call = ReadSummary { run: run.clone() };
        self.node.call(&ShardKey::run(run), call).await
    }

    /// Returns the iterations of a step after the iteration `after`, in order.
    ///
    /// # Errors
    /// The run or the step does not exist, `after` is invalid, or the shard is unavailable.
    #[boxed]
    pub async fn iterations(
        &self,
        run: &RunId,
        step: &str,
        after: Option<&str>,
        limit: usize,
    ) -> Result<IterationPage, EngineError> {
        let call = ListIterations {
            run: run.clone(),
            step: step.to_owned(),
            after: parse_iteration(ListIterations::ACTION, after)?,
            limit: self.page_size(limit),
        };
        let Json(page) = self.node.call(&ShardKey::run(run), call).await?;
        Ok(page)
    }

    /// Returns the history of a run after an event, the oldest event first. Without new events,
    /// waits at most `wait` for new ones.
    ///
    /// # Errors
    /// The run does not exist, or its shard is unavailable.
    #[boxed]
    pub async fn events(
        &self,
        run: &RunId,
        after_seq: u64,
        limit: usize,
        wait: Duration,
    ) -> Result<Vec<EventView>, EngineError> {
        let call = ReadEvents {
            run: run.clone(),
            after: after_seq,
            limit: self.page_size(limit),
            wait,
        };
        let Json(events) = self.node.call(&ShardKey::run(run), call).await?;
        Ok(events)
    }

    /// Returns the definition of a run's workflow.
    ///
    /// # Errors
    /// The run does not exist, or its shard is unavailable.
    #[boxed]
    pub async fn definition(&self, run: &RunId) -> Result<Arc<Definition>, EngineError> {
        let call = ReadDefinition { run: run.clone() };
        let Json(definition) = self.node.call(&ShardKey::run(run), call).await?;
        Ok(definition)
    }

    pub(super) async fn find_step(&self, run: &RunId, step: &str) -> Result<NodeId, EngineError> {
        let definition = self.definition(run).await?;
        let found = definition.step_named(step).map(|(node, _)| node);
        found.ok_or_else(|| EngineError::unknown_step(run, step, &definition))
    }

    pub(super) fn page_size(&self, limit: usize) -> usize {
        limit.clamp(1, self.node.limits().page_items)
    }
}

shard_call! {
    pub(super) struct ShowRun as Run {
        run: RunId,
    } -> Json<RunDetail>;
}

impl ShardCall<ActorLeader> for ShowRun {
    const ACTION: &'static str = "show the run";

    async fn serve(self, leader: ActorLeader) -> Result<Json<RunDetail>, EngineError> {
        let reader = leader.read().await?;
        let mut detail = run_detail(&leader.node, &reader, &self.run)?;
        if !detail.taken_over.is_empty() {
            for (step, child) in super::taken_over::children(&leader.node, &reader, &self.run)? {
                let lines = taken_over_by(leader.node.clone(), child).await;
                detail
                    .taken_over
                    .extend(lines.iter().map(|it| format!("{step}/{it}")));
            }
        }
        Ok(Json(detail))
    }
}

/// Returns no lines if the run does not exist yet, or its shard does not answer soon.
fn taken_over_by(node: ActorNode, run: RunId) -> BoxFuture<'static, Vec<String>> {
    Box::pin(async move {
        let key = ShardKey::run(&run);
        match tokio::time::timeout(node.timing().call / 10, node.ask(&key, ShowRun { run })).await {
            Ok(Ok(Json(detail))) => detail.taken_over,
            _ => Vec::new(),
        }
    })
}

shard_call! {
    pub(super) struct ListIterations as Iterations {
        run: RunId,
        step: String,
        after: Option<IterPath>,
        limit: usize,
    } -> Json<IterationPage>;
}

impl ShardCall for ListIterations {
    const ACTION: &'static str = "list iterations";

    async fn serve(self, leader: Leader) -> Result<Json<IterationPage>, EngineError> {
        let Self { after, limit, .. } = self;
        let page = read_step(&leader, self.run, &self.step, move |plan, records, step| {
            view::iterations(plan, records, step, after.as_ref(), limit)
        });
        page.await.map(Json)
    }
}

shard_call! {
    pub(super) struct ReadEvents as Events {
        run: RunId,
        /// Number of the last event that the caller has.
        after: u64,
        limit: usize,
        wait: Duration,
    } -> Json<Vec<EventView>>;
}

impl ShardCall for ReadEvents {
    const ACTION: &'static str = "show the run's history";

    fn wait(&self) -> Duration {
        self.wait
    }

    async fn serve(self, leader: Leader) -> Result<Json<Vec<EventView>>, EngineError> {
        let (node, run) = (&leader.node, &self.run);
        let wait = self.wait.min(node.timing().long_poll);
        // Subscribes before the first read, so that no change is missed.
        let mut changes = node.updates().subscribe(run);
        let until = Instant::now() + wait;
        loop {
            {
                let reader = leader.read().await?;
                let header = reader.existing_header(run)?;
                let entries = reader.events(run, self.after, self.limit)?;
                if !entries.is_empty() || wait.is_zero() {
                    let plan = reader.plan(&header, node.definitions())?;
                    let definition = plan.definition();
                    let events = entries.iter().map(|entry| event_view(definition, entry));
                    return Ok(Json(events.collect()));
                }
            }
            if !leader.next_change(&mut changes, until).await? {
                return Ok(Json(Vec::new()));
            }
        }
    }
}

shard_call! {
    pub(super) struct ReadDefinition as Definition {
        run: RunId,
    } -> Json<Arc<Definition>>;
}

impl ShardCall for ReadDefinition {
    const ACTION: &'static str = "show the run's definition";

    async fn serve(self, leader: Leader) -> Result<Json<Arc<Definition>>, EngineError> {
        let reader = leader.read().await?;
        let plan = reader.plan_of(&self.run, leader.node.definitions())?;
        Ok(Json(Arc::clone(plan.definition())))
    }
}
