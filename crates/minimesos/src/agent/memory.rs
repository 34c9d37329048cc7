//! Limits the memory of containers by measuring it ten times a second.
//!
//! Control groups would let the kernel do this, but they need a configured machine. With this
//! method a process can exceed its limit for a tenth of a second.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, PoisonError, Weak};
use std::time::Duration;

use meson_mesos::types::ContainerId;
use meson_procfs::{Stat, memory, proportional_memory, snapshot};
use tokio::sync::mpsc;
use tokio::time::MissedTickBehavior;
use tracing::warn;

use super::process::session_members;
use super::state::Input;
use super::state::records::ProcessId;

/// The time between two measurements.
const INTERVAL: Duration = Duration::from_millis(100);
const BYTES_PER_MB: f64 = 1024.0 * 1024.0;

#[derive(Debug, Clone, Copy, Default)]
struct Limit {
    leader: Option<ProcessId>,
    limit_mb: Option<f64>,
}

type Table = Mutex<HashMap<ContainerId, Limit>>;

/// Measures the memory of containers until it is dropped.
#[derive(Debug)]
pub(crate) struct MemoryWatch {
    table: Arc<Table>,
}

impl MemoryWatch {
    /// Containers above their limit are sent to `inputs` at every measurement.
    pub(crate) fn start(inputs: mpsc::Sender<Input>) -> Self {
        let table = Arc::new(Table::default());
        tokio::spawn(measure(Arc::downgrade(&table), inputs));
        Self { table }
    }

    fn change(&mut self, container_id: &ContainerId, change: impl FnOnce(&mut Limit)) {
        let mut table = self.table.lock().unwrap_or_else(PoisonError::into_inner);
        change(table.entry(container_id.clone()).or_default());
    }

    /// The first process of a container has started.
    pub(crate) fn started(&mut self, container_id: &ContainerId, leader: ProcessId) {
        self.change(container_id, |limit| limit.leader = Some(leader));
    }

    /// Sets the limit of a container.
    pub(crate) fn limit(&mut self, container_id: &ContainerId, megabytes: f64) {
        self.change(container_id, |limit| limit.limit_mb = Some(megabytes));
    }

    /// Removes a container that has ended.
    pub(crate) fn forget(&mut self, container_id: &ContainerId) {
        let mut table = self.table.lock().unwrap_or_else(PoisonError::into_inner);
        table.remove(container_id);
    }
}

async fn measure(table: Weak<Table>, inputs: mpsc::Sender<Input>) {
    let mut interval = tokio::time::interval(INTERVAL);
    interval.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        interval.tick().await;
        let limits: Vec<(ContainerId, ProcessId, f64)> = {
            let Some(table) = table.upgrade() else {
                return;
            };
            let table = table.lock().unwrap_or_else(PoisonError::into_inner);
            table
                .iter()
                .filter_map(|(id, limit)| Some((id.clone(), limit.leader?, limit.limit_mb?)))
                .collect()
        };
        if limits.is_empty() {
            continue;
        }
        let found = tokio::task::spawn_blocking(move || excesses(limits)).await;
        for (container_id, used_mb) in found.unwrap_or_default() {
            warn!(container = %container_id, used_mb, "a container exceeds its memory limit");
            let excess = Input::MemoryExceeded {
                container_id,
                used_mb,
            };
            if inputs.send(excess).await.is_err() {
                return;
            }
        }
    }
}

/// Returns the containers above their limit, with the memory that they use in MB.
fn excesses(limits: Vec<(ContainerId, ProcessId, f64)>) -> Vec<(ContainerId, f64)> {
    let processes = snapshot();
    limits
        .into_iter()
        .filter_map(|(id, leader, limit_mb)| {
            let used_mb = used_mb(leader, &processes, limit_mb);
            (used_mb > limit_mb).then_some((id, used_mb))
        })
        .collect()
}

/// Returns the memory of a container in MB. The first, fast measurement counts shared pages once
/// per process. The exact one is only made if the fast one is above the limit.
fn used_mb(leader: ProcessId, processes: &[Stat], limit_mb: f64) -> f64 {
    let members = session_members(leader, processes);
    let sum = |bytes: fn(i32) -> Option<u64>| {
        members.iter().filter_map(|it| bytes(it.pid)).sum::<u64>() as f64 / BYTES_PER_MB
    };
    let quick = sum(|pid| Some(memory(pid)?.own));
    if quick <= limit_mb {
        return quick;
    }
    sum(proportional_memory)
}
