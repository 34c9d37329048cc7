//! The actor of an attempt. It passes events to [`StepState`] and carries out the actions that follow.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use actix::prelude::*;
use meson_actors::{BoxError, ChildSpec, Restart, Scope};
use meson_backoff::Backoff;
use meson_broker::BrokerLink;
use meson_broker::messages::Signal;
use meson_consensus::Term;
use meson_core::ids::{Instance, TaskId};
use meson_core::residency::Residency;
use meson_core::run::{Allocation, AttemptPlacement, Failure, FailureClass, Input, TaskPlacement};
use meson_core::units::Timestamp;
use meson_protocol::heartbeat::{Heartbeat, Instruction, TaskStacks};
use tokio_stream::wrappers::WatchStream;

use super::events::{Action, Event};
use super::heartbeats::Heartbeats;
use super::state::StepState;
use crate::actors::ActorNode;
use crate::actors::load::Counted;
use crate::actors::messages::{AttemptDetails, DescribeAttempt, ParentRun, Reply, ReportError};
use crate::actors::progress::Progress;
use crate::catalog::limits::{Claim, Hold};
use crate::pools::{Decision, Reachability, Route};

/// The data to create the actor of an attempt.
#[derive(Clone)]
pub(in crate::actors) struct StepSeed {
    /// When the run has reached the step. `None`: the attempt is not live.
    pub(in crate::actors) entered_at: Option<Timestamp>,
    pub(in crate::actors) node: ActorNode,
    pub(in crate::actors) _load: Arc<Counted>,
    pub(in crate::actors) parent: Arc<dyn ParentRun>,
    pub(in crate::actors) task: TaskId,
    pub(in crate::actors) instance: Instance,
    /// The term in which this coordinator leads the run's shard.
    pub(in crate::actors) term: Term,
    /// The slots that the attempt needs, by the name of the limit.
    pub(in crate::actors) limits: BTreeMap<String, u32>,
    /// Number of tasks.
    pub(in crate::actors) tasks: u32,
    /// The resources of each task, for a broker that adopts the attempt.
    pub(in crate::actors) claim: Option<Box<Allocation>>,
    pub(in crate::actors) route: Route,
    pub(in crate::actors) residency: Residency,
    /// When the end of the previous step was received. The metric for the overhead of a step starts
    /// here.
    pub(in crate::actors) since: Option<tokio::time::Instant>,
}

impl StepSeed {
    /// Returns the child that a run starts for the attempt. `build` also gets whether an earlier incarnation has crashed.
    pub(super) fn into_child<A, F>(
        self,
        build: impl Fn(Self, bool) -> F + Send + Sync + 'static,
    ) -> ChildSpec<A>
    where
        A: Actor<Context = Context<A>>,
        F: Future<Output = Result<A, BoxError>> + 'static,
    {
        ChildSpec::new(self.task.to_string(), move |scope: Scope| {
            let restarted = scope.incarnation() > 1;
            if restarted {
                self.node.metrics().restarted("step");
            }
            build(self.clone(), restarted)
        })
        .restart(Restart::Transient)
        .grace(Duration::from_millis(100))
    }

    pub(super) fn describe(&self) -> Reply<Option<AttemptDetails>> {
        self.describe_with(true)
    }

    pub(super) fn describe_with(&self, with_values: bool) -> Reply<Option<AttemptDetails>> {
        self.parent.describe(DescribeAttempt {
            with_values,
            instance: self.instance.clone(),
            attempt: self.task.attempt,
        })
    }
}

/// Tells the actor of a gang the address of one of its tasks. The reply is the addresses of all tasks by rank, or nothing if
/// some are unknown.
#[derive(Debug, Clone, Message)]
#[rtype(result = "Vec<String>")]
pub(in crate::actors) struct Join {
    pub(in crate::actors) rank: u32,
    pub(in crate::actors) host: String,
}

/// The heartbeat of the task with this rank.
#[derive(Debug, Clone, Message)]
#[rtype(result = "Instruction")]
pub(in crate::actors) struct Beat(pub(in crate::actors) u32, pub(in crate::actors) Heartbeat);

/// Requests stacks of at most this age from all live tasks.
#[derive(Debug, Clone, Copy, Message)]
#[rtype(result = "Vec<TaskStacks>")]
pub(in crate::actors) struct GetStacks(pub(in crate::actors) Duration);

