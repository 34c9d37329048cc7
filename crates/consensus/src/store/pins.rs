//! Keeps the state at certain log entries for a short time, so that busy replicas can be compared at one index.
//!
//! Such an entry has no commands. So all releases can apply it, and it changes no state.

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex, Weak},
    time::Duration,
};

use tokio::time::{Instant, sleep};

use super::{StateSnapshot, lock};

/// How long a state waits for its reader, and a reader for its state. Meanwhile, fjall keeps all later writes in memory.
const WAIT: Duration = Duration::from_secs(5);
const LOOK: Duration = Duration::from_millis(10);

/// States by the term and the index of their last entry. They keep the store open, so readers have weak references.
#[derive(Default)]
pub(crate) struct Pins(Mutex<BTreeMap<(u64, u64), StateSnapshot>>);

impl Pins {
    pub(super) fn add(self: &Arc<Self>, state: StateSnapshot) {
        let entry = state.mark.applied.unwrap_or_default();
        lock(&self.0).insert(entry, state);
        let pins = Arc::downgrade(self);
        tokio::spawn(async move {
            sleep(WAIT).await;
            Self::remove(&pins, entry);
        });
    }

    /// Waits for the state at an entry. `None`: the replica has not applied this entry in time.
    pub(crate) async fn take(pins: &Weak<Self>, entry: (u64, u64)) -> Option<StateSnapshot> {
        let until = Instant::now() + WAIT;
        while Instant::now() < until {
            if let Some(state) = Self::remove(pins, entry) {
                return Some(state);
            }
            sleep(LOOK).await;
        }
        None
    }

    fn remove(pins: &Weak<Self>, entry: (u64, u64)) -> Option<StateSnapshot> {
        let pins = pins.upgrade()?;
        lock(&pins.0).remove(&entry)
    }
}
