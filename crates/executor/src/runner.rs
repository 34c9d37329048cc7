//! The interface between the worker of a task and the code that runs its process or container: stop requests
//! go in, events and a result come out.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use meson_protocol::task::{Started, Usage};
use tokio::sync::{mpsc, watch};
use tokio::time::{Instant, Interval, MissedTickBehavior, interval_at, sleep, sleep_until};

use crate::failure::Exit;
use crate::machine::Outcome;
use crate::progress::Progress;

/// The pause between two events with the resource usage of an attempt.
const USAGE_EVERY: Duration = Duration::from_secs(5);

/// An event of a task. The loop of the executor receives it with the id of the task.
#[derive(Debug)]
pub enum TaskEvent {
    /// The process or the container runs.
    Started(Started),
    /// This event may be dropped: a newer one follows.
    Progress(Progress),
    /// The usage until now. This event may be dropped: a newer one follows.
    Usage(Usage),
    /// The attempt has ended, and none of its processes is left.
    Ended(Outcome),
}

/// Sends the events of one task. Cheap to clone.
#[derive(Debug, Clone)]
pub struct EventSender {
    task: String,
    events: mpsc::Sender<(String, TaskEvent)>,
    /// The last progress that the step has written itself.
    step_progress: Arc<Mutex<Option<Progress>>>,
    /// The page of the Spark driver.
    url: Arc<Mutex<Option<String>>>,
    has_started: Arc<AtomicBool>,
}

impl EventSender {
    pub fn new(task: String, events: mpsc::Sender<(String, TaskEvent)>) -> Self {
        Self {
            task,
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

    /// Drops the event if the channel is full.
    fn try_send(&self, event: TaskEvent) {
        let _ = self.events.try_send((self.task.clone(), event));
    }

    pub fn usage(&self, usage: Usage) {
        self.try_send(TaskEvent::Usage(usage));
    }

    /// Sends progress that the step has written to `MESON_PROGRESS`.
    pub fn step_progress(&self, mut progress: Progress) {
        progress.url.clone_from(&lock(&self.url));
        *lock(&self.step_progress) = Some(progress.clone());
        self.try_send(TaskEvent::Progress(progress));
    }

    /// Sends the progress of a download or upload.
    pub fn transfer_progress(&self, progress: Progress) {
        self.try_send(TaskEvent::Progress(progress));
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
        self.try_send(TaskEvent::Progress(progress));
    }
}

fn lock<T>(mutex: &Mutex<T>) -> std::sync::MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Receives the requests to stop a task.
#[derive(Debug)]
pub struct StopSignal(watch::Receiver<Option<Duration>>);

impl StopSignal {
    /// Creates a signal and its sender. The sender sets the grace period: the time between SIGTERM and SIGKILL.
    /// It can set a shorter one later.
    pub fn new() -> (watch::Sender<Option<Duration>>, Self) {
        let (sender, receiver) = watch::channel(None);
        (sender, Self(receiver))
    }

    /// Waits for the next request, and returns its grace period.
    pub async fn requested(&mut self) -> Duration {
        loop {
            if self.0.changed().await.is_err() {
                // The sender is gone, so there will be no request.
                return std::future::pending().await;
            }
            if let Some(grace) = *self.0.borrow_and_update() {
                return grace;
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

/// Returns the ticks at which a runner reports the usage of its attempt.
pub fn usage_ticks() -> Interval {
    let mut ticks = interval_at(Instant::now() + USAGE_EVERY, USAGE_EVERY);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    ticks
}
