//! Prints the streams of one task in the order in which its executor has received them.

use std::io::Write;
use std::time::Duration;

use bytes::Bytes;
use meson_protocol::logs::{ORDER, Turn};

use crate::api::client::Client;
use crate::failure::Failure;

/// A part of a log may take this long while data arrives.
const READ_WITHIN: Duration = Duration::from_secs(3_600);

/// The place up to which a stream is printed.
#[derive(Default)]
struct Cursor {
    /// The offset after `unread`.
    received: u64,
    unread: Bytes,
}

impl Cursor {
    fn offset(&self) -> u64 {
        self.received - self.unread.len() as u64
    }

    /// Writes the stream up to the offset `end`, or up to its present end.
    async fn copy(
        &mut self,
        client: &Client,
        path: &str,
        end: u64,
        to: &mut impl Write,
    ) -> Result<(), Failure> {
        while self.offset() < end {
            if self.unread.is_empty() {
                let (bytes, next) = read(client, path, self.received).await?;
                if next <= self.received {
                    break;
                }
                // With the note about a gap, the bytes have other offsets.
                match next - self.received == bytes.len() as u64 {
                    true => self.unread = bytes,
                    false => drop(to.write_all(&bytes)),
                }
                self.received = next;
            }
            let wanted = usize::try_from(end.saturating_sub(self.offset())).unwrap_or(usize::MAX);
            let _ = to.write_all(&self.unread.split_to(wanted.min(self.unread.len())));
        }
        Ok(())
    }
}

/// Returns the bytes from `offset` on, and the next offset.
pub(crate) async fn read(
    client: &Client,
    path: &str,
    offset: u64,
) -> Result<(Bytes, u64), Failure> {
    let (headers, body) = client
        .get_whole(path, &[("offset", offset.to_string())], READ_WITHIN)
        .await?;
    let next = headers
        .get("meson-next-offset")
        .and_then(|it| it.to_str().ok()?.parse().ok());
    Ok((body, next.unwrap_or(offset)))
}

/// What is printed of one task. Arrays have stdout and then stderr.
#[derive(Default)]
pub(crate) struct Printed {
    streams: [Cursor; 2],
    order: Cursor,
    /// The stream that the last turn has ended. The later bytes begin with the other one.
    ended: usize,
}

impl Printed {
    pub(crate) fn has_more(&self, sizes: [u64; 2]) -> bool {
        self.streams
            .iter()
            .zip(sizes)
            .any(|(it, size)| it.offset() < size)
    }

    /// Prints the streams up to these sizes. Without `has_order`, stderr comes first.
    pub(crate) async fn print(
        &mut self,
        client: &Client,
        task: &str,
        sizes: [u64; 2],
        has_order: bool,
    ) -> Result<(), Failure> {
        let path = |stream: &str| format!("/v1/tasks/{task}/logs/{stream}");
        let mut lines = Vec::new();
        if has_order {
            self.order
                .copy(client, &path(ORDER), u64::MAX, &mut lines)
                .await?;
        }
        let turns = lines
            .split_inclusive(|byte| *byte == b'\n')
            .filter_map(Turn::from_line);
        let mut turns: Vec<_> = turns
            .map(|it| (usize::from(it.is_stderr), it.end))
            .collect();
        self.ended = turns.last().map_or(self.ended, |(stream, _)| *stream);
        turns.extend([(1 - self.ended, u64::MAX), (self.ended, u64::MAX)]);
        let (paths, mut out) = (["stdout", "stderr"].map(path), std::io::stdout());
        for (stream, end) in turns {
            self.streams[stream]
                .copy(client, &paths[stream], end.min(sizes[stream]), &mut out)
                .await?;
        }
        let _ = out.flush();
        Ok(())
    }
}
