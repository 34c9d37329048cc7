//! Creates runs, for users and for steps that run another workflow.

use bytes::Bytes;
use meson_core::ids::RunId;
use meson_core::run::RunHeader;
use meson_protocol::shell;

use super::messages::{ActorMissing, RunCreated};
use super::{ActorLeader, ActorNode};
use crate::admission::{NewRun, Submission, is_repeated_request};
use crate::foundation::error::EngineError;
use crate::foundation::layout::ShardKey;
use crate::machine::{Command, Response};
use crate::routing::{ShardCall, shard_call};

/// Attempts to create a run with a generated id. Two collisions of 60 random bits do not happen.
const ID_ATTEMPTS: usize = 3;

/// Creates a run and returns its id. When this returns, the run is durable. A repeated submission
/// with the same id has no effect and returns the same result.
pub(crate) async fn submit(node: &ActorNode, submission: Submission) -> Result<RunId, EngineError> {
    let (is_generated, generation) = (submission.id.is_none(), submission.generation);
    let (is_replacement, variables_of) =
        (submission.is_replacement, submission.variables_of.clone());
    let mut run = NewRun::check(node, submission).await?;
    run.find_references(node).await?;
    run.learn(node).await?;
    for _ in 0..ID_ATTEMPTS {
        run.place(node).await?;
        if let Some((folder, from)) = node.options().shells.clone().zip(variables_of.clone()) {
            let to = run.header.id.clone();
            let passed = meson_consensus::blocking(move || shell::pass_on(&folder, &from, &to));
            if let Ok(Err(error)) = passed.await {
                return Err(EngineError::Unavailable {
                    action: CreateRun::ACTION,
                    reason: format!("cannot write the variables for its steps: {error}"),
                });
            }
        }
        match commit(node, &run, generation, is_replacement).await {
            Err(error) if error.code() == "run_exists" && is_generated => run.draw_id(node)?,
            created => return created.map(|()| run.header.id),
        }
    }
    Err(EngineError::RunExists { run: run.header.id })
}

/// Waits until the leader of its shard has stored a run. The last two arguments are those of [`Submission`].
pub(crate) async fn commit(
    node: &ActorNode,
    run: &NewRun,
    generation: Option<usize>,
    is_replacement: bool,
) -> Result<(), EngineError> {
    let call = CreateRun {
        header: Box::new(run.header.clone()),
        definition: run.definition.clone(),
        generation,
        is_replacement,
    };
    node.ask(&ShardKey::run(&run.header.id), call).await
}

shard_call! {
    /// Stores a new run and starts its actor.
    pub(crate) struct CreateRun {
        pub(crate) header: Box<RunHeader>,
        /// The definition as JSON.
        pub(crate) definition: Bytes,
        pub(crate) generation: Option<usize>,
        pub(crate) is_replacement: bool,
    };
}

impl ShardCall<ActorLeader> for CreateRun {
    const ACTION: &'static str = "create the run";

    async fn serve(self, leader: ActorLeader) -> Result<(), EngineError> {
        let (run, created_at) = (self.header.id.clone(), self.header.created_at);
        let _load = leader
            .admit_run(Self::ACTION, &self.header, self.is_replacement)
            .await?;
        let command = Command::CreateRun {
            header: self.header.clone(),
            definition: self.definition.clone(),
            indexed: true,
            generation: self.generation,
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
            Response::Conflict => {
                let reader = leader.read().await?;
                let stored = reader
                    .header(&run)?
                    .ok_or_else(|| EngineError::Unavailable {
                        action: Self::ACTION,
                        reason: "the logs of a deleted run with this id are still being removed"
                            .to_owned(),
                    })?;
                let headers = (&stored, &*self.header);
                is_repeated_request(&leader.node, &reader, headers, &self.definition)?
                    .then_some(())
                    .ok_or(EngineError::RunExists { run })
            }
            Response::FormerLayout => Err(EngineError::Unavailable {
                action: Self::ACTION,
                reason: "the groups of shards have just changed".to_owned(),
            }),
            other => Err(other.unexpected(Self::ACTION)),
        }
    }
}
