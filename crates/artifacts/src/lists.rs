//! Stores and reads the [lists of pieces](crate::pieces). A list and its pieces are in the same [area](crate::areas).
//!
//! ```text
//!  lists/sha256/ab/cdef…      the list of the blob with this digest
//!  damaged/sha256/ab/cdef…    a piece that did not have its digest
//! ```

use std::sync::Arc;

use bytes::Bytes;
use futures::TryStreamExt;
use tokio::time::Instant;

use crate::deleting::CHECKS_VALID_FOR;
use crate::digest::Digest;
use crate::error::{Error, blocking};
use crate::hashing::BackgroundHasher;
use crate::pieces::{Piece, PieceList};
use crate::store::{BlobStore, LISTS};

const DAMAGED: &str = "damaged/sha256";
/// Small requests that are sent at a time.
const PARALLEL: usize = 32;

impl BlobStore {
    /// Returns the list of a blob in this area, or `None` if it has none.
    pub(crate) async fn read_list(&self, digest: &Digest) -> Result<Option<Arc<PieceList>>, Error> {
        let object = self.object_in(LISTS, digest);
        if let Some(list) = self.lists.get(&object) {
            return Ok(Some(list));
        }
        let list = self.read_list_at(&object).await?.map(Arc::new);
        self.lists.set(&object, list.clone());
        Ok(list)
    }

    async fn read_list_at(&self, object: &str) -> Result<Option<PieceList>, Error> {
        match self.backend.find(object).await? {
            Some(bytes) => {
                blocking("read a list", move || PieceList::decode(&bytes).map(Some)).await
            }
            None => Ok(None),
        }
    }

    /// Stores the encoded list of a blob whose pieces are in this area.
    ///
    /// A sender can claim any digest. So the pieces are read first if the list would replace other content.
    ///
    /// # Errors
    /// [`Error::List`], [`Error::MissingPiece`], [`Error::Mismatch`], or an error of the store.
    pub async fn put_list(&self, digest: &Digest, encoded: Bytes) -> Result<(), Error> {
        let list = blocking("read a list", move || PieceList::decode(&encoded)).await?;
        let start = Instant::now();
        self.check_pieces(digest, &list).await?;
        let (object, encoded) = (self.object_in(LISTS, digest), list.encode());
        let is_whole = self.size(digest).await?.is_some();
        if is_whole {
            self.verify(digest, &list).await?;
        }
        let mut is_new = false;
        let (content, bytes) = (Digest::of(&encoded), encoded.len() as u64);
        let write = async {
            is_new = self.backend.create(&object, encoded.clone()).await?;
            if is_new {
                return Ok(());
            }
            if !is_whole && self.backend.get(&object).await? != encoded {
                self.verify(digest, &list).await?;
            }
            // Also renews its age.
            self.backend.put(&object, encoded.clone()).await
        };
        self.backend
            .unless_young(&object, content, bytes, Box::pin(write))
            .await?;
        self.lists.set(&object, None);
        if start.elapsed() > CHECKS_VALID_FOR {
            let checked = self.check_pieces(digest, &list).await;
            if is_new && matches!(checked, Err(Error::MissingPiece { .. })) {
                self.backend.delete(&object).await?;
            }
            checked?;
            self.backend
                .size(&object)
                .await?
                .ok_or(Error::MissingPiece { digest: *digest })?;
        }
        match is_whole {
            // It may be damaged, and readers prefer it.
            true => self.backend.delete(&self.object(digest)).await,
            false => Ok(()),
        }
    }

    /// Fails unless all pieces exist after the [deletions](crate::deleting) in progress.
    async fn check_pieces(&self, digest: &Digest, list: &PieceList) -> Result<(), Error> {
        let digests = list.all().map(|it| it.digest).chain([*digest]).collect();
        self.await_deletions(&digests).await?;
        let exists = |piece: Piece| async move {
            match self.size(&piece.digest).await? == Some(piece.bytes) {
                true => Ok(()),
                false => Err(Error::MissingPiece {
                    digest: piece.digest,
                }),
            }
        };
        let pieces: Vec<_> = list.all().map(Ok).collect();
        futures::stream::iter(pieces)
            .try_for_each_concurrent(PARALLEL, exists)
            .await
    }

    /// Reads all pieces, and compares them with their digests and with that of the blob.
    pub(crate) async fn verify(&self, digest: &Digest, list: &PieceList) -> Result<(), Error> {
        let mut hasher = BackgroundHasher::new("hash a blob");
        let mut damaged = None;
        for piece in &list.content {
            match self.read_piece(*piece).await {
                Ok(bytes) => hasher.write(bytes).await?,
                // One upload must repair all damaged pieces.
                Err(error @ (Error::Mismatch { .. } | Error::NotFound { .. })) => {
                    damaged = damaged.or(Some(error))
                }
                Err(error) => return Err(error),
            }
        }
        let actual = hasher.finish().await?;
        let location = self.backend.location(&self.object_in(LISTS, digest));
        damaged.map_or_else(|| digest.expect(actual, || location), Err)
    }

    /// Returns a verified piece. A damaged piece is moved away, so that the next upload does not skip it.
    pub(crate) async fn read_piece(&self, Piece { digest, .. }: Piece) -> Result<Bytes, Error> {
        let object = self.object(&digest);
        let read = async || {
            let bytes = self.backend.get(&object).await?;
            blocking("hash a piece", move || Ok((Digest::of(&bytes), bytes))).await
        };
        let (mut actual, mut bytes) = read().await?;
        if actual != digest {
            // The damage may have happened on the way.
            (actual, bytes) = read().await?;
        }
        if actual != digest {
            let moved = self.object_in(DAMAGED, &digest);
            tracing::error!(object, moved, "a piece in the store is damaged");
            self.backend.put(&moved, bytes.clone()).await?;
            self.backend.delete(&object).await?;
        }
        digest.expect(actual, || self.backend.location(&object))?;
        Ok(bytes)
    }

    /// Returns `None` also for a damaged list, which no download can use.
    pub(crate) async fn read_usable_list(&self, object: &str) -> Result<Option<PieceList>, Error> {
        match self.read_list_at(object).await {
            Err(error @ Error::List { .. }) => {
                tracing::error!(object, %error, "a list of pieces is damaged");
                Ok(None)
            }
            read => read,
        }
    }
}
