//! Cuts a project into chunks. sdk/python/src/meson/_shipping/chunks.py creates the same bytes. All functions block.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::io::{self, Read, Write};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use bytes::Bytes;
use serde::Deserialize;

use super::index::{CHUNK_BYTES, HEADER_BYTES, Index, MAX_PROJECT_BYTES, Part};
use super::memo::Memo;
use crate::archive::{self, Links};
use crate::digest::Digest;
use crate::download::hash_file;
use crate::error::Error;
use crate::hashing::Hasher;
use crate::pieces::Piece;

/// Up to this sum of sizes, a bundle contains its files, and needs no store.
pub const SMALL_PROJECT_BYTES: u64 = 1 << 20;
/// A larger part has only one file.
const PART_BYTES: u64 = 512 << 10;

#[derive(Debug, Clone, Deserialize)]
pub struct ProjectFile {
    /// Its path in the working directory of a step.
    pub path: String,
    source: PathBuf,
    mode: u32,
    pub bytes: u64,
    /// Cache keys may contain it, so a file with other content is refused.
    pub digest: Digest,
}

/// The files of a project, sorted by path.
#[derive(Debug, Clone, Deserialize)]
pub struct Project(pub Vec<ProjectFile>);

/// Returns whether these files below `root` exceed [`SMALL_PROJECT_BYTES`].
#[must_use]
pub fn is_large(root: &Path, files: &[PathBuf]) -> bool {
    let mut total = 0;
    files.iter().any(|it| {
        total += fs::metadata(root.join(it)).map_or(0, |meta| meta.len());
        total > SMALL_PROJECT_BYTES
    })
}

impl Project {
    /// Finds the digests of files, whose paths are relative to `root`.
    ///
    /// # Errors
    /// [`Error::Unsafe`] for a path that leads out of `root`, and above [`MAX_PROJECT_BYTES`]; [`Error::Io`].
    pub fn read(root: &Path, files: &[PathBuf], memo: &mut Memo) -> Result<Self, Error> {
        let mut found = BTreeMap::new();
        for file in files {
            let refuse = |problem: &str| Error::Unsafe {
                action: "pack",
                entry: file.display().to_string(),
                problem: format!("{problem}; use a file in {}", root.display()),
            };
            let path = archive::inside(file).map_err(refuse)?;
            let meta = Links::FollowInside.metadata(root, &path)?;
            if !meta.is_file() {
                return Err(refuse(
                    "it is not a file, or a link that leads out of the folder",
                ));
            }
            let path = path
                .to_str()
                .ok_or_else(|| refuse("its name is not UTF-8"))?;
            found.insert(path.to_owned(), meta);
        }
        check_sizes(root, &found)?;
        let mut files = Vec::new();
        for (path, meta) in found {
            let (source, key) = (root.join(&path), memo.key_of(&path, &meta));
            let hash = || hash_file(&source).map(|(digest, bytes)| vec![Piece { digest, bytes }]);
            let Some(Piece { digest, bytes }) = memo.get(key, hash)?.pop() else {
                return Err(Error::Changed { path: source });
            };
            let mode = meta.mode();
            files.push(ProjectFile {
                path,
                source,
                mode,
                bytes,
                digest,
            });
        }
        Ok(Self(files))
    }

    /// Splits the files before the path with the smallest digest, until each part is small. So an edit moves no other boundary.
    fn parts(&self) -> Vec<&[ProjectFile]> {
        let ranks = Vec::from_iter(self.0.iter().map(|it| Digest::of(it.path.as_bytes())));
        let (mut parts, mut left) = (Vec::new(), vec![(0, self.0.len())]);
        while let Some((from, to)) = left.pop() {
            let files = &self.0[from..to];
            let bytes: u64 = files.iter().map(|it| it.bytes + HEADER_BYTES as u64).sum();
            match (from + 1..to).min_by_key(|at| ranks[*at]) {
                Some(at) if bytes > PART_BYTES => left.extend([(at, to), (from, at)]),
                _ => parts.push(files),
            }
        }
        parts
    }

    /// Returns the index. Reads only the parts that the memo lacks.
    ///
    /// # Errors
    /// [`Error::Unsafe`] if a file has changed; [`Error::Io`].
    pub fn index(&self, memo: &mut Memo) -> Result<Index, Error> {
        let mut parts = Vec::new();
        for files in self.parts() {
            let mut key = Hasher::default();
            for file in files {
                key.update(file.digest.as_bytes());
                key.update(format!("{} {}\0", file.mode, file.path).as_bytes());
            }
            parts.push(Part(
                memo.get(Some(key.finish().0), || cut(files, &mut |_, _| Ok(())))?,
            ));
        }
        Ok(Index { parts })
    }

