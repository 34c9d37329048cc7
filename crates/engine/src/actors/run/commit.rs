//! The loop of a run's actor: decides inputs, proposes the events, and continues after the commit.

use std::time::Duration;

use actix::prelude::*;
use bytes::Bytes;
use meson_actors::crash;
use meson_core::run::{Input, RunEvent, RunState};
use meson_core::version::ClusterVersion;
use meson_protocol::logs::{COLLECT_FOR, LogEnd};
use tokio::time::Instant;
use tracing::{debug, error, warn};

use super::RunActor;
use super::inbox::{PendingInput, Reply};
use crate::actors::messages::ReportError;
use crate::actors::stuck;
use crate::catalog::outbox;
use crate::foundation::error::{EngineError, ErrorKind};
use crate::machine::{self, Command, Response};

/// Inputs decided at a time. Then other actors on the thread may run.
const MAX_INPUTS: usize = 512;
/// How long the report of a request waits for the placement of its attempt.
const WAIT_FOR_PLACEMENT: Duration = Duration::from_millis(20);

/// The events of one proposal.
pub(super) struct Batch {
    events: Vec<RunEvent>,
    encoded: Vec<Bytes>,
    bytes: usize,
    replies: Vec<Reply>,
    /// When the first end of an attempt in this batch was received.
    first_end: Option<Instant>,
    proposed: Instant,
}

impl RunActor {
    pub(super) fn accept(&mut self, mut input: PendingInput, ctx: &mut Context<Self>) {
        if let Some(new) = self.new_results(&mut input.input) {
            self.register_first(new, input, ctx);
            return;
        }
        let is_request = matches!(input.input, Input::Requested { .. });
        self.inbox.push(input);
        if is_request {
            self.process_inbox_later(ctx);
        } else {
            self.process_inbox(ctx);
        }
    }

    /// Lets a request share its commit with the next input. If the pool has room, this is the placement, which would
    /// otherwise wait for two commits. Nothing depends on the commit of a request.
    fn process_inbox_later(&mut self, ctx: &mut Context<Self>) {
        if !std::mem::replace(&mut self.awaits_placement, true) {
            ctx.run_later(WAIT_FOR_PLACEMENT, |actor, ctx| {
                actor.awaits_placement = false;
                actor.process_inbox(ctx);
            });
        }
    }

    /// Decides the inputs in the inbox and proposes the resulting events. Does nothing while a
    /// proposal is in progress.
    pub(super) fn process_inbox(&mut self, ctx: &mut Context<Self>) {
        if self.committing || self.inbox.is_empty() {
            return;
        }
        let batch = self.decide_inputs();
        if batch.encoded.is_empty() {
            // The inputs change nothing, so there is nothing to commit.
            reply_all(batch.replies, Ok(()));
            if !self.inbox.is_empty() {
                ctx.run_later(Duration::ZERO, |actor, ctx| {
                    actor.process_inbox(ctx);
                });
            }
            return;
        }
        self.propose(batch, ctx);
    }

    fn decide_inputs(&mut self) -> Batch {
        let now = self.seed.node.now();
        let limit = self.seed.node.limits().proposal_bytes;
        let mut batch = Batch {
            events: Vec::new(),
            encoded: Vec::new(),
            bytes: 0,
            replies: Vec::new(),
            first_end: None,
            proposed: Instant::now(),
        };
        for _ in 0..MAX_INPUTS {
            if batch.bytes >= limit {
                break;
            }
            let Some(input) = self.inbox.pop() else { break };
            if let Input::Ended {
                instance,
                attempt,
                usage,
                ..
            } = &input.input
            {
                batch.first_end.get_or_insert(input.received);
                if let Some((task, _)) = self.run.attempt(instance, *attempt) {
                    self.killing.remove(&task);
                    // Only attempts with a process report their end, and only they have a log.
                    if input.reply.is_some() {
                        self.seed.node.log_news().add(&task);
                        if usage.is_none_or(|it| u128::from(it.wall_ms) >= COLLECT_FOR.as_millis())
                        {
                            self.seed.node.cleanup().attempt_ended(task);
                        }
                    }
                }
            }
            let lost = self.run.lost_by(&input.input);
            let events = match self.run.decide(&input.input, now) {
                Ok(events) => events,
                Err(rejected) => {
                    if let Some(reply) = input.reply {
                        // The sender may have stopped waiting.
                        let _ = reply.send(Err(ReportError::Rejected(rejected.to_string())));
                    } else {
                        warn!(run = %self.seed.run, %rejected, "input rejected");
                    }
                    continue;
                }
            };
            if matches!(input.input, Input::Dynamic { .. })
                && let Err(error) = self.run.add_callees(self.seed.node.definitions())
            {
                crash(error.to_string());
            }
            if let Some(task) = lost.filter(|_| !events.is_empty()) {
                self.seed.node.cleanup().log_is_short(task, LogEnd::Lost);
            }
            for event in events {
                match event.encode() {
                    Ok(bytes) => {
                        batch.bytes += bytes.len();
                        batch.encoded.push(bytes.into());
                        batch.events.push(event);
                    }
                    Err(error) => crash(format!("cannot encode an event: {error}")),
                }
            }
            batch.replies.extend(input.reply);
        }
        batch
    }

