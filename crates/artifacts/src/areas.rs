//! Areas: each owner has its own copy of a blob.
//!
//! ```text
//!  blobs/sha256/ab/cdef…              the common area
//!  blobs/sha256/ab/cdef….areas/KEY    the area KEY
//!  ….areas/KEY.eu.eu-west             the area KEY for blobs that must stay in the stores of these regions
//! ```
//!
//! A blob gets into an area only by an upload of its content. So the areas of a blob show which owners have more than
//! its digest.
//!
//! A reference proves nothing, because a step can write any digest into an output. Each attempt uploads into the area
//! of its owner, private or not. So no data moves when an owner becomes private, but equal files of two owners are
//! stored twice.

use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use futures::stream::BoxStream;
use futures::{StreamExt, TryStreamExt};

use crate::blob::BlobRef;
use crate::digest::Digest;
use crate::download::BlobSource;
use crate::error::{Error, blocking};
use crate::pieces::{FileEntry, Piece, PieceList};
use crate::store::{BLOBS, BlobStore, LISTS};

/// The name of an area.
#[derive(Debug, Clone, Copy)]
pub struct Area<'a>(pub &'a str);

impl<'a> Area<'a> {
    /// Returns the name of an owner's area for blobs that must stay in these regions. No name of a region has a dot.
    #[must_use]
    pub fn name(key: &str, regions: &BTreeSet<String>) -> String {
        let key = if key.is_empty() && !regions.is_empty() {
            "common"
        } else {
            key
        };
        regions
            .iter()
            .fold(key.to_owned(), |name, region| format!("{name}.{region}"))
    }

    /// Returns the key of its owner.
    #[must_use]
    pub fn key(self) -> &'a str {
        self.0.split('.').next().unwrap_or_default()
    }

    /// Returns the regions to which its blobs are confined. Empty: they may be anywhere.
    #[must_use]
    pub fn regions(self) -> Vec<&'a str> {
        self.0.split('.').skip(1).collect()
    }

    /// Returns whether its blobs may be in the store of this region.
    #[must_use]
    pub fn allows(self, region: &str) -> bool {
        let regions = self.regions();
        regions.is_empty() || regions.contains(&region)
    }
}

/// A blob that exists.
#[derive(Clone)]
pub struct Located {
    /// Reads the area with the blob.
    pub store: BlobStore,
    pub digest: Digest,
    pub bytes: u64,
    /// `None`: the blob is one object.
    pub list: Option<Arc<PieceList>>,
}

impl BlobStore {
    /// Finds a blob in this area, in the common area, or in another area for which `allows` returns true.
    ///
    /// # Errors
    /// [`Error::List`], or an error of the store.
    pub async fn locate(
        &self,
        digest: &Digest,
        allows: impl Fn(&str) -> bool,
    ) -> Result<Option<Located>, Error> {
        let common = (!self.area.is_empty()).then_some(self.in_area(""));
        for store in std::iter::once(self.clone()).chain(common) {
            if let Some(found) = store.here(*digest).await? {
                return Ok(Some(found));
            }
        }
        for folder in [BLOBS, LISTS] {
            let mut copies = self.backend.list(&Self::areas_of(folder, digest), None);
            while let Some(copy) = copies.try_next().await? {
                let (_, area) = copy.path.rsplit_once('/').unwrap_or_default();
                if allows(area)
                    && let Some(found) = self.in_area(area).here(*digest).await?
                {
                    return Ok(Some(found));
                }
            }
        }
        Ok(None)
    }

    async fn here(self, digest: Digest) -> Result<Option<Located>, Error> {
        let whole = match self.lists.get(&self.object_in(LISTS, &digest)) {
            Some(_) => None,
            None => self.size(&digest).await?,
        };
        let list = match whole {
            Some(_) => None,
            None => self.read_list(&digest).await?,
        };
        let bytes = whole.or_else(|| list.as_ref().map(|list| list.bytes()));
        Ok(bytes.map(|bytes| Located {
            store: self,
            digest,
            bytes,
            list,
        }))
    }
}

impl BlobSource for BlobStore {
    fn stream(&self, blob: &BlobRef) -> BoxStream<'static, Result<Bytes, Error>> {
        let (store, digest) = (self.clone(), blob.digest);
        let found = async move {
            Ok(match store.clone().here(digest).await? {
                Some(found) => found.stream(0..u64::MAX),
                // This stream has the error.
                None => store.stream(&digest, 0..u64::MAX),
            })
        };
        futures::stream::once(found).try_flatten().boxed()
    }

    fn location(&self, blob: &BlobRef) -> String {
        self.backend.location(&self.object(&blob.digest))
    }
}

impl Located {
    /// Returns a part of the content. The final receiver verifies it.
    pub fn stream(&self, range: Range<u64>) -> BoxStream<'static, Result<Bytes, Error>> {
        let Some(list) = &self.list else {
            return self.store.stream(&self.digest, range);
        };
        let (store, parts) = (self.store.clone(), Vec::from_iter(list.covering(range)));
        let read =
            move |(_, piece, part): (u64, Piece, Range<u64>)| store.stream(&piece.digest, part);
        futures::stream::iter(parts).flat_map(read).boxed()
    }

    /// Does the same, and verifies each piece: a browser cannot do that.
    pub fn verified(&self, range: Range<u64>) -> BoxStream<'static, Result<Bytes, Error>> {
        let Some(list) = &self.list else {
            return self.stream(range);
        };
        let (store, parts) = (self.store.clone(), Vec::from_iter(list.covering(range)));
        let read = move |(_, piece, part): (u64, Piece, Range<u64>)| {
            let store = store.clone();
            async move {
                let bytes = store.read_piece(piece).await?;
                let within = |at: u64| bytes.len().min(at as usize);
                Ok(bytes.slice(within(part.start)..within(part.end)))
            }
        };
        futures::stream::iter(parts).map(read).buffered(2).boxed()
    }

    /// Returns the entries of a directory. Empty: it is a file, or it has no pieces.
    ///
    /// # Errors
    /// [`Error::List`], [`Error::Mismatch`], or an error of the store.
    pub async fn files(&self) -> Result<Vec<FileEntry>, Error> {
        /// Enough for a million files. A list can name any number of pieces.
        const MAX_PIECES: usize = 16;
        let pieces = self
            .list
            .iter()
            .map(|it| &it.files)
            .filter(|it| it.len() <= MAX_PIECES);
        let mut text = Vec::new();
        for piece in pieces.flatten().copied().collect::<Vec<_>>() {
            text.extend_from_slice(&self.store.read_piece(piece).await?);
        }
        blocking("read a list", move || FileEntry::decode_all(&text)).await
    }

    /// Searches for damaged pieces, and moves them away.
    ///
    /// # Errors
    /// [`Error::Mismatch`] or [`Error::NotFound`] for the first one, or an error of the store.
    pub async fn check(&self) -> Result<(), Error> {
        match &self.list {
            Some(list) => self.store.verify(&self.digest, list).await,
            None => Ok(()),
        }
    }
}
