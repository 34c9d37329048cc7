//! The state of one role: its requests and its capacity. Capacity of a role is used for its own requests only.
//!
//! A Mesos master decides about the shares between roles, and the broker about those within a role.

use meson_core::units::{Duration, Timestamp};

use super::agents::{AgentRecord, Agents};
use super::queue::{Queue, REFILL_WITHIN};
use crate::settings::Settings;

/// Capacity that is not exclusive stays known while requests wait. Even if nothing changes, it is matched again after
/// this time, because waiting itself changes the result: long-waiting requests get room reserved.
const MATCH_AGAIN: Duration = Duration::from_secs(1);

#[derive(Debug, Default)]
pub(super) struct RoleState {
    pub(super) role: String,
    pub(super) queue: Queue,
    pub(super) agents: Agents,
    /// A request has a place but must wait, because too many tasks were launched within a second.
    pub(super) rate_limited: bool,
    /// A request has a place but must wait, because too many tasks are being started there.
    pub(super) agents_full: bool,
    /// A request has a place but must wait, because the processors of the machine are in use.
    pub(super) machine_full: bool,
    /// There is a new reason to look at all capacity again; see [`Demand::grown`](crate::manager::Demand::grown).
    pub(super) demand_grown: bool,
    /// The last demand that was sent: whether requests waited, and the version of their shapes.
    pub(super) sent_demand: Option<(bool, u64)>,
    /// Requests or capacity have changed since the last matching.
    pub(super) changed: bool,
    pub(super) matched_at: Timestamp,
}

impl RoleState {
    pub(super) fn new(role: &str) -> Self {
        Self {
            role: role.to_owned(),
            ..Self::default()
        }
    }

    /// Prepares for a new session.
    pub(super) fn start_session(&mut self, now: Timestamp) {
        self.agents.start_session(now);
        self.rate_limited = false;
        self.agents_full = false;
        self.demand_grown = false;
        self.sent_demand = None;
        self.changed = true;
    }

    /// Notes a new reason to look at all capacity: a new request, or room that has become free.
    pub(super) fn grow_demand(&mut self) {
        self.demand_grown = true;
        self.changed = true;
    }

    /// Notes that more room may be free on an agent. Demand grows only if one of the requests may fit there, so that tasks
    /// that start and end do not cause demand all the time while a large request waits.
    pub(super) fn room_changed(&mut self, agent: &str) {
        self.changed = true;
        let free = self
            .agents
            .get(agent)
            .and_then(AgentRecord::without_our_tasks);
        self.demand_grown |= free.is_none_or(|free| self.queue.may_fit(&free));
    }

    /// Returns whether a request waits only because of the limits for starting tasks.
    pub(super) fn is_limited(&self) -> bool {
        self.rate_limited || self.agents_full
    }

    /// Returns when the next matching is due. `None`: only after a change.
    pub(super) fn next_match(&self) -> Option<Timestamp> {
        if let Some(due) = self.queue.refill_due() {
            Some(due)
        } else if self.queue.is_empty() || !self.agents.have_open_capacity() {
            None
        } else if self.changed || self.queue.is_unfinished() {
            Some(Timestamp(0))
        } else {
            Some(self.matched_at.after(MATCH_AGAIN))
        }
    }

    /// Notes that a launched task runs or has ended, so that another one may start on its agent.
    pub(super) fn task_started(&mut self, agent: &str) {
        self.agents.task_started(agent);
        if std::mem::take(&mut self.agents_full) {
            self.grow_demand();
        }
    }

    /// Returns when to release exclusive capacity on which no request has a place.
    ///
    /// While requests wait, it is released at once, or a little later if room is reserved there for a long-waiting
    /// request. If no request waits, it is released after a moment. Keeping it for later requests does harm: they
    /// would be placed on the agents at hand, and not where they fit best. The next requests of a backlog are
    /// an exception.
    pub(super) fn release_at(&self, agent: &AgentRecord, settings: &Settings) -> Timestamp {
        let since = agent.capacity_since();
        if self.queue.refill_due().is_some() {
            since.after(REFILL_WITHIN)
        } else if self.queue.is_empty() {
            since.after(settings.idle_hold)
        } else if self.queue.reserves_room_on(agent.id()) {
            since.after(settings.reserved_hold)
        } else {
            since
        }
    }
}
