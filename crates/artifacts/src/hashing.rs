//! Hashing of files and streams.

use std::io::{self, Write};

use bytes::{Bytes, BytesMut};
use futures::TryStreamExt;
use futures::stream::FusedStream;
use ring::digest::{Context, SHA256};
use tokio::task::{JoinHandle, spawn_blocking};

use crate::digest::Digest;
use crate::error::Error;

/// Content is read, hashed and written in blocks of about this size. Each block costs system calls and a
/// switch of threads.
pub(crate) const BLOCK_BYTES: usize = 1 << 20;

/// Hashes and counts the bytes that are written to it.
pub(crate) struct Hasher {
    hash: Context,
    bytes: u64,
}

impl Default for Hasher {
    fn default() -> Self {
        Self {
            hash: Context::new(&SHA256),
            bytes: 0,
        }
    }
}

impl Hasher {
    pub(crate) fn update(&mut self, bytes: &[u8]) {
        self.hash.update(bytes);
        self.bytes += bytes.len() as u64;
    }

    /// Returns the digest and the number of bytes.
    pub(crate) fn finish(self) -> (Digest, u64) {
        (Digest::from_ring(self.hash.finish()), self.bytes)
    }
}

impl Write for Hasher {
    fn write(&mut self, buf: &[u8]) -> io::Result<usize> {
        self.update(buf);
        Ok(buf.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Hashes blocks on threads for blocking work, while the next block arrives. It occupies no thread while it waits for
/// a block.
pub(crate) struct BackgroundHasher {
    /// The infinitive for [`Error::Cancelled`].
    action: &'static str,
    hashing: JoinHandle<Hasher>,
}

impl BackgroundHasher {
    pub(crate) fn new(action: &'static str) -> Self {
        let hashing = spawn_blocking(Hasher::default);
        Self { action, hashing }
    }

    /// Starts to hash a block when the one before is hashed.
    pub(crate) async fn write(&mut self, block: Bytes) -> Result<(), Error> {
        let mut hasher = self.wait().await?;
        self.hashing = spawn_blocking(move || {
            hasher.update(&block);
            hasher
        });
        Ok(())
    }

    /// Waits for the last block. Must be called once, after all calls of [`Self::write`].
    pub(crate) async fn finish(&mut self) -> Result<Digest, Error> {
        Ok(self.wait().await?.finish().0)
    }

    async fn wait(&mut self) -> Result<Hasher, Error> {
        let action = self.action;
        (&mut self.hashing)
            .await
            .map_err(|_| Error::Cancelled { action })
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
