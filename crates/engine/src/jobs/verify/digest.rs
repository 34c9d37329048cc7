//! The digests of a replica's records.

use meson_consensus::{ReadError, View};
use sha2::{Digest, Sha256};
use xxhash_rust::xxh3::Xxh3;

/// Hashes a range for a comparison. Damage is not chosen by an attacker, so a fast hash is enough. Also returns the next key.
pub(super) fn hash_range(
    view: &View,
    from: &[u8],
    limit: usize,
) -> Result<(String, Option<Vec<u8>>), ReadError> {
    let mut hasher = Xxh3::new();
    let next = feed(view, from, limit, |it| hasher.update(it))?;
    Ok((format!("{:032x}", hasher.digest128()), next))
}

/// Returns the digest of all records that the API shows.
pub(crate) fn hash_all(view: &View) -> Result<String, ReadError> {
    let mut hasher = Sha256::new();
    feed(view, b"", usize::MAX, |it| hasher.update(it))?;
    Ok(format!("sha256:{}", hex::encode(hasher.finalize())))
}

/// Passes on keys and values with their lengths, from a key on, until `limit` bytes are reached. Returns the next key, if there is one.
fn feed(
    view: &View,
    from: &[u8],
    limit: usize,
    mut update: impl FnMut(&[u8]),
) -> Result<Option<Vec<u8>>, ReadError> {
    let mut bytes = 0;
    for record in view.iter(b"", Some(from)) {
        let (key, value) = record?;
        if bytes >= limit {
            return Ok(Some(key.to_vec()));
        }
        for part in [key, value] {
            bytes += part.len();
            update(&(part.len() as u64).to_be_bytes());
            update(&part);
        }
    }
    Ok(None)
}
