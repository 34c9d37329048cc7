//! A store in a temporary folder, and content for it.

use std::collections::BTreeMap;
use std::fs;
use std::os::unix::fs::{PermissionsExt, symlink};
use std::path::{Path, PathBuf};
use std::sync::Mutex;
use std::time::{Duration, SystemTime};

use bytes::Bytes;
use futures::future::BoxFuture;
use futures::stream::BoxStream;
use futures::{StreamExt, TryStreamExt};
use meson_artifacts::{
    BlobRef, BlobSink, BlobStore, Catalog, Collector, Digest, Error, Fact, Links, PendingUpload,
    StoreConfig, Stores, send,
};
use tempfile::TempDir;

/// A store, and the folder of the test that contains it.
pub(crate) struct Fixture {
    pub(crate) store: BlobStore,
    pub(crate) folder: TempDir,
}

pub(crate) fn fixture() -> Fixture {
    let folder = TempDir::new().unwrap();
    let url = format!("file://{}/store", folder.path().display());
    let store = BlobStore::open(&StoreConfig::new(url)).unwrap();
    Fixture { store, folder }
}

impl Fixture {
    pub(crate) fn path(&self, name: &str) -> PathBuf {
        self.folder.path().join(name)
    }

    /// Returns the file of a blob in the store.
    pub(crate) fn blob(&self, digest: &Digest) -> PathBuf {
        let hex = digest.to_hex();
        self.path("store/blobs/sha256")
            .join(&hex[..2])
            .join(&hex[2..])
    }
}

/// Joins the pieces of an upload.
#[derive(Default)]
struct Joined(Mutex<Vec<u8>>);

impl BlobSink for Joined {
    fn parallel(&self) -> usize {
        1
    }

    fn begin(&self, _: u64) {}

    async fn put(&self, _: Digest, content: Bytes) -> Result<(), Error> {
        self.0.lock().unwrap().extend_from_slice(&content);
        Ok(())
    }

    async fn put_piece(&self, digest: Digest, content: Bytes) -> Result<(), Error> {
        self.put(digest, content).await
    }

    async fn put_list(&self, _: &BlobRef, _: Bytes) -> Result<(), Error> {
        Ok(())
    }
}

/// Stores a file or a directory as one object.
pub(crate) async fn upload(store: &BlobStore, path: &Path) -> Result<BlobRef, Error> {
    let blob = PendingUpload::read(path, Links::Keep).await?.blob();
    let joined = Joined::default();
    send(&joined, path, Links::Keep).await?;
    let mut content = joined.0.into_inner().unwrap();
    // The list of the files of a directory follows its content.
    content.truncate(blob.bytes as usize);
    let blocks: Vec<Result<Bytes, Error>> = content
        .chunks(1 << 20)
        .map(|it| Ok(Bytes::copy_from_slice(it)))
        .collect();
    let blocks = futures::stream::iter(blocks);
    store.receive(&blob.digest, blob.bytes, blocks).await?;
    Ok(blob)
}

/// Returns `None` if NFS has deleted a folder during a request. Meson repeats such a request. Any other error fails the test.
pub(crate) fn unless_stale<T>(result: Result<T, Error>) -> Option<T> {
    match result {
        Err(error) if format!("{error:?}").contains("StaleNetworkFileHandle") => {
            assert!(error.is_retryable(), "{error}");
            None
        }
        result => Some(result.unwrap()),
    }
}

/// Reads a blob without verifying it.
pub(crate) async fn read(store: &BlobStore, digest: &Digest) -> Result<Vec<u8>, Error> {
    let blocks: Vec<Bytes> = store.stream(digest, 0..u64::MAX).try_collect().await?;
    Ok(blocks.concat())
}

/// Returns bytes that depend on `seed` and cannot be compressed.
pub(crate) fn noise(bytes: usize, seed: u64) -> Bytes {
    let mut state = seed.wrapping_mul(0x9e37_79b9_7f4a_7c15) | 1;
    let mut noise = Vec::with_capacity(bytes + 8);
    while noise.len() < bytes {
        // xorshift64: Marsaglia, "Xorshift RNGs", 2003.
        state ^= state << 13;
        state ^= state >> 7;
        state ^= state << 17;
        noise.extend_from_slice(&state.to_le_bytes());
    }
    noise.truncate(bytes);
    noise.into()
}

/// Returns the permissions and the content of everything below a folder, by path.
pub(crate) fn tree(root: &Path) -> BTreeMap<String, String> {
    let mut found = BTreeMap::new();
    let mut folders = vec![root.to_owned()];
    while let Some(folder) = folders.pop() {
        for entry in fs::read_dir(&folder).unwrap() {
            let path = entry.unwrap().path();
            let meta = fs::symlink_metadata(&path).unwrap();
            let mode = meta.permissions().mode() & 0o777;
            let line = if meta.is_symlink() {
                format!("-> {}", fs::read_link(&path).unwrap().display())
            } else if meta.is_dir() {
                folders.push(path.clone());
                format!("{mode:o}/")
            } else {
                format!("{mode:o} {}", Digest::of(&fs::read(&path).unwrap()))
            };
            found.insert(path.strip_prefix(root).unwrap().display().to_string(), line);
        }
    }
    found
}

pub(crate) fn write(path: &Path, content: impl AsRef<[u8]>, mode: u32) {
    fs::create_dir_all(path.parent().unwrap()).unwrap();
    fs::write(path, content).unwrap();
    fs::set_permissions(path, fs::Permissions::from_mode(mode)).unwrap();
}

/// Creates a folder with every kind of entry that can be stored.
pub(crate) fn model_folder(root: &Path) {
    write(&root.join("model.bin"), noise(300_000, 1), 0o644);
    write(&root.join("bin/run.sh"), "#!/bin/sh\necho hello\n", 0o755);
    write(&root.join("secret"), "s", 0o600);
    write(&root.join("empty"), "", 0o644);
    write(
        &root.join(format!("deep/{}/x", "long-name-".repeat(15))),
        "deep",
        0o644,
    );
    write(&root.join("ünïcödé file"), "text", 0o644);
    fs::create_dir(root.join("nothing")).unwrap();
    symlink("../model.bin", root.join("bin/model")).unwrap();
    symlink("bin/run.sh", root.join("run")).unwrap();
    symlink("no/such/file", root.join("dangling")).unwrap();
}

/// A catalog without references, in which one blob has been idle since this time.
pub(crate) struct Idle(pub(crate) Digest, pub(crate) SystemTime);

impl Catalog for Idle {
    fn facts(&self) -> BoxStream<'_, Result<Vec<(Digest, Fact)>, Error>> {
        futures::stream::iter([Ok(vec![(self.0, Fact::Idle(self.1))])]).boxed()
    }

    fn mark(&self, _: Vec<Digest>, _: Vec<Digest>) -> BoxFuture<'_, Result<(), Error>> {
        Box::pin(async { Ok(()) })
    }
}

impl Idle {
    /// Runs the collector of each store. Returns whether one has deleted anything.
    pub(crate) async fn collect(&self, stores: &Stores) -> bool {
        let mut has_deleted = false;
        for store in stores.all() {
            let collector = Collector {
                store,
                stores,
                catalog: self,
                scratch: &std::env::temp_dir(),
            };
            has_deleted |= collector
                .free_idle(self.1, Duration::ZERO)
                .await
                .unwrap()
                .objects
                > 0;
        }
        has_deleted
    }
}

pub(crate) async fn delete_unchanged(
    store: &BlobStore,
    digest: &Digest,
    since: SystemTime,
) -> bool {
    Idle(*digest, since).collect(&store.clone().into()).await
}
