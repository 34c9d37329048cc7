//! Lets most iterations of a large loop wait without an actor and a request.
//!
//! ```text
//!   unstarted ──► deferred ──► requested ──► placed
//!   a counter     a record     an actor, and a request in the broker's queue
//! ```
//!
//! [`Backlogs`] defers the effects that start attempts, and names the loops that need not start more iterations. It is not
//! stored: a new actor builds it from the effects of [`recover`](super::recover).
//!
//! Something is only held while attempts of the run are requested. The commit of their placement or end releases it.

mod loops;

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

pub use self::loops::unstarted;
use super::effect::Effect;
use super::event::RunEvent;
use super::limits;
use super::plan::Plan;
use super::record::StepState;
use super::records::Records;
use super::state::{status, step_record, summary};
use crate::ids::{Instance, NodeId};
use crate::units::Timestamp;

/// A step may have this many more requests for each placed attempt. So a free pool fills in a few rounds, and the windows of
/// workers find requests.
const REQUESTS_PER_PLACED: usize = 2;

/// How far the loops of a run work ahead.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct BacklogLimits {
    /// A step with at most this many iterations has no backlog.
    pub ordinary: u64,
    /// Requests of a larger step while none of its attempts is placed. At least 1.
    pub requests: usize,
    /// Iterations that one transition starts. At least 1.
    pub starts: u32,
}

impl Default for BacklogLimits {
    fn default() -> Self {
        Self {
            ordinary: 500,
            requests: 64,
            starts: limits::STARTS,
        }
    }
}

/// Which iterations a transition may start.
#[derive(Debug, Clone)]
pub struct Pace {
    pub(super) starts: u32,
    held: BTreeSet<NodeId>,
    holds_all: bool,
}

impl Pace {
    pub(super) fn new(starts: u32) -> Self {
        Self {
            starts,
            held: BTreeSet::new(),
            holds_all: false,
        }
    }

    pub(super) fn holds(&self, node: NodeId) -> bool {
        self.holds_all || self.held.contains(&node)
    }
}

/// Describes to a broker the iterations of a step that wait without a request.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Backlog {
    pub count: usize,
    /// Whether the placement of a request causes further requests at once.
    pub refills: bool,
    /// Since when the attempt of this request has waited. `None`: since the request.
    pub since: Option<Timestamp>,
}

/// The waiting attempts of a step that have equal needs, each with the begin of its wait.
#[derive(Debug, Default)]
struct Lane {
    requested: BTreeMap<Instance, Timestamp>,
    deferred: BTreeMap<Instance, Timestamp>,
}

#[derive(Debug, Default)]
struct WaitingStep {
    /// By the processors and the memory that `auto` has chosen.
    lanes: BTreeMap<Option<(u64, u64)>, Lane>,
    /// The loop whose iterations begin with this step, and all steps with which they begin.
    opens: Option<(NodeId, Vec<NodeId>)>,
    unstarted: usize,
    /// Since when the unstarted iterations have waited, and how many have got this time.
    age: Option<(Timestamp, usize)>,
    /// The count that the broker has got last.
    reported: usize,
}

impl WaitingStep {
    fn deferred(&self) -> usize {
        self.lanes.values().map(|it| it.deferred.len()).sum()
    }

    fn count(&self) -> usize {
        self.deferred() + self.unstarted
    }

    fn remove(&mut self, instance: &Instance) {
        for lane in self.lanes.values_mut() {
            lane.requested.remove(instance);
            lane.deferred.remove(instance);
        }
    }
}

/// The backlogs of the steps of one run.
#[derive(Debug)]
pub struct Backlogs {
    limits: BacklogLimits,
    max_attempts: usize,
    steps: BTreeMap<NodeId, WaitingStep>,
    pace: Pace,
    /// Whether the run may have more attempts with an actor.
    has_room: bool,
}

impl Backlogs {
    /// Creates empty backlogs. With more than `max_attempts` active steps, all loops are held. A later run waits behind at most
    /// as many iterations of a loop.
    pub fn new(limits: BacklogLimits, max_attempts: usize) -> Self {
        Self {
            limits,
            max_attempts,
            steps: BTreeMap::new(),
            pace: Pace::new(limits.starts),
            has_room: true,
        }
    }

    pub fn pace(&self) -> &Pace {
        &self.pace
    }

    /// Returns the number of iterations that wait without a request.
    pub fn count(&self) -> usize {
        self.steps.values().map(WaitingStep::count).sum()
    }

    /// Returns the backlog for the request of an attempt. `None`: its step has none.
    pub fn behind(&self, instance: &Instance) -> Option<Backlog> {
        let step = self.steps.get(&instance.node)?;
        let mut lanes = step.lanes.values();
        Some(Backlog {
            count: step.count(),
            refills: self.has_room && step.count() > 0,
            since: lanes.find_map(|it| it.requested.get(instance).copied()),
        })
    }

    /// Returns whether a count has changed since the last request of its step.
    pub fn has_unreported(&self) -> bool {
        self.steps.values().any(|it| it.reported != it.count())
    }

    /// Returns a requested attempt of each such step, which has to report the count.
    pub fn take_unreported(&mut self) -> Vec<Instance> {
        let mut found = Vec::new();
        for step in self.steps.values_mut() {
            if step.reported != step.count() {
                step.reported = step.count();
                let mut requested = step.lanes.values().flat_map(|it| it.requested.keys());
                found.extend(requested.next().cloned());
            }
        }
        found
    }

