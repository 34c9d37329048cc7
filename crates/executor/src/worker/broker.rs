//! The requests of a worker to the broker of its pool. See [`meson_protocol::worker`].

use std::sync::{Mutex, MutexGuard};
use std::time::Duration;

use bytes::Bytes;
use meson_core::ids::TaskId;
use meson_protocol::task::{TaskResult, WorkerTerms};
use meson_protocol::worker::{MAX_WORKER_BYTES, Success, WorkerAnswer, WorkerRequest};
use tokio::sync::Notify;
use tokio::time::{Instant, timeout};

use crate::client::coordinators::{self, Coordinators};
use crate::client::retry::Retry;
use crate::mutex::lock;
use crate::telemetry::logs::batch::Batch;
use crate::worker::window::Window;

/// A worker without a window ends if no coordinator answers for this time. The resource manager then keeps its result.
const ANSWER_WITHIN: Duration = Duration::from_secs(3);

/// A window, between the loop that runs its attempts and the one that reports them.
pub(crate) struct SharedWindow {
    state: Mutex<Window>,
    opened: Instant,
    pub(crate) answered: Notify,
    pub(crate) drained: Notify,
}

impl SharedWindow {
    pub(crate) fn new() -> Self {
        Self {
            state: Mutex::default(),
            opened: Instant::now(),
            answered: Notify::new(),
            drained: Notify::new(),
        }
    }

    pub(crate) fn lock(&self) -> MutexGuard<'_, Window> {
        lock(&self.state)
    }

    pub(crate) fn now(&self) -> u64 {
        self.opened.elapsed().as_millis() as u64
    }
}

#[derive(Clone)]
pub(crate) struct Broker {
    coordinators: Coordinators,
    terms: WorkerTerms,
    worker: TaskId,
    pub(crate) last_start: Instant,
}

enum RequestError {
    /// A repetition would fail too.
    Refused(String),
    Failed(String),
}

impl Broker {
    pub(crate) fn new(coordinators: Coordinators, terms: WorkerTerms, worker: TaskId) -> Self {
        Self {
            last_start: Instant::now() + terms.life.to_std(),
            coordinators,
            terms,
            worker,
        }
    }

    /// Reports a success, and waits for a decision. `None`: there is no answer.
    pub(crate) async fn next(
        &self,
        succeeded: TaskId,
        result: Bytes,
        micros: u64,
    ) -> Option<WorkerAnswer> {
        let request = WorkerRequest {
            pool: self.terms.pool.clone(),
            succeeded,
            result,
            micros: self.terms.allows_window.then_some(micros),
            window: None,
        };
        let new_retry = || Retry::within(ANSWER_WITHIN, ANSWER_WITHIN / 4);
        let mut retry = new_retry();
        loop {
            match self.ask(&request).await {
                Ok(WorkerAnswer::Wait) => retry = new_retry(),
                Ok(answer) => return Some(answer),
                Err(RequestError::Refused(error) | RequestError::Failed(error)) => {
                    if !retry.wait().await {
                        tracing::warn!(error, "the worker ends: its broker does not answer");
                        return None;
                    }
                }
            }
        }
    }

    /// Sends the reports of a window, one at a time, each after the logs of its successes. Never returns.
    pub(crate) async fn send_reports(&self, window: &SharedWindow, logs: &Batch) {
        loop {
            let pause = window.lock().report_at().saturating_sub(window.now());
            if pause > 0 {
                let _ = timeout(Duration::from_millis(pause), window.drained.notified()).await;
                continue;
            }
            let mut report = window.lock().report(window.now());
            logs.flush().await;
            if logs.is_late() {
                // The waiting logs need memory.
                window.lock().close();
                report
                    .successes
                    .iter_mut()
                    .for_each(|it| note_late_log(it, logs));
            }
            let request =
                WorkerRequest::of_window(self.terms.pool.clone(), self.worker.clone(), report);
            let answer = self.ask(&request).await;
            match &answer {
                Err(RequestError::Refused(error)) => {
                    tracing::warn!(error, "the worker ends: its report was refused");
                    window.lock().stop();
                    return std::future::pending().await;
                }
                Err(RequestError::Failed(error)) => {
                    tracing::debug!(error, "cannot report a window")
                }
                Ok(_) => {}
            }
            window.lock().answer(answer.ok(), window.now());
            window.answered.notify_one();
        }
    }

    async fn ask(&self, request: &WorkerRequest) -> Result<WorkerAnswer, RequestError> {
        let body = request.encode().map(Bytes::from);
        let body = body.map_err(|error| RequestError::Refused(error.to_string()))?;
        let response = self
            .coordinators
            .call("worker", |client, url| client.post(url).body(body.clone()));
        let response = response.await.map_err(RequestError::Failed)?;
        if !response.status().is_success() {
            return Err(RequestError::Refused(
                coordinators::short_body(response).await,
            ));
        }
        let answer = coordinators::body(response, MAX_WORKER_BYTES).await;
        let answer = answer.map_err(RequestError::Failed)?;
        WorkerAnswer::decode(&answer).map_err(|error| RequestError::Failed(error.to_string()))
    }
}

fn note_late_log(success: &mut Success, logs: &Batch) {
    if let Some(bytes) = logs.late_bytes(&success.task)
        && let Ok(mut result) = TaskResult::decode(&success.result)
    {
        result.late_log = Some(bytes);
        if let Ok(encoded) = result.encode() {
            success.result = encoded.into();
        }
    }
}
