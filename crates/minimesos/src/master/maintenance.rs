//! Maintenance of machines. See
//! <https://github.com/apache/mesos/blob/master/docs/maintenance.md>.
//!
//! A new schedule rescinds the offers of its machines. They are offered again with their planned
//! `unavailability`. Frameworks that use such a machine get inverse offers until they respond, and
//! again when the filter of their response has expired.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};

use meson_mesos::scheduler::{Event, InverseOfferAnswer, InverseOffers, RescindInverseOffer};
use meson_mesos::types::{AgentId, AgentInfo, FrameworkId, InverseOffer, OfferId, Unavailability};
use serde::{Deserialize, Serialize};
use serde_json::json;

use super::allocator::{agent_url, filter_duration};
use super::input::{Output, Reply};
use super::removal::AgentRemoval;
use super::state::Master;
use crate::clock::Moment;
use crate::link::ToAgent;

/// A machine, as an operator names it.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct MachineId {
    /// The host name of its agents. Upper and lower case are equal.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub hostname: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ip: Option<String>,
}

impl MachineId {
    /// Whether an agent runs on this machine. The address of an agent is only known if it is its
    /// host name, so `ip` is ignored if `hostname` is set.
    fn has(&self, agent: &AgentInfo) -> bool {
        match (&self.hostname, &self.ip) {
            (Some(name), _) => name.eq_ignore_ascii_case(&agent.hostname),
            (None, Some(ip)) => *ip == agent.hostname,
            (None, None) => false,
        }
    }
}

/// Machines that are down at the same time.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Window {
    #[serde(default)]
    pub machine_ids: Vec<MachineId>,
    pub unavailability: Unavailability,
}

/// All planned maintenance.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Schedule {
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub windows: Vec<Window>,
}

/// An inverse offer without a response.
#[derive(Clone, Debug)]
pub(super) struct PendingInverseOffer {
    pub(super) framework_id: FrameworkId,
    pub(super) agent_id: AgentId,
}

/// The state of maintenance.
#[derive(Clone, Debug, Default)]
pub(super) struct Maintenance {
    pub(super) schedule: Schedule,
    pub(super) down: BTreeSet<MachineId>,
    inverse_offers: BTreeMap<OfferId, PendingInverseOffer>,
    /// When a framework can get the next inverse offer for an agent.
    filters: BTreeMap<(FrameworkId, AgentId), Moment>,
}

impl Maintenance {
    /// Restores the state of an earlier master.
    pub(super) fn restore(schedule: Schedule, down: BTreeSet<MachineId>) -> Self {
        Self {
            schedule,
            down,
            ..Self::default()
        }
    }

    /// Returns the planned unavailability of an agent.
    pub(super) fn unavailability(&self, agent: &AgentInfo) -> Option<Unavailability> {
        let windows = self.schedule.windows.iter();
        windows
            .filter(|window| window.machine_ids.iter().any(|machine| machine.has(agent)))
            .map(|window| window.unavailability)
            .next()
    }

    /// Whether the machine of an agent is down. Such agents cannot register.
    pub(super) fn is_down(&self, agent: &AgentInfo) -> bool {
        self.down.iter().any(|machine| machine.has(agent))
    }

    fn machines(&self) -> impl Iterator<Item = &MachineId> {
        self.schedule
            .windows
            .iter()
            .flat_map(|window| &window.machine_ids)
    }

    /// Inverse offers without a response.
    #[cfg(test)]
    pub(super) fn inverse_offers(&self) -> &BTreeMap<OfferId, PendingInverseOffer> {
        &self.inverse_offers
    }

    /// The number of stored items.
    #[cfg(test)]
    pub(super) fn size(&self) -> usize {
        self.inverse_offers.len() + self.filters.len()
    }
}

