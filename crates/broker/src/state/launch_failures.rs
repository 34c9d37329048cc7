//! Finds failed launches in the updates of tasks, and reports the agents that are set aside. `queue::faults` has the rules.

use std::collections::BTreeMap;

use bytes::Bytes;
use meson_core::ids::TaskId;
use meson_core::matching::fits_when_empty;
use meson_core::run::{Failure, FailureClass};
use meson_core::units::{Duration, Timestamp};
use meson_protocol::api::Reason;
use meson_protocol::task::TaskResult;

use super::queue::Site;
use super::step::{Step, step_of, tasks_of};
use super::task::TrackedTask;
use super::{Broker, Output};
use crate::manager::{TaskFailure, TaskReport, TaskUpdate};

/// Most agents that an explanation names.
const NAMED: usize = 5;
/// A launch has failed if only the master knows the task after this time. The step actor's own limit, `MAX_STAGED`, must be longer.
const ANSWER_WITHIN: Duration = Duration::from_secs(360);

impl Broker {
    /// Returns whether a task may run on another machine than its planned agent, as on Slurm and Kubernetes.
    pub(super) fn manager_chooses_node(&self) -> bool {
        !self.exclusive
    }

    /// Notes what an update shows about its machine. A failed launch gets the host in its message, and may become free.
    pub(super) fn judge_launch(&mut self, update: &mut TaskUpdate, now: Timestamp) -> Option<()> {
        let task = &update.task;
        let known = self
            .tasks
            .get(task)
            .filter(|it| it.displaced_by.is_none())?;
        let is_own = known.request.is_some() && !known.killing;
        let is_first_news = known.launched_at.is_some();
        // A Pod or a job runs before its executor has prepared the step.
        let runs_early = self.manager_chooses_node();
        // An update without an id does not come from the machine.
        let is_of_machine = update.uuid.is_some() && matches!(update.report, TaskReport::Failed(_));
        let failure = match &mut update.report {
            TaskReport::Running { .. } if is_own && is_first_news && !runs_early => {
                return self.launch_succeeded(task, now);
            }
            TaskReport::Finished { .. } if is_own && (is_first_news || runs_early) => {
                return self.launch_succeeded(task, now);
            }
            TaskReport::Killed(it) if !known.killing || known.vacating => it,
            TaskReport::Refused(it) if !known.reported => it,
            TaskReport::Failed(it) | TaskReport::Lost(it) => it,
            _ => return None,
        };
        let mut result = TaskResult::decode(&failure.result).unwrap_or_default();
        let was_preparing = runs_early && result.failure.is_some();
        let is_before_start = !result.usage.is_measured() && (is_first_news || was_preparing);
        let found = result.failure.take().unwrap_or_else(|| {
            Failure::new(failure.class, failure.message.as_str()).because(failure.cause.clone())
        });
        if found.class != FailureClass::Infrastructure || !found.retryable || found.is_free() {
            return None;
        }
        let (owner, (agent, host)) = (known.owner.clone(), self.machine_of(known)?);
        let site = Site {
            task,
            owner: &owner,
            agent: &agent,
            host: &host,
        };
        if !(is_own && is_of_machine && is_before_start) {
            if !runs_early {
                self.role_of_mut(&owner)?.queue.faults.lost(site, now);
            }
            return None;
        }
        let mut named = self.launch_failed(site, &found.message, was_preparing, now)?;
        if !failure.result.is_empty() {
            named.result = Bytes::from(result.encode().ok()?);
        }
        *failure = named;
        Some(())
    }

    /// Notes a failed launch that the manager has traced to the machine.
    pub(super) fn node_failed(
        &mut self,
        task: &TaskId,
        message: &str,
        now: Timestamp,
    ) -> Option<TaskFailure> {
        let known = self.tasks.get(task)?;
        let (owner, (agent, host)) = (known.owner.clone(), self.machine_of(known)?);
        let site = Site {
            task,
            owner: &owner,
            agent: &agent,
            host: &host,
        };
        self.launch_failed(site, message, false, now)
    }

