//! Areas: each owner has its own copy of a blob.
//!
//! ```text
//!  blobs/sha256/ab/cdef…              the common area
//!  blobs/sha256/ab/cdef….areas/KEY    the area KEY
//! ```
//!
//! A blob gets into an area only by an upload of its content. So the areas of a blob show which owners have more than
//! its digest.

use futures::TryStreamExt;

use crate::digest::Digest;
use crate::error::Error;
use crate::store::BlobStore;

/// A blob that exists.
pub struct Located {
    /// Reads the area with the blob.
    pub store: BlobStore,
    pub bytes: u64,
}

impl BlobStore {
    /// Finds a blob in this area, in the common area, or in another area for which `allows` returns true.
    ///
    /// # Errors
    /// An error of the store.
    pub async fn locate(
        &self,
        digest: &Digest,
        allows: impl Fn(&str) -> bool,
    ) -> Result<Option<Located>, Error> {
        let common = Some(self.in_area("")).filter(|_| !self.area.is_empty());
        for store in std::iter::once(self.clone()).chain(common) {
            if let Some(bytes) = store.size(digest).await? {
                return Ok(Some(Located { store, bytes }));
            }
        }
        let mut copies = self.backend.list(&Self::areas_of(digest), None);
        while let Some(copy) = copies.try_next().await? {
            let (_, area) = copy.path.rsplit_once('/').unwrap_or_default();
            if allows(area) {
                let store = self.in_area(area);
                return Ok(Some(Located {
                    store,
                    bytes: copy.bytes,
                }));
            }
        }
        Ok(None)
    }
}
