//! The progress of a step. A step appends lines such as `40 training` to the file `MESON_PROGRESS`, and the last
//! line is reported.

use std::io::{Read, Seek, SeekFrom};
use std::path::PathBuf;
use std::time::Duration;

use meson_core::ids::TaskId;
use meson_protocol::task::ExecutorMessage;

use crate::attempt::masking::Masker;

/// The pause between two reads of the file, and therefore between two progress messages.
pub const READ_EVERY: Duration = Duration::from_millis(500);
/// Longer messages are shortened.
const MAX_MESSAGE_BYTES: usize = 512;
/// The limit for one read. Only the end of a longer text is read.
const MAX_READ_BYTES: u64 = 64 << 10;

#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Progress {
    /// From 0 to 100.
    pub percent: u8,
    pub message: String,
    /// A page with more information: that of the Spark driver.
    pub url: Option<String>,
}

impl Progress {
    /// Creates the message for the coordinator.
    pub fn into_message(self, task: TaskId, sequence: u64) -> ExecutorMessage {
        ExecutorMessage::Progress {
            task,
            sequence,
            percent: self.percent,
            message: self.message,
            url: self.url,
        }
    }
}

/// Reads a line: a number, optionally with `%`, and a message.
pub fn parse(line: &str) -> Option<Progress> {
    let line = line.trim();
    let (number, message) = line.split_once(char::is_whitespace).unwrap_or((line, ""));
    let percent: f64 = number.strip_suffix('%').unwrap_or(number).parse().ok()?;
    if !percent.is_finite() {
        return None;
    }
    let mut message = message.trim().to_owned();
    crate::failure::truncate(&mut message, MAX_MESSAGE_BYTES);
    Some(Progress {
        percent: percent.clamp(0.0, 100.0) as u8,
        message,
        url: None,
    })
}

/// Reads the new lines of the file.
#[derive(Debug)]
pub struct ProgressFile {
    path: PathBuf,
    position: u64,
    /// Hides the secrets of the step.
    masker: Masker,
}

impl ProgressFile {
    /// The file may be missing.
    pub fn new(path: PathBuf, masker: Masker) -> Self {
        Self {
            path,
            position: 0,
            masker,
        }
    }

    /// Returns the last complete line that was written since the previous call.
    pub fn read_newest(&mut self) -> Option<Progress> {
        let mut file = meson_protocol::files::open_file(&self.path).ok()?;
        let len = file.metadata().ok()?.len();
        if len < self.position {
            // The step has replaced the file.
            self.position = 0;
        }
        let start = self.position.max(len.saturating_sub(MAX_READ_BYTES));
        file.seek(SeekFrom::Start(start)).ok()?;
        let mut bytes = Vec::new();
        file.take(MAX_READ_BYTES).read_to_end(&mut bytes).ok()?;
        let end = bytes.iter().rposition(|&byte| byte == b'\n')? + 1;
        self.position = start + end as u64;
        // Before `parse`, which may cut a value.
        let text = self.masker.mask(&String::from_utf8_lossy(&bytes[..end]));
        text.lines().rev().find_map(parse)
    }
}

#[cfg(test)]
mod tests {
    use std::io::Write;

    use super::*;

    #[test]
    fn a_line_contains_a_number_and_a_message() {
        assert_eq!(
            parse("40 training").unwrap(),
            Progress {
                percent: 40,
                message: "training".into(),
                url: None
            }
        );
        assert_eq!(parse("12.7% two words ").unwrap().percent, 12);
        assert_eq!(parse("250").unwrap().percent, 100);
        assert_eq!(parse("-3 x").unwrap().percent, 0);
        for bad in ["", "training", "NaN x", "inf"] {
            assert_eq!(parse(bad), None, "{bad:?}");
        }
    }

    #[test]
    fn the_last_complete_line_is_returned_once() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("progress");
        let mut file = ProgressFile::new(path.clone(), Masker::new(["hunter2"]).unwrap());
        assert_eq!(file.read_newest(), None);
        let mut step = std::fs::File::create(&path).unwrap();
        step.write_all(b"10 a\n20 b\n30 unfin").unwrap();
        assert_eq!(file.read_newest().unwrap().message, "b");
        assert_eq!(file.read_newest(), None);
        step.write_all(b"ished\nnoise\n").unwrap();
        assert_eq!(file.read_newest().unwrap().percent, 30);
        step.write_all(b"40 as hunter2\n").unwrap();
        assert_eq!(file.read_newest().unwrap().message, "as ***");
    }
}
