//! The actor of a run. It decides what happens next, commits the decision, and carries out its effects.
//!
//! ```text
//!   reports of steps, timers, users ──► inbox ──► decide ──► one proposal ──► committed
//!                                         ▲                                       │
//!                                         └── follow-up inputs ◄── effects ◄──────┘──► step actors
//! ```
//!
//! * [`loaded`]: the run in memory: its definition, its records, and the number of the next event.
//! * [`inbox`]: inputs that wait for a decision, with the senders that wait for the commit.
//! * [`commit`]: the loop above.
//! * [`effects`]: starts and stops attempts, sets timers, looks up artifacts.
//! * [`backlog`]: counts the iterations that wait without an actor.
//! * [`artifacts`]: stores the artifacts and the result of a step before its success is proposed.
//! * [`copies`]: before that, copies the files of a global run to a second region.
//! * [`select`]: repeats the iterations for which a condition is true.
//! * [`takeover`]: gets results and checkpoints from the run that this one continues.
//! * [`retry`]: judges the results before a retry. [`lookout`] and [`check`] find the facts for all three.
//! * [`timers`]: one timer for all deadlines of the run. [`slot`]: the limit of active runs.
//!
//! There is one proposal at a time, and nothing leaves the actor before it is committed. The
//! records in memory already contain the events of this proposal. So if the proposal fails, the
//! actor stops, and the next one loads the stored state. If the actor crashes during a proposal, the
//! next one first waits for the result.

mod aliases;
mod artifacts;
mod backlog;
mod check;
mod commit;
mod copies;
mod effects;
mod inbox;
mod loaded;
mod lookout;
mod retry;
mod select;
mod slot;
mod takeover;
mod timers;

use std::collections::{BTreeSet, VecDeque};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use actix::prelude::*;
use dashmap::DashSet;
use meson_actors::{BoxError, ChildRef, ChildSpec, Restart, Scope, Supervisor, SupervisorOptions};
use meson_consensus::{Shard, Term};
use meson_core::ids::{Attempt, Instance, RunId, TaskId};
use meson_core::run::Input;
use tokio::sync::{Semaphore, oneshot};
use tokio::time::Instant;
use tracing::{debug, info, warn};

use self::check::Checker;
use self::inbox::{Inbox, PendingInput};
use self::loaded::LoadedRun;
use self::lookout::Lookout;
use self::timers::Timers;
use super::ActorNode;
use super::load::Counted;
use super::messages::{
    AttemptDetails, DescribeAttempt, GetSteps, ParentRun, Reply, Report, ReportError, RunCreated,
    RunMailbox, StopAttempt,
};
use crate::catalog::limits::Hold;
use crate::foundation::error::EngineError;
use crate::machine::{self, Command};
use crate::routing::Leader;

/// Pause before the state of a run is loaded again.
const LOAD_RETRY: Duration = Duration::from_millis(250);
/// Interval at which the actor of an ended run checks whether its last attempts have stopped.
const CHECK_ATTEMPTS: Duration = Duration::from_millis(20);
/// After this time the actor stops anyway. The brokers kill the remaining tasks, because no run
/// needs them.
const WAIT_FOR_ATTEMPTS: Duration = Duration::from_secs(30);
/// The actor of an ended run waits this long for the message for which it was started, such as a retry.
const WAIT_FOR_MESSAGE: Duration = Duration::from_secs(1);

/// The data to create the actor of a run.
#[derive(Clone)]
pub(super) struct RunSeed {
    pub(super) node: ActorNode,
    pub(super) shard: Shard,
    pub(super) term: Term,
    pub(super) run: RunId,
    /// Limits how many runs load their state at the same time.
    pub(super) loading: Arc<Semaphore>,
    /// Runs whose actor waits for a proposal, or has crashed while it waited.
    pub(super) proposing: Arc<DashSet<RunId>>,
}

impl RunSeed {
    fn leader(&self) -> Leader {
        Leader::clone(&self.node.leader_in(&self.shard, self.term))
    }

    async fn load(&self) -> Result<LoadedRun, EngineError> {
        let run = LoadedRun::load(&self.node, &self.shard, &self.run).await?;
        if !run.has_ended() {
            run.watch(self.leader()).await?;
        }
        Ok(run)
    }

    /// Awaits a proposal of the run's actor. If the actor crashes before the result, the run stays in
    /// `proposing`.
    async fn track<T>(&self, proposal: impl Future<Output = T>) -> T {
        self.proposing.insert(self.run.clone());
        let result = proposal.await;
        self.proposing.remove(&self.run);
        result
    }

