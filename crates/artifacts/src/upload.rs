//! The digest of a file or directory before its upload, and the writing of one object. See `sending.rs` for pieces.
//!
//! The receiver of an object hashes its content. If that is not the announced digest, nothing appears in the
//! store. The receiver holds at most two parts in memory.

use std::fs::File;
use std::io::{self, BufReader};
use std::path::{Path, PathBuf};

use bytes::{Bytes, BytesMut};
use futures::stream::FusedStream;
use futures::{Stream, StreamExt};
use object_store::{ObjectStoreExt, WriteMultipart};

use crate::archive::{self, Links};
use crate::backend::Backend;
use crate::blob::{BlobKind, BlobRef};
use crate::digest::Digest;
use crate::error::{Error, blocking, check_size};
use crate::hashing::{BLOCK_BYTES, BackgroundHasher, Hasher, next_block};

/// The smallest part that S3 accepts: <https://docs.aws.amazon.com/AmazonS3/latest/userguide/qfacts.html>.
const PART_BYTES: u64 = 5 << 20;
/// S3 accepts 10,000 parts. The last one may be small.
const MAX_PARTS: u64 = 9_000;
/// `object_store` waits until fewer parts are on their way: one is written while the next is filled.
const PARALLEL_PARTS: usize = 2;

/// A file or a directory that is about to be stored, with the digest of its content.
#[derive(Debug, Clone)]
pub struct PendingUpload {
    path: PathBuf,
    blob: BlobRef,
}

impl PendingUpload {
    /// Computes the digest of a file, or of a directory packed as a tar file. Two directories with the same
    /// content have the same digest on every machine.
    ///
    /// # Errors
    /// [`Error::Unsafe`] if a directory contains sockets, pipes, devices, or links that it cannot store;
    /// [`Error::Io`].
    pub async fn read(path: &Path, links: Links) -> Result<Self, Error> {
        let path = path.to_owned();
        blocking("hash a file", move || {
            let meta = std::fs::metadata(&path).map_err(Error::io("read", &path))?;
            let mut hasher = Hasher::default();
            let kind = if meta.is_dir() {
                archive::pack(&path, &archive::walk(&path, links)?, links, &mut hasher)?;
                BlobKind::Directory
            } else {
                let file = File::open(&path).map_err(Error::io("open", &path))?;
                let mut file = BufReader::with_capacity(BLOCK_BYTES, file);
                io::copy(&mut file, &mut hasher).map_err(Error::io("read", &path))?;
                BlobKind::File
            };
            let (digest, bytes) = hasher.finish();
            let blob = BlobRef {
                digest,
                bytes,
                kind,
            };
            Ok(Self { path, blob })
        })
        .await
    }

    #[must_use]
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Returns the blob that this becomes in the store.
    #[must_use]
    pub fn blob(&self) -> BlobRef {
        self.blob
    }

    /// Returns the error for content that has changed since [`read`](Self::read).
    #[must_use]
    pub fn changed(&self) -> Error {
        Error::Changed {
            path: self.path.clone(),
        }
    }
}

/// Content that must have the announced digest and length.
struct Announced<S> {
    content: S,
    digest: Digest,
    bytes: u64,
    received: u64,
    hasher: BackgroundHasher,
    location: String,
}

impl<S: FusedStream<Item = Result<Bytes, Error>> + Unpin> Announced<S> {
    /// Returns the next block, or `None` if the content is complete and correct.
    async fn next(&mut self) -> Result<Option<Bytes>, Error> {
        if let Some(block) = next_block(&mut self.content).await? {
            self.received += block.len() as u64;
            let limit = (self.bytes, "the announced length");
            check_size(&self.location, self.received, limit)?;
            self.hasher.write(block.clone()).await?;
            return Ok(Some(block));
        }
        let actual = self.hasher.finish().await?;
        self.digest.expect(actual, || self.location.clone())?;
        Ok(None)
    }
}

/// Stores a stream as `object`. If the content does not have the announced digest and length, nothing is
/// stored.
pub(crate) async fn store(
    backend: &Backend,
    object: &str,
    content: impl Stream<Item = Result<Bytes, Error>> + Unpin,
    digest: Digest,
    bytes: u64,
) -> Result<(), Error> {
    let mut content = Announced {
        content: content.fuse(),
        digest,
        bytes,
        received: 0,
        hasher: BackgroundHasher::new("hash an upload"),
        location: backend.location(object),
    };
    if bytes <= PART_BYTES {
        let mut whole = BytesMut::new();
        while let Some(block) = content.next().await? {
            whole.extend_from_slice(&block);
        }
        return backend.put(object, whole.freeze()).await;
    }

    let started = backend
        .store()
        .await?
        .put_multipart(&backend.path(object))
        .await;
    let started = started.map_err(backend.failed("write", object))?;
    let part_bytes = usize::try_from(PART_BYTES.max(bytes / MAX_PARTS + 1)).unwrap_or(usize::MAX);
    let mut upload = WriteMultipart::new_with_chunk_size(started, part_bytes);
    let sent = async {
        while let Some(block) = content.next().await? {
            upload
                .wait_for_capacity(PARALLEL_PARTS)
                .await
                .map_err(backend.failed("write", object))?;
            upload.put(block);
        }
        Ok(())
    };
    match sent.await {
        Ok(()) => {
            let finished = upload.finish().await;
            finished.map_err(backend.failed("write", object))?;
            backend.confirm_write().await
        }
        Err(error) => {
            if let Err(error) = upload.abort().await {
                tracing::warn!(%object, %error, "cannot remove an incomplete upload");
            }
            Err(error)
        }
    }
}
