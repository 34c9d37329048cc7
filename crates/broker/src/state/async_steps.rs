//! Starts more async steps on an agent only while their measured processor time and memory leave room.
//!
//! An async step without a request [reserves almost nothing](Resources::is_for_waiting), because it may only wait. It may
//! also load a model. So each attempt has a *need*, which is above its reservation:
//!
//! | attempt | processors | memory |
//! |---|---|---|
//! | is new | as the successes of its step; without one, as any other step | the highest peak of its step |
//! | gets more memory | as any other step | the same |
//! | any other | as between its last two reports | the same |
//!
//! Needs only delay other async steps. If the resource manager chooses the machine, it also limits the memory of each
//! task, and reports do not reach the broker. The reservations decide there.

use std::collections::BTreeMap;

use meson_core::ids::TaskId;
use meson_core::matching::Offer;
use meson_core::resources::{MilliCpus, Resources};
use meson_core::units::Bytes;
use meson_protocol::api::Reason;
use meson_protocol::task::{TaskResult, Usage};

use super::Broker;
use super::queue::{CrowdedOffers, PlacedRequest};
use super::step::{Step, step_of};
use super::task::TrackedTask;

/// The most that an attempt needs. So at least as many async steps run as other steps would.
const BUSY: MilliCpus = Resources::DEFAULT.cpus;
/// If all async steps of an agent need less than this beyond their reservations, they only wait.
const QUIET: MilliCpus = MilliCpus(BUSY.0 / 2);
/// An attempt gets less processor time than it wants on a busy machine, and must not look like one that waits.
const CPU_FACTOR: u64 = 2;
/// The need is the peak, and the peak divided by this number.
const MEMORY_HEADROOM: u64 = 4;
/// An attempt whose peak grows by more between two reports has not reached its size.
const GROWTH: u64 = 1 << 20;
/// Processor time is counted in ticks, so a report is ignored if it follows the last one sooner.
const LEAST_INTERVAL_MS: u64 = 250;
/// When more steps are measured, those without a running attempt are forgotten.
const MAX_STEPS: usize = 10_000;

/// What the attempts of each async step have used.
#[derive(Debug, Default)]
pub(super) struct AsyncSteps(BTreeMap<Step, StepUse>);

#[derive(Debug, Default, Clone, Copy)]
struct StepUse {
    peak_bytes: u64,
    /// A moving average of its successes. `None`: it has none.
    cpus: Option<MilliCpus>,
}

impl AsyncSteps {
    /// Returns the need of an attempt. `measured`: its own need of processors, if that is known.
    fn need(&self, task: &TaskId, reserved: &Resources, measured: Option<MilliCpus>) -> Resources {
        let step = self.0.get(&step_of(task)).copied().unwrap_or_default();
        let peak = step.peak_bytes;
        reserved.max(&Resources {
            cpus: measured.or(step.cpus).unwrap_or(BUSY),
            mem: Bytes(peak.saturating_add(peak / MEMORY_HEADROOM)),
            ..Resources::ZERO
        })
    }
}

/// Returns the need of processors between two reports.
fn cpus_between(before: &Usage, after: &Usage) -> MilliCpus {
    let between = Usage {
        cpu_ms: after.cpu_ms.saturating_sub(before.cpu_ms),
        wall_ms: after.wall_ms.saturating_sub(before.wall_ms),
        ..Usage::default()
    };
    MilliCpus(between.average_cpus().0.saturating_mul(CPU_FACTOR)).min(BUSY)
}

/// An agent, or the machine of all agents.
#[derive(Debug, Clone, Copy)]
struct Space {
    /// What our tasks have not reserved.
    unreserved: Resources,
    /// What the async steps need beyond their reservations. `None`: there are none.
    excess: Option<Resources>,
}

impl Space {
    fn new(unreserved: Resources) -> Self {
        let excess = None;
        Self { unreserved, excess }
    }

    fn add_excess(&mut self, excess: &Resources) {
        self.excess = Some(self.excess.unwrap_or(Resources::ZERO).plus(excess));
    }

    fn has_room(&self, need: &Resources, reserved: &Resources) -> bool {
        let Some(excess) = self.excess else {
            return true;
        };
        let left = self.unreserved.minus(&excess);
        let are_small = excess.mem.0 == 0 && need.mem == reserved.mem;
        (need.cpus <= left.cpus || excess.cpus < QUIET) && (need.mem <= left.mem || are_small)
    }
}

/// The room for async steps during one matching.
#[derive(Debug)]
pub(super) struct AsyncRoom {
    /// By offer.
    agents: Vec<Space>,
    machine: Option<Space>,
}

impl AsyncRoom {
    fn has_room(&self, offer: usize, need: &Resources, reserved: &Resources) -> bool {
        let mut spaces = self.agents.get(offer).into_iter().chain(&self.machine);
        spaces.all(|it| it.has_room(need, reserved))
    }

    /// Returns the offers without room for this need.
    fn crowded(&self, need: &Resources, reserved: &Resources) -> Vec<usize> {
        let offers = 0..self.agents.len();
        offers
            .filter(|it| !self.has_room(*it, need, reserved))
            .collect()
    }