/// Checks a schedule.
fn check(schedule: &Schedule, down: &BTreeSet<MachineId>) -> Result<(), String> {
    let mut seen = BTreeSet::new();
    for window in &schedule.windows {
        if window.machine_ids.is_empty() {
            return Err("List of machines in the maintenance window is empty".to_owned());
        }
        for machine in &window.machine_ids {
            check_machine(machine)?;
            if !seen.insert(machine) {
                let machine = json!(machine);
                return Err(format!(
                    "Machine '{machine}' appears more than once in the schedule"
                ));
            }
        }
    }
    match down.iter().find(|machine| !seen.contains(machine)) {
        Some(machine) => Err(format!(
            "Machine '{}' is deactivated and cannot be removed from the schedule",
            json!(machine)
        )),
        None => Ok(()),
    }
}

fn check_machine(machine: &MachineId) -> Result<(), String> {
    let is_empty = |text: &Option<String>| text.as_ref().is_none_or(String::is_empty);
    if is_empty(&machine.hostname) && is_empty(&machine.ip) {
        return Err("Both 'hostname' and 'ip' for a machine are empty".to_owned());
    }
    Ok(())
}

impl Master {
    pub(super) fn plan_maintenance(
        &mut self,
        schedule: Schedule,
        now: Moment,
        out: &mut Vec<Output>,
    ) -> Reply {
        if let Err(why) = check(&schedule, &self.maintenance.down) {
            return Reply::BadRequest(why);
        }
        let before = std::mem::replace(&mut self.maintenance.schedule, schedule);
        out.push(Output::SaveRegistry);
        let old = Maintenance::restore(before, BTreeSet::new());
        let changed: Vec<AgentId> = self
            .agents
            .iter()
            .filter(|(_, agent)| {
                old.unavailability(&agent.info) != self.maintenance.unavailability(&agent.info)
            })
            .map(|(id, _)| id.clone())
            .collect();
        for agent_id in changed {
            self.maintenance
                .filters
                .retain(|(_, about), _| *about != agent_id);
            self.rescind_offers_of(&agent_id, out);
            self.allocate(Some(&agent_id), now, out);
        }
        Reply::Ok
    }

    pub(super) fn machines_down(
        &mut self,
        machines: Vec<MachineId>,
        now: Moment,
        out: &mut Vec<Output>,
    ) -> Reply {
        for machine in &machines {
            if let Err(why) = check_machine(machine) {
                return Reply::BadRequest(why);
            }
            let planned = self.maintenance.machines().any(|known| known == machine);
            if !planned || self.maintenance.down.contains(machine) {
                return Reply::BadRequest(format!(
                    "Machine '{}' is not in DRAINING mode and cannot be brought down",
                    json!(machine)
                ));
            }
        }
        self.maintenance.down.extend(machines);
        let lost: Vec<AgentId> = self
            .agents
            .iter()
            .filter(|(_, agent)| self.maintenance.is_down(&agent.info))
            .map(|(id, _)| id.clone())
            .collect();
        out.push(Output::SaveRegistry);
        for agent_id in lost {
            let message = "Operator initiated 'Machine DOWN'".to_owned();
            self.send_to_agent(&agent_id, ToAgent::Refused { message }, out);
            self.remove_agent(&agent_id, &AgentRemoval::MachineDown, now, out);
        }
        Reply::Ok
    }

    pub(super) fn machines_up(&mut self, machines: &[MachineId], out: &mut Vec<Output>) -> Reply {
        if let Some(machine) = machines
            .iter()
            .find(|machine| !self.maintenance.down.contains(machine))
        {
            return Reply::BadRequest(format!(
                "Machine '{}' is not in DOWN mode and cannot be brought up",
                json!(machine)
            ));
        }
        let windows = &mut self.maintenance.schedule.windows;
        for window in windows.iter_mut() {
            window.machine_ids.retain(|known| !machines.contains(known));
        }
        windows.retain(|window| !window.machine_ids.is_empty());
        for machine in machines {
            self.maintenance.down.remove(machine);
        }
        out.push(Output::SaveRegistry);
        Reply::Ok
    }

