//! The requests of a step actor to the broker of its pool.
//!
//! The actor does not keep the definition of its step, but asks the run for it when it is needed.
//! So thousands of waiting attempts need little memory.

use actix::prelude::*;
use bytes::Bytes;
use meson_broker::BrokerLink;
use meson_broker::messages::{Acknowledge, Adopt, Confirm, Enqueue, Kill};
use meson_core::expression::{Piece, ResolvedText};
use meson_core::matching::Shape;
use meson_core::run::{Failure, FailureClass, Input, LaunchKind, LaunchSpec, Outcome, Seat};
use meson_core::version::ClusterVersion;
use meson_protocol::task::{TaskPayload, WorkerTerms};

use super::actor::StepActor;
use crate::actors::messages::AttemptDetails;
use crate::runs::trace_ids::traceparent;

/// Makes a waiting attempt report the backlog of its step to the broker.
#[derive(Debug, Clone, Copy, Message)]
#[rtype(result = "()")]
pub(in crate::actors) struct Recount;

impl Handler<Recount> for StepActor {
    type Result = ();

    fn handle(&mut self, _: Recount, ctx: &mut Self::Context) {
        if self.state.needs_enqueue() && !self.state.is_unwanted() {
            self.enqueue(true, ctx);
        }
    }
}

impl StepActor {
    /// Sends a message to the broker. Without a broker nothing is sent, because the next broker
    /// gets all requests again. The mailbox takes every message: each attempt has only a few on their way.
    fn send<M>(&self, recipient: impl FnOnce(&BrokerLink) -> &Recipient<M>, message: M)
    where
        M: Message + Send + 'static,
        M::Result: Send,
    {
        if let Some(broker) = &self.broker {
            recipient(broker).do_send(message);
        }
    }

    pub(super) fn adopt(&mut self, rank: u32, agent: Seat, ctx: &mut Context<Self>) {
        let adopt = Adopt {
            task: self.state.task().member(rank),
            agent,
            claim: self.seed.claim.clone(),
            term: self.seed.term.get(),
            observer: ctx.address().recipient(),
        };
        self.send(|broker| &broker.adopt, adopt);
    }

    pub(super) fn kill(&mut self, rank: u32, agent: Option<Seat>, ctx: &mut Context<Self>) {
        let kill = Kill {
            task: self.state.task().member(rank),
            agent,
            observer: ctx.address().recipient(),
        };
        self.send(|broker| &broker.kill, kill);
    }

    pub(super) fn acknowledge(&mut self, rank: u32, agent: Seat, uuid: Vec<u8>) {
        let task = self.state.task().member(rank);
        let acknowledge = Acknowledge { task, agent, uuid };
        self.send(|broker| &broker.acknowledge, acknowledge);
    }

    /// Requests resources for the attempt. See [`Enqueue::is_recount`].
    pub(super) fn enqueue(&mut self, is_recount: bool, ctx: &mut Context<Self>) {
        // A wrong input fails the first iteration before it has waited for resources.
        let is_first = self.seed.instance.path.0.iter().all(|it| *it == 0);
        self.with_details(is_first, ctx, move |actor, details, ctx| {
            let spec = match details.spec {
                Ok(spec) => *spec,
                Err(failure) => return actor.give_up(failure, ctx),
            };
            // The state may have changed since the details were requested.
            if !actor.state.needs_enqueue() || (is_recount && details.backlog.is_none()) {
                return;
            }
            let request = Enqueue {
                task: actor.state.task().clone(),
                shape: Shape {
                    in_worker: actor.worker_terms(&spec).is_some(),
                    follows_pause: details.follows_pause,
                    resources: spec.resources,
                    require: spec.require,
                    prefer: spec.prefer,
                    region: spec.region,
                    gang: spec.gang,
                    preemptible: spec.preemptible,
                    priority: spec.priority,
                    spread: spec.spread,
                    lasts: spec.timeout,
                },
                deadline: spec.deadline,
                owner: spec.owner.to_string(),
                backlog: details.backlog,
                is_recount,
                term: actor.seed.term.get(),
                observer: ctx.address().recipient(),
            };
            actor.send(|broker| &broker.enqueue, request);
            if let Some(since) = actor.since.take() {
                let overhead = since.elapsed().as_secs_f64();
                let metrics = actor.seed.node.metrics();
                metrics.step_overhead_seconds.observe(overhead);
            }
        });
    }

