//! Calls that change a run or wait for it.

use std::collections::BTreeMap;
use std::time::Duration;

use meson_actors::{ChildRef, SendError};
use meson_core::ids::RunId;
use meson_core::run::view::PauseView;
use meson_core::run::{Input, RunHeader, RunState, RunStatus};
use meson_core::units::Timestamp;
use meson_protocol::api::RunSummary;
use serde::{Deserialize, Serialize};
use tokio::time::Instant;

use super::guardian::EnsureActor;
use super::run::{Report, ReportError, RunActor};
use super::stuck;
use crate::foundation::error::{EngineError, ErrorKind};
use crate::foundation::layout::ShardKey;
use crate::machine::{self, Reader, Stuck};
use crate::routing::updates::Subscription;
use crate::routing::{Leader, Node, ShardCall, shard_call};

/// Pause before a message to an actor that is starting is repeated.
const RETRY: Duration = Duration::from_millis(10);

/// Cancels a run. Does nothing if the run is already cancelled.
pub(crate) async fn cancel(node: &Node, run: &RunId, reason: &str) -> Result<(), EngineError> {
    let reason = reason.to_owned();
    end(node, run, Input::Cancel { reason }).await
}

/// Does the same, and also stops its cleanup steps.
pub(crate) async fn force_cancel(
    node: &Node,
    run: &RunId,
    reason: &str,
) -> Result<(), EngineError> {
    let input = Input::ForceCancel {
        reason: reason.to_owned(),
    };
    // A leader of an earlier release could not read the call.
    if let Some(shard) = node.shard_at(&ShardKey::cluster()) {
        machine::require(&shard, input.needs()).await?;
    }
    end(node, run, input).await
}

async fn end(node: &Node, run: &RunId, input: Input) -> Result<(), EngineError> {
    let key = ShardKey::run(run);
    let summary = node.call(&key, ReadSummary { run: run.clone() }).await?;
    if summary.state == RunState::Cancelled.name() {
        return Ok(());
    }
    if summary.finished_at.is_some() {
        return Err(EngineError::WrongState {
            action: "cancel",
            run: run.clone(),
            state: summary.state,
            remedy: "the run has already ended",
        });
    }
    let run = run.clone();
    node.call(&key, ChangeRun { run, input }).await
}

shard_call! {
    /// Passes an input to the actor of a run. Returns when the resulting events are committed.
    pub(crate) struct ChangeRun as Tell {
        pub(crate) run: RunId,
        pub(crate) input: Input,
    };
}

impl ShardCall for ChangeRun {
    const ACTION: &'static str = "change the run";

    async fn serve(self, leader: Leader) -> Result<(), EngineError> {
        let Self { run, input } = self;
        let Leader { node, shard, term } = &leader;
        // The run's actor could not commit the events.
        machine::require(shard, input.needs()).await?;
        // The time limit of the call ends this loop.
        loop {
            let stuck = leader.read().await?.stuck(&run)?;
            if let Some(stuck) = stuck {
                let (Input::Cancel { reason } | Input::ForceCancel { reason }) = &input else {
                    return Err(EngineError::BadInput {
                        action: Self::ACTION,
                        reason: format!("it is stuck: {}", stuck.reason),
                        remedy: "resume it with `mesonctl retry RUN`, or cancel it".to_owned(),
                    });
                };
                return stuck::cancel(node, shard, *term, &run, reason).await;
            }
            let report = Report {
                input: input.clone(),
            };
            if send_to_actor(&leader, &run, report).await?.is_some() {
                return Ok(());
            }
        }
    }
}

