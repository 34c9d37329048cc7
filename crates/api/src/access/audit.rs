//! The audit log of a coordinator: one line of JSON for each request that changes something.
//!
//! The response is sent after its line is written. The log does not contain uploads of attempts, nor requests
//! without a valid token or ID token, because anyone could fill the log with them.
//!
//! It is a local file, so a line costs no commit, and stays when its object is deleted.

use std::fs::{File, OpenOptions};
use std::io::{self, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use actix_web::HttpRequest;
use meson_core::units::Timestamp;
use meson_engine::{AtLimit, Jobs};
use meson_protocol::api::Identity;
use serde::Serialize;
use tokio::sync::{Mutex, mpsc, oneshot};

/// The log is rotated at this size.
const FILE_BYTES: u64 = 64 << 20;
/// Number of old files to keep. `audit.log.1` is the newest.
const OLD_FILES: u32 = 9;
/// Maximum number of lines that wait to be written.
const MAX_QUEUED: usize = 1_024;

/// Id of a created object, for the log. Handlers add it to the extensions of the response if the path does
/// not contain the id.
pub(crate) struct Created(pub(crate) String);

/// Sends lines to the task that writes the file. Cheap to clone.
#[derive(Clone)]
pub(crate) struct AuditLog(mpsc::Sender<Line>);

struct Line {
    text: String,
    written: Option<oneshot::Sender<()>>,
}

/// A request in progress. It is dropped without [`finish`](Self::finish) if the client disconnects; then its
/// result is unknown.
pub(crate) struct Pending {
    log: AuditLog,
    entry: Option<Entry>,
}

#[derive(Serialize)]
struct Entry {
    time: String,
    /// Name of the token. `None` if the coordinator needs no tokens.
    token: Option<String>,
    /// Only for tokens from sign-ons, and for sign-ons themselves.
    #[serde(flatten)]
    identity: Option<Identity>,
    from: Option<String>,
    action: String,
    object: String,
    /// HTTP status of the response. `None` if the client disconnected.
    result: Option<u16>,
}

impl AuditLog {
    /// Opens the file, and starts a job that writes to it until all copies of the handle are dropped.
    pub(crate) fn open(path: &Path, jobs: &Jobs) -> io::Result<Self> {
        let writer = Writer::open(path.to_owned())?;
        let (log, lines) = mpsc::channel(MAX_QUEUED);
        let queue = Arc::new(Mutex::new(Queue { writer, lines }));
        jobs.start("write the audit log", AtLimit::FailNode, queue, write);
        Ok(Self(log))
    }

    /// Records the start of a request.
    pub(crate) fn begin(
        &self,
        at: Timestamp,
        request: &HttpRequest,
        token: Option<&str>,
        identity: Option<&Identity>,
    ) -> Pending {
        let pattern = request.match_pattern().unwrap_or_default();
        let object: Vec<&str> = request
            .match_info()
            .iter()
            .map(|(_, value)| value)
            .collect();
        Pending {
            log: self.clone(),
            entry: Some(Entry {
                time: at.to_rfc3339(),
                token: token.map(str::to_owned),
                identity: identity.cloned(),
                from: request.peer_addr().map(|addr| addr.ip().to_string()),
                action: format!("{} {pattern}", request.method()),
                object: object.join("/"),
                result: None,
            }),
        }
    }
}

impl Pending {
    /// Writes the line. `created`: id of an object that the path does not contain.
    pub(crate) async fn finish(mut self, result: u16, created: Option<String>) {
        let Some(mut entry) = self.entry.take() else {
            return;
        };
        entry.result = Some(result);
        if let Some(created) = created {
            entry.object = created;
        }
        let (written, done) = oneshot::channel();
        let line = Line {
            text: text(&entry),
            written: Some(written),
        };
        if self.log.0.send(line).await.is_ok() {
            // An error means that the writer has stopped. It has logged the reason.
            let _ = done.await;
        }
    }
}

impl Drop for Pending {
    fn drop(&mut self) {
        let Some(entry) = self.entry.take() else {
            return;
        };
        let line = Line {
            text: text(&entry),
            written: None,
        };
        if let Err(error) = self.log.0.try_send(line) {
            let line = error.into_inner();
            tracing::error!(
                entry = line.text,
                "cannot write to the audit log: its queue is full or closed"
            );
        }
    }
}

struct Queue {
    writer: Writer,
    lines: mpsc::Receiver<Line>,
}

impl Queue {
    /// Writes `first`, and the lines that wait.
    fn drain(&mut self, mut first: Option<Line>) {
        while let Some(line) = first.take().or_else(|| self.lines.try_recv().ok()) {
            if let Err(error) = self.writer.write(&line.text) {
                tracing::error!(%error, entry = line.text, "cannot write the audit log");
            }
            if let Some(written) = line.written {
                // The client may have disconnected.
                let _ = written.send(());
            }
        }
    }
}

impl Drop for Queue {
    /// A shutdown aborts the job, and must not lose the last requests.
    fn drop(&mut self) {
        self.drain(None);
    }
}

async fn write(queue: Arc<Mutex<Queue>>) {
    loop {
        let mut queue = Arc::clone(&queue).lock_owned().await;
        let Some(first) = queue.lines.recv().await else {
            return;
        };
        if let Err(error) = tokio::task::spawn_blocking(move || queue.drain(Some(first))).await
            && let Ok(panic) = error.try_into_panic()
        {
            std::panic::resume_unwind(panic);
        }
    }
}

fn text(entry: &Entry) -> String {
    let mut text = serde_json::to_string(entry).unwrap_or_default();
    text.push('\n');
    text
}

struct Writer {
    path: PathBuf,
    file: File,
    bytes: u64,
}

impl Writer {
    fn open(path: PathBuf) -> io::Result<Self> {
        let file = OpenOptions::new()
            .append(true)
            .create(true)
            .mode(0o600)
            .open(&path)?;
        let bytes = file.metadata()?.len();
        Ok(Self { path, file, bytes })
    }

    fn write(&mut self, line: &str) -> io::Result<()> {
        if self.bytes >= FILE_BYTES {
            self.rotate()?;
        }
        self.file.write_all(line.as_bytes())?;
        self.bytes += line.len() as u64;
        Ok(())
    }

    fn rotate(&mut self) -> io::Result<()> {
        let old = |number: u32| {
            let mut name = self.path.clone().into_os_string();
            name.push(format!(".{number}"));
            PathBuf::from(name)
        };
        for number in (1..OLD_FILES).rev() {
            match std::fs::rename(old(number), old(number + 1)) {
                Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
                _ => {}
            }
        }
        std::fs::rename(&self.path, old(1))?;
        *self = Self::open(self.path.clone())?;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn full_log_is_rotated_and_the_oldest_file_deleted() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("audit.log");
        let mut writer = Writer::open(path.clone()).unwrap();
        for number in 0..12 {
            writer.write(&format!("{number}\n")).unwrap();
            writer.bytes = FILE_BYTES;
        }
        let read = |name: &str| std::fs::read_to_string(folder.path().join(name)).unwrap();
        assert_eq!(
            (
                &*read("audit.log"),
                &*read("audit.log.1"),
                &*read("audit.log.9")
            ),
            ("11\n", "10\n", "2\n")
        );
        assert!(!folder.path().join("audit.log.10").exists());
    }
}
