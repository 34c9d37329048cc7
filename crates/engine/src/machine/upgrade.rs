//! Raises the cluster version of a shard, and converts its state.

use meson_consensus::Transaction;
use meson_core::version::ClusterVersion;

use super::command::Response;
use super::version::{has, unknown};
use super::{Fault, keys, migration};

/// Raises the version. It is never lowered.
pub(super) fn raise(tx: &mut Transaction<'_>, to: ClusterVersion) -> Result<Response, Fault> {
    if to > ClusterVersion::NEWEST {
        return Err(Fault::Unreadable(unknown(to)));
    }
    migration::convert(tx, to)?;
    if !has(tx, to) {
        tx.put(keys::VERSION, to.0.to_be_bytes().to_vec());
    }
    Ok(Response::Done)
}
