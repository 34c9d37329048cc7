//! Control groups (cgroups): memory limits that the kernel enforces.
//!
//! An agent that isolates memory puts the executor into a cgroup with one limit for all steps. If possible, each
//! step gets its own cgroup below that one, with the memory that the step requested. The kernel then kills a step
//! that uses more, and no other step is affected. This needs cgroups v1 and the permission to create them. In
//! cgroups v2, a cgroup that contains processes cannot have such children. The executor then only reads the
//! counters.

use std::fs;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use procfs_core::process::MountInfo;
use procfs_core::{FromBufRead, ProcessCGroups};

/// Without a limit, the kernel reports a greater value.
const NO_LIMIT: u64 = 1 << 60;
/// The kernel refuses to delete a cgroup for a moment after its last process has ended.
const REMOVE_TRIES: u32 = 20;
const REMOVE_PAUSE: Duration = Duration::from_millis(5);

/// A cgroup with a memory controller.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Cgroup {
    folder: PathBuf,
    /// Cgroups v2, in which the files have other names.
    unified: bool,
}

impl Cgroup {
    /// Returns the cgroup of this process, if there is a memory controller.
    pub fn own() -> Option<Self> {
        let groups = fs::read_to_string("/proc/self/cgroup").ok()?;
        let mounts = fs::read_to_string("/proc/self/mountinfo").ok()?;
        let group = locate(&groups, &mounts)?;
        group.folder.join("cgroup.procs").exists().then_some(group)
    }

    fn number(&self, name: &str) -> Option<u64> {
        fs::read_to_string(self.folder.join(name))
            .ok()?
            .trim()
            .parse()
            .ok()
    }

    /// Returns the memory limit in bytes, if there is one.
    pub fn limit(&self) -> Option<u64> {
        let limit = if self.unified {
            self.number("memory.max")
        } else {
            self.number("memory.limit_in_bytes")
        };
        limit.filter(|limit| *limit < NO_LIMIT)
    }

    pub fn oom_kills(&self) -> OomKills {
        let file = if self.unified {
            "memory.events"
        } else {
            "memory.oom_control"
        };
        OomKills(fs::File::open(self.folder.join(file)).ok().map(Arc::new))
    }

    /// Returns the used memory in bytes, without the page cache.
    pub fn resident(&self) -> Option<u64> {
        let key = if self.unified { "anon" } else { "total_rss" };
        value_of(&meson_procfs::read(self.folder.join("memory.stat"))?, key)
    }

    /// Creates a cgroup for a step, with a limit of `bytes`. Returns `None` if this is not possible here.
    pub fn create_child(&self, instance: &str, number: u64, bytes: u64) -> Option<StepCgroup> {
        if self.unified {
            return None;
        }
        let folder = self.folder.join(format!("{}{number}", prefix(instance)));
        fs::create_dir(&folder).ok()?;
        let child = StepCgroup(Self {
            folder,
            unified: false,
        });
        let limit = child.0.folder.join("memory.limit_in_bytes");
        if let Err(error) = fs::write(&limit, bytes.to_string()) {
            tracing::debug!(%error, path = %limit.display(), "cannot limit the memory of a step with a cgroup");
            return None;
        }
        // Without this, the step could use swap in addition. The file is missing if the kernel does not count swap.
        let _ = fs::write(
            child.0.folder.join("memory.memsw.limit_in_bytes"),
            bytes.to_string(),
        );
        Some(child)
    }
}

/// Counts the processes that the kernel has killed because of a limit. The file stays open, because each attempt reads it.
#[derive(Debug, Clone, Default)]
pub struct OomKills(Option<Arc<fs::File>>);

impl OomKills {
    pub fn count(&self) -> u64 {
        let mut text = [0; 512];
        let length = self.0.as_ref().and_then(|it| it.read_at(&mut text, 0).ok());
        value_of(
            &String::from_utf8_lossy(&text[..length.unwrap_or(0)]),
            "oom_kill",
        )
        .unwrap_or(0)
    }
}

/// Returns the beginning of the names of an executor's cgroups.
fn prefix(instance: &str) -> String {
    format!("meson-{instance}-")
}

/// Deletes the cgroups of a dead executor. All its processes must have ended.
pub fn remove_children(instance: &str) {
    let Some(entries) = Cgroup::own().and_then(|own| fs::read_dir(own.folder).ok()) else {
        return;
    };
    let prefix = prefix(instance);
    for entry in entries.flatten() {
        if entry.file_name().to_string_lossy().starts_with(&prefix) {
            // If this fails, the agent deletes the cgroup together with that of the executor.
            let _ = fs::remove_dir(entry.path());
        }
    }
}

