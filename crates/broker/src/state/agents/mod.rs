//! The agents of one role: their capacity, and the resources that our tasks hold there.

mod record;

use std::collections::{BTreeMap, BTreeSet};

use meson_core::ids::TaskId;
use meson_core::matching;
use meson_core::resources::Resources;
use meson_core::units::{Duration, Timestamp};
use rand::rngs::StdRng;

pub(super) use self::record::{AgentRecord, HeldPlace, Room};
use crate::manager::Capacity;

/// An agent without our tasks is forgotten after this time: at the start of a session if it has reported nothing
/// since, and during a session if it was lost.
const FORGET_AFTER: Duration = Duration::from_secs(600);

/// Agents by id: those of this session, and what is known from the session before.
#[derive(Debug, Default)]
pub(super) struct Agents(BTreeMap<String, AgentRecord>);

impl Agents {
    pub(super) fn get(&self, agent: &str) -> Option<&AgentRecord> {
        self.0.get(agent)
    }

    pub(super) fn get_mut(&mut self, agent: &str) -> Option<&mut AgentRecord> {
        self.0.get_mut(agent)
    }

    pub(super) fn len(&self) -> usize {
        self.0.len()
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (&str, &AgentRecord)> {
        self.0.iter().map(|(id, agent)| (id.as_str(), agent))
    }

    fn entry(&mut self, agent: &str) -> &mut AgentRecord {
        self.0
            .entry(agent.to_owned())
            .or_insert_with_key(|id| AgentRecord::unknown(id))
    }

    pub(super) fn report(&mut self, capacity: Capacity, now: Timestamp) {
        self.entry(capacity.agent.id()).report(capacity, now);
    }

    /// Forgets the capacity of an agent. Returns the tasks that had a place there, and whether each was confirmed.
    pub(super) fn capacity_gone(&mut self, agent: &str) -> Vec<(TaskId, bool)> {
        let agent = self.0.get_mut(agent);
        agent.map(AgentRecord::capacity_gone).unwrap_or_default()
    }

    /// Forgets all capacity, as [`capacity_gone`](Self::capacity_gone) does for one agent.
    pub(super) fn all_capacity_gone(&mut self) -> Vec<(TaskId, bool)> {
        let agents = self.0.values_mut();
        agents.flat_map(AgentRecord::capacity_gone).collect()
    }

    /// Counts resources that a task of ours holds.
    pub(super) fn hold(&mut self, agent: &str, resources: &Resources) {
        self.entry(agent).hold(resources);
    }

    /// Counts a task that was unknown until now. So the agent has more in all than it seemed.
    pub(super) fn hold_found(&mut self, agent: &str, resources: &Resources) {
        self.entry(agent).hold_found(resources);
    }

    /// Returns the resources that a task with this request holds on the agent.
    pub(super) fn amount_held(&self, agent: &str, requested: &Resources) -> Resources {
        let agent = self.0.get(agent);
        agent.map_or(*requested, |agent| agent.amount_held(requested))
    }

    /// Returns whether the placement of a task on this agent is confirmed.
    pub(super) fn is_confirmed(&self, agent: Option<&str>, task: &TaskId) -> bool {
        let agent = agent.and_then(|agent| self.0.get(agent));
        let place = agent.and_then(|agent| agent.places.get(task));
        place.is_some_and(HeldPlace::is_confirmed)
    }

    /// Frees the place and the resources of a task.
    pub(super) fn release(&mut self, agent: &str, task: &TaskId, resources: &Resources) {
        if let Some(agent) = self.0.get_mut(agent) {
            agent.release(task, resources);
        }
    }

    #[cfg(test)]
    pub(super) fn held(&self, agent: &str) -> Resources {
        let agent = self.0.get(agent);
        agent.map_or(Resources::ZERO, |agent| agent.held)
    }

    /// Prepares for a new session, which reports all capacity again. The size of the agents is remembered, because an
    /// agent that is full of our tasks has no capacity to report until they end.
    pub(super) fn start_session(&mut self, now: Timestamp) {
        self.0.retain(|_, agent| {
            let in_use = !agent.is_unused();
            agent.start_session();
            in_use || now.since(agent.reported_at) < FORGET_AFTER
        });
    }

    /// Chooses ports for tasks that go to these agents, `wanted` for each, or fewer if an agent has no more.
    pub(super) fn choose_ports<'a>(
        &mut self,
        agents: impl Iterator<Item = &'a str>,
        wanted: u32,
        random: &mut StdRng,
    ) -> Vec<Vec<u16>> {
        if wanted == 0 {
            return agents.map(|_| Vec::new()).collect();
        }
        let mut chosen: Vec<(&str, Vec<u16>)> = Vec::new();
        for id in agents {
            let of_others = chosen.iter().filter(|(other, _)| *other == id);
            let of_others = of_others.flat_map(|(_, ports)| ports).copied().collect();
            let agent = self.0.get_mut(id);
            let ports = agent.map(|agent| agent.choose_ports(of_others, wanted, random));
            chosen.push((id, ports.unwrap_or_default()));
        }
        chosen.into_iter().map(|(_, ports)| ports).collect()
    }

