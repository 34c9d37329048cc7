//! Flow control between a broker and another coordinator.
//!
//! ```text
//!   actors ──► Backlog ──► stream ──► Window ──► mailbox of the receiver
//! ```
//!
//! A slow receiver stops the stream, and messages then wait in the backlog. No actor waits for the stream. So the two
//! directions cannot block each other, and a frozen coordinator delays only its own attempts.

use std::collections::{BTreeMap, VecDeque};
use std::sync::{Mutex, MutexGuard, PoisonError};

use actix::{Message, Recipient};
use meson_consensus::{FrameSink, Urgency};
use meson_core::ids::{RunId, TaskId};
use serde::Serialize;
use tokio::sync::Notify;

use crate::cluster::wire;

/// A message that can wait in a [`Backlog`].
pub(super) trait Outgoing: Serialize {
    /// `None`: the message is about the connection.
    fn task(&self) -> Option<&TaskId>;

    /// Returns whether this message makes an earlier one about the same task needless.
    fn replaces(&self, earlier: &Self) -> bool;
}

/// Messages that wait for a stream.
///
/// A repeated message replaces its earlier copy, so the number of tasks bounds the memory. The messages of an attempt
/// keep their order. Runs take turns, so a small run does not wait for a sweep.
pub(super) struct Backlog<T> {
    lines: Mutex<Lines<T>>,
    added: Notify,
}

struct Lines<T> {
    turns: VecDeque<Option<RunId>>,
    attempts: BTreeMap<Option<RunId>, VecDeque<Option<TaskId>>>,
    /// By the first task of their attempt.
    messages: BTreeMap<Option<TaskId>, Vec<T>>,
}

impl<T: Outgoing> Backlog<T> {
    pub(super) fn new() -> Self {
        Self {
            lines: Mutex::new(Lines {
                turns: VecDeque::new(),
                attempts: BTreeMap::new(),
                messages: BTreeMap::new(),
            }),
            added: Notify::new(),
        }
    }

    fn lock(&self) -> MutexGuard<'_, Lines<T>> {
        self.lines.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn push(&self, message: T) {
        let mut guard = self.lock();
        let lines = &mut *guard;
        let attempt = message.task().map(TaskId::first);
        if let Some(waiting) = lines.messages.get_mut(&attempt) {
            waiting.retain(|it| !(message.replaces(it) && it.task() == message.task()));
            waiting.push(message);
            return;
        }
        let run = attempt.as_ref().map(|it| it.run.clone());
        let line = lines.attempts.entry(run.clone()).or_default();
        if line.is_empty() {
            lines.turns.push_back(run);
        }
        line.push_back(attempt.clone());
        lines.messages.insert(attempt, vec![message]);
        self.added.notify_one();
    }

    /// Removes the messages of the next attempt.
    fn pop(&self) -> Option<Vec<T>> {
        let mut lines = self.lock();
        let run = lines.turns.pop_front()?;
        let line = lines.attempts.get_mut(&run)?;
        let attempt = line.pop_front()?;
        if line.is_empty() {
            lines.attempts.remove(&run);
        } else {
            lines.turns.push_back(run);
        }
        lines.messages.remove(&attempt)
    }

    /// Sends messages as fast as the stream takes them. Returns why the stream ended.
    pub(super) async fn send_all(
        &self,
        what: &'static str,
        mut sink: Box<dyn FrameSink>,
    ) -> String {
        loop {
            let Some(messages) = self.pop() else {
                self.added.notified().await;
                continue;
            };
            for message in messages {
                let sent = match wire::encode(what, &message) {
                    Ok(frame) => sink.send(Urgency::Append, frame).await,
                    Err(error) => {
                        tracing::error!(%error, "cannot encode {what}");
                        continue;
                    }
                };
                if let Err(error) = sent {
                    return error.to_string();
                }
            }
        }
    }
}

