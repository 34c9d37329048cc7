//! Pauses launches when too many tasks or agents are lost at once. Whatever the cause is (a switch, a kernel, a broken
//! executor), more tasks would only be lost too.

use std::collections::{BTreeMap, BTreeSet};

use meson_core::ids::TaskId;
use meson_core::units::Timestamp;

use crate::settings::BreakerPolicy;

#[derive(Debug, Default)]
pub(super) struct CircuitBreaker {
    /// Tasks that were lost lately, with their agents.
    tasks: BTreeMap<TaskId, Loss>,
    /// Agents that were lost lately.
    agents: BTreeMap<String, Timestamp>,
    /// Set while the breaker is open.
    pause: Option<Pause>,
}

#[derive(Debug)]
struct Loss {
    at: Timestamp,
    agent: String,
}

/// Why and since when no task is launched.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Pause {
    pub(super) since: Timestamp,
    pub(super) reason: String,
    last_loss: Timestamp,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Change {
    /// Launches are paused.
    Opened,
    /// Launches may resume.
    Closed,
}

impl CircuitBreaker {
    /// Notes that a task is lost or unreachable.
    pub(super) fn task_lost(&mut self, task: &TaskId, agent: &str, now: Timestamp) {
        let agent = agent.to_owned();
        self.tasks.insert(task.clone(), Loss { at: now, agent });
        self.note_loss(now);
    }

    /// Notes that a task was not lost after all.
    pub(super) fn task_returned(&mut self, task: &TaskId) {
        self.tasks.remove(task);
    }

    /// Notes that an agent is lost or unreachable.
    pub(super) fn agent_lost(&mut self, agent: &str, now: Timestamp) {
        self.agents.insert(agent.to_owned(), now);
        self.note_loss(now);
    }

    pub(super) fn agent_returned(&mut self, agent: &str) {
        self.agents.remove(agent);
    }

    fn note_loss(&mut self, now: Timestamp) {
        if let Some(pause) = &mut self.pause {
            pause.last_loss = now;
        }
    }

    /// Returns why launches are paused. `None`: they are not.
    pub(super) fn pause(&self) -> Option<&Pause> {
        self.pause.as_ref()
    }

    /// Returns when launches resume if nothing more is lost.
    pub(super) fn closes_at(&self, policy: &BreakerPolicy) -> Option<Timestamp> {
        let pause = self.pause.as_ref()?;
        Some(pause.last_loss.after(policy.calm))
    }

    /// Resumes launches and forgets all losses. Returns whether launches were paused.
    pub(super) fn close(&mut self) -> bool {
        self.tasks.clear();
        self.agents.clear();
        self.pause.take().is_some()
    }

    /// Returns whether there is nothing to [update](Self::update).
    pub(super) fn is_idle(&self) -> bool {
        self.tasks.is_empty() && self.agents.is_empty() && self.pause.is_none()
    }

    /// Opens or closes the breaker. `is_live` tells which tasks have not ended, `live_tasks` how many there are. Lost
    /// tasks may be among them.
    pub(super) fn update(
        &mut self,
        is_live: impl Fn(&TaskId) -> bool,
        live_tasks: usize,
        known_agents: usize,
        policy: &BreakerPolicy,
        now: Timestamp,
    ) -> Option<Change> {
        self.tasks
            .retain(|_, loss| now.since(loss.at) <= policy.window);
        self.agents.retain(|_, at| now.since(*at) <= policy.window);
        if let Some(closes_at) = self.closes_at(policy) {
            if now < closes_at {
                return None;
            }
            self.close();
            return Some(Change::Closed);
        }
        let ended = self.tasks.keys().filter(|task| !is_live(task)).count();
        let agents_of_tasks = self.tasks.values().map(|loss| loss.agent.as_str());
        let agents_of_tasks = agents_of_tasks.collect::<BTreeSet<_>>().len();
        let (tasks, agents) = (self.tasks.len(), self.agents.len());
        let losses = [
            ("tasks", tasks, live_tasks + ended, agents_of_tasks),
            ("agents", agents, known_agents.max(agents), agents),
        ];
        let too_many = losses.into_iter().find(|&(_, lost, all, agents)| {
            agents >= policy.least_agents.max(1) && lost * 100 > all * policy.percent as usize
        });
        let (what, lost, all, _) = too_many?;
        self.pause = Some(Pause {
            since: now,
            reason: format!("{lost} of {all} {what} were lost within {}", policy.window),
            last_loss: now,
        });
        Some(Change::Opened)
    }
}

