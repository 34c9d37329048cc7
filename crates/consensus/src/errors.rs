//! Errors of the public interface. Each one contains a remedy, or states whether a command may have
//! been committed.

use std::{
    io,
    path::{Path, PathBuf},
};

use nix::errno::Errno;

use crate::ids::{ClusterId, NodeId, Term};

/// The remedy for a node with data that cannot be trusted.
pub(crate) const REPLACE: &str = "a cluster repairs the node when it starts; restore a single node from a backup or a copy; see docs/operations/runbooks/node-repair.md";

/// Returns whether an error of a read shows that the disk has lost data.
///
/// A bad sector gives `EIO`, and so does a wrong checksum on ZFS and Btrfs. ext4 and XFS return `EBADMSG` for a wrong checksum of
/// their own data, and `EUCLEAN` if that is inconsistent. Their sources call these `EFSBADCRC` and `EFSCORRUPTED`.
#[must_use]
pub fn is_lost_data(error: &io::Error) -> bool {
    match error.raw_os_error().map(Errno::from_raw) {
        Some(Errno::EIO | Errno::EBADMSG) => true,
        #[cfg(target_os = "linux")]
        Some(Errno::EUCLEAN) => true,
        _ => false,
    }
}

/// Why a data directory could not be opened.
#[derive(Debug, thiserror::Error)]
pub enum OpenError {
    #[error("invalid options: {reason}")]
    Options {
        /// The option, its value and its range.
        reason: String,
    },
    #[error(
        "data directory {dir} is in use by another process; stop it first, or choose another directory"
    )]
    Locked { dir: PathBuf },
    #[error(
        "data directory {dir} belongs to cluster \"{found}\", not to \"{expected}\"; choose the right directory, or an empty one"
    )]
    OtherCluster {
        dir: PathBuf,
        expected: ClusterId,
        found: ClusterId,
    },
    #[error(
        "data directory {dir} belongs to node {found}, not to {expected}; each node needs its own directory"
    )]
    OtherNode {
        dir: PathBuf,
        expected: NodeId,
        found: NodeId,
    },
    #[error(
        "data directory {dir} has {found} shards, not {expected}; restore the former number in the configuration; to get more shards, add a group with `mesonctl cluster apply`"
    )]
    OtherShards {
        dir: PathBuf,
        expected: u16,
        found: u16,
    },
    #[error(
        "data directory {dir} has format {found}; this release reads up to {supported}; install the release that wrote it, or a newer one"
    )]
    NewerFormat {
        dir: PathBuf,
        found: u32,
        /// The newest format that this release reads.
        supported: u32,
    },
    /// An earlier release has used the original after its conversion.
    #[error(
        "cannot use {converted}: an earlier release has changed {original} after its conversion; move the folder that you do not want to keep out of the data directory"
    )]
    Diverged {
        original: PathBuf,
        converted: PathBuf,
    },
    /// The node has lost log entries that it had acknowledged. The shard's leader has detected
    /// this.
    #[error("data directory {dir} is not fit for use: {reason}; {}", REPLACE)]
    Unfit { dir: PathBuf, reason: String },
    /// Files are missing or unreadable.
    #[error("data directory {dir} is damaged: {reason}; {}", REPLACE)]
    Damaged { dir: PathBuf, reason: String },
    #[error("cannot {action} in data directory {dir}")]
    Io {
        action: String,
        dir: PathBuf,
        #[source]
        source: io::Error,
    },
    /// A Raft group could not be started.
    #[error("cannot start consensus in data directory {dir}: {reason}")]
    Start { dir: PathBuf, reason: String },
}

impl OpenError {
    /// Returns the cause without a remedy, if a new data directory would help.
    #[must_use]
    pub fn damage(&self) -> Option<String> {
        match self {
            Self::Unfit { reason, .. } => Some(reason.clone()),
            Self::Damaged { dir, reason } => {
                Some(format!("{} is damaged: {reason}", dir.display()))
            }
            _ => None,
        }
    }

