//! Keeps the entries of a history in memory and in a file.

use std::{
    fs::File,
    io::Write,
    path::Path,
    sync::{Arc, Mutex},
    time::{Duration, SystemTime, UNIX_EPOCH},
};

use anyhow::{Context, Result};
use tokio::time::Instant;

use super::{Entry, Millis, What};
use crate::locks::locked;

/// Receives entries from all parts of the harness. Cheap to clone.
#[derive(Clone)]
pub struct Recorder {
    shared: Arc<Mutex<Written>>,
    /// The machine's clock at the start. From then on, time only moves forward.
    epoch: Millis,
    began: Instant,
    /// Print faults and recoveries.
    loud: bool,
}

struct Written {
    entries: Vec<Entry>,
    file: File,
}

#[expect(
    clippy::disallowed_methods,
    reason = "the history is compared with traces that have the machine's time"
)]
fn wall_clock() -> Duration {
    SystemTime::now()
        .duration_since(UNIX_EPOCH)
        .unwrap_or_default()
}

impl Recorder {
    /// Creates a recorder that writes one JSON object per line to this file.
    ///
    /// # Errors
    /// The file cannot be created.
    pub fn create(path: &Path, loud: bool) -> Result<Self> {
        let file = File::create(path).with_context(|| format!("create {}", path.display()))?;
        Ok(Self {
            shared: Arc::new(Mutex::new(Written {
                entries: Vec::new(),
                file,
            })),
            epoch: u64::try_from(wall_clock().as_millis()).unwrap_or_default(),
            began: Instant::now(),
            loud,
        })
    }

    #[must_use]
    pub fn now(&self) -> Millis {
        self.epoch + u64::try_from(self.began.elapsed().as_millis()).unwrap_or_default()
    }

    /// Adds an entry.
    pub fn note(&self, what: What) {
        let mut written = locked(&self.shared);
        // The clock is read under the lock, so that entries are ordered by time.
        let at = self.now();
        if self.loud {
            self.say(at, &what);
        }
        let entry = Entry { at, what };
        if let Ok(mut line) = serde_json::to_vec(&entry) {
            line.push(b'\n');
            // The checks read the list in memory. The file is for people, if the harness crashes.
            let _ = written.file.write_all(&line);
        }
        written.entries.push(entry);
    }

    /// Prints what the harness does now.
    pub(crate) fn progress(&self, text: &str) {
        if self.loud {
            eprintln!("  {:8.2} s  {text}", self.began.elapsed().as_secs_f64());
        }
    }

    fn say(&self, at: Millis, what: &What) {
        let text = match what {
            What::Fault { text, .. }
            | What::Healed { text }
            | What::Measured { text }
            | What::Aimed { text } => text.clone(),
            What::NotRecovered { text } | What::BadlyRecovered { text } => {
                format!("NOT RECOVERED: {text}")
            }
            What::StoodStill { text } => format!("DID NOT CONTINUE: {text}"),
            What::Unavailable {
                node,
                operation,
                text,
            } => format!("UNAVAILABLE through node {node}: {operation}: {text}"),
            What::ProjectWork {
                operation,
                error: Some(error),
                ..
            } => format!("FAILED: {operation}: {error}"),
            What::WentOn { after_ms } => {
                format!("a run of the lost region ended elsewhere after {after_ms} ms")
            }
            What::Down {
                node,
                by_itself: true,
            } => format!("node {node} ended by itself"),
            _ => return,
        };
        eprintln!("  {:8.2} s  {text}", (at - self.epoch) as f64 / 1000.0);
    }

    /// Counts the entries that satisfy a condition.
    #[must_use]
    pub fn count(&self, like: impl Fn(&What) -> bool) -> usize {
        let written = locked(&self.shared);
        let entries = written.entries.iter();
        entries.filter(|entry| like(&entry.what)).count()
    }

    /// Returns the description of the newest fault.
    pub(crate) fn last_fault(&self) -> String {
        let written = locked(&self.shared);
        let text = written
            .entries
            .iter()
            .rev()
            .find_map(|entry| match &entry.what {
                What::Fault { text, .. } => Some(text.clone()),
                _ => None,
            });
        text.unwrap_or_default()
    }

    /// Returns all entries.
    #[must_use]
    pub fn entries(&self) -> Vec<Entry> {
        locked(&self.shared).entries.clone()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn entries_are_in_memory_and_in_the_file() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("history");
        let recorder = Recorder::create(&path, false).unwrap();
        recorder.note(What::Up { node: 1 });
        recorder.clone().note(What::Healed {
            text: "all".to_owned(),
        });
        let read: Vec<Entry> = std::fs::read_to_string(&path)
            .unwrap()
            .lines()
            .map(|line| serde_json::from_str(line).unwrap())
            .collect();
        assert_eq!(read, recorder.entries());
        assert_eq!(read.len(), 2);
        assert!(read[0].at <= read[1].at);
    }
}
