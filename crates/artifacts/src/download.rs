//! Downloads of blobs. A blob appears at its path only when it is complete and has the right digest.

use std::fs::{self, File};
use std::io::{self, BufReader, Read, Write};
use std::path::{Path, PathBuf};

use bytes::{Buf, Bytes};
use futures::StreamExt;
use futures::stream::BoxStream;
use tokio::sync::mpsc;

use crate::archive;
use crate::blob::{BlobKind, BlobRef};
use crate::digest::Digest;
use crate::error::{Error, blocking};
use crate::hashing::{BLOCK_BYTES, BackgroundHasher, Hasher, next_block};
use crate::temporary::TemporaryPath;

/// For larger writes, Linux takes huge pages for the file. In virtual machines, this can be several times slower.
pub(crate) const WRITE_BYTES: usize = 256 << 10;

/// Provides the content of blobs. The receiver verifies it.
pub trait BlobSource: Sync {
    /// Returns the whole content, from the first byte to the last.
    fn stream(&self, blob: &BlobRef) -> BoxStream<'static, Result<Bytes, Error>>;

    /// Returns where the blob is, for error messages.
    fn location(&self, blob: &BlobRef) -> String;

    /// Returns a name for the rights of this source, in letters and digits. Caches do not pass a blob to a source with
    /// another scope, which may not be allowed to read it.
    fn scope(&self) -> &str {
        ""
    }

    /// Returns the file of a blob if the store is on this machine.
    fn local_file(&self, _blob: &BlobRef) -> impl Future<Output = Option<PathBuf>> + Send {
        std::future::ready(None)
    }
}

/// Downloads a blob to `path`. A file replaces an existing file. The path of a directory must be free, or an
/// empty directory. After an error, `path` is unchanged. Nothing is flushed to disk.
///
/// # Errors
/// [`Error::Mismatch`]; [`Error::Unsafe`] if the archive has entries outside of its folder; an error of the
/// source or of the file system.
pub async fn fetch(source: &impl BlobSource, blob: &BlobRef, path: &Path) -> Result<(), Error> {
    let (sender, blocks) = mpsc::channel(1);
    let (target, kind) = (path.to_owned(), blob.kind);
    let writing = blocking("save a download", move || save(blocks, kind, &target));
    let receiving = async {
        let sender = sender;
        let mut hasher = BackgroundHasher::new("hash a download");
        let mut content = source.stream(blob).fuse();
        while let Some(block) = next_block(&mut content).await? {
            hasher.write(block.clone()).await?;
            if sender.send(block).await.is_err() {
                // The writer has the error.
                return Ok(());
            }
        }
        let actual = hasher.finish().await?;
        blob.digest.expect(actual, || source.location(blob))
    };
    let (received, written) = futures::join!(receiving, writing);
    let path = path.to_owned();
    // Also after an error, deleting the files blocks.
    blocking("save a download", move || {
        received.and(written)?.rename_to(&path)
    })
    .await
}

/// Writes a blob beside `target`.
fn save(
    mut blocks: mpsc::Receiver<Bytes>,
    kind: BlobKind,
    target: &Path,
) -> Result<TemporaryPath, Error> {
    if kind == BlobKind::File {
        let part = TemporaryPath::beside(target)?;
        let mut file = File::create_new(part.path()).map_err(Error::io("create", target))?;
        while let Some(block) = blocks.blocking_recv() {
            let written = block
                .chunks(WRITE_BYTES)
                .try_for_each(|it| file.write_all(it));
            written.map_err(Error::io("write", target))?;
        }
        return Ok(part);
    }
    let mut reader = BlockReader(blocks, Bytes::new());
    let unpacked = unpack_beside(&mut reader, target);
    let is_local =
        matches!(&unpacked, Err(Error::Io { source, .. }) if source.raw_os_error().is_some());
    // The digest tells a damaged archive from a wrong one.
    while !is_local && reader.0.blocking_recv().is_some() {}
    unpacked
}

/// Reads blocks, of which it holds the current one.
pub(crate) struct BlockReader(pub(crate) mpsc::Receiver<Bytes>, pub(crate) Bytes);

impl Read for BlockReader {
    fn read(&mut self, to: &mut [u8]) -> io::Result<usize> {
        if self.1.is_empty() {
            self.1 = self.0.blocking_recv().unwrap_or_default();
        }
        let count = to.len().min(self.1.len());
        self.1.copy_to_slice(&mut to[..count]);
        Ok(count)
    }
}

/// Returns the digest of a file. Blocks the thread.
pub(crate) fn hash_file(path: &Path) -> Result<(Digest, u64), Error> {
    let file = File::open(path).map_err(Error::io("open", path))?;
    let mut hasher = Hasher::default();
    let mut file = BufReader::with_capacity(BLOCK_BYTES / 4, file);
    io::copy(&mut file, &mut hasher).map_err(Error::io("read", path))?;
    Ok(hasher.finish())
}

/// Verifies a file with the content of a blob, which the caller has downloaded. Blocks the thread.
///
/// # Errors
/// [`Error::Mismatch`], or an error of the file system.
pub fn verify_download(blob: &BlobRef, downloaded: &Path) -> Result<(), Error> {
    blob.digest.expect(hash_file(downloaded)?.0, || {
        downloaded.display().to_string()
    })
}

/// Unpacks a tar file to `target`. With `only`, `target` becomes this file or folder of the archive. Blocks the thread.
///
/// # Errors
/// [`Error::Unsafe`], also if `only` is missing; an error of the file system.
pub fn unpack_download(tar: &Path, only: Option<&Path>, target: &Path) -> Result<(), Error> {
    let file = File::open(tar).map_err(Error::io("open", tar))?;
    let folder = unpack_beside(file, target)?;
    let Some(only) = only else {
        return folder.rename_to(target);
    };
    let refuse = |problem: &str| Error::Unsafe {
        action: "unpack",
        entry: only.display().to_string(),
        problem: problem.to_owned(),
    };
    let wanted = folder.path().join(archive::inside(only).map_err(refuse)?);
    match fs::symlink_metadata(&wanted) {
        Err(_) => Err(refuse("the artifact has no such file")),
        Ok(meta) if meta.is_symlink() => Err(refuse("it is a link; fetch its target")),
        Ok(_) => fs::rename(wanted, target).map_err(Error::io("create", target)),
    }
}

fn unpack_beside(tar: impl Read, target: &Path) -> Result<TemporaryPath, Error> {
    let folder = TemporaryPath::beside(target)?;
    fs::create_dir(folder.path()).map_err(Error::io("create the folder", folder.path()))?;
    archive::unpack(tar, folder.path(), None, None)?;
    Ok(folder)
}
