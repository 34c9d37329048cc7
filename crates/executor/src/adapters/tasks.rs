//! The one loop of all executors. An [adapter](crate::adapters) starts and stops tasks, and delivers their [`Output`].

use std::collections::BTreeMap;
use std::sync::Arc;

use meson_protocol::task::TaskPayload;
use tokio::sync::{mpsc, watch};
use tokio::task::JoinSet;
use tokio_util::task::AbortOnDropHandle;

use crate::attempt::outcome::Outcome;
use crate::attempt::runner::{EventSender, Stop, StopSignal, TaskEvent};
use crate::task::Context;
use crate::worker;

const EVENT_QUEUE: usize = 256;

pub(crate) enum Output {
    Event(String, TaskEvent),
    /// A task has cleaned up. Contains the description of its last attempt, unless it has panicked.
    Left(Option<Box<TaskPayload>>),
}

struct Running {
    stop: watch::Sender<Option<Stop>>,
    future: tokio::task::Id,
}

pub(crate) struct Tasks {
    context: Arc<Context>,
    running: BTreeMap<String, Running>,
    /// A task sends its last event before its future ends.
    futures: JoinSet<Box<TaskPayload>>,
    sender: mpsc::Sender<(String, TaskEvent)>,
    events: mpsc::Receiver<(String, TaskEvent)>,
    _sampling: AbortOnDropHandle<()>,
}

impl Tasks {
    pub(crate) fn new(context: Arc<Context>) -> Self {
        let (sender, events) = mpsc::channel(EVENT_QUEUE);
        let sampling = tokio::spawn(context.children.clone().sample_regularly());
        Self {
            context,
            running: BTreeMap::new(),
            futures: JoinSet::new(),
            sender,
            events,
            _sampling: AbortOnDropHandle::new(sampling),
        }
    }

    pub(crate) fn running(&self) -> impl Iterator<Item = &String> {
        self.running.keys()
    }

    /// Returns whether no further output comes without a start.
    pub(crate) fn is_empty(&self) -> bool {
        self.running.is_empty() && self.futures.is_empty()
    }

    pub(crate) fn start(&mut self, payload: Box<TaskPayload>) {
        let (stop, signal) = StopSignal::new();
        let events = EventSender::new(&payload.spec.task, self.sender.clone());
        let task = events.task().to_owned();
        let run = worker::run(self.context.clone(), payload, signal, events);
        let future = self.futures.spawn(run).id();
        self.running.insert(task, Running { stop, future });
    }

    /// Stops a task. The limit of an earlier request still holds.
    pub(crate) fn stop(&self, task: &str, mut stop: Stop) {
        if let Some(running) = self.running.get(task) {
            let earlier = running.stop.borrow().and_then(|it| it.limit);
            stop.limit = earlier.into_iter().chain(stop.limit).min();
            running.stop.send_replace(Some(stop));
        }
    }

    /// Waits for the next output. A cancelled call loses nothing.
    pub(crate) async fn next(&mut self) -> Output {
        let output = tokio::select! {
            biased;
            Some((task, event)) = self.events.recv() => Output::Event(task, event),
            Some(left) = self.futures.join_next() => match left {
                Ok(last) => Output::Left(Some(last)),
                Err(error) => {
                    tracing::error!(%error, "a task panicked");
                    match self.running.iter().find(|it| it.1.future == error.id()) {
                        Some((task, _)) => Output::Event(task.clone(), TaskEvent::Ended(Outcome::panicked())),
                        None => Output::Left(None),
                    }
                }
            },
        };
        if let Output::Event(task, TaskEvent::Ended(_)) = &output {
            self.running.remove(task);
            if self.running.is_empty() {
                // Not awaited: the next task may start meanwhile.
                let children = self.context.children.clone();
                tokio::spawn(async move { children.kill_orphans().await });
            }
        }
        output
    }

    /// Drops the tasks that have not ended, and kills all remaining processes.
    pub(crate) async fn kill_all(mut self) {
        self.futures.shutdown().await;
        self.context.children.kill_orphans().await;
    }
}
