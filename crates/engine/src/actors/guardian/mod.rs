//! The guardian of a shard. It starts the shard's actors when this coordinator becomes the leader,
//! and stops them when the term ends.
//!
//! ```text
//!   supervisor of the shard ── Guardian ── supervisor of the term ──┬── RunActor … ── StepActor …
//!        │ too many crashes:                 │ too many crashes:    └── BrokerActor
//!        ▼ this coordinator stops            ▼ the leader steps down
//! ```
//!
//! All actors of a term belong to one supervisor. They are stopped before the actors of the next
//! term start. A late proposal of an old actor is rejected, because it carries the old term. If
//! brokers crash too often, the supervisor and the guardian fail. The next incarnation of the
//! guardian first steps down, so that another coordinator takes over the shard.
//!
//! # Each active run has an actor
//!
//! When a term begins, the guardian starts an actor for each run in the index of active runs. After
//! that, a run can lose its actor in two ways, and the supervisor reports both:
//!
//! * The actor crashed. The guardian starts it again, or marks the run as stuck (see [`crashes`]).
//! * The actor stopped. If the run is still active, for example after a proposal that could not be
//!   committed, the guardian starts the actor again ([`ActorMissing`]).
//!
//! Runs without an actor because there was no room are started in the same way. As a safeguard, the
//! guardian also reads the whole index once a minute. Starting an actor twice is harmless: the
//! supervisor has one per run.

mod brokers;
mod crashes;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use actix::prelude::*;
use dashmap::DashSet;
use meson_actors::{
    ChildRef, ChildSpec, EndReason, Event, Restart, Scope, StartError, Supervisor,
    SupervisorOptions,
};
use meson_consensus::{Consistency, Leadership, Shard, Term};
use meson_core::ids::RunId;
use tokio::sync::Semaphore;
use tokio_stream::wrappers::WatchStream;
use tracing::{debug, error, info, warn};

use self::crashes::{ActorCrashed, CrashCounter, StuckRuns};
use super::ActorNode;
use super::messages::{ActorMissing, EnsureActor, GuardianMailbox, RunRef};
use super::run::{self, RunActor, RunSeed};
use crate::foundation::error::EngineError;
use crate::machine::{Reader, keys};

/// Entries of the index of active runs read at a time.
const INDEX_PAGE: usize = 256;
/// Interval between reads of the whole index of active runs.
const CHECK_ALL: Duration = Duration::from_secs(60);
/// Pause before missing actors are started.
const START_MISSING_AFTER: Duration = Duration::from_millis(250);
/// Missing actors started at a time.
const MISSING_PAGE: usize = 4_096;
/// Time limit for stopping all actors of a term.
const STOP_WITHIN: Duration = Duration::from_secs(5);
/// Time limit for stepping down.
const STEP_DOWN_WITHIN: Duration = Duration::from_secs(2);

/// Makes the guardian panic.
#[cfg(test)]
#[derive(Debug, Clone, Copy, Message)]
#[rtype(result = "()")]
pub(super) struct PanicGuardian;

pub(super) struct Guardian {
    node: ActorNode,
    shard: Shard,
    scope: Scope,
    /// `None`: this coordinator does not lead the shard.
    team: Option<Team>,
}

/// The actors of one term.
struct Team {
    term: Term,
    supervisor: Supervisor,
    /// Limits how many runs load their state at the same time.
    loading: Arc<Semaphore>,
    /// Runs whose actor waits for a proposal, or has crashed while it waited.
    proposing: Arc<DashSet<RunId>>,
    /// Runs that may need a new actor.
    missing: BTreeSet<RunId>,
    crashes: CrashCounter,
    stuck: StuckRuns,
}

/// Starts the guardian of a shard on one of the engine's threads. `None`: the options contain no
/// threads.
pub(crate) fn start(node: &ActorNode, shard: &Shard) -> Option<Supervisor> {
    let spawners = &node.options().spawners;
    let spawner = spawners.get(usize::from(shard.id().get()) % spawners.len().max(1))?;
    let options = SupervisorOptions::new(format!("shard-{}", shard.id()))
        .intensity(node.timing().guardian_intensity)
        .shutdown_within(STOP_WITHIN * 2);
    let supervisor = Supervisor::start_on(&**spawner, options);
    let (own_node, own_shard) = (node.clone(), shard.clone());
    let spec = ChildSpec::new("guardian", move |scope: Scope| {
        let (node, shard) = (own_node.clone(), own_shard.clone());
        async move {
            if scope.incarnation() > 1 {
                node.metrics().restarted("guardian");
                step_down(&shard).await;
            }
            Ok(Guardian {
                node,
                shard,
                scope,
                team: None,
            })
        }
    })
    .restart(Restart::Permanent)
    .grace(STOP_WITHIN)
    .mailbox(16_384);
    match supervisor.start_child(spec) {
        Ok(guardian) => node.set_guardian(shard.id(), Arc::new(guardian)),
        Err(error) => error!(shard = %shard.id(), %error, "cannot start the shard's guardian"),
    }
    Some(supervisor)
}

