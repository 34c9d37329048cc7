//! The index of a project: a tar header, and then its parts as JSON.

use std::fs::File;
use std::path::{Path, PathBuf};

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::archive;
use crate::blob::BlobRef;
use crate::digest::Digest;
use crate::error::Error;
use crate::pieces::Piece;

/// The largest sum of the sizes of a project's files.
pub const MAX_PROJECT_BYTES: u64 = 1 << 30;
/// The same with the headers of the files.
pub(crate) const PACKED_LIMIT: (u64, &str) = (MAX_PROJECT_BYTES * 5 / 4, "the size of a project");
pub(super) const CHUNK_BYTES: usize = 1 << 20;
pub(super) const HEADER_BYTES: usize = 512;
const MAX_INDEX_BYTES: usize = 4 << 20;
/// The name in the header. An older executor refuses an absolute path, and shows it in its error.
const INDEX_NAME: &str =
    "/this project needs meson-executor 0.5 or later; upgrade it on this agent";

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Index {
    pub parts: Vec<Part>,
}

/// The chunks of a tar file with whole files.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Part(pub Vec<Piece>);

impl Index {
    /// Returns whether a bundle with these first bytes is an index.
    #[must_use]
    pub fn begins(bundle: &[u8]) -> bool {
        bundle.starts_with(INDEX_NAME.as_bytes())
    }

    /// Returns `None` for a bundle that contains its files.
    ///
    /// # Errors
    /// [`Error::Unsafe`] if the index is damaged or above a limit.
    pub fn decode(bundle: &[u8]) -> Result<Option<Self>, Error> {
        if !Self::begins(bundle) {
            return Ok(None);
        }
        let invalid = |problem: String| Error::Unsafe {
            action: "unpack",
            entry: "the index of the project".to_owned(),
            problem,
        };
        if bundle.len() > MAX_INDEX_BYTES {
            return Err(invalid(format!("it has more than {MAX_INDEX_BYTES} bytes")));
        }
        let parts = serde_json::from_slice(bundle.get(HEADER_BYTES..).unwrap_or_default())
            .map_err(|error| {
                invalid(format!("its JSON has an error at byte {}", error.column()))
            })?;
        let index = Self { parts };
        let sizes = 1..=CHUNK_BYTES as u64;
        if index.chunks().iter().any(|it| !sizes.contains(&it.bytes)) {
            return Err(invalid(format!(
                "each chunk must have 1 to {CHUNK_BYTES} bytes"
            )));
        }
        if !(1..=PACKED_LIMIT.0).contains(&index.bytes()) {
            return Err(invalid(format!(
                "the files must have 1 to {MAX_PROJECT_BYTES} bytes"
            )));
        }
        Ok(Some(index))
    }

    #[must_use]
    pub fn encode(&self) -> Bytes {
        let mut header = archive::file_header(0, 0);
        header.as_old_mut().name[..INDEX_NAME.len()].copy_from_slice(INDEX_NAME.as_bytes());
        header.set_cksum();
        let mut bytes = header.as_bytes().to_vec();
        // Strings and numbers can always be encoded.
        bytes.extend(serde_json::to_vec(&self.parts).unwrap_or_default());
        bytes.into()
    }

    /// Returns all chunks. In this order, they are a tar file without an end.
    #[must_use]
    pub fn chunks(&self) -> Vec<Piece> {
        self.parts.iter().flat_map(|it| &it.0).copied().collect()
    }

    /// Returns the size of all chunks.
    #[must_use]
    pub fn bytes(&self) -> u64 {
        self.parts.iter().map(Part::bytes).sum()
    }
}

impl Part {
    fn bytes(&self) -> u64 {
        self.0.iter().map(|it| it.bytes).sum()
    }

    /// Returns a name for its content.
    #[must_use]
    pub fn key(&self) -> Digest {
        Digest::of(&Vec::from_iter(
            self.0.iter().flat_map(|it| *it.digest.as_bytes()),
        ))
    }

    /// Returns its name and size for a cache. No store has this blob.
    #[must_use]
    pub fn as_cached(&self) -> BlobRef {
        BlobRef::file(self.key(), self.bytes())
    }

    /// Adds the files of a downloaded part to a folder, and returns their paths in it. Blocks the thread.
    ///
    /// # Errors
    /// [`Error::Unsafe`] for an entry that is not a file in the folder; [`Error::Io`], also if a file exists.
    pub fn unpack(downloaded: &Path, into: &Path) -> Result<Vec<PathBuf>, Error> {
        let tar = File::open(downloaded).map_err(Error::io("open", downloaded))?;
        let mut files = Vec::new();
        archive::unpack(tar, into, Some(PACKED_LIMIT), Some(&mut files))?;
        Ok(files)
    }
}
