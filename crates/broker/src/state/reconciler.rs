//! Asks the resource manager for the state of tasks until it answers: with the agent's id, in batches, and with
//! exponential back-off; see <https://github.com/apache/mesos/blob/master/docs/reconciliation.md>.
//!
//! Unreachable tasks are asked about as soon as their agent reconnects, and once a minute until then. Otherwise a launch
//! that the agent never received would not be noticed: no update is ever sent for it, and an agent without capacity for
//! us may reconnect unnoticed.

use std::collections::{BTreeMap, BTreeSet};

use meson_backoff::Backoff;
use meson_core::ids::TaskId;
use meson_core::units::{Duration, Timestamp};

/// Most tasks in one command, and within [`WINDOW`].
const BATCH: usize = 1000;
const WINDOW: Duration = Duration::from_secs(5);
/// First time between two questions about the same task. It doubles each time.
const FIRST_WAIT: Duration = Duration::from_secs(2);
const LONGEST_WAIT: Duration = Duration::from_secs(60);
/// A task is given up after this many answers that it is unknown, over at least [`UNKNOWN_FOR`]. A Mesos master that has
/// restarted knows tasks only when their agents have returned, which takes 75 s by default.
const UNKNOWN_ANSWERS: u32 = 3;
const UNKNOWN_FOR: Duration = Duration::from_secs(100);
/// A task counts as unreachable after this many unanswered questions in one session, which takes 15 minutes. A Mesos
/// master gives agents ten minutes to return.
const UNANSWERED: u32 = 20;

#[derive(Debug, Default)]
pub(super) struct Reconciler {
    questions: BTreeMap<TaskId, Question>,
    /// When to ask next, the earliest first.
    schedule: BTreeSet<(Timestamp, TaskId)>,
    /// Unreachable tasks, by agent. There is a question for each of them.
    unreachable: BTreeMap<String, BTreeSet<TaskId>>,
    /// When the current window began, and how many tasks were asked about in it.
    window: Option<(Timestamp, usize)>,
}

/// A task whose state is unknown.
#[derive(Debug, Default)]
struct Question {
    agent: Option<String>,
    /// How often the question was asked in this session.
    asked: u32,
    /// When it was asked last, or when an answer came that did not settle it.
    asked_at: Option<Timestamp>,
    next: Timestamp,
    /// How often the answer was that the task is unknown, and since when.
    unknown: u32,
    unknown_since: Option<Timestamp>,
}

/// What to do now.
#[derive(Debug, Default)]
pub(super) struct DueQuestions {
    /// Tasks to ask about, with their agents.
    pub(super) ask: Vec<(TaskId, Option<String>)>,
    /// Tasks that were asked about for a long time without any answer.
    pub(super) unanswered: Vec<TaskId>,
}

impl Reconciler {
    /// Asks about a task at once.
    pub(super) fn ask(&mut self, task: TaskId, agent: Option<String>, now: Timestamp) {
        if !self.questions.contains_key(&task) {
            let question = Question {
                agent,
                ..Question::default()
            };
            self.questions.insert(task.clone(), question);
        }
        self.reschedule(&task, now);
    }

    /// Notes that a task is unreachable, or that the manager does not know it. Both may change at any time.
    pub(super) fn unreachable(&mut self, task: TaskId, agent: Option<String>, now: Timestamp) {
        let question = self.unsettled(&task, agent.clone(), now);
        if question.agent.is_none() {
            question.agent = agent;
        }
        if let Some(agent) = question.agent.clone() {
            self.unreachable.entry(agent).or_default().insert(task);
        }
    }

    /// Notes that the manager does not know the task. Returns whether it is certain by now that the task is lost.
    pub(super) fn unknown(&mut self, task: &TaskId, agent: Option<String>, now: Timestamp) -> bool {
        let question = self.unsettled(task, agent, now);
        question.unknown += 1;
        let since = *question.unknown_since.get_or_insert(now);
        let is_lost = question.unknown >= UNKNOWN_ANSWERS && now.since(since) >= UNKNOWN_FOR;
        if is_lost {
            self.answered(task);
        }
        is_lost
    }