/// Sends a message to the actor of a run. Returns `None` if the actor has committed nothing, for
/// example because it is stopping. Then the next actor needs the message again.
pub(super) async fn send_to_actor<M, T>(
    leader: &Leader,
    run: &RunId,
    message: M,
) -> Result<Option<T>, EngineError>
where
    M: actix::Message<Result = Result<T, ReportError>> + Send + 'static,
    T: Send + 'static,
    RunActor: actix::Handler<M>,
{
    {
        // If the actor cannot load the run, the caller gets the reason.
        let reader = leader.read().await?;
        let header = reader.existing_header(run)?;
        reader.plan(&header, leader.node.definitions())?;
    }
    if let Some(actor) = leader.actor(run).await {
        match actor.send(message).await {
            Ok(Ok(done)) => return Ok(Some(done)),
            Ok(Err(ReportError::NotCommitted)) | Err(_) => {}
            Ok(Err(ReportError::Rejected(reason))) => {
                return Err(EngineError::BadInput {
                    action: ChangeRun::ACTION,
                    reason,
                    remedy: "see the run's state with `mesonctl status RUN`".to_owned(),
                });
            }
        }
    }
    tokio::time::sleep(RETRY).await;
    if !leader.shard.leadership().borrow().local {
        return Err(moved(ChangeRun::ACTION));
    }
    Ok(None)
}

shard_call! {
    /// Reads the attempt that runs this workflow as its step. `None`: a user submitted the run.
    pub(crate) struct ReadParent as Parent {
        pub(crate) run: RunId,
    } -> Option<String>;
}

impl ShardCall for ReadParent {
    const ACTION: &'static str = "find the caller of the run";

    async fn serve(self, leader: Leader) -> Result<Option<String>, EngineError> {
        let header = leader.read().await?.existing_header(&self.run)?;
        Ok(header.parent)
    }
}

shard_call! {
    /// Resumes a stuck run. Does nothing if the run is not stuck.
    pub(crate) struct ResumeRun as Resume {
        pub(crate) run: RunId,
    };
}

impl ShardCall for ResumeRun {
    const ACTION: &'static str = "resume the run";

    async fn serve(self, leader: Leader) -> Result<(), EngineError> {
        stuck::resume(&leader.node, &leader.shard, leader.term, &self.run).await
    }
}

shard_call! {
    /// Reads the entry of a run in the list of runs.
    pub(crate) struct ReadSummary as Summary {
        pub(crate) run: RunId,
    } -> RunSummary;
}

impl ShardCall for ReadSummary {
    const ACTION: &'static str = "show the run";

    async fn serve(self, leader: Leader) -> Result<RunSummary, EngineError> {
        summary(&leader.read().await?, &self.run)
    }
}

pub(crate) fn summary(reader: &Reader, run: &RunId) -> Result<RunSummary, EngineError> {
    Ok(RunInfo::read(reader, run)?.summary())
}

/// Returns the summary of a run in any shard. `None`: the run does not exist.
pub(crate) async fn find(node: &Node, run: &RunId) -> Result<Option<RunSummary>, EngineError> {
    let call = ReadSummary { run: run.clone() };
    match node.call(&ShardKey::run(run), call).await {
        Ok(summary) => Ok(Some(summary)),
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        Err(error) => Err(error),
    }
}

/// The data about a run that lists and their filters need.
pub(crate) struct RunInfo {
    pub(crate) header: RunHeader,
    pub(crate) status: RunStatus,
    pub(crate) stuck: Option<Stuck>,
    pub(crate) shard: u16,
}

impl RunInfo {
    pub(crate) fn read(reader: &Reader, run: &RunId) -> Result<Self, EngineError> {
        Ok(Self {
            header: reader.existing_header(run)?,
            status: reader.status(run)?.unwrap_or_default(),
            stuck: reader.stuck(run)?,
            shard: reader.shard().get(),
        })
    }

    pub(crate) fn state(&self) -> &'static str {
        match self.stuck {
            Some(_) => stuck::STATE,
            None => self.header.state_name(&self.status),
        }
    }

    pub(crate) fn summary(self) -> RunSummary {
        let state = self.state().to_owned();
        let Self {
            header,
            status,
            shard,
            ..
        } = self;
        let started_at = header.started_at(&status);
        RunSummary {
            id: header.id,
            workflow: header.workflow,
            state,
            owner: header.owner,
            created_at: header.created_at.to_rfc3339(),
            started_at: started_at.map(Timestamp::to_rfc3339),
            finished_at: status.finished_at.map(Timestamp::to_rfc3339),
            retries: status.generation,
            shard,
            version: header.version,
            tags: header.tags,
            scheduled_at: header.scheduled_at.map(Timestamp::to_rfc3339),
            due_at: header.due_at.map(Timestamp::to_rfc3339),
            started_by: header.started_by,
            paused: status.paused.as_ref().map(PauseView::from),
        }
    }
}

