//! The interface between the worker of a task and the code that runs its process or container: stop requests
//! go in, events and a result come out.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use meson_core::ids::TaskId;
use meson_protocol::task::{ExecutorMessage, Started, Usage};
use tokio::sync::{mpsc, watch};
use tokio::time::{Instant, sleep, sleep_until};

use crate::attempt::outcome::Outcome;
use crate::attempt::progress::Progress;
use crate::failure::{Exit, TaskFailure};
use crate::mutex::lock;

/// The time between SIGTERM and SIGKILL if neither the kill request nor the task sets it.
pub const DEFAULT_GRACE: Duration = Duration::from_secs(5);

/// An event of a task. The loop of the executor receives it with the id of the task.
#[derive(Debug)]
pub enum TaskEvent {
    /// The process or the container runs.
    Started(Started),
    /// Progress or usage. This event may be dropped: a newer one follows.
    Message(ExecutorMessage),
    /// The attempt has ended, and none of its processes is left.
    Ended(Outcome),
}

/// Sends the events of one task. Cheap to clone.
#[derive(Debug, Clone)]
pub struct EventSender {
    task: String,
    id: TaskId,
    /// The number of the last message.
    sequence: Arc<AtomicU64>,
    events: mpsc::Sender<(String, TaskEvent)>,
    /// The last progress that the step has written itself.
    step_progress: Arc<Mutex<Option<Progress>>>,
    /// The page of the Spark driver.
    url: Arc<Mutex<Option<String>>>,
    has_started: Arc<AtomicBool>,
}

impl EventSender {
    pub fn new(task: &TaskId, events: mpsc::Sender<(String, TaskEvent)>) -> Self {
        Self {
            task: task.to_string(),
            id: task.clone(),
            sequence: Arc::default(),
            events,
            step_progress: Arc::default(),
            url: Arc::default(),
            has_started: Arc::default(),
        }
    }

    /// Returns the id of the task.
    pub fn task(&self) -> &str {
        &self.task
    }

    pub(crate) async fn send(&self, event: TaskEvent) {
        if self.events.send((self.task.clone(), event)).await.is_err() {
            tracing::debug!(
                task = self.task,
                "dropped an event: the executor is exiting"
            );
        }
    }

    pub(crate) fn has_started(&self) -> bool {
        self.has_started.load(Ordering::Relaxed)
    }

    pub async fn started(&self, started: Started) {
        self.has_started.store(true, Ordering::Relaxed);
        self.send(TaskEvent::Started(started)).await;
    }

    pub async fn ended(&self, outcome: Outcome) {
        self.send(TaskEvent::Ended(outcome)).await;
    }

    /// Drops the message if the channel is full.
    fn try_send(&self, message: impl FnOnce(TaskId, u64) -> ExecutorMessage) {
        let sequence = self.sequence.fetch_add(1, Ordering::Relaxed) + 1;
        let event = TaskEvent::Message(message(self.id.clone(), sequence));
        let _ = self.events.try_send((self.task.clone(), event));
    }

    pub fn usage(&self, usage: Usage) {
        self.try_send(|task, sequence| ExecutorMessage::Usage {
            task,
            sequence,
            usage,
        });
    }

    /// Sends progress that the step has written to `MESON_PROGRESS`.
    pub fn step_progress(&self, mut progress: Progress) {
        progress.url.clone_from(&lock(&self.url));
        *lock(&self.step_progress) = Some(progress.clone());
        self.progress(progress);
    }

    pub fn progress(&self, progress: Progress) {
        self.try_send(|task, sequence| progress.into_message(task, sequence));
    }

    /// Sends progress of the Spark driver. If the step writes its own progress, only a new URL is sent.
    pub fn spark_progress(&self, mut progress: Progress) {
        let url_changed = {
            let mut url = lock(&self.url);
            let changed = *url != progress.url;
            url.clone_from(&progress.url);
            changed
        };
        if let Some(step) = lock(&self.step_progress).clone() {
            if !url_changed {
                return;
            }
            progress = Progress {
                url: progress.url,
                ..step
            };
        }
        self.progress(progress);
    }
}

/// A request to stop a task.
#[derive(Debug, Clone, Copy)]
pub struct Stop {
    /// The time between SIGTERM and SIGKILL.
    pub grace: Duration,
    /// The latest time for SIGKILL. It limits the notice and `grace` together.
    pub limit: Option<Instant>,
}

impl From<Duration> for Stop {
    fn from(grace: Duration) -> Self {
        Self { grace, limit: None }
    }
}

/// Receives the requests to stop a task.
#[derive(Debug)]
pub struct StopSignal(watch::Receiver<Option<Stop>>);

impl StopSignal {
    /// Creates a signal and its sender. A later request can shorten the times of an earlier one.
    pub fn new() -> (watch::Sender<Option<Stop>>, Self) {
        let (sender, receiver) = watch::channel(None);
        (sender, Self(receiver))
    }

    /// Returns the limit of the latest request.
    pub fn limit(&self) -> Option<Instant> {
        self.0.borrow().and_then(|stop| stop.limit)
    }

    /// Waits for the next request, and returns its grace period.
    pub async fn requested(&mut self) -> Duration {
        loop {
            if self.0.changed().await.is_err() {
                // The sender is gone, so there will be no request.
                return std::future::pending().await;
            }
            if let Some(Stop { grace, limit }) = *self.0.borrow_and_update() {
                let left = limit.map(|at| at.saturating_duration_since(Instant::now()));
                return left.map_or(grace, |left| left.min(grace));
            }
        }
    }
}

/// Why a process or a container ended.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum EndCause {
    Exited {
        exit: Exit,
        /// The message for the user if the kernel killed it because of its memory.
        out_of_memory: Option<String>,
    },
    /// A stop was requested.
    Stopped,
    TimedOut,
    /// The executor stopped it because of its memory. Contains the message for the user.
    OutOfMemory(String),
    /// The executor can no longer watch it.
    Lost(TaskFailure),
}

/// The processes or the container of an attempt, as its supervisor sees them.
pub(crate) trait Supervised {
    /// Waits until it ends by itself. A cancelled call loses nothing.
    async fn ended(&mut self) -> EndCause;
    /// Sends SIGTERM, and SIGKILL after the grace period. A further stop request can shorten it.
    async fn terminate(&mut self, grace: Duration, stop: &mut StopSignal);
    /// Measures it now, in case it ends before a regular sample.
    async fn sample(&mut self);
    /// Returns whether [`Self::excess_memory`] must be called regularly.
    fn is_watched(&self) -> bool;
    /// Returns the memory of the step if it was above the limit for too long. Each call counts as a sample.
    async fn excess_memory(&mut self) -> Option<u64>;
    /// Returns the usage until now. `wall` is the time since the start.
    fn usage(&self, wall: Duration) -> Usage;
}

/// The result of running a process or a container.
#[derive(Debug, Clone)]
pub struct RunResult {
    pub cause: EndCause,
    pub usage: Usage,
}

impl RunResult {
    /// The result if a stop was requested before anything ran.
    pub fn not_started() -> Self {
        Self {
            cause: EndCause::Stopped,
            usage: Usage::default(),
        }
    }
}

/// Waits for `limit`, or forever if it is `None`.
pub async fn wait_for(limit: Option<Duration>) {
    match limit {
        Some(limit) => sleep(limit).await,
        None => std::future::pending().await,
    }
}

/// Waits until `time`, or forever if it is `None`.
pub async fn wait_until(time: Option<Instant>) {
    match time {
        Some(time) => sleep_until(time).await,
        None => std::future::pending().await,
    }
}
