//! The replicated state machine of a shard.
//!
//! ```text
//!   Command ──► propose ──► log ──► apply, on every replica ──► keys and values
//!                                      │                             │
//!                                      └── Response ──► proposer     └── Reader ──► callers
//! ```
//!
//! * [`command`]: commands, responses and stored values, with their encoding. [`keys`]: all keys.
//! * [`runs`]: creates runs and appends events. [`profiles`]: the resource usage of steps.
//! * [`stores`]: artifacts, bundles, framework ids and nodes. [`tokens`]: tokens of the HTTP API.
//! * [`news`]: events of a shard in their order, for triggers and waiting steps.
//! * [`tables`]: entries, small values with a revision. Most new data needs no other command.
//! * [`delete`]: deletes objects. [`digests`]: finds references to stored data.
//! * [`read`]: reads the state. [`stored`]: reads single values. [`definitions`]: a cache of definitions.
//! * [`version`]: the cluster version. [`upgrade`]: raises it. [`mod@propose`]: proposes what it allows.
//! * [`migration`]: reads and converts the data of earlier releases.
//!
//! Applying a command is deterministic. An invalid command changes nothing and gets the response
//! [`Response::Refused`]. If a replica cannot read a command, or a record that the command changes,
//! the replica stops. If it skipped the command, its state would differ from the other replicas.
//!
//! # Add a command, an event or a field
//!
//! During an upgrade, coordinators of two releases work together. So a leader must not propose data
//! that the earlier release cannot read. The **cluster version** decides this ([`ClusterVersion`]).
//!
//! 1. For a new [`Command`], add an arm to [`Command::needs`]. For a new
//!    [`Event`](meson_core::run::RunEvent), add an arm to
//!    [`Event::needs`](meson_core::run::RunEvent::needs). The compiler reports a missing arm.
//! 2. A new field of a stored type needs a default value that means "as before". Leave the field
//!    out if it has this value: `#[serde(default, skip_serializing_if = "Option::is_none")]`. In
//!    `needs`, add an arm with a guard for all other values.
//! 3. Add a constant with the name of the feature to [`ClusterVersion`], and return it. It gets the
//!    number of the release in development. Delete it, with all code that asks for it, when the
//!    [floor](ClusterVersion::FLOOR) reaches that number.
//!
//! [`ClusterVersion`]: meson_core::version::ClusterVersion
//!
//! If the cluster version is too low, [`propose()`] fails with
//! [`EngineError::ClusterVersion`](crate::foundation::error::EngineError::ClusterVersion), which
//! tells the user what to do. If the leader itself decides to propose something new, it must call
//! [`require`] first. If that fails, it must do the same as the earlier release.
//!
//! Data that an earlier release can read must have exactly the same effect in all releases. The
//! tests in `recorded` replay the commands of each release and compare the state.

mod briefs;
mod command;
mod definitions;
mod delete;
#[cfg(test)]
mod delete_tests;
mod digests;
mod holders;
pub(crate) mod keys;
mod launches;
mod migration;
mod news;
#[cfg(test)]
mod owner_tests;
mod profiles;
mod propose;
mod read;
#[cfg(test)]
pub(crate) mod recorded;
mod runs;
mod stored;
mod stores;
mod tables;
#[cfg(test)]
pub(crate) mod tests;
mod tokens;
mod upgrade;
mod version;

use meson_consensus::{CannotApply, ShardId, StateMachine, Transaction};
pub(crate) use meson_core::automation::Entry;
use meson_core::run::RunEvent;
use meson_core::run::record::CodecError;
use meson_core::version::ClusterVersion;

pub(crate) use self::briefs::Brief;
use self::command::encode;
pub use self::command::{
    ArtifactEntry, BundleMeta, Change, Command, Deleted, Deletion, OwnedArtifact, Response, Stuck,
    TokenRecord,
};
pub(crate) use self::definitions::to_bytes;
pub use self::definitions::{Definitions, digest_of};
pub(crate) use self::digests::{DigestPage, RESULTS, find as digests_in};
pub(crate) use self::holders::{BACKUPS, HolderPage};
pub(crate) use self::keys::Announced;
pub use self::migration::positional::Positional;
pub(crate) use self::propose::{begin, propose};
pub(crate) use self::read::{EndedRun, HistoryEntry, Reader};
pub(crate) use self::runs::{Generation, same_request};
pub(crate) use self::stored::codec;
pub(crate) use self::tables::Stored;
pub use self::version::stored_version;
pub(crate) use self::version::{RELEASE, require};