shard_call! {
    /// Waits until a run has ended or is stuck, but at most for `wait`.
    pub(crate) struct AwaitEnd {
        pub(crate) run: RunId,
        pub(crate) wait: Duration,
        /// The step whose outputs the reply contains.
        #[serde(default)]
        pub(crate) outputs_of: Option<meson_core::ids::NodeId>,
    } -> RunEnd as Ended;
}

/// The state of a run after [`AwaitEnd`]. The run may still be running.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct RunEnd {
    pub(crate) state: RunState,
    pub(crate) error: Option<String>,
    /// Set if the run is stuck.
    #[serde(default)]
    pub(crate) stuck: Option<String>,
    #[serde(default, with = "meson_core::json")]
    pub(crate) outputs: BTreeMap<String, serde_json::Value>,
}

impl ShardCall for AwaitEnd {
    const ACTION: &'static str = "wait for the run";

    fn wait(&self) -> Duration {
        self.wait
    }

    async fn serve(self, leader: Leader) -> Result<RunEnd, EngineError> {
        let run = &self.run;
        let mut changes = leader.node.updates().subscribe(run);
        let until = Instant::now() + self.wait.min(leader.node.timing().long_poll);
        loop {
            let end = {
                let reader = leader.read().await?;
                reader.existing_header(run)?;
                let status = reader.status(run)?.unwrap_or_default();
                RunEnd {
                    state: status.state,
                    error: status.error,
                    stuck: reader.stuck(run)?.map(|stuck| stuck.reason),
                    outputs: match self.outputs_of {
                        Some(step) => reader.outputs(run, step)?,
                        None => BTreeMap::new(),
                    },
                }
            };
            if end.state != RunState::Running
                || end.stuck.is_some()
                || !leader.next_change(&mut changes, until).await?
            {
                return Ok(end);
            }
        }
    }
}

impl Leader {
    /// Returns the actor of a run and starts it if necessary. `None`: the shard's actors are not
    /// running here. The run's actor starts together with them.
    pub(super) async fn actor(&self, run: &RunId) -> Option<ChildRef<RunActor>> {
        let guardian = self.node.guardian(self.shard.id())?;
        loop {
            match guardian.send(EnsureActor(run.clone())).await {
                Ok(actor) => return actor,
                Err(SendError::Busy { .. }) => tokio::time::sleep(RETRY).await,
                Err(error) => {
                    tracing::debug!(%run, %error, "cannot start the run's actor now");
                    return None;
                }
            }
        }
    }

    /// Waits for a change of a run. Returns false if there is none in time.
    pub(crate) async fn next_change(
        &self,
        changes: &mut Subscription,
        until: Instant,
    ) -> Result<bool, EngineError> {
        self.wait_for(changes.changed(), until).await
    }

    /// Waits for a change. Returns false if there is none in time.
    ///
    /// Changes are published on the leader only. So if leadership moves, this fails and the caller
    /// has to ask the new leader.
    pub(crate) async fn wait_for(
        &self,
        change: impl Future<Output = ()>,
        until: Instant,
    ) -> Result<bool, EngineError> {
        let mut leadership = self.shard.leadership();
        tokio::select! {
            change = tokio::time::timeout_at(until, change) => Ok(change.is_ok()),
            _ = leadership.wait_for(|now| !now.local || now.term != self.term) => {
                Err(moved("wait for changes"))
            }
        }
    }
}

fn moved(action: &'static str) -> EngineError {
    EngineError::Unavailable {
        action,
        reason: "another coordinator now leads its shard".to_owned(),
    }
}
