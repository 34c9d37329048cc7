//! Marks runs as stuck if their actor keeps crashing, resumes them, and ends them without their actor.
//!
//! ```text
//!   actor crashes ──► the guardian starts it again ──► too many crashes: the run is marked as stuck
//!                                                          │
//!       `mesonctl cancel`: the run ends without an actor ◄─┴─► `mesonctl retry`, or another release:
//!                                                              the actor starts again
//! ```
//!
//! The mark is replicated, so the next leader does not start the actor either. The run's tasks
//! continue, and are adopted when the actor starts again. If the run is cancelled, the brokers kill
//! them.

use meson_core::ids::RunId;
use meson_core::run::{RunState, abandon};

use super::ActorLeader;
use super::messages::StuckCleared;
use crate::foundation::error::EngineError;
use crate::machine::{self, Command, Response, Stuck};

/// Marks a run as stuck. Returns false if the run has ended.
pub(super) async fn mark(
    leader: &ActorLeader,
    run: &RunId,
    reason: String,
) -> Result<bool, EngineError> {
    let stuck = Stuck {
        reason,
        at: leader.node.now(),
        release: leader.node.options().release.clone(),
    };
    let marked = set_mark(leader, run, Some(stuck)).await?;
    leader.node.updates().publish(run);
    leader.node.inboxes().run_changed(leader.shard.id(), run);
    Ok(marked)
}

/// Removes the mark and starts the run's actor. Does nothing if the run is not stuck.
pub(super) async fn resume(leader: &ActorLeader, run: &RunId) -> Result<(), EngineError> {
    set_mark(leader, run, None).await?;
    notify_guardian(leader, run, true).await;
    Ok(())
}

async fn set_mark(
    leader: &ActorLeader,
    run: &RunId,
    stuck: Option<Stuck>,
) -> Result<bool, EngineError> {
    let run = run.clone();
    let command = Command::MarkStuck { run, stuck };
    match machine::propose(&leader.shard, leader.term, &command).await? {
        Response::Done => Ok(true),
        Response::NoSuchRun => Ok(false),
        other => Err(other.unexpected("change the mark of a stuck run")),
    }
}

/// Cancels a stuck run.
pub(super) async fn cancel(
    leader: &ActorLeader,
    run: &RunId,
    reason: &str,
) -> Result<(), EngineError> {
    end(leader, run, RunState::Cancelled, reason).await?;
    notify_guardian(leader, run, false).await;
    Ok(())
}

async fn notify_guardian(leader: &ActorLeader, run: &RunId, start: bool) {
    if let Some(guardian) = leader.node.guardian(leader.shard.id()) {
        let run = run.clone();
        if let Err(error) = guardian.send(StuckCleared { run, start }).await {
            // Its next incarnation reads the mark from the shard's state.
            tracing::debug!(%error, "cannot notify the guardian");
        }
    }
}

/// Ends a run without its actor. The actor must not propose events at the same time.
pub(super) async fn end(
    leader: &ActorLeader,
    run: &RunId,
    state: RunState,
    reason: &str,
) -> Result<(), EngineError> {
    // Each command ends a part of the run.
    loop {
        let command = {
            let reader = leader.read().await?;
            // Fails if the status is damaged. `abandon` would treat it as missing.
            reader.status(run)?;
            let events = abandon(&reader.records(run), state, reason, leader.node.now());
            if events.is_empty() {
                leader.node.inboxes().run_changed(leader.shard.id(), run);
                return Ok(());
            }
            let encoded = events.iter().map(|event| event.encode().map(Into::into));
            Command::RunEvents {
                run: run.clone(),
                first_seq: reader.last_seq(run)? + 1,
                at: leader.node.now(),
                events: encoded.collect::<Result<_, _>>().map_err(machine::codec)?,
            }
        };
        match machine::propose(&leader.shard, leader.term, &command).await? {
            Response::Done => leader.node.run_changed(leader.shard.id(), run),
            other => return Err(other.unexpected("end the run")),
        }
    }
}