/// Gives up leadership and waits until the term is over.
async fn step_down(shard: &Shard) {
    let mut leadership = shard.leadership();
    let term = leadership.borrow_and_update().term;
    shard.step_down().await;
    let over = leadership.wait_for(|now| now.term > term || !now.local);
    if tokio::time::timeout(STEP_DOWN_WITHIN, over).await.is_err() {
        warn!(shard = %shard.id(), %term, "cannot step down, continuing as leader");
    }
}

impl Actor for Guardian {
    type Context = Context<Self>;

    fn started(&mut self, ctx: &mut Self::Context) {
        ctx.add_stream(WatchStream::new(self.shard.leadership()));
        ctx.run_interval(CHECK_ALL, |guardian, ctx| {
            if let Some(team) = &guardian.team {
                guardian.start_active(team.term, None, ctx);
            }
        });
    }
}

impl StreamHandler<Leadership> for Guardian {
    fn handle(&mut self, now: Leadership, ctx: &mut Self::Context) {
        let led = now.local.then_some(now.term);
        if self.team.as_ref().map(|team| team.term) == led {
            return;
        }
        let old = self.team.take();
        let stopped = async move {
            if let Some(team) = old {
                info!(term = %team.term, "term is over, stopping the shard's actors");
                team.supervisor.shutdown().await;
            }
        };
        // The guardian handles no messages until the old actors have stopped.
        ctx.wait(stopped.into_actor(self).map(move |(), guardian, ctx| {
            if let Some(term) = led {
                guardian.lead(term, ctx);
            }
        }));
    }

    /// The shard is closed because this coordinator shuts down.
    fn finished(&mut self, _: &mut Self::Context) {
        if let Some(team) = self.team.take() {
            team.supervisor.close();
        }
    }
}

impl Guardian {
    /// Returns the actors of `term`, if it is the current term.
    fn team(&mut self, term: Term) -> Option<&mut Team> {
        self.team.as_mut().filter(|team| team.term == term)
    }

    fn lead(&mut self, term: Term, ctx: &mut Context<Self>) {
        info!(shard = %self.shard.id(), %term, "leading the shard, starting its actors");
        let metrics = self.node.metrics().clone();
        let guardian = ctx.address().downgrade();
        let options = SupervisorOptions::new(format!("shard-{}-term-{term}", self.shard.id()))
            .intensity(self.node.timing().intensity)
            .shutdown_within(STOP_WITHIN)
            .observer(move |event| match event {
                Event::Crashed { key, failure, .. } => {
                    warn!(actor = %key, %failure, "actor crashed");
                    metrics.crashes.inc();
                }
                // The supervisor has removed the actor, so a new one can start.
                Event::Ended { key, reason } => {
                    let (Some(guardian), Ok(run)) = (guardian.upgrade(), key.as_str().parse())
                    else {
                        return;
                    };
                    match reason {
                        EndReason::Crashed(failure) => {
                            let reason = failure.to_string();
                            guardian.do_send(ActorCrashed { term, run, reason });
                        }
                        EndReason::Normal => guardian.do_send(ActorMissing { term, run }),
                        EndReason::Shutdown => {}
                    }
                }
                _ => {}
            });
        self.team = Some(Team {
            term,
            supervisor: self.scope.supervisor(options),
            loading: Arc::new(Semaphore::new(self.node.limits().starting_runs)),
            proposing: Arc::default(),
            missing: BTreeSet::new(),
            crashes: CrashCounter::default(),
            stuck: StuckRuns::new(self.node.metrics().clone()),
        });
        self.start_brokers(term, ctx);
        let shard = self.shard.clone();
        let stuck = async move { Reader::local(&shard).await?.all_stuck() };
        // The actors of stuck runs must not start, so these runs are read first.
        ctx.wait(stuck.into_actor(self).map(move |stuck, guardian, ctx| {
            match stuck {
                Ok(stuck) => guardian.load_stuck(term, stuck, ctx),
                Err(error) => meson_actors::crash(format!("cannot read the stuck runs: {error}")),
            }
            guardian.start_active(term, None, ctx);
        }));
    }

