//! A folder that a coordinator and an executor share for one attempt. They exchange messages as
//! files where no Mesos agent can pass them on.
//!
//! ```text
//!   task      the description; the coordinator deletes it when the attempt is over
//!   claim     the job that runs the attempt; the first writer wins
//!   say-1 …   messages from the executor in order; the coordinator deletes them
//!   progress  the newest progress message; it may be lost
//!   saved     exists if the job has committed a checkpoint
//!   work/     the working folder of the executor
//! ```
//!
//! `claim` ensures that an attempt runs at most once, even if its job is submitted several times:
//! only the job that claims the attempt runs it. A coordinator that gives up on a job claims the
//! attempt itself with [`Claim::Void`], so that no later job can run it.
//!
//! A file is first written under another name, synced to disk, and then renamed or linked. So
//! readers only see complete files. This module does not read the content of messages.
//!
//! The folder belongs to the user of the attempt, and the coordinator may be root. So this module
//! never follows links.

use std::fs::{self, File};
use std::io::{self, ErrorKind, Read, Write};
use std::os::unix::fs::{MetadataExt, OpenOptionsExt, PermissionsExt, fchown};
use std::path::{Path, PathBuf};

use nix::sys::signal::Signal;
use nix::unistd::Uid;
use serde::{Deserialize, Serialize};
use uuid::Uuid;

use crate::files::open_file;

/// Maximum size of a file in bytes. It is enough for a task with its description in base64, twice.
const MAX_FILE_BYTES: u64 = 4 << 20;
/// The prefix of message files. A number follows.
const MESSAGE: &str = "say-";

/// Announces the time limit of a job. In a gang, Slurm sends it to the steps too, so it is a signal that programs ignore.
pub const WARNING: Signal = Signal::SIGURG;
/// Stops the executors of a gang, for the same reason instead of SIGTERM.
pub const STOP: Signal = Signal::SIGWINCH;

/// The owner of an attempt.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Claim {
    /// A job runs the attempt, or has run it.
    Job {
        /// The number of the job in its queue.
        job: String,
        host: String,
        /// Distinguishes two starts of the same job.
        incarnation: String,
    },
    /// No job may run the attempt.
    Void,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TaskFolder(PathBuf);

impl TaskFolder {
    pub fn new(path: impl Into<PathBuf>) -> Self {
        Self(path.into())
    }

    pub fn path(&self) -> &Path {
        &self.0
    }

    /// The working folder of the executor.
    pub fn work(&self) -> PathBuf {
        self.0.join("work")
    }

    /// Creates the folder with access for its owner only. Existing files stay.
    ///
    /// # Errors
    /// An error of the file system.
    pub fn create(&self) -> io::Result<()> {
        fs::create_dir_all(&self.0)?;
        fs::set_permissions(&self.0, fs::Permissions::from_mode(0o700))
    }

    /// Writes the description of the attempt.
    ///
    /// # Errors
    /// An error of the file system.
    pub fn put_task(&self, task: &[u8]) -> io::Result<()> {
        self.put("task", task)
    }

    /// Reads the description of the attempt. `None`: there is none, or the folder does not exist.
    ///
    /// # Errors
    /// An error of the file system.
    pub fn task(&self) -> io::Result<Option<Vec<u8>>> {
        self.get("task")
    }

    /// Records that the job has committed a checkpoint.
    ///
    /// # Errors
    /// An error of the file system.
    pub fn mark_saved(&self) -> io::Result<()> {
        self.put("saved", b"")
    }

    pub fn has_saved(&self) -> bool {
        self.0.join("saved").symlink_metadata().is_ok()
    }

    /// Returns the folder of another task of the same gang. Folders have the names of their tasks.
    pub fn of_rank(&self, rank: u32) -> Option<Self> {
        let task: meson_core::ids::TaskId = self.0.file_name()?.to_str()?.parse().ok()?;
        Some(Self(self.0.with_file_name(task.member(rank).to_string())))
    }

    /// Prevents new jobs from starting the attempt. Call this when its end is committed. The folder
    /// can be removed when no process works in it.
    ///
    /// # Errors
    /// An error of the file system.
    pub fn close(&self) -> io::Result<()> {
        ignore_missing(fs::remove_file(self.0.join("task")))
    }

