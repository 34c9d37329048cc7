//! A Python process that answers requests. `sdk/python/src/meson/_runtime/channel.py` is the other side.

use std::io;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};

use serde::{Deserialize, Serialize};
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader, Interest};
use tokio::net::UnixStream;
use tokio::net::unix::pipe;

use crate::process::children::ChildProcesses;
use crate::process::memory::MemoryLimit;
use crate::process::{Program, StepProcess, sys};

const MAX_ANSWER_BYTES: u64 = 1 << 20;
/// The most that a pipe holds: `pipe-max-size` in <https://man7.org/linux/man-pages/man7/pipe.7.html>.
const MAX_PIPE_BYTES: usize = 1 << 20;

#[derive(Debug, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Answer {
    /// `None`: the step needs a cold start.
    Planned(Option<Plan>),
    Ready,
    /// Each attempt must run the import with this index itself.
    Refused {
        index: usize,
        reason: String,
    },
    /// The pid of a new process.
    Forked(i32),
    /// The attempt needs a cold start for this reason.
    Cold(String),
    /// An imported file has changed. The process has not started the attempt.
    Outdated,
    /// The function has returned.
    Done,
    /// The same, and a new sample of the process would show nothing new.
    Quiet,
}

impl Answer {
    /// For an answer that does not fit its request.
    pub(crate) fn into_error(self) -> io::Error {
        match self {
            Self::Cold(reason) => io::Error::other(reason),
            other => io::Error::other(format!("unexpected answer {other:?}")),
        }
    }
}

/// The result of `plan` in `sdk/python/src/meson/_runtime/preload.py`.
#[derive(Debug, Deserialize)]
pub struct Plan {
    pub(super) imports: Vec<Vec<String>>,
    pub(super) before_call: usize,
    pub(super) modules: Vec<String>,
}

/// A process with its socket and its output. Dropping it kills the process.
#[derive(Debug)]
pub struct Server {
    pub process: StepProcess,
    pub channel: Channel,
    pub output: Output,
}

impl Server {
    pub(super) fn spawn(
        program: &Program,
        task: &str,
        children: &ChildProcesses,
        memory: MemoryLimit,
    ) -> io::Result<Self> {
        let (channel, theirs) = Channel::open()?;
        let input = theirs.as_fd();
        let (process, pipes) = StepProcess::spawn(program, input, task, children, memory)?;
        Self::new(process, channel, pipes)
    }

    pub(super) fn new(
        process: StepProcess,
        channel: Channel,
        [out, err]: [OwnedFd; 2],
    ) -> io::Result<Self> {
        let receiver = pipe::Receiver::from_owned_fd;
        Ok(Self {
            process,
            channel,
            output: Output([receiver(out)?, receiver(err)?]),
        })
    }
}

/// Lines of JSON. After a cancelled call, the channel must not be used again.
#[derive(Debug)]
pub struct Channel(BufReader<UnixStream>);

impl Channel {
    /// Returns a channel, and its other end for the standard input of a process.
    pub(super) fn open() -> io::Result<(Self, OwnedFd)> {
        let (ours, theirs) = std::os::unix::net::UnixStream::pair()?;
        ours.set_nonblocking(true)?;
        let ours = BufReader::new(UnixStream::from_std(ours)?);
        Ok((Self(ours), theirs.into()))
    }

    /// Sends a request with open files, and returns the answer.
    ///
    /// # Errors
    /// The process has ended.
    pub async fn ask(
        &mut self,
        request: &impl Serialize,
        files: &[BorrowedFd<'_>],
    ) -> io::Result<Answer> {
        let mut line = serde_json::to_vec(request)?;
        line.push(b'\n');
        let socket = self.0.get_mut();
        let send = || sys::send_files(socket.as_fd(), &line, files);
        let sent = socket.async_io(Interest::WRITABLE, send).await?;
        socket.write_all(&line[sent..]).await?;
        let mut line = Vec::new();
        let mut limited = (&mut self.0).take(MAX_ANSWER_BYTES);
        match limited.read_until(b'\n', &mut line).await? {
            0 => Err(io::Error::other("the process has ended")),
            _ => Ok(serde_json::from_slice(&line)?),
        }
    }
}

/// The pipes of stdout and stderr. A `sink` gets the index of a pipe, and its bytes.
#[derive(Debug)]
pub struct Output([pipe::Receiver; 2]);

impl Output {
    /// Reads the pipes until it is dropped.
    pub async fn follow(&self, mut sink: impl FnMut(usize, &[u8])) -> ! {
        let mut is_open = [true; 2];
        let mut buffer = Vec::new();
        loop {
            let index = tokio::select! {
                biased;
                // A busy pipe must not keep the executor from its other work.
                _ = async { tokio::task::consume_budget().await; self.0[0].readable().await }, if is_open[0] => 0,
                _ = self.0[1].readable(), if is_open[1] => 1,
                else => std::future::pending().await,
            };
            buffer.resize(64 << 10, 0);
            for index in [index, 1 - index] {
                match self.0[index].try_read(&mut buffer) {
                    Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
                    Ok(0) | Err(_) => is_open[index] = false,
                    Ok(count) => sink(index, &buffer[..count]),
                }
            }
        }
    }

    /// Reads what the process has written until now.
    pub fn drain(&self, mut sink: impl FnMut(usize, &[u8])) {
        let mut buffer = [0; 4096];
        for (index, pipe) in self.0.iter().enumerate() {
            // Not `try_read`: the runtime may not know yet that the pipe is readable.
            for _ in 0..MAX_PIPE_BYTES / buffer.len() {
                match nix::unistd::read(pipe, &mut buffer) {
                    Ok(count @ 1..) => sink(index, &buffer[..count]),
                    _ => break,
                }
            }
        }
    }
}
