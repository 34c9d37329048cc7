//! The output of steps: stdout and stderr.
//!
//! [`capture`] copies the output to files in the sandbox. [`upload`] follows these files and sends new bytes to a
//! coordinator. So a step never waits for a coordinator. The files keep at least 1 GiB that is not uploaded. If older
//! bytes are deleted, readers of the log see the size of the gap.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::{Mutex, watch};
use tokio::time::timeout;
use tokio_util::task::TaskTracker;

use self::capture::{Log, Order, Stream};
use self::upload::{Source, Upload};
use crate::client::coordinators::Coordinators;
use crate::settings::Settings;

pub mod capture;
pub mod upload;

/// An executor that must exit waits this long for its uploads.
pub const FINISH_WITHIN: Duration = Duration::from_secs(10);
/// After the end of a stream, an upload is repeated for this time. Coordinators accept it for two hours.
pub const RETRY_FOR: Duration = Duration::from_secs(90 * 60);
/// The result of a task waits this long for one request with its log.
const STALLED_AFTER: Duration = Duration::from_secs(3);
/// The end of a killed task waits this long for all of them, because its agent may be shutting down.
const KILLED_WAITS: Duration = Duration::from_millis(250);

/// The output streams of a task, and their uploads.
pub(crate) struct Logs {
    pub(crate) stdout: Log,
    pub(crate) stderr: Log,
    pub(crate) metrics: Log,
    /// `None`: both streams are one log.
    order: Option<Log>,
    /// See [`Upload::is_working`]. Closed at the end of the upload.
    uploads: Vec<watch::Receiver<bool>>,
}

impl Logs {
    /// Creates the logs for a new `folder`, and starts the uploads in `tracker`. With `is_one`, stdout has both streams.
    pub(crate) fn create(
        folder: &Path,
        settings: &Settings,
        coordinators: &Coordinators,
        tracker: &TaskTracker,
        is_one: bool,
    ) -> Self {
        let mut uploads = Vec::new();
        let new = |stream: Stream| Log::new(folder.join(stream.name()), settings.log_file_bytes);
        let order = (!is_one).then(|| new(Stream::Order));
        let turns = (order.clone().filter(|_| coordinators.count() > 0))
            .map(|it| Arc::new(Mutex::new(Source::new(it, Stream::Order))));
        let mut create = |stream: Stream| {
            let log = new(stream);
            // `kubectl logs` shows the output of the container.
            if settings.in_pod {
                log.print(stream);
            }
            if coordinators.count() > 0 {
                let (is_working, receiver) = watch::channel(true);
                uploads.push(receiver);
                let source = Source::new(log.clone(), stream);
                let task = coordinators.task().to_owned();
                let upload = Upload {
                    order: turns.clone().filter(|_| stream != Stream::Metrics),
                    coordinators: coordinators.clone(),
                    is_working,
                };
                tracker.spawn(async move {
                    if let Err(error) = upload.run(source).await {
                        let stream = stream.name();
                        tracing::warn!(task, stream, error, "a log is incomplete");
                    }
                });
            }
            log
        };
        let stdout = create(Stream::Stdout);
        let metrics = create(Stream::Metrics);
        let stderr = match is_one {
            true => stdout.clone(),
            false => create(Stream::Stderr),
        };
        if let Some(order) = &order {
            Order::record(order.clone(), &stdout, &stderr);
        }
        Self {
            stdout,
            stderr,
            metrics,
            order,
            uploads,
        }
    }

    /// Ends the streams, and waits while their uploads make progress. So the log of an ended step is complete, but an
    /// outage does not delay its run. The end of a killed task waits only for a moment.
    ///
    /// Returns the size of the streams if an upload has not ended.
    pub(crate) async fn close(mut self, is_killed: bool) -> Option<u64> {
        let streams: &[&Log] = match self.order {
            Some(_) => &[&self.stdout, &self.stderr],
            None => &[&self.stdout],
        };
        let hidden = self.order.iter().chain([&self.metrics]);
        for log in streams.iter().copied().chain(hidden) {
            log.close();
        }
        let all = futures::future::join_all(self.uploads.iter_mut().map(|upload| async move {
            while *upload.borrow_and_update()
                && matches!(timeout(STALLED_AFTER, upload.changed()).await, Ok(Ok(())))
            {
            }
        }));
        let limit = if is_killed { KILLED_WAITS } else { RETRY_FOR };
        let _ = timeout(limit, all).await;
        let is_late = self.uploads.iter().any(|it| it.has_changed().is_ok());
        is_late.then(|| streams.iter().map(|it| it.watch().borrow().bytes).sum())
    }
}
