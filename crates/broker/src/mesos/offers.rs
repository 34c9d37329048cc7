//! The offers of one agent to one role, as capacity for the broker.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use meson_core::matching::{Agent, Outage, Shape};
use meson_core::resources::{MilliCpus, Resources};
use meson_core::units::{Duration, Timestamp};
use meson_mesos::scheduler::{Call, Message};
use meson_mesos::types::{
    AgentId, Attribute, ExecutorId, ExecutorInfo, Offer, OfferId, Resource, Unavailability,
};
use meson_protocol::task::EXIT_WHEN_IDLE;
use serde_json::Value;

use super::resources::{free_ports, total};
use crate::manager::Capacity;

/// Messages may get lost, so executors are dismissed again after this time.
const DISMISS_AGAIN: Duration = Duration::from_secs(5);

#[derive(Debug, Default)]
pub(super) struct AgentOffers {
    /// Offers that are not answered yet. One ACCEPT uses all of them.
    offers: Vec<Offer>,
    about: Option<Arc<Agent>>,
    /// Executors of this framework that run there, in any role.
    executors: BTreeSet<ExecutorId>,
    /// Executors that were started with reserved resources, by the usual executor that each replaces.
    special: BTreeMap<ExecutorId, ExecutorInfo>,
    /// The executors that the next launch probably needs: those of the last one. Empty: the pool's usual one.
    expected: Vec<ExecutorInfo>,
    /// When the executors were dismissed. `None`: not since the last launch.
    dismissed_at: Option<Timestamp>,
}

impl AgentOffers {
    /// Forgets the offers of an earlier session.
    pub(super) fn start_session(&mut self) {
        self.offers.clear();
        self.executors.clear();
    }

    pub(super) fn add(&mut self, offer: Offer) {
        let about = describe(&offer);
        if self.about.as_ref().is_none_or(|known| **known != about) {
            self.about = Some(Arc::new(about));
        }
        self.executors = offer.executor_ids.iter().cloned().collect();
        self.offers.push(offer);
    }

    /// Removes an offer. Returns whether it was there.
    pub(super) fn remove(&mut self, offer: &OfferId) -> bool {
        let before = self.offers.len();
        self.offers.retain(|known| known.id != *offer);
        self.offers.len() < before
    }

    /// Takes all offers, to accept or decline them. Returns their ids and resources.
    pub(super) fn take(&mut self) -> (Vec<OfferId>, Vec<Resource>) {
        let offers = self.offers.drain(..);
        let (ids, resources): (Vec<_>, Vec<_>) =
            offers.map(|offer| (offer.id, offer.resources)).unzip();
        (ids, resources.into_iter().flatten().collect())
    }

    pub(super) fn is_empty(&self) -> bool {
        self.offers.is_empty()
    }

    /// Returns whether the offers announce maintenance.
    pub(super) fn has_outage(&self) -> bool {
        self.offers.iter().any(|it| it.unavailability.is_some())
    }

    /// Returns whether there is nothing to remember about the agent.
    pub(super) fn is_forgettable(&self) -> bool {
        self.offers.is_empty() && self.special.is_empty() && self.expected.is_empty()
    }

    /// Returns the executor that runs there: the `usual` one, or the one that replaces it.
    pub(super) fn running<'a>(&'a self, usual: &'a ExecutorInfo) -> Option<&'a ExecutorInfo> {
        let special = self.special.get(&usual.executor_id);
        let mut either = std::iter::once(usual).chain(special);
        either.find(|info| self.executors.contains(&info.executor_id))
    }

    /// Notes that an executor is started in the place of the `usual` one.
    pub(super) fn executor_started(&mut self, started: &ExecutorInfo, usual: &ExecutorInfo) {
        self.dismissed_at = None;
        self.executors.insert(started.executor_id.clone());
        if started.executor_id != usual.executor_id {
            let usual = usual.executor_id.clone();
            self.special.insert(usual, started.clone());
        }
    }

    pub(super) fn executor_ended(&mut self, executor: &ExecutorId) {
        self.executors.remove(executor);
        // Otherwise a task that needs the whole agent would never fit.
        if self.executors.is_empty() {
            self.expected.clear();
        }
    }

    /// Notes the executors of a launch. The capacity leaves room for those that do not run.
    pub(super) fn expect(&mut self, mut executors: Vec<ExecutorInfo>, usual: &ExecutorInfo) {
        if matches!(&executors[..], [only] if only == usual) {
            executors.clear();
        }
        self.expected = executors;
    }

    /// Returns the resources of all executors but one.
    pub(super) fn reclaimable(&self, overhead: &Resources) -> Resources {
        let others = self.executors.len().saturating_sub(1);
        overhead.times(u32::try_from(others).unwrap_or(u32::MAX))
    }

