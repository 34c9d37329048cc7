//! Deletes the files of ended tasks. One executor can run thousands of tasks.

use std::collections::VecDeque;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, PoisonError};

use crate::layout::Layout;

/// The folders of this number of ended tasks are kept, so that users can inspect them.
const KEPT_TASKS: usize = 200;
/// Larger inputs of a failed task are deleted. The store has them.
const KEPT_INPUT_BYTES: u64 = 64 << 20;

/// The folders of ended tasks that still exist: the task folder and the logs of each, oldest first.
#[derive(Debug, Default)]
pub struct Retention(Mutex<VecDeque<[PathBuf; 2]>>);

impl Retention {
    /// Deletes the large files of a task that succeeded, and all files of the oldest task if there are too many.
    pub async fn task_ended(
        &self,
        layout: Layout,
        logs: PathBuf,
        succeeded: bool,
        input_bytes: u64,
    ) {
        let surplus = {
            let mut kept = self.0.lock().unwrap_or_else(PoisonError::into_inner);
            kept.push_back([layout.root().to_owned(), logs]);
            if kept.len() > KEPT_TASKS {
                kept.pop_front()
            } else {
                None
            }
        };
        let removal = tokio::task::spawn_blocking(move || {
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

fn remove(folder: &Path) {
    match meson_artifacts::remove_folder(folder) {
        Ok(()) => {}
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => {}
        Err(error) => {
            tracing::warn!(folder = %folder.display(), %error, "cannot delete the files of an ended task");
        }
    }
}
