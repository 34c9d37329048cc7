//! The output of steps: stdout and stderr.
//!
//! [`capture`] copies the output to files in the sandbox. [`upload`] follows these files and sends new bytes to a
//! coordinator. So a step never waits for a coordinator. The files keep at least 1 GiB that is not uploaded. If older
//! bytes are deleted, readers of the log see the size of the gap.
//!
//! The output of a short attempt in a window gets no file and no request of its own: it goes into a [`batch`].

use std::path::Path;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bytes::Bytes;
use meson_protocol::logs::{COLLECT_FOR, WholeLog};
use meson_protocol::task::TaskPayload;
use tokio::sync::{Mutex, watch};
use tokio::time::{sleep, timeout};
use tokio_util::task::TaskTracker;

use self::batch::Batch;
use self::capture::{HELD_BYTES, Log, Order, Stream};
use self::upload::{Source, Upload};
use crate::client::coordinators::Coordinators;
use crate::settings::Settings;

pub mod batch;
pub mod capture;
pub mod upload;

/// An executor that must exit waits this long for its uploads.
pub const FINISH_WITHIN: Duration = Duration::from_secs(10);
/// After the end of a stream, an upload is repeated for this time. Coordinators accept it for two hours.
pub const RETRY_FOR: Duration = Duration::from_secs(90 * 60);
/// The result of a task waits this long for one request with its log.
const STALLED_AFTER: Duration = Duration::from_secs(3);
/// The end of a killed task waits this long for all of them, because its agent may be shutting down.
pub const KILLED_WAITS: Duration = Duration::from_millis(250);

/// The output streams of a task, and their uploads.
pub(crate) struct Logs {
    pub(crate) stdout: Log,
    pub(crate) stderr: Log,
    pub(crate) metrics: Log,
    /// `None`: both streams are one log.
    order: Option<Log>,
    coordinators: Coordinators,
    tracker: TaskTracker,
    /// See [`Upload::is_working`]. Each is closed at the end of its upload. Not set while the streams may go into the batch.
    uploads: OnceLock<Vec<watch::Receiver<bool>>>,
    batch: Option<Batch>,
    /// The summary of the metrics, if it goes into the batch.
    summary: OnceLock<Bytes>,
}

impl Logs {
    /// Creates the logs for a new `folder`. Their uploads run in `tracker`. With `is_one`, stdout has both streams.
    pub(crate) fn create(
        folder: &Path,
        settings: &Settings,
        coordinators: &Coordinators,
        tracker: &TaskTracker,
        is_one: bool,
        batch: Option<Batch>,
    ) -> Self {
        let create = |stream: Stream| {
            let log = Log::new(folder.join(stream.name()), settings.log_file_bytes);
            // `kubectl logs` shows the output of the container.
            if settings.in_pod {
                log.print(stream);
            }
            if batch.is_some() {
                log.hold();
                log.keep_from(0);
            }
            log
        };
        let stdout = create(Stream::Stdout);
        let stderr = match is_one {
            true => stdout.clone(),
            false => create(Stream::Stderr),
        };
        let order = (!is_one).then(|| create(Stream::Order));
        if let Some(order) = &order {
            Order::record(order.clone(), &stdout, &stderr);
        }
        let logs = Self {
            metrics: create(Stream::Metrics),
            stdout,
            stderr,
            order,
            coordinators: coordinators.clone(),
            tracker: tracker.clone(),
            uploads: OnceLock::new(),
            batch,
            summary: OnceLock::new(),
        };
        if logs.batch.is_none() {
            logs.upload();
        }
        logs
    }

    /// Returns each stream once. The order comes last, because the others write to it.
    fn streams(&self) -> impl Iterator<Item = (Stream, &Log)> {
        let separate = self.order.iter();
        let separate =
            separate.flat_map(|it| [(Stream::Stderr, &self.stderr), (Stream::Order, it)]);
        [
            (Stream::Stdout, &self.stdout),
            (Stream::Metrics, &self.metrics),
        ]
        .into_iter()
        .chain(separate)
    }

