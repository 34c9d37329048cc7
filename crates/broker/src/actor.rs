//! The broker's actor. It passes messages of step actors and events of the resource manager to the pure
//! [state machine](crate::state), and carries out its outputs.
//!
//! Decisions are made once per burst of messages: the first message of a burst puts [`Tick`] at the end of the
//! mailbox. [`Tick`] then places, launches and releases for all of them.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use actix::prelude::*;
use meson_core::ids::TaskId;
use meson_protocol::api::Reason;
use meson_protocol::worker::WorkerAnswer;
use tokio::sync::mpsc::error::TrySendError;
use tokio::sync::{mpsc, oneshot};

use crate::host::{BrokerContext, MAILBOX};
use crate::manager::{Command, ResourceManager};
use crate::messages::{
    Acknowledge, Adopt, Confirm, Enqueue, Explain, Kill, Look, Reset, Signal, Unheard,
    WORKER_WAITS, Work,
};
use crate::metrics::PoolMetrics;
use crate::session::{SessionMessage, keep_session_open, reset};
use crate::settings::Settings;
use crate::state::{Broker, Input, Output, TaskSignal};

/// How long a stopping broker waits until its last launches are sent.
const LAST_LAUNCHES: Duration = Duration::from_millis(200);

/// A step actor, or the actor that forwards its signals.
struct Observer {
    /// See [`Enqueue::term`].
    term: u64,
    signals: Recipient<Signal>,
}

/// Matches the requests of step actors to the capacity of one pool.
pub struct BrokerActor {
    state: Broker,
    context: BrokerContext,
    manager: Arc<dyn ResourceManager>,
    /// Step actors, by the first task of their attempt.
    observers: BTreeMap<TaskId, Observer>,
    /// Workers that wait for an answer.
    workers: BTreeMap<TaskId, oneshot::Sender<WorkerAnswer>>,
    /// `None` without a session.
    commands: Option<mpsc::Sender<Command>>,
    /// Commands that wait for room in the session. Meanwhile the broker places and repeats nothing.
    unsent: VecDeque<Command>,
    /// Waits for that room.
    sending: Option<SpawnHandle>,
    /// The reason for the missing session.
    session_problem: Option<String>,
    outputs: Vec<Output>,
    tick_queued: bool,
    next_tick: Option<SpawnHandle>,
    stopping: bool,
    metrics: PoolMetrics,
}

impl BrokerActor {
    /// Returns a broker that opens a session as soon as it runs.
    pub fn new(
        settings: Settings,
        context: BrokerContext,
        manager: Arc<dyn ResourceManager>,
    ) -> Self {
        Self {
            state: Broker::new(settings),
            metrics: context.metrics.pool(&context.pool),
            context,
            manager,
            observers: BTreeMap::new(),
            workers: BTreeMap::new(),
            commands: None,
            unsent: VecDeque::new(),
            sending: None,
            session_problem: None,
            outputs: Vec::new(),
            tick_queued: false,
            next_tick: None,
            stopping: false,
        }
    }

    fn handle_input(&mut self, input: Input, ctx: &mut Context<Self>) {
        let now = self.context.clock.now();
        self.state.handle(input, now, &mut self.outputs);
        self.carry_out(ctx);
        self.queue_tick(ctx);
    }

    fn queue_tick(&mut self, ctx: &mut Context<Self>) {
        if !self.tick_queued {
            self.tick_queued = true;
            ctx.notify(Tick);
        }
    }

    fn carry_out(&mut self, ctx: &mut Context<Self>) {
        while !self.outputs.is_empty() {
            for output in std::mem::take(&mut self.outputs) {
                tracing::trace!(pool = %self.context.pool, ?output, "broker output");
                self.carry_out_one(output, ctx);
            }
        }
    }

