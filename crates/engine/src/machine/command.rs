//! Commands of a shard's state machine, their responses, and stored values, with their encoding.
//!
//! They are encoded with field names by [`meson_core::run::codec`]. A command contains everything
//! that it needs, including the current time, because replicas must not read their clocks.

use std::collections::BTreeMap;

use bytes::Bytes;
use meson_consensus::NodeId;
use meson_core::expression::ArtifactRef;
use meson_core::ids::{RunId, TaskId};
use meson_core::owner::Owner;
use meson_core::run::RunHeader;
use meson_core::run::codec::{self, CodecError};
use meson_core::units::Timestamp;
use meson_core::version::ClusterVersion;
use meson_protocol::api::{Identity, Role};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::version::RELEASE;
use crate::foundation::error::EngineError;

/// An artifact in the registry.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct ArtifactEntry {
    pub name: String,

    pub id: String,

    pub blob: ArtifactRef,
    /// The run, the step and the attempt that produced it.
    pub run: RunId,
    pub step: String,
    pub task: TaskId,
    /// All outputs of the step. If a later step is skipped because the artifact exists, it gets
    /// these outputs.
    #[serde(with = "meson_core::json")]
    pub outputs: BTreeMap<String, Value>,
    pub created_at: Timestamp,
    /// Whether it is in the [news](super::news). Release 0.1 has none.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub announced: bool,
    /// The owner of the run. `None`: it was stored before cluster version 3.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub owner: Option<Owner>,
    /// The [depth](meson_core::trigger::depth) of the run. `None`: it is not of a registered workflow.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub depth: Option<u32>,
}

impl ArtifactEntry {
    /// Returns a value that is greater for newer artifacts. If two have the same time, the task id decides. So the
    /// result does not depend on the order of their arrival.
    pub(crate) fn recency(&self) -> (Timestamp, &TaskId) {
        (self.created_at, &self.task)
    }

    /// Returns whether both artifacts have the same name and id.
    pub(crate) fn has_id_of(&self, other: &Self) -> bool {
        self.name == other.name && self.id == other.id
    }
}

/// The owner for an artifact without one.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct OwnedArtifact {
    pub name: String,
    pub id: String,
    /// If another attempt has stored the artifact in the meantime, nothing is changed.
    pub task: TaskId,
    pub owner: Owner,
}

/// Why and since when a run is stuck.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Stuck {
    /// The reason of the last crash.
    pub reason: String,
    pub at: Timestamp,
    /// The release with which the run got stuck. Another release tries the run again.
    pub release: String,
}

/// The upload state of a bundle.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct BundleMeta {
    /// Length of the whole bundle.
    pub bytes: u64,
    /// Number of pieces.
    pub pieces: u32,
    /// Numbers of the missing pieces, sorted. Empty: the bundle is complete and its digest is correct.
    pub missing: Vec<u32>,
}

/// An object to delete. It contains the state that the leader saw. If the state has changed,
/// nothing is deleted.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Deletion {
    /// A run that ended at this time, with its history. Large runs need several commands.
    Run { run: RunId, ended_at: Timestamp },
    /// The mark of a deleted run, after its logs were deleted.
    RunMark { run: RunId },
    /// An artifact in the registry. A newer artifact with the same id is kept.
    Artifact {
        name: String,
        id: String,
        created_at: Timestamp,
        #[serde(default, skip_serializing_if = "Option::is_none")]
        owner: Option<Owner>,
    },
    /// All profiles that were last used on an earlier day.
    Profiles { before: Timestamp },
    /// A definition or bundle that is marked as idle, with its mark. For a blob, only the mark.
    Idle { digest: String },
}

/// The result of a [`Deletion`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Deleted {
    /// The object does not exist any more.
    All,
    /// Some keys are left. The deletion must be repeated.
    Part,
    /// The state of the object has changed. Nothing was deleted.
    InUse,
}

/// A command in the log of a shard.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub enum Command {
    /// Creates a run. Does nothing if the same run exists.
    CreateRun {
        header: Box<RunHeader>,
        /// The definition as JSON. The shard stores it once under its digest.
        definition: Bytes,
        /// Whether to add the run to the index of its workflow. Release 0.1 has no such index.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        indexed: bool,
        /// The generation of the layout from which the id was derived; see [`Generation`](super::Generation).
        #[serde(default, skip_serializing_if = "Option::is_none")]
        generation: Option<usize>,
    },
    /// Appends events to the history of a run.
    RunEvents {
        run: RunId,
        /// The number of the first event. Must follow the last stored event.
        first_seq: u64,
        at: Timestamp,
        /// Each event is encoded separately, as it is stored.
        events: Vec<Bytes>,
    },
    /// Registers an artifact, unless a newer one with the same id exists.
    PutArtifact(Box<ArtifactEntry>),
    /// Gives artifacts from before cluster version 3 their owners.
    AssignArtifacts {
        items: Vec<OwnedArtifact>,
    },
    /// Stores a piece of a bundle. The last piece completes the bundle, if its digest is correct.
    PutBundlePiece {
        digest: String,
        /// Length of the whole bundle.
        bytes: u64,
        /// Number of pieces.
        pieces: u32,
        /// Number of this piece, from 0.
        index: u32,
        piece: Bytes,
    },
    /// Stores the framework id that the resource manager assigned to a pool.
    SetFrameworkId {
        pool: String,
        id: String,
        /// Whether to replace an existing id.
        replace: bool,
    },
    /// Registers a node number for a data directory.
    RegisterNode {
        node: NodeId,
        /// The random id of the data directory.
        incarnation: String,
    },
    RaiseVersion {
        to: ClusterVersion,
    },
    /// Stores a token of the HTTP API. Without a digest, revokes a token that was created offline.
    PutToken(Box<TokenRecord>),
    /// Deletes a token, which revokes it.
    RemoveToken {
        name: String,
    },
    /// Marks an active run as stuck, or removes the mark.
    MarkStuck {
        run: RunId,
        /// `None`: removes the mark.
        stuck: Option<Stuck>,
    },
    /// Deletes objects in this order, up to a number of keys.
    Delete {
        items: Vec<Deletion>,
        /// Limit of deleted keys.
        keys: u32,
    },
    /// Stores since when definitions, bundles and blobs have no reference.
    MarkIdle {
        /// When the leader found no reference.
        at: Timestamp,
        /// Digests without a reference. Existing marks keep their time.
        idle: Vec<String>,
        /// Digests that are in use again. Their marks are removed.
        used: Vec<String>,
    },
    /// Changes [entries](super::tables), all or none.
    Write {
        changes: Vec<Change>,
    },
}

