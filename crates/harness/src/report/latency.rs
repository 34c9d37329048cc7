//! Measures how long runs were interrupted when their coordinator failed.

use std::collections::BTreeMap;

use meson_core::units::Timestamp;

use crate::history::{FaultKind, History, Millis, Moment, RunAtEnd, What};

/// Milliseconds from a kill until the interrupted runs continued.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Standstill {
    /// Until another coordinator committed the next event of a run.
    pub next_event: Distribution,
    /// Until the process of the next step was running.
    pub next_launch: Distribution,
}

/// Measured values.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Distribution(Vec<u64>);

impl Distribution {
    /// Creates a distribution from values in any order.
    #[must_use]
    pub fn of(mut values: Vec<u64>) -> Self {
        values.sort_unstable();
        Self(values)
    }

    /// Returns the number of values.
    #[must_use]
    pub fn count(&self) -> usize {
        self.0.len()
    }

    /// Returns a quantile. `None`: there are no values.
    #[must_use]
    pub fn percentile(&self, share: f64) -> Option<u64> {
        let rank = (self.0.len() as f64 * share).ceil() as usize;
        self.0.get(rank.max(1) - 1).copied()
    }

    /// Merges several distributions.
    #[must_use]
    pub fn merged<'a>(all: impl Iterator<Item = &'a Self>) -> Self {
        Self::of(all.flat_map(|one| one.0.iter().copied()).collect())
    }
}

/// Measures the interruptions. A run counts if it was active in a shard of the killed node and continued
/// afterwards.
#[must_use]
pub fn standstill(history: &History) -> Standstill {
    let mut launches: BTreeMap<&str, Vec<Millis>> = BTreeMap::new();
    for effect in &history.end.effects {
        if effect.moment == Moment::Start {
            launches.entry(&effect.run).or_default().push(effect.at);
        }
    }
    let (mut events, mut starts) = (Vec::new(), Vec::new());
    for (at, kind, nodes) in history.faults() {
        let regions = history.nodes.iter().map(|it| (it.id, it.region.as_str()));
        if kind != FaultKind::Kill || takes_a_region(&Vec::from_iter(regions), nodes) {
            continue;
        }
        let leaders = leaders_at(history, at);
        for (id, run) in &history.end.runs {
            if !leaders
                .get(&run.shard)
                .is_some_and(|node| nodes.contains(node))
            {
                continue;
            }
            let times = event_times(run);
            if times.first().is_none_or(|first| *first > at) {
                continue;
            }
            // Commits of the killed node are dated before the kill was recorded, or up to 2 ms later, because
            // the signal takes time.
            let after = |time: &&Millis| **time > at + 2;
            events.extend(times.iter().find(after).map(|time| time - at));
            let launches = launches.get(id.as_str()).into_iter().flatten();
            starts.extend(launches.filter(after).min().map(|time| time - at));
        }
    }
    Standstill {
        next_event: Distribution::of(events),
        next_launch: Distribution::of(starts),
    }
}

/// Returns whether one of several regions loses all its nodes. Its runs then wait for its pool, for `[failover] after_ms` or
/// until it returns, and not for a coordinator.
fn takes_a_region(regions: &[(u64, &str)], killed: &[u64]) -> bool {
    let (lost, left): (Vec<_>, Vec<_>) = regions.iter().partition(|it| killed.contains(&it.0));
    let is_gone = |region| left.iter().all(|it: &&(u64, &str)| it.1 != region);
    !left.is_empty() && lost.iter().any(|it| is_gone(it.1))
}

/// Returns the leader of each shard at this time, as far as it was seen.
pub(super) fn leaders_at(history: &History, at: Millis) -> BTreeMap<u16, u64> {
    let mut leaders: BTreeMap<u16, (u64, u64)> = BTreeMap::new();
    for entry in history.entries.iter().take_while(|entry| entry.at <= at) {
        if let What::Leader {
            shard,
            leader: Some(leader),
            term,
            ..
        } = entry.what
        {
            let known = leaders.entry(shard).or_insert((term, leader));
            if known.0 < term {
                *known = (term, leader);
            }
        }
    }
    let leaders = leaders.into_iter();
    leaders
        .map(|(shard, (_, leader))| (shard, leader))
        .collect()
}

/// Converts `2026-11-25T06:10:47.123Z` to milliseconds since 1970.
pub(super) fn millis(text: &str) -> Option<Millis> {
    Some(text.parse::<Timestamp>().ok()?.0)
}

/// Returns the times of a run's events.
pub(super) fn event_times(run: &RunAtEnd) -> Vec<Millis> {
    let times = run.events.iter().filter_map(|it| millis(&it.time));
    times.collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn timestamps_of_the_api_are_parsed() {
        for time in [0, 951_782_400_123, 1_709_164_800_000, 1_795_587_047_999] {
            assert_eq!(millis(&Timestamp(time).to_rfc3339()), Some(time));
        }
        assert_eq!(millis("yesterday"), None);
    }

    #[test]
    fn loss_of_a_region_is_no_failover_of_a_coordinator() {
        let regions = [(1, "eu"), (2, "eu"), (3, "us")];
        let kills: [&[u64]; 4] = [&[1], &[1, 2], &[3], &[1, 2, 3]];
        let found = kills.map(|it| takes_a_region(&regions, it));
        assert_eq!(found, [false, true, true, false]);
    }

    #[test]
    fn quantiles_are_measured_values() {
        let values = Distribution::of((1..=100).rev().collect());
        assert_eq!(values.percentile(0.5), Some(50));
        assert_eq!(values.percentile(0.99), Some(99));
        assert_eq!(values.percentile(1.0), Some(100));
        assert_eq!(Distribution::of(vec![7]).percentile(0.5), Some(7));
        assert_eq!(Distribution::default().percentile(0.5), None);
    }
}
