//! The connection to an object store. Only this file, `clouds.rs`, `external.rs`, `proxy.rs`, `upload.rs` and `signing.rs`
//! use the `object_store` crate.
//!
//! It hides the differences between stores. The tests in `tests/it/conformance` list them.

use std::collections::HashMap;
use std::fs::DirBuilder;
use std::io::ErrorKind;
use std::ops::Range;
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path as FsPath, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, SystemTime};

use bytes::Bytes;
use futures::stream::BoxStream;
use futures::{StreamExt, TryStreamExt};
use object_store::local::LocalFileSystem;
use object_store::path::Path;
use object_store::{ObjectMeta, ObjectStore, ObjectStoreExt, PutMode, PutOptions, PutPayload};
use tokio::sync::{OnceCell, watch};
use tokio::time::Instant;

use crate::clouds::{Bucket, Signing};
use crate::config::StoreConfig;
use crate::digest::Digest;
use crate::error::{Error, blocking};
use crate::gate::{self, Gate, ID_OBJECT, StoreId};
use crate::locks::DigestLocks;
use crate::nfs;
use crate::recent::UnreadSegments;

/// For this time, an object of a bucket is not written again with equal content.
pub(crate) const YOUNG_FOR: Duration = Duration::from_secs(3);

/// An entry of a listing.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Object {
    /// The path below the prefix of the store.
    pub path: String,
    pub bytes: u64,
    /// The time of the last upload, by the clock of the store. In a bucket, it has whole seconds.
    pub modified: SystemTime,
}

impl Object {
    fn new(path: String, meta: &ObjectMeta, is_bucket: bool) -> Self {
        // MinIO, Ceph and Google list milliseconds, but the header `Last-Modified` has none.
        let fraction = match is_bucket {
            true => meta.last_modified.timestamp_subsec_nanos(),
            false => 0,
        };
        Self {
            path,
            bytes: meta.size,
            modified: SystemTime::from(meta.last_modified) - Duration::new(0, fraction),
        }
    }
}

/// A store, and the prefix of all paths in it.
pub(crate) struct Backend {
    connection: Connection,
    /// `None`: the store has no signed requests, like a folder.
    pub(crate) signing: Option<Signing>,
    /// See [`Bucket`].
    pub(crate) authority: Option<String>,
    prefix: Path,
    /// For error messages.
    pub(crate) url: String,
    /// By the digest of their paths: the small objects that are being written, and the content and time of those that just were.
    writing: DigestLocks,
    young: Mutex<HashMap<Digest, (Digest, Instant)>>,
    pub(crate) unread_segments: UnreadSegments,
}

#[derive(Clone)]
struct Connection {
    client: Client,
    gate: watch::Sender<Gate>,
    url: Arc<str>,
}

#[derive(Clone)]
enum Client {
    Open(Arc<dyn ObjectStore>),
    /// A folder that each request tries to open, until one succeeds.
    Lazy(Arc<(PathBuf, OnceCell<Arc<dyn ObjectStore>>)>),
}

impl Client {
    async fn store(&self) -> Result<&dyn ObjectStore, Error> {
        let (folder, opened) = match self {
            Self::Open(store) => return Ok(&**store),
            Self::Lazy(lazy) => &**lazy,
        };
        let open = || {
            let folder = folder.clone();
            blocking("open a store", move || open_folder(&folder))
        };
        Ok(&**Box::pin(opened.get_or_try_init(open)).await?)
    }
}

impl Connection {
    async fn store(&self) -> Result<&dyn ObjectStore, Error> {
        self.pass_gate().await?;
        self.client.store().await
    }

    /// Does the same for a request that must see what other machines have done in this folder of the store.
    async fn fresh_store(&self, folder: &str) -> Result<&dyn ObjectStore, Error> {
        let store = self.store().await?;
        if let Some(root) = self.folder() {
            let (root, folder) = (root.to_owned(), root.join(folder));
            let refresh = move || {
                nfs::refresh(&root, &folder);
                Ok(())
            };
            blocking("open a folder", refresh).await?;
        }
        Ok(store)
    }

