//! Uploads of files and directories as one object, which every release can read. See `sending.rs` for pieces.
//!
//! The content is read twice: first for its digest, which is its name in the store, and then to be sent. The
//! receiver hashes it again. If the two digests differ, nothing appears in the store. An upload needs no
//! temporary file on the sender's disk, and holds at most two parts in memory.

use std::fs::File;
use std::io::{self, BufReader, Write};
use std::path::{Path, PathBuf};

use bytes::{Bytes, BytesMut};
use futures::stream::{BoxStream, FusedStream};
use futures::{Stream, StreamExt};
use object_store::{ObjectStoreExt, WriteMultipart};
use tokio::sync::mpsc;

use crate::archive::{self, Links};
use crate::backend::Backend;
use crate::blob::{BlobKind, BlobRef};
use crate::digest::Digest;
use crate::error::{Error, blocking};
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
    links: Links,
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
            let kind = if meta.is_dir() {
                BlobKind::Directory
            } else {
                BlobKind::File
            };
            let mut hasher = Hasher::default();
            write_content(&path, kind, links, &mut hasher)?;
            let (digest, bytes) = hasher.finish();
            let blob = BlobRef {
                digest,
                bytes,
                kind,
            };
            Ok(Self { path, links, blob })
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

    /// Reads the content again. The receiver verifies it.
    pub fn stream(&self) -> BoxStream<'static, Result<Bytes, Error>> {
        let (sender, blocks) = mpsc::channel(2);
        let Self { path, links, blob } = self.clone();
        let reading = tokio::task::spawn_blocking(move || {
            let mut writer = BlockWriter {
                sender,
                block: BytesMut::with_capacity(BLOCK_BYTES),
            };
            write_content(&path, blob.kind, links, &mut writer)?;
            writer.send().map_err(Error::io("read", &path))
        });
        let blocks = futures::stream::unfold(blocks, |mut blocks| async move {
            let block = blocks.recv().await?;
            Some((Ok(block), blocks))
        });
        // If the thread failed, its error is the last item of the stream.
        let error = futures::stream::once(reading).filter_map(|read| async move {
            match read {
                Ok(Ok(())) => None,
                Ok(Err(error)) => Some(Err(error)),
                Err(error) if error.is_panic() => std::panic::resume_unwind(error.into_panic()),
                Err(_) => Some(Err(Error::Cancelled {
                    action: "read a file",
                })),
            }
        });
        blocks.chain(error).boxed()
    }
}

fn write_content<W: Write>(
    path: &Path,
    kind: BlobKind,
    links: Links,
    to: &mut W,
) -> Result<(), Error> {
    match kind {
        BlobKind::File => {
            let file = File::open(path).map_err(Error::io("open", path))?;
            let mut file = BufReader::with_capacity(BLOCK_BYTES, file);
            io::copy(&mut file, to).map_err(Error::io("read", path))?;
        }
        BlobKind::Directory => {
            archive::pack(path, &archive::walk(path, links)?, links, to)?;
        }
    }
    Ok(())
}

/// Sends the bytes that are written to it as blocks.
struct BlockWriter {
    sender: mpsc::Sender<Bytes>,
    block: BytesMut,
}

impl Write for BlockWriter {
    fn write(&mut self, buf: &[u8]) -> io::Result<usize> {
        let taken = buf.len().min(BLOCK_BYTES - self.block.len());
        self.block.extend_from_slice(&buf[..taken]);
        if self.block.len() == BLOCK_BYTES {
            self.send()?;
        }
        Ok(taken)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(()) // only full blocks are sent before the end
    }
}

impl BlockWriter {
    fn send(&mut self) -> io::Result<()> {
        let next = BytesMut::with_capacity(BLOCK_BYTES);
        let block = std::mem::replace(&mut self.block, next).freeze();
        if block.is_empty() {
            return Ok(());
        }
        self.sender
            .blocking_send(block)
            .map_err(|_| io::Error::other("the upload was cancelled"))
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
            if self.received > self.bytes {
                return Err(Error::TooLarge {
                    what: self.location.clone(),
                    bytes: self.received,
                    limit: self.bytes,
                    name: "the announced length",
                });
            }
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
