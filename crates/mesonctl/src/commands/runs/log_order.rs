//! Prints the streams of one task in the order in which its executor has received them.

use std::collections::VecDeque;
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
    /// Whether its reader has left, as `head` does.
    is_closed: bool,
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
        while self.offset() < end && !self.is_closed {
            if self.unread.is_empty() {
                let (bytes, next) = read(client, path, self.received).await?;
                if next <= self.received {
                    break;
                }
                // With the note about a gap, the bytes have other offsets.
                match next - self.received == bytes.len() as u64 {
                    true => self.unread = bytes,
                    false => self.is_closed = to.write_all(&bytes).is_err(),
                }
                self.received = next;
            }
            let wanted = usize::try_from(end.saturating_sub(self.offset())).unwrap_or(usize::MAX);
            let part = self.unread.split_to(wanted.min(self.unread.len()));
            self.is_closed |= to.write_all(&part).is_err();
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
    /// The turns whose bytes are not printed yet, as a stream and an offset.
    turns: VecDeque<(usize, u64)>,
    /// The stream that the last turn has ended. The later bytes begin with the other one.
    ended: usize,
    /// Whether stderr goes to the standard error of this process.
    keeps_streams_apart: bool,
}

impl Printed {
    pub(crate) fn new(keeps_streams_apart: bool) -> Self {
        Self {
            keeps_streams_apart,
            ..Self::default()
        }
    }

    pub(crate) fn has_more(&self, sizes: [u64; 2]) -> bool {
        self.streams
            .iter()
            .zip(sizes)
            .any(|(it, size)| it.offset() < size)
    }

    /// Returns whether the standard output takes no more bytes.
    pub(crate) fn is_closed(&self) -> bool {
        self.streams.iter().any(|it| it.is_closed)
    }

    /// Prints the streams up to these sizes. Without `has_order`, stderr comes first.
    ///
    /// The streams arrive independently. Unless `is_last`, bytes wait for the earlier ones of the other stream.
    pub(crate) async fn print(
        &mut self,
        client: &Client,
        task: &str,
        sizes: [u64; 2],
        has_order: bool,
        is_last: bool,
    ) -> Result<(), Failure> {
        let path = |stream: &str| format!("/v1/tasks/{task}/logs/{stream}");
        let mut lines = Vec::new();
        if has_order {
            self.order
                .copy(client, &path(ORDER), u64::MAX, &mut lines)
                .await?;
        }
        let paths = ["stdout", "stderr"].map(path);
        let (mut out, mut errors) = (std::io::stdout(), std::io::stderr());
        for (stream, end) in self.due(&lines, sizes, is_last) {
            let (cursor, path) = (&mut self.streams[stream], &paths[stream]);
            match stream == 1 && self.keeps_streams_apart {
                true => cursor.copy(client, path, end, &mut errors).await?,
                false => cursor.copy(client, path, end, &mut out).await?,
            }
            let _ = out.flush();
        }
        Ok(())
    }

    /// Adds new lines of the order. Returns the streams to print, each with the offset at which it stops.
    fn due(&mut self, lines: &[u8], sizes: [u64; 2], is_last: bool) -> Vec<(usize, u64)> {
        let lines = lines.split_inclusive(|byte| *byte == b'\n');
        let turns = lines.filter_map(Turn::from_line);
        self.turns
            .extend(turns.map(|it| (usize::from(it.is_stderr), it.end)));
        let mut due = Vec::new();
        while let Some(&(stream, end)) = self.turns.front() {
            due.push((stream, end.min(sizes[stream])));
            if end > sizes[stream] && !is_last {
                return due;
            }
            self.ended = stream;
            self.turns.pop_front();
        }
        due.extend([1 - self.ended, self.ended].map(|it| (it, sizes[it])));
        due
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stderr_waits_for_earlier_stdout_that_arrives_later() {
        let mut printed = Printed::default();
        assert_eq!(printed.due(b"o23\n", [0, 20], false), [(0, 0)]);
        assert_eq!(printed.due(b"", [23, 20], false)[..2], [(0, 23), (1, 20)]);
    }

    #[test]
    fn last_print_does_not_wait_for_lost_bytes() {
        let due = Printed::default().due(b"o23\n", [5, 20], true);
        assert_eq!(due[..2], [(0, 5), (1, 20)]);
    }
}