    /// Converts the error of a read.
    pub(crate) fn read(dir: &Path, action: &str, source: io::Error) -> Self {
        if !is_lost_data(&source) {
            return Self::io(dir, action, source);
        }
        Self::damaged(dir, format!("cannot {action}: {source}"))
    }

    pub(crate) fn damaged(dir: &Path, reason: impl ToString) -> Self {
        Self::Damaged {
            dir: dir.to_owned(),
            reason: reason.to_string(),
        }
    }

    pub(crate) fn io(dir: &Path, action: impl Into<String>, source: io::Error) -> Self {
        Self::Io {
            action: action.into(),
            dir: dir.to_owned(),
            source,
        }
    }
}

/// The page for damaged files, and for replicas that differ.
pub const DAMAGE_RUNBOOK: &str = "docs/operations/runbooks/damaged-data.md";

/// Why a check of the database's files has failed. The text names the file.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum FileError {
    #[error("{0}")]
    Damaged(String),
    /// The file may be intact.
    #[error("{0}")]
    Unreadable(String),
}

impl FileError {
    pub(crate) fn unreadable(path: &Path, cause: &io::Error) -> Self {
        let text = format!("cannot read {}: {cause}", path.display());
        match is_lost_data(cause) {
            true => Self::Damaged(text),
            false => Self::Unreadable(text),
        }
    }

    pub(crate) fn at(self, dir: &Path) -> OpenError {
        match self {
            Self::Damaged(reason) => OpenError::damaged(dir, reason),
            Self::Unreadable(reason) => {
                OpenError::io(dir, "check the files", io::Error::other(reason))
            }
        }
    }
}

/// Why a proposal failed. Each variant states whether the command may have been committed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ProposeError {
    /// This node does not lead the shard. Nothing was written.
    #[error("this node does not lead the shard; ask {}", display_leader(.leader))]
    NotLeader {
        /// The leader, if this node knows it.
        leader: Option<NodeId>,
    },
    /// The fence is not the current term, because the proposer was deposed. Nothing was changed.
    #[error(
        "the proposer's term is over, the shard is in term {current}; reload the state and decide again"
    )]
    Fenced {
        /// The current term of the shard.
        current: Term,
    },
    /// The command exceeds `Limits::command_bytes`. Nothing was written.
    #[error(
        "the command has {got} bytes, the limit is {limit}; split it, or store large data as an artifact"
    )]
    TooLarge { limit: usize, got: usize },
    /// The command broke a rule of the store. It changed nothing, on any replica.
    #[error("the command was refused by the store: {reason}")]
    Rejected { reason: String },
    /// This node lost leadership before the command was applied. The command may or may not be
    /// committed. Read the state from the next leader before you propose it again.
    #[error("leadership was lost before the command was applied; read from {} whether it was committed", display_leader(.leader))]
    Interrupted {
        /// The new leader, if this node knows it.
        leader: Option<NodeId>,
    },
    /// The node is shutting down. A command in progress may or may not be committed.
    #[error("the node is shut down")]
    Closed,
    /// The node has failed; see [`crate::ConsensusNode::failures`]. A command in progress may or
    /// may not be committed.
    #[error("the node has failed: {reason}")]
    Fatal { reason: String },
}

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ReadError {
    /// This node does not lead the shard. Only the leader can serve a linearizable read.
    #[error("this node does not lead the shard; ask {}, or read stale", display_leader(.leader))]
    NotLeader {
        /// The leader, if this node knows it.
        leader: Option<NodeId>,
    },
    /// The leader could not confirm its leadership with a majority.
    #[error("the leader cannot reach a majority of the shard: {reason}")]
    NoQuorum { reason: String },
    #[error("cannot read the shard's state: {reason}")]
    Store { reason: String },
    /// The node is shut down or has failed.
    #[error("the node is shut down")]
    Closed,
}

/// Returns the node to ask, for an error message.
pub(crate) fn display_leader(leader: &Option<NodeId>) -> String {
    leader.map_or_else(
        || "again when a leader is elected".to_owned(),
        |node| format!("node {node}"),
    )
}
