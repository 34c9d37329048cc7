//! Notices that the disk of this node makes no progress. The [`monitor`](super::monitor) then gives up its shards.
//!
//! Leadership does not circle between slow nodes: it goes only to a node whose disk is well, and a stalled node is well again
//! only after it has shown quick syncs for some time.

use std::time::Duration;

use serde::{Deserialize, Serialize};
use tokio::time::MissedTickBehavior;

use super::Cluster;

/// The following limits count looks and not time, so that a pause of the whole process is not taken for a stall.
const LOOK_EVERY: Duration = Duration::from_millis(500);
const SLOW_AFTER: u32 = 2;
const STALLED_AFTER: u32 = 6;
const WELL_AFTER: u32 = 20;

/// The problem of a stalled node, for operators.
pub(crate) const STALLED: &str =
    "its disk is stalled: a write of the log took more than 3 s; check the disk of the data folder";

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum DiskState {
    #[default]
    Well,
    /// The node takes no further shards.
    Slow,
    /// The node gives up its shards.
    Stalled,
}

#[derive(Default)]
struct Detector {
    state: DiskState,
    pending: Option<u64>,
    /// Looks since the pending write was first seen.
    waited: u32,
    /// Looks since the last slow write.
    quick: u32,
}

impl Detector {
    fn look(&mut self, pending: Option<u64>) -> DiskState {
        let is_same = pending.is_some() && self.pending == pending;
        self.pending = pending;
        self.waited = if is_same {
            self.waited.saturating_add(1)
        } else {
            0
        };
        self.quick = if self.waited < SLOW_AFTER {
            self.quick.saturating_add(1)
        } else {
            0
        };
        self.state = match self.state {
            _ if self.waited >= STALLED_AFTER => DiskState::Stalled,
            _ if self.quick >= WELL_AFTER => DiskState::Well,
            DiskState::Well if self.quick == 0 => DiskState::Slow,
            same => same,
        };
        self.state
    }
}

/// Never returns.
pub(super) async fn watch(cluster: &Cluster) {
    let (mut detector, mut looks) = (Detector::default(), tokio::time::interval(LOOK_EVERY));
    looks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    // The job may restart during a stall.
    detector.state = *cluster.peer_table().disk.borrow();
    loop {
        looks.tick().await;
        let pending = cluster.consensus().pending_write();
        let (before, now) = (detector.state, detector.look(pending));
        if before != now {
            cluster.peer_table().disk.send_replace(now);
            if now == DiskState::Stalled {
                tracing::error!(problem = STALLED, "this node makes no progress");
            } else if before == DiskState::Stalled {
                tracing::info!("the disk works again");
            }
        }
        if now != DiskState::Well && pending.is_none() {
            cluster.consensus().probe_disk();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the changes of state while writes take these numbers of looks.
    fn states(writes: &[usize]) -> Vec<DiskState> {
        let mut detector = Detector::default();
        let looks = (1..)
            .zip(writes)
            .flat_map(|(write, looks)| vec![write; *looks]);
        let mut states: Vec<_> = looks.map(|write| detector.look(Some(write))).collect();
        states.dedup();
        states
    }

    #[test]
    fn disk_is_stalled_until_its_writes_stay_quick() {
        use DiskState::{Slow, Stalled, Well};
        assert_eq!(states(&[2; 50]), [Well]);
        assert_eq!(states(&[4; 50]), [Well, Slow]);
        assert_eq!(
            states(&[10, 1, 1, 4, 4, 4, 4, 4, 4, 1, 10]),
            [Well, Slow, Stalled]
        );
        assert_eq!(
            states(&[&[100][..], &[1; 20]].concat()),
            [Well, Slow, Stalled, Well]
        );
    }
}
