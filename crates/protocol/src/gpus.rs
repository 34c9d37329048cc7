//! The GPUs of this machine, as `nvidia-smi` reports them.
//!
//! That program comes with the driver, and reads NVIDIA's library NVML. A static executor cannot load the library itself.

use std::process::{Command, Stdio};

/// The variable with the GPUs that a process may use: numbers, or the beginnings of UUIDs.
pub const VISIBLE: &str = "CUDA_VISIBLE_DEVICES";

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Gpu {
    /// Its number in the order of the PCI bus.
    pub index: String,
    pub uuid: String,
    /// `None` if the GPU does not measure it.
    pub busy_percent: Option<u64>,
    pub used_mib: Option<u64>,
}

/// Returns the command whose output [`parse`] reads.
#[must_use]
pub fn query() -> Command {
    let mut command = Command::new("nvidia-smi");
    command
        .arg("--query-gpu=index,uuid,utilization.gpu,memory.used")
        .arg("--format=csv,noheader,nounits")
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        .stderr(Stdio::null());
    command
}

/// Returns the GPUs that `visible`, the value of [`VISIBLE`], allows. As in CUDA, the list ends at an unknown entry.
#[must_use]
pub fn parse(output: &[u8], visible: Option<&str>) -> Vec<Gpu> {
    let read = |line: &str| match line.split(',').map(str::trim).collect::<Vec<_>>()[..] {
        [index, uuid, busy, used] if is_uuid(uuid) => Some(Gpu {
            index: index.to_owned(),
            uuid: uuid.to_owned(),
            busy_percent: busy.parse().ok(),
            used_mib: used.parse().ok(),
        }),
        _ => None,
    };
    let all: Vec<Gpu> = String::from_utf8_lossy(output)
        .lines()
        .filter_map(read)
        .collect();
    let Some(visible) = visible else {
        return all;
    };
    let find = |name: &str| {
        let is_named = |it: &&Gpu| it.index == name || is_uuid(name) && it.uuid.starts_with(name);
        all.iter().find(is_named).cloned()
    };
    visible.split(',').map(str::trim).map_while(find).collect()
}

fn is_uuid(text: &str) -> bool {
    let rest = text.strip_prefix("GPU-");
    rest.is_some_and(|it| it.bytes().all(|it| it.is_ascii_hexdigit() || it == b'-'))
}

#[cfg(test)]
mod tests {
    use super::*;

    const TWO: &[u8] = b"0, GPU-aa-11, 37, 1934\n1, GPU-bb-22, [N/A], 5\n";

    #[test]
    fn a_gpu_may_lack_measurements() {
        let all = parse(TWO, None);
        let all: Vec<_> = all
            .iter()
            .map(|it| (it.busy_percent, it.used_mib))
            .collect();
        assert_eq!(all, [(Some(37), Some(1934)), (None, Some(5))]);
        assert_eq!(parse(b"No devices were found\n", None), []);
    }

    #[test]
    fn only_visible_gpus_are_returned() {
        for (visible, expected) in [
            ("1", "GPU-bb-22"),
            ("GPU-bb, 0", "GPU-bb-22 GPU-aa-11"),
            ("0,-1,1", "GPU-aa-11"),
            ("MIG-cc-33", ""),
            ("", ""),
        ] {
            let uuids: Vec<_> = parse(TWO, Some(visible))
                .into_iter()
                .map(|it| it.uuid)
                .collect();
            assert_eq!(uuids.join(" "), expected, "{visible}");
        }
    }
}
