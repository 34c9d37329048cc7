//! Removal of agents that are unreachable, gone or unregistered, with their tasks and offers.

use std::collections::BTreeMap;

use meson_mesos::scheduler::{Event, Failure, Update};
use meson_mesos::types::{AgentId, StatusReason, TaskId, TaskState, TaskStatus, TimeInfo};

use super::input::Output;
use super::state::{Framework, MAX_ABSENT_AGENTS, MAX_UNREACHABLE_TASKS, Master, master_status};
use crate::clock::Moment;
use crate::link::ToAgent;

impl Master {
    pub(super) fn mark_unreachable(
        &mut self,
        agent_id: &AgentId,
        now: Moment,
        out: &mut Vec<Output>,
    ) {
        insert_absent(&mut self.unreachable, agent_id, now);
        self.remove_agent(agent_id, &AgentRemoval::Unreachable, now, out);
    }

    pub(super) fn unregister(&mut self, agent_id: &AgentId, now: Moment, out: &mut Vec<Output>) {
        self.remove_agent(agent_id, &AgentRemoval::Unregistered, now, out);
    }

    pub(super) fn mark_gone(&mut self, agent_id: &AgentId, now: Moment, out: &mut Vec<Output>) {
        let recovered = self.recovered.remove(agent_id).is_some();
        let unreachable = self.unreachable.remove(agent_id).is_some();
        if !recovered && !unreachable && !self.agents.contains_key(agent_id) {
            return;
        }
        insert_absent(&mut self.gone, agent_id, now);
        self.deactivated.remove(agent_id);
        let message = ToAgent::Refused {
            message: "Agent has been marked gone".to_owned(),
        };
        self.send_to_agent(agent_id, message, out);
        self.remove_agent(agent_id, &AgentRemoval::Gone, now, out);
        for (framework_id, framework) in &mut self.frameworks {
            let tasks: Vec<_> = framework
                .unreachable_tasks
                .iter()
                .filter(|(_, on)| *on == agent_id)
                .map(|(id, _)| id.clone())
                .collect();
            for task_id in tasks {
                framework.unreachable_tasks.shift_remove(&task_id);
                if let Some(stream) = framework.stream() {
                    let status = AgentRemoval::Gone.status(framework, &task_id, agent_id, "", now);
                    let event = Event::Update(Update { status });
                    out.push(Output::ToScheduler {
                        stream: stream.clone(),
                        event: Box::new(event),
                    });
                }
                tracing::debug!(framework = %framework_id, task = %task_id, "task is gone with its agent");
            }
        }
    }

    /// Removes an agent with its tasks. Events have the order of Mesos: updates, rescinded offers,
    /// failure.
    pub(super) fn remove_agent(
        &mut self,
        agent_id: &AgentId,
        removal: &AgentRemoval,
        now: Moment,
        out: &mut Vec<Output>,
    ) {
        let hostname = self
            .agents
            .get(agent_id)
            .map(|agent| agent.info.hostname.clone())
            .unwrap_or_default();
        out.push(Output::SaveRegistry);
        for (framework_id, task_id) in self.remove_tasks(agent_id, |_| true) {
            let Some(framework) = self.frameworks.get_mut(&framework_id) else {
                continue;
            };
            let status = removal.status(framework, &task_id, agent_id, &hostname, now);
            if matches!(removal, AgentRemoval::Unreachable) {
                if framework.unreachable_tasks.len() >= MAX_UNREACHABLE_TASKS {
                    framework.unreachable_tasks.shift_remove_index(0);
                }
                framework
                    .unreachable_tasks
                    .insert(task_id, agent_id.clone());
            }
            self.send_status(&framework_id, status, out);
        }
        self.rescind_offers_of(agent_id, out);
        self.remove_executors(agent_id, |_| true);
        let Some(agent) = self.agents.remove(agent_id) else {
            return;
        };
        let failure = Failure {
            agent_id: Some(agent_id.clone()),
            ..Failure::default()
        };
        for framework_id in self.frameworks.keys() {
            self.send_event(framework_id, Event::Failure(failure.clone()), out);
        }
        for framework in self.frameworks.values_mut() {
            framework.filters.retain(|(on, _), _| on != agent_id);
        }
        if let Some(stream) = agent.stream {
            out.push(Output::CloseAgent { stream });
        }
    }

    /// Marks agents as unreachable that did not register again in time after a restart of the
    /// master.
    pub(super) fn expire_recovered(&mut self, now: Moment, out: &mut Vec<Output>) {
        if self.recovered.is_empty() || now < self.recovered_until {
            return;
        }
        for (agent_id, _) in std::mem::take(&mut self.recovered) {
            insert_absent(&mut self.unreachable, &agent_id, now);
        }
        out.push(Output::SaveRegistry);
    }
}

/// Why an agent is removed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum AgentRemoval {
    Unreachable,
    Unregistered,
    MachineDown,
    Gone,
}

/// Adds an absent agent. Removes the oldest one if there are too many.
fn insert_absent(absent: &mut BTreeMap<AgentId, Moment>, agent_id: &AgentId, now: Moment) {
    if absent.len() >= MAX_ABSENT_AGENTS
        && let Some(oldest) = absent
            .iter()
            .min_by_key(|(_, since)| **since)
            .map(|(id, _)| id.clone())
    {
        absent.remove(&oldest);
    }
    absent.insert(agent_id.clone(), now);
}

impl AgentRemoval {
    fn status(
        &self,
        framework: &Framework,
        task_id: &TaskId,
        agent_id: &AgentId,
        hostname: &str,
        now: Moment,
    ) -> TaskStatus {
        let (state, message) = match self {
            Self::Unreachable => (
                framework.or_lost(TaskState::Unreachable),
                "health check timed out".to_owned(),
            ),
            // Also for PARTITION_AWARE frameworks.
            Self::Unregistered => (
                TaskState::Lost,
                format!("Agent {hostname} removed: the agent unregistered"),
            ),
            Self::MachineDown => (
                TaskState::Lost,
                format!("Agent {hostname} removed: Operator initiated 'Machine DOWN'"),
            ),
            Self::Gone => (
                framework.or_lost(TaskState::GoneByOperator),
                "Agent has been marked gone".to_owned(),
            ),
        };
        let reason = match self {
            Self::Gone => StatusReason::AgentRemovedByOperator,
            _ => StatusReason::AgentRemoved,
        };
        let mut status = master_status(task_id, state, reason, message, Some(agent_id), now);
        if matches!(self, Self::Unreachable) {
            let nanoseconds = now.as_nanoseconds();
            status.unreachable_time = Some(TimeInfo { nanoseconds });
        }
        status
    }
}
