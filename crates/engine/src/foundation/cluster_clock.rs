//! The time of a coordinator in a cluster. One wrong clock must start and end nothing.
//!
//! After a boot, the clock of a machine can be wrong by hours. So a node leads nothing until it has *agreed* on the time:
//!
//! | it hears | it takes |
//! |---|---|
//! | nodes that have agreed | their time |
//! | only nodes that have not | the median of the machines' clocks |
//! | two halves that differ | after a wait for more nodes, the earlier time, unless the cluster had passed it before |
//!
//! From then on, the time follows the median slowly, because a jump would end running steps with a timeout. It jumps again
//! only to the time of a majority, for example after the machine was suspended.

use std::collections::BTreeMap;
use std::sync::Mutex;
use std::time::Duration;

use meson_consensus::{Members, NodeId};
use meson_core::clock::Clock;
use meson_core::units::Timestamp;
use tokio::sync::watch;
use tokio::time::Instant;

use super::clock::{Goal, SteadyClock, TokioClock};
use super::lock;

/// Two clocks agree if they differ by less. The delay of an answer is part of the difference.
const TOLERANCE_MS: u64 = 5_000;
/// The machine's own clock is used if it is this near. It is more exact than a reading over the network.
const NEAR_MS: u64 = 1_000;
/// How long two halves that differ wait for a further node.
const WAIT_FOR_MORE: Duration = Duration::from_secs(10);
/// An older report says nothing about the time that its node uses now.
const FRESH: Duration = Duration::from_secs(3);

/// What another node reports about its time.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Reading {
    pub(crate) machine: TokioClock,
    /// `None`: it has not agreed on a time.
    pub(crate) agreed: Option<TokioClock>,
    /// See [`ClusterClock::passed`].
    pub(crate) passed: Timestamp,
}

/// Wall time on which the coordinators agree.
pub struct ClusterClock {
    steady: SteadyClock,
    agreed: watch::Sender<bool>,
    passed: Timestamp,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    /// Members that are down keep their vote. Otherwise a node that is cut off would follow its own wrong clock.
    heard: BTreeMap<NodeId, (Reading, Instant)>,
    first_heard: Option<Instant>,
}

impl Clock for ClusterClock {
    fn now(&self) -> Timestamp {
        self.steady.now()
    }
}

impl ClusterClock {
    pub(crate) fn new(steady: SteadyClock, passed: Timestamp) -> Self {
        Self {
            steady,
            agreed: watch::Sender::new(false),
            passed,
            state: Mutex::default(),
        }
    }

    /// Watches whether this node has agreed on the time. It never takes that back.
    #[must_use]
    pub fn agreed(&self) -> watch::Receiver<bool> {
        self.agreed.subscribe()
    }

    pub(crate) fn has_agreed(&self) -> bool {
        *self.agreed.borrow()
    }

    /// Returns an agreed time from before the start of this node.
    pub(crate) fn passed(&self) -> Timestamp {
        self.passed
    }

    pub(crate) fn machine_time(&self) -> Timestamp {
        self.steady.machine_time()
    }

    /// Waits until this node has agreed on the time. Returns whether the times that it has shown meanwhile were right.
    pub(crate) async fn was_right(&self) -> bool {
        let shown = TokioClock::starting_at(self.now());
        // The sender lives as long as `self`.
        let _ = self.agreed().wait_for(|it| *it).await;
        agree(shown.now(), self.now())
    }

    /// Takes the report of another member into account.
    pub(crate) fn hear(&self, node: NodeId, reading: Reading, members: &Members) {
        lock(&self.state)
            .heard
            .insert(node, (reading, Instant::now()));
        self.steer(members);
    }