    /// Requests the launch of all tasks on these agents, after the ids of the agents were committed.
    pub(super) fn confirm(&mut self, agents: Vec<Seat>, ctx: &mut Context<Self>) {
        self.with_details(true, ctx, |actor, details, ctx| {
            if details.kill {
                // The kill request follows.
                return;
            }
            let payload = details
                .spec
                .and_then(|spec| actor.payload(*spec, details.bundle));
            match payload {
                // The state may have changed since the details were requested.
                Ok(_) if !actor.state.needs_confirm() => {}
                Ok(payload) => {
                    let confirm = Confirm {
                        task: actor.state.task().clone(),
                        agents,
                        payload,
                    };
                    actor.send(|broker| &broker.confirm, confirm);
                }
                Err(failure) => actor.give_up(failure, ctx),
            }
        });
    }

    /// Asks the run for the details of the attempt and passes them to `then`.
    fn with_details(
        &mut self,
        with_values: bool,
        ctx: &mut Context<Self>,
        then: impl FnOnce(&mut Self, AttemptDetails, &mut Context<Self>) + 'static,
    ) {
        let details = self.seed.describe_with(with_values);
        ctx.spawn(
            details
                .into_actor(self)
                .map(|details, actor, ctx| match details {
                    Ok(Some(details)) => then(actor, details, ctx),
                    // The attempt is not live any more.
                    Ok(None) | Err(_) => ctx.stop(),
                }),
        );
    }

    /// Ends the attempt, because its launch data cannot be created.
    pub(super) fn give_up(&mut self, failure: Failure, ctx: &mut Context<Self>) {
        let ended = Input::Ended {
            instance: self.seed.instance.clone(),
            attempt: self.seed.task.attempt,
            outcome: Outcome::Failed(failure),
            usage: None,
            reads: None,
        };
        for action in self.state.give_up(ended) {
            self.carry_out(action, ctx);
        }
    }

    /// Returns the terms for a worker. `None`: the attempt needs a task of its own, because the task has an image, an
    /// account, a volume for Spark, options of `sbatch` or ports of the step. A confined attempt too, because a worker may report
    /// to any coordinator, and a check, which is no stored attempt.
    fn worker_terms(&self, spec: &LaunchSpec) -> Option<WorkerTerms> {
        let (node, pool) = (&self.seed.node, self.state.pool());
        let life = node.options().brokers.as_ref()?.worker_life(pool)?;
        let is_plain = matches!(
            spec.kind,
            LaunchKind::Shell(_) | LaunchKind::Argv(_) | LaunchKind::Function(_)
        ) && spec.gang.is_single()
            && self.seed.residency.is_anywhere()
            && !spec.env.contains_key(meson_protocol::task::SBATCH)
            && spec.resources.ports == 0
            && !meson_protocol::check::is_check(spec)
            && !meson_protocol::spark::is_spark(spec);
        let pool = pool.to_owned();
        is_plain.then_some(WorkerTerms {
            pool,
            life,
            allows_window: true,
            allows_whole_logs: node.peer_table().version() >= Some(ClusterVersion::LOG_PACKS),
        })
    }

    /// Encodes the data for the executor.
    fn payload(&self, mut spec: LaunchSpec, bundle: Option<String>) -> Result<Bytes, Failure> {
        let (node, task) = (&self.seed.node, self.state.task());
        let options = node.options();
        if let Some(traces) = &options.traces {
            let parent = traceparent(&traces.cluster, task);
            let parent = ResolvedText(vec![Piece::Text(parent)]);
            // The step may continue another trace.
            spec.env.entry("TRACEPARENT".to_owned()).or_insert(parent);
        }
        let saved = spec.checkpoint.iter().flat_map(|it| it.folders.clone());
        let digests = spec
            .artifacts()
            .into_iter()
            .chain(saved)
            .map(|it| it.digest);
        let granted = digests.chain(spec.gathered().into_iter().map(|it| it.id()));
        // The configuration may have changed since the submission.
        let place = node.data_place(&node.region_of(self.state.pool()), &self.seed.residency);
        let place =
            place.map_err(|message| Failure::new(FailureClass::Step, message).retryable(false))?;
        let store = options.stores.as_ref().map(|it| it.of(&place.store));
        let payload = TaskPayload {
            name_key: Some(node.secret().name_key()),
            worker: self.worker_terms(&spec),
            bundle,
            coordinators: node.urls(Some((task, self.state.pool())), &place.residency),
            authority: options.authority.borrow().clone(),
            store_authority: store.and_then(|it| it.blobs.authority()),
            token: node
                .secret()
                .token_at(task, &place, self.seed.entered_at)
                .into(),
            grants: granted
                .map(|it| (it.clone(), node.secret().grant(task, &it)))
                .collect(),
            spec,
        };
        let bytes = payload.encode().map_err(|error| {
            Failure::new(
                FailureClass::Step,
                format!("cannot encode the step for its executor: {error}; pass fewer values to it, or return them as files"),
            )
            .retryable(false)
        })?;
        Ok(bytes.into())
    }
}