    /// Starts the actors of all runs in the index of active runs, one page at a time.
    fn start_active(&self, term: Term, from: Option<Vec<u8>>, ctx: &mut Context<Self>) {
        let shard = self.shard.clone();
        let page = async move {
            // This replica is up to date: a leader has applied all entries of earlier terms.
            let view = shard.read(Consistency::Stale).await?;
            view.scan_live(keys::ACTIVE, from.as_deref(), INDEX_PAGE)
        };
        ctx.spawn(page.into_actor(self).map(move |page, guardian, ctx| {
            if guardian.team(term).is_none() {
                return;
            }
            let page = match page {
                Ok(page) => page,
                Err(error) => meson_actors::crash(format!("cannot read the active runs: {error}")),
            };
            for (key, _) in &page {
                match keys::read_run(key) {
                    Some(run) => {
                        guardian.ensure_actor(&run, ctx);
                    }
                    None => error!(?key, "invalid key in the index of active runs"),
                }
            }
            if let Some((last, _)) = page.last()
                && page.len() == INDEX_PAGE
            {
                let next = [&last[..], &[0]].concat();
                guardian.start_active(term, Some(next), ctx);
            }
        }));
    }

    fn ensure_actor(&mut self, run: &RunId, ctx: &mut Context<Self>) -> Option<ChildRef<RunActor>> {
        let team = self.team.as_mut()?;
        if team.stuck.contains(run) {
            return None;
        }
        if let Some(child) = team.supervisor.child(run.as_str()) {
            return Some(child);
        }
        let seed = RunSeed {
            node: self.node.clone(),
            shard: self.shard.clone(),
            term: team.term,
            run: run.clone(),
            loading: Arc::clone(&team.loading),
            proposing: Arc::clone(&team.proposing),
        };
        match team.supervisor.start_child(run::child(seed)) {
            Ok(child) => Some(child),
            Err(StartError::TooMany { limit, .. }) => {
                debug!(shard = %self.shard.id(), %run, limit, "too many active runs, starting this one later");
                self.actor_missing(run.clone(), ctx);
                None
            }
            Err(error) => {
                debug!(%run, %error, "cannot start the run's actor");
                None
            }
        }
    }

    fn actor_missing(&mut self, run: RunId, ctx: &mut Context<Self>) {
        let Some(team) = &mut self.team else { return };
        if team.missing.is_empty() {
            let term = team.term;
            ctx.run_later(START_MISSING_AFTER, move |guardian, ctx| {
                guardian.start_missing(term, ctx);
            });
        }
        team.missing.insert(run);
    }

    /// Starts the actors of missing runs that are active.
    fn start_missing(&mut self, term: Term, ctx: &mut Context<Self>) {
        let Some(team) = self.team(term) else { return };
        let mut runs = std::mem::take(&mut team.missing);
        if let Some(first_left) = runs.iter().nth(MISSING_PAGE).cloned() {
            for run in runs.split_off(&first_left) {
                self.actor_missing(run, ctx);
            }
        }
        let shard = self.shard.clone();
        let active = async move {
            let reader = Reader::local(&shard).await?;
            runs.retain(|run| reader.is_active(run).unwrap_or(true));
            Ok::<_, EngineError>(runs)
        };
        ctx.spawn(active.into_actor(self).map(move |active, guardian, ctx| {
            if guardian.team(term).is_none() {
                return;
            }
            match active {
                Ok(runs) => {
                    for run in runs {
                        guardian.ensure_actor(&run, ctx);
                    }
                }
                Err(error) => meson_actors::crash(format!("cannot read the active runs: {error}")),
            }
        }));
    }
}

impl GuardianMailbox for ChildRef<Guardian> {}

impl Handler<EnsureActor> for Guardian {
    type Result = Option<RunRef>;

    fn handle(&mut self, EnsureActor(run): EnsureActor, ctx: &mut Self::Context) -> Self::Result {
        Some(Arc::new(self.ensure_actor(&run, ctx)?))
    }
}

impl Handler<ActorMissing> for Guardian {
    type Result = ();

    fn handle(&mut self, ActorMissing { term, run }: ActorMissing, ctx: &mut Self::Context) {
        if self.team(term).is_some() {
            self.actor_missing(run, ctx);
        }
    }
}

#[cfg(test)]
impl Handler<PanicGuardian> for Guardian {
    type Result = ();

    fn handle(&mut self, _: PanicGuardian, _: &mut Self::Context) {
        panic!("a test asked this guardian to panic");
    }
}