    /// Kills a task if the update shows that its agent has not answered the launch in time. Returns the failure of the attempt.
    ///
    /// The task stays tracked, because it holds its resources until the agent confirms the kill.
    pub(super) fn give_up_launch(
        &mut self,
        update: &TaskUpdate,
        now: Timestamp,
    ) -> Option<TaskFailure> {
        let is_staged = update.report == TaskReport::Launching && update.uuid.is_none();
        if !is_staged || self.manager_chooses_node() {
            return None;
        }
        let task = &update.task;
        let known = self
            .tasks
            .get(task)
            .filter(|it| !it.reported && !it.killing)?;
        let waited = now.since(known.launched_at?);
        let (owner, (agent, host)) = (known.owner.clone(), self.machine_of(known)?);
        let site = Site {
            task,
            owner: &owner,
            agent: &agent,
            host: &host,
        };
        if waited < ANSWER_WITHIN {
            self.role_of_mut(&owner)?.queue.faults.keep(site, now);
            return None;
        }
        let message = "the agent has not started the task in time; check the log of the agent";
        let failure = self.launch_failed(site, message, false, now)?;
        self.tasks.get_mut(task)?.kill(now);
        Some(failure)
    }

    /// Returns the agent and the name of a task's machine. `None`: the machine is unknown.
    ///
    /// The agents of a Kubernetes pool are not its nodes. There, the planned agent of the first failure stands for the node, so
    /// that each excluded node removes one agent of its class from the matching.
    fn machine_of(&self, known: &TrackedTask) -> Option<(String, String)> {
        let planned = known.agent.as_ref()?;
        if !self.manager_chooses_node() {
            return Some((planned.clone(), self.host_of(planned)));
        }
        let (node, role) = (known.node.as_ref()?, self.role_of(&known.owner)?);
        if role.agents.get(node).is_some() {
            return Some((node.clone(), node.clone()));
        }
        let records: BTreeMap<_, _> = role.queue.faults.of_owner(&known.owner).collect();
        let agent = match records.iter().find(|(_, it)| it.host == *node) {
            Some((agent, _)) => *agent,
            None if records.contains_key(planned) => return None,
            None => planned,
        };
        Some((agent.clone(), node.clone()))
    }

    /// Returns the closed agent that a task without a known node has probed, and its name.
    ///
    /// A job can start and succeed before Slurm lists its node. Its host decides if that names an agent, and otherwise the plan.
    fn probed_by(&self, task: &TaskId, known: &TrackedTask) -> Option<(String, String)> {
        let role = self
            .role_of(&known.owner)
            .filter(|_| known.node.is_none())?;
        let host = known.host.as_deref().unwrap_or_default();
        let mut names = std::iter::once(host).chain(host.split('.').next());
        let agent = names
            .find(|it| role.agents.get(it).is_some())
            .or(known.agent.as_deref())?;
        let mut closed = role.queue.faults.closed(&known.owner, task);
        let (agent, record) = closed.find(|(id, _)| id.as_str() == agent)?;
        Some((agent.clone(), record.host.clone()))
    }

    fn launch_succeeded(&mut self, task: &TaskId, now: Timestamp) -> Option<()> {
        let known = self.tasks.get(task)?;
        let owner = known.owner.as_str();
        // Usually there are no records.
        self.role_of(owner)?.queue.faults.of_owner(owner).next()?;
        let machine = self
            .machine_of(known)
            .or_else(|| self.probed_by(task, known));
        let role = self.roles.get_mut(self.settings.role_of(owner))?;
        if let Some((agent, host)) = &machine {
            let site = Site {
                task,
                owner,
                agent,
                host,
            };
            if role.queue.faults.agent_works(site, now) {
                role.grow_demand();
            }
        }
        role.queue.faults.step_works(owner, task, now);
        Some(())
    }

