//! ACCEPT and DECLINE.

use meson_mesos::resources;
use meson_mesos::scheduler::{Accept, Decline};
use meson_mesos::types::{
    AgentId, ExecutorInfo, ExecutorType, FrameworkId, OfferId, Operation, Resource, StatusReason,
    TaskInfo, TaskState,
};

use super::input::Output;
use super::state::{Master, OutstandingOffer, Task, master_status};
use super::validation::{self, Launchable};
use crate::clock::Moment;
use crate::link::ToAgent;

impl Master {
    pub(super) fn decline(&mut self, framework_id: &FrameworkId, decline: &Decline, now: Moment) {
        for offer_id in &decline.offer_ids {
            if let Some(taken) = self.take_offer(framework_id, offer_id) {
                self.add_filter(
                    framework_id,
                    &taken.offer.agent_id,
                    &taken.role,
                    taken.resources,
                    decline.filters.as_ref(),
                    now,
                );
            }
        }
    }

    pub(super) fn accept(
        &mut self,
        framework_id: &FrameworkId,
        accept: Accept,
        now: Moment,
        out: &mut Vec<Output>,
    ) {
        let checked = self.check_offers(framework_id, &accept.offer_ids);
        let mut offered: Vec<Resource> = Vec::new();
        for offer_id in &accept.offer_ids {
            if let Some(taken) = self.take_offer(framework_id, offer_id) {
                resources::add(&mut offered, &taken.resources);
            }
        }
        let (agent_id, role) = match checked {
            Ok(agent_and_role) => agent_and_role,
            // Valid offers in an invalid list are free again, without a filter.
            Err(why) => return self.drop_tasks(framework_id, &accept.operations, &why, now, out),
        };

        // Other operations are not supported. Their resources are free again.
        let launches = accept
            .operations
            .into_iter()
            .filter(|operation| operation.kind == "LAUNCH")
            .filter_map(|operation| operation.launch);
        for task in launches.flat_map(|launch| launch.task_infos) {
            self.launch(framework_id, &agent_id, &role, task, &mut offered, now, out);
        }
        self.add_filter(
            framework_id,
            &agent_id,
            &role,
            offered,
            accept.filters.as_ref(),
            now,
        );
    }

    /// Removes an offer if it belongs to the framework.
    fn take_offer(
        &mut self,
        framework_id: &FrameworkId,
        offer_id: &OfferId,
    ) -> Option<OutstandingOffer> {
        if self.offers.get(offer_id)?.offer.framework_id != *framework_id {
            return None;
        }
        self.remove_offer(offer_id)
    }

    /// Checks whether offers can be used together, and returns their agent and role. Errors have
    /// the wording of Mesos (`src/master/validation.cpp`).
    fn check_offers(
        &self,
        framework_id: &FrameworkId,
        offer_ids: &[OfferId],
    ) -> Result<(AgentId, String), String> {
        let mut first: Option<&OutstandingOffer> = None;
        for (index, offer_id) in offer_ids.iter().enumerate() {
            if offer_ids[..index].contains(offer_id) {
                return Err(format!("Duplicate offer {offer_id} in offer list"));
            }
            let Some(offer) = self.offers.get(offer_id) else {
                return Err(format!("Offer {offer_id} is no longer valid"));
            };
            if &offer.offer.framework_id != framework_id {
                return Err(format!(
                    "Offer {offer_id} has invalid framework {} while framework {framework_id} is expected",
                    offer.offer.framework_id
                ));
            }
            let first = first.get_or_insert(offer);
            if first.offer.agent_id != offer.offer.agent_id {
                return Err(format!(
                    "Aggregated offers must belong to one single agent. Offer {offer_id} uses agent {} and agent {}",
                    offer.offer.agent_id, first.offer.agent_id
                ));
            }
            if first.role != offer.role {
                return Err(format!(
                    "Aggregated offers must be allocated to the same role. Offer {offer_id} uses role {} but another \
                     is using role {}",
                    offer.role, first.role
                ));
            }
        }
        let first = first.ok_or("No offers specified")?;
        Ok((first.offer.agent_id.clone(), first.role.clone()))
    }

    /// Reports tasks that were launched with invalid offers.
    fn drop_tasks(
        &self,
        framework_id: &FrameworkId,
        operations: &[Operation],
        why: &str,
        now: Moment,
        out: &mut Vec<Output>,
    ) {
        let Some(framework) = self.frameworks.get(framework_id) else {
            return;
        };
        let state = framework.or_lost(TaskState::Dropped);
        let message = format!("Task launched with invalid offers: {why}");
        let launches = operations
            .iter()
            .filter_map(|operation| operation.launch.as_ref());
        for task in launches.flat_map(|launch| &launch.task_infos) {
            let reason = StatusReason::InvalidOffers;
            let status = master_status(
                &task.task_id,
                state.clone(),
                reason,
                &message,
                Some(&task.agent_id),
                now,
            );
            self.send_status(framework_id, status, out);
        }
    }

    #[expect(
        clippy::too_many_arguments,
        reason = "all of them belong to one launch"
    )]
    fn launch(
        &mut self,
        framework_id: &FrameworkId,
        agent_id: &AgentId,
        role: &str,
        mut task: TaskInfo,
        offered: &mut Vec<Resource>,
        now: Moment,
        out: &mut Vec<Output>,
    ) {
        fill_in(&mut task, framework_id, role);
        let Launchable {
            task_resources,
            executor_resources,
        } = match validation::check(self, framework_id, agent_id, role, &task, offered) {
            Ok(launchable) => launchable,
            Err(why) => {
                let reason = StatusReason::TaskInvalid;
                let status = master_status(
                    &task.task_id,
                    TaskState::Error,
                    reason,
                    why,
                    Some(&task.agent_id),
                    now,
                );
                return self.send_status(framework_id, status, out);
            }
        };
        resources::subtract(offered, &task_resources);
        resources::subtract(offered, &executor_resources);
        if let Some(executor) = &task.executor {
            self.add_executor(framework_id, agent_id, executor.clone());
        }
        let record = Task {
            agent_id: agent_id.clone(),
            executor_id: task
                .executor
                .as_ref()
                .map(|executor| executor.executor_id.clone()),
            resources: task_resources,
            state: TaskState::Staging,
            last_sent: None,
            container_status: None,
            healthy: None,
        };
        self.add_task(framework_id, task.task_id.clone(), record);
        let Some(framework) = self
            .frameworks
            .get(framework_id)
            .map(|framework| framework.info.clone())
        else {
            return;
        };
        self.send_to_agent(
            agent_id,
            ToAgent::RunTask {
                framework,
                task: Box::new(task),
            },
            out,
        );
    }
}

/// Sets the fields that Mesos sets before it sends a task to its agent.
fn fill_in(task: &mut TaskInfo, framework_id: &FrameworkId, role: &str) {
    let allocate = |list: &mut Vec<Resource>| {
        for resource in list
            .iter_mut()
            .filter(|resource| resource.allocation_info.is_none())
        {
            *resource = std::mem::take(resource).allocated_to(role);
        }
    };
    allocate(&mut task.resources);
    if let Some(executor) = &mut task.executor {
        fill_in_executor(executor, framework_id);
        allocate(&mut executor.resources);
    }
}

fn fill_in_executor(executor: &mut ExecutorInfo, framework_id: &FrameworkId) {
    executor.kind.get_or_insert(ExecutorType::Custom);
    executor
        .framework_id
        .get_or_insert_with(|| framework_id.clone());
}