/// The run does not need the attempt any more.
#[derive(Debug, Clone, Copy, Message)]
#[rtype(result = "()")]
pub(in crate::actors) struct KillStep;

/// Makes the actor panic.
#[cfg(test)]
#[derive(Debug, Clone, Copy, Message)]
#[rtype(result = "()")]
pub(in crate::actors) struct PanicStep;

pub(in crate::actors) struct StepActor {
    pub(super) seed: StepSeed,
    pub(super) state: StepState,
    route: Route,
    /// The broker of the current pool.
    pub(super) broker: Option<BrokerLink>,
    /// Number of brokers lost in this pool.
    broker_losses: u32,
    broker_stream: Option<SpawnHandle>,
    /// Waits until the current pool is closed.
    closure: Option<SpawnHandle>,
    watches_outages: bool,
    launch_timer: Option<SpawnHandle>,
    kill_timer: Option<SpawnHandle>,
    broker_timer: Option<SpawnHandle>,
    failover_timer: Option<SpawnHandle>,
    /// See [`StepSeed::since`]. Taken when the metric is recorded.
    pub(super) since: Option<tokio::time::Instant>,
    counted_as_waiting: bool,
    /// `None`: the attempt needs no limits.
    slots: Option<Hold>,
    /// Addresses of the tasks of a gang, by rank, if they are not those of their agents.
    hosts: BTreeMap<u32, String>,
    heartbeats: Heartbeats,
}

/// Returns the child that a run starts for an attempt.
pub(in crate::actors) fn child(
    seed: StepSeed,
    place: Option<Box<AttemptPlacement>>,
) -> ChildSpec<StepActor> {
    seed.into_child(move |seed, restarted| build(seed, place.clone(), restarted))
}

async fn build(
    seed: StepSeed,
    mut place: Option<Box<AttemptPlacement>>,
    restarted: bool,
) -> Result<StepActor, BoxError> {
    let mut kill = false;
    if restarted {
        // Reports of the previous incarnation may have changed the state of the attempt.
        match seed.describe().await? {
            Some(details) => {
                place = details.place;
                kill = details.kill;
            }
            // The attempt is not live any more, so it only has to stop.
            None => kill = true,
        }
    }
    let AttemptPlacement {
        pool,
        agent,
        host,
        mates,
        ..
    } = place.map(|place| *place).unwrap_or_default();
    let mut seats = Vec::new();
    if !agent.is_empty() {
        seats.push(TaskPlacement { agent, host });
        seats.extend(mates);
    }
    let mut route = seed.route.clone();
    route.set_pool(&pool);
    let mut state = StepState::new(
        seed.task.clone(),
        seed.instance.clone(),
        route.pool().to_owned(),
        seed.tasks,
        seats,
    );
    if kill {
        state.mark_killed();
    }
    Ok(StepActor {
        state,
        route,
        broker: None,
        broker_losses: 0,
        broker_stream: None,
        closure: None,
        watches_outages: false,
        launch_timer: None,
        kill_timer: None,
        broker_timer: None,
        failover_timer: None,
        since: if restarted { None } else { seed.since },
        counted_as_waiting: false,
        slots: None,
        hosts: BTreeMap::new(),
        heartbeats: Heartbeats::default(),
        seed,
    })
}

impl Actor for StepActor {
    type Context = Context<Self>;

    fn started(&mut self, ctx: &mut Self::Context) {
        self.seed.node.metrics().active_steps.inc();
        self.take_slots(ctx);
        // First, so that the attempt does not send a request to a pool that it has to leave.
        self.watch_outages(ctx);
        self.watch_broker(ctx);
        self.count_waiting();
    }
}

impl Drop for StepActor {
    // In `drop`, because it also runs after a panic.
    fn drop(&mut self) {
        self.seed.node.metrics().active_steps.dec();
        if self.counted_as_waiting {
            self.seed.node.metrics().waiting_steps.dec();
        }
    }
}

impl StreamHandler<Option<BrokerLink>> for StepActor {
    fn handle(&mut self, broker: Option<BrokerLink>, ctx: &mut Self::Context) {
        let had_broker = self.broker.is_some();
        self.broker = broker;
        cancel(&mut self.broker_timer, ctx);
        if had_broker {
            self.on(Event::BrokerLost, ctx);
        }
        if self.broker.is_none() {
            if had_broker {
                self.broker_losses += 1;
            }
            return;
        }
        if self.broker_losses == 0 {
            self.use_broker(ctx);
        } else {
            self.use_broker_later(ctx);
        }
    }

