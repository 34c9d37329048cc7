//! Signals: named messages with values. Steps wait for them, and triggers start workflows.
//!
//! The shard of a name keeps its signals in a list. Their numbers increase: they are times in
//! milliseconds, or one more than the last number. So a number is never used again, also after all
//! signals of the name were deleted.

use std::collections::BTreeMap;

use meson_consensus::Shard;
use meson_core::units::{Duration, Timestamp};
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::call::{Leader, ShardCall};
use super::node::Node;
use crate::foundation::error::EngineError;
use crate::machine::{Change, Entry, News, NewsEvent, Reader, Stored};

/// Signals are deleted after this time.
const KEPT: Duration = Duration::from_secs(7 * 86_400);
/// Maximum number of signals with the same name. A new one replaces the oldest.
const MAX_SIGNALS: u32 = 1_000;
/// Signals per call. A signal has at most 64 KiB.
const PAGE: usize = 8;
/// Lists that are read at a time.
const LISTS: usize = 256;

/// The signals with one name. Each new signal changes this entry, so they are stored in the order of
/// their numbers.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct SignalList {
    newest: u64,
    count: u32,
}

impl Entry for SignalList {
    const TABLE: &'static str = "signals/";
}

/// A signal. Its name is that of its list and its number ([`entry_name`]).
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(crate) struct SignalEntry {
    /// Chosen by the sender.
    id: String,
    by: String,
    #[serde(with = "meson_core::json")]
    values: BTreeMap<String, Value>,
}

impl Entry for SignalEntry {
    const TABLE: &'static str = "signal/";
}

/// The number of the signal with an id. The name of the entry is that of the list and the id.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct SignalId(u64);

impl Entry for SignalId {
    const TABLE: &'static str = "signal-id/";
}

fn entry_name(name: &str, number: u64) -> String {
    format!("{name}/{number:020}")
}

fn number_of(entry: &Stored<SignalEntry>) -> u64 {
    let number = entry.name.rsplit('/').next();
    number.and_then(|it| it.parse().ok()).unwrap_or_default()
}

/// Both entries of a signal have the same revision, because one command created them.
fn delete(name: &str, signal: &Stored<SignalEntry>) -> [Change; 2] {
    let id = format!("{name}/{}", signal.value.id);
    [
        Change::delete::<SignalEntry>(&signal.name, signal.revision),
        Change::delete::<SignalId>(&id, signal.revision),
    ]
}

/// Sends a signal, and returns its number. A repeated call with the same id adds no second signal.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct SendSignal {
    pub(crate) name: String,
    pub(crate) id: String,
    /// The token of the sender.
    pub(crate) by: String,
    #[serde(with = "meson_core::json")]
    pub(crate) values: BTreeMap<String, Value>,
}

impl ShardCall for SendSignal {
    type Reply = u64;
    const ACTION: &'static str = "send the signal";
    const NAMES: (&'static str, &'static str) = ("SendSignal", "SignalSent");

    async fn serve(self, leader: Leader) -> Result<u64, EngineError> {
        let Self {
            name,
            id,
            by,
            values,
        } = self;
        let id_name = format!("{name}/{id}");
        let value = SignalEntry { id, by, values };
        // The time limit of the call ends this loop.
        loop {
            let reader = leader.read().await?;
            if let Some(sent) = reader.entry::<SignalId>(&id_name)? {
                return Ok(sent.value.0);
            }
            let list = reader.entry::<SignalList>(&name)?.unwrap_or_default();
            let SignalList { newest, mut count } = list.value;
            let at = leader.node.now();
            let number = at.0.max(newest + 1);
            let mut changes = Vec::new();
            if count >= MAX_SIGNALS {
                let oldest = reader.entries::<SignalEntry>(&format!("{name}/"), None, 1)?;
                changes.extend(oldest.iter().flat_map(|signal| delete(&name, signal)));
                count -= 1;
            }
            drop(reader);
            let list_after = SignalList {
                newest: number,
                count: count + 1,
            };
            let event = NewsEvent::SignalSent {
                name: name.clone(),
                number,
            };
            changes.extend([
                Change::put(&name, list.revision, &list_after)?,
                Change::put(&entry_name(&name, number), 0, &value)?,
                Change::put(&id_name, 0, &SignalId(number))?,
                Change::announce(&News { at, event })?,
            ]);
            if leader.write(changes).await? {
                return Ok(number);
            }
        }
    }
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(crate) struct SentSignal {
    pub(crate) number: u64,
    pub(crate) by: String,
    #[serde(with = "meson_core::json")]
    pub(crate) values: BTreeMap<String, Value>,
}

/// Reads signals after a number, the oldest first.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct ReadSignals {
    pub(crate) name: String,
    pub(crate) after: u64,
}

impl ShardCall for ReadSignals {
    type Reply = Vec<SentSignal>;
    const ACTION: &'static str = "read signals";
    const NAMES: (&'static str, &'static str) = ("Signals", "Signals");

    async fn serve(self, leader: Leader) -> Result<Vec<SentSignal>, EngineError> {
        let reader = leader.read().await?;
        let after = entry_name(&self.name, self.after);
        let prefix = format!("{}/", self.name);
        let page = reader.entries::<SignalEntry>(&prefix, Some(&after), PAGE)?;
        let sent = |signal: Stored<SignalEntry>| SentSignal {
            number: number_of(&signal),
            by: signal.value.by,
            values: signal.value.values,
        };
        Ok(page.into_iter().map(sent).collect())
    }
}

/// Deletes old signals of a shard. Does nothing if this coordinator does not lead it.
pub(crate) async fn delete_expired(node: &Node, shard: &Shard) -> Result<(), EngineError> {
    let Some(leader) = Leader::here(node, shard) else {
        return Ok(());
    };
    let limit = node.now().before(KEPT);
    let mut after: Option<String> = None;
    loop {
        let reader = Reader::local(shard).await?;
        let page = reader.entries::<SignalList>("", after.as_deref(), LISTS)?;
        drop(reader);
        for list in &page {
            while delete_before(&leader, &list.name, limit).await? {}
        }
        if page.len() < LISTS {
            return Ok(());
        }
        after = page.last().map(|list| list.name.clone());
    }
}

/// Deletes some signals that are older than `limit`. Returns false if there are none.
async fn delete_before(leader: &Leader, name: &str, limit: Timestamp) -> Result<bool, EngineError> {
    let reader = leader.read().await?;
    let mut oldest = reader.entries::<SignalEntry>(&format!("{name}/"), None, PAGE)?;
    let Some(list) = reader.entry::<SignalList>(name)? else {
        return Ok(false);
    };
    drop(reader);
    oldest.retain(|signal| number_of(signal) < limit.0);
    if oldest.is_empty() {
        return Ok(false);
    }
    let deleted = u32::try_from(oldest.len()).unwrap_or(u32::MAX);
    let mut changes: Vec<Change> = oldest.iter().flat_map(|it| delete(name, it)).collect();
    let count = list.value.count.saturating_sub(deleted);
    changes.push(match count {
        0 => Change::delete::<SignalList>(name, list.revision),
        _ => Change::put(
            name,
            list.revision,
            &SignalList {
                count,
                ..list.value
            },
        )?,
    });
    // If a new signal has changed the list, the next call tries again.
    leader.write(changes).await?;
    Ok(true)
}