    fn carry_out_one(&mut self, output: Output, ctx: &mut Context<Self>) {
        let pool = &self.context.pool;
        match output {
            Output::Command(command) => self.send_command(command, ctx),
            Output::Signal(task, signal) => self.signal(task, signal),
            Output::CheckWanted(task) => self.check_wanted(task, ctx),
            Output::Worker(worker, answer) => {
                if let Some(waiting) = self.workers.remove(&worker) {
                    // Otherwise the worker repeats its request.
                    let _ = waiting.send(answer);
                }
            }
            Output::Measured(timing) => self.metrics.observe(timing),
            Output::AgentLost { host, tasks } => {
                tracing::warn!(%pool, agent = host, tasks, "agent unreachable or lost");
            }
            Output::AgentReturned(host) => {
                tracing::info!(%pool, agent = host, "agent reconnected");
            }
            Output::AgentSetAside { host, reason } => {
                tracing::warn!(%pool, agent = host, reason, "agent set aside");
                self.metrics.mark_agent(host, true);
            }
            Output::AgentInUse(host) => {
                tracing::info!(%pool, agent = host, "agent no longer set aside");
                self.metrics.mark_agent(host, false);
            }
            Output::LaunchesPaused(reason) => {
                tracing::error!(%pool, reason, "launches paused; they resume by themselves, or with `mesonctl pool release`");
            }
            Output::LaunchesResumed => tracing::warn!(%pool, "launches resumed"),
        }
    }

    fn signal(&mut self, task: TaskId, signal: TaskSignal) {
        let attempt = task.first();
        let observer = self.observers.get(&attempt);
        if let Some(observer) = observer.filter(|observer| observer.signals.connected()) {
            observer
                .signals
                .do_send(signal.into_signal(task, &self.context.pool));
            return;
        }
        self.observers.remove(&attempt);
        let now = self.context.clock.now();
        self.state
            .handle(Input::Unobserved(task), now, &mut self.outputs);
    }

    fn send_command(&mut self, command: Command, ctx: &mut Context<Self>) {
        if self.commands.is_some() {
            self.unsent.push_back(command);
            self.send_unsent(ctx);
        }
    }

    /// Sends commands in order. If the session is full, continues when it has room.
    fn send_unsent(&mut self, ctx: &mut Context<Self>) {
        while self.sending.is_none()
            && let Some(commands) = &self.commands
            && let Some(command) = self.unsent.pop_front()
        {
            // A closed session reports its end with its events.
            if let Err(TrySendError::Full(command)) = commands.try_send(command) {
                let commands = commands.clone();
                let sent = async move { commands.send(command).await.is_ok() };
                let sent = sent.into_actor(self).map(|_, actor, ctx| {
                    actor.sending = None;
                    actor.send_unsent(ctx);
                    actor.queue_tick(ctx);
                });
                self.sending = Some(ctx.spawn(sent));
            }
        }
    }

    fn check_wanted(&mut self, task: TaskId, ctx: &mut Context<Self>) {
        let context = self.context.clone();
        let answer = async move {
            let wanted = match context.host.is_wanted(&task).await {
                Ok(wanted) => Some(wanted),
                Err(error) => {
                    tracing::debug!(%task, %error, "cannot find out whether the task is needed");
                    None
                }
            };
            (task, wanted)
        };
        ctx.spawn(answer.into_actor(self).map(|(task, wanted), actor, ctx| {
            actor.handle_input(Input::Wanted { task, wanted }, ctx);
        }));
    }

    /// Returns problems of the resource manager, or else the reason for a missing session.
    fn remarks(&self) -> Vec<String> {
        let mut remarks = self.manager.remarks();
        if remarks.is_empty() {
            remarks.extend(self.session_problem.clone());
        }
        remarks
    }

    /// Registers an observer. Returns false if there is one of a later term.
    fn observe(&mut self, task: &TaskId, term: u64, signals: Recipient<Signal>) -> bool {
        let attempt = task.first();
        let known = self.observers.get(&attempt);
        if term > 0 && known.is_some_and(|known| known.term > term) {
            tracing::debug!(pool = %self.context.pool, %task, "ignored a message of an earlier term");
            return false;
        }
        self.observers.insert(attempt, Observer { term, signals });
        // Step actors that have ended leave their entries behind. They are removed now and then.
        if self.observers.len() > 1024 && self.observers.len().is_power_of_two() {
            self.observers
                .retain(|_, observer| observer.signals.connected());
        }
        true
    }
}

impl Actor for BrokerActor {
    type Context = Context<Self>;

