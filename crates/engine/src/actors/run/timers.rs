//! The deadlines of a run. One timer of the actor fires at the earliest of them.

use std::cmp::Reverse;
use std::collections::BinaryHeap;

use actix::SpawnHandle;
use meson_core::ids::{Attempt, Instance};
use meson_core::units::Timestamp;

/// The time of a deadline, and its attempt.
pub(super) type Deadline = (Timestamp, Instance, Attempt);

#[derive(Default)]
pub(super) struct Timers {
    deadlines: BinaryHeap<Reverse<Deadline>>,
    /// The actor's timer, and when it fires.
    timer: Option<(Timestamp, SpawnHandle)>,
}

impl Timers {
    /// Adds a deadline. If it is added twice it fires twice, and the run ignores the second time.
    pub(super) fn set(&mut self, deadline: Deadline) {
        self.deadlines.push(Reverse(deadline));
    }

    /// Returns when the actor's timer has to fire. `None`: the current timer is early enough.
    pub(super) fn next(&self) -> Option<Timestamp> {
        let first = self.deadlines.peek()?.0.0;
        match &self.timer {
            Some((at, _)) if *at <= first => None,
            _ => Some(first),
        }
    }

    /// Sets the actor's timer. Returns the previous one, which must be cancelled.
    pub(super) fn arm(&mut self, at: Timestamp, timer: SpawnHandle) -> Option<SpawnHandle> {
        self.timer.replace((at, timer)).map(|(_, old)| old)
    }

    /// Returns all deadlines that are over, after the actor's timer has fired.
    pub(super) fn fired(&mut self, now: Timestamp) -> Vec<Deadline> {
        self.timer = None;
        let mut due = Vec::new();
        while self
            .deadlines
            .peek()
            .is_some_and(|Reverse((at, ..))| *at <= now)
        {
            due.extend(self.deadlines.pop().map(|Reverse(deadline)| deadline));
        }
        due
    }
}

#[cfg(test)]
mod tests {
    use meson_core::ids::{IterPath, NodeId};

    use super::*;

    fn deadline(at: u64) -> Deadline {
        let instance = Instance::new(NodeId(1), IterPath::default());
        (Timestamp(at), instance, Attempt(1))
    }

    #[test]
    fn deadlines_fire_in_order_and_earlier_ones_move_the_timer() {
        let mut timers = Timers::default();
        timers.set(deadline(50));
        assert_eq!(timers.next(), Some(Timestamp(50)));
        timers.arm(Timestamp(50), SpawnHandle::default());
        timers.set(deadline(70));
        assert_eq!(timers.next(), None);
        timers.set(deadline(20));
        assert_eq!(timers.next(), Some(Timestamp(20)));
        let due: Vec<u64> = timers
            .fired(Timestamp(60))
            .iter()
            .map(|(at, ..)| at.0)
            .collect();
        assert_eq!(due, [20, 50]);
        assert_eq!(timers.next(), Some(Timestamp(70)));
    }
}