    /// Takes the effects of committed events, and returns those to carry out now. `records` are the records after the events.
    pub fn filter(
        &mut self,
        plan: &Plan,
        records: &dyn Records,
        events: &[RunEvent],
        mut effects: Vec<Effect>,
        now: Timestamp,
    ) -> Vec<Effect> {
        for instance in events.iter().filter_map(RunEvent::instance) {
            if let Some(step) = self.steps.get_mut(&instance.node)
                && !waits(records, instance)
            {
                step.remove(instance);
            }
        }
        effects.retain(|effect| match effect {
            Effect::StartAttempt { instance, .. }
                if self.is_large(plan, records, instance.node) && waits(records, instance) =>
            {
                self.defer(plan, records, instance, now);
                false
            }
            _ => true,
        });
        if !self.steps.is_empty() {
            let supplied = self.release(plan, records, &mut effects);
            if self.hold_loops(records, &supplied) && !effects.contains(&Effect::Continue) {
                effects.push(Effect::Continue);
            }
        }
        effects
    }

    /// Returns whether a step has a backlog. The line of a limit and the promotions of a search need all waiting attempts.
    fn is_large(&self, plan: &Plan, records: &dyn Records, node: NodeId) -> bool {
        let is_wide = |it: &NodeId| summary(records, *it).expected > self.limits.ordinary;
        plan.step(node)
            .is_some_and(|it| it.kind.has_task() && it.limits.is_empty() && it.search.is_none())
            && plan.loops(node).iter().any(is_wide)
    }

    fn defer(&mut self, plan: &Plan, records: &dyn Records, instance: &Instance, now: Timestamp) {
        let step = self
            .steps
            .entry(instance.node)
            .or_insert_with(|| WaitingStep {
                opens: loops::opened_by(plan, records, instance.node),
                ..WaitingStep::default()
            });
        let age = step.age.filter(|(since, used)| {
            (step.unstarted > 0 || *since == now) && *used < self.max_attempts
        });
        let (since, used) = age.unwrap_or((now, 0));
        step.age = Some((since, used + 1));
        step.remove(instance);
        let record = step_record(records, instance);
        let size = record.and_then(|it| it.asked.as_ref().map(|it| (it.cpus.0, it.mem.0)));
        let lane = step.lanes.entry(size).or_default();
        lane.deferred.insert(instance.clone(), since);
    }

    /// Starts deferred attempts. Returns the steps that have enough of them left to replace all their requests.
    fn release(
        &mut self,
        plan: &Plan,
        records: &dyn Records,
        effects: &mut Vec<Effect>,
    ) -> BTreeSet<NodeId> {
        let mut supplied = BTreeSet::new();
        for (&node, step) in &mut self.steps {
            let summary = summary(records, node);
            let count = |state| summary.count(state) as usize;
            let placed = count(StepState::Launching) + count(StepState::Running);
            let most = self.limits.requests + REQUESTS_PER_PLACED * placed;
            let before = effects.len();
            for lane in step.lanes.values_mut() {
                while lane.requested.len() < most
                    && let Some((instance, since)) = lane.deferred.pop_first()
                    && let Some(record) = step_record(records, &instance)
                {
                    lane.requested.insert(instance.clone(), since);
                    effects.push(Effect::StartAttempt {
                        instance,
                        attempt: record.attempt,
                        place: record.place.clone(),
                    });
                }
            }
            step.lanes.retain(|_, it| !it.requested.is_empty());
            if let Some((around, _)) = &step.opens {
                step.unstarted = loops::count(plan, records, *around, node) as usize;
            }
            if effects.len() > before {
                step.reported = step.count();
            }
            // This includes iterations that still search for an earlier result.
            let waiting = count(StepState::Ready) + count(StepState::Requested);
            if step.deferred() > 0 && waiting >= 2 * most {
                supplied.insert(node);
            }
        }
        self.steps
            .retain(|_, it| !it.lanes.is_empty() || it.unstarted > 0);
        supplied
    }

    /// Holds the loops whose next iterations could only wait. Returns whether a loop is no longer held.
    fn hold_loops(&mut self, records: &dyn Records, supplied: &BTreeSet<NodeId>) -> bool {
        let loops = self.steps.values().filter_map(|it| it.opens.as_ref());
        let held: BTreeSet<NodeId> = loops
            .filter(|(_, first)| first.iter().all(|it| supplied.contains(it)))
            .map(|(around, _)| *around)
            .collect();
        let deferred: usize = self.steps.values().map(WaitingStep::deferred).sum();
        let live = status(records).map_or(0, |it| it.live as usize);
        self.has_room = live.saturating_sub(deferred) < self.max_attempts;
        let holds_all = deferred > 0 && live > self.max_attempts;
        let continues = !holds_all && (self.pace.holds_all || !self.pace.held.is_subset(&held));
        (self.pace.held, self.pace.holds_all) = (held, holds_all);
        continues
    }
}

fn waits(records: &dyn Records, instance: &Instance) -> bool {
    step_record(records, instance).is_some_and(|it| it.awaits_launch() && it.kill.is_none())
}
