//! Raises the cluster version of a shard, and converts its state.

use meson_consensus::{Shard, Term, Transaction};
use meson_core::version::ClusterVersion;

use super::command::{Command, Response, propose};
use super::version::{has, stored_version, unknown};
use super::{Fault, keys, profiles};
use crate::foundation::error::EngineError;

/// Raises the version. It is never lowered.
pub(super) fn raise(tx: &mut Transaction<'_>, to: ClusterVersion) -> Result<Response, Fault> {
    if to > ClusterVersion::NEWEST {
        return Err(Fault::Unreadable(unknown(to)));
    }
    if to >= ClusterVersion::V3 {
        profiles::assign_owners(tx)?;
    }
    if !has(tx, to) {
        tx.put(keys::VERSION, to.0.to_be_bytes().to_vec());
    }
    Ok(Response::Done)
}

/// Sets the version in a new shard, or with `raise` in any shard. Returns the resulting version.
pub(crate) async fn begin(
    shard: &Shard,
    term: Term,
    to: ClusterVersion,
    raise: bool,
) -> Result<Option<ClusterVersion>, EngineError> {
    match stored_version(shard).await? {
        Some(has) if !raise || has >= to => return Ok(Some(has)),
        _ => {}
    }
    match propose(shard, term, &Command::RaiseVersion { to }).await? {
        Response::Done => Ok(Some(to)),
        other => Err(other.unexpected("set the cluster version")),
    }
}