    /// The coordinator shuts down. The supervisor stops this actor.
    fn finished(&mut self, _: &mut Self::Context) {}
}

impl StreamHandler<Reachability> for StepActor {
    fn handle(&mut self, _: Reachability, ctx: &mut Self::Context) {
        self.check_pool(ctx);
    }

    fn finished(&mut self, _: &mut Self::Context) {}
}

impl Handler<Signal> for StepActor {
    type Result = ();

    fn handle(&mut self, mut signal: Signal, ctx: &mut Self::Context) {
        if let Signal::Update(update) = &mut signal
            && let Some(end) = super::result::screen(&mut update.state, self.seed.entered_at)
        {
            self.seed
                .node
                .cleanup()
                .log_is_short(update.task.clone(), end);
        }
        self.on(Event::Signal(signal), ctx);
    }
}

/// Asks whether the tasks of the attempt can still commit a checkpoint together.
#[derive(Debug, Clone, Copy, Message)]
#[rtype(result = "GangState")]
pub(in crate::actors) struct DescribeGang;

#[derive(Debug, Default)]
pub(in crate::actors) struct GangState {
    /// Whether the attempt has to stop, for example because a task has failed.
    pub(in crate::actors) is_unwanted: bool,
    /// The ranks of the tasks that have succeeded.
    pub(in crate::actors) succeeded: Vec<u32>,
}

impl Handler<DescribeGang> for StepActor {
    type Result = MessageResult<DescribeGang>;

    fn handle(&mut self, _: DescribeGang, _: &mut Self::Context) -> Self::Result {
        MessageResult(GangState {
            is_unwanted: self.state.is_unwanted(),
            succeeded: self.state.succeeded_ranks(),
        })
    }
}

impl Handler<Join> for StepActor {
    type Result = MessageResult<Join>;

    fn handle(&mut self, Join { rank, host }: Join, _: &mut Self::Context) -> Self::Result {
        if rank < self.seed.tasks {
            self.hosts.insert(rank, host);
        }
        let is_complete = self.hosts.len() == self.seed.tasks as usize;
        let hosts = self.hosts.values().filter(|_| is_complete);
        MessageResult(hosts.cloned().collect())
    }
}

impl Handler<Beat> for StepActor {
    type Result = MessageResult<Beat>;

    fn handle(&mut self, Beat(rank, beat): Beat, _: &mut Self::Context) -> Self::Result {
        let (live, now) = (self.live_ranks(), tokio::time::Instant::now());
        MessageResult(self.heartbeats.add(rank, beat, &live, now))
    }
}

impl Handler<GetStacks> for StepActor {
    type Result = MessageResult<GetStacks>;

    fn handle(&mut self, GetStacks(max_age): GetStacks, _: &mut Self::Context) -> Self::Result {
        let now = tokio::time::Instant::now();
        let tasks = self.live_ranks().into_iter().map(|rank| TaskStacks {
            task: self.seed.task.member(rank).to_string(),
            stacks: self.heartbeats.stacks(rank, max_age, now),
        });
        MessageResult(tasks.collect())
    }
}

impl Handler<KillStep> for StepActor {
    type Result = ();

    fn handle(&mut self, _: KillStep, ctx: &mut Self::Context) {
        self.on(Event::Kill, ctx);
        self.watch_outages(ctx);
    }
}

#[cfg(test)]
impl Handler<PanicStep> for StepActor {
    type Result = ();

    fn handle(&mut self, _: PanicStep, _: &mut Self::Context) {
        panic!("a test asked this step actor to panic");
    }
}

impl StepActor {
    fn live_ranks(&self) -> Vec<u32> {
        let ended = self.state.succeeded_ranks();
        (0..self.seed.tasks)
            .filter(|it| !ended.contains(it))
            .collect()
    }

    /// Takes the limits of the step. The attempt then requests resources.
    fn take_slots(&mut self, ctx: &mut Context<Self>) {
        if self.seed.limits.is_empty() {
            return;
        }
        // The metric is about the coordinator, not about other steps.
        self.since = None;
        let node = &self.seed.node;
        let claims = Claim::of_attempt(&self.seed.task, &self.seed.limits, node.now());
        let slots = Hold::take(node, node.lines(), claims);
        let taken = slots.taken().into_actor(self);
        ctx.spawn(taken.map(|(), actor, ctx| {
            if actor.state.needs_enqueue() {
                actor.use_broker(ctx);
            }
        }));
        self.slots = Some(slots);
    }

