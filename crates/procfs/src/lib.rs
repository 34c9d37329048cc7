//! The processes of this machine, read from `/proc`, and the output of this one.

mod allowance;
mod output;

use std::collections::BTreeSet;
use std::fmt::Display;
use std::fs;
use std::io::Read;
use std::path::Path;
use std::sync::LazyLock;

use procfs_core::FromRead;

pub use self::allowance::usable_memory;
pub use self::output::exit_if_output_is_closed;

/// Fields of `/proc/PID/stat`: <https://man7.org/linux/man-pages/man5/proc_pid_stat.5.html>.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Stat {
    pub pid: i32,
    /// A zombie: it has ended, but its parent has not waited for it.
    pub dead: bool,
    pub parent: i32,
    /// The process group.
    pub group: i32,
    pub session: i32,
    /// The processor time of the process and of the children that it waited for, in clock ticks.
    pub cpu_ticks: u64,
    /// The start time in clock ticks since boot. It distinguishes two processes with the same pid.
    pub start_ticks: u64,
}

/// The clock ticks per second in these fields. On Linux, user space always sees 100.
pub const TICKS_PER_SECOND: u64 = 100;

impl Stat {
    fn parse(line: &[u8]) -> Option<Self> {
        let stat = procfs_core::process::Stat::from_read(line).ok()?;
        Some(Self {
            pid: stat.pid,
            dead: matches!(stat.state, 'Z' | 'X' | 'x'),
            parent: stat.ppid,
            group: stat.pgrp,
            session: stat.session,
            cpu_ticks: (stat.utime + stat.stime).saturating_add_signed(stat.cutime + stat.cstime),
            start_ticks: stat.starttime,
        })
    }

    /// Returns `None` if the process does not exist.
    pub fn of(pid: i32) -> Option<Self> {
        // One call reads the line. `fs::read_to_string` needs six, for each of maybe thousands of processes.
        let mut line = [0; 1024];
        let mut file = fs::File::open(format!("/proc/{pid}/stat")).ok()?;
        let length = file.read(&mut line).ok()?;
        Self::parse(&line[..length])
    }
}

/// Returns all processes of this machine.
pub fn snapshot() -> Vec<Stat> {
    let Ok(entries) = fs::read_dir("/proc") else {
        return Vec::new();
    };
    entries
        .flatten()
        .filter_map(|entry| entry.file_name().to_str()?.parse().ok())
        .filter_map(Stat::of)
        .collect()
}

/// Returns the pids of the children of this process, including zombies. Faster than [`snapshot`].
pub fn own_children() -> Vec<i32> {
    children("self").unwrap_or_else(|| {
        let own = std::process::id().cast_signed();
        snapshot()
            .into_iter()
            .filter(|stat| stat.parent == own)
            .map(|stat| stat.pid)
            .collect()
    })
}

/// Returns the children of the main thread. The kernel gives orphans to this thread: `find_new_reaper` in its `exit.c`.
pub fn children_of_main_thread() -> Vec<i32> {
    let Some(list) = read(format!("/proc/self/task/{}/children", std::process::id())) else {
        return own_children();
    };
    list.split_ascii_whitespace().flat_map(str::parse).collect()
}

/// Returns `None` if the process has ended, or if the kernel was built without `CONFIG_PROC_CHILDREN`.
fn children(process: impl Display) -> Option<Vec<i32>> {
    static HAS_LISTS: LazyLock<bool> =
        LazyLock::new(|| fs::exists("/proc/thread-self/children").unwrap_or(false));
    let mut children = Vec::new();
    let threads = fs::read_dir(format!("/proc/{process}/task"));
    for thread in threads.ok().filter(|_| *HAS_LISTS)? {
        // The thread has ended. Its children now belong to another thread.
        let Some(list) = read(thread.ok()?.path().join("children")) else {
            continue;
        };
        let pids = list.split_whitespace();
        children.extend(pids.filter_map(|pid| pid.parse::<i32>().ok()));
    }
    Some(children)
}

/// Returns a process and its descendants. Faster than [`snapshot`].
pub fn family(pid: i32) -> Vec<Stat> {
    let below = children(pid).into_iter().flatten().flat_map(family);
    Stat::of(pid).into_iter().chain(below).collect()
}

/// Reads a file of the kernel. It has no size, so `fs::read_to_string` would begin with many small reads.
pub fn read(path: impl AsRef<Path>) -> Option<String> {
    let (mut file, mut buffer) = (fs::File::open(path).ok()?, [0; 4096]);
    let mut bytes = Vec::new();
    loop {
        match file.read(&mut buffer).ok()? {
            0 => return Some(String::from_utf8_lossy(&bytes).into_owned()),
            count => bytes.extend_from_slice(&buffer[..count]),
        }
    }
}

/// Returns the processes of `all` with these pids, and their descendants.
pub fn with_descendants(roots: impl IntoIterator<Item = i32>, all: &[Stat]) -> Vec<Stat> {
    let mut found: BTreeSet<i32> = roots.into_iter().collect();
    loop {
        let children: Vec<i32> = all
            .iter()
            .filter(|stat| found.contains(&stat.parent) && !found.contains(&stat.pid))
            .map(|stat| stat.pid)
            .collect();
        if children.is_empty() {
            return all
                .iter()
                .filter(|stat| found.contains(&stat.pid))
                .copied()
                .collect();
        }
        found.extend(children);
    }
}

