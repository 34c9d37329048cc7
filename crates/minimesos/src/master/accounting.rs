//! Accounting of resources.
//!
//! For each agent, the free, offered and used resources always add up to its total. Only the
//! functions in this file change `used` and `offered`.

use meson_mesos::resources;
use meson_mesos::types::{
    AgentId, ExecutorId, ExecutorInfo, FrameworkId, OfferId, Resource, TaskId, TaskState, ValueType,
};

use super::formats;
use super::state::{Agent, Executor, Framework, Master, OutstandingOffer, Task};

impl Framework {
    fn change_total(&mut self, list: &[Resource], sign: i64) {
        for resource in list
            .iter()
            .filter(|resource| resource.kind == ValueType::Scalar)
        {
            let amount = resource
                .scalar
                .map_or(0, |scalar| resources::to_fixed(scalar.value));
            let total = self.allocated.entry(resource.name.clone()).or_default();
            *total = total.saturating_add(sign.saturating_mul(amount)).max(0);
        }
    }
}

impl Agent {
    /// Returns the resources that are neither used nor offered.
    pub(super) fn free(&self) -> Vec<Resource> {
        let mut free = self.total.clone();
        resources::subtract(&mut free, &self.used);
        resources::subtract(&mut free, &self.offered);
        free
    }
}

impl Master {
    /// Marks resources of an agent as used by a framework.
    pub(super) fn use_resources(
        &mut self,
        framework_id: &FrameworkId,
        agent_id: &AgentId,
        list: &[Resource],
    ) {
        if let Some(agent) = self.agents.get_mut(agent_id) {
            resources::add(&mut agent.used, list);
        }
        if let Some(framework) = self.frameworks.get_mut(framework_id) {
            framework.change_total(list, 1);
        }
    }

    /// Marks used resources of an agent as free.
    pub(super) fn free_resources(
        &mut self,
        framework_id: &FrameworkId,
        agent_id: &AgentId,
        list: &[Resource],
    ) {
        if let Some(agent) = self.agents.get_mut(agent_id) {
            resources::subtract(&mut agent.used, list);
        }
        if let Some(framework) = self.frameworks.get_mut(framework_id) {
            framework.change_total(list, -1);
        }
    }

    /// Adds an offer and reserves its resources.
    pub(super) fn add_offer(&mut self, outstanding: OutstandingOffer) {
        let offer = &outstanding.offer;
        if let Some(agent) = self.agents.get_mut(&offer.agent_id) {
            resources::add(&mut agent.offered, &outstanding.resources);
        }
        if let Some(framework) = self.frameworks.get_mut(&offer.framework_id) {
            framework.change_total(&outstanding.resources, 1);
            framework.offers_made += 1;
        }
        self.offers.insert(offer.id.clone(), outstanding);
    }

    /// Removes an offer. Its resources are free again.
    pub(super) fn remove_offer(&mut self, offer_id: &OfferId) -> Option<OutstandingOffer> {
        let outstanding = self.offers.remove(offer_id)?;
        let offer = &outstanding.offer;
        if let Some(agent) = self.agents.get_mut(&offer.agent_id) {
            resources::subtract(&mut agent.offered, &outstanding.resources);
        }
        if let Some(framework) = self.frameworks.get_mut(&offer.framework_id) {
            framework.change_total(&outstanding.resources, -1);
        }
        Some(outstanding)
    }

    /// Removes the offers that satisfy a condition, and returns them.
    pub(super) fn remove_offers(
        &mut self,
        condition: impl Fn(&OutstandingOffer) -> bool,
    ) -> Vec<OutstandingOffer> {
        let offers = self.offers.iter().filter(|(_, offer)| condition(offer));
        let ids: Vec<OfferId> = offers.map(|(id, _)| id.clone()).collect();
        ids.iter().filter_map(|id| self.remove_offer(id)).collect()
    }