    /// Claims the attempt, and returns the valid claim. It is `by` if no other claim was first.
    ///
    /// # Errors
    /// An error of the file system, or the existing file is not a claim.
    pub fn claim(&self, by: &Claim) -> io::Result<Claim> {
        let text = serde_json::to_vec(by)?;
        let hidden = self.write_hidden("claim", &text, true)?;
        let linked = fs::hard_link(&hidden, self.0.join("claim"));
        fs::remove_file(&hidden)?;
        match linked {
            Ok(()) => self.sync()?,
            // Over NFS, the link may succeed although its response is lost. The content of the file
            // decides.
            Err(error) if error.kind() == ErrorKind::AlreadyExists => {}
            Err(error) => return Err(error),
        }
        self.claimed()?
            .ok_or_else(|| io::Error::new(ErrorKind::NotFound, "the claim was removed"))
    }

    /// Returns the valid claim, if there is one.
    ///
    /// # Errors
    /// An error of the file system, or the file is not a claim.
    pub fn claimed(&self) -> io::Result<Option<Claim>> {
        let text = self.get("claim")?;
        Ok(text.map(|text| serde_json::from_slice(&text)).transpose()?)
    }

    /// Writes a message from the executor. The coordinator handles messages in the order of their
    /// numbers.
    ///
    /// # Errors
    /// An error of the file system.
    pub fn write_message(&self, number: u64, content: &[u8]) -> io::Result<()> {
        self.put(&format!("{MESSAGE}{number}"), content)
    }

    /// Returns the numbers of all messages in order.
    ///
    /// # Errors
    /// An error of the file system.
    pub fn message_numbers(&self) -> io::Result<Vec<u64>> {
        let mut numbers = Vec::new();
        for entry in fs::read_dir(&self.0)? {
            let name = entry?.file_name();
            let number = name.to_str().and_then(|name| name.strip_prefix(MESSAGE));
            numbers.extend(number.and_then(|number| number.parse::<u64>().ok()));
        }
        numbers.sort_unstable();
        Ok(numbers)
    }

    /// Reads a message. `None`: it was deleted.
    ///
    /// # Errors
    /// An error of the file system.
    pub fn read_message(&self, number: u64) -> io::Result<Option<Vec<u8>>> {
        self.get(&format!("{MESSAGE}{number}"))
    }

    /// Deletes a message that was handled.
    ///
    /// # Errors
    /// An error of the file system.
    pub fn delete_message(&self, number: u64) -> io::Result<()> {
        ignore_missing(fs::remove_file(self.0.join(format!("{MESSAGE}{number}"))))
    }

    /// Replaces the progress message. It may be lost in a crash.
    ///
    /// # Errors
    /// An error of the file system.
    pub fn put_progress(&self, content: &[u8]) -> io::Result<()> {
        let hidden = self.write_hidden("progress", content, false)?;
        fs::rename(&hidden, self.0.join("progress"))
    }

    /// Reads the newest progress message.
    ///
    /// # Errors
    /// An error of the file system.
    pub fn progress(&self) -> io::Result<Option<Vec<u8>>> {
        self.get("progress")
    }

    /// Removes the folder with its content.
    ///
    /// # Errors
    /// An error of the file system.
    pub fn remove(&self) -> io::Result<()> {
        ignore_missing(fs::remove_dir_all(&self.0))
    }

    /// Returns whether the folder was removed, because the attempt is no longer needed. If its
    /// parent folder is missing too, the file system is not available, and the result is false.
    pub fn is_removed(&self) -> bool {
        let missing = matches!(self.0.try_exists(), Ok(false));
        missing && self.0.parent().is_some_and(Path::is_dir)
    }

    fn put(&self, name: &str, content: &[u8]) -> io::Result<()> {
        let hidden = self.write_hidden(name, content, true)?;
        fs::rename(hidden, self.0.join(name))?;
        self.sync()
    }

    /// Writes a complete file under a name that no step can guess, and returns its path. The file
    /// gets the owner of the folder. `durable`: sync it to disk.
    fn write_hidden(&self, name: &str, content: &[u8], durable: bool) -> io::Result<PathBuf> {
        let path = self.0.join(format!(".{name}-{}", Uuid::new_v4().simple()));
        let mut options = File::options();
        // Fails if the name exists, also as a link.
        options.write(true).create_new(true).mode(0o600);
        let mut file = options.open(&path)?;
        if Uid::effective().is_root() {
            let folder = fs::metadata(&self.0)?;
            fchown(&file, Some(folder.uid()), Some(folder.gid()))?;
        }
        file.write_all(content)?;
        if durable {
            file.sync_all()?;
        }
        Ok(path)
    }