    /// Waits until the last proposal of a crashed actor is committed or can no longer be committed.
    /// Otherwise the next actor might load the state from before it, and would not carry out its
    /// effects. After a cancel, for example, it would kill no attempt.
    async fn settle(&self) -> Result<(), EngineError> {
        if !self.proposing.contains(&self.run) {
            return Ok(());
        }
        // The shard commits proposals in order. No event has the number 0, so this one changes
        // nothing. A linearizable read would not wait for a proposal in progress.
        let command = Command::RunEvents {
            run: self.run.clone(),
            first_seq: 0,
            at: self.node.now(),
            events: Vec::new(),
        };
        machine::propose(&self.shard, self.term, &command).await?;
        self.proposing.remove(&self.run);
        Ok(())
    }
}

/// Makes the actor panic.
#[cfg(test)]
#[derive(Debug, Clone, Copy, Message)]
#[rtype(result = "()")]
pub(super) struct PanicRun;

/// Makes the actor stop as after a proposal that was not committed.
#[cfg(test)]
#[derive(Debug, Clone, Copy, Message)]
#[rtype(result = "()")]
pub(super) struct LoseProposal;

pub(super) struct RunActor {
    seed: RunSeed,
    run: LoadedRun,
    _load: Counted,
    /// Supervises the actors of attempts.
    steps: Supervisor,
    inbox: Inbox,
    /// A proposal is in progress.
    committing: bool,
    /// A timer will process the inbox, unless another input does so before.
    awaits_placement: bool,
    timers: Timers,
    source: takeover::Source,
    /// Limits how many earlier results have their files checked at the same time.
    checks: Arc<Semaphore>,
    compared: artifacts::Compared,
    lookout: Rc<Lookout>,
    /// Set while the run has ended and the actor waits for its last attempts or for a message.
    ended_since: Option<Instant>,
    /// Attempts that are being stopped. A restarted step actor has to know this.
    killing: BTreeSet<TaskId>,
    /// Attempts that wait until there is room for their actors.
    waiting: VecDeque<(Instance, Attempt)>,
    /// Loops can start more iterations, and do so when no attempt waits for its actor.
    has_more: bool,
    /// Whether a timer will start the waiting attempts.
    awaits_room: bool,
    /// The part of the metric for waiting steps that this actor has added.
    counted_backlog: i64,
    /// A timer will report changed backlogs to their brokers.
    recounts: bool,
    /// `None`: the run needs no slot, or has ended.
    slot: Option<Hold>,
}

/// Returns the child that the guardian starts for a run. After a crash, the guardian decides about
/// a restart.
pub(super) fn child(seed: RunSeed) -> ChildSpec<RunActor> {
    let capacity = seed.node.limits().run_mailbox;
    let key = seed.run.as_str().to_owned();
    ChildSpec::new(key, move |scope: Scope| {
        let seed = seed.clone();
        async move { build(seed, scope).await }
    })
    .restart(Restart::Temporary)
    .grace(Duration::from_secs(1))
    .mailbox(capacity)
}

async fn build(seed: RunSeed, scope: Scope) -> Result<RunActor, BoxError> {
    let run = loop {
        let loaded = match seed.settle().await {
            Ok(()) => {
                let _permit = seed.loading.acquire().await?;
                seed.load().await
            }
            Err(error) => Err(error),
        };
        match loaded {
            Ok(run) => break run,
            // This is not the fault of the run, so it must not count as a crash.
            Err(error) if error.is_transient() => {
                warn!(run = %seed.run, %error, "cannot load the run, trying again");
                tokio::time::sleep(LOAD_RETRY).await;
            }
            Err(error) => return Err(error.into()),
        }
    };
    let options = SupervisorOptions::new(format!("run-{}", seed.run))
        .intensity(seed.node.timing().intensity)
        .max_children(seed.node.limits().run_attempts)
        .shutdown_within(Duration::from_secs(5));
    seed.node.metrics().active_runs.inc();
    let steps = scope.supervisor(options);
    let checker = Checker {
        leader: seed.node.leader_in(&seed.shard, seed.term),
        run: seed.run.clone(),
        residency: run.definition().residency.clone(),
        steps: steps.clone(),
        started: Default::default(),
    };
    Ok(RunActor {
        lookout: Lookout::new(checker),
        _load: seed.node.load().count(&run.header().owner),
        steps,
        run,
        seed,
        inbox: Inbox::default(),
        committing: false,
        awaits_placement: false,
        source: takeover::Source::Loading(Vec::new()),
        checks: Arc::new(Semaphore::new(artifacts::CHECKS)),
        compared: artifacts::Compared::default(),
        timers: Timers::default(),
        ended_since: None,
        killing: BTreeSet::new(),
        waiting: VecDeque::new(),
        has_more: false,
        awaits_room: false,
        counted_backlog: 0,
        recounts: false,
        slot: None,
    })
}

