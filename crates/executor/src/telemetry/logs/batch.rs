//! Sends the logs of the short attempts in a window together, before their results.
//!
//! The rules are those of a single upload: a result waits for its log unless the upload fails, and it always waits for its metrics.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use bytes::Bytes;
use meson_core::ids::TaskId;
use meson_protocol::logs::{MAX_WHOLE_BYTES, WholeLog, WholeLogs};
use tokio::sync::watch;
use tokio_util::task::TaskTracker;

use super::upload::LONGEST_PAUSE;
use super::{RETRY_FOR, while_working};
use crate::client::coordinators::{Coordinators, short_body};
use crate::client::retry::Retry;
use crate::mutex::lock;

/// The room for the id, the token and the names of an attempt in a request.
const FRAME_BYTES: usize = 2 << 10;

/// Cheap to clone.
#[derive(Clone)]
pub struct Batch {
    state: Arc<Mutex<State>>,
    tracker: TaskTracker,
}

#[derive(Default)]
struct State {
    unsent: Vec<Request>,
    sent: Vec<Sent>,
}

/// The logs of attempts of one run.
struct Request {
    /// Those of the first attempt.
    coordinators: Coordinators,
    logs: Vec<WholeLog>,
    bytes: usize,
}

/// A request that has not succeeded yet.
#[derive(Clone)]
struct Sent {
    /// Its attempts, with the sizes of stdout and stderr together.
    sizes: Arc<BTreeMap<TaskId, u64>>,
    has_summary: bool,
    /// False after a failure. It is closed when the coordinators have the logs, or will never get them.
    is_working: watch::Receiver<bool>,
}

impl Sent {
    /// Returns whether the logs have not reached the store.
    fn is_late(&self) -> bool {
        self.is_open() || !*self.is_working.borrow()
    }

    fn is_open(&self) -> bool {
        self.is_working.has_changed().is_ok()
    }
}

impl Batch {
    /// Its requests run in `tracker`, and can outlast the window.
    pub fn new(tracker: &TaskTracker) -> Self {
        Self {
            state: Arc::default(),
            tracker: tracker.clone(),
        }
    }

    pub(super) fn add(&self, log: WholeLog, coordinators: &Coordinators) {
        let bytes: usize = log
            .streams
            .values()
            .chain(&log.summary)
            .map(Bytes::len)
            .sum();
        if bytes == 0 {
            return;
        }
        let (unsent, bytes) = (&mut lock(&self.state).unsent, bytes + FRAME_BYTES);
        let fits = |it: &&mut Request| {
            it.logs[0].task.run == log.task.run && it.bytes + bytes <= MAX_WHOLE_BYTES
        };
        match unsent.iter_mut().rfind(fits) {
            Some(request) => {
                request.logs.push(log);
                request.bytes += bytes;
            }
            None => unsent.push(Request {
                coordinators: coordinators.clone(),
                logs: vec![log],
                bytes,
            }),
        }
    }

    /// Sends the logs that were added, and waits until their results may be reported. It can be dropped at any time.
    pub async fn flush(&self) {
        let sent = {
            let state = &mut *lock(&self.state);
            state
                .sent
                .extend(state.unsent.drain(..).map(|it| self.start(it)));
            state.sent.clone()
        };
        for mut request in sent {
            match request.has_summary {
                true => while request.is_working.changed().await.is_ok() {},
                false => while_working(&mut request.is_working).await,
            }
        }
        lock(&self.state).sent.retain(Sent::is_late);
    }

    /// Returns whether results wait for their metrics.
    pub fn delays_results(&self) -> bool {
        lock(&self.state)
            .sent
            .iter()
            .any(|it| it.has_summary && it.is_open())
    }

    /// Returns whether a log that was sent has not reached the store.
    pub fn is_late(&self) -> bool {
        !lock(&self.state).sent.is_empty()
    }

    /// Returns the size of an attempt's log, if it was sent and has not reached the store.
    pub fn late_bytes(&self, task: &TaskId) -> Option<u64> {
        let state = lock(&self.state);
        let mut late = state.sent.iter().filter(|it| it.is_late());
        late.find_map(|it| it.sizes.get(task).copied())
    }

    fn start(
        &self,
        Request {
            coordinators, logs, ..
        }: Request,
    ) -> Sent {
        let size = |log: &WholeLog| {
            let visible = ["stdout", "stderr"]
                .into_iter()
                .filter_map(|it| log.streams.get(it));
            (log.task.clone(), visible.map(|it| it.len() as u64).sum())
        };
        let (working, is_working) = watch::channel(true);
        let sent = Sent {
            sizes: Arc::new(logs.iter().map(size).collect()),
            has_summary: logs.iter().any(|it| it.summary.is_some()),
            is_working,
        };
        self.tracker.spawn(async move {
            let stored = send(&coordinators, WholeLogs(logs), &working).await;
            working.send_replace(stored.is_ok());
            if let Err(error) = stored {
                tracing::warn!(
                    task = coordinators.task(),
                    error,
                    "the logs of short attempts are lost"
                );
            }
        });
        sent
    }
}

async fn send(
    coordinators: &Coordinators,
    logs: WholeLogs,
    is_working: &watch::Sender<bool>,
) -> Result<(), String> {
    let body = Bytes::from(logs.encode().map_err(|error| error.to_string())?);
    let mut retry = Retry::within(RETRY_FOR, LONGEST_PAUSE);
    loop {
        let response = coordinators.call("logs", |client, url| client.post(url).body(body.clone()));
        let error = match response.await {
            Ok(response) if response.status().is_success() => return Ok(()),
            Ok(response) => return Err(short_body(response).await),
            Err(error) => error,
        };
        is_working.send_replace(false);
        if !retry.wait().await {
            return Err(error);
        }
    }
}
