//! Carries out the effects of committed events: starts and stops attempts, sets timers, looks up
//! artifacts.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use actix::prelude::*;
use meson_actors::StartError;
use meson_core::automation::{self, notifications};
use meson_core::ids::{Attempt, Instance, TaskId};
use meson_core::run::{AttemptPlacement, Effect, Failure, FailureClass, Gate, Input, Outcome};
use tokio::time::Instant;
use tracing::{error, warn};

use super::RunActor;
use super::loaded::AttemptWork;
use crate::actors::step::{self, ChildRunActor, KillStep, SignalActor, StepActor, StepSeed};

/// Each commit starts the actors of waiting attempts. If none follows the end of an actor, a timer does after this time.
const START_WAITING_AFTER: Duration = Duration::from_millis(100);
/// Pause before a failed announcement is repeated.
const ANNOUNCE_AGAIN: Duration = Duration::from_secs(1);

impl RunActor {
    /// Carries out effects. Must be idempotent, because a restarted actor carries out the effects
    /// of live attempts again.
    pub(super) fn apply_effects(
        &mut self,
        effects: Vec<Effect>,
        since: Option<Instant>,
        ctx: &mut Context<Self>,
    ) {
        for effect in effects {
            match effect {
                // More attempts could not start now, and would only need memory.
                Effect::Continue
                    if (self.waits_for_slot() || !self.waiting.is_empty())
                        && !self.run.has_to_kill() =>
                {
                    self.has_more = true;
                }
                Effect::Continue => self.inbox.push_internal(Input::Continue),
                Effect::CompleteNoop { instance, attempt } => {
                    if let Some(since) = since {
                        let overhead = since.elapsed().as_secs_f64();
                        let metrics = self.seed.node.metrics();
                        metrics.step_overhead_seconds.observe(overhead);
                    }
                    let outcome = Outcome::Succeeded {
                        outputs: BTreeMap::new(),
                    };
                    self.end_attempt(&instance, attempt, outcome);
                }
                Effect::LookUpArtifacts {
                    instance,
                    key,
                    artifacts,
                } => self.look_up(instance, key, artifacts, ctx),
                Effect::StartAttempt {
                    instance,
                    attempt,
                    place,
                } if self.waits_for_slot() && !was_launched(place.as_deref()) => {
                    self.waiting.push_back((instance, attempt));
                }
                Effect::StartAttempt {
                    instance,
                    attempt,
                    place,
                } => self.start_attempt(&instance, attempt, place, since, ctx),
                Effect::KillAttempt { instance, attempt } => self.kill(&instance, attempt, ctx),
                Effect::SetTimer {
                    instance,
                    attempt,
                    at,
                } => self.timers.set((at, instance, attempt)),
                Effect::RunEnded => {
                    self.seed.node.metrics().runs_ended.inc();
                    if self.run.is_watched() {
                        self.seed
                            .node
                            .inboxes()
                            .run_changed(self.seed.shard.id(), &self.seed.run);
                    }
                    self.run_ended(ctx);
                }
            }
        }
        self.count_backlogs(ctx);
        self.arm_timer(ctx);
    }

    fn start_attempt(
        &mut self,
        instance: &Instance,
        attempt: Attempt,
        place: Option<Box<AttemptPlacement>>,
        since: Option<Instant>,
        ctx: &mut Context<Self>,
    ) {
        let Some((task, kind)) = self.run.attempt(instance, attempt) else {
            error!(run = %self.seed.run, ?instance, "cannot start an attempt of an unknown step");
            return;
        };
        if let Some(builtin) = self.run.builtin(instance) {
            return self.use_alias(builtin, instance, attempt, ctx);
        }
        let node = &self.seed.node;
        let signal = match self.run.gate(instance) {
            None => None,
            Some(Ok(Gate::Signal(signal))) => Some(*signal),
            Some(Ok(Gate::Approval { message, .. })) => {
                // It waits without an actor. The decision arrives as the end of the attempt.
                node.approvals().insert(self.seed.run.clone());
                self.announce_approval(&task, message, ctx);
                return self.inbox.push_internal(Input::Running {
                    instance: instance.clone(),
                    attempt,
                    url: None,
                });
            }
            Some(Err(error)) => {
                let failure = Failure::new(FailureClass::Step, error.to_string()).retryable(false);
                return self.end_attempt(instance, attempt, Outcome::Failed(failure));
            }
        };
        // The configuration may have changed since the submission.
        let needs_pool = signal.is_none()
            && kind.work != AttemptWork::ChildRun
            && place.is_none()
            && kind.pool.is_empty();
        if needs_pool && let Some(message) = node.missing_pool(&kind.regions) {
            let failure = Failure::new(FailureClass::Step, message).retryable(false);
            return self.end_attempt(instance, attempt, Outcome::Failed(failure));
        }
        let seed = StepSeed {
            entered_at: self
                .run
                .live(instance, task.attempt)
                .map(|it| it.entered_at),
            node: node.clone(),
            _load: Arc::new(node.load().count(&self.run.header().owner)),
            parent: Arc::new(ctx.address()),
            task,
            term: self.seed.term,
            limits: kind.limits,
            instance: instance.clone(),
            tasks: kind.tasks,
            claim: self.run.allocation(instance, attempt),
            route: node.route(&self.seed.run, &kind.pool, &kind.regions),
            residency: self.run.definition().residency.clone(),
            since,
        };
        let started = if let Some(signal) = signal {
            let child = step::wait_for_signal(seed, signal);
            self.steps.start_child(child).map(drop)
        } else if kind.work == AttemptWork::ChildRun {
            self.steps.start_child(step::child_run(seed)).map(drop)
        } else {
            self.steps.start_child(step::child(seed, place)).map(drop)
        };
        match started {
            // The attempt already has an actor, or the run's actor is stopping.
            Ok(()) | Err(StartError::Duplicate { .. } | StartError::Closed { .. }) => {}
            Err(StartError::TooMany { .. }) => {
                self.waiting.push_back((instance.clone(), attempt));
                self.start_waiting_later(ctx);
            }
        }
    }

