//! The index from which lists read a run with large parameters.
//!
//! Such a header shares its block on the disk with the status of a run. So a brief has a copy of both, under another prefix.

use std::collections::BTreeSet;

use meson_consensus::Transaction;
use meson_core::ids::RunId;
use meson_core::run::record::CodecError;
use meson_core::run::{RunHeader, RunStatus};
use serde::{Deserialize, Serialize};

use super::command::{decode, encode};
use super::digests::find;
use super::keys;

/// A run has a brief if one of its parameters has this much JSON.
const LARGE_BYTES: usize = 1 << 10;

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(crate) struct Brief {
    /// Without the `omitted` parameters, and without digests, which would count as references.
    pub(crate) header: RunHeader,
    pub(crate) omitted: BTreeSet<String>,
    /// Without the counters that change with each step.
    pub(crate) status: RunStatus,
}

impl Brief {
    /// Returns the encoded brief of a new run. `None`: it needs none, or a replica of release 0.6 may apply this command.
    pub(super) fn of_new(header: &RunHeader) -> Result<Option<Vec<u8>>, CodecError> {
        let is_large = |json: &str| json.len() >= LARGE_BYTES;
        if header.context.is_none() || header.params.names_where(is_large).is_empty() {
            return Ok(None);
        }
        let is_omitted = |json: &str| is_large(json) || find(json.as_bytes()).next().is_some();
        let omitted = header.params.names_where(is_omitted);
        let header = RunHeader {
            params: header.params.only(|it| !omitted.contains(it)).into(),
            definition: String::new(),
            bundle: None,
            code: Default::default(),
            from: None,
            ..header.clone()
        };
        let status = RunStatus::default();
        encode(&Self {
            header,
            omitted,
            status,
        })
        .map(Some)
    }
}

/// Returns what lists show of a status.
fn listed(status: &RunStatus) -> RunStatus {
    RunStatus {
        state: status.state,
        started_at: status.started_at,
        finished_at: status.finished_at,
        generation: status.generation,
        error: status.error.clone(),
        paused: status.paused.clone(),
        ..RunStatus::default()
    }
}

/// Copies a new status into the brief of a run, if it has one.
pub(super) fn update(tx: &mut Transaction<'_>, run: &RunId, before: &RunStatus, after: &RunStatus) {
    let status = listed(after);
    if status == listed(before) {
        return;
    }
    let key = keys::brief(run);
    let Some(stored) = tx.get(&key) else {
        return;
    };
    match decode(&stored).and_then(|brief| encode(&Brief { status, ..brief })) {
        Ok(brief) => tx.put(key, brief),
        // Lists then read the run itself.
        Err(_) => tx.delete(key),
    }
}