impl Command {
    /// Returns the cluster version that this command needs. The [module](super) explains how to add
    /// a command.
    pub(crate) fn needs(&self) -> ClusterVersion {
        match self {
            Self::CreateRun { .. }
            | Self::PutArtifact(_)
            | Self::AssignArtifacts { .. }
            | Self::PutBundlePiece { .. }
            | Self::SetFrameworkId { .. }
            | Self::RegisterNode { .. }
            | Self::PutToken(_)
            | Self::RemoveToken { .. }
            | Self::MarkStuck { .. }
            | Self::Delete { .. }
            | Self::MarkIdle { .. }
            | Self::Write { .. }
            // Proposed only if all coordinators support the new version.
            | Self::RaiseVersion { .. }
            // The run's actor checks the version of each event.
            | Self::RunEvents { .. } => ClusterVersion::FLOOR,
        }
    }
}

/// The response of the state machine to a [`Command`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Response {
    Done,
    /// The same run already exists.
    Exists,
    /// Another run or token with this name exists, or an entry has another revision.
    Conflict,
    NoSuchRun,
    /// The id of the run was derived from an earlier layout.
    FormerLayout,
    /// The events do not follow the last stored event. Nothing was stored.
    OutOfSequence {
        /// The number of the next event.
        expected: u64,
    },
    /// The stored framework id of the pool.
    FrameworkId(String),
    /// The node number belongs to another data directory.
    NodeTaken,
    /// The bundle is incomplete.
    MorePieces {
        /// Number of missing pieces.
        missing: u32,
    },
    /// The bundle has another digest. All pieces were deleted.
    DigestMismatch {
        found: String,
    },
    /// The results in the order of the deletions.
    Deleted(Vec<Deleted>),
    /// The command is invalid. Nothing was changed.
    Refused {
        reason: String,
    },
}

impl Response {
    /// Returns the error of a response that the caller does not expect.
    pub(crate) fn unexpected(self, action: &'static str) -> EngineError {
        EngineError::Internal {
            action,
            reason: match self {
                Self::Refused { reason } => reason,
                other => format!("unexpected response {other:?}"),
            },
        }
    }
}

/// A command in the log, with the release that wrote it. A release that cannot read the command
/// names it in its error.
#[derive(Serialize)]
struct Proposal<'a> {
    release: &'a str,
    command: &'a Command,
}

#[derive(Deserialize)]
struct Proposed {
    #[serde(rename = "release")]
    _release: String,
    command: Command,
}

/// The readable part of a command of a later release.
#[derive(Deserialize)]
struct Author {
    release: String,
}

/// Decodes a command from the log.
pub(super) fn read(bytes: &[u8]) -> Result<Command, CodecError> {
    codec::decode::<Proposed>("a command", bytes).map(|proposed| proposed.command)
}

/// Returns the release that wrote a command. `None`: it cannot be read.
pub(super) fn author(bytes: &[u8]) -> Option<String> {
    let author: Author = rmp_serde::from_slice(bytes.get(1..)?).ok()?;
    Some(author.release)
}

/// Encodes a command for the log.
pub(super) fn written(command: &Command) -> Result<Vec<u8>, CodecError> {
    let release = RELEASE;
    codec::encode("a command", &Proposal { release, command })
}

/// Encodes a stored value.
pub(crate) fn encode<T: Serialize>(value: &T) -> Result<Vec<u8>, CodecError> {
    codec::encode("a stored value", value)
}

/// Decodes a value that was encoded by [`encode`].
pub(crate) fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, CodecError> {
    codec::decode("a stored value", bytes)
}

/// A new value for one entry.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Change {
    /// The table and the name.
    pub key: String,
    /// The revision that the leader read. 0: the entry does not exist.
    pub revision: u64,
    /// `None`: the entry is deleted.
    pub value: Option<Bytes>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct TokenRecord {
    /// Unique in the cluster.
    pub name: String,
    pub role: Role,
    /// The token may submit and change runs of these owners.
    pub owners: Vec<Owner>,
    /// SHA-256 of the token. `None`: the token is revoked, and was created offline or by a sign-on.
    pub digest: Option<String>,
    /// When it was created or revoked.
    pub created_at: Timestamp,
    /// `None`: never.
    pub expires_at: Option<Timestamp>,
    /// Only tokens from sign-ons have this. They are stored as entries, since cluster version 3.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub identity: Option<Identity>,
    /// The token may also read the data of these private owners. Only tokens from sign-ons have some.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub reads: Vec<Owner>,
}