    /// Returns whether an agent has room for a placed request, and counts its need there.
    pub(super) fn take(&mut self, placed: &PlacedRequest, steps: &AsyncSteps) -> bool {
        let [place] = &placed.places[..] else {
            return true;
        };
        let reserved = &place.resources;
        if !reserved.is_for_waiting() {
            return true;
        }
        let need = steps.need(&placed.task, reserved, None);
        if !self.has_room(place.offer, &need, reserved) {
            return false;
        }
        let agent = self.agents.get_mut(place.offer);
        for space in agent.into_iter().chain(&mut self.machine) {
            space.unreserved = space.unreserved.minus(reserved);
            space.add_excess(&need.minus(reserved));
        }
        true
    }
}

impl Broker {
    /// Returns the room on these offers, and where each waiting async step of the role has none. `None`: no such step waits.
    pub(super) fn async_room(
        &self,
        role: &str,
        offers: &[Offer],
    ) -> Option<(AsyncRoom, CrowdedOffers)> {
        let waiting = self.roles.get(role)?.queue.async_steps();
        if waiting.is_empty() || self.settings.manager_places {
            return None;
        }
        let machine = self.settings.machine_left(&self.held).map(Space::new);
        let agents = offers.iter().map(|it| Space::new(it.total.minus(&it.held)));
        let mut room = AsyncRoom {
            agents: agents.collect(),
            machine,
        };
        let index: BTreeMap<&str, usize> = offers.iter().map(|it| it.agent.id()).zip(0..).collect();
        for (task, known) in self.tasks.of_async_steps() {
            let need = self.async_steps.need(task, &known.resources, known.cpus);
            let offer = known.agent.as_deref().and_then(|it| index.get(it));
            let agent = offer.and_then(|it| room.agents.get_mut(*it));
            for space in agent.into_iter().chain(&mut room.machine) {
                space.add_excess(&need.minus(&known.resources));
            }
        }
        let crowded = waiting.into_iter().map(|(task, reserved)| {
            let need = self.async_steps.need(task, reserved, None);
            (step_of(task), room.crowded(&need, reserved))
        });
        let crowded = crowded.filter(|(_, offers)| !offers.is_empty()).collect();
        Some((room, crowded))
    }

    /// Notes the report of a running attempt.
    pub(super) fn note_usage(&mut self, task: &TaskId, usage: &Usage) {
        let Some(known) = self.tasks.get_mut(task) else {
            return;
        };
        known.peak_rss_bytes = known.peak_rss_bytes.max(usage.peak_rss_bytes);
        let is_soon = |it: &Usage| usage.wall_ms.saturating_sub(it.wall_ms) < LEAST_INTERVAL_MS;
        if !known.resources.is_for_waiting() || known.usage.as_deref().is_some_and(is_soon) {
            return;
        }
        let earlier = known.cpus.unwrap_or(BUSY);
        if let Some(before) = known.usage.replace(Box::new(*usage)) {
            let grows = usage.peak_rss_bytes > before.peak_rss_bytes.saturating_add(GROWTH);
            known.cpus = Some(match grows {
                true => BUSY,
                false => cpus_between(&before, usage),
            });
        }
        if known.cpus.is_some_and(|it| it < earlier) {
            self.match_async_steps_again();
        }
        self.step_use(task, usage);
    }

    /// Notes the usage in the result of a successful attempt.
    pub(super) fn note_success(&mut self, task: &TaskId, result: &[u8]) {
        let is_async = |it: &TrackedTask| it.resources.is_for_waiting();
        if self.tasks.get(task).is_some_and(is_async)
            && let Ok(TaskResult { usage, .. }) = TaskResult::decode(result)
            && usage.is_measured()
        {
            let cpus = cpus_between(&Usage::default(), &usage);
            let step = self.step_use(task, &usage);
            step.cpus = Some(MilliCpus((3 * step.cpus.unwrap_or(cpus).0 + cpus.0) / 4));
            self.match_async_steps_again();
        }
    }

    /// Adds the peak of an attempt to its step, and returns what is known of that step.
    fn step_use(&mut self, task: &TaskId, usage: &Usage) -> &mut StepUse {
        let steps = &mut self.async_steps.0;
        if steps.len() > MAX_STEPS.max(2 * self.tasks.len()) {
            let running = self.tasks.of_async_steps().map(|(it, _)| step_of(it));
            *steps = running.filter_map(|it| steps.remove_entry(&it)).collect();
        }
        let step = steps.entry(step_of(task)).or_default();
        step.peak_bytes = step.peak_bytes.max(usage.peak_rss_bytes);
        step
    }

    fn match_async_steps_again(&mut self) {
        for role in self.roles.values_mut() {
            if !role.queue.crowded.is_empty() {
                role.grow_demand();
            }
        }
    }

    /// Returns a reason if the last matching has kept the step of this task from an agent.
    pub(super) fn explain_async(&self, task: &TaskId) -> Option<Reason> {
        let (step, mut roles) = (step_of(task), self.roles.values());
        let text = "async steps use the processors or the memory, or have not shown yet that they only wait";
        roles
            .any(|it| it.queue.crowded.contains_key(&step))
            .then(|| Reason::new("cpus", text))
    }
}
