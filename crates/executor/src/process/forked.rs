//! The end of a process whose parent is a [template](crate::runtimes::reuse::template), and not the executor.
//!
//! The template writes the end to a pipe. The kernel kills the process if the executor closes this pipe. If the template
//! dies first, the process becomes a child of the executor.

use std::io;
use std::os::fd::OwnedFd;
use std::os::unix::process::ExitStatusExt;
use std::process::ExitStatus;
use std::sync::OnceLock;

use tokio::io::AsyncReadExt;
use tokio::net::unix::pipe;

use crate::failure::Exit;

#[derive(Debug, Clone, Copy)]
pub(super) struct End {
    pub(super) exit: Exit,
    pub(super) cpu_ms: u64,
    pub(super) peak_bytes: u64,
}

#[derive(Debug)]
pub(super) struct EndPipe {
    pipe: pipe::Receiver,
    end: OnceLock<End>,
}

impl EndPipe {
    pub(super) fn new(pipe: OwnedFd) -> io::Result<Self> {
        let pipe = pipe::Receiver::from_owned_fd(pipe)?;
        let end = OnceLock::new();
        Ok(Self { pipe, end })
    }

    /// Waits for the end. `None`: the process and its template have both ended without a report.
    pub(super) async fn read(&mut self) -> Option<End> {
        if let Some(end) = self.end.get() {
            return Some(*end);
        }
        let mut text = [0; 64];
        let length = self.pipe.read(&mut text).await.ok()?;
        self.keep(&text[..length])
    }

    /// Returns the end if the template has reported it already.
    pub(super) fn reported(&self) -> Option<End> {
        self.end.get().copied().or_else(|| {
            let mut text = [0; 64];
            // This reads only a pipe that is ready. A read of an empty one would kill the process too.
            let length = self.pipe.try_read(&mut text).ok()?;
            self.keep(&text[..length])
        })
    }

    fn keep(&self, text: &[u8]) -> Option<End> {
        let end = parse(&String::from_utf8_lossy(text))?;
        Some(*self.end.get_or_init(|| end))
    }
}

/// Reads what `_report_ends` in `sdk/python/src/meson/_agent/forks.py` writes.
fn parse(text: &str) -> Option<End> {
    let mut numbers = text.split(' ').map(|it| it.parse::<u64>().ok());
    let status = ExitStatus::from_raw(numbers.next()??.try_into().ok()?);
    let code = status.code().map(Exit::Code);
    Some(End {
        exit: code.or(status.signal().map(Exit::Signal))?,
        cpu_ms: numbers.next()??,
        peak_bytes: numbers.next()?? << 10,
    })
}
