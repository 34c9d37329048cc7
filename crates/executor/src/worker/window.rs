//! Decides which attempt of its window a worker begins, when it reports, and when it ends. See [`meson_protocol::worker`].
//!
//! It has no clock and no socket, so the simulation uses it too. All times are milliseconds.

use std::collections::VecDeque;

use bytes::Bytes;
use meson_core::ids::TaskId;
use meson_protocol::task::{TaskPayload, TaskResult};
use meson_protocol::worker::{MAX_SUCCESSES, Success, WindowReport, WorkerAnswer};

/// The worker returns all attempts behind one that has run for this time.
const SLOW: u64 = 100;
/// It returns an attempt that has waited for this time. So a pause needs no message to the worker.
const LEASE: u64 = 300;
/// Pauses between two reports: during short attempts, after an error, and during a long attempt.
const BUSY_PAUSE: u64 = 20;
const ERROR_PAUSE: u64 = 250;
const QUIET_PAUSE: u64 = 5_000;
/// The window closes if no coordinator answers for this time.
const ANSWER_WITHIN: u64 = 5_000;
/// How long a worker stays for results that are not committed. Its terminal update has room for only one.
const KEEP_RESULTS: u64 = 600_000;
/// The same after a request to stop.
const KEEP_AFTER_STOP: u64 = 1_000;
/// No attempt begins while the results that are not committed are larger. So all of them fit into one report.
const MAX_RESULT_BYTES: usize = 128 << 10;

/// The attempts that a worker has received, until they are committed or returned.
#[derive(Debug, Default)]
pub struct Window {
    sequence: u64,
    received: u64,
    waiting: VecDeque<Waiting>,
    current: Option<Current>,
    successes: Vec<Success>,
    is_closed: bool,
    /// Whether the last report was that of a closed window, and whether the broker has no further use for one.
    has_reported_close: bool,
    is_released: bool,
    report_at: u64,
    unanswered_since: Option<u64>,
    /// Since when the window is closed, and no process runs.
    ending_since: Option<u64>,
    is_stopped: bool,
}

#[derive(Debug)]
struct Waiting {
    ticket: u64,
    payload: Bytes,
    since: u64,
}

#[derive(Debug)]
struct Current {
    ticket: u64,
    task: TaskId,
    since: u64,
    /// Its result goes through the resource manager.
    has_ended: bool,
}

impl Window {
    /// Returns the attempt that begins now.
    pub fn begin(&mut self, now: u64) -> Option<Box<TaskPayload>> {
        self.expire(now);
        let bytes: usize = self.successes.iter().map(|it| it.result.len()).sum();
        if self.current.is_some()
            || bytes > MAX_RESULT_BYTES
            || self.successes.len() >= MAX_SUCCESSES
        {
            return None;
        }
        let next = self.waiting.pop_front()?;
        let Ok(payload) = TaskPayload::decode(&next.payload) else {
            self.close();
            return None;
        };
        self.current = Some(Current {
            ticket: next.ticket,
            task: payload.spec.task.clone(),
            since: now,
            has_ended: false,
        });
        Some(Box::new(payload))
    }

    /// Notes the success of the current attempt.
    pub fn succeed(&mut self, result: Bytes, micros: u64) {
        if let Some(Current { ticket, task, .. }) = self.current.take() {
            self.successes.push(Success {
                ticket,
                task,
                result,
                micros,
            });
        }
        if self.waiting.is_empty() {
            self.report_at = 0;
        }
    }

    /// Notes that the result of the current attempt becomes that of the task.
    pub fn end_with_current(&mut self) {
        if let Some(current) = &mut self.current {
            current.has_ended = true;
        }
        self.report_at = 0;
        self.close();
    }

    /// Returns all waiting attempts, and all later ones.
    pub fn close(&mut self) {
        self.is_closed = true;
        self.waiting.clear();
    }

    /// Closes the window of a worker that cannot wait for its broker.
    pub fn stop(&mut self) {
        self.is_stopped = true;
        self.close();
    }

    pub fn is_stopped(&self) -> bool {
        self.is_stopped
    }

    /// Restarts the wait for the commit of its results, unless it was stopped. The worker has not been able to report them yet.
    pub fn keep_results(&mut self) {
        self.ending_since = self.ending_since.filter(|_| self.is_stopped);
    }

    /// Returns when the next report is due, once the last one has an answer or an error.
    pub fn report_at(&self) -> u64 {
        self.report_at
    }

    pub fn report(&mut self, now: u64) -> WindowReport {
        self.expire(now);
        self.sequence += 1;
        self.unanswered_since.get_or_insert(now);
        self.has_reported_close = self.is_closed;
        WindowReport {
            sequence: self.sequence,
            received: self.received,
            first_waiting: self.waiting.front().map(|it| it.ticket),
            current: self.current.as_ref().map(|it| it.task.clone()),
            is_slow: self.is_slow(now),
            successes: self.successes.clone(),
            is_closed: self.is_closed,
        }
    }

