//! Runs the attempts of one task. If its description allows it, the task becomes a worker: it reports each success to the
//! broker, and gets the next attempt. See [`meson_protocol::worker`].
//!
//! The resource manager sees one task that starts with the first attempt and ends with the last one. A failure ends the
//! task, because only the resource manager knows whether it has caused the failure.

pub(crate) mod broker;
pub(crate) mod leftovers;
pub(crate) mod messages;
pub mod window;

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use meson_protocol::task::TaskPayload;
use meson_protocol::worker::WorkerAnswer;
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep, timeout};

use crate::attempt::outcome::Outcome;
use crate::attempt::runner::{EventSender, Stop, StopSignal, TaskEvent};
use crate::client::coordinators::Coordinators;
use crate::task::{self, Context};
use crate::telemetry::logs::KILLED_WAITS;
use crate::telemetry::logs::batch::Batch;
use crate::worker::broker::{Broker, SharedWindow};
use crate::worker::leftovers::Leftovers;

/// How often a worker without an attempt checks the time limits of its window.
const LOOK_AGAIN: Duration = Duration::from_millis(250);
const EVENT_QUEUE: usize = 16;

/// Runs a task to its end. Returns the description of its last attempt.
pub async fn run(
    context: Arc<Context>,
    mut payload: Box<TaskPayload>,
    stop: StopSignal,
    events: EventSender,
) -> Box<TaskPayload> {
    let broker = payload.worker.clone().and_then(|terms| {
        let coordinators = Coordinators::of(&context.http, &payload, events.task()).ok()?;
        Some(Broker::new(coordinators, terms, payload.spec.task.clone()))
    });
    let Some(broker) = broker else {
        task::run(context, payload.clone(), stop, events, None).await;
        return payload;
    };
    let mut worker = Worker {
        leftovers: context.settings.in_pod.then(Leftovers::of_pod),
        context,
        broker,
        stop,
        events: events.clone(),
        batch: None,
    };
    let outcome = Box::pin(worker.run(&mut payload)).await;
    events.ended(outcome).await;
    payload
}

struct Worker {
    context: Arc<Context>,
    leftovers: Option<Leftovers>,
    broker: Broker,
    stop: StopSignal,
    /// Those of the task.
    events: EventSender,
    /// Gets the logs of short attempts in a window.
    batch: Option<Batch>,
}

/// The end of an attempt in a worker.
struct Ended {
    outcome: Outcome,
    is_stopped: bool,
    micros: u64,
}

impl Ended {
    /// Returns the result for the broker. `None`: it goes through the resource manager.
    fn success(&self) -> Option<Bytes> {
        let Outcome::Completed(result) = &self.outcome else {
            return None;
        };
        let is_plain = !self.is_stopped && result.failure.is_none() && result.late_log.is_none();
        is_plain.then(|| result.encode().ok().map(Bytes::from))?
    }
}

impl Worker {
    /// Runs one attempt after the other. `payload` is always the description of the last one.
    async fn run(&mut self, payload: &mut TaskPayload) -> Outcome {
        let mut last = self.attempt(payload, true).await;
        while let Some(result) = last.success().filter(|_| self.may_stay()) {
            let answer = tokio::select! {
                answer = self.broker.next(payload.spec.task.clone(), result, last.micros) => answer,
                _ = self.stop.requested() => break,
            };
            match answer {
                Some(WorkerAnswer::Run(next)) => match TaskPayload::decode(&next) {
                    Ok(next) => last = self.next_attempt(payload, next).await,
                    Err(_) => break,
                },
                Some(WorkerAnswer::Window(_)) => {
                    let (window, broker) = (SharedWindow::new(), self.broker.clone());
                    let batch = Batch::new(&self.context.log_uploads);
                    self.batch = Some(batch.clone());
                    tokio::select! {
                        () = Box::pin(self.run_window(&window, payload, &mut last)) => {}
                        () = broker.send_reports(&window, &batch) => {}
                    }
                    let is_stopped = window.lock().is_stopped();
                    self.finish_batch(&batch, is_stopped).await;
                    let late_log = &mut last.outcome.result().late_log;
                    *late_log = late_log.or(batch.late_bytes(&payload.spec.task));
                    window.lock().conclude(last.outcome.result());
                    break;
                }
                Some(WorkerAnswer::Leave { is_committed: true }) => {
                    // The attempt has no right to store them any more.
                    last.outcome.result().outputs.clear();
                    break;
                }
                _ => break,
            }
        }
        last.outcome
    }

