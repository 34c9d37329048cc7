//! Copies one output stream of a step to a file, which is rotated when it is long.

use std::collections::VecDeque;
use std::fs::File;
use std::io::{self, Write};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use bytes::Bytes;
use meson_protocol::curves::METRICS;
use meson_protocol::logs::{ORDER, Turn};
use tokio::io::{AsyncRead, AsyncReadExt};
use tokio::sync::watch;

use crate::attempt::masking::Masker;

/// The size of one read from a pipe.
const BUFFER_BYTES: usize = 64 << 10;
/// The end of the stream that is kept in memory for the message of a failure.
const TAIL_BYTES: usize = 4 << 10;
/// A held stream gets its file when it exceeds this size.
pub(super) const HELD_BYTES: usize = 16 << 10;
/// A file grows up to this size if its rotation would delete bytes that are not uploaded.
const BACKLOG_BYTES: u64 = 1 << 30;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Stream {
    Stdout,
    Stderr,
    /// See [`ORDER`].
    Order,
    /// See [`METRICS`].
    Metrics,
}

impl Stream {
    /// Returns the name in file names and URLs.
    pub fn name(self) -> &'static str {
        match self {
            Self::Stdout => "stdout",
            Self::Stderr => "stderr",
            Self::Order => ORDER,
            Self::Metrics => METRICS,
        }
    }
}

#[derive(Debug)]
struct State {
    /// This file is never opened again by its path, because a step may replace it by a link to another file.
    /// `None` before the first byte: many steps print nothing.
    file: Option<Arc<File>>,
    /// The whole stream, while it is [held](Log::hold).
    held: Option<Vec<u8>>,
    /// The previous file.
    rotated: Option<Arc<File>>,
    /// The offset of the current file in the stream.
    base: u64,
    /// The length of the current file.
    len: u64,
    /// The offset of the first byte that is still on disk. It is in the previous file, if there is one.
    oldest: u64,
    /// The offset of the first byte that the upload still needs.
    needed: u64,
    tail: VecDeque<u8>,
    /// Hides the secrets of the step.
    masker: Masker,
    /// The number of bytes that could not be written since the last note about them.
    dropped: usize,
    /// The output of this process that gets a copy.
    copy: Option<Stream>,
    /// Where the changes between this stream and the other one are noted, and whether this one is stderr.
    order: Option<(Arc<Order>, bool)>,
}

/// Notes each change between stdout and stderr in a log of its own.
#[derive(Debug)]
pub struct Order {
    log: Log,
    /// The stream with the last bytes, and its length.
    last: Mutex<Option<Turn>>,
}

impl Order {
    /// Starts to follow two streams.
    pub fn record(log: Log, stdout: &Log, stderr: &Log) {
        let order = Arc::new(Self {
            log,
            last: Mutex::default(),
        });
        stdout.state().order = Some((Arc::clone(&order), false));
        stderr.state().order = Some((order, true));
    }

    fn add(&self, new: Turn) {
        let last = self
            .last
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .replace(new);
        if let Some(ended) = last.filter(|it| it.is_stderr != new.is_stderr) {
            self.log.append(ended.to_line().as_bytes());
        }
    }
}

#[derive(Debug)]
struct Shared {
    path: PathBuf,
    /// The longest file, in bytes.
    limit: u64,
    state: Mutex<State>,
    length: watch::Sender<LogLength>,
}

/// The length of a stream until now.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct LogLength {
    pub bytes: u64,
    /// The stream has ended.
    pub closed: bool,
}

/// A captured stream. Cheap to clone.
#[derive(Debug, Clone)]
pub struct Log(Arc<Shared>);

/// A part of a stream.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Chunk {
    /// The offset of the first byte. It is greater than the requested one if those bytes were deleted.
    pub offset: u64,
    /// Empty at the end of the stream.
    pub bytes: Bytes,
}