    /// Returns the question about a task after an answer that did not settle it.
    fn unsettled(&mut self, task: &TaskId, agent: Option<String>, now: Timestamp) -> &mut Question {
        let next = now.after(FIRST_WAIT);
        let schedule = &mut self.schedule;
        self.questions.entry(task.clone()).or_insert_with(|| {
            schedule.insert((next, task.clone()));
            Question {
                agent,
                asked: 1,
                asked_at: Some(now),
                next,
                ..Question::default()
            }
        })
    }

    /// Asks about the unreachable tasks of an agent that has reconnected.
    pub(super) fn agent_seen(&mut self, agent: &str, now: Timestamp) {
        let Some(tasks) = self.unreachable.get(agent) else {
            return;
        };
        for task in tasks.clone() {
            if let Some(question) = self.questions.get(&task) {
                // An agent that sends many updates must not cause more questions than usual.
                let soon = question.asked_at.map_or(now, |at| at.after(FIRST_WAIT));
                let next = question.next.min(soon.max(now));
                self.reschedule(&task, next);
            }
        }
    }

    /// Prepares for a new session. Answers of the earlier one do not count.
    pub(super) fn start_session(&mut self) {
        self.window = None;
        for question in self.questions.values_mut() {
            *question = Question {
                agent: question.agent.take(),
                next: question.next,
                ..Question::default()
            };
        }
    }

    /// Removes the question about a task: it is answered, or the task does not matter any more.
    pub(super) fn answered(&mut self, task: &TaskId) {
        let Some(question) = self.questions.remove(task) else {
            return;
        };
        self.schedule.remove(&(question.next, task.clone()));
        let Some(agent) = question.agent else {
            return;
        };
        if let Some(tasks) = self.unreachable.get_mut(&agent) {
            tasks.remove(task);
            if tasks.is_empty() {
                self.unreachable.remove(&agent);
            }
        }
    }

    /// Returns the number of tasks that are being asked about.
    pub(super) fn len(&self) -> usize {
        self.questions.len()
    }

    fn reschedule(&mut self, task: &TaskId, next: Timestamp) {
        if let Some(question) = self.questions.get_mut(task) {
            self.schedule.remove(&(question.next, task.clone()));
            question.next = next;
            self.schedule.insert((next, task.clone()));
        }
    }

    /// Returns the next batch of questions, if any are due. Those that have waited longest come first.
    pub(super) fn due(&mut self, now: Timestamp) -> DueQuestions {
        let mut due = DueQuestions::default();
        if self
            .window
            .is_some_and(|(since, _)| now.since(since) >= WINDOW)
        {
            self.window = None;
        }
        let (since, mut asked) = self.window.unwrap_or((now, 0));
        while asked < BATCH
            && let Some((next, task)) = self.schedule.first().cloned()
            && next <= now
        {
            let Some(question) = self.questions.get_mut(&task) else {
                self.schedule.remove(&(next, task));
                continue;
            };
            let mut waits = Backoff::new(FIRST_WAIT.to_std(), LONGEST_WAIT.to_std());
            let wait = Duration::from_secs(waits.delay_after(question.asked).as_secs());
            question.asked = question.asked.saturating_add(1);
            question.asked_at = Some(now);
            if question.asked == UNANSWERED && question.unknown == 0 {
                due.unanswered.push(task.clone());
            }
            let agent = question.agent.clone();
            self.reschedule(&task, now.after(wait));
            due.ask.push((task, agent));
            asked += 1;
            self.window = Some((since, asked));
        }
        due
    }

    /// Returns when the next question is due.
    pub(super) fn next_due(&self) -> Option<Timestamp> {
        let (next, _) = self.schedule.first()?;
        match self.window {
            Some((since, asked)) if asked >= BATCH => Some((*next).max(since.after(WINDOW))),
            _ => Some(*next),
        }
    }
}

#[cfg(test)]
impl Reconciler {
    pub(super) fn is_open(&self, task: &TaskId) -> bool {
        self.questions.contains_key(task)
    }

