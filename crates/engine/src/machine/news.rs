//! The news of a shard: ended runs of registered workflows, new artifacts, and signals, in the order
//! of their commits. Triggers and waiting steps read them, each from its own position.
//!
//! Release 0.1 has no news. So only commands and runs that need cluster version 2 add some.

use bytes::Bytes;
use meson_consensus::Transaction;
use meson_core::ids::RunId;
use meson_core::run::{RunHeader, RunStatus};
use meson_core::units::Timestamp;
use serde::{Deserialize, Serialize};

use super::command::{ArtifactEntry, encode};
use super::keys;
use super::runs::read_number;

/// Number of news that a shard keeps. A reader that falls behind further misses some.
const KEPT: u64 = 50_000;

/// A change that can start runs or end the wait of a step. It contains no digest, because it must not
/// keep unused data alive.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct News {
    pub(crate) at: Timestamp,
    pub(crate) event: NewsEvent,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum NewsEvent {
    RunEnded {
        run: RunId,
        workflow: String,
        /// The name of the final state.
        state: String,
    },
    ArtifactStored {
        name: String,
        id: String,
        /// The run that has stored it. `None`: before cluster version 3.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        run: Option<RunId>,
    },
    SignalSent {
        name: String,
        number: u64,
    },
}

/// Adds the end of a run, if its workflow is registered. Other runs are tests, or steps of runs.
pub(super) fn run_ended(tx: &mut Transaction<'_>, header: &RunHeader, status: &RunStatus) {
    if let (Some(at), Some(_)) = (status.finished_at, header.version) {
        let event = NewsEvent::RunEnded {
            run: header.id.clone(),
            workflow: header.workflow.clone(),
            state: status.state.name().to_owned(),
        };
        add(tx, &News { at, event });
    }
}

pub(super) fn artifact_stored(tx: &mut Transaction<'_>, entry: &ArtifactEntry) {
    let event = NewsEvent::ArtifactStored {
        name: entry.name.clone(),
        id: entry.id.clone(),
        run: entry.owner.is_some().then(|| entry.run.clone()),
    };
    let at = entry.created_at;
    add(tx, &News { at, event });
}

fn add(tx: &mut Transaction<'_>, news: &News) {
    // Texts and numbers can always be encoded.
    if let Ok(news) = encode(news) {
        append(tx, news.into());
    }
}

/// Appends an encoded item, and deletes the oldest one.
pub(super) fn append(tx: &mut Transaction<'_>, news: Bytes) {
    let number = read_number(tx.get(keys::NEWEST_NEWS).as_deref()) + 1;
    tx.put(keys::NEWEST_NEWS, number.to_be_bytes().to_vec());
    tx.put(keys::news(number), news);
    if let Some(old) = number.checked_sub(KEPT) {
        tx.delete(keys::news(old));
    }
}
