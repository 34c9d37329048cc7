//! Proposes commands, at a cluster version that allows them.

use meson_consensus::{ProposeError, Shard, Term};
use meson_core::version::ClusterVersion;

use super::command::{Command, Response, decode, written};
use super::stored::codec;
use super::version::{require, stored_version};
use crate::foundation::error::EngineError;

/// Commits a command and returns the response. Fails if some coordinators may not be able to read
/// the command. A shard below the [floor](ClusterVersion::FLOOR) rises first.
pub(crate) async fn propose(
    shard: &Shard,
    fence: Term,
    command: &Command,
) -> Result<Response, EngineError> {
    let has = stored_version(shard).await?;
    if has.is_some_and(|it| it < ClusterVersion::FLOOR) {
        Box::pin(raise(shard, fence, ClusterVersion::FLOOR)).await?;
    }
    require(shard, command.needs()).await?;
    commit(shard, fence, command).await
}

/// Gives a new shard the `newest` version, and raises any other to the floor, or with `finishes` to `newest`.
/// Returns the resulting version.
pub(crate) async fn begin(
    shard: &Shard,
    term: Term,
    newest: ClusterVersion,
    finishes: bool,
) -> Result<ClusterVersion, EngineError> {
    let has = stored_version(shard).await?;
    let to = match has.is_none() || finishes {
        true => newest,
        false => ClusterVersion::FLOOR,
    };
    match has {
        Some(has) if has >= to => Ok(has),
        _ => raise(shard, term, to).await.map(|()| to),
    }
}

async fn raise(shard: &Shard, term: Term, to: ClusterVersion) -> Result<(), EngineError> {
    match commit(shard, term, &Command::RaiseVersion { to }).await? {
        Response::Done => Ok(()),
        other => Err(other.unexpected("set the cluster version")),
    }
}

async fn commit(shard: &Shard, fence: Term, command: &Command) -> Result<Response, EngineError> {
    let committed = shard
        .propose(fence, written(command).map_err(codec)?.into())
        .await
        .map_err(propose_error)?;
    decode(&committed.response).map_err(codec)
}

fn propose_error(error: ProposeError) -> EngineError {
    let action = "commit the change";
    match error {
        ProposeError::TooLarge { limit, got } => EngineError::TooLarge {
            what: "a change of a run",
            bytes: got,
            limit,
            remedy: "store large data as an artifact, and pass its name",
        },
        ProposeError::Rejected { reason } => EngineError::Internal { action, reason },
        ProposeError::NotLeader { .. }
        | ProposeError::Fenced { .. }
        | ProposeError::Interrupted { .. }
        | ProposeError::Closed
        | ProposeError::Fatal { .. } => EngineError::Unavailable {
            action,
            reason: error.to_string(),
        },
    }
}
