//! Runs the attempts of one task. If its description allows it, the task becomes a worker: it reports each success to the
//! broker, and gets the next attempt. See [`meson_protocol::worker`].
//!
//! The resource manager sees one task that starts with the first attempt and ends with the last one. A failure ends the
//! task, because only the resource manager knows whether it has caused the failure.

use std::sync::Arc;
use std::time::Duration;

use meson_core::ids::TaskId;
use meson_protocol::task::{ExecutorMessage, TaskPayload, TaskResult, WorkerTerms};
use meson_protocol::worker::{MAX_WORKER_BYTES, WorkerAnswer, WorkerRequest};
use tokio::sync::mpsc;
use tokio::time::Instant;

use crate::coordinators::{self, Coordinators, REQUEST_TIMEOUT};
use crate::leftovers::Leftovers;
use crate::machine::Outcome;
use crate::pod;
use crate::retry::Retry;
use crate::runner::{EventSender, StopSignal, TaskEvent};
use crate::task::{self, Context};

/// A worker ends if no coordinator answers for this time. The resource manager then keeps its result.
const ANSWER_WITHIN: Duration = Duration::from_secs(3);
const EVENT_QUEUE: usize = 16;

/// Runs a task to its end. Returns the description of its last attempt.
pub async fn run(
    context: Arc<Context>,
    mut payload: Box<TaskPayload>,
    mut stop: StopSignal,
    events: EventSender,
) -> Box<TaskPayload> {
    let broker = payload.worker.clone().and_then(|terms| {
        let coordinators = Coordinators::of(&context.http, &payload, events.task()).ok()?;
        Some(Broker::new(coordinators, terms))
    });
    let Some(broker) = broker else {
        task::run(context, payload.clone(), stop, events).await;
        return payload;
    };
    let leftovers = context.settings.in_pod.then(Leftovers::of_pod);
    let first = payload.spec.task.clone();
    loop {
        let task = payload.spec.task.clone();
        let is_first = task == first;
        let (mut outcome, is_stopped) =
            attempt(&context, &payload, &mut stop, is_first.then_some(&events)).await;
        let (Outcome::Completed(result) | Outcome::Killed(result)) = &mut outcome;
        result.attempt = (!is_first).then(|| task.clone());
        if let (Outcome::Completed(result), false) = (&mut outcome, is_stopped)
            && result.failure.is_none()
            && result.late_log.is_none()
            && !context.ends_soon.is_cancelled()
        {
            let next = tokio::select! {
                next = broker.next(task, result) => next,
                _ = stop.requested() => None,
            };
            if let Some(next) = next {
                context.storage.expect_reuse();
                context.children.kill_orphans().await;
                if let Some(leftovers) = &leftovers {
                    leftovers.delete(&payload.spec, &next.spec).await;
                }
                payload = next;
                continue;
            }
        }
        events.ended(outcome).await;
        return payload;
    }
}

/// Runs one attempt. Returns its outcome, and whether a stop was requested.
///
/// `events` belong to the task, so only the first attempt has them. The others send their progress to a coordinator.
async fn attempt(
    context: &Arc<Context>,
    payload: &TaskPayload,
    stop: &mut StopSignal,
    events: Option<&EventSender>,
) -> (Outcome, bool) {
    let task = &payload.spec.task;
    let (sender, mut received) = mpsc::channel(EVENT_QUEUE);
    let (stop_attempt, signal) = StopSignal::new();
    let sender = EventSender::new(task.to_string(), sender);
    let payload_of_run = Box::new(payload.clone());
    // It deletes the files of the attempt after its last event.
    tokio::spawn(task::run(context.clone(), payload_of_run, signal, sender));
    let (mut messages, mut sequence) = (None, 0);
    loop {
        let event = tokio::select! {
            event = received.recv() => event.map(|(_, event)| event),
            grace = stop.requested() => {
                stop_attempt.send_replace(Some(grace));
                continue;
            }
        };
        sequence += 1;
        let message = match (event, events) {
            (None, _) => return (Outcome::panicked(), true),
            (Some(TaskEvent::Ended(outcome)), _) => {
                return (outcome, stop_attempt.borrow().is_some());
            }
            (Some(event), Some(events)) => {
                events.send(event).await;
                continue;
            }
            (Some(TaskEvent::Started(_)), None) => continue,
            (Some(TaskEvent::Progress(progress)), None) => {
                progress.into_message(task.clone(), sequence)
            }
            (Some(TaskEvent::Usage(usage)), None) => ExecutorMessage::Usage {
                task: task.clone(),
                sequence,
                usage,
            },
        };
        if messages.is_none() {
            let coordinators = Coordinators::of(&context.http, payload, &task.to_string());
            messages = coordinators.ok().map(pod::send_messages);
        }
        // Messages may get lost.
        if let Some(to) = &messages {
            let _ = to.try_send(message);
        }
    }
}

/// The broker of a worker's pool.
struct Broker {
    coordinators: Coordinators,
    pool: String,
    last_start: Instant,
}

impl Broker {
    fn new(coordinators: Coordinators, terms: WorkerTerms) -> Self {
        Self {
            coordinators,
            pool: terms.pool,
            last_start: Instant::now() + terms.life.to_std(),
        }
    }

    /// Reports a success, and waits for the next attempt. `None`: the task ends. If the result is committed, its outputs
    /// are removed, because their attempt has no right to store them any more.
    async fn next(&self, succeeded: TaskId, result: &mut TaskResult) -> Option<Box<TaskPayload>> {
        if Instant::now() >= self.last_start {
            return None;
        }
        let request = WorkerRequest {
            pool: self.pool.clone(),
            result: result.encode().ok()?.into(),
            succeeded,
        };
        let body = bytes::Bytes::from(request.encode().ok()?);
        let new_retry = || Retry::within(ANSWER_WITHIN, ANSWER_WITHIN / 4);
        let mut retry = new_retry();
        loop {
            match self.ask(&body).await {
                Ok(WorkerAnswer::Run(payload)) => {
                    return TaskPayload::decode(&payload).ok().map(Box::new);
                }
                Ok(WorkerAnswer::Wait) => retry = new_retry(),
                Ok(WorkerAnswer::Leave { is_committed }) => {
                    if is_committed {
                        result.outputs.clear();
                    }
                    return None;
                }
                Err(error) if !retry.wait().await => {
                    tracing::warn!(error, "the worker ends: its broker does not answer");
                    return None;
                }
                Err(_) => {}
            }
        }
    }

    async fn ask(&self, body: &bytes::Bytes) -> Result<WorkerAnswer, String> {
        let path = format!("/v1/tasks/{}/worker", self.coordinators.task());
        let response = self.coordinators.request(REQUEST_TIMEOUT, |client, url| {
            client.post(format!("{url}{path}")).body(body.clone())
        });
        let response = response.await?;
        if !response.status().is_success() {
            return Err(coordinators::short_body(response).await);
        }
        let answer = coordinators::body(response, MAX_WORKER_BYTES).await?;
        WorkerAnswer::decode(&answer).map_err(|error| error.to_string())
    }
}