impl Log {
    /// The first bytes create the file `path`, which must not exist. Before the file exceeds `limit` bytes, it is renamed
    /// to `path.1`, and a new one is created.
    pub fn new(path: PathBuf, limit: u64) -> Self {
        let state = State {
            file: None,
            held: None,
            rotated: None,
            base: 0,
            len: 0,
            oldest: 0,
            needed: u64::MAX,
            tail: VecDeque::new(),
            masker: Masker::default(),
            dropped: 0,
            copy: None,
            order: None,
        };
        let (length, _) = watch::channel(LogLength::default());
        Self(Arc::new(Shared {
            path,
            limit,
            state: Mutex::new(state),
            length,
        }))
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.0.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Hides secrets in everything that is appended from now on.
    pub fn hide(&self, secrets: Masker) {
        self.state().masker = secrets;
    }

    /// Copies everything that is appended from now on to the output of this process.
    pub fn print(&self, stream: Stream) {
        self.state().copy = Some(stream);
    }

    /// Keeps a new stream in memory while it is short. Its file would cost more than a short step.
    pub fn hold(&self) {
        self.state().held = Some(Vec::new());
    }

    /// Returns the whole stream, if it is still held.
    pub fn held(&self) -> Option<Bytes> {
        self.state().held.as_deref().map(Bytes::copy_from_slice)
    }

    /// Moves a held stream to its file. If that fails, the next long write tries it again.
    pub fn release(&self) {
        let _ = self.write_held(&mut self.state());
    }

    fn write_held(&self, state: &mut State) -> io::Result<()> {
        if let Some(held) = state.held.clone().filter(|it| !it.is_empty()) {
            self.file(state)?.write_all_at(&held, 0)?;
        }
        state.held = None;
        Ok(())
    }

    fn file<'s>(&self, state: &'s mut State) -> io::Result<&'s File> {
        let file = state
            .file
            .take()
            .map_or_else(|| new_file(&self.0.path), Ok)?;
        Ok(state.file.insert(file))
    }

    /// Delays the rotation while it would delete bytes from `offset` on.
    pub fn keep_from(&self, offset: u64) {
        self.state().needed = offset;
    }

    /// Appends bytes. If they cannot be written, a note replaces them later: a full disk must not fail the step.
    pub fn append(&self, bytes: &[u8]) {
        let mut state = self.state();
        let bytes = state.masker.push(bytes);
        self.store(state, &bytes);
    }

    fn store(&self, mut state: MutexGuard<'_, State>, bytes: &[u8]) {
        let surplus = (state.tail.len() + bytes.len())
            .saturating_sub(TAIL_BYTES)
            .min(state.tail.len());
        state.tail.drain(..surplus);
        state
            .tail
            .extend(&bytes[bytes.len().saturating_sub(TAIL_BYTES)..]);
        // An error is ignored: the file is complete.
        let _ = match state.copy {
            Some(Stream::Stdout) => io::stdout().write_all(bytes),
            Some(Stream::Stderr) => io::stderr().write_all(bytes),
            Some(Stream::Order | Stream::Metrics) | None => Ok(()),
        };
        if state.dropped > 0 {
            let count = state.dropped;
            let note = format!(
                "\nmeson: {count} bytes are missing here: the agent could not write them\n"
            );
            if self.write(&mut state, note.as_bytes()).is_ok() {
                state.dropped = 0;
            }
        }
        for piece in bytes.chunks(BUFFER_BYTES) {
            if state.dropped > 0 {
                state.dropped += piece.len();
            } else if let Err(error) = self.write(&mut state, piece) {
                tracing::error!(path = %self.0.path.display(), %error, "cannot write the log of a step");
                state.dropped = piece.len();
            }
        }
        let len = state.base + state.len;
        if let Some((order, is_stderr)) = state.order.as_ref().filter(|_| !bytes.is_empty()) {
            order.add(Turn {
                is_stderr: *is_stderr,
                end: len,
            });
        }
        drop(state);
        self.0.length.send_modify(|length| length.bytes = len);
    }

    fn write(&self, state: &mut State, bytes: &[u8]) -> io::Result<()> {
        let count = bytes.len() as u64;
        if let Some(held) = &mut state.held
            && held.len() + bytes.len() <= HELD_BYTES
        {
            held.extend_from_slice(bytes);
            state.len += count;
            return Ok(());
        }
        self.write_held(state)?;
        let limit = match state.needed < state.base {
            true => self.0.limit.max(BACKLOG_BYTES),
            false => self.0.limit,
        };
        if state.len > 0 && state.len + count > limit {
            let mut rotated = self.0.path.clone().into_os_string();
            rotated.push(".1");
            std::fs::rename(&self.0.path, rotated)?;
            state.rotated = state.file.take();
            state.oldest = state.base;
            state.base += state.len;
            state.len = 0;
        }
        let offset = state.len;
        self.file(state)?.write_all_at(bytes, offset)?;
        state.len += count;
        Ok(())
    }

    /// Appends a message of the executor.
    pub fn note(&self, text: &str) {
        self.append(format!("meson: {text}\n").as_bytes());
    }

    /// Marks the end of the stream.
    pub fn close(&self) {
        let mut state = self.state();
        let rest = state.masker.finish();
        self.store(state, &rest);
        self.0.length.send_modify(|length| length.closed = true);
    }

    pub fn watch(&self) -> watch::Receiver<LogLength> {
        self.0.length.subscribe()
    }

    /// Leaves the earlier text out of [`Self::tail`].
    pub fn clear_tail(&self) {
        self.state().tail.clear();
    }

    /// Returns the last 4 KiB, for the message of a failure.
    pub fn tail(&self) -> String {
        let mut state = self.state();
        let rest = state.masker.clone().finish();
        let tail = [&*state.tail.make_contiguous(), &rest].concat();
        String::from_utf8_lossy(&tail).into_owned()
    }

    /// Reads at most `max` bytes from `offset` on, or from the oldest byte that is still on disk.
    pub fn read(&self, offset: u64, max: usize) -> io::Result<Chunk> {
        let (file, start, end, offset) = {
            let state = self.state();
            if let Some(held) = &state.held {
                let rest = held.get(offset as usize..).unwrap_or_default();
                let bytes = Bytes::copy_from_slice(&rest[..rest.len().min(max)]);
                return Ok(Chunk { offset, bytes });
            }
            let offset = offset.max(state.oldest);
            match &state.rotated {
                Some(rotated) if offset < state.base => {
                    (Some(Arc::clone(rotated)), state.oldest, state.base, offset)
                }
                _ => {
                    let end = state.base + state.len;
                    (state.file.clone(), state.base, end, offset)
                }
            }
        };
        let count = end.saturating_sub(offset).min(max as u64);
        let mut bytes = vec![0; usize::try_from(count).unwrap_or(max)];
        if let Some(file) = file {
            file.read_exact_at(&mut bytes, offset - start)?;
        }
        Ok(Chunk {
            offset,
            bytes: bytes.into(),
        })
    }
}