    /// Returns whether a request of one of these shapes lacks only the resources of executors.
    pub(super) fn executors_block(
        &self,
        shapes: &[Shape],
        executor: &ExecutorInfo,
        overhead: &Resources,
    ) -> bool {
        let Some(agent) = self.about.as_ref().filter(|_| !self.executors.is_empty()) else {
            return false;
        };
        let offered = total(self.offers.iter().flat_map(|it| &it.resources), false);
        let free = offered.minus(&overhead.times(self.missing(executor)));
        let possible = offered.plus(&self.reclaimable(overhead));
        shapes.iter().any(|shape| {
            let wanted = Resources {
                ports: 0,
                ..shape.resources
            };
            let require = shape.require.as_ref();
            !wanted.fits_in(&free)
                && wanted.fits_in(&possible)
                && require.is_none_or(|it| matches!(it.holds(&agent.context()), Ok(true)))
        })
    }

    /// Asks the executors to exit when they have no tasks. SHUTDOWN would also kill tasks that a new broker does not know yet.
    pub(super) fn dismiss_executors(&mut self, agent: &str, now: Timestamp, calls: &mut Vec<Call>) {
        if self
            .dismissed_at
            .is_some_and(|at| now.since(at) < DISMISS_AGAIN)
        {
            return;
        }
        self.dismissed_at = Some(now);
        calls.extend(self.executors.iter().map(|executor| {
            Call::Message(Message {
                agent_id: AgentId::new(agent),
                executor_id: executor.clone(),
                data: EXIT_WHEN_IDLE.into(),
            })
        }));
    }

    /// Returns how many executors the next launch probably has to start.
    fn missing(&self, usual: &ExecutorInfo) -> u32 {
        let expected = match &self.expected[..] {
            [] => std::slice::from_ref(usual),
            expected => expected,
        };
        let missing = expected.iter().filter(|it| self.running(it).is_none());
        u32::try_from(missing.count()).unwrap_or(u32::MAX)
    }

    /// Returns the capacity for tasks. `None`: there are no offers.
    pub(super) fn capacity(
        &self,
        role: &str,
        executor: &ExecutorInfo,
        overhead: &Resources,
        observed: u64,
    ) -> Option<Capacity> {
        let newest = self.offers.last()?;
        let resources = || self.offers.iter().flat_map(|offer| &offer.resources);
        let missing = self.missing(executor);
        let warm = missing == 0;
        let free = total(resources(), false).minus(&overhead.times(missing));
        Some(Capacity {
            role: role.to_owned(),
            agent: Arc::clone(self.about.as_ref()?),
            free,
            revocable: total(resources(), true),
            ports: free_ports(resources()),
            warm,
            cpu_unit: MilliCpus(0),
            outage: newest.unavailability.as_ref().map(outage),
            observed,
        })
    }
}

fn describe(offer: &Offer) -> Agent {
    let domain = offer.domain.as_ref();
    let domain = domain.and_then(|domain| domain.fault_domain.as_ref());
    let region = domain.map(|domain| domain.region.name.clone());
    let zone = domain.map(|domain| domain.zone.name.clone());
    let mut attributes: BTreeMap<String, Value> = BTreeMap::new();
    for attribute in &offer.attributes {
        // If a name occurs several times, the first one counts, as in offer constraints.
        attributes
            .entry(attribute.name.clone())
            .or_insert_with(|| attribute_value(attribute));
    }
    // An agent without a domain may have its region and zone as attributes.
    let or_attribute = |known: Option<String>, name: &str| match (known, attributes.get(name)) {
        (Some(known), _) if !known.is_empty() => known,
        (_, Some(Value::String(text))) => text.clone(),
        _ => String::new(),
    };
    let (region, zone) = (or_attribute(region, "region"), or_attribute(zone, "zone"));
    let id = offer.agent_id.as_str();
    Agent::new(id, offer.hostname.as_str(), region, zone, attributes)
}

/// Returns the value that expressions see. It has the type that Mesos gives it: `spark:3.5` is the number 3.5, and
/// `spark:3.5.1` is a string.
pub(super) fn attribute_value(attribute: &Attribute) -> Value {
    if let Some(scalar) = &attribute.scalar {
        return serde_json::json!(scalar.value);
    }
    if let Some(text) = &attribute.text {
        return Value::String(text.value.clone());
    }
    let ranges = attribute.ranges.iter().flat_map(|ranges| &ranges.range);
    let ranges: Vec<String> = ranges
        .map(|range| format!("{}-{}", range.begin, range.end))
        .collect();
    Value::String(ranges.join(","))
}

/// Converts nanoseconds to milliseconds.
pub(super) fn outage(unavailability: &Unavailability) -> Outage {
    let ms = |nanoseconds: i64| u64::try_from(nanoseconds / 1_000_000).unwrap_or(0);
    let from = Timestamp(ms(unavailability.start.nanoseconds));
    let duration = unavailability.duration;
    let duration = duration.map(|duration| Duration(ms(duration.nanoseconds)));
    Outage {
        from,
        until: duration.map(|duration| from.after(duration)),
    }
}
