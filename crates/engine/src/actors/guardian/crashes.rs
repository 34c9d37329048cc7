//! Restarts the actors of runs after a crash, and marks runs as stuck if their actors crash too often.
//!
//! Crashes of a run's actor do not count for the supervisor, so one run cannot stop the others.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use actix::prelude::*;
use meson_actors::Intensity;
use meson_consensus::Term;
use meson_core::ids::RunId;
use meson_core::units::Timestamp;
use tracing::{error, info, warn};

use super::Guardian;
use crate::actors::messages::StuckCleared;
use crate::actors::stuck;
use crate::foundation::metrics::Metrics;
use crate::machine::Stuck;

/// Pause before the second restart of a run's actor. Each further pause is four times longer.
const RESTART_PAUSE: Duration = Duration::from_millis(50);
/// Pause before the mark of a stuck run is proposed again, if the shard could not commit it.
const MARK_RETRY: Duration = Duration::from_secs(1);
/// The same if the cluster version does not allow the mark. Until then only this leader knows that
/// the run is stuck.
const MARK_RETRY_AFTER_REFUSAL: Duration = Duration::from_secs(600);

/// The actor of a run crashed and was removed.
#[derive(Debug, Clone, Message)]
#[rtype(result = "()")]
pub(super) struct ActorCrashed {
    pub(super) term: Term,
    pub(super) run: RunId,
    pub(super) reason: String,
}

/// Number of recent crashes of each run's actor, and the time of the last one.
#[derive(Default)]
pub(super) struct CrashCounter(BTreeMap<RunId, (usize, Timestamp)>);

impl CrashCounter {
    /// Counts a crash. Returns the pause before the next start, or `None` if there were too many
    /// crashes.
    fn add(&mut self, run: &RunId, limit: Intensity, now: Timestamp) -> Option<Duration> {
        self.0
            .retain(|_, (_, last)| now.since(*last).to_std() <= limit.window);
        let (count, last) = self.0.entry(run.clone()).or_insert((0, now));
        *count += 1;
        *last = now;
        let count = *count;
        if count > limit.restarts {
            self.0.remove(run);
            return None;
        }
        Some(match u32::try_from(count - 1).unwrap_or(u32::MAX) {
            0 => Duration::ZERO,
            further => RESTART_PAUSE * 4u32.pow((further - 1).min(4)),
        })
    }
}

/// The stuck runs of a shard. Their number is a metric.
pub(super) struct StuckRuns {
    runs: BTreeSet<RunId>,
    metrics: Metrics,
}

impl StuckRuns {
    pub(super) fn new(metrics: Metrics) -> Self {
        Self {
            runs: BTreeSet::new(),
            metrics,
        }
    }

    pub(super) fn contains(&self, run: &RunId) -> bool {
        self.runs.contains(run)
    }

    fn add(&mut self, run: RunId) {
        if self.runs.insert(run) {
            self.metrics.runs_stuck.inc();
        }
    }

    fn remove(&mut self, run: &RunId) {
        if self.runs.remove(run) {
            self.metrics.runs_stuck.dec();
        }
    }
}

impl Drop for StuckRuns {
    fn drop(&mut self) {
        let count = i64::try_from(self.runs.len()).unwrap_or(i64::MAX);
        self.metrics.runs_stuck.dec_by(count);
    }
}

impl Guardian {
    /// Adds stuck runs from the shard's state. Runs that got stuck with another release are tried
    /// again.
    pub(super) fn load_stuck(
        &mut self,
        term: Term,
        runs: Vec<(RunId, Stuck)>,
        ctx: &mut Context<Self>,
    ) {
        for (run, stuck) in runs {
            let Some(team) = self.team(term) else { return };
            team.stuck.add(run.clone());
            if stuck.release == self.node.options().release {
                continue;
            }
            info!(%run, release = stuck.release, "trying a run again that got stuck with another release");
            let leader = self.node.leader_in(&self.shard, term);
            let resumed = async move {
                if let Err(error) = stuck::resume(&leader, &run).await {
                    warn!(%run, %error, "cannot resume a stuck run");
                }
            };
            ctx.spawn(resumed.into_actor(self));
        }
    }

    /// Marks a run as stuck. Tries again until this is committed.
    fn mark_stuck(&mut self, term: Term, run: RunId, reason: String, ctx: &mut Context<Self>) {
        let Some(team) = self.team(term) else { return };
        team.stuck.add(run.clone());
        let leader = self.node.leader_in(&self.shard, term);
        let marked = async move {
            let marked = stuck::mark(&leader, &run, reason.clone()).await;
            (marked, run, reason)
        };
        ctx.spawn(
            marked
                .into_actor(self)
                .map(move |(marked, run, reason), guardian, ctx| match marked {
                    Ok(true) => error!(%run, reason, "run is stuck: its actor keeps crashing"),
                    // The run has ended.
                    Ok(false) => {
                        if let Some(team) = &mut guardian.team {
                            team.stuck.remove(&run);
                        }
                    }
                    Err(error) => {
                        warn!(%run, %error, reason, "cannot record that the run is stuck");
                        let pause = if error.is_transient() {
                            MARK_RETRY
                        } else {
                            MARK_RETRY_AFTER_REFUSAL
                        };
                        ctx.run_later(pause, move |guardian, ctx| {
                            guardian.mark_stuck(term, run, reason, ctx);
                        });
                    }
                }),
        );
    }
}

impl Handler<ActorCrashed> for Guardian {
    type Result = ();

    fn handle(&mut self, crashed: ActorCrashed, ctx: &mut Self::Context) {
        let ActorCrashed { term, run, reason } = crashed;
        let (now, limit) = (self.node.now(), self.node.timing().run_intensity);
        let Some(team) = self.team(term) else { return };
        let Some(pause) = team.crashes.add(&run, limit, now) else {
            return self.mark_stuck(term, run, reason, ctx);
        };
        self.node.metrics().restarted("workflow");
        ctx.run_later(pause, move |guardian, ctx| {
            if guardian.team(term).is_some() {
                guardian.ensure_actor(&run, ctx);
            }
        });
    }
}

impl Handler<StuckCleared> for Guardian {
    type Result = ();

    fn handle(&mut self, cleared: StuckCleared, ctx: &mut Self::Context) {
        if let Some(team) = &mut self.team {
            team.stuck.remove(&cleared.run);
            if cleared.start {
                self.ensure_actor(&cleared.run, ctx);
            }
        }
    }
}