    /// Handles the answer to the last report. `None`: the request has failed.
    pub fn answer(&mut self, answer: Option<WorkerAnswer>, now: u64) {
        self.expire(now);
        let Some(answer) = answer else {
            self.report_at = now + ERROR_PAUSE;
            return;
        };
        self.unanswered_since = None;
        self.report_at = now + BUSY_PAUSE;
        let answer = match answer {
            WorkerAnswer::Window(answer) if answer.sequence == self.sequence => answer,
            _ => return,
        };
        self.successes
            .retain(|it| !answer.committed.contains(&it.ticket));
        for (ticket, payload) in answer.attempts {
            if ticket > self.received {
                self.received = ticket;
                self.waiting.push_back(Waiting {
                    ticket,
                    payload,
                    since: now,
                });
            }
        }
        if answer.closes || self.is_closed {
            self.close();
        }
        self.is_released = answer.is_empty && self.has_reported_close;
        let is_idle = self.current.is_none() && self.waiting.is_empty();
        if is_idle && !self.has_reported_close {
            self.report_at = now;
        } else if answer.is_empty && self.successes.is_empty() && self.is_slow(now) {
            self.report_at = now + QUIET_PAUSE;
        }
    }

    /// Returns whether the task ends now.
    pub fn is_over(&mut self, now: u64) -> bool {
        self.expire(now);
        if !self.is_closed || self.current.as_ref().is_some_and(|it| !it.has_ended) {
            return false;
        }
        let is_committed = self.successes.is_empty();
        let patience = match () {
            () if is_committed && (self.is_released || self.is_stopped) => 0,
            () if self.is_stopped => KEEP_AFTER_STOP,
            () if is_committed && self.current.is_none() => ANSWER_WITHIN,
            () => KEEP_RESULTS,
        };
        now >= *self.ending_since.get_or_insert(now) + patience
    }

    /// Turns the last result into the data of the terminal update. It stays that of its attempt only if the run still needs it.
    pub fn conclude(&self, last: &mut TaskResult) {
        let successes = self.successes.iter().map(|it| &it.task);
        let mut open = successes.chain(self.current.iter().map(|it| &it.task));
        if open.all(|it| Some(it) != last.attempt.as_ref()) {
            last.attempt = None;
            last.outputs.clear();
        }
    }

    fn is_slow(&self, now: u64) -> bool {
        let current = self.current.as_ref();
        current.is_some_and(|it| !it.has_ended && now >= it.since + SLOW)
    }

    fn expire(&mut self, now: u64) {
        if self
            .unanswered_since
            .is_some_and(|it| now >= it + ANSWER_WITHIN)
        {
            self.close();
        }
        if self.is_slow(now)
            || self
                .waiting
                .front()
                .is_some_and(|it| now >= it.since + LEASE)
        {
            self.waiting.clear();
        }
    }
}

#[cfg(test)]
mod tests {
    use meson_core::run::LaunchKind;
    use meson_protocol::worker::WindowAnswer;

    use super::*;

    fn exchange(window: &mut Window, mut answer: WindowAnswer, now: u64) {
        answer.sequence = window.report(now).sequence;
        window.answer(Some(WorkerAnswer::Window(answer)), now);
    }

    fn three_attempts() -> WindowAnswer {
        let attempt = |n| {
            let task = format!("r-1.s.{n}.1").parse().unwrap();
            let payload = TaskPayload::of(task, LaunchKind::Argv(Vec::new()));
            (n, payload.encode().unwrap().into())
        };
        WindowAnswer {
            attempts: (1..=3).map(attempt).collect(),
            ..WindowAnswer::default()
        }
    }

    fn running_the_first() -> Window {
        let mut window = Window::default();
        exchange(&mut window, three_attempts(), 0);
        window.begin(0).unwrap();
        window
    }

    #[test]
    fn returned_attempts_never_begin() {
        let mut window = running_the_first();
        assert_eq!(window.report(SLOW - 1).first_waiting, Some(2));
        assert_eq!(window.report(SLOW).first_waiting, None);
        window.succeed(Bytes::new(), 1);
        exchange(&mut window, three_attempts(), SLOW);
        assert_eq!(window.begin(SLOW), None);
    }

    #[test]
    fn attempt_does_not_begin_after_its_lease() {
        let mut window = running_the_first();
        window.succeed(Bytes::new(), 1);
        assert_eq!(window.begin(LEASE), None);
    }

    #[test]
    fn failure_waits_for_the_commit_of_earlier_successes() {
        let mut window = running_the_first();
        window.succeed(Bytes::new(), 1);
        let failed = window.begin(1).unwrap().spec.task;
        window.end_with_current();
        assert!(!window.is_over(2) && !window.is_over(60_000));
        let answer = WindowAnswer {
            committed: [1].into(),
            is_empty: true,
            ..WindowAnswer::default()
        };
        exchange(&mut window, answer, 60_000);
        assert!(window.is_over(60_000));
        let mut last = TaskResult {
            attempt: Some(failed),
            ..TaskResult::default()
        };
        window.conclude(&mut last);
        assert!(last.attempt.is_some());
    }
}