    /// Sends inverse offers to the frameworks that use machines with planned maintenance.
    pub(super) fn send_inverse_offers(
        &mut self,
        agents: &[AgentId],
        now: Moment,
        out: &mut Vec<Output>,
    ) {
        if self.maintenance.schedule.windows.is_empty() {
            return;
        }
        self.maintenance.filters.retain(|_, until| *until > now);
        let mut made: BTreeMap<FrameworkId, Vec<InverseOffer>> = BTreeMap::new();
        for agent_id in agents {
            let Some(agent) = self.agents.get(agent_id).filter(|a| a.stream.is_some()) else {
                continue;
            };
            let Some(unavailability) = self.maintenance.unavailability(&agent.info) else {
                continue;
            };
            let url = agent_url(&agent.info);
            for framework_id in self.frameworks_on(agent_id) {
                let known =
                    self.maintenance.inverse_offers.values().any(|offer| {
                        offer.framework_id == framework_id && offer.agent_id == *agent_id
                    });
                let key = (framework_id.clone(), agent_id.clone());
                if known || self.maintenance.filters.contains_key(&key) {
                    continue;
                }
                let id = self.new_offer_id();
                self.maintenance.inverse_offers.insert(
                    id.clone(),
                    PendingInverseOffer {
                        framework_id: framework_id.clone(),
                        agent_id: agent_id.clone(),
                    },
                );
                made.entry(framework_id.clone())
                    .or_default()
                    .push(InverseOffer {
                        id,
                        url: Some(url.clone()),
                        framework_id,
                        agent_id: Some(agent_id.clone()),
                        unavailability,
                        resources: Vec::new(),
                    });
            }
        }
        for (framework_id, inverse_offers) in made {
            let event = Event::InverseOffers(InverseOffers { inverse_offers });
            self.send_event(&framework_id, event, out);
        }
    }

    /// Returns the subscribed frameworks that use an agent or hold an offer of it.
    fn frameworks_on(&self, agent_id: &AgentId) -> Vec<FrameworkId> {
        let offered: BTreeSet<&FrameworkId> = self
            .offers
            .values()
            .filter(|offer| offer.offer.agent_id == *agent_id)
            .map(|offer| &offer.offer.framework_id)
            .collect();
        self.frameworks
            .iter()
            .filter(|(id, framework)| {
                framework.stream().is_some()
                    && (offered.contains(id) || self.has_work(agent_id, id))
            })
            .map(|(id, _)| id.clone())
            .collect()
    }

    pub(super) fn answer_inverse_offers(
        &mut self,
        framework_id: &FrameworkId,
        answer: &InverseOfferAnswer,
        now: Moment,
    ) {
        for id in &answer.inverse_offer_ids {
            let Entry::Occupied(offer) = self.maintenance.inverse_offers.entry(id.clone()) else {
                continue;
            };
            if offer.get().framework_id != *framework_id {
                continue;
            }
            let agent_id = offer.remove().agent_id;
            let span = filter_duration(answer.filters.as_ref(), self.config.allocation_interval);
            if let Some(span) = span {
                let key = (framework_id.clone(), agent_id);
                self.maintenance.filters.insert(key, now + span);
            }
        }
    }

    /// Rescinds the inverse offers for an agent.
    pub(super) fn rescind_inverse_offers(&mut self, agent_id: &AgentId, out: &mut Vec<Output>) {
        let offers = &mut self.maintenance.inverse_offers;
        let rescinded = offers.extract_if(.., |_, offer| offer.agent_id == *agent_id);
        let rescinded: Vec<_> = rescinded.collect();
        for (inverse_offer_id, offer) in rescinded {
            let event = Event::RescindInverseOffer(RescindInverseOffer { inverse_offer_id });
            self.send_event(&offer.framework_id, event, out);
        }
    }

    /// Removes the inverse offers and filters of a disconnected framework.
    pub(super) fn forget_inverse_offers(&mut self, framework_id: &FrameworkId) {
        let maintenance = &mut self.maintenance;
        maintenance
            .inverse_offers
            .retain(|_, offer| offer.framework_id != *framework_id);
        maintenance
            .filters
            .retain(|(about, _), _| about != framework_id);
    }
}
