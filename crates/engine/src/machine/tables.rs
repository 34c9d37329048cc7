//! Entries: small values with a name, such as registered workflows, secrets and limits.
//!
//! The leader reads entries, decides, and proposes the new values together with the revisions that it
//! read. If one of the entries has changed since then, the whole command changes nothing, and the
//! leader decides again. So a new kind of entry needs no new command, and replicas do not need to
//! know its type.
//!
//! ```text
//!   Reader::entry ──► decide ──► Change { key, revision, value } ──► Leader::write
//! ```

use meson_consensus::Transaction;
use meson_core::automation::Entry;
use meson_core::automation::news::News;
use meson_core::run::codec;
use serde::{Deserialize, Serialize};

use super::command::{Change, Response};
use super::keys;
use super::news;
use crate::foundation::error::EngineError;

/// The key of changes that add an item to the news. It is in no table.
const NEWS: &str = "news";

impl Change {
    /// Stores `value`, if the entry still has this revision.
    pub(crate) fn put<E: Entry>(name: &str, revision: u64, value: &E) -> Result<Self, EngineError> {
        let value = codec::encode("an entry", value).map_err(super::codec)?;
        Ok(Self {
            key: format!("{}{name}", E::TABLE),
            revision,
            value: Some(value.into()),
        })
    }

    /// Adds an item to the [`super::news`] of the shard, together with the other changes.
    pub(crate) fn announce(news: &News) -> Result<Self, EngineError> {
        Ok(Self {
            key: NEWS.to_owned(),
            revision: 0,
            value: Some(super::encode(news).map_err(super::codec)?.into()),
        })
    }

    /// Deletes the entry, if it still has this revision.
    pub(crate) fn delete<E: Entry>(name: &str, revision: u64) -> Self {
        Self {
            key: format!("{}{name}", E::TABLE),
            revision,
            value: None,
        }
    }
}

/// An entry with its revision.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Stored<E> {
    pub(crate) name: String,
    /// Increases with each change. 0: the entry does not exist.
    pub(crate) revision: u64,
    pub(crate) value: E,
}

/// Changes all entries or none.
pub(super) fn write(tx: &mut Transaction<'_>, changes: &[Change]) -> Response {
    for change in changes {
        let stored = tx.get(&keys::entry(&change.key));
        if revision(stored.as_deref()) != change.revision {
            return Response::Conflict;
        }
    }
    let next = revision(tx.get(keys::REVISION).as_deref()) + 1;
    tx.put(keys::REVISION, next.to_be_bytes().to_vec());
    for change in changes {
        let key = keys::entry(&change.key);
        match &change.value {
            Some(value) if change.key == NEWS => news::append(tx, value.clone()),
            Some(value) => tx.put(key, [&next.to_be_bytes()[..], value].concat()),
            None => tx.delete(key),
        }
    }
    Response::Done
}

fn revision(stored: Option<&[u8]>) -> u64 {
    stored
        .and_then(|bytes| bytes.first_chunk::<8>())
        .map_or(0, |bytes| u64::from_be_bytes(*bytes))
}

/// Splits a stored entry without decoding it. Its name begins with its table.
pub(super) fn split(key: &[u8], stored: &[u8]) -> Stored<Vec<u8>> {
    Stored {
        name: String::from_utf8_lossy(&key[keys::ENTRIES.len()..]).into_owned(),
        revision: revision(Some(stored)),
        value: stored.get(8..).unwrap_or_default().to_vec(),
    }
}

/// Decodes a stored entry. `key` is its key in the state.
pub(super) fn read<E: Entry>(key: &[u8], stored: &[u8]) -> Result<Stored<E>, EngineError> {
    let name = key.get(keys::ENTRIES.len() + E::TABLE.len()..);
    let value = stored.get(8..).unwrap_or_default();
    Ok(Stored {
        name: String::from_utf8_lossy(name.unwrap_or_default()).into_owned(),
        revision: revision(Some(stored)),
        value: codec::decode("an entry", value).map_err(super::codec)?,
    })
}
