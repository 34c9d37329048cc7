//! Measures and frees the files that `mesond dev` has beside its store. The functions block the thread, and follow no link.

use std::collections::BTreeSet;
use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use meson_artifacts::{Cache, remove_folder};
use meson_core::ids::{RunId, TaskId};
use meson_protocol::agent_files::{INPUTS, LOGS, MODELS, PARTS, TASKS};
use meson_protocol::api::LocalUsage;

use crate::options::LocalFolders;

/// Returns the folders in a folder.
fn folders_in(folder: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(folder).into_iter().flatten().flatten();
    let folders = entries.filter(|it| it.file_type().is_ok_and(|it| it.is_dir()));
    folders.map(|it| it.path()).collect()
}

/// Passes each file below these folders to `size`, and sums up its results.
fn sum(
    mut folders: Vec<PathBuf>,
    skipped: &[PathBuf],
    mut size: impl FnMut(&fs::Metadata) -> u64,
) -> u64 {
    let (mut bytes, skipped) = (0, BTreeSet::from_iter(skipped));
    while let Some(folder) = folders.pop() {
        for entry in fs::read_dir(folder).into_iter().flatten().flatten() {
            match entry.metadata() {
                Ok(it) if !it.is_dir() => bytes += size(&it),
                _ => folders.extend(Some(entry.path()).filter(|it| !skipped.contains(it))),
            }
        }
    }
    bytes
}

/// Returns the bytes that the deletion of these folders would free.
fn unshared_bytes(folders: Vec<PathBuf>) -> u64 {
    sum(
        folders,
        &[],
        |it| if it.nlink() == 1 { it.len() } else { 0 },
    )
}

impl LocalFolders {
    fn in_caches(&self, names: &[&str]) -> Vec<PathBuf> {
        let users = folders_in(&self.caches);
        Vec::from_iter(
            users
                .iter()
                .flat_map(|user| names.iter().map(|it| user.join(it))),
        )
    }

    /// Returns the folders that have a folder for each task.
    fn of_tasks(&self) -> Vec<PathBuf> {
        let (mut open, mut found) = (vec![self.all.clone()], Vec::new());
        while let Some(folder) = open.pop() {
            match folder.ends_with(TASKS) || folder.ends_with(LOGS) {
                _ if folder == self.store || folder == self.caches => {}
                true if folder != self.all => found.push(folder),
                _ => open.extend(folders_in(&folder)),
            }
        }
        found
    }

    pub(crate) fn usage(&self) -> LocalUsage {
        let mut linked = BTreeSet::new();
        let mut once =
            |it: &fs::Metadata| match it.nlink() == 1 || linked.insert((it.dev(), it.ino())) {
                true => it.len(),
                false => 0,
            };
        let (store, models, tasks) = (
            vec![self.store.clone()],
            self.in_caches(&[MODELS]),
            self.of_tasks(),
        );
        sum(store.clone(), &[], &mut once);
        let caches = vec![self.caches.clone()];
        LocalUsage {
            cache_bytes: sum(caches.clone(), &models, &mut once),
            model_bytes: sum(models, &[], &mut once),
            attempt_bytes: sum(tasks.clone(), &[], &mut once),
            other_bytes: sum(
                vec![self.all.clone()],
                &[store, caches, tasks].concat(),
                &mut once,
            ),
        }
    }

    /// Returns the folders of attempts, each with its run.
    pub(crate) fn attempts(&self) -> Vec<(RunId, PathBuf)> {
        let with_run = |folder: PathBuf| {
            let task: TaskId = folder.file_name()?.to_str()?.parse().ok()?;
            Some((task.run, folder))
        };
        let all = self.of_tasks().into_iter().flat_map(|it| folders_in(&it));
        all.filter_map(with_run).collect()
    }

    /// Deletes these folders, and the cache entries that were not used since this time. Returns the freed bytes.
    pub(crate) fn free(&self, attempts: &[PathBuf], unused_since: SystemTime) -> u64 {
        let caches = self.in_caches(&[INPUTS, PARTS]);
        let all = [attempts, &caches].concat();
        let before = unshared_bytes(all.clone());
        for folder in attempts {
            if let Err(error) = remove_folder(folder) {
                tracing::warn!(folder = %folder.display(), %error, "cannot delete the folder of a deleted run");
            }
        }
        for cache in &caches {
            Cache::remove_unused_since(cache, unused_since);
        }
        before.saturating_sub(unshared_bytes(all))
    }
}
