//! Nodes, as `scontrol show node` prints them.

use crate::record::Record;

/// States in which a node accepts no jobs; see "NODE STATE CODES" in <https://slurm.schedmd.com/sinfo.html>. A node that is
/// powered down to save energy accepts jobs, and wakes up for them.
const CLOSED: [&str; 14] = [
    "DOWN",
    "DRAIN",
    "DRAINED",
    "DRAINING",
    "ERROR",
    "FAIL",
    "FAILING",
    "FUTURE",
    "INVAL",
    "INVALID_REG",
    "NOT_RESPONDING",
    "REBOOT",
    "REBOOT_ISSUED",
    "UNKNOWN",
];

/// States of a node in a reservation. Only jobs of the reservation start there.
pub(crate) const RESERVED: [&str; 3] = ["RESERVED", "MAINT", "MAINTENANCE"];

/// Amounts of resources.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Amounts {
    /// CPUs as Slurm counts them, usually hardware threads.
    pub cpus: u64,
    pub mem_mib: u64,
    pub gpus: u64,
}

impl Amounts {
    #[must_use]
    pub fn plus(self, other: Self) -> Self {
        Self {
            cpus: self.cpus.saturating_add(other.cpus),
            mem_mib: self.mem_mib.saturating_add(other.mem_mib),
            gpus: self.gpus.saturating_add(other.gpus),
        }
    }

