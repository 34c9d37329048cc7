//! A project in the store. It is a blob with the digest and the content of its index, and its list also names the chunks.
//!
//! So the code that keeps, copies, moves or deletes a blob with its pieces does the same for a project.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::io::Write;
use std::path::PathBuf;

use bytes::Bytes;
use futures::stream::BoxStream;
use futures::{StreamExt, TryStreamExt};
use tokio::sync::mpsc;

use super::index::{HEADER_BYTES, Index, PACKED_LIMIT, Part};
use crate::archive;
use crate::blob::BlobRef;
use crate::digest::Digest;
use crate::download::{BlobSource, BlockReader};
use crate::error::{Error, blocking};
use crate::pieces::{Piece, PieceList};
use crate::regions::{Found, Store, Stores};
use crate::store::BlobStore;

/// Small requests that are sent at a time.
const LOOKUPS: usize = 32;
/// Chunks that are read at a time.
const READS: usize = 4;

impl BlobStore {
    /// Returns the chunks that this area lacks.
    ///
    /// # Errors
    /// An error of the store.
    pub async fn missing_chunks(&self, index: &Index) -> Result<BTreeSet<Digest>, Error> {
        let look_up = |Piece { digest, bytes }: Piece| async move {
            Ok::<_, Error>((self.size(&digest).await? != Some(bytes)).then_some(digest))
        };
        let found = futures::stream::iter(index.chunks())
            .map(look_up)
            .buffer_unordered(LOOKUPS);
        let found: Vec<Option<Digest>> = found.try_collect().await?;
        Ok(found.into_iter().flatten().collect())
    }

    /// Stores a project whose chunks are in this area. `index` was decoded from `bundle`.
    ///
    /// # Errors
    /// [`Error::MissingPiece`], or an error of the store.
    pub async fn put_project(&self, bundle: &Bytes, index: &Index) -> Result<(), Error> {
        // A single piece would have the digest of its list, and hide that list.
        let middle = bundle.len().midpoint(HEADER_BYTES).min(bundle.len());
        let (first, second) = futures::try_join!(
            self.put_bytes(bundle.slice(..middle)),
            self.put_bytes(bundle.slice(middle..))
        )?;
        let content = [first, second].map(|BlobRef { digest, bytes, .. }| Piece { digest, bytes });
        let list = PieceList {
            content: content.into(),
            files: index.chunks(),
        };
        self.put_list(&Digest::of(bundle), list.encode()).await
    }
}

impl Stores {
    /// Finds the project of a bundle in any area, first in this `area` of `start`. The caller checks the permission for the bundle.
    ///
    /// # Errors
    /// See [`Self::search`].
    pub async fn project(
        &self,
        start: &Store,
        area: &str,
        bundle: &Digest,
    ) -> Result<Option<Found>, Error> {
        self.locate(start, area, bundle, &|_| true).await
    }
}

/// Returns the verified content of chunks.
pub fn read_chunks(
    area: BlobStore,
    chunks: Vec<Piece>,
) -> BoxStream<'static, Result<Bytes, Error>> {
    let read = move |chunk: Piece| {
        let area = area.clone();
        async move { area.read_piece(chunk).await }
    };
    futures::stream::iter(chunks)
        .map(read)
        .buffered(READS)
        .boxed()
}

/// Returns the digests of the files in the parts of an index, by path.
///
/// # Errors
/// A chunk is missing or damaged, or the store has failed.
pub async fn digests(area: BlobStore, index: &Index) -> Result<BTreeMap<String, Digest>, Error> {
    let (sender, blocks) = mpsc::channel(1);
    let hash = move || archive::digests(BlockReader(blocks, Bytes::new()), PACKED_LIMIT);
    let mut chunks = read_chunks(area, index.chunks());
    let reading = async move {
        while let Some(chunk) = chunks.try_next().await? {
            if sender.send(chunk).await.is_err() {
                break;
            }
        }
        drop(sender);
        Ok::<_, Error>(())
    };
    let (read, digests) = futures::join!(reading, blocking("read a project", hash));
    read.and(digests)
}

impl Part {
    /// Downloads the chunks into one file, and verifies them.
    ///
    /// # Errors
    /// [`Error::Mismatch`], an error of the source or of the file system.
    pub async fn fetch(&self, source: &impl BlobSource, path: PathBuf) -> Result<(), Error> {
        let mut downloads = Vec::new();
        for &Piece { digest, bytes } in &self.0 {
            downloads.push(download(source, BlobRef::file(digest, bytes)));
        }
        let mut downloads = futures::stream::iter(downloads).buffered(READS);
        while let Some(chunk) = downloads.next().await {
            let (chunk, path) = (chunk?, path.clone());
            let append = move || {
                let file = File::options().create(true).append(true).open(&path);
                file.and_then(|mut it| it.write_all(&chunk))
                    .map_err(Error::io("write", &path))
            };
            blocking("save a download", append).await?;
        }
        Ok(())
    }
}

async fn download(source: &impl BlobSource, blob: BlobRef) -> Result<Vec<u8>, Error> {
    let (mut blocks, mut chunk) = (source.stream(&blob), Vec::new());
    while let Some(block) = blocks.next().await {
        chunk.extend_from_slice(&block?);
    }
    let location = source.location(&blob);
    let verify = move || {
        blob.digest
            .expect(Digest::of(&chunk), || location)
            .map(|()| chunk)
    };
    blocking("hash a download", verify).await
}