    /// Calls `send` once for each `missing` chunk. `index` is the result of [`Self::index`].
    ///
    /// # Errors
    /// Those of [`Self::index`] and of `send`.
    pub fn send(
        &self,
        index: &Index,
        mut missing: BTreeSet<Digest>,
        mut send: impl FnMut(Digest, Bytes) -> io::Result<()>,
    ) -> Result<(), Error> {
        for (files, part) in self.parts().into_iter().zip(&index.parts) {
            if part.0.iter().any(|it| missing.contains(&it.digest)) {
                cut(files, &mut |digest, chunk| match missing.remove(&digest) {
                    true => send(digest, chunk),
                    false => Ok(()),
                })?;
            }
        }
        Ok(())
    }
}

fn check_sizes(root: &Path, files: &BTreeMap<String, fs::Metadata>) -> Result<(), Error> {
    let total: u64 = files.values().map(fs::Metadata::len).sum();
    if total <= MAX_PROJECT_BYTES {
        return Ok(());
    }
    let mut sizes = BTreeMap::<&str, u64>::new();
    for (path, meta) in files {
        *sizes
            .entry(path.split('/').next().unwrap_or_default())
            .or_default() += meta.len();
    }
    let mut sizes = Vec::from_iter(sizes);
    sizes.sort_by_key(|it| Reverse(it.1));
    let largest = sizes
        .iter()
        .take(3)
        .map(|(name, bytes)| format!("{name} has {} MB", bytes >> 20));
    Err(Error::Unsafe {
        action: "pack",
        entry: root.display().to_string(),
        problem: format!(
            "the limit is {} MB, and {}; pass data as a parameter: mesonctl run --param data=@PATH",
            MAX_PROJECT_BYTES >> 20,
            Vec::from_iter(largest).join(", ")
        ),
    })
}

impl ProjectFile {
    /// Adds the file to a tar file, and verifies it.
    pub(crate) fn append_to<W: Write>(&self, tar: &mut tar::Builder<W>) -> Result<(), Error> {
        let file = File::open(&self.source).map_err(Error::io("open", &self.source))?;
        let mut content = Hashed(file.take(self.bytes), Hasher::default());
        let mut header = archive::file_header(self.mode, self.bytes);
        tar.append_data(&mut header, &self.path, &mut content)
            .map_err(Error::io("pack", &self.source))?;
        if content.1.finish() == (self.digest, self.bytes) {
            return Ok(());
        }
        Err(Error::Unsafe {
            action: "pack",
            entry: self.path.clone(),
            problem: "it changed while the project was read; try again".to_owned(),
        })
    }
}

struct Hashed(io::Take<File>, Hasher);

impl Read for Hashed {
    fn read(&mut self, to: &mut [u8]) -> io::Result<usize> {
        let count = self.0.read(to)?;
        self.1.update(&to[..count]);
        Ok(count)
    }
}

/// Passes each chunk of a part to `send`.
fn cut(
    files: &[ProjectFile],
    send: &mut dyn FnMut(Digest, Bytes) -> io::Result<()>,
) -> Result<Vec<Piece>, Error> {
    let mut tar = tar::Builder::new(Cutter {
        chunk: Vec::new(),
        sent: Vec::new(),
        send,
    });
    for file in files {
        file.append_to(&mut tar)?;
    }
    // The builder writes the end of the archive when it is dropped. That end stays in the buffer.
    let cutter = tar.get_mut();
    cutter
        .end_chunk()
        .map_err(Error::io("pack", Path::new("the project")))?;
    Ok(std::mem::take(&mut cutter.sent))
}

struct Cutter<'s> {
    chunk: Vec<u8>,
    sent: Vec<Piece>,
    send: &'s mut dyn FnMut(Digest, Bytes) -> io::Result<()>,
}

impl Cutter<'_> {
    fn end_chunk(&mut self) -> io::Result<()> {
        let chunk = std::mem::take(&mut self.chunk);
        let (digest, bytes) = (Digest::of(&chunk), chunk.len() as u64);
        self.sent.push(Piece { digest, bytes });
        (self.send)(digest, chunk.into())
    }
}

impl Write for Cutter<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if self.chunk.len() == CHUNK_BYTES && !bytes.is_empty() {
            self.end_chunk()?;
        }
        let count = bytes.len().min(CHUNK_BYTES - self.chunk.len());
        self.chunk.extend_from_slice(&bytes[..count]);
        Ok(count)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
