//! The folder of an attempt on storage that Spark's workers share with the agents.
//!
//! ```text
//!   <shared>/meson-<step key>-<attempt>/    for the step's user, and for the group of <shared> if that has the bit setgid
//!     task/                                 the attempt's folder
//!     meson.zip                             the Python package `meson`
//!     meson-shared-folder.jar               an empty library
//! ```
//!
//! Each executor of Spark must load the library from this path. So on a worker that lacks the folder, no executor starts and
//! no file is lost.

use std::fs::{self, DirBuilder, File, Permissions};
use std::io;
use std::os::unix::fs::{DirBuilderExt, PermissionsExt};
use std::path::{Path, PathBuf};
use std::time::Duration;

use meson_artifacts::remove_folder;
use meson_core::run::LaunchKind;
use meson_protocol::spark::{is_local, is_spark, named_master};
use meson_protocol::task::TaskPayload;

use super::standalone::step_key;
use super::written::files_in;
use crate::failure::TaskFailure;
use crate::settings::Settings;
use crate::setup::storage::now;

pub const LIBRARY: &str = "meson-shared-folder.jar";
/// A zip archive without entries is only its last record, with zeros in all fields.
const EMPTY_ARCHIVE: [u8; 22] = *b"PK\x05\x06\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0";
const PREFIX: &str = "meson-";
pub const RENEW_EVERY: Duration = Duration::from_mins(10);
/// A folder that was not renewed for this time belongs to a lost agent.
const ABANDONED_AFTER: Duration = Duration::from_hours(24);

/// The methods block.
#[derive(Debug, Clone)]
pub struct SharedFolder {
    /// The folder of the pool.
    pub pool: PathBuf,
    step: String,
    attempt: u32,
}

impl SharedFolder {
    /// `None`: the pool has no shared folder, or the step needs none.
    pub fn of(payload: &TaskPayload, settings: &Settings) -> Option<Self> {
        let spec = &payload.spec;
        let pool = settings.spark_shared.as_ref().filter(|_| is_spark(spec))?;
        let may_be_remote = match named_master(spec, settings.spark_master.as_deref()) {
            Some(master) => !is_local(&master),
            // A query uses the site's master.
            None => !matches!(spec.kind, LaunchKind::Spark { .. }),
        };
        may_be_remote.then(|| Self {
            pool: pool.clone(),
            step: step_key(payload),
            attempt: spec.task.attempt.0,
        })
    }

    pub fn own(&self) -> PathBuf {
        let name = format!("{PREFIX}{}-{}", self.step, self.attempt);
        self.pool.join(name)
    }

    /// Returns the root of the attempt's [`Layout`](crate::attempt::layout::Layout).
    pub fn root(&self) -> PathBuf {
        self.own().join("task")
    }

    pub fn library(&self) -> PathBuf {
        self.own().join(LIBRARY)
    }

    pub fn python_package(&self) -> PathBuf {
        self.own().join("meson.zip")
    }

    /// # Errors
    /// This agent cannot write to the pool's folder.
    pub fn create(&self) -> Result<(), TaskFailure> {
        // It may belong to a deleted run with the same id.
        let _ = remove_folder(&self.own());
        let created = DirBuilder::new().mode(0o750).create(self.own());
        let created = created.and_then(|()| fs::write(self.library(), EMPTY_ARCHIVE));
        created.map_err(|error| {
            TaskFailure::infrastructure(format!(
                "cannot write to the shared folder {} on this agent: {error}; mount it there, and let the user of the \
                 steps write to it",
                self.pool.display()
            ))
        })
    }

    /// Gives the group all rights of the owner, for workers that run as another user.
    ///
    /// # Errors
    /// An error of the file system.
    pub fn open_to_group(&self) -> io::Result<()> {
        open_to_group(&self.own())
    }

    /// Marks the folder as used.
    pub fn renew(&self) {
        let renewed = File::open(self.own()).and_then(|it| it.set_modified(now()));
        if let Err(error) = renewed {
            tracing::warn!(%error, "cannot mark the shared folder of an attempt as used");
        }
    }

    /// Deletes the folders of this attempt, of earlier ones, and of lost agents.
    ///
    /// # Errors
    /// Files of this attempt are left.
    pub fn delete(&self) -> io::Result<()> {
        for entry in fs::read_dir(&self.pool).into_iter().flatten().flatten() {
            let name = entry.file_name();
            let Some((step, attempt)) = name.to_str().and_then(parse_name) else {
                continue;
            };
            let modified = entry.metadata().and_then(|it| it.modified());
            let age = modified.ok().and_then(|it| it.elapsed().ok());
            if (step == self.step && attempt < self.attempt) || age > Some(ABANDONED_AFTER) {
                // It can belong to another user.
                let _ = remove_folder(&entry.path());
            }
        }
        match remove_folder(&self.own()) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => {
                // The first folder of another user has ended the deletion.
                for (file, _) in files_in(&self.own()) {
                    let _ = fs::remove_file(file);
                }
                Err(error)
            }
            _ => Ok(()),
        }
    }
}

/// Returns the key of the step and the attempt. `None`: Meson has not created this entry.
fn parse_name(name: &str) -> Option<(&str, u32)> {
    let (step, attempt) = name.strip_prefix(PREFIX)?.split_once('-')?;
    let is_key = step.len() == 16 && step.bytes().all(|it| it.is_ascii_hexdigit());
    is_key.then_some((step, attempt.parse().ok()?))
}

fn open_to_group(path: &Path) -> io::Result<()> {
    let meta = fs::symlink_metadata(path)?;
    let mode = meta.permissions().mode();
    if meta.is_dir() {
        fs::read_dir(path)?.try_for_each(|entry| open_to_group(&entry?.path()))?;
    }
    let opened = mode | ((mode & 0o700) >> 3);
    match meta.is_symlink() || opened == mode {
        true => Ok(()),
        false => fs::set_permissions(path, Permissions::from_mode(opened)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_ended_and_abandoned_attempts_are_deleted() {
        let pool = tempfile::tempdir().unwrap();
        let [own, other] = ["0123456789abcdef", "fedcba9876543210"];
        let folder = |step: &str, attempt| SharedFolder {
            pool: pool.path().to_owned(),
            step: step.to_owned(),
            attempt,
        };
        let old = now() - 2 * ABANDONED_AFTER;
        for (step, attempt, is_old) in [
            (own, 1, false),
            (own, 2, false),
            (own, 3, false),
            (other, 1, false),
            (other, 2, true),
            (other, 3, true),
            ("tables", 1, true),
        ] {
            folder(step, attempt).create().unwrap();
            if is_old {
                let opened = File::open(folder(step, attempt).own()).unwrap();
                opened.set_modified(old).unwrap();
            }
        }
        folder(other, 3).renew();
        folder(own, 2).delete().unwrap();
        let left = fs::read_dir(pool.path()).unwrap();
        let mut left = Vec::from_iter(left.map(|it| it.unwrap().path()));
        left.sort();
        let expected = [(own, 3), (other, 1), (other, 3), ("tables", 1)];
        assert_eq!(left, expected.map(|it| folder(it.0, it.1).own()));
    }
}
