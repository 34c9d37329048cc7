//! Downloads of blobs. A blob appears at its path only when it is complete and has the right digest.

use std::fs::{self, File};
use std::io::{self, BufReader, Read};
use std::path::Path;

use bytes::Bytes;
use futures::StreamExt;
use futures::stream::BoxStream;

use crate::archive;
use crate::blob::{BlobKind, BlobRef};
use crate::digest::Digest;
use crate::error::{Error, blocking};
use crate::hashing::{BLOCK_BYTES, BackgroundHasher, Hasher, next_block};
use crate::temporary::TemporaryPath;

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
}

/// Returns the name of a blob in a cache: its 64 digits, and the scope of its source.
pub(crate) fn cached_name(source: &impl BlobSource, blob: &BlobRef) -> String {
    match source.scope() {
        "" => blob.digest.to_hex(),
        scope => format!("{}-{scope}", blob.digest.to_hex()),
    }
}

/// Downloads a blob to `path`. A file replaces an existing file. The path of a directory must be free, or an
/// empty directory. After an error, `path` is unchanged.
///
/// # Errors
/// [`Error::Mismatch`]; [`Error::Unsafe`] if the archive has entries outside of its folder; an error of the
/// source or of the file system.
pub async fn fetch(source: &impl BlobSource, blob: &BlobRef, path: &Path) -> Result<(), Error> {
    let part = download(source, blob, path).await?;
    let (path, kind) = (path.to_owned(), blob.kind);
    blocking("save a download", move || match kind {
        BlobKind::File => part.rename_to(&path),
        BlobKind::Directory => unpack_to(part.path(), &path),
    })
    .await
}

/// Downloads a blob to a temporary file beside `target`, and verifies it. The file is not flushed to disk:
/// tasks do not outlive a power failure, and the cache verifies its entries.
pub(crate) async fn download(
    source: &impl BlobSource,
    blob: &BlobRef,
    target: &Path,
) -> Result<TemporaryPath, Error> {
    let path = target.to_owned();
    let (part, file) = blocking("prepare a download", move || {
        let part = TemporaryPath::beside(&path)?;
        let file = File::create_new(part.path()).map_err(Error::io("create", part.path()))?;
        Ok((part, file))
    })
    .await?;
    let mut file = BackgroundHasher::new(file);
    let mut content = source.stream(blob).fuse();
    while let Some(block) = next_block(&mut content).await? {
        let written = file.write(block).await;
        written.map_err(Error::io("write", part.path()))?;
    }
    let actual = file.finish().await;
    let actual = actual.map_err(Error::io("write", part.path()))?;
    verify(blob, actual, || source.location(blob))?;
    Ok(part)
}

pub(crate) fn verify(
    blob: &BlobRef,
    actual: Digest,
    location: impl FnOnce() -> String,
) -> Result<(), Error> {
    if actual == blob.digest {
        return Ok(());
    }
    Err(Error::Mismatch {
        expected: blob.digest,
        actual,
        location: location(),
    })
}

/// Copies a file to a new file, and returns the digest of its content.
pub(crate) fn copy_hashed(from: impl Read, to: &Path) -> Result<Digest, Error> {
    let file = File::create_new(to).map_err(Error::io("create", to))?;
    let mut hasher = Hasher::new(file);
    let mut from = BufReader::with_capacity(BLOCK_BYTES, from);
    io::copy(&mut from, &mut hasher).map_err(Error::io("write", to))?;
    Ok(hasher.finish().0)
}

/// Verifies a file with the content of a blob, which the caller has downloaded, and moves it to `target`. The
/// tar file of a directory is unpacked there.
///
/// # Errors
/// [`Error::Mismatch`], [`Error::Unsafe`], or an error of the file system.
pub fn finish_download(blob: &BlobRef, downloaded: &Path, target: &Path) -> Result<(), Error> {
    let file = File::open(downloaded).map_err(Error::io("open", downloaded))?;
    let mut hasher = Hasher::new(io::sink());
    let mut file = BufReader::with_capacity(BLOCK_BYTES, file);
    io::copy(&mut file, &mut hasher).map_err(Error::io("read", downloaded))?;
    verify(blob, hasher.finish().0, || downloaded.display().to_string())?;
    if blob.is_directory() {
        return unpack_to(downloaded, target);
    }
    fs::rename(downloaded, target).map_err(Error::io("rename the download to", target))
}

fn unpack_to(tar: &Path, target: &Path) -> Result<(), Error> {
    let file = File::open(tar).map_err(Error::io("open", tar))?;
    let folder = TemporaryPath::beside(target)?;
    fs::create_dir(folder.path()).map_err(Error::io("create the folder", folder.path()))?;
    archive::unpack(file, folder.path(), None)?;
    folder.rename_to(target)
}