/// Creates a file with its folder. Returns an error if the path exists, even as a link.
fn new_file(path: &Path) -> io::Result<Arc<File>> {
    std::fs::create_dir_all(path.parent().unwrap_or(path))?;
    let mut options = File::options();
    let file = options.read(true).write(true).create_new(true).open(path)?;
    Ok(Arc::new(file))
}

/// Copies a pipe to a log until the pipe is closed.
pub async fn copy_pipe(mut pipe: impl AsyncRead + Unpin, log: Log) {
    let mut buffer = Vec::with_capacity(BUFFER_BYTES);
    loop {
        buffer.clear();
        match pipe.read_buf(&mut buffer).await {
            Ok(0) => return,
            // Writing only fills the page cache, so it may run on this thread.
            Ok(count) => log.append(&buffer[..count]),
            Err(error) => {
                tracing::warn!(%error, "cannot read the output of a step");
                return;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_last_two_files_of_a_stream_can_be_read() {
        let folder = tempfile::tempdir().unwrap();
        let log = Log::new(folder.path().join("stdout"), 100);
        let all: Vec<u8> = (0..25u8)
            .flat_map(|line| format!("line {line:03}\n").into_bytes())
            .collect();
        for line in all.chunks(9) {
            log.append(line);
        }
        // A file has room for 11 lines of 9 bytes. So there were files with 11, 11 and 3 lines.
        let first = log.read(0, 1000).unwrap();
        assert_eq!((first.offset, first.bytes.len()), (99, 99));
        let second = log.read(198, 1000).unwrap();
        assert_eq!(&second.bytes[..], &all[198..]);
        assert_eq!(&log.read(150, 10).unwrap().bytes[..], &all[150..160]);
        assert!(log.read(225, 10).unwrap().bytes.is_empty());
        assert_eq!(std::fs::read_dir(folder.path()).unwrap().count(), 2);
        assert_eq!(log.watch().borrow().bytes, 225);
    }

    #[test]
    fn held_stream_gets_its_file_when_it_is_long() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("stdout");
        let log = Log::new(path.clone(), 1 << 20);
        log.hold();
        log.append(b"first\n");
        assert_eq!(log.held().unwrap(), "first\n");
        assert_eq!(log.read(1, 3).unwrap().bytes, "irs");
        assert!(!path.exists());
        log.append(&[b'x'; HELD_BYTES]);
        assert_eq!(log.held(), None);
        assert_eq!(log.read(0, 7).unwrap().bytes, "first\nx");
        assert_eq!(std::fs::read(path).unwrap().len(), 6 + HELD_BYTES);
    }

    #[test]
    fn rotation_waits_for_the_upload() {
        let folder = tempfile::tempdir().unwrap();
        let log = Log::new(folder.path().join("stdout"), 100);
        log.keep_from(0);
        (0..10).for_each(|_| log.append(&[b'x'; 100]));
        assert_eq!(log.read(0, 1000).unwrap().offset, 0);
        log.keep_from(1000);
        log.append(b"x");
        assert_eq!(log.read(0, 1000).unwrap().offset, 100);
    }

    #[test]
    fn bytes_that_cannot_be_written_leave_a_note() {
        let folder = tempfile::tempdir().unwrap();
        let log = Log::new(folder.path().join("stdout"), 100);
        log.append(&[b'x'; 100]);
        // The rotation fails.
        std::fs::create_dir(folder.path().join("stdout.1")).unwrap();
        log.append(b"lost");
        std::fs::remove_dir(folder.path().join("stdout.1")).unwrap();
        log.close();
        let rest = log.read(100, 1000).unwrap().bytes;
        assert!(rest.starts_with(b"\nmeson: 4 bytes are missing here"));
    }

    #[test]
    fn a_log_file_replaced_by_a_link_is_not_followed() {
        let folder = tempfile::tempdir().unwrap();
        let (path, secret) = (folder.path().join("stdout"), folder.path().join("secret"));
        std::fs::write(&secret, "secret").unwrap();
        let log = Log::new(path.clone(), 100);
        log.append(b"hello\n");
        std::fs::remove_file(&path).unwrap();
        std::os::unix::fs::symlink(&secret, &path).unwrap();
        assert_eq!(&log.read(0, 100).unwrap().bytes[..], b"hello\n");
        // The rotation renames the link, and creates a file.
        log.append(&[b'x'; 99]);
        assert_eq!(log.read(6, 100).unwrap().bytes.len(), 99);
        assert_eq!(std::fs::read(&secret).unwrap(), b"secret");
        Log::new(folder.path().join("stdout.1"), 100).append(b"x");
        assert_eq!(std::fs::read(&secret).unwrap(), b"secret");
    }

    #[test]
    fn secrets_are_neither_on_disk_nor_in_the_tail() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("stderr");
        let log = Log::new(path.clone(), 1 << 20);
        log.hide(Masker::new(["hunter2"]).unwrap());
        for piece in ["cannot log in as hun", "ter2", "\nhunt"] {
            log.append(piece.as_bytes());
        }
        assert_eq!(log.tail(), "cannot log in as ***\nhunt");
        log.close();
        let length = log.watch().borrow().bytes;
        let stored = std::fs::read_to_string(path).unwrap();
        assert_eq!((&*stored, length), ("cannot log in as ***\nhunt", 25));
    }

    #[test]
    fn the_tail_contains_the_last_bytes() {
        let folder = tempfile::tempdir().unwrap();
        let log = Log::new(folder.path().join("stderr"), 1 << 20);
        log.append(&vec![b'x'; 10_000]);
        log.append(b"the end");
        let tail = log.tail();
        assert_eq!(tail.len(), TAIL_BYTES);
        assert!(tail.ends_with("xthe end"));
    }
}
