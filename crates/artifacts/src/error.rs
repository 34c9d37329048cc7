//! Errors, and blocking work that returns them.

use std::fmt::Display;
use std::io;
use std::path::{Path, PathBuf};

use crate::digest::Digest;

/// The reason why an operation on blobs, bundles or logs failed. `action` is always an infinitive: "read".
#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("cannot open the artifact store {url:?}: {problem}")]
    Config {
        url: String,
        /// The cause and the remedy.
        problem: String,
    },
    /// The object store refused the request, or it cannot be reached.
    #[error("cannot {action} {object} in {store}: {source}")]
    Store {
        action: &'static str,
        /// The path of the object in the store, or its digest.
        object: String,
        /// The URL of the store.
        store: String,
        source: Box<dyn std::error::Error + Send + Sync>,
    },
    #[error(
        "cannot read {object}: it is not in {store}; run the step that produced it again, or check the URL of the store in the configuration"
    )]
    NotFound {
        /// The path of the object in the store, or its digest.
        object: String,
        /// The URL of the store.
        store: String,
    },
    #[error("the store [{section}] does not respond")]
    Down { section: String },
    /// See [`Gate`](crate::Gate).
    #[error("cannot use {url}: {problem}")]
    Refused {
        url: String,
        /// The cause and the remedy.
        problem: String,
    },
    /// The content does not have the expected digest.
    #[error(
        "digest mismatch: expected {expected}, got {actual} at {location}; this copy is damaged: run the step that produced it again, which replaces the copy"
    )]
    Mismatch {
        expected: Digest,
        actual: Digest,
        location: String,
    },
    #[error("{what} has {bytes} bytes, more than the limit of {limit} ({name})")]
    TooLarge {
        what: String,
        /// The size, or the number of bytes at which counting stopped.
        bytes: u64,
        limit: u64,
        /// The name of the limit.
        name: &'static str,
    },
    /// An archive contains an entry that is not allowed.
    #[error("cannot {action} {entry:?}: {problem}")]
    Unsafe {
        /// `pack` or `unpack`.
        action: &'static str,
        /// The path of the entry in the archive.
        entry: String,
        problem: String,
    },
    #[error("cannot read a list of pieces: {problem}; store the artifact again")]
    List { problem: String },
    #[error(
        "cannot store a list of pieces: a piece is missing in the store ({digest}); send the pieces again"
    )]
    MissingPiece { digest: Digest },
    #[error("cannot read {url}: {problem}")]
    External {
        url: String,
        /// The cause and the remedy.
        problem: String,
        is_temporary: bool,
    },
    /// A file changed while it was stored.
    #[error(
        "cannot store {path}: it changed while it was read; write to it only before the step ends",
        path = path.display()
    )]
    Changed { path: PathBuf },
    /// The local file system returned an error.
    #[error("cannot {action} {path}: {source}", path = path.display())]
    Io {
        action: &'static str,
        path: PathBuf,
        source: io::Error,
    },
    /// A name cannot be part of a path in the store.
    #[error("cannot store logs of the {what} {name:?}: {problem}")]
    Name {
        /// The kind of name: `run`, `step`, …
        what: &'static str,
        name: String,
        problem: &'static str,
    },
    #[error("cannot {action}: the process is shutting down")]
    Cancelled { action: &'static str },
}

impl Error {
    /// Returns whether the same call can succeed later.
    #[must_use]
    pub fn is_retryable(&self) -> bool {
        matches!(
            self,
            Self::Store { .. }
                | Self::Down { .. }
                | Self::Refused { .. }
                | Self::Io { .. }
                | Self::Changed { .. }
                | Self::Cancelled { .. }
                | Self::MissingPiece { .. }
                | Self::External {
                    is_temporary: true,
                    ..
                }
        )
    }

    #[must_use]
    pub fn is_disk_full(&self) -> bool {
        use io::ErrorKind::{QuotaExceeded, StorageFull};
        matches!(self, Self::Io { source, .. } if matches!(source.kind(), StorageFull | QuotaExceeded))
    }

    /// Returns a function that adds the action and the path to an error of the file system.
    pub(crate) fn io(action: &'static str, path: &Path) -> impl FnOnce(io::Error) -> Self {
        let path = path.to_owned();
        move |source| Self::Io {
            action,
            path,
            source,
        }
    }
}

impl Digest {
    /// Compares this digest with that of the content at `location`.
    ///
    /// # Errors
    /// [`Error::Mismatch`].
    pub fn expect(self, actual: Self, location: impl FnOnce() -> String) -> Result<(), Error> {
        if actual == self {
            return Ok(());
        }
        Err(Error::Mismatch {
            expected: self,
            actual,
            location: location(),
        })
    }
}

/// A largest size in bytes, with its name for error messages.
pub(crate) type Limit = (u64, &'static str);

/// Returns [`Error::TooLarge`] above the limit.
pub(crate) fn check_size(what: impl Display, bytes: u64, limit: Limit) -> Result<(), Error> {
    match limit {
        (limit, name) if bytes > limit => Err(Error::TooLarge {
            what: what.to_string(),
            bytes,
            limit,
            name,
        }),
        _ => Ok(()),
    }
}

/// Runs blocking work on a thread for it. `action` is the infinitive for [`Error::Cancelled`].
pub(crate) async fn blocking<T: Send + 'static>(
    action: &'static str,
    work: impl FnOnce() -> Result<T, Error> + Send + 'static,
) -> Result<T, Error> {
    match tokio::task::spawn_blocking(work).await {
        Ok(result) => result,
        Err(error) if error.is_panic() => std::panic::resume_unwind(error.into_panic()),
        Err(_) => Err(Error::Cancelled { action }),
    }
}