/// The cgroup of a step. It is deleted when this is dropped. All its processes must have ended.
#[derive(Debug)]
pub struct StepCgroup(Cgroup);

impl StepCgroup {
    pub fn cgroup(&self) -> &Cgroup {
        &self.0
    }

    /// Opens the list of threads. A process with one thread joins the cgroup if it writes `0` to it. This is faster than
    /// `cgroup.procs`, for which the kernel locks all processes: `cgroup_procs_write_start` in its `cgroup.c`.
    pub fn open_threads(&self) -> std::io::Result<fs::File> {
        fs::OpenOptions::new()
            .write(true)
            .open(self.0.folder.join("tasks"))
    }
}

impl Drop for StepCgroup {
    fn drop(&mut self) {
        let folder = std::mem::take(&mut self.0.folder);
        if fs::remove_dir(&folder).is_ok() {
            return;
        }
        // Without a runtime, the executor is exiting. The agent then deletes the cgroup.
        if let Ok(runtime) = tokio::runtime::Handle::try_current() {
            runtime.spawn(async move {
                for _ in 0..REMOVE_TRIES {
                    tokio::time::sleep(REMOVE_PAUSE).await;
                    if fs::remove_dir(&folder).is_ok() {
                        return;
                    }
                }
                tracing::warn!(folder = %folder.display(), "cannot delete the cgroup of a step");
            });
        }
    }
}

/// Finds the folder of the memory controller in the texts of `/proc/self/cgroup` and `/proc/self/mountinfo`.
fn locate(groups: &str, mounts: &str) -> Option<Cgroup> {
    let groups = ProcessCGroups::from_buf_read(groups.as_bytes()).ok()?.0;
    let v1 = groups
        .iter()
        .find(|it| it.controllers.iter().any(|name| name == "memory"));
    let group = v1.or_else(|| groups.iter().find(|it| it.controllers.is_empty()))?;
    let unified = v1.is_none();
    let mut mounts = mounts.lines().flat_map(MountInfo::from_line);
    let mount = mounts.find(|it| match it.fs_type.as_str() {
        "cgroup2" => unified,
        "cgroup" => !unified && it.super_options.contains_key("memory"),
        _ => false,
    })?;
    // In a container, only a part of the hierarchy is mounted.
    let below = Path::new(&group.pathname).strip_prefix(&mount.root).ok()?;
    // With v2, Mesos puts the processes of a container into `leaf`, and its limit on the parent.
    let parent = below
        .parent()
        .filter(|_| unified && below.ends_with("leaf"));
    Some(Cgroup {
        folder: mount.mount_point.join(parent.unwrap_or(below)),
        unified,
    })
}

fn value_of(text: &str, key: &str) -> Option<u64> {
    text.lines().find_map(|line| {
        let (name, value) = line.split_once(' ')?;
        (name == key).then(|| value.trim().parse().ok())?
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    const V1: &str = "36 31 0:32 / /sys/fs/cgroup/memory rw,relatime - cgroup cgroup rw,memory\n41 31 0:38 / /sys/fs/cgroup/unified rw - cgroup2 cgroup2 rw\n";
    const V2: &str = "30 23 0:26 / /sys/fs/cgroup rw,nosuid - cgroup2 cgroup2 rw,nsdelegate\n";

    #[test]
    fn the_cgroup_is_found_in_both_versions() {
        let groups = "5:devices:/\n4:memory:/mesos/7f\n0::/\n";
        let group = locate(groups, V1).unwrap();
        assert_eq!(group.folder, Path::new("/sys/fs/cgroup/memory/mesos/7f"));
        assert!(!group.unified);
        let group = locate("0::/mesos/7f/leaf\n", V2).unwrap();
        assert_eq!(group.folder, Path::new("/sys/fs/cgroup/mesos/7f"));
        assert!(group.unified);
    }

    #[test]
    fn the_cgroup_is_found_in_a_container() {
        let mounts = V1.replace("0:32 / ", "0:32 /docker/ab ");
        let group = locate("4:memory:/docker/ab/x\n", &mounts).unwrap();
        assert_eq!(group.folder, Path::new("/sys/fs/cgroup/memory/x"));
        assert_eq!(locate("4:memory:/elsewhere\n", &mounts), None);
        assert_eq!(locate("", V1), None);
    }

    #[test]
    fn counters_are_read_by_name() {
        let text = "oom_kill_disable 0\nunder_oom 0\noom_kill 3\n";
        assert_eq!(value_of(text, "oom_kill"), Some(3));
        assert_eq!(value_of("max 1\n", "oom_kill"), None);
    }
}
