//! The end of a process whose parent is a [template](crate::runtimes::reuse::template), and not the executor.
//!
//! The template writes the end to a pipe. The kernel kills the process if the executor closes this pipe. If the template
//! dies first, the process becomes a child of the executor.

use std::io;
use std::os::fd::OwnedFd;
use std::os::unix::process::ExitStatusExt;
use std::process::ExitStatus;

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
    pub(super) end: Option<End>,
}

impl EndPipe {
    pub(super) fn new(pipe: OwnedFd) -> io::Result<Self> {
        let pipe = pipe::Receiver::from_owned_fd(pipe)?;
        Ok(Self { pipe, end: None })
    }

    /// Waits for the end. `None`: the process and its template have both ended without a report.
    pub(super) async fn read(&mut self) -> Option<End> {
        if self.end.is_none() {
            let mut text = [0; 64];
            let length = self.pipe.read(&mut text).await.ok()?;
            self.end = parse(&String::from_utf8_lossy(&text[..length]));
        }
        self.end
    }
}

/// Reads what `_report_ends` in `sdk/python/src/meson/forks.py` writes.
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