    fn started(&mut self, ctx: &mut Context<Self>) {
        ctx.set_mailbox_capacity(MAILBOX);
        self.context.host.publish_session(false);
        let session = keep_session_open(
            self.context.clone(),
            Arc::clone(&self.manager),
            ctx.address().recipient(),
        );
        ctx.spawn(session.into_actor(self));
    }

    /// Launches the tasks that are confirmed already. Otherwise the next broker would find these tasks unknown, and each
    /// would cost an infrastructure failure.
    fn stopping(&mut self, ctx: &mut Context<Self>) -> Running {
        if std::mem::replace(&mut self.stopping, true) || self.commands.is_none() {
            return Running::Stop;
        }
        let now = self.context.clock.now();
        if !self.state.launch_confirmed(now, &mut self.outputs) {
            return Running::Stop;
        }
        self.carry_out(ctx);
        ctx.run_later(LAST_LAUNCHES, |_, ctx| ctx.stop());
        Running::Continue
    }
}

/// Makes the state machine draw its conclusions.
#[derive(Message)]
#[rtype(result = "()")]
struct Tick;

impl Handler<Tick> for BrokerActor {
    type Result = ();

    fn handle(&mut self, _: Tick, ctx: &mut Context<Self>) {
        self.tick_queued = false;
        if self.stopping || self.sending.is_some() {
            return;
        }
        let now = self.context.clock.now();
        self.state.tick(now, &mut self.outputs);
        self.carry_out(ctx);
        let status = self.state.status();
        self.metrics.export(self.state.stats(), &status);
        // An idle broker gets no offers, so it knows nothing about agents.
        self.context
            .host
            .publish_lack_of_agents(status.agents == 0 && status.queued > 0);
        if let Some(next) = self.next_tick.take() {
            ctx.cancel_future(next);
        }
        // At least a millisecond, because everything that is due now has just been done.
        let next = self.state.next_tick();
        let wait = next.map(|at| at.since(now).to_std().max(Duration::from_millis(1)));
        self.next_tick = wait.map(|wait| ctx.notify_later(Tick, wait));
    }
}

impl Handler<SessionMessage> for BrokerActor {
    type Result = ();

    fn handle(&mut self, message: SessionMessage, ctx: &mut Context<Self>) {
        match message {
            SessionMessage::Started {
                id,
                exclusive,
                commands,
            } => {
                self.commands = Some(commands);
                self.session_problem = None;
                self.context.host.publish_session(true);
                self.handle_input(Input::SessionStarted { id, exclusive }, ctx);
            }
            SessionMessage::Events(events) => {
                for event in events {
                    tracing::trace!(pool = %self.context.pool, ?event, "resource manager event");
                    self.handle_input(Input::Event(event), ctx);
                }
            }
            SessionMessage::Ended(reason) => {
                self.commands = None;
                self.unsent.clear();
                if let Some(sending) = self.sending.take() {
                    ctx.cancel_future(sending);
                }
                self.session_problem = Some(reason);
                self.context.host.publish_session(false);
                self.handle_input(Input::SessionEnded, ctx);
            }
        }
    }
}

impl Handler<Enqueue> for BrokerActor {
    type Result = ();

    fn handle(&mut self, request: Enqueue, ctx: &mut Context<Self>) {
        if !self.observe(&request.task, request.term, request.observer) {
            return;
        }
        let input = match request.backlog {
            Some(backlog) if request.is_recount => Input::Recount {
                task: request.task,
                backlog,
            },
            Some(backlog) => Input::EnqueueWithBacklog {
                task: request.task,
                shape: request.shape,
                owner: request.owner,
                deadline: request.deadline,
                backlog,
            },
            None => Input::Enqueue {
                task: request.task,
                shape: request.shape,
                owner: request.owner,
                deadline: request.deadline,
            },
        };
        self.handle_input(input, ctx);
    }
}

impl Handler<Confirm> for BrokerActor {
    type Result = ();

    fn handle(&mut self, confirm: Confirm, ctx: &mut Context<Self>) {
        let input = Input::Confirm {
            task: confirm.task,
            agents: confirm.agents,
            payload: confirm.payload,
        };
        self.handle_input(input, ctx);
    }
}

