//! How long each fault interrupted the work.

use serde::Serialize;

use crate::availability::{LEADERS, STEPS, SUBMISSION};
use crate::history::{History, What};

/// Each time is that of the slowest surviving node, from the beginning of the fault. `None`: it was not tried, or it failed.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Interruption {
    pub fault: String,
    /// Until each shard with a majority had a surviving leader.
    pub leaders_ms: Option<u64>,
    /// Until a new run was accepted.
    pub submission_ms: Option<u64>,
    /// Until that run had ended, with a step in each surviving pool.
    pub steps_ms: Option<u64>,
    /// From the end of the fault until all nodes were healthy and a new run had succeeded.
    pub recovery_ms: Option<u64>,
}

#[must_use]
pub fn interruptions(history: &History) -> Vec<Interruption> {
    let faults = history
        .entries
        .chunk_by(|_, next| !matches!(next.what, What::Fault { .. }));
    faults
        .filter_map(|entries| {
            let (What::Fault { text, .. }, began) = (&entries[0].what, entries[0].at) else {
                return None;
            };
            let until = |wanted: &str| {
                let times = entries.iter().filter_map(|entry| match &entry.what {
                    What::Available { operation, .. } if operation == wanted => {
                        Some(Some(entry.at - began))
                    }
                    What::Unavailable { operation, .. } if operation == wanted => Some(None),
                    _ => None,
                });
                times.collect::<Option<Vec<_>>>()?.into_iter().max()
            };
            Some(Interruption {
                fault: text.clone(),
                leaders_ms: until(LEADERS),
                submission_ms: until(SUBMISSION),
                steps_ms: until(STEPS),
                recovery_ms: entries.iter().find_map(|entry| match entry.what {
                    What::Recovered { after_ms } => Some(after_ms),
                    _ => None,
                }),
            })
        })
        .collect()
}