    /// Uses the current broker. An attempt that waits for its slots does not need a broker yet.
    fn use_broker(&mut self, ctx: &mut Context<Self>) {
        let has_slots = self.slots.as_ref().is_none_or(Hold::is_taken);
        let needs_slots = self.state.is_waiting() && !self.state.is_unwanted();
        if self.broker.is_some() && (has_slots || !needs_slots) {
            self.on(Event::BrokerAvailable, ctx);
        }
    }

    /// Watches the broker of the current pool.
    fn watch_broker(&mut self, ctx: &mut Context<Self>) {
        cancel(&mut self.broker_stream, ctx);
        let brokers = self.seed.node.brokers().watch(self.route.pool());
        self.broker_stream = Some(ctx.add_stream(WatchStream::new(brokers)));
        cancel(&mut self.closure, ctx);
        let (cluster, pool) = (
            self.seed.node.cluster().clone(),
            self.route.pool().to_owned(),
        );
        let closes = cluster.pool_closes(pool).into_actor(self);
        self.closure = Some(ctx.spawn(closes.map(|(), actor, ctx| {
            actor.closure = None;
            actor.leave_closed_pool(ctx);
        })));
    }

    /// Moves a waiting attempt out of a closed pool, or ends it if it can use no other pool. Returns whether it leaves.
    fn leave_closed_pool(&mut self, ctx: &mut Context<Self>) -> bool {
        let (node, pool) = (&self.seed.node, self.state.pool());
        let waits = self.state.needs_enqueue() && !self.state.is_unwanted();
        if !(waits && node.is_pool_closed(&node.topology(), pool)) {
            return false;
        }
        let reason = format!("pool {pool} is retired");
        match node.reroute(&self.seed.task.run, &self.route) {
            Ok(route) => {
                let to = route.pool().to_owned();
                self.route = route;
                self.on(Event::PoolUnreachable { to, reason }, ctx);
            }
            Err(problem) => {
                self.give_up(
                    Failure::new(FailureClass::Step, problem).retryable(false),
                    ctx,
                );
                // The broker may have the attempt in its queue.
                self.kill(0, None, ctx);
            }
        }
        true
    }

    /// Returns whether the attempt reacts to an outage of its pool.
    fn reacts_to_outages(&self) -> bool {
        self.route.has_choice() || self.state.is_unwanted()
    }

    /// Watches whether the pools of the route are reachable.
    fn watch_outages(&mut self, ctx: &mut Context<Self>) {
        if !self.reacts_to_outages() || std::mem::replace(&mut self.watches_outages, true) {
            return;
        }
        for pool in self.route.pools() {
            let reachability = self.seed.node.brokers().watch_reachability(&pool.name);
            ctx.add_stream(WatchStream::from_changes(reachability));
        }
        self.check_pool(ctx);
    }

    /// Moves to another pool if the current one has been unreachable for too long.
    fn check_pool(&mut self, ctx: &mut Context<Self>) {
        if !self.reacts_to_outages() {
            return;
        }
        cancel(&mut self.failover_timer, ctx);
        let node = &self.seed.node;
        let outages = node
            .brokers()
            .outages(&self.route, !self.state.is_waiting());
        let failover = node.timing().pool_failover;
        match self
            .route
            .decide(&outages, failover, !self.state.is_unwanted())
        {
            Decision::Stay => {}
            Decision::DecideAfter(wait) => {
                self.failover_timer = Some(ctx.run_later(wait, Self::check_pool));
            }
            Decision::MoveTo(index) => {
                if let Some(pool) = self.route.pools().get(index) {
                    let event = Event::PoolUnreachable {
                        to: pool.name.clone(),
                        reason: self.route.reason(&outages),
                    };
                    self.on(event, ctx);
                }
            }
        }
    }

    pub(super) fn on(&mut self, event: Event, ctx: &mut Context<Self>) {
        for action in self.state.on(event) {
            self.carry_out(action, ctx);
        }
        self.count_waiting();
    }

    fn count_waiting(&mut self) {
        let waits = self.state.is_waiting();
        if waits != std::mem::replace(&mut self.counted_as_waiting, waits) {
            let gauge = &self.seed.node.metrics().waiting_steps;
            if waits {
                gauge.inc();
            } else {
                gauge.dec();
            }
        }
    }