impl Handler<Adopt> for BrokerActor {
    type Result = ();

    fn handle(&mut self, adopt: Adopt, ctx: &mut Context<Self>) {
        let (task, agent, claim) = (adopt.task, adopt.agent, adopt.claim);
        if self.observe(&task, adopt.term, adopt.observer) {
            self.handle_input(Input::Adopt { task, agent, claim }, ctx);
        }
    }
}

impl Handler<Acknowledge> for BrokerActor {
    type Result = ();

    fn handle(&mut self, message: Acknowledge, ctx: &mut Context<Self>) {
        let Acknowledge { task, agent, uuid } = message;
        self.handle_input(Input::Acknowledge { task, agent, uuid }, ctx);
    }
}

impl Handler<Kill> for BrokerActor {
    type Result = ();

    /// Replaces no observer, because a kill has no term.
    fn handle(&mut self, kill: Kill, ctx: &mut Context<Self>) {
        let (task, agent, signals) = (kill.task, kill.agent, kill.observer);
        let known = self.observers.get(&task.first());
        if !known.is_some_and(|it| it.signals.connected()) {
            self.observe(&task, 0, signals);
        }
        self.handle_input(Input::Kill { task, agent }, ctx);
    }
}

impl Handler<Unheard> for BrokerActor {
    type Result = ();

    /// Ignores the message if another observer has registered since. The two use different connections, so their
    /// messages may arrive in any order.
    fn handle(&mut self, unheard: Unheard, ctx: &mut Context<Self>) {
        let observer = self.observers.get(&unheard.task.first());
        if observer.is_none_or(|observer| observer.signals == unheard.observer) {
            self.handle_input(Input::Unobserved(unheard.task), ctx);
        }
    }
}

impl Handler<Work> for BrokerActor {
    type Result = ResponseFuture<WorkerAnswer>;

    fn handle(&mut self, Work { worker, request }: Work, ctx: &mut Context<Self>) -> Self::Result {
        let (waiting, answer) = oneshot::channel();
        self.workers.insert(worker.clone(), waiting);
        self.handle_input(Input::Work { worker, request }, ctx);
        // Each worker gets an answer in the end, which removes its entry.
        Box::pin(async move {
            let answer = tokio::time::timeout(WORKER_WAITS, answer).await;
            answer
                .ok()
                .and_then(Result::ok)
                .unwrap_or(WorkerAnswer::Wait)
        })
    }
}

impl Handler<Explain> for BrokerActor {
    type Result = MessageResult<Explain>;

    fn handle(&mut self, explain: Explain, _: &mut Context<Self>) -> Self::Result {
        let now = self.context.clock.now();
        let waiting = self.state.explain(&explain.task, now);
        MessageResult(waiting.map(|mut waiting| {
            let remarks = self.remarks().into_iter();
            let remarks = remarks.map(|text| Reason::new("remark", text));
            waiting.reasons.extend(remarks);
            waiting
        }))
    }
}

impl Handler<Look> for BrokerActor {
    type Result = MessageResult<Look>;

    fn handle(&mut self, look: Look, ctx: &mut Context<Self>) -> Self::Result {
        if look.release_brake {
            self.handle_input(Input::ResumeLaunches, ctx);
        }
        let now = self.context.clock.now();
        let mut view = self.state.view(&self.context.pool, now);
        view.remarks.extend(self.remarks());
        MessageResult(Some(view))
    }
}

impl Handler<Reset> for BrokerActor {
    type Result = ResponseFuture<Result<String, String>>;

    /// If there is a session, the resource manager ends it. The next one starts with a new id.
    fn handle(&mut self, _: Reset, _: &mut Context<Self>) -> Self::Result {
        let (context, manager) = (self.context.clone(), Arc::clone(&self.manager));
        Box::pin(async move {
            let id = reset(&context, &*manager).await?;
            tracing::warn!(pool = %context.pool, framework = id, "pool reset: its framework and all of its tasks were removed");
            Ok(id)
        })
    }
}

#[cfg(test)]
#[path = "actor_tests.rs"]
mod tests;
