//! Gives the [`ClusterClock`] the reports of the other coordinators, and keeps its time for the next start.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use futures::stream::{FuturesUnordered, StreamExt};
use meson_consensus::{Members, NodeId};
use meson_core::clock::Clock;
use meson_core::units::{self, Timestamp};
use tokio::time::{Instant, sleep};

use super::wire::fetch_state;
use super::{Cluster, NodeState, files};
use crate::foundation::clock::{SteadyClock, TokioClock};
use crate::foundation::cluster_clock::{ClusterClock, Reading};
use crate::foundation::coordinators::Coordinators;

const ANSWER_TIMEOUT: Duration = Duration::from_secs(1);
/// Has a recent agreed time. A node can do without it.
const FILE: &str = "time.json";
const KEEP_EVERY: Duration = Duration::from_secs(60);

/// Returns the clock for a coordinator that starts. It has agreed on the time if the members that run now are enough for that.
pub async fn cluster_clock(
    machine: impl Fn() -> Timestamp + Send + Sync + 'static,
    data: &Path,
    own: NodeId,
    members: &Members,
    peers: &dyn Coordinators,
) -> Arc<ClusterClock> {
    let passed = files::read(&data.join(FILE)).ok().flatten();
    let steady = SteadyClock::following(machine);
    let clock = Arc::new(ClusterClock::new(steady, Timestamp(passed.unwrap_or(0))));
    let others = members.keys().copied().filter(|node| *node != own);
    let mut answers = FuturesUnordered::from_iter(others.map(|node| async move {
        let asked = Instant::now();
        (node, fetch_state(peers, node, ANSWER_TIMEOUT).await, asked)
    }));
    while !clock.has_agreed()
        && let Some((node, state, asked)) = answers.next().await
    {
        if let Some(reading) = state.ok().and_then(|it| reading(&it, asked)) {
            clock.hear(node, reading, members);
        }
    }
    clock
}

/// Returns what the clocks of a report show now. `None`: this process was paused since it has `asked`, so that is unknown.
pub(super) fn reading(state: &NodeState, asked: Instant) -> Option<Reading> {
    let round_trip = Some(asked.elapsed()).filter(|it| *it <= 2 * ANSWER_TIMEOUT)?;
    // The other node read its clocks after about half of the round trip.
    let age = units::Duration(u64::try_from(round_trip.as_millis() / 2).ok()?);
    let running = |time: Timestamp| TokioClock::starting_at(time.after(age));
    Some(Reading {
        machine: running(state.clock),
        agreed: state.agreed_time.map(running),
        passed: state.passed_time.unwrap_or_default(),
    })
}

/// Writes the agreed time to the data folder again and again. Never returns.
pub(super) async fn keep(cluster: &Cluster) {
    let options = cluster.options();
    let (Some(clock), Some(data)) = (&options.cluster_clock, &options.data) else {
        return std::future::pending().await;
    };
    clock.was_right().await;
    loop {
        let (path, now) = (data.join(FILE), clock.now().0);
        let written = meson_consensus::blocking(move || files::write(&path, &now));
        if let Ok(Err(error)) = written.await {
            tracing::debug!(%error, "cannot keep the time for the next start");
        }
        sleep(KEEP_EVERY).await;
    }
}