    fn sync(&self) -> io::Result<()> {
        File::open(&self.0)?.sync_all()
    }

    fn get(&self, name: &str) -> io::Result<Option<Vec<u8>>> {
        let file = match open_file(&self.0.join(name)) {
            Ok(file) => file,
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
            Err(error) => return Err(error),
        };
        let mut bytes = Vec::new();
        file.take(MAX_FILE_BYTES + 1).read_to_end(&mut bytes)?;
        if bytes.len() as u64 > MAX_FILE_BYTES {
            return Err(io::Error::new(
                ErrorKind::InvalidData,
                format!("{name} has more than {MAX_FILE_BYTES} bytes"),
            ));
        }
        Ok(Some(bytes))
    }
}

/// Ignores the error if the file was already removed.
fn ignore_missing(removed: io::Result<()>) -> io::Result<()> {
    match removed {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
        other => other,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn job(number: u32) -> Claim {
        Claim::Job {
            job: number.to_string(),
            host: "n1".to_owned(),
            incarnation: format!("i{number}"),
        }
    }

    fn folder() -> (tempfile::TempDir, TaskFolder) {
        let root = tempfile::tempdir().unwrap();
        let folder = TaskFolder::new(root.path().join("tasks/r-1.a.1"));
        folder.create().unwrap();
        (root, folder)
    }

    #[test]
    fn first_claim_wins() {
        let (_root, folder) = folder();
        assert_eq!(folder.claimed().unwrap(), None);
        assert_eq!(folder.claim(&job(1)).unwrap(), job(1));
        for other in [job(2), Claim::Void] {
            assert_eq!(folder.claim(&other).unwrap(), job(1));
        }
    }

    #[test]
    fn void_attempt_cannot_be_claimed() {
        let (_root, folder) = folder();
        assert_eq!(folder.claim(&Claim::Void).unwrap(), Claim::Void);
        assert_eq!(folder.claim(&job(1)).unwrap(), Claim::Void);
    }

    #[test]
    fn messages_are_read_in_order_until_deleted() {
        let (_root, folder) = folder();
        for number in [2, 10, 1] {
            folder
                .write_message(number, format!("{number}").as_bytes())
                .unwrap();
        }
        folder.put_progress(b"half").unwrap();
        assert_eq!(folder.message_numbers().unwrap(), [1, 2, 10]);
        assert_eq!(folder.read_message(10).unwrap().unwrap(), b"10");
        folder.delete_message(1).unwrap();
        folder.delete_message(1).unwrap();
        assert_eq!(folder.message_numbers().unwrap(), [2, 10]);
        assert_eq!(folder.progress().unwrap().unwrap(), b"half");
        folder.remove().unwrap();
        folder.remove().unwrap();
        assert_eq!(folder.task().unwrap(), None);
    }

    #[test]
    fn links_that_a_step_leaves_are_not_followed() {
        let (root, folder) = folder();
        let victim = root.path().join("victim");
        fs::write(&victim, "\"void\"").unwrap();
        let own = std::process::id();
        let names = ["say-1", "claim", "progress"];
        let guesses = names.map(|name| format!(".{name}-{own}"));
        for name in guesses.iter().map(String::as_str).chain([".progress"]) {
            std::os::unix::fs::symlink(&victim, folder.path().join(name)).unwrap();
        }
        folder.write_message(1, b"one").unwrap();
        folder.put_progress(b"half").unwrap();
        assert_eq!(folder.claim(&job(1)).unwrap(), job(1));
        assert_eq!(fs::read(&victim).unwrap(), b"\"void\"");
        for name in names {
            let file = folder.path().join(name);
            fs::remove_file(&file).unwrap();
            std::os::unix::fs::symlink(&victim, &file).unwrap();
        }
        assert!(folder.claimed().is_err() && folder.read_message(1).is_err());
        assert!(folder.progress().is_err());
    }

    #[test]
    fn too_long_and_invalid_files_are_errors() {
        let (_root, folder) = folder();
        let file = File::create(folder.path().join("say-1")).unwrap();
        file.set_len(MAX_FILE_BYTES + 1).unwrap();
        assert!(folder.read_message(1).is_err());
        fs::write(folder.path().join("say-x"), "").unwrap();
        assert_eq!(folder.message_numbers().unwrap(), [1]);
        fs::write(folder.path().join("claim"), "mine").unwrap();
        assert!(folder.claimed().is_err() && folder.claim(&job(1)).is_err());
    }
}