    fn propose(&mut self, mut batch: Batch, ctx: &mut Context<Self>) {
        self.committing = true;
        let metrics = self.seed.node.metrics();
        metrics.proposals.inc();
        metrics
            .events_per_proposal
            .observe(batch.encoded.len() as f64);
        let command = Command::RunEvents {
            run: self.seed.run.clone(),
            first_seq: self.run.next_seq(),
            at: self.seed.node.now(),
            events: std::mem::take(&mut batch.encoded),
        };
        let seed = self.seed.clone();
        let needs = batch.events.iter().map(RunEvent::needs).max();
        let is_retry = |event: &RunEvent| matches!(event, RunEvent::Retried { .. });
        let retried = batch.events.iter().any(is_retry);
        let watched = retried.then(|| self.run.watch(seed.leader()));
        let is_end = self.run.has_ended();
        let committed = async move {
            if is_end {
                Box::pin(outbox::offer(&seed.leader(), &seed.run)).await;
            }
            if let Some(watched) = watched {
                watched.await?;
            }
            machine::require(&seed.shard, needs.unwrap_or(ClusterVersion::FLOOR)).await?;
            let proposal = machine::propose(&seed.shard, seed.term, &command);
            seed.track(proposal).await
        };
        ctx.spawn(
            committed
                .into_actor(self)
                .map(move |result, actor, ctx| match result {
                    Ok(Response::Done) => actor.committed(batch, ctx),
                    result => actor.not_committed(result, batch.replies, ctx),
                }),
        );
    }

    fn committed(&mut self, batch: Batch, ctx: &mut Context<Self>) {
        self.committing = false;
        let count = batch.events.len() as u64;
        self.run.committed(count);
        let node = &self.seed.node;
        node.metrics().transitions.inc_by(count);
        node.metrics()
            .commit_seconds
            .observe(batch.proposed.elapsed().as_secs_f64());
        node.run_changed(self.seed.shard.id(), &self.seed.run);
        reply_all(batch.replies, Ok(()));
        self.update_slot(ctx);
        let effects = self.run.effects(&batch.events, self.seed.node.now());
        self.apply_effects(effects, batch.first_end, ctx);
        if !self.run.has_ended() {
            self.use_room(ctx);
        }
        self.process_inbox(ctx);
    }

    /// Stops the actor after a failed proposal. `committing` stays set, so it proposes nothing else.
    fn not_committed(
        &self,
        result: Result<Response, EngineError>,
        replies: Vec<Reply>,
        ctx: &mut Context<Self>,
    ) {
        let run = &self.seed.run;
        if !matches!(result, Ok(Response::NoSuchRun)) {
            self.seed.node.metrics().proposals_failed.inc();
        }
        match result {
            Ok(Response::NoSuchRun) => {
                debug!(%run, "run was deleted, stopping its actor");
                reply_all(replies, Err(ReportError::NotCommitted));
                ctx.stop();
            }
            // The run has ended, and was deleted and created again.
            Ok(Response::OutOfSequence { expected: 1 }) if self.ended_since.is_some() => {
                reply_all(replies, Err(ReportError::NotCommitted));
                self.abandon(ctx);
            }
            // The records in memory differ from the stored ones. The next actor loads the stored ones.
            Ok(other) => crash(format!("unexpected state of run {run}: {other:?}")),
            // A new term has started, the coordinator shuts down, or the majority is unreachable.
            Err(error) if error.kind() == ErrorKind::Unavailable => {
                debug!(%run, %error, "cannot commit events, stopping the run's actor");
                reply_all(replies, Err(ReportError::NotCommitted));
                self.abandon(ctx);
            }
            // The same decision would fail again, so the run fails.
            Err(error) if error.kind() == ErrorKind::TooLarge => {
                reply_all(replies, Err(ReportError::NotCommitted));
                self.fail_run(
                    format!("cannot store the next change of the run: {error}"),
                    ctx,
                );
            }
            Err(error) => {
                warn!(%run, %error, "run's events were refused");
                crash(error.to_string());
            }
        }
    }

    /// Ends the run as failed, from its stored state. Its brokers kill the remaining tasks.
    fn fail_run(&self, reason: String, ctx: &mut Context<Self>) {
        let seed = self.seed.clone();
        error!(run = %seed.run, reason, "run failed");
        let ended = async move {
            let leader = seed.node.leader_in(&seed.shard, seed.term);
            let end = stuck::end(&leader, &seed.run, RunState::Failed, &reason);
            seed.track(end).await
        };
        ctx.spawn(ended.into_actor(self).map(|ended, actor, ctx| {
            match ended {
                Ok(()) => ctx.stop(),
                // The next actor fails the run in the same way.
                Err(error) if error.is_transient() => actor.abandon(ctx),
                Err(error) => crash(error.to_string()),
            }
        }));
    }
}

fn reply_all(replies: Vec<Reply>, result: Result<(), ReportError>) {
    for reply in replies {
        // The sender may have stopped waiting.
        let _ = reply.send(result.clone());
    }
}
