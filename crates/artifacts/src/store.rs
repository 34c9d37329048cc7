//! The blob store.

use std::ops::Range;
use std::path::PathBuf;
use std::sync::Arc;

use bytes::Bytes;
use futures::stream::BoxStream;
use futures::{Stream, StreamExt, TryStreamExt};

use crate::backend::{Backend, Object};
use crate::blob::BlobRef;
use crate::config::StoreConfig;
use crate::digest::Digest;
use crate::error::Error;
use crate::recent::RecentLists;
use crate::upload;

pub(crate) const BLOBS: &str = "blobs/sha256";
pub(crate) const LISTS: &str = "lists/sha256";
const AREAS: &str = ".areas";
/// The size of the requests that [`BlobStore::stream`] sends to the store.
const STREAM_BLOCK_BYTES: u64 = 4 << 20;

/// Blobs in an object store, named by the digest of their content. Cheap to clone.
#[derive(Clone)]
pub struct BlobStore {
    pub(crate) backend: Arc<Backend>,
    place: Arc<str>,
    /// The [area](crate::areas) to read and write. Empty: the common area.
    pub(crate) area: String,
    pub(crate) lists: Arc<RecentLists>,
}

impl BlobStore {
    /// Opens a store. Creates the folder of a `file://` store. Sends no request: see [`Self::check`].
    ///
    /// # Errors
    /// [`Error::Config`], or [`Error::Io`] if the folder cannot be created.
    pub fn open(config: &StoreConfig) -> Result<Self, Error> {
        Self::open_with(config, false)
    }

    /// With `is_lazy`, a folder that fails affects only its requests, like a bucket.
    pub(crate) fn open_with(config: &StoreConfig, is_lazy: bool) -> Result<Self, Error> {
        Ok(Self {
            backend: Arc::new(Backend::open(config, is_lazy)?),
            place: config.place().into(),
            area: String::new(),
            lists: Arc::default(),
        })
    }

    /// Tests the store: creates, lists, reads and deletes a small object, and signs a request. Logs need the conditional
    /// write.
    ///
    /// # Errors
    /// An error of the store.
    pub async fn check(&self) -> Result<(), Error> {
        let object = format!("probe/{}", uuid::Uuid::new_v4().simple());
        let written = Bytes::from_static(b"meson");
        self.backend.create(&object, written.clone()).await?;
        self.backend.list("probe", None).try_next().await?;
        let all = 0..written.len() as u64;
        let read = self.backend.get_range(&object, all).await?;
        self.backend.delete(&object).await?;
        self.check_signing(&object).await?;
        Digest::of(&written).expect(Digest::of(&read), || self.backend.location(&object))
    }

    /// Tests that a conditional write replaces no object, and calls `get` with a signed URL of that object. `None`: the store
    /// signs no requests.
    ///
    /// # Errors
    /// An error of the store, or [`Error::Config`] if it ignores the condition.
    pub async fn check_features<T>(
        &self,
        get: impl AsyncFnOnce(String) -> T,
    ) -> Result<Option<T>, Error> {
        let object = format!("probe/{}", uuid::Uuid::new_v4().simple());
        let create = || self.backend.create(&object, Bytes::from_static(b"meson"));
        create().await?;
        let is_replaced = create().await?;
        let got = match self.check_signing(&object).await? {
            Some(signed) => Some(get(signed.url).await),
            None => None,
        };
        self.backend.delete(&object).await?;
        if is_replaced {
            return Err(Error::Config {
                url: self.url().to_owned(),
                problem: "it ignores If-None-Match; use a store with conditional writes".to_owned(),
            });
        }
        Ok(got)
    }

    /// Returns the file that has a blob, or would have it. `None`: the store is not a folder.
    #[must_use]
    pub fn file_of(&self, digest: &Digest) -> Option<PathBuf> {
        Some(self.backend.folder()?.join(self.object(digest)))
    }

    /// Returns the URL of the store. It has no user and no password.
    #[must_use]
    pub fn url(&self) -> &str {
        &self.backend.url
    }

    /// Returns the URL with its server. It differs for two buckets with the same name.
    #[must_use]
    pub fn place(&self) -> &str {
        &self.place
    }

    /// Returns the certificate authorities of the store in PEM. `None`: it uses those of the system.
    #[must_use]
    pub fn authority(&self) -> Option<String> {
        self.backend.authority.clone()
    }

    /// Returns the same store for another [area](crate::areas). Empty: the common area.
    #[must_use]
    pub fn in_area(&self, key: &str) -> Self {
        Self {
            area: key.to_owned(),
            ..self.clone()
        }
    }

    pub(crate) fn object(&self, digest: &Digest) -> String {
        self.object_in(BLOBS, digest)
    }

    pub(crate) fn object_in(&self, folder: &str, digest: &Digest) -> String {
        match self.area.as_str() {
            "" => Self::common(folder, digest),
            area => format!("{}/{area}", Self::areas_of(folder, digest)),
        }
    }

    /// Returns the folder with the copies of an object outside of the common area.
    pub(crate) fn areas_of(folder: &str, digest: &Digest) -> String {
        Self::common(folder, digest) + AREAS
    }

    fn common(folder: &str, digest: &Digest) -> String {
        let hex = digest.to_hex();
        format!("{folder}/{}/{}", &hex[..2], &hex[2..])
    }