    pub(super) fn all_unreachable(&self) -> impl Iterator<Item = &TaskId> {
        self.unreachable.values().flatten()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fixtures::task;

    fn asked(due: &DueQuestions) -> usize {
        assert!(due.ask.iter().all(|(_, agent)| agent.is_some()));
        due.ask.len()
    }

    fn ask(reconciler: &mut Reconciler, tasks: std::ops::Range<u32>, now: u64) {
        for n in tasks {
            reconciler.ask(task(n), Some("a".to_owned()), Timestamp(now));
        }
    }

    #[test]
    fn at_most_1000_tasks_are_asked_about_within_5_seconds() {
        let mut reconciler = Reconciler::default();
        ask(&mut reconciler, 0..2_500, 0);
        assert_eq!(asked(&reconciler.due(Timestamp(0))), 1000);
        assert_eq!(asked(&reconciler.due(Timestamp(4_999))), 0);
        assert_eq!(reconciler.next_due(), Some(Timestamp(5_000)));
        assert_eq!(asked(&reconciler.due(Timestamp(5_000))), 1000);
        for n in 0..2_000 {
            reconciler.answered(&task(n));
        }
        assert_eq!(asked(&reconciler.due(Timestamp(10_000))), 500);
    }

    #[test]
    fn unanswered_questions_are_repeated_with_back_off() {
        let mut reconciler = Reconciler::default();
        ask(&mut reconciler, 0..1, 0);
        let mut times = Vec::new();
        while times.len() < 8 {
            let now = reconciler.next_due().unwrap();
            assert_eq!(asked(&reconciler.due(now)), 1);
            times.push(now.0);
        }
        let waits = times.windows(2).map(|pair| (pair[1] - pair[0]) / 1000);
        assert_eq!(waits.collect::<Vec<_>>(), [2, 4, 8, 16, 32, 60, 60]);
        reconciler.answered(&task(0));
        assert_eq!(reconciler.next_due(), None);
    }

    #[test]
    fn every_task_is_asked_about_once_before_any_twice() {
        let mut reconciler = Reconciler::default();
        ask(&mut reconciler, 0..5_000, 0);
        let mut seen = BTreeSet::new();
        for round in 0..5 {
            let due = reconciler.due(Timestamp(round * 5_000));
            assert!(!due.ask.is_empty(), "round {round}");
            seen.extend(due.ask.into_iter().map(|(task, _)| task));
        }
        assert_eq!(seen.len(), 5_000);
    }

    #[test]
    fn unreachable_tasks_are_asked_about_when_their_agent_returns() {
        let mut reconciler = Reconciler::default();
        let agent = |name: &str| Some(name.to_owned());
        for (n, name) in [(1, "a"), (2, "a"), (3, "b")] {
            reconciler.unreachable(task(n), agent(name), Timestamp(0));
        }
        while reconciler.next_due() < Some(Timestamp(100_000)) {
            let now = reconciler.next_due().unwrap();
            assert_eq!(asked(&reconciler.due(now)), 3, "once a minute in any case");
        }
        reconciler.answered(&task(2));
        reconciler.agent_seen("a", Timestamp(100_000));
        reconciler.agent_seen("c", Timestamp(100_000));
        assert_eq!(asked(&reconciler.due(Timestamp(100_000))), 1);
        // An agent that sends many updates.
        for ms in 0..2_000 {
            reconciler.agent_seen("a", Timestamp(100_000 + ms));
            assert_eq!(asked(&reconciler.due(Timestamp(100_000 + ms))), 0, "{ms}");
        }
        assert_eq!(asked(&reconciler.due(Timestamp(102_000))), 1);
        reconciler.answered(&task(1));
        reconciler.answered(&task(3));
        assert_eq!((reconciler.len(), reconciler.schedule.len()), (0, 0));
        assert!(reconciler.unreachable.is_empty());
    }

    #[test]
    fn unknown_tasks_are_lost_only_after_100_seconds() {
        let mut reconciler = Reconciler::default();
        for second in [0, 1, 2, 99] {
            let now = Timestamp(second * 1000);
            assert!(!reconciler.unknown(&task(1), None, now), "{second}");
        }
        assert!(reconciler.unknown(&task(1), None, Timestamp(100_000)));
    }

    #[test]
    fn tasks_without_an_answer_are_reported_after_15_minutes() {
        let mut reconciler = Reconciler::default();
        ask(&mut reconciler, 0..1, 0);
        let reported_at = |reconciler: &mut Reconciler| loop {
            let now = reconciler.next_due().unwrap();
            if !reconciler.due(now).unanswered.is_empty() {
                return now.0 / 60_000;
            }
        };
        assert_eq!(reported_at(&mut reconciler), 15);
        reconciler.start_session();
        let again = reported_at(&mut reconciler);
        assert!(again >= 30, "a new session starts again: {again}");
    }
}
