//! Cuts a file, or the tar file of a directory, into pieces.
//!
//! A file is cut at fixed offsets. A directory is also cut before some of its entries. The path and the size of an entry
//! decide this, not its offset, so a changed, new or deleted file leaves the other pieces as they are.

use std::fs::File;
use std::io::{self, Read, Write};
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};

use bytes::Bytes;
use tokio::sync::mpsc;

use crate::archive::{self, Links};
use crate::blob::{BlobKind, BlobRef};
use crate::digest::Digest;
use crate::error::Error;
use crate::hashing::Hasher;
use crate::pieces::{FileEntry, PIECE_BYTES};

/// The mean size of a piece with small files. Larger files have their own pieces.
const PACK_BYTES: u64 = 4 << 20;
/// The pieces of a large file. Stores work with blocks of this size, and a few more bytes would need another one.
const OF_FILE_BYTES: u64 = 8 << 20;
const TAR_BLOCK: u64 = 512;

/// A file or a directory before it is read.
#[derive(Debug)]
pub(crate) struct Content {
    path: PathBuf,
    links: Links,
    /// `None`: it is a file.
    entries: Option<Vec<(PathBuf, u64)>>,
    /// For a directory, this leaves out long names.
    pub(crate) expected_bytes: u64,
}

/// What remains when all pieces are cut.
pub(crate) struct Whole {
    pub(crate) blob: BlobRef,
    /// The text of [`PieceList::files`](crate::PieceList::files).
    pub(crate) files: Bytes,
    /// The content, if it was too small to be cut.
    pub(crate) uncut: Option<Bytes>,
}

fn size_in_tar(bytes: u64) -> u64 {
    TAR_BLOCK + bytes.next_multiple_of(TAR_BLOCK)
}

impl Content {
    /// Blocks the thread.
    pub(crate) fn find(path: PathBuf, links: Links) -> Result<Self, Error> {
        let meta = std::fs::metadata(&path).map_err(Error::io("read", &path))?;
        let entries = meta
            .is_dir()
            .then(|| archive::walk_with_sizes(&path, links));
        let entries = entries.transpose()?;
        let expected_bytes = entries.as_ref().map_or(meta.len(), |entries| {
            let sizes = entries.iter().map(|(_, bytes)| size_in_tar(*bytes));
            sizes.sum::<u64>() + 2 * TAR_BLOCK
        });
        Ok(Self {
            path,
            links,
            entries,
            expected_bytes,
        })
    }

    /// Reads the content once, and sends its pieces. Blocks the thread.
    pub(crate) fn cut(&self, pieces: mpsc::Sender<Bytes>) -> Result<Whole, Error> {
        let is_large_file = self.entries.is_none() && self.expected_bytes > PIECE_BYTES;
        let limit = if is_large_file {
            OF_FILE_BYTES
        } else {
            PIECE_BYTES
        };
        let mut cutter = Cutter {
            pieces,
            piece: Vec::new(),
            limit: limit as usize,
            capacity: self.expected_bytes.min(limit) as usize,
            cut_bytes: 0,
            hasher: Hasher::default(),
        };
        let mut files = Vec::new();
        let failed = || Error::io("read", &self.path);
        let kind = match &self.entries {
            None => {
                let file = File::open(&self.path).map_err(Error::io("open", &self.path))?;
                cutter.read_all(&file).map_err(failed())?;
                if cutter.offset() != self.expected_bytes && self.expected_bytes > 0 {
                    let path = self.path.clone();
                    return Err(Error::Changed { path });
                }
                BlobKind::File
            }
            Some(entries) => {
                let mut tar = tar::Builder::new(&mut cutter);
                let mut after_large = false;
                for (path, bytes) in entries {
                    let (cutter, bytes) = (tar.get_mut(), size_in_tar(*bytes));
                    let is_full = cutter.piece.len() as u64 + bytes > PIECE_BYTES;
                    if self.expected_bytes > PIECE_BYTES
                        && (after_large || is_full || begins_piece(path, bytes))
                    {
                        cutter.cut().map_err(failed())?;
                    }
                    after_large = bytes >= PACK_BYTES;
                    let entry = FileEntry {
                        path: path.to_string_lossy().into_owned(),
                        at: cutter.offset(),
                    };
                    serde_json::to_writer(&mut files, &entry)
                        .map_err(io::Error::from)
                        .map_err(failed())?;
                    files.push(b'\n');
                    archive::append(&mut tar, &self.path, path, self.links)?;
                }
                tar.finish().map_err(failed())?;
                BlobKind::Directory
            }
        };
        let uncut = match cutter.cut_bytes {
            0 => Some(cutter.take()),
            _ => cutter.cut().map(|()| None).map_err(failed())?,
        };
        let (digest, bytes) = cutter.hasher.finish();
        Ok(Whole {
            blob: BlobRef {
                digest,
                bytes,
                kind,
            },
            files: files.into(),
            uncut,
        })
    }
}

/// Chooses entries by chance, in proportion to their size. The choice is the same on every machine.
fn begins_piece(path: &Path, bytes: u64) -> bool {
    let [a, b, c, d, ..] = *Digest::of(path.as_os_str().as_bytes()).as_bytes();
    u64::from(u32::from_be_bytes([a, b, c, d])) % PACK_BYTES < bytes
}

struct Cutter {
    pieces: mpsc::Sender<Bytes>,
    piece: Vec<u8>,
    /// The size of a full piece.
    limit: usize,
    /// The memory to reserve for a piece.
    capacity: usize,
    /// The size of the earlier pieces.
    cut_bytes: u64,
    hasher: Hasher,
}

impl Cutter {
    fn offset(&self) -> u64 {
        self.cut_bytes + self.piece.len() as u64
    }

    fn take(&mut self) -> Bytes {
        self.cut_bytes = self.offset();
        self.hasher.update(&self.piece);
        std::mem::take(&mut self.piece).into()
    }

    fn cut(&mut self) -> io::Result<()> {
        if self.piece.is_empty() {
            return Ok(());
        }
        let piece = self.take();
        let sent = self.pieces.blocking_send(piece);
        sent.map_err(|_| io::Error::other("the upload was cancelled"))
    }

    fn room(&self) -> usize {
        self.limit - self.piece.len()
    }

    /// Reads a file without a copy in between.
    fn read_all(&mut self, mut file: &File) -> io::Result<()> {
        let mut first = [0];
        while file.read(&mut first)? > 0 {
            self.write_all(&first)?;
            file.take(self.room() as u64).read_to_end(&mut self.piece)?;
        }
        Ok(())
    }
}

impl Write for Cutter {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if self.room() == 0 {
            self.cut()?;
        }
        if self.piece.is_empty() {
            self.piece.reserve_exact(self.capacity);
        }
        let taken = bytes.len().min(self.room());
        self.piece.extend_from_slice(&bytes[..taken]);
        Ok(taken)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
