//! Deletes the files of ended tasks. One executor can run thousands of tasks.
//!
//! Later tasks get the emptied folders. A file system can take longer to free the block of a folder than a short step runs.

use std::collections::VecDeque;
use std::fs;
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};

use meson_artifacts::remove_folder;

use crate::layout::Layout;

/// The folders of this number of ended tasks are kept, so that users can inspect them.
const KEPT_TASKS: usize = 200;
/// Larger inputs of a failed task are deleted. The store has them.
const KEPT_INPUT_BYTES: u64 = 64 << 20;
/// The number of empty folders that wait for a task.
const SPARE_FOLDERS: usize = 200;

#[derive(Debug, Default)]
pub struct Retention {
    /// The folders of ended tasks that still exist: the task folder and the logs of each, oldest first.
    ended: Mutex<VecDeque<[PathBuf; 2]>>,
    spare: Arc<Spare>,
}

#[derive(Debug, Default)]
struct Spare {
    folders: Mutex<Vec<PathBuf>>,
    /// The [`properties`] of a new folder.
    new: OnceLock<Option<Properties>>,
}

type Properties = (u32, u32, u32, u64);

/// Returns what a step or its container may have changed in a folder.
fn properties(folder: &Path) -> Option<Properties> {
    let meta = fs::symlink_metadata(folder).ok()?;
    Some((meta.mode(), meta.uid(), meta.gid(), meta.blocks()))
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Spare {
    /// Removes a folder of a task. If it is like a new one without its content, it moves to `spare`.
    fn recycle(&self, folder: &Path, spare: &Path) -> io::Result<()> {
        let is_like_new = self
            .new
            .get()
            .is_some_and(|it| it.is_some() && *it == properties(folder));
        if !is_like_new || lock(&self.folders).len() >= SPARE_FOLDERS {
            return meson_artifacts::remove_folder(folder);
        }
        for entry in fs::read_dir(folder)? {
            let entry = entry?;
            match entry.file_type()?.is_dir() {
                true if ["report", "training", "checkpoint"]
                    .map(Some)
                    .contains(&entry.file_name().to_str()) =>
                {
                    self.recycle(&entry.path(), spare)?
                }
                true => meson_artifacts::remove_folder(&entry.path())?,
                false => fs::remove_file(entry.path())?,
            }
        }
        let target = spare.join(uuid::Uuid::new_v4().simple().to_string());
        fs::rename(folder, &target).or_else(|_| {
            fs::create_dir_all(spare)?;
            fs::rename(folder, &target)
        })?;
        lock(&self.folders).push(target);
        Ok(())
    }
}

impl Retention {
    /// Creates an empty folder for a task.
    ///
    /// # Errors
    /// An error of the file system.
    pub fn create_folder(&self, path: &Path) -> io::Result<()> {
        let spare = lock(&self.spare.folders).pop();
        // A process that has escaped from its task may have written to the folder.
        let spare = spare.filter(|it| fs::read_dir(it).is_ok_and(|mut all| all.next().is_none()));
        if spare.is_none_or(|spare| fs::rename(spare, path).is_err()) {
            fs::create_dir_all(path)?;
            self.spare.new.get_or_init(|| properties(path));
        }
        Ok(())
    }

    /// Deletes the large files of a task that succeeded, and all files of the oldest task if there are too many.
    pub async fn task_ended(
        &self,
        layout: Layout,
        logs: PathBuf,
        succeeded: bool,
        input_bytes: u64,
    ) {
        let surplus = {
            let mut kept = lock(&self.ended);
            kept.push_back([layout.root().to_owned(), logs]);
            if kept.len() > KEPT_TASKS {
                kept.pop_front()
            } else {
                None
            }
        };
        let spare = Arc::clone(&self.spare);
        let removal = tokio::task::spawn_blocking(move || {
            let place = layout.root().with_file_name(".spare");
            let remove = |folder: &Path| report(folder, spare.recycle(folder, &place));
            // The store has the checkpoint.
            remove(&layout.training());
            report(&layout.kept(), remove_old(&layout.kept()));
            if succeeded {
                for folder in [layout.work(), layout.inputs(), layout.artifacts()] {
                    remove(&folder);
                }
            } else if input_bytes > KEPT_INPUT_BYTES {
                remove(&layout.inputs());
            }
            for folder in surplus.iter().flatten() {
                remove(folder);
            }
        });
        let _ = removal.await;
    }
}

fn report(folder: &Path, removed: io::Result<()>) {
    match removed {
        Ok(()) => {}
        Err(error) if error.kind() == io::ErrorKind::NotFound => {}
        Err(error) => {
            tracing::warn!(folder = %folder.display(), %error, "cannot delete the files of an ended task");
        }
    }
}

/// Deletes the folder of a task if it exists. Task ids are unique, so it belongs to an executor that has died.
///
/// # Errors
/// An error of the file system.
pub(super) fn remove_old(path: &Path) -> io::Result<()> {
    match remove_folder(path) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
        _ => Ok(()),
    }
}
