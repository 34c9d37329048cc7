//! The holders and the queue of one limit.
//!
//! ```text
//!   join ──► queue ── enough slots are free ──► holders ──► leave
//! ```
//!
//! Requests get their slots in the order in which they began to wait. So small requests do not
//! overtake a large one. A request that needs more slots than the limit has gets them when no
//! other request has any.

use serde::{Deserialize, Serialize};

use crate::units::Timestamp;

/// The state of a limit.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Limit {
    /// `None`: no operator has created the limit. Then only requests with a [`Request::max`] get
    /// slots.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub slots: Option<u32>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub holders: Vec<Request>,
    /// Requests without slots, the next one first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub queue: Vec<Request>,
}

/// Slots that a holder has or waits for.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Request {
    /// Identifies the attempt or the run.
    pub holder: String,
    pub slots: u32,
    /// In the queue: when the holder began to wait. After that: when it got the slots.
    pub since: Timestamp,
    /// While this request has slots, no more than this number may be in use. `None`: only the
    /// limit's own number counts.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub max: Option<u32>,
}

impl Limit {
    /// Adds a request to the queue, unless its holder is known. Returns whether it has its slots.
    pub fn join(&mut self, request: Request, now: Timestamp) -> bool {
        let holder = request.holder.clone();
        if !self.holds(&holder) && self.position(&holder).is_none() {
            let at = self.queue.partition_point(|it| it.since <= request.since);
            self.queue.insert(at, request);
        }
        self.assign(now);
        self.holds(&holder)
    }

    /// Removes a holder, with its slots or from the queue.
    pub fn leave(&mut self, holder: &str, now: Timestamp) {
        self.holders.retain(|it| it.holder != holder);
        self.queue.retain(|it| it.holder != holder);
        self.assign(now);
    }

    /// Changes the number of slots. Holders keep theirs, even if there are too many of them.
    pub fn set(&mut self, slots: Option<u32>, now: Timestamp) {
        self.slots = slots;
        self.assign(now);
    }

    /// Returns whether the holder has its slots.
    pub fn holds(&self, holder: &str) -> bool {
        self.holders.iter().any(|it| it.holder == holder)
    }

    /// Returns the position in the queue, from 0. `None`: the holder does not wait.
    pub fn position(&self, holder: &str) -> Option<usize> {
        self.queue.iter().position(|it| it.holder == holder)
    }

    /// Returns the number of slots in use.
    pub fn used(&self) -> u32 {
        let slots = self.holders.iter().map(|it| it.slots);
        slots.fold(0, u32::saturating_add)
    }

    /// Returns how many slots may be in use while a request with this [`Request::max`] has slots.
    /// `None`: the limit does not exist.
    pub fn slots_with(&self, max: Option<u32>) -> Option<u32> {
        let of_holders = self.holders.iter().filter_map(|it| it.max);
        of_holders.chain(self.slots).chain(max).min()
    }

    /// Returns whether the limit has no state worth storing.
    pub fn is_unused(&self) -> bool {
        self.slots.is_none() && self.holders.is_empty() && self.queue.is_empty()
    }

    /// Gives free slots to the queue.
    fn assign(&mut self, now: Timestamp) {
        while let Some(next) = self.queue.first()
            && let Some(slots) = self.slots_with(next.max)
            && slots > 0
            && (self.holders.is_empty() || self.used().saturating_add(next.slots) <= slots)
        {
            let next = self.queue.remove(0);
            self.holders.push(Request { since: now, ..next });
        }
    }
}
