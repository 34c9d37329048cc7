//! Calls that change a run.

use std::time::Duration;

use meson_actors::Recipient;
use meson_core::ids::RunId;
use meson_core::run::{Input, RunState};

use super::messages::{CHECK_OF_REQUEST, Report, ReportError, RunMailbox};
use super::node::RETRY;
use super::{ActorLeader, ActorNode, stuck};
use crate::foundation::error::EngineError;
use crate::foundation::layout::ShardKey;
use crate::routing::{ShardCall, moved, shard_call};
use crate::runs::summary::ReadSummary;

/// Cancels a run. Does nothing if the run is already cancelled.
pub(crate) async fn cancel(node: &ActorNode, run: &RunId, reason: &str) -> Result<(), EngineError> {
    let reason = reason.to_owned();
    end(node, run, Input::Cancel { reason }).await
}

/// Does the same, and also stops its cleanup steps.
pub(crate) async fn force_cancel(
    node: &ActorNode,
    run: &RunId,
    reason: &str,
) -> Result<(), EngineError> {
    let input = Input::ForceCancel {
        reason: reason.to_owned(),
    };
    end(node, run, input).await
}

async fn end(node: &ActorNode, run: &RunId, input: Input) -> Result<(), EngineError> {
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
    change(node, run, input).await
}

/// Sends [`ChangeRun`] to the leader of the run's shard.
pub(crate) async fn change(node: &ActorNode, run: &RunId, input: Input) -> Result<(), EngineError> {
    let (key, run) = (ShardKey::run(run), run.clone());
    node.ask(&key, ChangeRun { run, input }).await
}

shard_call! {
    /// Passes an input to the actor of a run. Returns when the resulting events are committed.
    pub(crate) struct ChangeRun as Tell {
        pub(crate) run: RunId,
        pub(crate) input: Input,
    };
}

impl ShardCall<ActorLeader> for ChangeRun {
    const ACTION: &'static str = "change the run";

    fn wait(&self) -> Duration {
        match self.input {
            Input::Retry { .. } => CHECK_OF_REQUEST,
            _ => Duration::ZERO,
        }
    }

    async fn serve(self, leader: ActorLeader) -> Result<(), EngineError> {
        let Self { run, input } = self;
        if let Input::Retry { after, .. } = &input {
            leader.admit_retry(&run, *after).await?;
        }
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
                return stuck::cancel(&leader, &run, reason).await;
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
    leader: &ActorLeader,
    run: &RunId,
    message: M,
) -> Result<Option<T>, EngineError>
where
    M: actix::Message<Result = Result<T, ReportError>> + Send + 'static,
    T: Send + 'static,
    dyn RunMailbox: Recipient<M>,
{
    {
        // If the actor cannot load the run, the caller gets the reason.
        let reader = leader.read().await?;
        reader.plan_of(run, leader.node.definitions())?;
    }
    if let Some(actor) = leader.actor(run).await {
        match Recipient::<M>::send(&*actor, message).await {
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
    /// Resumes a stuck run. Does nothing if the run is not stuck.
    pub(crate) struct ResumeRun as Resume {
        pub(crate) run: RunId,
    };
}

impl ShardCall<ActorLeader> for ResumeRun {
    const ACTION: &'static str = "resume the run";

    async fn serve(self, leader: ActorLeader) -> Result<(), EngineError> {
        stuck::resume(&leader, &self.run).await
    }
}
