//! Finds and ends processes that children started. Agents start executors, and executors start steps, in
//! process groups of their own. They belong to the cluster if they work in its folder.

use std::path::{Path, PathBuf};
use std::time::Duration;

use nix::{
    sys::signal::{Signal, kill as send},
    unistd::Pid,
};

/// Number of searches. A process that is found may be starting another one.
const SWEEPS: usize = 20;

/// Returns the command line of a process, with a space after each word.
pub fn command_line(pid: i32) -> Option<String> {
    Some(meson_procfs::read(format!("/proc/{pid}/cmdline"))?.replace('\0', " "))
}

/// A process that has ended but was not waited for has no working directory.
pub fn working_directory(pid: i32) -> Option<PathBuf> {
    std::fs::read_link(format!("/proc/{pid}/cwd")).ok()
}

/// Returns all processes except this one.
pub fn all() -> impl Iterator<Item = i32> {
    let pids = meson_procfs::snapshot().into_iter().map(|it| it.pid);
    pids.filter(|it| it.unsigned_abs() != std::process::id())
}

fn works_in(pid: i32, folder: &Path) -> bool {
    working_directory(pid).is_some_and(|it| it.starts_with(folder))
}

/// Returns the processes that work below `folder` and have `word` in their command lines.
pub fn find(folder: &Path, word: &str) -> Vec<i32> {
    let has_word = |pid| command_line(pid).is_some_and(|it| it.contains(word));
    Vec::from_iter(all().filter(|it| works_in(*it, folder) && has_word(*it)))
}

/// Returns the parent of a process (`ppid` in `proc_pid_stat(5)`).
pub fn parent(pid: i32) -> Option<i32> {
    Some(meson_procfs::Stat::of(pid)?.parent)
}

/// Returns the process below `folder` that has this id on its own machine (`NSpid` in `proc_pid_status(5)`).
pub fn with_own_id(folder: &Path, id: i32) -> Option<i32> {
    let own_id = |pid: i32| {
        let status = meson_procfs::read(format!("/proc/{pid}/status"))?;
        let ids = status.lines().find_map(|it| it.strip_prefix("NSpid:"))?;
        ids.split_whitespace().next_back()?.parse().ok()
    };
    all().find(|it| works_in(*it, folder) && own_id(*it) == Some(id))
}

/// Sends SIGKILL to a process, if it still works in the folder.
pub fn kill_one(pid: i32, folder: &Path) {
    if works_in(pid, folder) {
        let _ = send(Pid::from_raw(pid), Signal::SIGKILL);
    }
}

/// Sends SIGKILL to the processes that work below `folder` and have `word` in their command lines. Returns whether there was any.
fn kill_now(folder: &Path, word: &str) -> bool {
    let found = find(folder, word);
    for pid in &found {
        kill_one(*pid, folder);
    }
    !found.is_empty()
}

/// Kills until no process is left.
pub async fn kill(folder: &Path, word: &str) {
    for _ in 0..SWEEPS {
        if !kill_now(folder, word) {
            return;
        }
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}

/// Does the same for all processes below `folder`, without a runtime.
pub fn sweep(folder: &Path) {
    for _ in (0..SWEEPS).take_while(|_| kill_now(folder, "")) {
        std::thread::yield_now();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::process::Command;

    #[tokio::test]
    async fn only_processes_in_the_folder_are_killed() {
        let ours = tempfile::tempdir().unwrap();
        let other = tempfile::tempdir().unwrap();
        let sleep = |folder: &Path| {
            Command::new("sleep")
                .arg("600")
                .current_dir(folder)
                .kill_on_drop(true)
                .spawn()
                .unwrap()
        };
        let (mut mine, mut stranger) = (sleep(ours.path()), sleep(other.path()));
        // The child is in its folder once it has become the program.
        let deadline = Duration::from_secs(300);
        tokio::time::timeout(deadline, async {
            while find(ours.path(), "sleep").is_empty() {
                tokio::time::sleep(Duration::from_millis(5)).await;
            }
        })
        .await
        .unwrap();
        kill(ours.path(), "sleep").await;
        tokio::time::timeout(deadline, mine.wait())
            .await
            .unwrap()
            .unwrap();
        assert_eq!(stranger.try_wait().unwrap(), None, "the other one lives");
    }
}
