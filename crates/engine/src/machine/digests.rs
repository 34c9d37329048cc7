//! Finds all digests in the state of a shard. Stored data with other digests is unused.
//!
//! Definitions, bundles and blobs are identified by the SHA-256 digest of their bytes. Run headers,
//! outputs, parameters, loop items and artifacts refer to them with this digest as text. So every
//! text that looks like a digest counts as a reference. Data may be kept too long because of this,
//! but data in use is never deleted.

use std::collections::BTreeSet;

use bytes::Bytes;
use meson_artifacts::Digest;
use meson_consensus::View;
use meson_core::units::Timestamp;
use serde::{Deserialize, Serialize};

use super::keys;
use super::stored::read_error;
use crate::foundation::error::EngineError;

/// The table of results that later runs can reuse.
pub(crate) const RESULTS: &str = "result/";

const PREFIX: &[u8] = b"sha256:";
const DIGEST_BYTES: usize = PREFIX.len() + 64;

/// A sorted set of digests, with 32 bytes each.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Digests(Bytes);

impl Digests {
    pub(super) fn new(digests: &BTreeSet<Digest>) -> Self {
        let bytes: Vec<u8> = digests.iter().flat_map(|it| *it.as_bytes()).collect();
        Self(bytes.into())
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = Digest> + '_ {
        let (digests, _) = self.0.as_chunks::<32>();
        digests.iter().copied().map(Digest::from_bytes)
    }
}

/// The digests in a part of a shard's state.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct DigestPage {
    /// Digests to which runs and definitions refer.
    pub(crate) runs: Digests,
    /// Digests to which artifacts refer.
    pub(crate) artifacts: Digests,
    /// Definitions and bundles that are stored in this shard.
    pub(crate) held: Digests,
    /// Digests that are marked as idle, and since when.
    pub(crate) idle: Vec<(Digest, Timestamp)>,
    /// The first key of the next part. `None`: this is the last part.
    pub(crate) next: Option<Bytes>,
}

/// Reads about `bytes` bytes of the state, starting at the key `from`. Blocks the thread.
pub(super) fn page(
    view: &View,
    from: Option<&[u8]>,
    bytes: usize,
) -> Result<DigestPage, EngineError> {
    let (mut runs, mut artifacts, mut held) = (BTreeSet::new(), BTreeSet::new(), BTreeSet::new());
    let mut page = DigestPage::default();
    let mut read = 0;
    let mut from = from.map(<[u8]>::to_vec);
    loop {
        // The contents of a bundle are not searched. The next iteration continues after its pieces.
        let mut after_bundle = None;
        for item in view.iter(b"", from.as_deref()) {
            let (key, value) = item.map_err(read_error)?;
            if read >= bytes {
                page.next = Some(key);
                break;
            }
            read += key.len() + value.len();
            if let Some(name) = key.strip_prefix(keys::BUNDLES) {
                held.extend(find(name));
                after_bundle = name
                    .get(..DIGEST_BYTES)
                    .map(|digest| [keys::BUNDLES, digest, &[1]].concat());
                if after_bundle.is_some() {
                    break;
                }
            } else if let Some(name) = key.strip_prefix(keys::IDLE) {
                let since = value.as_ref().try_into().map(u64::from_be_bytes);
                let since = Timestamp(since.unwrap_or_default());
                page.idle.extend(find(name).map(|digest| (digest, since)));
            } else if key.starts_with(keys::ARTIFACTS) || is_result(&key) {
                artifacts.extend(find(&value));
            } else {
                if let Some(name) = key.strip_prefix(keys::DEFINITIONS) {
                    held.extend(find(name));
                }
                runs.extend(find(&value));
            }
        }
        if after_bundle.is_none() {
            break;
        }
        from = after_bundle;
    }
    page.runs = Digests::new(&runs);
    page.artifacts = Digests::new(&artifacts);
    page.held = Digests::new(&held);
    Ok(page)
}

/// Returns whether the key belongs to a result that later runs can reuse. Like an artifact, it is deleted if no run
/// uses it.
fn is_result(key: &[u8]) -> bool {
    let name = key.strip_prefix(keys::ENTRIES);
    name.is_some_and(|name| name.starts_with(RESULTS.as_bytes()))
}

/// Returns all digests in a text or a binary value.
pub(crate) fn find(bytes: &[u8]) -> impl Iterator<Item = Digest> + '_ {
    memchr::memmem::find_iter(bytes, PREFIX).filter_map(|at| {
        let text = bytes.get(at..at + DIGEST_BYTES)?;
        std::str::from_utf8(text).ok()?.parse().ok()
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn digests_are_found_in_text_and_binary_values() {
        let (a, b) = (Digest::of(b"a"), Digest::of(b"b"));
        let mut bytes = vec![0xff, 0x00];
        bytes.extend_from_slice(format!("sha256:{{\"digest\":\"{a}\"}}{b}sha256:12").as_bytes());
        assert_eq!(find(&bytes).collect::<Vec<_>>(), [a, b]);
        let set = Digests::new(&BTreeSet::from([a, b]));
        assert_eq!(set.iter().collect::<BTreeSet<_>>(), BTreeSet::from([a, b]));
    }
}
