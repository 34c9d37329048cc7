//! Reports runs as traces of OpenTelemetry.
//!
//! ```text
//!   commit ──► ids of changed runs ──► follower of the shard ◄── history of each run
//!                                            │
//!                                            └── spans ──► queue ──► collector
//! ```
//!
//! The leader of a shard reads the committed events of changed runs once per second. So tracing delays no
//! run, and stores nothing. If the queue is full, spans are dropped. A new leader reads the history of the
//! active runs again, and repeats the spans of the last [`REPEATED`] time. They have the same ids and content.
//!
//! [`spans`] turns events into spans.

mod spans;

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use meson_consensus::Shard;
use meson_core::ids::{Instance, RunId};
use meson_core::run::view;
use meson_core::units::{self, Timestamp};
use tracing::warn;

use self::spans::RunTrace;
use crate::actors::Untraced;
use crate::foundation::error::EngineError;
use crate::foundation::options::Traces;
use crate::foundation::supervision::{AtLimit, Jobs};
use crate::machine::Reader;
use crate::routing::{Leader, Node};

/// Interval between reads of the changed runs.
const CHECK: Duration = Duration::from_secs(1);
/// When the follower begins with a run, it reports the spans of this time. Long enough for a failover, or for
/// the restart of a coordinator.
const REPEATED: units::Duration = units::Duration::from_secs(30);
/// Events read at a time. Then other tasks on the thread may run.
const PAGE: usize = 256;
/// Maximum number of runs that a new leader reads at once. It reads the others after their next event.
const MAX_RUNS: usize = 5_000;

/// Starts the followers of all shards. They run until the engine shuts down.
pub(crate) fn start(jobs: &Jobs, node: &Node, untraced: &Untraced) {
    for shard in node.consensus().shards() {
        start_for(jobs, node, untraced, shard);
    }
}

pub(crate) fn start_for(jobs: &Jobs, node: &Node, untraced: &Untraced, shard: &Shard) {
    if let Some(traces) = &node.options().traces {
        let name = format!("trace runs ({})", shard.id());
        let (node, shard) = (node.clone(), shard.clone());
        let input = (node, shard, traces.clone(), untraced.clone());
        jobs.start(&name, AtLimit::Rest, input, follow);
    }
}

/// Follows the runs of a shard while this coordinator leads it.
async fn follow((node, shard, traces, untraced): (Node, Shard, Traces, Untraced)) {
    let lead = |leader| {
        let follower = Follower {
            leader,
            traces: &traces,
            runs: BTreeMap::new(),
        };
        follower.lead(&untraced)
    };
    node.while_leading(&shard, lead).await;
}

struct Follower<'f> {
    leader: Leader,
    traces: &'f Traces,
    /// Active runs, and those that ended recently.
    runs: BTreeMap<RunId, Followed<'f>>,
}

struct Followed<'f> {
    trace: RunTrace<'f>,
    /// The number of the last event in the trace.
    seq: u64,
}

impl Follower<'_> {
    /// Runs until this coordinator no longer leads the shard.
    async fn lead(mut self, untraced: &Untraced) {
        let mut changed = self.unreported().await.unwrap_or_else(|error| {
            warn!(shard = %self.leader.shard.id(), %error, "cannot find runs to trace");
            BTreeSet::new()
        });
        loop {
            for run in &changed {
                if let Err(error) = self.report(run).await {
                    warn!(%run, %error, "cannot trace a run");
                    self.runs.remove(run);
                }
            }
            let since = self.since();
            // A retry continues the trace.
            self.runs
                .retain(|_, run| run.trace.ended().is_none_or(|ended| ended >= since));
            tokio::time::sleep(CHECK).await;
            let next = untraced.remove(&self.leader.shard.id());
            changed = next.map_or_else(BTreeSet::new, |(_, runs)| runs);
        }
    }

    fn since(&self) -> Timestamp {
        self.leader.node.now().before(REPEATED)
    }

    /// Returns the runs with spans that the previous leader may not have reported.
    async fn unreported(&self) -> Result<BTreeSet<RunId>, EngineError> {
        let reader = Reader::local(&self.leader.shard).await?;
        let active = reader.active_runs(MAX_RUNS)?.unwrap_or_default();
        let since = self.since();
        let ended = reader.ended(None, MAX_RUNS)?.into_iter();
        let ended = ended.take_while(|run| run.ended_at >= since);
        let active = active.into_iter().map(|(_, run)| run);
        Ok(active.chain(ended.map(|ended| ended.run)).collect())
    }

    /// Reads the new events of a run, and queues the spans that they complete.
    async fn report(&mut self, run: &RunId) -> Result<(), EngineError> {
        let reader = Reader::local(&self.leader.shard).await?;
        let since = self.since();
        let Followed { trace, seq } = match self.runs.entry(run.clone()) {
            Entry::Occupied(known) => known.into_mut(),
            Entry::Vacant(new) => {
                let Some(header) = reader.header(run)? else {
                    // The run was deleted.
                    return Ok(());
                };
                let ending = self.leader.node.topology().ending_of(run);
                let trace = RunTrace::new(&self.traces.cluster, header, ending, since);
                new.insert(Followed { trace, seq: 0 })
            }
        };
        let plan = reader.plan(trace.header(), self.leader.node.definitions())?;
        // Spans have loop variables and errors, and the collector may be anywhere.
        let is_shared = plan.definition().residency.is_anywhere();
        loop {
            let page = reader.events(run, *seq, PAGE)?;
            for entry in &page {
                let items = |at: &Instance| view::items(&plan, &reader.records(run), at);
                for span in trace.add(&plan, &entry.event, &items) {
                    if is_shared && self.traces.queue.try_send(span).is_err() {
                        self.leader.node.metrics().spans_dropped.inc();
                    }
                }
                *seq = entry.seq;
            }
            if page.len() < PAGE {
                return Ok(());
            }
            tokio::task::yield_now().await;
        }
    }
}
