//! The agents on which tasks have failed because of the infrastructure.
//!
//! A failed launch does not show whether the machine or the step is broken. So the agent is closed only to that step. It is set
//! aside for all steps of the owner after several failures in a row, if one of those steps starts elsewhere. Each owner has its own
//! records, so that no owner can close an agent to another.
//!
//! A closed agent gets one launch after each pause, the probe. Nothing is stored: a new broker learns it again.

use std::collections::BTreeMap;

use meson_core::ids::{Attempt, TaskId};
use meson_core::units::{Duration, Timestamp};

use crate::state::step::{Step, step_of};

/// The pauses before probes, in seconds. The last one is repeated.
const PAUSES: [u64; 4] = [5, 20, 80, 300];
/// A record ends after this time without a failure.
const FORGET_AFTER: Duration = Duration::from_secs(600);
/// Failed launches in a row that set an agent aside.
const SET_ASIDE_AFTER: u32 = 3;
/// If the launches of an iteration fail on more agents, the step is the probable cause.
const MAX_EXCUSES: u32 = 3;
/// Most steps in a record.
const MAX_STEPS: usize = 1_000;
/// Most iterations whose excuses are counted.
const MAX_EXCUSED: usize = 20_000;

#[derive(Debug, Default)]
pub(in crate::state) struct Faults {
    /// By owner and agent.
    records: BTreeMap<String, BTreeMap<String, Record>>,
    /// By iteration, with the attempt number 0.
    excuses: BTreeMap<TaskId, u32>,
    next_due: Option<Timestamp>,
}

#[derive(Debug)]
pub(in crate::state) struct Record {
    /// The name of the machine. If the resource manager places the tasks, it is the name by which they exclude the machine.
    pub(in crate::state) host: String,
    /// The message of the last failed launch.
    pub(in crate::state) message: String,
    /// The steps that have failed here, and whether at their launch.
    steps: BTreeMap<Step, bool>,
    in_a_row: u32,
    starts_elsewhere: bool,
    probes: usize,
    /// `None`: a probe is due.
    paused_until: Option<Timestamp>,
    expires_at: Timestamp,
}

/// How a step may use an agent with a record. If no other agent suits the step, it may use all of them.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(super) enum Access {
    /// If no other agent has room now.
    LastChoice,
    /// The same, for one attempt.
    Probe,
    Paused,
}

/// A task and its machine.
#[derive(Debug, Clone, Copy)]
pub(in crate::state) struct Site<'a> {
    pub(in crate::state) task: &'a TaskId,
    pub(in crate::state) owner: &'a str,
    pub(in crate::state) agent: &'a str,
    pub(in crate::state) host: &'a str,
}

impl Record {
    fn is_set_aside(&self) -> bool {
        self.starts_elsewhere && self.in_a_row >= SET_ASIDE_AFTER
    }

    fn is_closed_to(&self, task: &TaskId) -> bool {
        self.is_set_aside() || self.steps.get(&step_of(task)) == Some(&true)
    }

    /// Returns whether the agent is still closed after a probe.
    pub(in crate::state) fn keeps_failing(&self) -> bool {
        self.probes > 0 && self.paused_until.is_some()
    }

    fn pause(&mut self, now: Timestamp) {
        let seconds = PAUSES[self.probes.min(PAUSES.len() - 1)];
        self.paused_until = Some(now.after(Duration::from_secs(seconds)));
    }
}

impl Faults {
    fn record(&mut self, site: Site<'_>, now: Timestamp) -> &mut Record {
        self.next_due = Some(now);
        let agents = self.records.entry(site.owner.to_owned()).or_default();
        let record = agents
            .entry(site.agent.to_owned())
            .or_insert_with(|| Record {
                host: String::new(),
                message: String::new(),
                steps: BTreeMap::new(),
                in_a_row: 0,
                starts_elsewhere: false,
                probes: 0,
                paused_until: None,
                expires_at: now,
            });
        site.host.clone_into(&mut record.host);
        record.expires_at = now.after(FORGET_AFTER);
        if record.steps.len() >= MAX_STEPS {
            record.steps.pop_first();
        }
        record
    }

    /// Notes an infrastructure failure that is not a failed launch.
    pub(in crate::state) fn lost(&mut self, site: Site<'_>, now: Timestamp) {
        self.record(site, now)
            .steps
            .entry(step_of(site.task))
            .or_insert(false);
    }

    /// Keeps the record of an agent while a launch there has no answer. It would otherwise end before a slow probe fails.
    pub(in crate::state) fn keep(&mut self, site: Site<'_>, now: Timestamp) {
        let agents = self.records.get_mut(site.owner);
        if let Some(record) = agents.and_then(|it| it.get_mut(site.agent))
            && record.is_closed_to(site.task)
        {
            record.expires_at = now.after(FORGET_AFTER);
        }
    }