    fn folder(&self) -> Option<&FsPath> {
        self.url.strip_prefix("file://").map(FsPath::new)
    }

    async fn pass_gate(&self) -> Result<(), Error> {
        let refused = |problem: String| Error::Refused {
            url: self.url.to_string(),
            problem,
        };
        let expected = gate::pass(&self.gate).await.map_err(refused)?;
        let (Some(expected), Some(folder)) = (expected, self.folder()) else {
            return Ok(());
        };
        let file = folder.join(ID_OBJECT);
        let read = blocking("identify a store", move || match std::fs::read(&file) {
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
            read => read.map(Some).map_err(Error::io("read", &file)),
        });
        let found = read.await?.and_then(|it| serde_json::from_slice(&it).ok());
        match found {
            Some(StoreId { id, .. }) if id == expected => Ok(()),
            _ => Err(refused(
                "the cluster's store is not there any more; mount it again".to_owned(),
            )),
        }
    }
}

/// Creates the folder if it is missing. Blocks the thread.
fn open_folder(folder: &FsPath) -> Result<Arc<dyn ObjectStore>, Error> {
    // Steps of other users may run on this machine. They must not read the store.
    DirBuilder::new()
        .recursive(true)
        .mode(0o700)
        .create(folder)
        .map_err(Error::io("create the folder", folder))?;
    let local = LocalFileSystem::new_with_prefix(folder)
        .map_err(std::io::Error::other)
        .map_err(Error::io("open the folder", folder))?
        .with_fsync(true)
        // Deletes the empty folders that remain when the logs of a run are deleted.
        .with_automatic_cleanup(true);
    Ok(Arc::new(local))
}

impl Backend {
    /// Returns a store with an open gate that signs no requests.
    fn new(client: Client, url: &str, prefix: Path) -> Self {
        Self {
            connection: Connection {
                client,
                gate: watch::Sender::default(),
                url: url.into(),
            },
            signing: None,
            authority: None,
            prefix,
            url: url.to_owned(),
            writing: DigestLocks::default(),
            young: Mutex::default(),
            unread_segments: UnreadSegments::default(),
        }
    }

    /// With `is_lazy`, a folder is not touched before the first request.
    pub(crate) fn open(config: &StoreConfig, is_lazy: bool) -> Result<Self, Error> {
        let problem = |problem: String| Error::Config {
            url: config.shown_url(),
            problem,
        };
        let url = config.url.trim_end_matches('/');
        if let Some(folder) = config.url.strip_prefix("file://") {
            if let Some(name) = config.options.keys().next() {
                return Err(problem(format!(
                    "a folder has no option {name:?}; remove it"
                )));
            }
            let folder = FsPath::new(folder);
            if !folder.is_absolute() {
                return Err(problem(
                    "the path of the folder must be absolute: file:///folder".into(),
                ));
            }
            let client = match is_lazy {
                true => Client::Lazy(Arc::new((folder.to_owned(), OnceCell::new()))),
                false => Client::Open(open_folder(folder)?),
            };
            return Ok(Self::new(client, url, Path::default()));
        }
        let (bucket, prefix) = Bucket::open(config, true).map_err(problem)?;
        Ok(Self {
            signing: bucket.signing,
            authority: bucket.authority,
            ..Self::new(Client::Open(bucket.store), url, prefix)
        })
    }

    pub(crate) async fn store(&self) -> Result<&dyn ObjectStore, Error> {
        self.connection.store().await
    }

    /// Returns the store for a request that reads or deletes this object.
    async fn store_with(&self, object: &str) -> Result<&dyn ObjectStore, Error> {
        let (folder, _) = object.rsplit_once('/').unwrap_or_default();
        self.connection.fresh_store(folder).await
    }

    pub(crate) fn gate(&self) -> &watch::Sender<Gate> {
        &self.connection.gate
    }

