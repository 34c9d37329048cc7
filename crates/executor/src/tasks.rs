//! The one loop of all executors. It runs the tasks that the [`Machine`] starts, and returns what they report.
//!
//! An adapter passes in the requests of its resource manager, and delivers the [`Output`].

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::{Duration, UNIX_EPOCH};

use meson_mesos::executor::Update;
use meson_mesos::types::TaskId;
use meson_protocol::task::{ExecutorMessage, TaskPayload};
use tokio::sync::{mpsc, watch};
use tokio::task::JoinSet;
use tokio::time::Instant;
use tokio_util::task::AbortOnDropHandle;

use crate::machine::{Action, Input, Machine, Outcome, SHORT, Stamp};
use crate::runner::{EventSender, StopSignal, TaskEvent, wait_until};
use crate::storage::now;
use crate::task::Context;
use crate::worker;

const EVENT_QUEUE: usize = 256;

pub(crate) enum Output {
    /// Must be delivered, in this order.
    Update(Box<Update>),
    /// May be dropped: a newer one follows.
    Message(ExecutorMessage),
    /// A task has cleaned up. Contains the description of its last attempt, unless it has panicked.
    Left(Option<Box<TaskPayload>>),
}

struct Running {
    stop: watch::Sender<Option<Duration>>,
    /// The number of the last message about the task.
    sequence: u64,
}

pub(crate) struct Tasks {
    context: Arc<Context>,
    pub(crate) machine: Machine,
    running: BTreeMap<String, Running>,
    /// A task sends its last event before its future ends.
    futures: JoinSet<Box<TaskPayload>>,
    sender: mpsc::Sender<(String, TaskEvent)>,
    events: mpsc::Receiver<(String, TaskEvent)>,
    /// Tasks that were launched a moment ago, and when they are no longer [`SHORT`].
    launched: VecDeque<(Instant, TaskId)>,
    outputs: VecDeque<Output>,
    _sampling: AbortOnDropHandle<()>,
}

impl Tasks {
    pub(crate) fn new(context: Arc<Context>) -> Self {
        let (sender, events) = mpsc::channel(EVENT_QUEUE);
        Self {
            _sampling: AbortOnDropHandle::new(tokio::spawn(
                context.children.clone().sample_regularly(),
            )),
            context,
            machine: Machine::default(),
            running: BTreeMap::new(),
            futures: JoinSet::new(),
            sender,
            events,
            launched: VecDeque::new(),
            outputs: VecDeque::new(),
        }
    }

    pub(crate) fn running(&self) -> impl Iterator<Item = &String> {
        self.running.keys()
    }

    /// Returns whether no further output comes without a launch.
    pub(crate) fn is_empty(&self) -> bool {
        self.running.is_empty() && self.futures.is_empty() && self.outputs.is_empty()
    }

    /// Returns all updates that are not acknowledged. [`Self::next`] then returns only later ones.
    pub(crate) fn unacknowledged(&mut self) -> Vec<Update> {
        self.outputs.retain(|it| !matches!(it, Output::Update(_)));
        self.machine.subscription().unacknowledged_updates
    }

    pub(crate) fn decide(&mut self, input: Input) {
        for action in self.machine.decide(input, &mut stamp) {
            match action {
                Action::Run { task, payload } => {
                    let (stop, signal) = StopSignal::new();
                    self.running
                        .insert(task.value.clone(), Running { stop, sequence: 0 });
                    let events = EventSender::new(task.value.clone(), self.sender.clone());
                    self.futures
                        .spawn(worker::run(self.context.clone(), payload, signal, events));
                    // The updates of a job wait for no acknowledgement.
                    match self.context.settings.is_job {
                        true => self.decide(Input::Lasts(task)),
                        false => self.launched.push_back((Instant::now() + SHORT, task)),
                    }
                }
                Action::Stop { task, grace } => {
                    if let Some(running) = self.running.get(&task.value) {
                        running.stop.send_replace(Some(grace));
                    }
                }
                Action::Send(update) => {
                    let status = &update.status;
                    let message = status.message.as_deref().unwrap_or_default();
                    tracing::info!(task = %status.task_id, state = %status.state, message, "status update");
                    self.outputs.push_back(Output::Update(update));
                }
            }
        }
    }

    /// Waits for the next output. A cancelled call loses nothing.
    pub(crate) async fn next(&mut self) -> Output {
        loop {
            if let Some(output) = self.outputs.pop_front() {
                return output;
            }
            tokio::select! {
                biased;
                Some((task, event)) = self.events.recv() => self.on_event(TaskId::new(&*task), event),
                Some(left) = self.futures.join_next() => {
                    if let Err(error) = &left {
                        tracing::error!(%error, "a task panicked");
                        self.end_panicked();
                    }
                    self.outputs.push_back(Output::Left(left.ok()));
                }
                () = wait_until(self.launched.front().map(|(at, _)| *at)) => {
                    if let Some((_, task)) = self.launched.pop_front() {
                        self.decide(Input::Lasts(task));
                    }
                }
            }
        }
    }

    fn on_event(&mut self, task: TaskId, event: TaskEvent) {
        let mut number = || {
            let running = self.running.get_mut(&task.value)?;
            running.sequence += 1;
            Some((task.value.parse().ok()?, running.sequence))
        };
        let message = match event {
            TaskEvent::Progress(progress) => {
                number().map(|(task, sequence)| progress.into_message(task, sequence))
            }
            TaskEvent::Usage(usage) => number().map(|(task, sequence)| ExecutorMessage::Usage {
                task,
                sequence,
                usage,
            }),
            TaskEvent::Started(started) => return self.decide(Input::Started { task, started }),
            TaskEvent::Ended(outcome) => {
                self.running.remove(&task.value);
                if self.running.is_empty() {
                    // Not awaited: the next task may start meanwhile.
                    let children = self.context.children.clone();
                    tokio::spawn(async move { children.kill_orphans().await });
                }
                return self.decide(Input::Ended { task, outcome });
            }
        };
        self.outputs.extend(message.map(Output::Message));
    }

    /// A panic does not name its task. But a task that has ended no longer receives stop requests.
    fn end_panicked(&mut self) {
        let ended = self.running.iter().filter(|it| it.1.stop.is_closed());
        for task in Vec::from_iter(ended.map(|it| TaskId::new(it.0.as_str()))) {
            self.on_event(task, TaskEvent::Ended(Outcome::panicked()));
        }
    }

    /// Drops the tasks that have not ended, and kills all remaining processes.
    pub(crate) async fn kill_all(mut self) {
        self.futures.shutdown().await;
        self.context.children.kill_orphans().await;
    }
}

/// Mesos requires the time in status updates. No decision depends on it.
fn stamp() -> Stamp {
    let since = now().duration_since(UNIX_EPOCH).unwrap_or_default();
    Stamp {
        uuid: *uuid::Uuid::new_v4().as_bytes(),
        seconds: since.as_secs_f64(),
    }
}
