//! Deletes the files that an attempt has left in a Pod, so that the next one finds the container as a new one.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::Arc;

use meson_core::run::LaunchSpec;

/// The folders in which every user can create files.
const TEMPORARY: [&str; 3] = ["/tmp", "/var/tmp", "/dev/shm"];

/// Folders, and their entries before the first attempt.
#[derive(Debug, Clone)]
pub(crate) struct Leftovers {
    folders: Arc<[PathBuf]>,
    original: Arc<BTreeSet<PathBuf>>,
}

impl Leftovers {
    /// Watches the temporary folders and the home folder.
    pub(crate) fn of_pod() -> Self {
        let home = std::env::var_os("HOME").map(PathBuf::from);
        // Other Pods may use a home folder that the pool sets.
        let own = home.filter(|home| std::env::current_dir().is_ok_and(|it| it == *home));
        let folders: Arc<[PathBuf]> = TEMPORARY.iter().map(PathBuf::from).chain(own).collect();
        Self {
            original: Arc::new(entries(&folders).collect()),
            folders,
        }
    }

    /// Deletes all new entries between two attempts, unless a process that stays may use them.
    pub(crate) async fn delete(&self, last: &LaunchSpec, next: &LaunchSpec) {
        if last.options.warm && next.options.warm {
            return;
        }
        let this = self.clone();
        let deletion = tokio::task::spawn_blocking(move || {
            for path in entries(&this.folders).filter(|it| !this.original.contains(it)) {
                let deleted = match path.symlink_metadata().is_ok_and(|it| it.is_dir()) {
                    true => meson_artifacts::remove_folder(&path),
                    false => std::fs::remove_file(&path),
                };
                if let Err(error) = deleted {
                    tracing::warn!(path = %path.display(), %error, "cannot delete a file of an attempt");
                }
            }
        });
        let _ = deletion.await;
    }
}

fn entries(folders: &[PathBuf]) -> impl Iterator<Item = PathBuf> {
    let lists = folders.iter().filter_map(|it| it.read_dir().ok());
    lists.flatten().flatten().map(|entry| entry.path())
}
