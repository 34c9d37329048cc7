//! References to blobs.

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
    #[must_use]
    pub fn file(digest: Digest, bytes: u64) -> Self {
        Self {
            digest,
            bytes,
            kind: BlobKind::File,
        }
    }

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
