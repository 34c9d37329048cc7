//! Stores artifacts, bundles, framework ids of pools, and node numbers.

use bytes::Bytes;
use meson_consensus::{NodeId, Transaction};
use sha2::{Digest, Sha256};

use super::Fault;
use super::command::{ArtifactEntry, BundleMeta, OwnedArtifact, Response, decode, encode};
use super::{keys, news};

/// Must be higher than the number of pieces of the largest bundle.
const MAX_PIECES: u32 = 4_096;

/// Registers an artifact, unless its owner has a newer one with the same id. Also replaces one without an owner.
pub(super) fn put_artifact(
    tx: &mut Transaction<'_>,
    entry: &ArtifactEntry,
) -> Result<Response, Fault> {
    let key = keys::artifact(&entry.name, &entry.id, entry.owner.as_ref());
    let ownerless = keys::artifact(&entry.name, &entry.id, None);
    let (own, old) = (read_artifact(tx, &key)?, read_artifact(tx, &ownerless)?);
    if own
        .as_ref()
        .is_some_and(|own| own.recency() >= entry.recency())
    {
        return Ok(Response::Done);
    }
    let value = encode(entry)?;
    if key != ownerless
        && old
            .as_ref()
            .is_some_and(|old| old.recency() <= entry.recency())
    {
        tx.delete(ownerless);
    }
    tx.put(key, value);
    // After a failure, an attempt registers its artifact again.
    let is_new = own.iter().chain(&old).all(|it| it.task != entry.task);
    if entry.announced && is_new {
        news::artifact_stored(tx, entry);
    }
    Ok(Response::Done)
}

/// Moves artifacts without an owner to the keys of their owners.
pub(super) fn assign_artifacts(
    tx: &mut Transaction<'_>,
    items: Vec<OwnedArtifact>,
) -> Result<Response, Fault> {
    for item in items {
        let ownerless = keys::artifact(&item.name, &item.id, None);
        let key = keys::artifact(&item.name, &item.id, Some(&item.owner));
        let Some(mut entry) = read_artifact(tx, &ownerless)?.filter(|it| it.task == item.task)
        else {
            continue;
        };
        entry.owner = Some(item.owner);
        if read_artifact(tx, &key)?.is_none_or(|own| own.recency() < entry.recency()) {
            tx.put(key, encode(&entry)?);
        }
        tx.delete(ownerless);
    }
    Ok(Response::Done)
}

fn read_artifact(tx: &Transaction<'_>, key: &[u8]) -> Result<Option<ArtifactEntry>, Fault> {
    Ok(tx.get(key).map(|bytes| decode(&bytes)).transpose()?)
}

pub(super) fn put_bundle_piece(
    tx: &mut Transaction<'_>,
    digest: &str,
    (bytes, pieces): (u64, u32),
    index: u32,
    piece: Bytes,
) -> Result<Response, Fault> {
    if pieces == 0 || pieces > MAX_PIECES || index >= pieces {
        return Ok(Response::Refused {
            reason: format!("piece {index} of {pieces} of a bundle"),
        });
    }
    let meta_key = keys::bundle_meta(digest);
    let fresh = || BundleMeta {
        bytes,
        pieces,
        missing: (0..pieces).collect(),
    };
    let mut meta = match tx.get(&meta_key) {
        None => fresh(),
        Some(stored) => {
            let stored: BundleMeta = decode(&stored)?;
            if stored.missing.is_empty() {
                return Ok(Response::Done);
            }
            if (stored.bytes, stored.pieces) == (bytes, pieces) {
                stored
            } else {
                // An earlier upload used another piece size and was not completed.
                drop_pieces(tx, digest);
                fresh()
            }
        }
    };
    tx.put(keys::bundle_piece(digest, index), piece);
    meta.missing.retain(|missing| *missing != index);
    if !meta.missing.is_empty() {
        let missing = u32::try_from(meta.missing.len()).unwrap_or(u32::MAX);
        tx.put(meta_key, encode(&meta)?);
        return Ok(Response::MorePieces { missing });
    }
    let mut hash = Sha256::new();
    let mut length = 0u64;
    for (_, piece) in tx.scan(&keys::bundle_pieces(digest)) {
        hash.update(&piece);
        length += piece.len() as u64;
    }
    let found = format!("sha256:{}", hex::encode(hash.finalize()));
    if found != digest || length != bytes {
        drop_pieces(tx, digest);
        tx.delete(meta_key);
        return Ok(Response::DigestMismatch { found });
    }
    tx.put(meta_key, encode(&meta)?);
    Ok(Response::Done)
}

/// Deletes all pieces of a bundle, and returns their number.
pub(super) fn drop_pieces(tx: &mut Transaction<'_>, digest: &str) -> usize {
    let keys: Vec<Bytes> = tx
        .scan(&keys::bundle_pieces(digest))
        .map(|(key, _)| key)
        .collect();
    let count = keys.len();
    for key in keys {
        tx.delete(key);
    }
    count
}

/// Registers a node number for a data directory. If a node lost its data, it has also lost its
/// votes and log entries. So it must not continue under its old number.
pub(super) fn register_node(tx: &mut Transaction<'_>, node: NodeId, incarnation: &str) -> Response {
    let key = keys::node(node);
    match tx.get(&key) {
        Some(known) if known == incarnation.as_bytes() => Response::Done,
        Some(_) => Response::NodeTaken,
        None => {
            tx.put(key, incarnation.as_bytes().to_vec());
            Response::Done
        }
    }
}

/// Stores a framework id. An existing id is kept unless `replace` is set, because its tasks would
/// be lost.
pub(super) fn set_framework_id(
    tx: &mut Transaction<'_>,
    pool: &str,
    id: &str,
    replace: bool,
) -> Response {
    let key = keys::framework(pool);
    match tx.get(&key) {
        Some(stored) if !replace => {
            Response::FrameworkId(String::from_utf8_lossy(&stored).into_owned())
        }
        _ => {
            tx.put(key, id.as_bytes().to_vec());
            Response::FrameworkId(id.to_owned())
        }
    }
}