    /// Announces a step that waits for a decision. Has no effect if it was announced before.
    fn announce_approval(&self, task: &TaskId, question: String, ctx: &mut Context<Self>) {
        if !self.run.is_watched() {
            return;
        }
        let (leader, run) = (self.seed.leader(), self.seed.run.clone());
        let request = notifications::Request::Approval(task.clone(), question);
        let input = automation::Input::Run(run.clone(), request);
        let announced = async move {
            while let Err(error) = leader.decide(input.clone()).await {
                warn!(%run, %error, "cannot announce an approval, trying again");
                tokio::time::sleep(ANNOUNCE_AGAIN).await;
            }
        };
        ctx.spawn(announced.into_actor(self));
    }

    fn end_attempt(&mut self, instance: &Instance, attempt: Attempt, outcome: Outcome) {
        let ended = Input::ended(instance.clone(), attempt, outcome);
        self.inbox.push_internal(ended);
    }

    fn start_waiting_later(&mut self, ctx: &mut Context<Self>) {
        if !std::mem::replace(&mut self.awaits_room, true) {
            ctx.run_later(START_WAITING_AFTER, |actor, ctx| {
                actor.awaits_room = false;
                actor.start_waiting(ctx);
            });
        }
    }

    /// Calls [`Self::use_room`], and decides the inputs in the inbox.
    pub(super) fn start_waiting(&mut self, ctx: &mut Context<Self>) {
        self.use_room(ctx);
        // Attempts without an actor add inputs too.
        self.process_inbox(ctx);
    }

    /// Starts actors of waiting attempts until there is no more room.
    pub(super) fn use_room(&mut self, ctx: &mut Context<Self>) {
        if self.waits_for_slot() {
            return;
        }
        let limit = self.seed.node.limits().run_attempts;
        while self.steps.len() < limit
            && let Some((instance, attempt)) = self.waiting.pop_front()
        {
            if !self.run.is_live(&instance, attempt) {
                continue;
            }
            let is_killed = self
                .run
                .attempt(&instance, attempt)
                .is_some_and(|(task, _)| self.killing.contains(&task));
            if is_killed {
                self.kill(&instance, attempt, ctx);
            } else {
                let place = self.run.place(&instance, attempt);
                self.start_attempt(&instance, attempt, place, None, ctx);
            }
        }
        if !self.waiting.is_empty() {
            self.start_waiting_later(ctx);
        } else if std::mem::take(&mut self.has_more) {
            self.inbox.push_internal(Input::Continue);
        }
    }

    /// Stops an attempt. It may have no actor yet, if it was started under an earlier leader.
    fn kill(&mut self, instance: &Instance, attempt: Attempt, ctx: &mut Context<Self>) {
        let place = self.run.place(instance, attempt);
        self.kill_at(instance, attempt, place, ctx);
    }

    pub(super) fn kill_at(
        &mut self,
        instance: &Instance,
        attempt: Attempt,
        place: Option<Box<AttemptPlacement>>,
        ctx: &mut Context<Self>,
    ) {
        let Some((task, kind)) = self.run.attempt(instance, attempt) else {
            return;
        };
        let key = task.to_string();
        let was_launched = was_launched(place.as_deref());
        let is_full = self.steps.len() >= self.seed.node.limits().run_attempts;
        let waits_for_actor = !was_launched
            && kind.work == AttemptWork::Tasks
            && is_full
            && self.steps.child::<StepActor>(&key).is_none();
        if waits_for_actor || matches!(kind.work, AttemptWork::Approval | AttemptWork::Builtin) {
            // The attempt has neither an actor nor a task, so it ends at once.
            return self.end_attempt(instance, attempt, Outcome::Killed);
        }
        self.start_attempt(instance, attempt, place, None, ctx);
        self.killing.insert(task.clone());
        let sent = match kind.work {
            AttemptWork::ChildRun => self
                .steps
                .child::<ChildRunActor>(&key)
                .map(|child| child.try_send(KillStep)),
            AttemptWork::Signal => self
                .steps
                .child::<SignalActor>(&key)
                .map(|child| child.try_send(KillStep)),
            AttemptWork::Tasks | AttemptWork::Approval | AttemptWork::Builtin => self
                .steps
                .child::<StepActor>(&key)
                .map(|child| child.try_send(KillStep)),
        };
        if let Some(Err(error)) = sent {
            // The actor is restarting. Then it asks whether the attempt is being stopped.
            warn!(%task, %error, "cannot send the kill request to the attempt's actor");
        }
    }

    /// Sets the actor's timer to the earliest deadline.
    pub(super) fn arm_timer(&mut self, ctx: &mut Context<Self>) {
        let Some(at) = self.timers.next() else { return };
        let wait = at.since(self.seed.node.now()).to_std();
        let timer = ctx.run_later(wait, |actor, ctx| {
            for (_, instance, attempt) in actor.timers.fired(actor.seed.node.now()) {
                let input = Input::Timer { instance, attempt };
                actor.inbox.push_internal(input);
            }
            actor.arm_timer(ctx);
            actor.process_inbox(ctx);
        });
        if let Some(old) = self.timers.arm(at, timer) {
            ctx.cancel_future(old);
        }
    }
}

/// Returns whether an attempt with this location may be running.
fn was_launched(place: Option<&AttemptPlacement>) -> bool {
    place.is_some_and(|place| !place.agent.is_empty())
}
