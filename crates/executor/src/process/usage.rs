//! The memory and the processor time of a task.

use std::time::Duration;

use meson_procfs::{Stat, TICKS_PER_SECOND, memory, proportional_memory};
use meson_protocol::task::Usage;

/// The pause between two samples.
pub const SAMPLE_EVERY: Duration = Duration::from_millis(250);

/// Computes the usage of a task from samples.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct UsageMeter {
    peak_rss_bytes: u64,
    /// In the last sample.
    rss_bytes: u64,
    /// The most that one process has had of mapped files. The kernel's peaks include them.
    file_bytes: u64,
    /// The largest sum in a sample. A later sum can be smaller, because it lacks processes that have ended.
    cpu_ticks: u64,
    /// The part of it that earlier attempts in the same process have used.
    earlier_ticks: u64,
}

impl UsageMeter {
    /// Forgets the usage until now.
    pub fn restart(&mut self) {
        (self.peak_rss_bytes, self.earlier_ticks) = (0, self.cpu_ticks);
    }

    /// Adds a sample of all processes of the task.
    pub fn sample(&mut self, members: &[Stat]) {
        let running = members.iter().filter(|stat| !stat.dead);
        let running: Vec<_> = running
            .filter_map(|it| Some((it.pid, memory(it.pid)?)))
            .collect();
        for (_, memory) in &running {
            self.file_bytes = self.file_bytes.max(memory.files);
            self.add_peak(memory.own);
            self.add_peak_with_files(memory.peak);
        }
        self.rss_bytes = running.iter().map(|(_, memory)| memory.own).sum();
        // Forked processes share most of their pages.
        if self.rss_bytes > self.peak_rss_bytes {
            let each = running
                .iter()
                .filter_map(|(pid, _)| proportional_memory(*pid));
            self.add_peak(each.sum());
        }
        let cpu = members.iter().map(|stat| stat.cpu_ticks).sum();
        self.cpu_ticks = self.cpu_ticks.max(cpu);
    }

    /// Adds a sample of the task's memory in which shared pages are counted once.
    pub fn add_resident(&mut self, bytes: u64) {
        self.rss_bytes = bytes;
        self.add_peak(bytes);
    }

    /// Adds the peak of one process as the kernel reports it. It may be older than the last sample.
    pub fn add_peak_with_files(&mut self, bytes: u64) {
        self.add_peak(bytes.saturating_sub(self.file_bytes));
    }

    fn add_peak(&mut self, bytes: u64) {
        self.peak_rss_bytes = self.peak_rss_bytes.max(bytes);
    }

    /// Adds the total processor time as counted by Docker or a template, in nanoseconds.
    pub fn add_cpu_nanos(&mut self, nanos: u64) {
        let ticks = nanos / (1_000_000_000 / TICKS_PER_SECOND);
        self.cpu_ticks = self.cpu_ticks.max(ticks);
    }

    /// Returns the memory in the last sample.
    pub fn resident_bytes(&self) -> u64 {
        self.rss_bytes
    }

    /// `wall` is the time since the start of the process. It counts as at least a millisecond, because usage without any time
    /// means that no process has started.
    pub fn usage(&self, wall: Duration) -> Usage {
        Usage {
            peak_rss_bytes: self.peak_rss_bytes,
            cpu_ms: (self.cpu_ticks - self.earlier_ticks) * 1000 / TICKS_PER_SECOND,
            wall_ms: u64::try_from(wall.as_millis()).unwrap_or(u64::MAX).max(1),
            start_ms: None,
            gpu: None,
        }
    }
}

/// Spreads the ticks of a process over its attempts. A tick within an attempt of a millisecond would look like ten busy cores.
#[derive(Debug, Default)]
pub struct TickCarry {
    left_ms: u64,
}

impl TickCarry {
    /// The kernel rounds user time and system time separately.
    const ROUNDING_MS: u64 = 2 * 1000 / TICKS_PER_SECOND;

    /// Moves processor time above one core to later attempts, as far as rounding can explain it.
    pub fn apply(&mut self, usage: &mut Usage) {
        let certain = usage.cpu_ms.saturating_sub(Self::ROUNDING_MS);
        let all = usage.cpu_ms + self.left_ms;
        usage.cpu_ms = all.min(certain.max(usage.wall_ms));
        self.left_ms = (all - usage.cpu_ms).min(Self::ROUNDING_MS);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_tick_is_spread_but_several_busy_cores_stay() {
        let mut carry = TickCarry::default();
        let measured = [(10, 4), (0, 4), (0, 4), (0, 4), (4_000, 1_000)];
        let reported = measured.map(|(cpu_ms, wall_ms)| {
            let mut usage = Usage {
                cpu_ms,
                wall_ms,
                ..Usage::default()
            };
            carry.apply(&mut usage);
            usage.cpu_ms
        });
        assert_eq!(reported, [4, 4, 2, 0, 3_980]);
    }

    #[test]
    fn usage_contains_peak_memory_and_total_time() {
        let stat = |cpu_ticks| Stat {
            pid: 1,
            dead: true,
            parent: 0,
            group: 1,
            session: 1,
            cpu_ticks,
            start_ticks: 0,
        };
        let mut meter = UsageMeter::default();
        meter.sample(&[stat(10), stat(5)]);
        meter.add_resident(150);
        meter.sample(&[stat(12)]);
        meter.add_resident(20);
        let usage = meter.usage(Duration::from_millis(1500));
        assert_eq!(usage.peak_rss_bytes, 150);
        assert_eq!((usage.cpu_ms, usage.wall_ms), (150, 1500));
    }
}