    /// Notes a failed launch, and returns the failure of its attempt.
    ///
    /// `was_preparing`: a Pod or job has failed while it ran. Another one that runs may still fail in the same way.
    fn launch_failed(
        &mut self,
        site: Site<'_>,
        message: &str,
        was_preparing: bool,
        now: Timestamp,
    ) -> Option<TaskFailure> {
        let known = self.tasks.get(site.task)?;
        let shape = &known.request.as_ref()?.shape;
        let running = (!was_preparing)
            .then(|| self.failed_step_elsewhere(site))
            .flatten();
        let role = self.roles.get_mut(self.settings.role_of(site.owner))?;
        let mut others = self.maintenance.mark(role.agents.offers(|_, _| false), now);
        for (closed, _) in role.queue.faults.closed(site.owner, site.task) {
            others.retain(|it| it.agent.id() != closed);
        }
        others.retain(|it| !role.queue.gone_agents.contains(it.agent.id()));
        let (keep_gpus, constraints) = (self.settings.policy.keep_gpus, role.queue.constraints());
        let fits = fits_when_empty(shape, &others, keep_gpus, constraints, |it| {
            it.agent.id() != site.agent
        });
        // If the manager could not exclude the machine, free attempts would return there without end.
        let has_choice = (fits || role.agents.have_unknown_size())
            && !known.excluded.iter().any(|it| it == site.host);
        let is_free = role
            .queue
            .faults
            .launch_failed(site, message, has_choice, now);
        if let Some(task) = &running {
            role.queue.faults.step_works(site.owner, task, now);
        }
        let named = format!("the launch failed on {}: {message}", site.host);
        Some(match is_free {
            true => TaskFailure::not_started(&named),
            false => TaskFailure::infrastructure(named),
        })
    }

    /// Returns a task that runs on another machine, although a launch of its step has failed on this one.
    fn failed_step_elsewhere(&self, site: Site<'_>) -> Option<TaskId> {
        let faults = &self.role_of(site.owner)?.queue.faults;
        // The launch of a job or a Pod counts as successful only at its end, which can be days away.
        let earlier = self
            .manager_chooses_node()
            .then(|| faults.failed_steps(site));
        std::iter::once(step_of(site.task))
            .chain(earlier.unwrap_or_default())
            .find_map(|step| self.task_elsewhere(&step, site))
    }

    /// Returns a task of a step that runs on another machine.
    fn task_elsewhere(&self, step: &Step, site: Site<'_>) -> Option<TaskId> {
        tasks_of(&self.tasks, step)
            .filter(|(_, it)| it.is_running())
            .find(|(_, it)| {
                self.machine_of(it)
                    .is_none_or(|(agent, _)| agent != site.agent)
            })
            .map(|(id, _)| id.clone())
    }

    pub(super) fn next_fault_update(&self) -> Option<Timestamp> {
        let roles = self.roles.values();
        roles.filter_map(|it| it.queue.faults.next_due()).min()
    }

    /// Requests capacity for probes, and reports changes of the agents that are set aside.
    pub(super) fn update_faults(&mut self, now: Timestamp, out: &mut Vec<Output>) {
        if self.next_fault_update().is_none_or(|at| at > now) {
            return;
        }
        let mut before = std::mem::take(&mut self.set_aside);
        for role in self.roles.values_mut() {
            if role.queue.faults.expire(now) {
                role.grow_demand();
                self.unsettled = true;
            }
            for record in role.queue.faults.set_aside() {
                if self.set_aside.insert(record.host.clone()) && !before.remove(&record.host) {
                    let (host, reason) = (record.host.clone(), record.message.clone());
                    out.push(Output::AgentSetAside { host, reason });
                }
            }
        }
        out.extend(before.into_iter().map(Output::AgentInUse));
    }

    /// Returns a remark for each agent that is set aside. All owners can read it, so it has no message of a step.
    pub(super) fn set_aside_remarks(&self) -> Vec<String> {
        let remark = |host: &String| {
            format!(
                "agent {host} is set aside, because launches fail there; see the coordinator's log, and the executor's stderr on that agent"
            )
        };
        self.set_aside.iter().map(remark).collect()
    }

    /// Names the agents that are closed to a task.
    pub(super) fn explain_closed(&self, task: &TaskId) -> Vec<Reason> {
        let mut reasons = Vec::new();
        let launched = self.tasks.get(task);
        for role in self.roles.values() {
            let Some(owner) = role.queue.owner_of(task) else {
                continue;
            };
            let closed = role.queue.faults.closed(owner, task);
            reasons.extend(
                closed.map(|(_, it)| format!("launches fail on {}: {}", it.host, it.message)),
            );
        }
        let excluded = launched.into_iter().flat_map(|it| &it.excluded);
        reasons
            .extend(excluded.map(|host| format!("it excludes {host}, where launches have failed")));
        let named = reasons.into_iter().take(NAMED);
        named
            .map(|text| Reason::new("launches_fail", text))
            .collect()
    }
}
