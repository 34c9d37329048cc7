//! Planned maintenance of agents. It counts when it is near, and only while the resource manager repeats it.
//!
//! A Mesos master does not report that accepted maintenance was called off. It only stops its inverse offers, which come
//! every five seconds for each agent in use; see `generateInverseOffers` in
//! <https://github.com/apache/mesos/blob/master/src/master/allocator/mesos/hierarchical.cpp>.

use std::collections::{BTreeMap, BTreeSet};

use meson_core::ids::TaskId;
use meson_core::matching::{Offer, Outage};
use meson_core::units::{Duration, Timestamp};

use super::Broker;
use crate::messages::AttemptState;
use crate::settings::Settings;

/// Maintenance that is not announced again within this time was called off.
const VALID_FOR: Duration = Duration::from_secs(30);
/// The most agents that a remark names.
const NAMED: usize = 5;

#[derive(Debug)]
pub(super) struct MaintenanceSchedule {
    /// The outage of each agent, and when it was last announced.
    planned: BTreeMap<String, (Outage, Timestamp)>,
    /// Agents that were announced after their time to vacate, since the last tick.
    to_vacate: BTreeSet<String>,
    vacate_before: Option<Duration>,
    margin: Duration,
}

impl MaintenanceSchedule {
    pub(super) fn new(settings: &Settings) -> Self {
        Self {
            planned: BTreeMap::new(),
            to_vacate: BTreeSet::new(),
            vacate_before: settings.vacate_before,
            margin: settings.policy.outage_margin,
        }
    }

    pub(super) fn plan(&mut self, agent: String, outage: Outage, now: Timestamp) {
        if self
            .vacate_before
            .is_some_and(|it| outage.is_within(it, now))
        {
            self.to_vacate.insert(agent.clone());
        } else {
            self.to_vacate.remove(&agent);
        }
        self.planned.insert(agent, (outage, now));
    }

    pub(super) fn cancel(&mut self, agent: &str) {
        self.planned.remove(agent);
        self.to_vacate.remove(agent);
    }

    /// Forgets everything: the new session reports planned maintenance again.
    pub(super) fn start_session(&mut self) {
        self.planned.clear();
        self.to_vacate.clear();
    }

    /// Returns the time in which an agent cannot run tasks. It begins when the agent is vacated.
    fn outage(&self, agent: &str, now: Timestamp) -> Option<Outage> {
        let (outage, announced) = *self.planned.get(agent)?;
        let from = outage
            .from
            .before(self.vacate_before.unwrap_or(Duration(0)));
        (now.since(announced) < VALID_FOR).then_some(Outage { from, ..outage })
    }

    /// Returns whether the maintenance of an agent is so near that it takes no tasks.
    pub(super) fn is_near(&self, agent: &str, now: Timestamp) -> bool {
        let outage = self.outage(agent, now);
        outage.is_some_and(|it| it.is_within(self.margin, now))
    }

    /// Adds the maintenance of their agents to offers.
    pub(super) fn mark(&self, mut offers: Vec<Offer>, now: Timestamp) -> Vec<Offer> {
        for offer in &mut offers {
            offer.outage = self.outage(offer.agent.id(), now);
            offer.is_leaving = self.is_near(offer.agent.id(), now);
        }
        offers
    }
}

impl Broker {
    /// Kills the tasks on agents that are about to go down. A kill cannot be undone, so it follows an announcement, never a timer.
    pub(super) fn vacate_agents(&mut self, now: Timestamp) {
        let agents = std::mem::take(&mut self.maintenance.to_vacate);
        if agents.is_empty() {
            return;
        }
        let running = self.tasks.iter();
        let running = running.filter(|(_, task)| task.is_launched() && !task.killing);
        let leaving = running.filter(|(_, task)| {
            let agent = task.agent.as_deref();
            agent.is_some_and(|agent| agents.contains(agent))
        });
        let leaving: Vec<_> = leaving.map(|(id, _)| id.clone()).collect();
        for task in leaving {
            if let Some(task) = self.tasks.get_mut(&task) {
                task.vacate(None, now);
                task.for_maintenance = true;
            }
        }
    }

    /// Gives the end of a vacated task its reason.
    pub(super) fn name_maintenance(&self, task: &TaskId, mut state: AttemptState) -> AttemptState {
        if let AttemptState::Failed { message, .. } = &mut state
            && let Some(known) = self.tasks.get(task).filter(|it| it.for_maintenance)
            && let Some(agent) = &known.agent
        {
            *message = format!("stopped for the maintenance of {}", self.host_of(agent));
        }
        state
    }

    /// Names the agents that take no tasks because of their maintenance, if there are any.
    pub(super) fn maintenance_remark(&self, now: Timestamp) -> Option<String> {
        let planned = self.maintenance.planned.iter();
        let mut near = planned.filter(|(agent, _)| self.maintenance.is_near(agent, now));
        let named = near.by_ref().take(NAMED).map(|(agent, (outage, _))| {
            format!(
                "{} (from {})",
                self.host_of(agent),
                outage.from.to_rfc3339()
            )
        });
        let mut names: Vec<String> = named.collect();
        let more = near.count();
        names.extend((more > 0).then(|| format!("{more} more")));
        (!names.is_empty()).then(|| format!("closed for maintenance: {}", names.join(", ")))
    }
}