impl Actor for RunActor {
    type Context = Context<Self>;

    fn started(&mut self, ctx: &mut Self::Context) {
        debug!(run = %self.seed.run, next = self.run.next_seq(), "run's actor started");
        if self.run.has_ended() {
            self.ended_since = Some(Instant::now());
            ctx.run_later(WAIT_FOR_MESSAGE, Self::stop_if_done);
            return;
        }
        self.update_slot(ctx);
        let effects = self.run.recover(self.seed.node.now());
        self.apply_effects(effects, None, ctx);
        self.process_inbox(ctx);
    }
}

impl Drop for RunActor {
    // In `drop`, because it also runs after a panic.
    fn drop(&mut self) {
        self.seed.node.approvals().remove(&self.seed.run);
        let metrics = self.seed.node.metrics();
        metrics.active_runs.dec();
        metrics.waiting_steps.dec_by(self.counted_backlog);
    }
}

impl RunMailbox for ChildRef<RunActor> {}

impl ParentRun for Addr<RunActor> {
    fn report(&self, input: Input) -> Reply<Result<(), ReportError>> {
        Box::pin(self.send(Report { input }))
    }

    fn describe(&self, ask: DescribeAttempt) -> Reply<Option<AttemptDetails>> {
        Box::pin(self.send(ask))
    }
}

impl Handler<Report> for RunActor {
    type Result = ResponseFuture<Result<(), ReportError>>;

    fn handle(&mut self, Report { input }: Report, ctx: &mut Self::Context) -> Self::Result {
        let (reply, committed) = oneshot::channel();
        self.lookout.note(&input);
        self.judge_before_retry(PendingInput::with_reply(input, reply), ctx);
        Box::pin(async move { committed.await.unwrap_or(Err(ReportError::NotCommitted)) })
    }
}

impl Handler<DescribeAttempt> for RunActor {
    type Result = MessageResult<DescribeAttempt>;

    fn handle(&mut self, ask: DescribeAttempt, _: &mut Self::Context) -> Self::Result {
        let mut details = self
            .run
            .describe(&ask.instance, ask.attempt, ask.with_values);
        if let Some(details) = &mut details {
            let attempt = self.run.attempt(&ask.instance, ask.attempt);
            details.kill = attempt.is_some_and(|(task, _)| self.killing.contains(&task));
        }
        MessageResult(details)
    }
}

impl Handler<RunCreated> for RunActor {
    type Result = ();

    fn handle(&mut self, RunCreated(at): RunCreated, ctx: &mut Self::Context) {
        if self.run.header().created_at != at {
            self.abandon(ctx);
        }
    }
}

impl Handler<StopAttempt> for RunActor {
    type Result = ();

    fn handle(&mut self, stop: StopAttempt, ctx: &mut Self::Context) {
        self.kill_at(&stop.instance, stop.attempt, Some(stop.place), ctx);
    }
}

impl RunActor {
    /// Stops after a proposal that was not committed. The guardian starts a new actor, which loads
    /// the stored state.
    fn abandon(&self, ctx: &mut Context<Self>) {
        ctx.stop();
    }

    /// The run has ended. The actor stops when all attempts have stopped.
    fn run_ended(&mut self, ctx: &mut Context<Self>) {
        if self.ended_since.is_none() {
            self.ended_since = Some(Instant::now());
            self.stop_if_done(ctx);
        }
    }

    fn stop_if_done(&mut self, ctx: &mut Context<Self>) {
        if !self.run.has_ended() {
            // The run was retried.
            self.ended_since = None;
            return;
        }
        let waited = self.ended_since.map(|since| since.elapsed());
        let gives_up = waited.is_some_and(|waited| waited >= WAIT_FOR_ATTEMPTS);
        let is_idle = self.inbox.is_empty() && !self.committing;
        if is_idle && (self.steps.is_empty() || gives_up) {
            info!(run = %self.seed.run, "run ended");
            ctx.stop();
        } else {
            ctx.run_later(CHECK_ATTEMPTS, Self::stop_if_done);
        }
    }
}

#[cfg(test)]
impl Handler<PanicRun> for RunActor {
    type Result = ();

    fn handle(&mut self, _: PanicRun, _: &mut Self::Context) {
        panic!("a test asked this run's actor to panic");
    }
}

#[cfg(test)]
impl Handler<LoseProposal> for RunActor {
    type Result = ();

    fn handle(&mut self, _: LoseProposal, ctx: &mut Self::Context) {
        self.abandon(ctx);
    }
}

impl Handler<GetSteps> for RunActor {
    type Result = MessageResult<GetSteps>;

    fn handle(&mut self, _: GetSteps, _: &mut Self::Context) -> Self::Result {
        MessageResult(self.steps.clone())
    }
}