    /// Subtracts `other`. No result is below zero.
    #[must_use]
    pub fn minus(self, other: Self) -> Self {
        Self {
            cpus: self.cpus.saturating_sub(other.cpus),
            mem_mib: self.mem_mib.saturating_sub(other.mem_mib),
            gpus: self.gpus.saturating_sub(other.gpus),
        }
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Node {
    /// The name in Slurm.
    pub name: String,
    /// The name in the network.
    pub hostname: String,
    /// All parts of its state, such as `IDLE` and `DRAIN`.
    pub states: Vec<String>,
    /// Why it is out of service, if an administrator has noted it.
    pub reason: Option<String>,
    pub partitions: Vec<String>,
    /// Features that an administrator has set: plain words, or `key=value`.
    pub features: Vec<String>,
    /// The processor architecture.
    pub arch: Option<String>,
    /// The type of its GPUs, if all have the same one.
    pub gpu_type: Option<String>,
    pub total: Amounts,
    /// Resources of running jobs.
    pub allocated: Amounts,
    /// CPUs of each core. Slurm allocates whole cores, so a job on cores with two threads uses at least two CPUs.
    pub cpus_per_core: u64,
    /// Space for temporary files. `None`: not configured.
    pub tmp_mib: Option<u64>,
}

impl Node {
    /// Parses a line of `scontrol --oneliner --details show nodes`. Returns `None` if it does not describe a node.
    pub(crate) fn parse(line: &str) -> Option<Self> {
        let record = Record::parse(line);
        let name = record.get("NodeName")?;
        let list = |key| -> Vec<String> {
            let value: &str = record.get(key).unwrap_or_default();
            let words = value.split(',').filter(|word| !word.is_empty());
            words.map(str::to_owned).collect()
        };
        let number = |key| record.number(key).unwrap_or(0);
        let text = |key| record.get(key).unwrap_or_default();
        let reserved = number("MemSpecLimit");
        // Without the CPUs that are reserved for the system. Older releases do not print this value.
        let cpus = record.number("CPUEfctv").unwrap_or(number("CPUTot"));
        Some(Self {
            name: name.to_owned(),
            hostname: record.get("NodeHostName").unwrap_or(name).to_owned(),
            states: states(text("State")),
            reason: record.get("Reason").map(str::to_owned),
            partitions: list("Partitions"),
            features: list("ActiveFeatures"),
            arch: record.get("Arch").map(str::to_owned),
            gpu_type: gpu_type(text("Gres")),
            total: Amounts {
                cpus,
                mem_mib: number("RealMemory").saturating_sub(reserved),
                gpus: gpus(text("Gres")),
            },
            allocated: Amounts {
                cpus: number("CPUAlloc"),
                mem_mib: number("AllocMem"),
                gpus: gpus(text("GresUsed")),
            },
            cpus_per_core: cpus_per_core(&record),
            tmp_mib: record.number("TmpDisk").filter(|&mib| mib > 0),
        })
    }

    /// Returns why the node accepts no jobs. `None`: it accepts them.
    pub fn closed(&self) -> Option<String> {
        let state = self
            .states
            .iter()
            .find(|state| CLOSED.contains(&state.as_str()) || RESERVED.contains(&state.as_str()))?;
        Some(match &self.reason {
            Some(reason) => format!("{}: {reason}", state.to_lowercase()),
            None => state.to_lowercase(),
        })
    }

    /// Returns the resources that no job uses.
    pub fn free(&self) -> Amounts {
        self.total.minus(self.allocated)
    }
}

/// Returns the CPUs of each core: its threads, or one if `slurm.conf` sets `CPUs` to the number of cores.
fn cpus_per_core(record: &Record<'_>) -> u64 {
    let number = |key| record.number(key).unwrap_or(0);
    let cores = number("Sockets") * number("CoresPerSocket");
    number("CPUTot").checked_div(cores).unwrap_or(1).max(1)
}

/// Splits a state such as `MIXED+DRAIN*`. The last part may end with a symbol, of which `*` means that the node does not
/// respond.
fn states(text: &str) -> Vec<String> {
    let mut states: Vec<String> = text
        .split('+')
        .map(|word| word.trim_end_matches(|sign: char| !sign.is_ascii_alphanumeric()))
        .filter(|word| !word.is_empty())
        .map(str::to_owned)
        .collect();
    if text.ends_with('*') {
        states.push("NOT_RESPONDING".to_owned());
    }
    states
}

fn gpu_type(text: &str) -> Option<String> {
    let entries = text
        .split(',')
        .filter_map(|it| it.strip_prefix("gpu:")?.split('(').next());
    let mut types = entries.map(|it| Some(it.split_once(':')?.0));
    let first = types.next()??;
    types.all(|it| it == Some(first)).then(|| first.to_owned())
}

/// Returns the number of GPUs of all types in a list such as `gpu:tesla:2(S:0-1),gpu:2,mps:100`.
fn gpus(text: &str) -> u64 {
    let mut depth = 0_u32;
    let plain: String = text
        .chars()
        .filter(|&sign| match sign {
            '(' => {
                depth += 1;
                false
            }
            ')' => {
                depth = depth.saturating_sub(1);
                false
            }
            _ => depth == 0,
        })
        .collect();
    plain
        .split(',')
        .filter(|entry| *entry == "gpu" || entry.starts_with("gpu:"))
        .map(|entry| {
            let count = entry.rsplit(':').next().unwrap_or_default();
            count.parse().unwrap_or(1)
        })
        .sum()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A line of Slurm 22.05.
    const BUSY: &str = "NodeName=n1 Arch=x86_64 CoresPerSocket=1  CPUAlloc=1 CPUEfctv=4 CPUTot=4 CPULoad=2.32 AvailableFeatures=ssd,rack=a ActiveFeatures=ssd,rack=a Gres=gpu:2 GresDrain=N/A GresUsed=gpu:1 NodeAddr=127.0.0.1 NodeHostName=vm Port=26818 Version=22.05.8 OS=Linux 6.18.44 #1 SMP PREEMPT_DYNAMIC @0  RealMemory=4000 AllocMem=100 FreeMem=14452 Sockets=4 Boards=1 State=MIXED ThreadsPerCore=1 TmpDisk=0 Weight=1 Owner=N/A MCS_label=N/A Partitions=main  BootTime=2026-11-25T05:07:47 SlurmdStartTime=2026-11-25T08:28:33 LastBusyTime=2026-11-25T08:28:33 CfgTRES=cpu=4,mem=4000M,billing=4 AllocTRES=cpu=1,mem=100M CapWatts=n/a";
    const DRAINED: &str = "NodeName=n2 Arch=x86_64 CPUAlloc=0 CPUTot=2 AvailableFeatures=(null) ActiveFeatures=(null) Gres=(null) NodeAddr=127.0.0.1 NodeHostName=vm RealMemory=2000 AllocMem=0 State=IDLE+DRAIN ThreadsPerCore=1 TmpDisk=900 Partitions=main,long  AllocTRES= Reason=disk is bad [root@2026-11-25T08:29:08]";

    #[test]
    fn free_resources_are_parsed() {
        let node = Node::parse(BUSY).unwrap();
        assert_eq!(
            node.free(),
            Amounts {
                cpus: 3,
                mem_mib: 3900,
                gpus: 1
            }
        );
        assert_eq!(node.features, ["ssd", "rack=a"]);
        assert_eq!(
            (node.hostname.as_str(), node.partitions.as_slice()),
            ("vm", ["main".to_owned()].as_slice())
        );
        assert_eq!((node.closed(), node.tmp_mib), (None, None));
    }

    #[test]
    fn cores_with_two_threads_have_two_cpus() {
        let threads = BUSY.replace("Sockets=4", "Sockets=2");
        for (line, expected) in [(BUSY, 1), (&threads, 2), (DRAINED, 1)] {
            assert_eq!(Node::parse(line).unwrap().cpus_per_core, expected, "{line}");
        }
        let cores_only = threads.replace("CPUTot=4", "CPUTot=2");
        assert_eq!(Node::parse(&cores_only).unwrap().cpus_per_core, 1);
    }

    #[test]
    fn drained_node_has_a_reason() {
        let node = Node::parse(DRAINED).unwrap();
        assert_eq!(
            node.closed().unwrap(),
            "drain: disk is bad [root@2026-11-25T08:29:08]"
        );
        assert_eq!((node.total.cpus, node.tmp_mib), (2, Some(900)));
        assert_eq!(node.partitions, ["main", "long"]);
        assert_eq!(Node::parse("No nodes in the system"), None);
    }

    #[test]
    fn states_have_parts_and_symbols() {
        for (text, closed) in [
            ("IDLE", false),
            ("MIXED+PLANNED", false),
            ("IDLE+CLOUD+POWERED_DOWN", false),
            ("DOWN*", true),
            ("IDLE*", true),
            ("ALLOCATED+MAINT", true),
        ] {
            let node = Node {
                states: states(text),
                ..Node::parse(BUSY).unwrap()
            };
            assert_eq!(node.closed().is_some(), closed, "{text}");
        }
    }

    #[test]
    fn gpus_of_all_types_are_counted() {
        for (text, count) in [
            ("", 0),
            ("gpu", 1),
            ("gpu:2", 2),
            ("gpu:tesla:2(S:0-1),gpu:kepler:1,mps:100", 3),
            ("gpu:tesla:2(IDX:0-1)", 2),
            ("gpux:4", 0),
        ] {
            assert_eq!(gpus(text), count, "{text}");
            assert_eq!(
                gpu_type(text).as_deref(),
                text.contains("IDX").then_some("tesla"),
                "{text}"
            );
        }
    }
}
