//! Compares the state of an agent that registers again with the state of the master.

use std::collections::BTreeSet;

use meson_mesos::types::{
    AgentId, ExecutorId, FrameworkId, FrameworkInfo, StatusReason, TaskId, TaskState, TaskStatus,
};

use super::agents::KnownAgent;
use super::formats;
use super::input::Output;
use super::state::{Agent, Connection, Framework, Master, Task, master_status};
use crate::clock::Moment;
use crate::link::{RunningExecutor, ToAgent};

impl Master {
    /// Updates the master with the tasks and executors that an agent reports.
    pub(super) fn compare_agent(
        &mut self,
        agent_id: &AgentId,
        executors: Vec<RunningExecutor>,
        frameworks: Vec<FrameworkInfo>,
        known_agent: KnownAgent,
        now: Moment,
        out: &mut Vec<Output>,
    ) {
        self.recover_frameworks(frameworks, now);
        let mut present: BTreeSet<(FrameworkId, TaskId)> = BTreeSet::new();
        let mut alive = BTreeSet::new();
        let mut unknown_frameworks: BTreeSet<FrameworkId> = BTreeSet::new();
        for RunningExecutor {
            framework_id,
            executor,
            tasks,
        } in executors
        {
            if !self.frameworks.contains_key(&framework_id) {
                unknown_frameworks.insert(framework_id);
                continue;
            }
            let executor_id = executor.executor_id.clone();
            alive.insert((framework_id.clone(), executor_id.clone()));
            let is_custom = tasks.iter().all(|running| running.task.executor.is_some());
            if is_custom {
                self.add_executor(&framework_id, agent_id, executor);
            }
            for running in tasks {
                let task_id = running.task.task_id.clone();
                present.insert((framework_id.clone(), task_id.clone()));
                let known = self
                    .frameworks
                    .get_mut(&framework_id)
                    .is_some_and(|framework| {
                        framework.unreachable_tasks.shift_remove(&task_id);
                        framework.tasks.contains_key(&task_id)
                    });
                if known {
                    self.set_task_state(&framework_id, &task_id, running.state);
                    continue;
                }
                let latest = running.latest.as_ref();
                let task = Task {
                    agent_id: agent_id.clone(),
                    executor_id: is_custom.then(|| executor_id.clone()),
                    resources: formats::internal(&running.task.resources),
                    state: running.state,
                    last_sent: None,
                    container_status: latest.and_then(|status| status.container_status.clone()),
                    healthy: latest.and_then(|status| status.healthy),
                };
                let status = TaskStatus {
                    reason: Some(StatusReason::AgentReregistered),
                    message: reregistered_message(known_agent).map(str::to_owned),
                    ..task.latest_status(&task_id, now)
                };
                self.add_task(&framework_id, task_id, task);
                if status.message.is_some() {
                    self.send_status(&framework_id, status, out);
                }
            }
        }
        for framework_id in unknown_frameworks {
            self.send_to_agent(agent_id, ToAgent::ShutdownFramework { framework_id }, out);
        }
        self.remove_missing(agent_id, &present, &alive, now, out);
        for (framework_id, task_id) in self.take_pending_kills(agent_id) {
            self.send_to_agent(
                agent_id,
                ToAgent::KillTask {
                    framework_id,
                    task_id,
                    kill_policy: None,
                },
                out,
            );
        }
        for (framework_id, framework) in &self.frameworks {
            if self.has_work(agent_id, framework_id) {
                let framework = framework.info.clone();
                self.send_to_agent(agent_id, ToAgent::UpdateFramework { framework }, out);
            }
        }
    }

    pub(super) fn has_work(&self, agent_id: &AgentId, framework_id: &FrameworkId) -> bool {
        let Some(framework) = self.frameworks.get(framework_id) else {
            return false;
        };
        let executes = |agent: &Agent| {
            agent
                .executors
                .keys()
                .any(|(owner, _)| owner == framework_id)
        };
        framework
            .tasks
            .values()
            .any(|task| &task.agent_id == agent_id)
            || self.agents.get(agent_id).is_some_and(executes)
    }

    fn take_pending_kills(&mut self, agent_id: &AgentId) -> BTreeSet<(FrameworkId, TaskId)> {
        self.agents
            .get_mut(agent_id)
            .map(|agent| std::mem::take(&mut agent.pending_kills))
            .unwrap_or_default()
    }

    /// Adds frameworks that only an agent knows. Their schedulers have not subscribed to this
    /// master yet.
    fn recover_frameworks(&mut self, frameworks: Vec<FrameworkInfo>, now: Moment) {
        for info in frameworks {
            let Some(id) = info.id.clone() else { continue };
            if self.frameworks.contains_key(&id) || self.removed_frameworks.contains(&id) {
                continue;
            }
            let mut framework = Framework::new(info, Connection::Disconnected { removed_at: now });
            // With the default of 0, the framework would be removed before it can subscribe.
            let timeout = framework
                .failover_timeout()
                .max(self.config.agent_reregister_timeout);
            framework.connection = Connection::Disconnected {
                removed_at: now + timeout,
            };
            self.frameworks.insert(id, framework);
        }
    }

    /// Removes tasks and executors that the agent does not have. They did not reach the agent, or
    /// ended while it was disconnected.
    fn remove_missing(
        &mut self,
        agent_id: &AgentId,
        present: &BTreeSet<(FrameworkId, TaskId)>,
        alive: &BTreeSet<(FrameworkId, ExecutorId)>,
        now: Moment,
        out: &mut Vec<Output>,
    ) {
        for (framework_id, task_id) in self.remove_tasks(agent_id, |key| !present.contains(key)) {
            let Some(framework) = self.frameworks.get(&framework_id) else {
                continue;
            };
            let state = framework.or_lost(TaskState::Dropped);
            let message = "Reconciliation: task unknown to the agent";
            let status = master_status(
                &task_id,
                state,
                StatusReason::Reconciliation,
                message,
                Some(agent_id),
                now,
            );
            self.send_status(&framework_id, status, out);
        }
        for framework in self.frameworks.values_mut() {
            framework.unreachable_tasks.retain(|_, on| on != agent_id);
        }
        self.remove_executors(agent_id, |key| !alive.contains(key));
    }
}

/// Returns the message for the status updates of returning tasks. Agents that the registry knew
/// cause no updates.
fn reregistered_message(agent: KnownAgent) -> Option<&'static str> {
    match agent {
        // The typing error is in Mesos, too.
        KnownAgent::Unreachable => Some("Unreachable agent re-reregistered"),
        KnownAgent::Unknown => Some("Unknown agent reregistered"),
        KnownAgent::Registered | KnownAgent::Recovered => None,
    }
}