#[cfg(test)]
pub(crate) use self::read::LOADED;

/// The state machine of every shard.
#[derive(Debug, Clone, Copy, Default)]
pub struct ShardMachine;

impl ShardMachine {
    /// Returns the cluster version that a replica must support to apply an encoded command.
    ///
    /// # Errors
    /// This release cannot read the command.
    pub fn needs(command: &[u8]) -> Result<ClusterVersion, CodecError> {
        match command::read(command)? {
            Command::RaiseVersion { to } => Ok(to),
            Command::RunEvents { events, .. } => events
                .iter()
                .try_fold(ClusterVersion::FLOOR, |needs, event| {
                    Ok(needs.max(RunEvent::decode(event)?.needs()))
                }),
            other => Ok(other.needs()),
        }
    }
}

/// Why a command cannot be applied.
#[derive(Debug)]
enum Fault {
    /// This release cannot read the command or a record, but another release can. The replica
    /// stops. Must not be used for damaged data that all replicas have, because all of them would
    /// stop.
    Unreadable(String),
    /// The command is invalid. Every replica refuses it.
    Refused(String),
}

impl From<CodecError> for Fault {
    fn from(error: CodecError) -> Self {
        match error {
            CodecError::Encode { .. } => Self::Refused(error.to_string()),
            _ => Self::Unreadable(error.to_string()),
        }
    }
}

impl StateMachine for ShardMachine {
    fn apply(
        &self,
        shard: ShardId,
        command: &[u8],
        tx: &mut Transaction<'_>,
    ) -> Result<Vec<u8>, CannotApply> {
        let applied = command::read(command)
            .map_err(Fault::from)
            .and_then(|command| apply(command, tx));
        let response = match applied {
            Ok(response) => response,
            Err(Fault::Refused(reason)) => {
                tracing::error!(%shard, reason, "command refused");
                Response::Refused { reason }
            }
            Err(Fault::Unreadable(cause)) => {
                return Err(version::cannot_apply(command::author(command), &cause));
            }
        };
        // A response is short and can be encoded. The proposer reports an empty response as an error.
        Ok(encode(&response).unwrap_or_default())
    }

    fn announces(&self, key: &[u8]) -> bool {
        keys::is_announced(key)
    }

    fn short_lived(&self) -> &'static [&'static [u8]] {
        keys::SHORT_LIVED
    }

    fn check(&self, state: &Transaction<'_>) -> Result<(), CannotApply> {
        version::check(state)
    }
}

/// Applies a command. Each function must detect invalid commands before it changes the state.
fn apply(command: Command, tx: &mut Transaction<'_>) -> Result<Response, Fault> {
    match command {
        Command::CreateRun {
            header,
            definition,
            indexed,
            generation,
        } => runs::create(tx, *header, definition, indexed, generation),
        Command::RunEvents {
            run,
            first_seq,
            at,
            events,
        } => runs::append(tx, &run, first_seq, at, &events),
        Command::PutArtifact(entry) => stores::put_artifact(tx, &entry),
        Command::AssignArtifacts { items } => stores::assign_artifacts(tx, items),
        Command::PutBundlePiece {
            digest,
            bytes,
            pieces,
            index,
            piece,
        } => stores::put_bundle_piece(tx, &digest, (bytes, pieces), index, piece),
        Command::SetFrameworkId { pool, id, replace } => {
            Ok(stores::set_framework_id(tx, &pool, &id, replace))
        }
        Command::RegisterNode { node, incarnation } => {
            Ok(stores::register_node(tx, node, &incarnation))
        }
        Command::RaiseVersion { to } => upgrade::raise(tx, to),
        Command::PutToken(record) => tokens::put(tx, &record),
        Command::RemoveToken { name } => Ok(tokens::remove(tx, &name)),
        Command::MarkStuck { run, stuck } => runs::mark_stuck(tx, &run, stuck.as_ref()),
        Command::Delete { items, keys } => delete::delete(tx, &items, keys),
        Command::MarkIdle { at, idle, used } => Ok(delete::mark_idle(tx, at, &idle, &used)),
        Command::Write { changes } => Ok(tables::write(tx, &changes)),
    }
}
