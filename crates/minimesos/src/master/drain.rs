//! Drained and deactivated agents. DEACTIVATE_AGENT stops their offers, DRAIN_AGENT also kills
//! their tasks, and REACTIVATE_AGENT ends both.
//!
//! The state survives restarts of the agent and of the master.

use meson_mesos::types::{AgentId, DurationInfo};
use serde::{Deserialize, Serialize};

use super::input::{Output, Reply};
use super::state::Master;
use crate::clock::Moment;
use crate::link::ToAgent;

/// The state of a deactivated agent.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Deactivation {
    /// Set if its tasks are killed, too.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub drain: Option<Drain>,
}

/// Settings of a drain.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Drain {
    /// Limits the grace periods of the tasks.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub max_grace_period: Option<DurationInfo>,
    /// Mark the agent as gone after its last task has ended.
    #[serde(default)]
    pub mark_gone: bool,
}

impl Master {
    fn is_known(&self, agent_id: &AgentId) -> bool {
        self.agents.contains_key(agent_id)
            || self.unreachable.contains_key(agent_id)
            || self.recovered.contains_key(agent_id)
    }

    pub(super) fn deactivate_agent(
        &mut self,
        agent_id: &AgentId,
        drain: Option<Drain>,
        out: &mut Vec<Output>,
    ) -> Reply {
        if !self.is_known(agent_id) {
            return Reply::BadRequest(format!("Agent {agent_id} is unknown"));
        }
        let deactivation = self.deactivated.entry(agent_id.clone()).or_default();
        // A deactivation does not stop a drain.
        deactivation.drain = drain.or(deactivation.drain);
        out.push(Output::SaveRegistry);
        self.rescind_offers_of(agent_id, out);
        if let Some(drain) = drain {
            self.send_drain(agent_id, drain, out);
        }
        Reply::Ok
    }

    pub(super) fn reactivate_agent(&mut self, agent_id: &AgentId, out: &mut Vec<Output>) -> Reply {
        if self.deactivated.remove(agent_id).is_none() {
            return Reply::BadRequest(format!("Agent {agent_id} is not deactivated"));
        }
        out.push(Output::SaveRegistry);
        Reply::Ok
    }

    fn send_drain(&self, agent_id: &AgentId, drain: Drain, out: &mut Vec<Output>) {
        let max_grace_period = drain.max_grace_period;
        self.send_to_agent(agent_id, ToAgent::Drain { max_grace_period }, out);
    }

    /// Repeats the drain message, because the agent may have restarted.
    pub(super) fn resume_drain(&self, agent_id: &AgentId, out: &mut Vec<Output>) {
        let drain = self.deactivated.get(agent_id).and_then(|d| d.drain);
        if let Some(drain) = drain {
            self.send_drain(agent_id, drain, out);
        }
    }

    /// Whether an agent has no tasks left.
    pub(super) fn is_drained(&self, agent_id: &AgentId) -> bool {
        self.agents.contains_key(agent_id) && self.tasks_on(agent_id).is_empty()
    }

    /// Marks drained agents as gone, if this was requested.
    pub(super) fn finish_drains(&mut self, now: Moment, out: &mut Vec<Output>) {
        let finished: Vec<AgentId> = self
            .deactivated
            .iter()
            .filter(|(_, deactivation)| deactivation.drain.is_some_and(|drain| drain.mark_gone))
            .map(|(agent_id, _)| agent_id)
            .filter(|agent_id| self.is_drained(agent_id))
            .cloned()
            .collect();
        for agent_id in finished {
            self.mark_gone(&agent_id, now, out);
        }
    }
}
