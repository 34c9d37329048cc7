//! Uploads a captured stream to the coordinators while the step runs.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use meson_protocol::logs::COLLECT_FOR;
use tokio::sync::{Mutex, watch};
use tokio::time::timeout;

use super::RETRY_FOR;
use super::capture::{Chunk, Log, LogLength, Stream};
use crate::client::coordinators::{Coordinators, REQUEST_TIMEOUT, short_body};
use crate::client::retry::Retry;

/// The largest part with new bytes.
pub const CHUNK_BYTES: usize = 256 << 10;
pub(super) const LONGEST_PAUSE: Duration = Duration::from_secs(2);
/// This number of small parts is sent again as one.
const MERGED_PARTS: u32 = 32;
/// The largest body that coordinators accept.
const MAX_MERGED_BYTES: usize = 1 << 20;

/// A stream, and how much of it is uploaded.
pub struct Source {
    log: Log,
    stream: Stream,
    sent: u64,
    /// The number of bytes that were deleted before their upload.
    lost: u64,
    merges: Merges,
}

impl Source {
    pub fn new(log: Log, stream: Stream) -> Self {
        log.keep_from(0);
        Self {
            log,
            stream,
            sent: 0,
            lost: 0,
            merges: Merges::default(),
        }
    }

    /// Returns the next part. `None`: all bytes are uploaded.
    fn next(&self) -> Result<Option<Chunk>, String> {
        let chunk = (self.log.read(self.sent, CHUNK_BYTES))
            .map_err(|error| format!("cannot read the captured log: {error}"))?;
        Ok(Some(chunk).filter(|it| !it.bytes.is_empty()))
    }
}

/// The upload of one stream.
pub struct Upload {
    /// The turns of stdout and stderr. They are sent before the bytes that they order, so that a reader of a live log
    /// knows when it has to wait for the other stream.
    pub order: Option<Arc<Mutex<Source>>>,
    pub coordinators: Coordinators,
    /// Changes after each request: whether it has succeeded.
    pub is_working: watch::Sender<bool>,
}

impl Upload {
    /// Uploads the stream until it is closed and complete.
    ///
    /// # Errors
    /// Returns why a part of the stream is missing.
    pub async fn run(self, mut source: Source) -> Result<(), String> {
        let uploaded = self.follow(&mut source).await;
        source.log.keep_from(u64::MAX);
        uploaded
    }

    async fn follow(&self, source: &mut Source) -> Result<(), String> {
        let mut length = source.log.watch();
        while has_more(&mut length, source.sent).await
            && let Some(chunk) = source.next()?
        {
            // Most streams stay empty, and need no room for a request.
            Box::pin(self.send_order()).await?;
            Box::pin(self.send_part(source, chunk)).await?;
        }
        match source.lost {
            0 => Ok(()),
            lost => Err(format!("{lost} bytes were deleted before their upload")),
        }
    }

    /// Sends the turns that exist now.
    async fn send_order(&self) -> Result<(), String> {
        let Some(order) = &self.order else {
            return Ok(());
        };
        let mut order = order.lock().await;
        let end = order.log.watch().borrow().bytes;
        while order.sent < end
            && let Some(chunk) = order.next()?
        {
            self.send_part(&mut order, chunk).await?;
        }
        Ok(())
    }

    async fn send_part(&self, source: &mut Source, chunk: Chunk) -> Result<(), String> {
        let (start, end) = (chunk.offset, chunk.offset + chunk.bytes.len() as u64);
        self.send(source, chunk, "").await?;
        source.lost += start - std::mem::replace(&mut source.sent, end);
        source.log.keep_from(end);
        // A coordinator merges the log of an ended attempt. Both must not do so at the same time.
        if let Some(range) = source.merges.add(end)
            && !source.log.watch().borrow().closed
            && let Ok(all) = source.log.read(range.start, bytes_in(&range))
            && all.offset == range.start
        {
            self.send(source, all, "&merge=true").await?;
        }
        Ok(())
    }

    async fn send(&self, source: &Source, chunk: Chunk, options: &str) -> Result<(), String> {
        let Chunk { offset, bytes } = chunk;
        let (task, stream) = (self.coordinators.task(), source.stream.name());
        let path = format!("/v1/tasks/{task}/logs/{stream}?offset={offset}{options}");
        let mut retry = Retry::new(LONGEST_PAUSE);
        loop {
            let response = self.coordinators.request(REQUEST_TIMEOUT, |client, url| {
                client
                    .post(format!("{url}{path}"))
                    .header("Content-Type", "application/octet-stream")
                    .body(bytes.clone())
            });
            let response = response.await;
            self.is_working.send_replace(response.is_ok());
            let error = match response {
                Ok(response) if response.status().is_success() => return Ok(()),
                // The step does not depend on these streams.
                Ok(_) if matches!(source.stream, Stream::Order | Stream::Metrics) => return Ok(()),
                Ok(response) => {
                    let status = response.status();
                    let body = short_body(response).await;
                    return Err(format!("a coordinator refused it: {status} {body}"));
                }
                Err(error) => error,
            };
            let length = *source.log.watch().borrow();
            if length.closed {
                retry.limit(RETRY_FOR);
            }
            tracing::debug!(stream, error, "cannot upload a part of a log");
            if !retry.wait().await {
                let rest = length.bytes.saturating_sub(offset);
                return Err(format!("cannot upload its last {rest} bytes: {error}"));
            }
        }
    }
}

/// Decides when small parts are sent again as one, and then such merged parts. Each part is an object in the store, so
/// this keeps a long log quick to read.
#[derive(Default)]
struct Merges {
    /// For both levels: the offset of the first part that is not merged, and the number of parts since then.
    levels: [(u64, u32); 2],
}

impl Merges {
    /// Counts a part that ends at `end`. Returns the range to send again.
    fn add(&mut self, end: u64) -> Option<Range<u64>> {
        let mut merged = None;
        for level in &mut self.levels {
            level.1 += 1;
            if level.1 < MERGED_PARTS {
                break;
            }
            let (start, _) = std::mem::replace(level, (end, 0));
            if bytes_in(&(start..end)) <= MAX_MERGED_BYTES {
                merged = Some(start..end);
            }
        }
        merged
    }
}

fn bytes_in(range: &Range<u64>) -> usize {
    usize::try_from(range.end - range.start).unwrap_or(usize::MAX)
}

/// Waits until there are new bytes, and a moment for more. Returns false at the end of the stream.
async fn has_more(length: &mut watch::Receiver<LogLength>, sent: u64) -> bool {
    let enough = |l: &LogLength| l.closed || l.bytes >= sent + CHUNK_BYTES as u64;
    if length
        .wait_for(|l| l.bytes > sent || l.closed)
        .await
        .is_err()
    {
        return false;
    }
    let _ = timeout(COLLECT_FOR, length.wait_for(enough)).await;
    length.borrow().bytes > sent
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;

    #[test]
    fn many_small_parts_become_few_objects_without_a_gap() {
        let (mut merges, mut objects) = (Merges::default(), BTreeMap::new());
        for start in (0..100_000).map(|part| part * 100) {
            objects.insert(start, start + 100);
            if let Some(range) = merges.add(start + 100) {
                objects.split_off(&range.start);
                objects.insert(range.start, range.end);
            }
        }
        assert!(objects.len() < 160, "{}", objects.len());
        assert!(
            objects
                .keys()
                .skip(1)
                .zip(objects.values())
                .all(|(start, end)| start == end)
        );
    }
}