    /// Starts an upload for each stream, unless they have started.
    fn upload(&self) -> &[watch::Receiver<bool>] {
        self.uploads.get_or_init(|| {
            self.streams().for_each(|it| it.1.release());
            if self.coordinators.count() == 0 {
                return Vec::new();
            }
            let turns = self.order.clone();
            let turns = turns.map(|it| Arc::new(Mutex::new(Source::new(it, Stream::Order))));
            let start = |(stream, log): (Stream, &Log)| {
                let (is_working, receiver) = watch::channel(true);
                let source = Source::new(log.clone(), stream);
                let task = self.coordinators.task().to_owned();
                let upload = Upload {
                    order: turns.clone().filter(|_| stream != Stream::Metrics),
                    coordinators: self.coordinators.clone(),
                    is_working,
                };
                self.tracker.spawn(async move {
                    if let Err(error) = upload.run(source).await {
                        let stream = stream.name();
                        tracing::warn!(task, stream, error, "a log is incomplete");
                    }
                });
                receiver
            };
            self.streams()
                .filter(|it| it.0 != Stream::Order)
                .map(start)
                .collect()
        })
    }

    /// Starts the uploads if the attempt is not a short one. Must run beside the attempt.
    pub(crate) async fn upload_soon(&self) -> ! {
        if self.batch.is_some() {
            sleep(COLLECT_FOR).await;
            self.upload();
        }
        std::future::pending().await
    }

    /// Takes the last summary of the metrics for the batch. Returns false if it needs a request of its own.
    pub(crate) fn hold_summary(&self, summary: &Bytes) -> bool {
        let is_short = self.uploads.get().is_none() && summary.len() <= HELD_BYTES;
        is_short && self.summary.set(summary.clone()).is_ok()
    }

    /// Ends the streams, and waits while their uploads make progress. So the log of an ended step is complete, but an
    /// outage does not delay its run. The end of a killed task waits only for a moment.
    ///
    /// Returns the size of the streams if an upload has not ended. The batch does the same for the streams that it gets.
    pub(crate) async fn close(self, payload: &TaskPayload, is_killed: bool) -> Option<u64> {
        self.streams().for_each(|it| it.1.close());
        let held = self
            .streams()
            .map(|(stream, log)| Some((stream.name(), log.held()?)));
        let held: Option<Vec<_>> = held.collect();
        let held = held.filter(|_| self.uploads.get().is_none());
        let mut uploads = match held {
            Some(_) => Vec::new(),
            None => self.upload().to_vec(),
        };
        if let Some(batch) = &self.batch {
            let streams = held.into_iter().flatten().filter(|it| !it.1.is_empty());
            let whole = WholeLog {
                task: payload.spec.task.clone(),
                token: payload.token.clone(),
                streams: streams.map(|it| (it.0.to_owned(), it.1)).collect(),
                summary: self.summary.get().cloned(),
            };
            batch.add(whole, &self.coordinators);
        }
        let all = futures::future::join_all(uploads.iter_mut().map(while_working));
        let limit = if is_killed { KILLED_WAITS } else { RETRY_FOR };
        let _ = timeout(limit, all).await;
        let is_late = uploads.iter().any(|it| it.has_changed().is_ok());
        let visible = self
            .streams()
            .filter(|it| matches!(it.0, Stream::Stdout | Stream::Stderr));
        is_late.then(|| visible.map(|it| it.1.watch().borrow().bytes).sum())
    }
}

/// Waits until an upload has ended, has failed, or is stalled.
async fn while_working(upload: &mut watch::Receiver<bool>) {
    while *upload.borrow_and_update()
        && matches!(timeout(STALLED_AFTER, upload.changed()).await, Ok(Ok(())))
    {}
}