    /// Compares the clocks again. The machine's clock can also jump while no other node answers.
    pub(crate) fn steer(&self, members: &Members) {
        let mut state = lock(&self.state);
        state.heard.retain(|it, _| members.contains_key(it));
        if state.heard.is_empty() {
            return self.steady.follow(Goal::Machine);
        }
        let waited = state.first_heard.get_or_insert_with(Instant::now).elapsed();
        let own = self.machine_time();
        let machines = state.heard.values().map(|(it, _)| it.machine.now());
        let machines = Vec::from_iter(machines.chain([own]));
        let fresh = state.heard.values().filter(|(_, at)| at.elapsed() < FRESH);
        let agreed = Vec::from_iter(fresh.filter_map(|(it, _)| Some(it.agreed?.now())));
        let jump = if self.has_agreed() {
            time_of_majority(&agreed, members.len()).filter(|it| !agree(*it, self.now()))
        } else {
            let is_last_word = machines.len() >= members.len() || waited >= WAIT_FOR_MORE;
            let passed = state.heard.values().map(|(it, _)| it.passed);
            let passed = passed.fold(self.passed, Timestamp::max);
            let first = match agreed.is_empty() {
                true => first_time(&machines, passed, is_last_word),
                false => Some(nearest_median(&agreed, own)),
            };
            let Some(first) = first else { return };
            Some(first)
        };
        if let Some(time) = jump.filter(|it| !is_near(*it, self.now())) {
            let ahead_ms = self.now().0.checked_signed_diff(time.0);
            tracing::warn!(
                ahead_ms,
                "the machine's clock differs from the other coordinators; taking their time"
            );
            self.steady.set(time);
        }
        let now = self.now();
        self.steady.follow(match nearest_median(&machines, now) {
            time if is_near(time, own) => Goal::Machine,
            time if time == now => Goal::Own,
            time => Goal::Other(TokioClock::starting_at(time)),
        });
        self.agreed
            .send_if_modified(|it| !std::mem::replace(it, true));
    }
}

fn agree(one: Timestamp, other: Timestamp) -> bool {
    one.0.abs_diff(other.0) < TOLERANCE_MS
}

fn is_near(one: Timestamp, other: Timestamp) -> bool {
    one.0.abs_diff(other.0) < NEAR_MS
}

/// Returns the lower and the upper median of at least one time.
fn medians(times: &[Timestamp]) -> (Timestamp, Timestamp) {
    let mut times = times.to_vec();
    times.sort_unstable();
    (times[(times.len() - 1) / 2], times[times.len() / 2])
}

/// Returns the time between both medians that is nearest to `to`. So one of two clocks pulls nothing its way.
fn nearest_median(times: &[Timestamp], to: Timestamp) -> Timestamp {
    let (lower, upper) = medians(times);
    to.clamp(lower, upper)
}

/// Chooses the time of nodes that start together. `None`: they must wait for another node.
fn first_time(machines: &[Timestamp], passed: Timestamp, is_last_word: bool) -> Option<Timestamp> {
    let (earlier, later) = medians(machines);
    let is_possible = |time: Timestamp| time >= passed || agree(time, passed);
    if agree(earlier, later) {
        Some(earlier)
    } else if !is_last_word {
        None
    } else if is_possible(later) && !is_possible(earlier) {
        Some(later)
    } else {
        Some(earlier)
    }
}