#[cfg(test)]
mod tests {
    use meson_core::units::Duration;

    use super::*;
    use crate::fixtures::task;

    fn update(
        breaker: &mut CircuitBreaker,
        live: usize,
        agents: usize,
        now: u64,
    ) -> Option<Change> {
        let policy = BreakerPolicy::default();
        breaker.update(|_| true, live, agents, &policy, Timestamp(now))
    }

    fn lose(breaker: &mut CircuitBreaker, tasks: u32, agents: u32, now: u64) {
        for n in 0..tasks {
            breaker.task_lost(&task(n), &format!("a{}", n % agents), Timestamp(now));
        }
    }

    #[test]
    fn launches_pause_when_over_20_percent_of_tasks_are_lost() {
        let mut breaker = CircuitBreaker::default();
        lose(&mut breaker, 20, 5, 1_000);
        assert_eq!(
            update(&mut breaker, 100, 50, 1_000),
            None,
            "exactly 20 percent"
        );
        lose(&mut breaker, 21, 5, 1_000);
        assert_eq!(update(&mut breaker, 100, 50, 1_000), Some(Change::Opened));
        assert!(breaker.pause().unwrap().reason.contains("21 of 100 tasks"));
    }

    #[test]
    fn launches_pause_when_over_20_percent_of_agents_are_lost() {
        let mut breaker = CircuitBreaker::default();
        for n in 0..3 {
            breaker.agent_lost(&format!("a{n}"), Timestamp(0));
        }
        assert_eq!(update(&mut breaker, 0, 15, 0), None);
        assert_eq!(update(&mut breaker, 0, 14, 0), Some(Change::Opened));
    }

    #[test]
    fn old_few_and_reverted_losses_do_not_pause_launches() {
        let mut breaker = CircuitBreaker::default();
        lose(&mut breaker, 50, 2, 0);
        assert_eq!(update(&mut breaker, 100, 2, 0), None, "only two agents");
        let mut breaker = CircuitBreaker::default();
        lose(&mut breaker, 50, 5, 0);
        assert_eq!(update(&mut breaker, 100, 5, 60_001), None, "long ago");
        lose(&mut breaker, 50, 5, 70_000);
        for n in 0..40 {
            breaker.task_returned(&task(n));
        }
        assert_eq!(update(&mut breaker, 100, 5, 70_000), None, "most are back");
    }

    #[test]
    fn launches_resume_after_calm_or_on_request() {
        let mut breaker = CircuitBreaker::default();
        lose(&mut breaker, 50, 5, 0);
        assert_eq!(update(&mut breaker, 100, 5, 0), Some(Change::Opened));
        lose(&mut breaker, 1, 5, 30_000);
        assert_eq!(update(&mut breaker, 100, 5, 60_000), None, "not calm yet");
        assert_eq!(
            breaker.closes_at(&BreakerPolicy::default()),
            Some(Timestamp(0).after(Duration::from_secs(90)))
        );
        assert_eq!(update(&mut breaker, 100, 5, 90_000), Some(Change::Closed));
        assert_eq!(breaker.pause(), None);

        lose(&mut breaker, 50, 5, 100_000);
        assert_eq!(update(&mut breaker, 100, 5, 100_000), Some(Change::Opened));
        assert!(breaker.close());
        assert_eq!(update(&mut breaker, 100, 5, 100_001), None);
    }
}