/// Limits the messages of one stream in the mailbox of one actor.
pub(super) struct Window {
    size: usize,
    used: usize,
}

impl Window {
    pub(super) fn new(size: usize) -> Self {
        Self { size, used: 0 }
    }

    /// Sends a message. If it fills the window, waits until the actor has handled it, and so all earlier ones.
    pub(super) async fn pass<M>(&mut self, to: &Recipient<M>, message: M)
    where
        M: Message<Result = ()> + Send + 'static,
    {
        self.used += 1;
        if self.used < self.size {
            to.do_send(message);
        } else {
            self.used = 0;
            // If the actor has stopped, its connection ends too.
            let _ = to.send(message).await;
        }
    }
}

#[cfg(test)]
mod tests {
    use actix::{Actor, Context, Handler};
    use futures::FutureExt;
    use meson_broker::messages::{Acknowledge, Signal};

    use super::*;
    use crate::pools::messages::{FromBroker, ToBroker};

    fn task(run: &str, iteration: usize) -> TaskId {
        format!("{run}.fit.{iteration}.1").parse().unwrap()
    }

    fn kill(task: TaskId) -> ToBroker {
        ToBroker::Kill { task, agent: None }
    }

    fn drain<T: Outgoing>(backlog: &Backlog<T>) -> Vec<T> {
        std::iter::from_fn(|| backlog.pop()).flatten().collect()
    }

    #[test]
    fn small_run_passes_a_long_backlog_that_loses_nothing() {
        let backlog = Backlog::new();
        let mut tasks: Vec<_> = (0..20_000).map(|it| task("sweep-1", it)).collect();
        for task in &tasks {
            backlog.push(kill(task.clone()));
        }
        backlog.push(kill(task("tiny-1", 0)));
        tasks.insert(1, task("tiny-1", 0));
        assert!(drain(&backlog).iter().filter_map(Outgoing::task).eq(&tasks));
        assert!(backlog.lock().attempts.is_empty());
    }

    #[test]
    fn repeated_requests_wait_once_and_in_order() {
        let (backlog, task) = (Backlog::new(), task("gang-1", 0));
        let acknowledge = |id| {
            ToBroker::Acknowledge(Acknowledge {
                task: task.clone(),
                agent: "a".into(),
                uuid: vec![id],
            })
        };
        let round = [
            kill(task.member(1)),
            acknowledge(1),
            acknowledge(2),
            kill(task.clone()),
        ];
        for message in round.iter().cycle().take(100) {
            backlog.push(message.clone());
        }
        assert_eq!(drain(&backlog), round);
    }

    #[test]
    fn frozen_coordinator_gets_only_the_newest_progress() {
        let backlog = Backlog::new();
        backlog.push(FromBroker::Up);
        for percent in 0..=100 {
            backlog.push(FromBroker::Session(percent == 100));
            backlog.push(FromBroker::Signal(Signal::Progress {
                task: task("w-1", 0),
                percent,
                message: String::new(),
                url: None,
            }));
        }
        assert!(matches!(
            drain(&backlog)[..],
            [
                FromBroker::Up,
                FromBroker::Session(true),
                FromBroker::Signal(Signal::Progress { percent: 100, .. })
            ]
        ));
    }

    struct Receiver;

    impl Actor for Receiver {
        type Context = Context<Self>;
    }

    impl Handler<Signal> for Receiver {
        type Result = ();

        fn handle(&mut self, _: Signal, _: &mut Context<Self>) {}
    }

    #[actix::test]
    async fn full_window_waits_for_the_actor() {
        let (mut window, to) = (Window::new(2), Receiver.start().recipient::<Signal>());
        let signal = || Signal::Queued {
            task: task("w-1", 0),
        };
        assert!(window.pass(&to, signal()).now_or_never().is_some());
        let mut second = Box::pin(window.pass(&to, signal()));
        assert!(second.as_mut().now_or_never().is_none());
        second.await;
    }
}