    /// Adds a task. A finished task uses no resources.
    pub(super) fn add_task(&mut self, framework_id: &FrameworkId, task_id: TaskId, task: Task) {
        if !task.state.is_terminal() {
            self.use_resources(
                framework_id,
                &task.agent_id.clone(),
                &task.resources.clone(),
            );
        }
        if let Some(framework) = self.frameworks.get_mut(framework_id) {
            framework.tasks.insert(task_id, task);
        }
    }

    /// Removes a task. Its resources are free again.
    pub(super) fn remove_task(
        &mut self,
        framework_id: &FrameworkId,
        task_id: &TaskId,
    ) -> Option<Task> {
        let task = self
            .frameworks
            .get_mut(framework_id)?
            .tasks
            .remove(task_id)?;
        if !task.state.is_terminal() {
            self.free_resources(framework_id, &task.agent_id, &task.resources);
        }
        Some(task)
    }

    /// Sets the latest state of a task. Its resources are free once the state is terminal. Terminal
    /// states do not change.
    pub(super) fn set_task_state(
        &mut self,
        framework_id: &FrameworkId,
        task_id: &TaskId,
        state: TaskState,
    ) {
        let Some(task) = self
            .frameworks
            .get_mut(framework_id)
            .and_then(|f| f.tasks.get_mut(task_id))
        else {
            return;
        };
        if task.state.is_terminal() {
            return;
        }
        task.state = state;
        if task.state.is_terminal() {
            let (agent_id, list) = (task.agent_id.clone(), task.resources.clone());
            self.free_resources(framework_id, &agent_id, &list);
        }
    }

    /// Adds an executor if it is unknown.
    pub(super) fn add_executor(
        &mut self,
        framework_id: &FrameworkId,
        agent_id: &AgentId,
        info: ExecutorInfo,
    ) {
        let key = (framework_id.clone(), info.executor_id.clone());
        let Some(agent) = self.agents.get_mut(agent_id) else {
            return;
        };
        if agent.executors.contains_key(&key) {
            return;
        }
        let list = formats::internal(&info.resources);
        agent.executors.insert(
            key,
            Executor {
                info,
                resources: list.clone(),
            },
        );
        self.use_resources(framework_id, agent_id, &list);
    }

    /// Removes the executors on an agent that satisfy a condition. Their resources are free again.
    pub(super) fn remove_executors(
        &mut self,
        agent_id: &AgentId,
        condition: impl Fn(&(FrameworkId, ExecutorId)) -> bool,
    ) {
        let Some(agent) = self.agents.get_mut(agent_id) else {
            return;
        };
        let removed = agent.executors.extract_if(.., |key, _| condition(key));
        let removed: Vec<_> = removed.collect();
        for ((framework_id, _), executor) in removed {
            self.free_resources(&framework_id, agent_id, &executor.resources);
        }
    }

    /// Removes the tasks on an agent that satisfy a condition. Returns those that had not ended.
    pub(super) fn remove_tasks(
        &mut self,
        agent_id: &AgentId,
        condition: impl Fn(&(FrameworkId, TaskId)) -> bool,
    ) -> Vec<(FrameworkId, TaskId)> {
        let mut tasks = self.tasks_on(agent_id);
        tasks.retain(condition);
        tasks.retain(|(framework_id, task_id)| {
            let task = self.remove_task(framework_id, task_id);
            task.is_some_and(|task| !task.state.is_terminal())
        });
        tasks
    }

    /// Returns the tasks on an agent.
    pub(super) fn tasks_on(&self, agent_id: &AgentId) -> Vec<(FrameworkId, TaskId)> {
        let of = |(id, framework): (&FrameworkId, &Framework)| {
            let here = framework
                .tasks
                .iter()
                .filter(|(_, task)| &task.agent_id == agent_id);
            here.map(|(task_id, _)| (id.clone(), task_id.clone()))
                .collect::<Vec<_>>()
        };
        self.frameworks.iter().flat_map(of).collect()
    }
}
