//! The list of pieces of a large blob.
//!
//! The content of a blob is its pieces, one after the other. Each piece is a blob too, so equal pieces are stored once.
//! The digest of the blob is that of its whole content, whether it has pieces or not. The list does not prove this
//! digest: the reader of the content checks it.

use std::ops::Range;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::digest::Digest;
use crate::error::Error;

/// The largest piece. A file of 8 MiB fits with its header.
pub const PIECE_BYTES: u64 = (8 << 20) + 4096;
/// The largest encoded list. It has room for 5 TB in full pieces.
pub const MAX_LIST_BYTES: usize = 64 << 20;

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Piece {
    pub digest: Digest,
    pub bytes: u64,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct PieceList {
    pub content: Vec<Piece>,
    /// The pieces of a text with a [`FileEntry`] in each line. Empty for a file. For a project, its chunks.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub files: Vec<Piece>,
}

/// A file, folder or link in the tar file of a directory. Unpacking does not trust it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct FileEntry {
    pub path: String,
    /// The offset of its header.
    pub at: u64,
}

impl PieceList {
    /// # Errors
    /// [`Error::List`].
    pub fn decode(bytes: &[u8]) -> Result<Self, Error> {
        let invalid = |problem: String| Error::List { problem };
        if bytes.len() > MAX_LIST_BYTES {
            return Err(invalid(format!("it has more than {MAX_LIST_BYTES} bytes")));
        }
        let list: Self = serde_json::from_slice(bytes)
            // The message of serde can repeat the whole input.
            .map_err(|error| invalid(format!("it has an error at byte {}", error.column())))?;
        if list.content.is_empty() {
            return Err(invalid("it is empty".to_owned()));
        }
        let wrong = list.all().find(|it| !(1..=PIECE_BYTES).contains(&it.bytes));
        match wrong {
            Some(Piece { digest, bytes }) => Err(invalid(format!(
                "the piece {digest} has {bytes} bytes, not 1 to {PIECE_BYTES}"
            ))),
            None => Ok(list),
        }
    }

    #[must_use]
    pub fn encode(&self) -> Bytes {
        // Texts and numbers can always be encoded.
        serde_json::to_vec(self).unwrap_or_default().into()
    }

    /// Returns the size of the content.
    #[must_use]
    pub fn bytes(&self) -> u64 {
        self.content.iter().map(|piece| piece.bytes).sum()
    }

    /// Returns the pieces of the content and those of the files.
    pub fn all(&self) -> impl Iterator<Item = Piece> + '_ {
        self.content.iter().chain(&self.files).copied()
    }

    /// Returns the pieces with a range of the content. Each has its offset in the content, and its part of the range.
    pub fn covering(
        &self,
        range: Range<u64>,
    ) -> impl Iterator<Item = (u64, Piece, Range<u64>)> + '_ {
        let with_offsets = self.content.iter().scan(0, |end, piece| {
            *end += piece.bytes;
            Some((*end - piece.bytes, *piece))
        });
        with_offsets.filter_map(move |(at, piece)| {
            let part =
                range.start.saturating_sub(at)..range.end.saturating_sub(at).min(piece.bytes);
            (!part.is_empty()).then_some((at, piece, part))
        })
    }
}

impl FileEntry {
    /// Reads the text of [`PieceList::files`].
    ///
    /// # Errors
    /// [`Error::List`].
    pub fn decode_all(text: &[u8]) -> Result<Vec<Self>, Error> {
        let entries = serde_json::Deserializer::from_slice(text).into_iter();
        let entries = entries.collect::<Result<Vec<Self>, _>>().ok();
        let sorted = entries.filter(|all| all.is_sorted_by(|a, b| a.at < b.at));
        sorted.ok_or_else(|| Error::List {
            problem: "its list of files is damaged".to_owned(),
        })
    }

    /// Returns the part of a tar file of `bytes` bytes that has `path`, and everything below it. `None`: it is missing.
    #[must_use]
    pub fn range_of(all: &[Self], path: &str, bytes: u64) -> Option<Range<u64>> {
        let is_wanted = |entry: &Self| std::path::Path::new(&entry.path).starts_with(path);
        let (first, last) = (
            all.iter().find(|it| is_wanted(it))?,
            all.iter().rposition(is_wanted)?,
        );
        let range = first.at..all.get(last + 1).map_or(bytes, |next| next.at.min(bytes));
        (!range.is_empty()).then_some(range)
    }
}