    pub(super) fn carry_out(&mut self, action: Action, ctx: &mut Context<Self>) {
        let timing = *self.seed.node.timing();
        match action {
            Action::Enqueue => {
                if !self.leave_closed_pool(ctx) {
                    self.enqueue(false, ctx);
                }
            }
            Action::Adopt { rank, agent } => self.adopt(rank, agent, ctx),
            Action::Confirm { agents } => self.confirm(agents, ctx),
            Action::Kill { rank, agent } => self.kill(rank, agent, ctx),
            Action::Acknowledge { rank, agent, uuid } => self.acknowledge(rank, agent, uuid),
            Action::Report(input) => self.report(input, ctx),
            Action::Move { pool } => {
                self.route.set_pool(&pool);
                self.broker = None;
                cancel(&mut self.broker_timer, ctx);
                self.broker_losses = 0;
                self.watch_broker(ctx);
                self.check_pool(ctx);
            }
            Action::StartLaunchTimer => {
                cancel(&mut self.launch_timer, ctx);
                self.launch_timer = Some(after(ctx, timing.launch, Event::LaunchTimeout));
            }
            Action::StartResultTimer { rank } => {
                after(ctx, timing.result, Event::ResultTimeout { rank });
            }
            Action::StartKillTimer => {
                cancel(&mut self.kill_timer, ctx);
                self.kill_timer = Some(after(ctx, timing.kill, Event::KillTimeout));
            }
            Action::Progress {
                percent,
                message,
                url,
            } => self.update_progress(|progress| {
                progress.percent = Some(percent);
                progress.message = message;
                progress.url = url;
            }),
            Action::Usage(usage) => self.update_progress(|progress| progress.usage = Some(usage)),
            Action::Stop => {
                self.seed.node.progress().remove(self.state.task());
                if let Some(slots) = self.slots.take() {
                    slots.release();
                }
                ctx.stop();
            }
        }
    }

    fn update_progress(&self, change: impl FnOnce(&mut Progress)) {
        let progress = self.seed.node.progress();
        progress.update(self.state.task(), change);
    }

    /// Uses the broker after a pause, which grows with the number of lost brokers. So if a broker
    /// keeps restarting, it does not receive the requests of all step actors each time.
    fn use_broker_later(&mut self, ctx: &mut Context<Self>) {
        cancel(&mut self.broker_timer, ctx);
        let first = self.seed.node.timing().broker_retry;
        let pause = Backoff::new(first, first * 32).delay_after(self.broker_losses);
        let timer = ctx.run_later(pause, |actor, ctx| {
            actor.use_broker(ctx);
        });
        self.broker_timer = Some(timer);
    }

    /// Sends an input to the run and waits for its commit.
    fn report(&mut self, input: Input, ctx: &mut Context<Self>) {
        if matches!(input, Input::PoolChanged { .. }) {
            self.seed.node.metrics().attempts_spilled.inc();
        }
        if let Input::Launching { host, .. } = &input {
            let host = host.clone();
            self.update_progress(|progress| progress.host = Some(host));
        }
        let report = self.seed.parent.report(input);
        // The replies are handled in the order of the reports: the run replies in this order, and
        // the context polls its futures in the order in which they were spawned.
        ctx.spawn(
            report
                .into_actor(self)
                .map(|committed, actor, ctx| match committed {
                    Ok(Ok(())) => {
                        actor.on(Event::Committed, ctx);
                        actor.check_pool(ctx);
                    }
                    // There is nothing to commit, so the attempt continues.
                    Ok(Err(ReportError::Rejected(reason))) => {
                        tracing::warn!(task = %actor.seed.task, reason, "run rejected a report");
                        actor.on(Event::Committed, ctx);
                    }
                    // The run's actor stops, and its supervisor stops this one.
                    Ok(Err(ReportError::NotCommitted)) | Err(_) => ctx.stop(),
                }),
        );
    }
}

fn cancel(timer: &mut Option<SpawnHandle>, ctx: &mut Context<StepActor>) {
    if let Some(timer) = timer.take() {
        ctx.cancel_future(timer);
    }
}

fn after(ctx: &mut Context<StepActor>, wait: Duration, event: Event) -> SpawnHandle {
    ctx.run_later(wait, move |actor, ctx| actor.on(event, ctx))
}