/// Returns whether a process was started with this variable (`NAME=value`) in its environment.
pub fn has_variable(pid: i32, line: &str) -> bool {
    fs::read(format!("/proc/{pid}/environ")).is_ok_and(|environ| {
        environ
            .split(|&byte| byte == 0)
            .any(|variable| variable == line.as_bytes())
    })
}

/// The memory of a process in bytes.
#[derive(Debug, Clone, Copy)]
pub struct Memory {
    /// What the kernel cannot take away without swap.
    pub own: u64,
    /// Pages of mapped files, which it can read again.
    pub files: u64,
    /// The largest sum of both until now.
    pub peak: u64,
}

/// Returns `None` if the process has ended.
pub fn memory(pid: i32) -> Option<Memory> {
    let text = read(format!("/proc/{pid}/status"))?;
    Some(Memory {
        own: kib(&text, "RssAnon:")? + kib(&text, "RssShmem:")?,
        files: kib(&text, "RssFile:")?,
        peak: kib(&text, "VmHWM:")?,
    })
}

/// Returns [`Memory::own`], but counts a page in part if other processes share it. This is slow:
/// <https://kernel.org/doc/Documentation/ABI/testing/procfs-smaps_rollup>.
pub fn proportional_memory(pid: i32) -> Option<u64> {
    let text = read(format!("/proc/{pid}/smaps_rollup"));
    let exact = text.and_then(|it| Some(kib(&it, "Pss_Anon:")? + kib(&it, "Pss_Shmem:")?));
    exact.or_else(|| Some(memory(pid)?.own))
}

/// Returns the largest resident memory that a process ever had, in bytes:
/// <https://man7.org/linux/man-pages/man5/proc_pid_status.5.html>.
pub fn peak_memory(pid: i32) -> Option<u64> {
    kib(&read(format!("/proc/{pid}/status"))?, "VmHWM:")
}

/// Lets [`peak_memory`] start again at the present memory: <https://man7.org/linux/man-pages/man5/proc_pid_clear_refs.5.html>.
pub fn reset_peak_memory(pid: i32) {
    // Without it, the peak of an attempt can be that of an earlier one.
    let _ = fs::write(format!("/proc/{pid}/clear_refs"), "5");
}

/// Returns the resident memory of a process without its mapped files, in bytes.
pub fn anonymous_memory(pid: i32) -> Option<u64> {
    kib(&read(format!("/proc/{pid}/status"))?, "RssAnon:")
}

/// Returns the memory of this machine in bytes.
pub fn machine_memory() -> Option<u64> {
    kib(&read("/proc/meminfo")?, "MemTotal:")
}

/// Returns the name of this machine.
pub fn hostname() -> Option<String> {
    Some(read("/proc/sys/kernel/hostname")?.trim().to_owned())
}

/// Finds one size. `procfs_core` would copy all lines into a map, several times for each attempt.
fn kib(text: &str, key: &str) -> Option<u64> {
    let line = text.lines().find_map(|line| line.strip_prefix(key))?;
    let number: u64 = line.trim().strip_suffix("kB")?.trim().parse().ok()?;
    Some(number << 10)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn program_names_may_contain_any_bytes() {
        let text = b"7 (a) \xff (c)) S 3 7 5 0 -1 0 0 0 0 0 1 2 3 4 20 0 1 0 4242 9000 17 0";
        let stat = Stat::parse(&[&text[..], &b" 0".repeat(27)].concat()).unwrap();
        assert_eq!((stat.parent, stat.group, stat.session), (3, 7, 5));
        assert_eq!((stat.cpu_ticks, stat.start_ticks), (10, 4242));
        assert!(!stat.dead);
    }

    #[test]
    fn all_generations_of_descendants_are_found() {
        let stat = |pid, parent| Stat {
            pid,
            dead: false,
            parent,
            group: 0,
            session: 0,
            cpu_ticks: 0,
            start_ticks: 0,
        };
        let all = [stat(9, 5), stat(5, 2), stat(2, 1), stat(3, 1), stat(1, 0)];
        let pids: Vec<i32> = with_descendants([2], &all).iter().map(|s| s.pid).collect();
        assert_eq!(pids, [9, 5, 2]);
    }

    #[test]
    fn a_child_is_found_until_it_is_waited_for() {
        let mut child = std::process::Command::new("sleep")
            .arg("60")
            .env("MARK", "x y")
            .spawn()
            .unwrap();
        let pid = i32::try_from(child.id()).unwrap();
        assert!(own_children().contains(&pid));
        let all = snapshot();
        let own = std::process::id().cast_signed();
        assert!(
            with_descendants([own], &all)
                .iter()
                .any(|stat| stat.pid == pid)
        );
        child.kill().unwrap();
        child.wait().unwrap();
        assert!(!own_children().contains(&pid));
    }

    #[test]
    fn memory_is_read_from_both_files() {
        let own = std::process::id().cast_signed();
        let filled = std::hint::black_box(vec![1_u8; 64 << 20]);
        assert!(memory(own).unwrap().own >= filled.len() as u64);
        assert!(peak_memory(own).unwrap() > 1 << 20);
        assert!(proportional_memory(own).unwrap() > 1 << 16);
        let text = "VmRSS:\t 2200 kB\nVmHWM:\t    1234 kB\n";
        assert_eq!(kib(text, "VmHWM:"), Some(1234 << 10));
        assert_eq!(kib("VmHWM:\t?\n", "VmHWM:"), None);
    }
}
