//! Deletes the sandboxes of executors that ended long ago.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

/// The time between two runs.
pub(crate) const INTERVAL: Duration = Duration::from_secs(3600);
/// How long the sandbox of an ended executor is kept: one week, as in Mesos (`--gc_delay`).
pub(crate) const GC_DELAY: Duration = Duration::from_secs(7 * 24 * 3600);

/// Returns the subfolders of a folder. Does not follow links.
fn folders(folder: &Path) -> Vec<PathBuf> {
    let Ok(entries) = fs::read_dir(folder) else {
        return Vec::new();
    };
    entries
        .flatten()
        .filter(|entry| entry.file_type().is_ok_and(|kind| kind.is_dir()))
        .map(|entry| entry.path())
        .collect()
}

/// Returns the subfolders of the folder `name` in each of these folders.
fn below(folders_above: Vec<PathBuf>, name: &str) -> Vec<PathBuf> {
    folders_above
        .iter()
        .flat_map(|folder| folders(&folder.join(name)))
        .collect()
}

/// Returns the latest change of a sandbox or of a file directly in it.
fn last_use(sandbox: &Path) -> Option<SystemTime> {
    let own = fs::metadata(sandbox).ok()?.modified().ok()?;
    let inside = fs::read_dir(sandbox)
        .ok()?
        .flatten()
        .filter_map(|entry| entry.metadata().ok()?.modified().ok());
    Some(inside.fold(own, SystemTime::max))
}

/// Deletes unused sandboxes below `work_dir` that were last changed before `before`. Returns their
/// number.
pub(crate) fn sweep(work_dir: &Path, live: &BTreeSet<PathBuf>, before: SystemTime) -> usize {
    let agents = folders(&work_dir.join("agents"));
    let frameworks = below(agents, "frameworks");
    let executors = below(frameworks.clone(), "executors");
    let mut removed = 0;
    for executor in &executors {
        let runs = executor.join("runs");
        for sandbox in folders(&runs) {
            let old = last_use(&sandbox).is_some_and(|used| used < before);
            if old && !live.contains(&sandbox) && fs::remove_dir_all(&sandbox).is_ok() {
                removed += 1;
            }
        }
        if folders(&runs).is_empty() {
            // Only the link `latest` is left. If an executor is starting here, the folder is not
            // empty and stays.
            let _ = fs::remove_file(runs.join("latest"));
            let _ = fs::remove_dir(&runs);
            let _ = fs::remove_dir(executor);
        }
    }
    for framework in frameworks {
        let _ = fs::remove_dir(framework.join("executors"));
        let _ = fs::remove_dir(framework);
    }
    removed
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sandbox(work_dir: &Path, executor: &str, container: &str) -> PathBuf {
        let runs = work_dir
            .join("agents/S0/frameworks/F/executors")
            .join(executor)
            .join("runs");
        let path = runs.join(container);
        fs::create_dir_all(&path).unwrap();
        fs::write(path.join("stdout"), "x").unwrap();
        let latest = runs.join("latest");
        let _ = fs::remove_file(&latest);
        std::os::unix::fs::symlink(container, latest).unwrap();
        path
    }

    fn age(path: &Path, age: Duration) -> SystemTime {
        let modified = fs::metadata(path).unwrap().modified().unwrap() - age;
        for path in [path.join("stdout"), path.to_owned()] {
            fs::File::open(path)
                .unwrap()
                .set_modified(modified)
                .unwrap();
        }
        modified
    }

    #[test]
    fn only_old_and_unused_sandboxes_are_deleted() {
        let dir = tempfile::tempdir().unwrap();
        let old = sandbox(dir.path(), "a", "1");
        let young = sandbox(dir.path(), "a", "2");
        let in_use = sandbox(dir.path(), "b", "3");
        let last = sandbox(dir.path(), "c", "4");
        let week = Duration::from_secs(7 * 24 * 3600);
        for path in [&old, &in_use, &last] {
            age(path, week + Duration::from_secs(60));
        }
        let before = fs::metadata(&young).unwrap().modified().unwrap() - week;
        let live = BTreeSet::from([in_use.clone()]);
        assert_eq!(sweep(dir.path(), &live, before), 2);
        assert!(!old.exists() && !last.exists());
        assert!(young.exists() && in_use.exists());
        // The folder of an executor is deleted with its last run.
        assert!(
            !dir.path()
                .join("agents/S0/frameworks/F/executors/c")
                .exists()
        );
        assert!(
            dir.path()
                .join("agents/S0/frameworks/F/executors/a")
                .exists()
        );
    }

    #[test]
    fn changed_files_keep_a_sandbox() {
        let dir = tempfile::tempdir().unwrap();
        let path = sandbox(dir.path(), "a", "1");
        let now = fs::metadata(&path).unwrap().modified().unwrap();
        age(&path, Duration::from_secs(100));
        fs::write(path.join("stdout"), "more").unwrap();
        let before = now - Duration::from_secs(50);
        assert_eq!(sweep(dir.path(), &BTreeSet::new(), before), 0);
    }
}
