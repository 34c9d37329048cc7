//! What the broker does by itself: reconciliation, repeated kills, the circuit breaker.

use meson_core::units::{Duration, Timestamp};
use rand::RngExt;

use super::circuit_breaker::Change;
use super::role::RoleState;
use super::{Broker, Output, TaskSignal};
use crate::manager::Command;
use crate::messages::AttemptState;

impl Broker {
    /// Returns when [`tick`](Self::tick) has something to do, if there is no input before.
    pub fn next_tick(&self) -> Option<Timestamp> {
        let mut times = vec![
            self.tasks.next_due(self.kill_limit.next()),
            self.breaker.closes_at(&self.settings.breaker),
            self.workers.next_due(),
            self.next_fault_update(),
        ];
        if self.connected {
            times.push(self.next_use());
            times.push(self.reconciler.next_due());
            times.push(self.next_displacement());
            times.push(Some(self.next_implicit.min(self.next_explicit)));
        }
        times.into_iter().flatten().min()
    }

    /// Returns when the capacity of the agents is used or released next.
    fn next_use(&self) -> Option<Timestamp> {
        if self.unsettled {
            return Some(self.next_settle);
        }
        let next = |role: &RoleState| {
            let matching = match () {
                () if role.rate_limited => Some(self.launch_limit.next()),
                () if self.breaker.pause().is_some() => None,
                () => role.next_match(),
            };
            let open = role.agents.iter().filter(|(_, agent)| agent.is_open());
            let release = open.map(|(_, agent)| role.release_at(agent, &self.settings));
            let release = release
                .min()
                .filter(|_| self.exclusive && (role.queue.is_empty() || !role.machine_full));
            matching.into_iter().chain(release).min()
        };
        let next = self.roles.values().filter_map(next).min();
        next.map(|at| at.max(self.next_settle))
    }

    /// Returns a time after `period`, plus or minus a fifth.
    pub(super) fn jittered(&mut self, period: Duration, now: Timestamp) -> Timestamp {
        let spread = period.0 / 5;
        let jitter = self.random.random_range(0..=spread.saturating_mul(2));
        now.after(Duration(period.0 - spread + jitter))
    }

    pub(super) fn update_breaker(&mut self, now: Timestamp, out: &mut Vec<Output>) {
        if self.breaker.is_idle() {
            return;
        }
        let agents = self
            .roles
            .values()
            .flat_map(|role| role.agents.of_session());
        let agents = agents.collect::<std::collections::BTreeSet<_>>().len();
        let tasks = &self.tasks;
        let change = self.breaker.update(
            |task| tasks.contains_key(task),
            tasks.len(),
            agents,
            &self.settings.breaker,
            now,
        );
        match change {
            Some(Change::Opened) => {
                self.stats.breaker_opened += 1;
                let reason = self.breaker.pause().map(|pause| pause.reason.clone());
                out.push(Output::LaunchesPaused(reason.unwrap_or_default()));
            }
            Some(Change::Closed) => self.launches_resumed(out),
            None => {}
        }
    }

    pub(super) fn launches_resumed(&mut self, out: &mut Vec<Output>) {
        for role in self.roles.values_mut() {
            role.grow_demand();
        }
        out.push(Output::LaunchesResumed);
    }

    /// Resumes requests that waited because of the limits for starting tasks.
    pub(super) fn resume_after_limits(&mut self, now: Timestamp) {
        for role in self.roles.values_mut() {
            if role.queue.is_empty() {
                role.rate_limited = false;
                role.agents_full = false;
            } else if role.rate_limited
                && self.launch_limit.next() <= now
                && self.launch_limit.available(now) > 0
            {
                role.rate_limited = false;
                role.grow_demand();
            }
        }
    }

    pub(super) fn reconcile(&mut self, now: Timestamp, out: &mut Vec<Output>) {
        if self.next_explicit <= now {
            self.next_explicit = self.jittered(self.settings.explicit_every, now);
            self.reconcile_all(now);
            for role in self.roles.values_mut() {
                role.agents.forget_lost(now);
            }
        }
        let due = self.reconciler.due(now);
        if !due.ask.is_empty() {
            self.stats.reconciliations += 1;
            out.push(Output::Command(Command::Reconcile(due.ask)));
        }
        for task in due.unanswered {
            let Some(known) = self.tasks.get_mut(&task) else {
                self.reconciler.answered(&task);
                continue;
            };
            // The task counts as unreachable. Its step decides what follows.
            let was_unreachable = std::mem::replace(&mut known.unreachable, true);
            let agent = known.agent.clone();
            self.reconciler.unreachable(task.clone(), agent, now);
            if known.observed && !was_unreachable {
                let signal = TaskSignal::State {
                    agent: known.seat(),
                    uuid: None,
                    state: AttemptState::Unreachable,
                };
                out.push(Output::Signal(task, signal));
            }
        }
        if self.next_implicit <= now {
            self.next_implicit = self.jittered(self.settings.implicit_every, now);
            self.stats.reconciliations += 1;
            out.push(Output::Command(Command::Reconcile(Vec::new())));
        }
    }

    /// Checks whether a run needs the tasks that have no step actor.
    pub(super) fn check_unobserved(&mut self, now: Timestamp, out: &mut Vec<Output>) {
        for task in self.tasks.due_checks(now) {
            let Some(known) = self.tasks.get_mut(&task) else {
                continue;
            };
            if known.observed {
                known.next_action = None;
                continue;
            }
            known.next_action = Some(now.after(self.settings.orphan_grace));
            out.push(Output::CheckWanted(task));
        }
    }

    /// Sends kill commands that are due, and those that had no effect again.
    pub(super) fn repeat_kills(&mut self, now: Timestamp, out: &mut Vec<Output>) {
        // Without a session nothing is sent, so there is no limit. The next session kills all of them.
        let most = if self.connected {
            self.kill_limit.available(now)
        } else {
            usize::MAX
        };
        for task in self.tasks.due_kills(now, most) {
            let Some(known) = self.tasks.get_mut(&task) else {
                continue;
            };
            if !self.connected {
                known.next_action = None;
                continue;
            }
            self.kill_limit.take();
            known.kill_sent(now);
            let agent = known.agent.clone();
            out.push(Output::Command(Command::Kill { task, agent }));
        }
    }
}
