//! Limits the memory of each step to the amount that it requested.
//!
//! | the executor's container | a step above its limit is stopped by |
//! |---|---|
//! | has a limit, and cgroups can be created | the kernel: each step has its own cgroup |
//! | has a limit, and cgroups cannot be created | the executor, after two samples above the limit |
//! | has no limit | – |
//!
//! [`MemoryPolicy`] can change this. In each case, the kernel may kill processes because the whole container is
//! full. A counter of the container's cgroup shows this.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use meson_procfs::{Stat, proportional_memory};

use super::cgroup::{Cgroup, OomKills, StepCgroup};
use crate::failure::Exit;

/// The number of successive samples above the limit after which the executor stops a step. Short peaks are allowed.
const SAMPLES_ABOVE: u32 = 2;

/// Whether memory limits are enforced (`MESON_EXECUTOR_MEMORY`).
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum MemoryPolicy {
    /// Only if the executor's container has a limit.
    #[default]
    LikeContainer,
    /// Always.
    Enforce,
    /// Always, but without cgroups for steps.
    Watch,
    /// Never. The memory is only measured.
    Measure,
}

/// Creates the memory limits of steps.
#[derive(Debug, Clone)]
pub struct MemoryLimiter {
    /// The cgroup of the executor.
    container: Option<Cgroup>,
    kills: OomKills,
    enforced: bool,
    /// Whether steps may get their own cgroups.
    use_cgroups: bool,
    is_alone: bool,
    /// The id of this executor process, which is part of the names of cgroups.
    instance: String,
    /// The number of limits until now. It makes the names of cgroups unique.
    count: Arc<AtomicU64>,
}

impl MemoryLimiter {
    /// Detects what is possible on this agent. `is_alone`: the container runs one step at a time.
    pub fn detect(policy: MemoryPolicy, instance: &str, is_alone: bool) -> Self {
        let container = Cgroup::own();
        let enforced = match policy {
            MemoryPolicy::LikeContainer => container.as_ref().and_then(Cgroup::limit).is_some(),
            MemoryPolicy::Enforce | MemoryPolicy::Watch => true,
            MemoryPolicy::Measure => false,
        };
        tracing::debug!(?container, enforced, "memory limits of steps");
        Self {
            kills: container
                .as_ref()
                .map(Cgroup::oom_kills)
                .unwrap_or_default(),
            container,
            enforced,
            use_cgroups: policy != MemoryPolicy::Watch,
            is_alone,
            instance: instance.to_owned(),
            count: Arc::default(),
        }
    }

    /// Returns whether the executor's container has a limit.
    pub fn is_limited(&self) -> bool {
        self.container.as_ref().and_then(Cgroup::limit).is_some()
    }

    /// Creates the limit for a step that requested `bytes`.
    pub fn limit(&self, bytes: u64) -> MemoryLimit {
        self.limit_for_fork(bytes, 0)
    }

    /// The same for a process that shares `shared` bytes with its template, whose cgroup has them. Half of them count, as
    /// in [`proportional_memory`]. The other half makes up for the pages that the process must copy to change them.
    pub fn limit_for_fork(&self, bytes: u64, shared: u64) -> MemoryLimit {
        let own = bytes.saturating_sub(shared / 2);
        let number = self.count.fetch_add(1, Ordering::Relaxed);
        let cgroup = self
            .container
            .as_ref()
            .filter(|_| self.enforced && self.use_cgroups)
            .and_then(|container| container.create_child(&self.instance, number, own));
        MemoryLimit {
            bytes,
            watched: self.enforced && cgroup.is_none(),
            is_alone: self.is_alone,
            samples_above: 0,
            kills_before: self.kills.count(),
            kills: self.kills.clone(),
            cgroup,
        }
    }
}

/// The memory limit of one step.
#[derive(Debug)]
pub struct MemoryLimit {
    bytes: u64,
    watched: bool,
    is_alone: bool,
    /// Successive samples above the limit.
    samples_above: u32,
    kills: OomKills,
    /// The counter of the container when the step started.
    kills_before: u64,
    cgroup: Option<StepCgroup>,
}

impl MemoryLimit {
    /// Returns the cgroup of the step, if it has one.
    pub fn cgroup(&self) -> Option<&StepCgroup> {
        self.cgroup.as_ref()
    }

    /// Returns whether the executor must watch the memory of the step, because the kernel does not enforce the limit.
    pub fn is_watched(&self) -> bool {
        self.watched
    }

    /// Forgets what has happened before another attempt in the same process.
    pub fn begin_attempt(&mut self) {
        self.samples_above = 0;
        self.kills_before = self.kills.count();
    }

    /// Adds a sample of the resident memory. Returns whether the step was above its limit for too long.
    pub fn add_sample(&mut self, resident: u64) -> bool {
        self.samples_above = if resident > self.bytes {
            self.samples_above.saturating_add(1)
        } else {
            0
        };
        self.samples_above >= SAMPLES_ABOVE
    }

    /// Returns the memory of these processes if it exceeds the limit. Counts shared pages once, which is slower than
    /// a sample.
    pub fn exceeded_by(&self, processes: &[Stat]) -> Option<u64> {
        let each = processes
            .iter()
            .filter_map(|it| proportional_memory(it.pid));
        let used = each.sum();
        (used > self.bytes).then_some(used)
    }

    /// Returns the message for the user if the kernel killed the step because of its memory.
    pub fn kill_reason(&self, exit: Exit) -> Option<String> {
        if exit == Exit::Code(0) {
            return None;
        }
        let requested = self.bytes >> 20;
        let kills = self.kills.count();
        let own_kills = self
            .cgroup
            .as_ref()
            .map_or(0, |it| it.cgroup().oom_kills().count());
        // The kernel may have killed a worker, whose parent then fails with any code.
        if own_kills > 0 || self.is_alone && kills > self.kills_before {
            return Some(format!(
                "out of memory: the step used more than the {requested}m that it requested"
            ));
        }
        // The killed process can belong to another step in this container, unless this one ended by SIGKILL.
        let killed = matches!(exit, Exit::Signal(9) | Exit::Code(137));
        (killed && kills > self.kills_before).then(|| {
            format!(
                "out of memory: all steps of the executor together used more than its container may; this step \
                 requested {requested}m"
            )
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn limit(bytes: u64) -> MemoryLimit {
        MemoryLimit {
            bytes,
            watched: true,
            is_alone: false,
            samples_above: 0,
            kills: OomKills::default(),
            kills_before: 0,
            cgroup: None,
        }
    }

    #[test]
    fn one_sample_above_the_limit_is_allowed() {
        let mut limit = limit(100);
        assert!(!limit.add_sample(150));
        assert!(!limit.add_sample(90));
        assert!(!limit.add_sample(150));
        assert!(limit.add_sample(150));
    }

    #[test]
    fn sigkill_alone_is_not_reported_as_out_of_memory() {
        assert_eq!(limit(1 << 20).kill_reason(Exit::Signal(9)), None);
    }
}
