//! References to blobs.

use std::time::SystemTime;

use serde::{Deserialize, Serialize};

use crate::digest::{Digest, ParseDigestError};

/// The type of a blob's content.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum BlobKind {
    File,
    /// A directory, stored as a tar file.
    Directory,
}

/// A blob in the store.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct BlobRef {
    pub digest: Digest,
    /// The size in the store. For a directory, this is the size of its tar file.
    pub bytes: u64,
    pub kind: BlobKind,
}

impl BlobRef {
    /// Creates a reference from the fields that other crates store.
    ///
    /// # Errors
    /// `digest` is not of the form `sha256:…`.
    pub fn from_parts(digest: &str, bytes: u64, directory: bool) -> Result<Self, ParseDigestError> {
        Ok(Self {
            digest: digest.parse()?,
            bytes,
            kind: if directory {
                BlobKind::Directory
            } else {
                BlobKind::File
            },
        })
    }

    #[must_use]
    pub fn is_directory(&self) -> bool {
        self.kind == BlobKind::Directory
    }
}

/// An entry of [`BlobStore::list`](crate::BlobStore::list).
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BlobInfo {
    pub digest: Digest,
    /// That of its object, below the prefix of the store.
    pub path: String,
    pub bytes: u64,
    /// The time of the last upload, by the clock of the store.
    pub modified: SystemTime,
}