    /// Notes a failed launch. Returns whether the step is excused. `has_choice`: it can wait for another agent.
    pub(in crate::state) fn launch_failed(
        &mut self,
        site: Site<'_>,
        message: &str,
        has_choice: bool,
        now: Timestamp,
    ) -> bool {
        let record = self.record(site, now);
        let was_closed = record.is_closed_to(site.task);
        record.steps.insert(step_of(site.task), true);
        record.in_a_row = record.in_a_row.saturating_add(has_choice.into());
        message.clone_into(&mut record.message);
        record.pause(now);
        has_choice && (was_closed || self.excuse(site.task))
    }

    fn excuse(&mut self, task: &TaskId) -> bool {
        if self.excuses.len() >= MAX_EXCUSED {
            self.excuses.clear();
        }
        let iteration = TaskId {
            attempt: Attempt(0),
            ..task.clone()
        };
        let used = self.excuses.entry(iteration).or_default();
        *used += 1;
        *used <= MAX_EXCUSES
    }

    /// Notes that the step of a task can start, so it has not caused its failed launches.
    pub(in crate::state) fn step_works(&mut self, owner: &str, task: &TaskId, now: Timestamp) {
        for (_, record) in self.records.get_mut(owner).into_iter().flatten() {
            if !record.starts_elsewhere && record.is_closed_to(task) {
                record.starts_elsewhere = true;
                self.next_due = Some(now);
            }
        }
    }

    /// Notes a successful launch. Returns whether it opens the agent.
    pub(in crate::state) fn agent_works(&mut self, site: Site<'_>, now: Timestamp) -> bool {
        let Some(agents) = self.records.get_mut(site.owner) else {
            return false;
        };
        let Some(record) = agents.get_mut(site.agent) else {
            return false;
        };
        let was_closed = record.is_closed_to(site.task);
        (record.in_a_row, record.starts_elsewhere) = (0, false);
        if was_closed {
            agents.remove(site.agent);
            self.next_due = Some(now);
        }
        was_closed
    }

    /// Uses the probes of these agents.
    pub(in crate::state) fn take_probes(&mut self, owner: &str, agents: &[String], now: Timestamp) {
        let all = self.records.get_mut(owner).into_iter().flatten();
        for (_, record) in all.filter(|(id, _)| agents.contains(id)) {
            record.probes += 1;
            record.pause(now);
            self.next_due = self.next_due.into_iter().chain(record.paused_until).min();
        }
    }

    /// Returns the records of an owner, by agent.
    pub(in crate::state) fn of_owner(
        &self,
        owner: &str,
    ) -> impl Iterator<Item = (&String, &Record)> {
        self.records.get(owner).into_iter().flatten()
    }

    /// Returns the steps whose launch has failed on an agent.
    pub(in crate::state) fn failed_steps(&self, site: Site<'_>) -> Vec<Step> {
        let record = self
            .records
            .get(site.owner)
            .and_then(|it| it.get(site.agent));
        let steps = record.into_iter().flat_map(|it| &it.steps);
        let failed = steps.filter(|(_, at_launch)| **at_launch);
        failed.map(|(step, _)| step.clone()).collect()
    }

    /// Returns the agents that are closed to the step of a task.
    pub(in crate::state) fn closed(
        &self,
        owner: &str,
        task: &TaskId,
    ) -> impl Iterator<Item = (&String, &Record)> {
        self.of_owner(owner)
            .filter(move |(_, it)| it.is_closed_to(task))
    }

    /// Returns the agents that the step of a task cannot use freely.
    pub(super) fn access(&self, owner: &str, task: &TaskId) -> BTreeMap<String, Access> {
        let limited = self.of_owner(owner).filter_map(|(agent, it)| {
            let access = match (it.is_closed_to(task), it.paused_until) {
                (true, Some(_)) => Access::Paused,
                (true, None) => Access::Probe,
                _ if it.steps.contains_key(&step_of(task)) => Access::LastChoice,
                _ => return None,
            };
            Some((agent.clone(), access))
        });
        limited.collect()
    }

    pub(in crate::state) fn set_aside(&self) -> impl Iterator<Item = &Record> {
        let all = self.records.values().flat_map(BTreeMap::values);
        all.filter(|it| it.is_set_aside())
    }

    /// Returns when to call [`expire`](Self::expire). After a change, that is at once.
    pub(in crate::state) fn next_due(&self) -> Option<Timestamp> {
        self.next_due
    }

    /// Ends pauses and old records. Returns whether there were any.
    pub(in crate::state) fn expire(&mut self, now: Timestamp) -> bool {
        let mut has_ended = false;
        self.records.retain(|_, agents| {
            agents.retain(|_, it| {
                has_ended |= it.paused_until.take_if(|at| *at <= now).is_some();
                has_ended |= it.expires_at <= now;
                now < it.expires_at
            });
            !agents.is_empty()
        });
        let all = self.records.values().flat_map(BTreeMap::values);
        self.next_due = all.map(|it| it.paused_until.unwrap_or(it.expires_at)).min();
        has_ended
    }
}
