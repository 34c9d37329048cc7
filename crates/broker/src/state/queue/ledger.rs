//! Which task holds what, and how long tasks of a step take.
//!
//! Nothing of it is stored. It covers the tasks that this broker has placed, and adopted tasks as soon as their step
//! actors report what they hold.

use std::collections::{BTreeMap, BTreeSet};

use meson_core::ids::TaskId;
use meson_core::resources::Resources;
use meson_core::run::Allocation;
use meson_core::units::{Duration, Timestamp};

use crate::state::step::{Step, step_of, tasks_of};

/// Most steps whose durations are remembered. When there are more, all are forgotten.
const MAX_STEPS: usize = 20_000;

#[derive(Debug, Default)]
pub(in crate::state) struct Ledger {
    holdings: BTreeMap<TaskId, Holding>,
    /// The preemptible ones, with their priorities.
    pub(super) preemptible: BTreeSet<(i32, TaskId)>,
    durations: BTreeMap<Step, Durations>,
}

/// The resources of a task.
#[derive(Debug, Clone)]
pub(in crate::state) struct Holding {
    pub(in crate::state) agent: String,
    pub(in crate::state) resources: Resources,
    pub(in crate::state) owner: String,
    pub(in crate::state) since: Timestamp,
    /// The priority of a preemptible task.
    yields: Option<i32>,
    /// Whether `since` is the start of the task. If not, it does not tell how long the task takes.
    is_start: bool,
    /// The step's timeout.
    timeout: Option<Duration>,
    deadline: Option<Timestamp>,
}

/// How long finished tasks of a step took.
#[derive(Debug, Clone, Copy, Default)]
struct Durations {
    tasks: u64,
    total_ms: u64,
}

/// When a task is expected to end, and the basis of the estimate.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Estimate {
    pub(super) at: Timestamp,
    pub(super) based_on: &'static str,
}

impl Holding {
    /// Returns the holding of a task that this or another broker has placed.
    pub(in crate::state) fn new(
        agent: &str,
        resources: Resources,
        claim: &Allocation,
        now: Timestamp,
    ) -> Self {
        Self {
            agent: agent.to_owned(),
            resources,
            owner: claim.owner.to_string(),
            since: claim.started_at.unwrap_or(now),
            is_start: claim.started_at.is_some(),
            yields: claim.preemptible.then_some(claim.priority),
            timeout: claim.lasts,
            deadline: claim.deadline,
        }
    }
}

impl Ledger {
    pub(in crate::state) fn add(&mut self, task: TaskId, holding: Holding) {
        self.released(&task);
        self.preemptible
            .extend(holding.yields.map(|it| (it, task.clone())));
        self.holdings.insert(task, holding);
    }

    /// Notes that a task holds nothing any more.
    pub(in crate::state) fn released(&mut self, task: &TaskId) {
        if let Some(priority) = self.holdings.remove(task).and_then(|it| it.yields) {
            self.preemptible.remove(&(priority, task.clone()));
        }
    }

    /// Notes that another attempt of the same worker holds the resources.
    pub(in crate::state) fn pass(&mut self, from: &TaskId, to: &TaskId) {
        if let Some(mut holding) = self.holdings.get(from).cloned() {
            holding.is_start = false;
            self.released(from);
            self.add(to.clone(), holding);
        }
    }

    pub(super) fn holding(&self, task: &TaskId) -> Option<&Holding> {
        self.holdings.get(task)
    }

    #[cfg(test)]
    pub(super) fn holdings(&self) -> BTreeMap<&TaskId, (&str, Resources)> {
        let holdings = self.holdings.iter();
        holdings
            .map(|(task, holding)| (task, (holding.agent.as_str(), holding.resources)))
            .collect()
    }

    /// Notes that a task has succeeded. Its duration is used to estimate those of the step's other tasks.
    pub(in crate::state) fn finished(&mut self, task: &TaskId, now: Timestamp) {
        let holding = self.holdings.get(task);
        let Some(holding) = holding.filter(|holding| holding.is_start) else {
            return;
        };
        if self.durations.len() >= MAX_STEPS {
            self.durations.clear();
        }
        let durations = self.durations.entry(step_of(task)).or_default();
        durations.tasks += 1;
        let took = now.since(holding.since).0;
        durations.total_ms = durations.total_ms.saturating_add(took);
    }

    /// Returns how many tasks of a step are on each agent.
    pub(super) fn running(&self, step: &Step) -> BTreeMap<&str, u32> {
        let mut agents = BTreeMap::new();
        for (_, holding) in tasks_of(&self.holdings, step) {
            *agents.entry(holding.agent.as_str()).or_default() += 1;
        }
        agents
    }

    /// Returns the tasks on an agent.
    pub(super) fn on_agent(&self, agent: &str) -> impl Iterator<Item = (&TaskId, &Holding)> {
        let holdings = self.holdings.iter();
        holdings.filter(move |(_, holding)| holding.agent == agent)
    }

    /// Estimates when a task ends: from the durations of the step's other tasks, or else from its timeout or the run's
    /// deadline. `None`: it should have ended already.
    pub(super) fn estimate_end(
        &self,
        task: &TaskId,
        holding: &Holding,
        now: Timestamp,
    ) -> Option<Estimate> {
        let earlier = self.durations.get(&step_of(task)).map(|durations| {
            let average = Duration(durations.total_ms / durations.tasks.max(1));
            (holding.since.after(average), "earlier")
        });
        let timeout = holding.timeout;
        let timeout = timeout.map(|timeout| (holding.since.after(timeout), "timeout"));
        let deadline = holding.deadline.map(|at| (at, "sla"));
        [earlier, timeout, deadline]
            .into_iter()
            .flatten()
            .map(|(at, based_on)| Estimate { at, based_on })
            .find(|estimate| estimate.at > now)
    }
}