    /// Fails if a write that has just ended may have gone to another place than the store.
    pub(crate) async fn confirm_write(&self) -> Result<(), Error> {
        self.connection.pass_gate().await
    }

    /// Returns the same store without its gate, for the objects that identify it. It signs no requests.
    pub(crate) fn ungated(&self) -> Self {
        let client = self.connection.client.clone();
        Self::new(client, &self.url, self.prefix.clone())
    }

    /// Returns the folder of a `file://` store.
    pub(crate) fn folder(&self) -> Option<&FsPath> {
        self.connection.folder()
    }

    /// Returns the URL of an object, for error messages.
    pub(crate) fn location(&self, object: &str) -> String {
        format!("{}/{object}", self.url)
    }

    pub(crate) fn path(&self, object: &str) -> Path {
        let parts = object.split('/').map(Into::into);
        self.prefix.parts().chain(parts).collect()
    }

    /// Returns a function that adds the action and the object to an error of the store.
    pub(crate) fn failed(
        &self,
        action: &'static str,
        object: &str,
    ) -> impl FnOnce(object_store::Error) -> Error {
        let (object, store) = (object.to_owned(), self.url.clone());
        move |error| match error {
            object_store::Error::NotFound { .. } => Error::NotFound { object, store },
            source => Error::Store {
                action,
                object,
                store,
                source: Box::new(source),
            },
        }
    }

    pub(crate) async fn put(&self, object: &str, bytes: Bytes) -> Result<(), Error> {
        self.store()
            .await?
            .put(&self.path(object), PutPayload::from_bytes(bytes))
            .await
            .map_err(self.failed("write", object))?;
        self.confirm_write().await
    }

    /// Writes an object unless it exists. Returns whether it was written. A repeated request may find its own object.
    pub(crate) async fn create(&self, object: &str, bytes: Bytes) -> Result<bool, Error> {
        let options = PutOptions::from(PutMode::Create);
        let (store, path) = (self.store().await?, self.path(object));
        match store.put_opts(&path, bytes.into(), options).await {
            Ok(_) => self.confirm_write().await.map(|()| true),
            Err(object_store::Error::AlreadyExists { source, .. }) => {
                match self.head(object).await? {
                    Some(_) => Ok(false),
                    // S3 also reports a conflict with another request that is in progress, and may fail:
                    // https://docs.aws.amazon.com/AmazonS3/latest/userguide/conditional-writes.html
                    None => Err(Error::Store {
                        action: "write",
                        object: object.to_owned(),
                        store: self.url.clone(),
                        source,
                    }),
                }
            }
            Err(error) => Err(self.failed("write", object)(error)),
        }
    }

    pub(crate) async fn get(&self, object: &str) -> Result<Bytes, Error> {
        let store = self.store_with(object).await?;
        let get = async { store.get(&self.path(object)).await?.bytes().await };
        get.await.map_err(self.failed("read", object))
    }

    /// Does the same, but returns `None` if the object does not exist.
    pub(crate) async fn find(&self, object: &str) -> Result<Option<Bytes>, Error> {
        match self.get(object).await {
            Err(Error::NotFound { .. }) => Ok(None),
            read => read.map(Some),
        }
    }

    pub(crate) async fn get_range(&self, object: &str, range: Range<u64>) -> Result<Bytes, Error> {
        self.store_with(object)
            .await?
            .get_range(&self.path(object), range)
            .await
            .map_err(self.failed("read", object))
    }

