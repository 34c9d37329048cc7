//! Uploads a captured stream to the coordinators while the step runs.

use std::ops::Range;
use std::time::Duration;

use bytes::Bytes;
use tokio::sync::watch;
use tokio::time::timeout;

use super::RETRY_FOR;
use super::capture::{Log, LogLength, Stream};
use crate::client::coordinators::{Coordinators, REQUEST_TIMEOUT, short_body};
use crate::client::retry::Retry;

/// The largest part with new bytes.
pub const CHUNK_BYTES: usize = 256 << 10;
/// New bytes wait for this time, so that one request can contain more of them.
const COLLECT_FOR: Duration = Duration::from_millis(300);
const LONGEST_PAUSE: Duration = Duration::from_secs(2);
/// This number of small parts is sent again as one.
const MERGED_PARTS: u32 = 32;
/// The largest body that coordinators accept.
const MAX_MERGED_BYTES: usize = 1 << 20;

/// The upload of one stream.
pub struct Upload {
    pub log: Log,
    pub stream: Stream,
    pub coordinators: Coordinators,
    /// Changes after each request: whether it has succeeded.
    pub is_working: watch::Sender<bool>,
}

impl Upload {
    /// Uploads the stream until it is closed and complete.
    ///
    /// # Errors
    /// Returns why a part of the stream is missing.
    pub async fn run(self) -> Result<(), String> {
        let uploaded = self.follow().await;
        self.log.keep_from(u64::MAX);
        uploaded
    }

    async fn follow(&self) -> Result<(), String> {
        let mut length = self.log.watch();
        let (mut sent, mut lost) = (0u64, 0u64);
        let mut merges = Merges::default();
        while has_more(&mut length, sent).await {
            let chunk = (self.log.read(sent, CHUNK_BYTES))
                .map_err(|error| format!("cannot read the captured log: {error}"))?;
            if chunk.bytes.is_empty() {
                break;
            }
            lost += chunk.offset - sent;
            sent = chunk.offset + chunk.bytes.len() as u64;
            // Most streams stay empty, and need no room for a request.
            Box::pin(self.send(chunk.offset, chunk.bytes, "")).await?;
            self.log.keep_from(sent);
            // A coordinator merges the log of an ended attempt. Both must not do so at the same time.
            if let Some(range) = merges.add(sent).filter(|_| !length.borrow().closed)
                && let Ok(all) = self.log.read(range.start, bytes_in(&range))
                && all.offset == range.start
            {
                Box::pin(self.send(all.offset, all.bytes, "&merge=true")).await?;
            }
        }
        match lost {
            0 => Ok(()),
            lost => Err(format!("{lost} bytes were deleted before their upload")),
        }
    }

    async fn send(&self, offset: u64, bytes: Bytes, options: &str) -> Result<(), String> {
        let (task, stream) = (self.coordinators.task(), self.stream.name());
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
                Ok(_) if matches!(self.stream, Stream::Order | Stream::Metrics) => return Ok(()),
                Ok(response) => {
                    let status = response.status();
                    let body = short_body(response).await;
                    return Err(format!("a coordinator refused it: {status} {body}"));
                }
                Err(error) => error,
            };
            let length = *self.log.watch().borrow();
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