    /// Stores bytes. They are durable when this returns.
    ///
    /// # Errors
    /// An error of the store.
    pub async fn put_bytes(&self, bytes: Bytes) -> Result<BlobRef, Error> {
        let digest = Digest::of(&bytes);
        let size = bytes.len() as u64;
        let object = self.object(&digest);
        let put = self.backend.put(&object, bytes);
        self.backend
            .unless_young(&object, digest, size, put)
            .await?;
        Ok(BlobRef::file(digest, size))
    }

    /// Stores the content of a stream, which must have this digest and length. It is durable when this
    /// returns. After an error, nothing is stored.
    ///
    /// # Errors
    /// [`Error::Mismatch`] or [`Error::TooLarge`] for other content; an error of the stream or of the store.
    pub async fn receive(
        &self,
        digest: &Digest,
        bytes: u64,
        content: impl Stream<Item = Result<Bytes, Error>> + Unpin,
    ) -> Result<(), Error> {
        let object = self.object(digest);
        upload::store(&self.backend, &object, content, *digest, bytes).await
    }

    /// Returns a part of a blob without pieces; see [`Self::locate`] for others. `range` may end after the last byte.
    /// The final receiver verifies the content.
    pub fn stream(
        &self,
        digest: &Digest,
        range: Range<u64>,
    ) -> BoxStream<'static, Result<Bytes, Error>> {
        self.stream_object(self.object(digest), range)
    }

    pub(crate) fn stream_object(
        &self,
        object: String,
        range: Range<u64>,
    ) -> BoxStream<'static, Result<Bytes, Error>> {
        let start = (self.backend.clone(), object, range, false);
        futures::stream::try_unfold(start, |(backend, object, mut range, known)| async move {
            if !known {
                range.end = match backend.size(&object).await? {
                    Some(size) => size.min(range.end),
                    // Returns the error for a missing object.
                    None => return backend.get(&object).await.map(|_| None),
                };
            }
            if range.is_empty() {
                return Ok(None);
            }
            let to = range.end.min(range.start + STREAM_BLOCK_BYTES);
            let bytes = backend.get_range(&object, range.start..to).await?;
            Ok(Some((bytes, (backend, object, to..range.end, true))))
        })
        .boxed()
    }

    /// Returns the size of a blob without pieces, or `None` if it does not exist.
    ///
    /// # Errors
    /// An error of the store.
    pub async fn size(&self, digest: &Digest) -> Result<Option<u64>, Error> {
        self.backend.size(&self.object(digest)).await
    }

    /// Returns whether a bucket has this small object with the right content. Google allows one write a second to an object,
    /// and the iterations of a loop often have equal outputs.
    pub async fn can_skip(&self, digest: &Digest, bytes: u64) -> bool {
        if !self.skips(bytes) || self.size(digest).await.ok() != Some(Some(bytes)) {
            return false;
        }
        let content = self.backend.get(&self.object(digest)).await;
        content.is_ok_and(|it| Digest::of(&it) == *digest)
    }

    pub(crate) fn skips(&self, bytes: u64) -> bool {
        const MAX_BYTES: u64 = 1 << 20;
        self.backend.folder().is_none() && bytes <= MAX_BYTES
    }

    /// Returns the objects of a blob and of its list in all areas.
    pub(crate) async fn copies_of(&self, digest: &Digest) -> Result<Vec<Object>, Error> {
        let mut objects = Vec::new();
        for folder in [BLOBS, LISTS] {
            let copies = self.backend.list(&Self::areas_of(folder, digest), None);
            objects.extend(copies.try_collect::<Vec<_>>().await?);
            objects.extend(self.backend.head(&Self::common(folder, digest)).await?);
        }
        Ok(objects)
    }

    /// Returns the digest and the area of an object in the folder `top`. `None` for other files, like incomplete uploads.
    pub(crate) fn parse<'o>(top: &str, object: &'o str) -> Option<(Digest, &'o str)> {
        let name = object.strip_prefix(top)?;
        let (name, area) = name.split_once(AREAS).unwrap_or((name, ""));
        Some((
            Digest::from_hex(&name.replace('/', ""))?,
            area.trim_start_matches('/'),
        ))
    }

    /// Lists the blobs, pieces and lists of all areas in no order. The 64 digits of each start with `prefix`.
    pub fn list(&self, prefix: &str) -> BoxStream<'static, Result<(Digest, Object), Error>> {
        self.list_in(BLOBS, prefix)
            .chain(self.list_in(LISTS, prefix))
            .boxed()
    }

    fn list_in(
        &self,
        top: &'static str,
        prefix: &str,
    ) -> BoxStream<'static, Result<(Digest, Object), Error>> {
        let folder = match prefix.get(..2) {
            Some(first) => format!("{top}/{first}"),
            None => top.to_owned(),
        };
        let prefix = prefix.to_owned();
        self.backend
            .list(&folder, None)
            .try_filter_map(move |object| {
                let digest = Self::parse(top, &object.path).map(|it| it.0);
                let wanted = digest.filter(|it| it.to_hex().starts_with(&prefix));
                std::future::ready(Ok(wanted.map(|it| (it, object))))
            })
            .boxed()
    }
}