    /// Runs `write`, unless this process has just written the same content to this object of a bucket. Google allows one write a
    /// second to an object, and the runs of one project have equal lists.
    pub(crate) async fn unless_young(
        &self,
        object: &str,
        content: Digest,
        bytes: u64,
        write: impl Future<Output = Result<(), Error>>,
    ) -> Result<(), Error> {
        if self.folder().is_some() {
            return write.await;
        }
        let key = Digest::of(object.as_bytes());
        let _turn = self.writing.lock(key).await;
        let young = || {
            let mut young = self.young.lock().unwrap_or_else(PoisonError::into_inner);
            young.retain(|_, (_, at)| at.elapsed() < YOUNG_FOR);
            young
        };
        let is_young = young().get(&key).is_some_and(|it| it.0 == content);
        if is_young && self.size(object).await? == Some(bytes) {
            return Ok(());
        }
        // The store cannot give the object an earlier time.
        let began = Instant::now();
        write.await?;
        young().insert(key, (content, began));
        Ok(())
    }

    /// Returns `None` if the object does not exist.
    pub(crate) async fn head(&self, object: &str) -> Result<Option<Object>, Error> {
        match self
            .store_with(object)
            .await?
            .head(&self.path(object))
            .await
        {
            Ok(meta) => Ok(Some(Object::new(
                object.to_owned(),
                &meta,
                self.folder().is_none(),
            ))),
            Err(object_store::Error::NotFound { .. }) => Ok(None),
            Err(error) => Err(self.failed("read the size or age of", object)(error)),
        }
    }

    /// Returns the size of an object, or `None` if it does not exist.
    pub(crate) async fn size(&self, object: &str) -> Result<Option<u64>, Error> {
        Ok(self.head(object).await?.map(|it| it.bytes))
    }

    /// Returns when an object was last written, by the clock of the store, or `None` if it does not exist.
    pub(crate) async fn modified(&self, object: &str) -> Result<Option<SystemTime>, Error> {
        Ok(self.head(object).await?.map(|it| it.modified))
    }

    /// Deletes an object. Succeeds if it does not exist.
    pub(crate) async fn delete(&self, object: &str) -> Result<(), Error> {
        match self
            .store_with(object)
            .await?
            .delete(&self.path(object))
            .await
        {
            Ok(()) | Err(object_store::Error::NotFound { .. }) => Ok(()),
            Err(error) => Err(self.failed("delete", object)(error)),
        }
    }

    /// Lists the objects in a folder and below it, in no order. With `after`, only those with a greater path.
    pub(crate) fn list(
        &self,
        folder: &str,
        after: Option<&str>,
    ) -> BoxStream<'static, Result<Object, Error>> {
        let path = self.path(folder);
        let (connection, offset) = (self.connection.clone(), after.map(|it| self.path(it)));
        let (opened, is_bucket) = (folder.to_owned(), self.folder().is_none());
        let listed = async move {
            let store = connection.fresh_store(&opened).await.map_err(|error| {
                object_store::Error::Generic {
                    store: "folder",
                    source: Box::new(error),
                }
            })?;
            Ok::<_, object_store::Error>(match offset {
                Some(offset) => store.list_with_offset(Some(&path), &offset),
                None => store.list(Some(&path)),
            })
        };
        let listed = futures::stream::once(listed).try_flatten().boxed();
        let (prefix, after) = (self.prefix.clone(), after.unwrap_or_default().to_owned());
        let (folder, store) = (folder.to_owned(), self.url.clone());
        listed
            .map_ok(move |meta| {
                let parts = meta.location.prefix_match(&prefix).into_iter().flatten();
                let parts = Vec::from_iter(parts.map(|part| part.as_ref().to_owned()));
                Object::new(parts.join("/"), &meta, is_bucket)
            })
            // A folder that is deleted during the listing has no path. Some stores ignore `after`.
            .try_filter(move |object| {
                std::future::ready(object.path > after && !nfs::is_deleted(&object.path))
            })
            .filter_map(move |listed| {
                std::future::ready(match listed {
                    Err(object_store::Error::NotFound { .. }) => None,
                    Err(error) => Some(Err(Error::Store {
                        action: "list",
                        object: folder.clone(),
                        store: store.clone(),
                        source: Box::new(error),
                    })),
                    Ok(object) => Some(Ok(object)),
                })
            })
            .boxed()
    }
}
