//! Connects the state machine to the outside: passes inputs and ticks to it, sends its events to
//! the open streams, and saves the registry.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use meson_mesos::encoding::{EncodeError, Encoding};
use meson_mesos::recordio;
use meson_mesos::scheduler::Event;
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep_until};

use super::checks::{Leadership, RequestChecks};
use super::input::{Input, Output, Reply, StreamId};
use super::registry::RegistryFile;
use super::state::Master;
use crate::clock::Clock;
use crate::link::ToAgent;

/// How many records can wait in a stream. If there are more, the stream is closed.
const STREAM_CAPACITY: usize = 1 << 16;
/// The timer checks for due work at least this often, because inputs can add earlier deadlines.
const MAX_SLEEP: Duration = Duration::from_secs(1);

/// Sends a tick whenever one is due.
pub(super) async fn run_timer(shared: SharedDriver) {
    loop {
        let leads = *shared.checks.leadership.borrow() == Leadership::Leading;
        let due = {
            let mut driver = shared.lock();
            // A follower has no streams and must not write the registry.
            if leads {
                driver.handle(Input::Tick);
            }
            driver.clock.instant(driver.master.next_tick())
        };
        sleep_until(due.min(Instant::now() + MAX_SLEEP)).await;
    }
}

/// The driver, shared by all request handlers.
#[derive(Clone, Debug)]
pub(super) struct SharedDriver {
    driver: Arc<Mutex<Driver>>,
    checks: Arc<RequestChecks>,
}

impl SharedDriver {
    pub(super) fn new(driver: Driver, checks: RequestChecks) -> Self {
        Self {
            driver: Arc::new(Mutex::new(driver)),
            checks: Arc::new(checks),
        }
    }

    pub(super) fn checks(&self) -> &RequestChecks {
        &self.checks
    }

    /// Do not hold the lock across an `await`.
    pub(super) fn lock(&self) -> MutexGuard<'_, Driver> {
        // One failed input must not stop the whole master.
        self.driver.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[derive(Debug)]
pub(super) struct Driver {
    pub(super) master: Master,
    clock: Clock,
    streams: HashMap<StreamId, Stream>,
    /// `None` keeps the registry in memory.
    registry: Option<RegistryFile>,
}

/// An open event stream.
#[derive(Debug)]
struct Stream {
    records: mpsc::Sender<Bytes>,
    format: StreamFormat,
}

#[derive(Clone, Copy, Debug)]
pub(super) enum StreamFormat {
    /// Events of the scheduler API.
    Scheduler(Encoding),
    /// Messages to an agent, in JSON.
    Agent,
}

impl StreamFormat {
    pub(super) fn media_type(self) -> &'static str {
        match self {
            Self::Scheduler(encoding) => encoding.media_type(),
            Self::Agent => Encoding::Json.media_type(),
        }
    }
}

impl Driver {
    pub(super) fn new(master: Master, clock: Clock, registry: Option<RegistryFile>) -> Self {
        Self {
            master,
            clock,
            streams: HashMap::new(),
            registry,
        }
    }

    /// Opens a stream. Call this before the input that uses it.
    pub(super) fn open_stream(
        &mut self,
        format: StreamFormat,
    ) -> (StreamId, mpsc::Receiver<Bytes>) {
        let stream = StreamId(uuid::Uuid::new_v4().to_string());
        let (records, receiver) = mpsc::channel(STREAM_CAPACITY);
        self.streams
            .insert(stream.clone(), Stream { records, format });
        (stream, receiver)
    }

    /// Starts with the registry that the previous leader has saved.
    pub(super) fn start_leading(&mut self) {
        let known = match self.registry.as_ref().map(RegistryFile::load).transpose() {
            Ok(known) => known.unwrap_or_default(),
            Err(error) => {
                tracing::error!(%error, "cannot load the registry; starting with an empty one");
                Default::default()
            }
        };
        self.master = Master::new(self.master.config.clone(), known, self.clock.now());
    }

    /// Closes all streams, so that schedulers and agents look for the new leader.
    pub(super) fn stop_leading(&mut self) {
        self.streams.clear();
    }

    /// Removes a stream that is no longer read. Returns whether it was open.
    pub(super) fn close_stream(&mut self, stream: &StreamId) -> bool {
        self.streams.remove(stream).is_some()
    }

    /// Passes an input to the master and executes its outputs.
    pub(super) fn handle(&mut self, input: Input) -> Option<Reply> {
        let mut reply = None;
        let mut inputs = vec![input];
        while let Some(input) = inputs.pop() {
            for output in self.master.handle(input, self.clock.now()) {
                match output {
                    Output::Reply(answer) => reply = reply.or(Some(answer)),
                    Output::SaveRegistry => self.save_registry(),
                    Output::ToScheduler { stream, event } => {
                        if !self.send_event(&stream, &event) {
                            inputs.push(Input::SchedulerGone { stream });
                        }
                    }
                    Output::ToAgent { stream, message } => {
                        if !self.send_message(&stream, &message) {
                            inputs.push(Input::AgentGone { stream });
                        }
                    }
                    Output::CloseScheduler { stream } | Output::CloseAgent { stream } => {
                        self.streams.remove(&stream);
                    }
                }
            }
        }
        reply
    }

    fn save_registry(&self) {
        let Some(file) = &self.registry else { return };
        if let Err(error) = file.save(&self.master.registry()) {
            tracing::error!(%error, "cannot save the registry; the master continues without it");
        }
    }

    fn send_event(&mut self, stream: &StreamId, event: &Event) -> bool {
        let encoding = match self.streams.get(stream).map(|stream| stream.format) {
            Some(StreamFormat::Scheduler(encoding)) => encoding,
            _ => return false,
        };
        let record = encoding.encode(event).map(|bytes| recordio::encode(&bytes));
        self.send(stream, record)
    }

    fn send_message(&mut self, stream: &StreamId, message: &ToAgent) -> bool {
        self.send(stream, recordio::encode_json(message).map_err(Into::into))
    }

    /// Queues a record. Returns whether the stream is still open.
    fn send(&mut self, stream: &StreamId, record: Result<Bytes, EncodeError>) -> bool {
        let Some(Stream { records, .. }) = self.streams.get(stream) else {
            return false;
        };
        let record = match record {
            Ok(record) => record,
            Err(error) => {
                tracing::error!(%error, %stream, "dropped a record that cannot be encoded");
                return true;
            }
        };
        if records.try_send(record).is_ok() {
            return true;
        }
        tracing::warn!(%stream, capacity = STREAM_CAPACITY, "closed a stream: its reader is too slow or gone");
        self.streams.remove(stream);
        false
    }
}
