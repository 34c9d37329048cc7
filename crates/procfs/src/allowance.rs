//! The memory that a container or a job leaves to this process: <https://man7.org/linux/man-pages/man7/cgroups.7.html>.

use std::path::Path;

use super::{machine_memory, read};

/// For Meson's own processes. At the limit of a container, the kernel may kill all of it.
const RESERVE_BYTES: u64 = 256 << 20;

/// Returns the bytes that steps can use: those of the machine, or most of the limit of a control group.
pub fn usable_memory() -> Option<u64> {
    let groups = read("/proc/self/cgroup").unwrap_or_default();
    let limit = lowest_limit(&groups, |file| read(file));
    let limit = limit.map(|it| it - RESERVE_BYTES.min(it / 4));
    Some(machine_memory()?.min(limit.unwrap_or(u64::MAX)))
}

/// Includes the parents. In a container, the root of the mount is its own group.
fn lowest_limit(groups: &str, read: impl Fn(&Path) -> Option<String>) -> Option<u64> {
    let limits = groups.lines().filter_map(|line| {
        let (controllers, group) = line.split_once(':')?.1.split_once(":/")?;
        let name = match controllers {
            "" => "memory.max",
            _ if controllers.split(',').any(|it| it == "memory") => "memory.limit_in_bytes",
            _ => return None,
        };
        let mount = Path::new("/sys/fs/cgroup").join(controllers);
        let limit = |it: &Path| read(&mount.join(it).join(name))?.trim().parse::<u64>().ok();
        Path::new(group).ancestors().filter_map(limit).min()
    });
    limits.min()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lowest_limit_of_the_group_and_its_parents_counts() {
        let read = |file: &Path| match file.to_str()?.strip_prefix("/sys/fs/cgroup/")? {
            "pod/app/memory.max" => Some("max\n".to_owned()),
            "pod/memory.max" => Some("700\n".to_owned()),
            "memory/memory.limit_in_bytes" => Some("500\n".to_owned()),
            _ => None,
        };
        assert_eq!(lowest_limit("0::/pod/app\n", read), Some(700));
        assert_eq!(
            lowest_limit("5:cpu:/a\n4:memory:/docker/1f\n0::/\n", read),
            Some(500)
        );
        assert_eq!(lowest_limit("0::/user\n", read), None);
    }
}
