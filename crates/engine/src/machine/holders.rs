//! Finds the same references as [`digests`](super::digests), each with the object that holds it.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use meson_artifacts::{Digest, Holder};
use meson_consensus::View;
use serde::{Deserialize, Serialize};

use super::digests::{Digests, RESULTS, find};
use super::keys;
use super::stored::read_error;
use crate::foundation::error::EngineError;

/// The table with the checkpoints of backups.
pub(crate) const BACKUPS: &str = "backup/";
/// Bytes of state in one page.
const PAGE_BYTES: usize = 4 << 20;

/// The references in a part of a shard's state.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(crate) struct HolderPage {
    pub(crate) holders: Vec<(Holder, Digests)>,
    /// The first key of the next part. `None`: this is the last part.
    pub(crate) next: Option<Bytes>,
}

/// Reads a page from the key `from` on. Only values that contain `word` count. Blocks the thread.
pub(super) fn page(
    view: &View,
    from: Option<&[u8]>,
    word: &str,
) -> Result<HolderPage, EngineError> {
    let mut found: BTreeMap<Holder, BTreeSet<Digest>> = BTreeMap::new();
    let (mut read, mut next) = (0, None);
    for item in view.iter(b"", from) {
        let (key, value) = item.map_err(read_error)?;
        if key.starts_with(keys::BUNDLES) {
            next = Some([keys::BUNDLES, &[u8::MAX]].concat().into());
            break;
        }
        if read >= PAGE_BYTES {
            next = Some(key);
            break;
        }
        read += key.len() + value.len();
        let digests = Vec::from_iter(find(&value));
        if !digests.is_empty() && memchr::memmem::find(&value, word.as_bytes()).is_some() {
            found.entry(holder(&key)).or_default().extend(digests);
        }
    }
    let holders = found
        .into_iter()
        .map(|(holder, it)| (holder, Digests::new(&it)))
        .collect();
    Ok(HolderPage { holders, next })
}

fn holder(key: &[u8]) -> Holder {
    let start = String::from_utf8_lossy(key.split(|byte| *byte == 0).next().unwrap_or_default());
    let (kind, name) = match start.split_once('/').unwrap_or_default() {
        ("run", id) => ("run", id),
        ("art", name) => ("artifact", name),
        ("entry", name) if name.starts_with(keys::NEW_ARTIFACTS) => {
            ("artifact", name.rsplit('/').next().unwrap_or_default())
        }
        ("entry", name) if name.starts_with(RESULTS) => ("cache", ""),
        ("entry", name) if name.starts_with(BACKUPS) => ("backups", ""),
        ("entry", name) if name.starts_with("alias") => ("aliases", ""),
        _ => ("workflows", ""),
    };
    (kind.to_owned(), name.to_owned())
}