    /// Runs the attempts of a window until the task ends.
    async fn run_window(
        &mut self,
        window: &SharedWindow,
        payload: &mut TaskPayload,
        last: &mut Ended,
    ) {
        while !window.lock().is_over(window.now()) {
            if !self.may_stay() {
                window.lock().close();
            }
            if self.batch.as_ref().is_some_and(Batch::delays_results) {
                window.lock().keep_results();
            }
            let next = window.lock().begin(window.now());
            let Some(next) = next else {
                window.drained.notify_one();
                tokio::select! {
                    biased;
                    _ = self.stop.requested() => window.lock().stop(),
                    () = window.answered.notified() => {}
                    () = sleep(LOOK_AGAIN) => {}
                }
                continue;
            };
            *last = self.next_attempt(payload, *next).await;
            match last.success() {
                Some(result) => window.lock().succeed(result, last.micros),
                None => window.lock().end_with_current(),
            }
            if last.is_stopped {
                window.lock().stop();
            }
        }
    }

    /// Sends the last logs. After a request to stop, it waits only for a moment.
    async fn finish_batch(&mut self, batch: &Batch, is_stopped: bool) {
        if !is_stopped {
            tokio::select! {
                () = batch.flush() => return,
                _ = self.stop.requested() => {}
            }
        }
        let _ = timeout(KILLED_WAITS, batch.flush()).await;
    }

    fn may_stay(&self) -> bool {
        Instant::now() < self.broker.last_start && !self.context.ends_soon.is_cancelled()
    }

    async fn next_attempt(&mut self, payload: &mut TaskPayload, next: TaskPayload) -> Ended {
        self.context.storage.expect_reuse();
        self.context.children.kill_orphans().await;
        if let Some(leftovers) = &self.leftovers {
            leftovers.delete(&payload.spec, &next.spec).await;
        }
        *payload = next;
        let mut ended = self.attempt(payload, false).await;
        ended.outcome.result().attempt = Some(payload.spec.task.clone());
        ended
    }

    /// Runs one attempt.
    ///
    /// `events` belong to the task, so only the first attempt uses them. The others send their progress to a coordinator,
    /// unless the broker needs it to start more async steps.
    async fn attempt(&mut self, payload: &TaskPayload, is_first: bool) -> Ended {
        let start = Instant::now();
        let (context, stop, events) = (&self.context, &mut self.stop, &self.events);
        let (sender, mut received) = mpsc::channel(EVENT_QUEUE);
        let (stop_attempt, signal) = StopSignal::new();
        let sender = EventSender::new(&payload.spec.task, sender);
        let payload_of_run = Box::new(payload.clone());
        let terms = payload.worker.as_ref().filter(|it| it.allows_whole_logs);
        let batch = terms.and(self.batch.clone());
        // It deletes the files of the attempt after its last event.
        tokio::spawn(task::run(
            context.clone(),
            payload_of_run,
            signal,
            sender,
            batch,
        ));
        let mut messages = None;
        let is_for_broker = payload.spec.resources.is_for_waiting() && !context.settings.is_job;
        let (outcome, is_stopped) = loop {
            let event = tokio::select! {
                event = received.recv() => event.map(|(_, event)| event),
                grace = stop.requested() => {
                    stop_attempt.send_replace(Some(Stop { grace, limit: stop.limit() }));
                    continue;
                }
            };
            match (event, is_first) {
                (None, _) => break (Outcome::panicked(), true),
                (Some(TaskEvent::Ended(outcome)), _) => {
                    break (outcome, stop_attempt.borrow().is_some());
                }
                (Some(event), true) => events.send(event).await,
                (Some(event @ TaskEvent::Message(_)), false) if is_for_broker => {
                    events.send(event).await
                }
                (Some(TaskEvent::Started(_)), false) => {}
                (Some(TaskEvent::Message(message)), false) => {
                    let connect = || messages::sender(&context.http, payload);
                    if let Some(to) = messages.get_or_insert_with(connect) {
                        let _ = to.try_send(message);
                    }
                }
            }
        };
        let micros = start.elapsed().as_micros() as u64;
        Ended {
            outcome,
            is_stopped,
            micros,
        }
    }
}
