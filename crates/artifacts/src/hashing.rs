//! Hashing of files and streams.

use std::io::{self, Write};

use bytes::{Bytes, BytesMut};
use futures::TryStreamExt;
use futures::stream::FusedStream;
use sha2::{Digest as _, Sha256};
use tokio::task::{JoinHandle, spawn_blocking};

use crate::digest::Digest;
use crate::error::Error;

/// Content is read, hashed and written in blocks of about this size. Each block costs system calls and a
/// switch of threads.
pub(crate) const BLOCK_BYTES: usize = 1 << 20;

/// Hashes and counts the bytes that are written through it.
pub(crate) struct Hasher<T> {
    inner: T,
    hash: Sha256,
    bytes: u64,
}

impl<T> Hasher<T> {
    pub(crate) fn new(inner: T) -> Self {
        Self {
            inner,
            hash: Sha256::new(),
            bytes: 0,
        }
    }

    pub(crate) fn update(&mut self, bytes: &[u8]) {
        self.hash.update(bytes);
        self.bytes += bytes.len() as u64;
    }

    /// Returns the digest and the number of bytes.
    pub(crate) fn finish(self) -> (Digest, u64) {
        (Digest::from_bytes(self.hash.finalize().into()), self.bytes)
    }
}

impl<W: Write> Write for Hasher<W> {
    fn write(&mut self, buf: &[u8]) -> io::Result<usize> {
        let written = self.inner.write(buf)?;
        self.update(&buf[..written]);
        Ok(written)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.inner.flush()
    }
}

/// Hashes blocks and writes them to `W` on threads for blocking work, while the next block arrives. It
/// occupies no thread while it waits for a block.
pub(crate) struct BackgroundHasher<W>(JoinHandle<io::Result<Hasher<W>>>);

impl<W: Write + Send + 'static> BackgroundHasher<W> {
    pub(crate) fn new(to: W) -> Self {
        Self(spawn_blocking(|| Ok(Hasher::new(to))))
    }

    /// Starts to write a block when the one before is written. Returns the error of the one before.
    pub(crate) async fn write(&mut self, block: Bytes) -> io::Result<()> {
        let mut hasher = (&mut self.0).await??;
        self.0 = spawn_blocking(move || {
            hasher.write_all(&block)?;
            Ok(hasher)
        });
        Ok(())
    }

    /// Waits for the last block. Must be called once, after all calls of [`Self::write`].
    pub(crate) async fn finish(&mut self) -> io::Result<Digest> {
        Ok((&mut self.0).await??.finish().0)
    }
}

/// Joins the pieces of a stream until they fill a block. Returns `None` at the end of the stream.
///
/// The last block ends with the stream, which is then polled once more. So the stream must be fused.
pub(crate) async fn next_block(
    content: &mut (impl FusedStream<Item = Result<Bytes, Error>> + Unpin),
) -> Result<Option<Bytes>, Error> {
    let mut block = BytesMut::new();
    while let Some(piece) = content.try_next().await? {
        if block.is_empty() {
            if piece.len() >= BLOCK_BYTES {
                return Ok(Some(piece));
            }
            block.reserve(BLOCK_BYTES + piece.len());
        }
        block.extend_from_slice(&piece);
        if block.len() >= BLOCK_BYTES {
            break;
        }
    }
    Ok((!block.is_empty()).then(|| block.freeze()))
}