    pub(super) fn task_starts(&mut self, agent: &str) {
        if let Some(agent) = self.0.get_mut(agent) {
            agent.starting += 1;
        }
    }

    pub(super) fn task_started(&mut self, agent: &str) {
        if let Some(agent) = self.0.get_mut(agent) {
            agent.starting = agent.starting.saturating_sub(1);
        }
    }

    pub(super) fn hostname(&self, agent: &str) -> Option<&str> {
        self.0.get(agent).map(AgentRecord::hostname)
    }

    /// Notes that the contact with an agent is lost. No room is reserved there until it returns. Returns whether this
    /// is news.
    pub(super) fn lost(&mut self, agent: &str, now: Timestamp) -> bool {
        let agent = self.0.get_mut(agent);
        agent.is_some_and(|agent| agent.lost_at.replace(now).is_none())
    }

    /// Notes that there is contact with an agent. Returns whether it was lost before.
    pub(super) fn seen(&mut self, agent: &str) -> bool {
        let agent = self.0.get_mut(agent);
        agent.is_some_and(|agent| agent.lost_at.take().is_some())
    }

    /// Forgets agents that were lost long ago. Where machines come and go, a session of several months would
    /// otherwise remember all of them.
    pub(super) fn forget_lost(&mut self, now: Timestamp) {
        self.0.retain(|_, agent| {
            let long_ago = agent
                .lost_at
                .is_some_and(|at| now.since(at) >= FORGET_AFTER);
            !long_ago || !agent.is_unused() || agent.has_capacity()
        });
    }

    /// Returns lost agents that matter: those that may still run our tasks, and those that were lost lately.
    pub(super) fn unreachable(&self, now: Timestamp) -> impl Iterator<Item = &str> {
        self.iter().filter_map(move |(id, agent)| {
            let lately = now.since(agent.lost_at?) < FORGET_AFTER;
            (lately || !agent.is_unused()).then_some(id)
        })
    }

    /// Returns agents that were seen in this session and are not lost.
    pub(super) fn present(&self) -> impl Iterator<Item = &str> {
        let present = self.iter().filter(|(_, agent)| agent.is_present());
        present.map(|(id, _)| id)
    }

    /// Returns agents that were seen in this session, including lost ones.
    pub(super) fn of_session(&self) -> impl Iterator<Item = &str> {
        let seen = self.iter().filter(|(_, agent)| agent.in_session);
        seen.map(|(id, _)| id)
    }

    /// Returns the agents that have had neither capacity nor tasks of ours for long.
    ///
    /// If capacity is `exclusive`, other frameworks may fill an agent, and the manager reports a loss during the session.
    pub(super) fn find_gone(&mut self, exclusive: bool, now: Timestamp) -> BTreeSet<String> {
        let mut gone = BTreeSet::new();
        for (id, agent) in &mut self.0 {
            if (exclusive && agent.in_session) || agent.has_capacity() || !agent.is_unused() {
                agent.absent_since = None;
            } else if now.since(*agent.absent_since.get_or_insert(now)) >= FORGET_AFTER {
                gone.insert(id.clone());
            }
        }
        gone
    }

    /// Returns whether an agent runs tasks of ours, and has not reported its size.
    pub(super) fn have_unknown_size(&self) -> bool {
        let mut all = self.0.values();
        all.any(|it| !it.has_reported() && it.is_present() && !it.is_unused())
    }

    /// Returns whether any agent has capacity on which no task has a place yet, or an idle worker.
    pub(super) fn have_open_capacity(&self) -> bool {
        let mut all = self.0.values();
        all.any(|agent| agent.is_open() || agent.has_idle_workers())
    }

    /// Returns all agents that have reported capacity and are not lost, for the matching. Only agents that are open
    /// and pass `may_use` have something to offer: capacity with places on it is used up by their launch.
    pub(super) fn offers(
        &self,
        mut may_use: impl FnMut(&str, &AgentRecord) -> bool,
    ) -> Vec<matching::Offer> {
        let reachable = |agent: &AgentRecord| agent.has_reported() && agent.lost_at.is_none();
        let reachable = self.iter().filter(|(_, agent)| reachable(agent));
        let prefers_workers = self.0.values().any(AgentRecord::has_idle_workers);
        let offer = |(id, agent): (&str, &AgentRecord)| {
            let has_room = agent.is_open() || agent.has_idle_workers();
            let mut offer = agent.as_offer(has_room && may_use(id, agent));
            if prefers_workers {
                offer.warm = agent.has_idle_workers();
            }
            offer
        };
        reachable.map(offer).collect()
    }
}