/// Returns a time that more than half of the members use.
fn time_of_majority(agreed: &[Timestamp], members: usize) -> Option<Timestamp> {
    let users = |time: Timestamp| agreed.iter().filter(|it| agree(**it, time)).count();
    agreed.iter().copied().find(|it| 2 * users(*it) > members)
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::sync::atomic::{AtomicI64, Ordering::SeqCst};

    use meson_consensus::Member;

    use super::*;

    const HOUR: i64 = 3_600_000;

    /// Three nodes whose last agreed time was a minute ago.
    struct Room {
        truth: TokioClock,
        nodes: Vec<(ClusterClock, Arc<AtomicI64>)>,
    }

    impl Room {
        fn new(ahead: [i64; 3]) -> Self {
            let truth = TokioClock::starting_at(Timestamp(1_000_000_000_000));
            let node = |ahead| {
                let ahead = Arc::new(AtomicI64::new(ahead));
                let seen = Arc::clone(&ahead);
                let machine =
                    move || Timestamp(truth.now().0.saturating_add_signed(seen.load(SeqCst)));
                let passed = Timestamp(truth.now().0 - 60_000);
                (
                    ClusterClock::new(SteadyClock::following(machine), passed),
                    ahead,
                )
            };
            let nodes = ahead.map(node).into();
            Self { truth, nodes }
        }

        /// Lets these nodes hear each other once a second.
        async fn talk(&self, running: &[usize], seconds: u64) {
            let id = |node: usize| NodeId::new(node as u64);
            let members = Members::from_iter((0..3).map(|it| (id(it), Member::default())));
            for _ in 0..seconds {
                for &hearer in running {
                    for &node in running.iter().filter(|it| **it != hearer) {
                        let clock = &self.nodes[node].0;
                        let reading = Reading {
                            machine: TokioClock::starting_at(clock.machine_time()),
                            agreed: clock
                                .has_agreed()
                                .then(|| TokioClock::starting_at(clock.now())),
                            passed: clock.passed(),
                        };
                        self.nodes[hearer].0.hear(id(node), reading, &members);
                    }
                    self.nodes[hearer].0.steer(&members);
                }
                tokio::time::advance(Duration::from_secs(1)).await;
            }
        }

        /// Returns how many seconds each node is ahead. `None`: it would not lead.
        fn errors(&self) -> Vec<Option<i64>> {
            let error = |clock: &ClusterClock| {
                let ahead = clock.now().0.checked_signed_diff(self.truth.now().0)?;
                clock.has_agreed().then_some(ahead / 1_000)
            };
            self.nodes.iter().map(|(clock, _)| error(clock)).collect()
        }
    }

    #[tokio::test(start_paused = true)]
    async fn one_wrong_clock_never_counts_in_any_order_of_starts() {
        for (ahead, wait) in [
            (3 * HOUR, 2),
            (3 * HOUR, 60),
            (-3 * HOUR, 2),
            (-3 * HOUR, 60),
        ] {
            for order in [[0, 1, 2], [1, 0, 2], [1, 2, 0], [2, 0, 1]] {
                let room = Room::new([ahead, 0, 0]);
                for count in 1..=3 {
                    for _ in 0..wait {
                        room.talk(&order[..count], 1).await;
                        let errors = room.errors();
                        assert!(
                            errors.iter().flatten().all(|it| *it == 0),
                            "{order:?}: {errors:?}"
                        );
                    }
                }
                room.talk(&order, 600).await;
                assert_eq!(room.errors(), [Some(0); 3], "{order:?}");
            }
        }
    }

    #[tokio::test(start_paused = true)]
    async fn two_nodes_that_disagree_lead_after_a_wait() {
        let room = Room::new([3 * HOUR, 0, 0]);
        room.talk(&[0, 1], 5).await;
        assert_eq!(room.errors(), [None; 3]);
        room.talk(&[0, 1], 7).await;
        assert_eq!(room.errors(), [Some(0), Some(0), None]);
    }

    #[tokio::test(start_paused = true)]
    async fn time_between_two_clocks_does_not_drift() {
        let room = Room::new([-3 * HOUR, 0, 0]);
        for _ in 0..36_000 {
            room.talk(&[0, 1], 1).await;
            tokio::time::advance(Duration::from_nanos(700_900)).await;
        }
        let (shown, truth) = (room.nodes[0].0.now(), room.truth.now());
        assert!(shown.0.abs_diff(truth.0) <= 2, "{shown:?} at {truth:?}");
    }

    #[tokio::test(start_paused = true)]
    async fn time_that_was_late_catches_up_without_a_jump() {
        let room = Room::new([-50_000, 0, 0]);
        room.talk(&[0, 1], 12).await;
        room.talk(&[0, 1, 2], 100).await;
        let errors = room.errors();
        assert!(
            errors.iter().all(|it| matches!(it, Some(-41..=-39))),
            "{errors:?}"
        );
        room.talk(&[0, 1, 2], 500).await;
        assert_eq!(room.errors(), [Some(0); 3]);
    }

    #[tokio::test(start_paused = true)]
    async fn running_node_does_not_follow_its_own_wrong_clock() {
        for running in [&[0, 1, 2][..], &[0, 1], &[0]] {
            let room = Room::new([0; 3]);
            room.talk(&[0, 1], 1).await;
            room.nodes[0].1.store(3 * HOUR, SeqCst);
            room.talk(running, 3_600).await;
            assert_eq!(room.errors()[..2], [Some(0); 2]);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn node_that_was_suspended_takes_the_time_of_the_majority() {
        let room = Room::new([0; 3]);
        room.talk(&[0, 1, 2], 1).await;
        room.nodes[0]
            .0
            .steady
            .set(Timestamp(room.truth.now().0 - 3_600_000));
        room.talk(&[0, 1, 2], 1).await;
        assert_eq!(room.errors(), [Some(0); 3]);
    }
}
