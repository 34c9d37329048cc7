//! Gives all attempts of a script that resumes by itself a folder with the same path, on each agent.
//!
//! Libraries save absolute paths. If its folder has moved, Lightning forgets its best score, and leaves `last.ckpt` as it was.

use std::fs::{self, File, TryLockError};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use meson_core::ids::{Attempt, TaskId};
use meson_core::run::{LaunchKind, LaunchSpec};
use tokio::time::{Instant, sleep};

use super::retention::remove_old;
use super::workdir;
use crate::setup::storage::{blocking, now};

/// The time for an earlier attempt on this machine to delete its files.
const FREE_WITHIN: Duration = Duration::from_secs(60);
const PAUSE: Duration = Duration::from_millis(50);

/// It belongs to one attempt until this is dropped.
pub(super) struct FixedFolder {
    path: PathBuf,
    _lock: File,
}

impl FixedFolder {
    /// `None`: the step needs none, or it cannot get its folder in `all`.
    pub(super) async fn claim(spec: &LaunchSpec, all: PathBuf) -> Option<Self> {
        // These have one path anyway.
        let is_fixed =
            matches!(spec.kind, LaunchKind::Docker { .. }) || workdir::runs_in_place(spec);
        if !spec.options.resumes || is_fixed {
            return None;
        }
        let first = TaskId {
            attempt: Attempt(1),
            ..spec.task.clone()
        };
        let (path, deadline) = (all.join(first.to_string()), Instant::now() + FREE_WITHIN);
        let _ = blocking(move || remove_abandoned(&all)).await;
        loop {
            let tried = path.clone();
            match blocking(move || lock(&tried)).await.ok()? {
                Ok(_lock) => return Some(Self { path, _lock }),
                Err(TryLockError::WouldBlock) if Instant::now() < deadline => sleep(PAUSE).await,
                Err(error) => {
                    tracing::warn!(folder = %path.display(), %error, "cannot use the fixed folder of a step");
                    return None;
                }
            }
        }
    }

    /// Returns the folder of the attempt.
    pub(super) fn root(&self) -> PathBuf {
        self.path.join("task")
    }

    pub(super) async fn delete(self) {
        let _ = blocking(move || remove_old(&{ self }.path)).await;
    }
}

fn lock(folder: &Path) -> Result<File, TryLockError> {
    fs::create_dir_all(folder).map_err(TryLockError::Error)?;
    let file = File::open(folder).map_err(|_| TryLockError::WouldBlock)?;
    file.try_lock()?;
    // Its last holder may have deleted it.
    let inode = |it: std::io::Result<fs::Metadata>| it.map(|it| it.ino()).ok();
    let is_there = inode(file.metadata()) == inode(fs::metadata(folder));
    is_there.then_some(file).ok_or(TryLockError::WouldBlock)
}

/// Deletes the folders of executors that have died.
fn remove_abandoned(all: &Path) {
    for entry in fs::read_dir(all).into_iter().flatten().flatten() {
        let changed = entry.metadata().and_then(|it| it.modified());
        if changed.is_ok_and(|it| it + FREE_WITHIN < now())
            && let Ok(_lock) = lock(&entry.path())
        {
            let _ = remove_old(&entry.path());
        }
    }
}
