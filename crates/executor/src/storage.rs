//! Bundles and artifacts on this agent. Both are downloaded once, verified and cached for later attempts.

use std::fs;
use std::io::{self, Read};
use std::os::unix::fs::{DirBuilderExt, MetadataExt, PermissionsExt};
use std::path::{Path, PathBuf};
use std::sync::OnceLock;
use std::time::SystemTime;

use meson_artifacts::{
    BlobRef, BlobSource, BlobStore, Cache, Digest, DigestLocks, Error, Links, PendingUpload,
    SharedFolder, SharedFolders, StoreConfig, bundle,
};
use meson_core::expression::ArtifactRef;
use meson_core::units::Bytes;
use meson_protocol::task::StoreLocation;
use nix::unistd::Uid;

use crate::coordinators::Coordinators;
use crate::failure::TaskFailure;
use crate::settings::Settings;
use crate::transfers;

/// The number of bundles that an executor leaves in the cache when it starts.
const KEPT_BUNDLES: usize = 100;

/// The bundles and artifacts in the cache folder of this agent.
#[derive(Debug)]
pub struct Storage {
    artifacts: Cache,
    /// Unpacked directories of this user.
    shared: PathBuf,
    opened: OnceLock<SharedFolders>,
    limit_bytes: u64,
    bundles: PathBuf,
    /// Held while a bundle is downloaded.
    bundle_locks: DigestLocks,
}

impl Storage {
    /// # Errors
    /// The folder cannot be created.
    pub fn open(settings: &Settings) -> Result<Self, Error> {
        let lasting = settings.lasting_cache.as_ref().and_then(|folder| {
            let warn = |error: &_| tracing::warn!(folder = %folder.display(), %error, "cannot use the lasting cache");
            own_folder(folder).inspect_err(warn).ok()
        });
        let cache = lasting.as_ref().unwrap_or(&settings.cache);
        delete_old_bundles(&cache.join("bundles"));
        Ok(Self {
            artifacts: Cache::open(&cache.join("artifacts"), settings.cache_bytes)?,
            limit_bytes: settings.cache_bytes,
            shared: cache.join(format!("folders-{}", Uid::effective())),
            opened: OnceLock::new(),
            bundles: cache.join("bundles"),
            bundle_locks: DigestLocks::default(),
        })
    }

    /// Copies an artifact to `path`. A file is read-only there. `now` is stored as the time of its last use.
    ///
    /// # Errors
    /// The artifact is not in the store or is damaged, or the store is unreachable.
    pub async fn fetch(
        &self,
        source: &impl BlobSource,
        artifact: &ArtifactRef,
        path: &Path,
        now: SystemTime,
    ) -> Result<(), TaskFailure> {
        let failed = |error: String| {
            let name = &artifact.name;
            TaskFailure::infrastructure(format!("cannot fetch artifact {name}: {error}"))
        };
        let blob = BlobRef::from_parts(&artifact.digest, artifact.bytes.0, artifact.directory)
            .map_err(|error| failed(error.to_string()).retryable(false))?;
        self.artifacts
            .copy_to(source, &blob, path, now)
            .await
            .map_err(|error| failed(error.to_string()).retryable(error.is_retryable()))?;
        if !artifact.directory {
            let mode = if is_program(path) { 0o555 } else { 0o444 };
            let _ = fs::set_permissions(path, fs::Permissions::from_mode(mode));
        }
        Ok(())
    }

    /// Returns a folder with the content of a directory artifact. All tasks of this user read the same files.
    ///
    /// # Errors
    /// As for [`Self::fetch`].
    pub async fn share(
        &self,
        source: &impl BlobSource,
        artifact: &ArtifactRef,
        now: SystemTime,
    ) -> Result<SharedFolder, TaskFailure> {
        let failed = |error: Error| {
            let name = &artifact.name;
            TaskFailure::infrastructure(format!("cannot fetch artifact {name}: {error}"))
                .retryable(error.is_retryable())
        };
        let blob = BlobRef::from_parts(&artifact.digest, artifact.bytes.0, artifact.directory);
        let blob = blob.map_err(|error| {
            TaskFailure::infrastructure(format!("cannot fetch an artifact: {error}"))
                .retryable(false)
        })?;
        if self.opened.get().is_none() {
            let user = Uid::effective().as_raw();
            let opened = SharedFolders::open(&self.shared, user, self.limit_bytes);
            // Tasks run on one thread, so there is no other value yet.
            let _ = self.opened.set(opened.map_err(failed)?);
        }
        let Some(shared) = self.opened.get() else {
            return Err(TaskFailure::infrastructure("the executor is shutting down"));
        };
        shared.get(source, &blob, now).await.map_err(failed)
    }

    /// Unpacks a bundle to the empty folder `into`.
    ///
    /// # Errors
    /// No coordinator sends the bundle, or it is damaged.
    pub async fn unpack_bundle(
        &self,
        digest: &str,
        coordinators: &Coordinators,
        into: &Path,
    ) -> Result<(), TaskFailure> {
        let failed = |error: String| {
            TaskFailure::infrastructure(format!(
                "cannot unpack the workflow's files (bundle {digest}): {error}"
            ))
        };
        let expected: Digest = digest
            .parse()
            .map_err(|error| failed(format!("{error}")).retryable(false))?;
        let file = self.bundles.join(expected.to_hex());
        let lock = self.bundle_locks.lock(expected).await;
        let cached = file.clone();
        let cached = blocking(move || {
            fs::read(&cached)
                .ok()
                .filter(|bytes| bundle::verify(&expected, bytes).is_ok())
        })
        .await?;
        let bytes = match cached {
            Some(bytes) => bytes::Bytes::from(bytes),
            None => {
                let limit = usize::try_from(bundle::MAX_BUNDLE_BYTES).unwrap_or(usize::MAX);
                let bytes = coordinators.bundle(digest, limit).await?;
                bundle::verify(&expected, &bytes).map_err(|error| failed(error.to_string()))?;
                let copy = bytes.clone();
                // The task can run without the cache.
                if let Err(error) = blocking(move || bundle::save(&copy, &file)).await? {
                    tracing::warn!(%error, "cannot cache a bundle");
                }
                bytes
            }
        };
        drop(lock);
        let into = into.to_owned();
        blocking(move || bundle::unpack(&bytes, &into))
            .await?
            .map_err(|error| failed(error.to_string()).retryable(error.is_retryable()))
    }
}

/// Returns a folder in `parent` that only this user can read. Steps of other users may run on the agent.
fn own_folder(parent: &Path) -> io::Result<PathBuf> {
    let user = Uid::effective().as_raw();
    let folder = parent.join(format!("user-{user}"));
    fs::create_dir_all(parent)?;
    fs::DirBuilder::new()
        .recursive(true)
        .mode(0o700)
        .create(&folder)?;
    let found = fs::symlink_metadata(&folder)?;
    if !found.is_dir() || found.uid() != user || found.mode() & 0o077 != 0 {
        let problem = format!("{} is not private; delete it", folder.display());
        return Err(io::Error::other(problem));
    }
    Ok(folder)
}

/// A bundle that cannot be deleted only takes space, and a missing one is downloaded again.
fn delete_old_bundles(folder: &Path) {
    let entries = fs::read_dir(folder).into_iter().flatten().flatten();
    let with_time = |it: fs::DirEntry| Some((it.metadata().ok()?.modified().ok()?, it.path()));
    let mut bundles: Vec<_> = entries.filter_map(with_time).collect();
    bundles.sort();
    for (_, file) in bundles.iter().rev().skip(KEPT_BUNDLES) {
        let _ = fs::remove_file(file);
    }
}

/// Opens the artifact store if the coordinator has sent its address, as release 0.1 does. Returns `None` if the
/// coordinators provide the artifacts.
///
/// # Errors
/// The store cannot be opened.
pub fn open_directly(location: &StoreLocation) -> Result<Option<BlobStore>, TaskFailure> {
    if location.url.is_empty() {
        return Ok(None);
    }
    let config = StoreConfig {
        url: location.url.clone(),
        options: location.options.clone(),
    };
    BlobStore::open(&config).map(Some).map_err(|error| {
        TaskFailure::infrastructure(error.to_string()).retryable(error.is_retryable())
    })
}

/// Stores a file or a directory as an artifact. It is durable when this returns.
///
/// # Errors
/// The content cannot be read, or no coordinator accepts it.
pub async fn upload(
    coordinators: &Coordinators,
    location: &StoreLocation,
    name: &str,
    path: &Path,
    links: Links,
) -> Result<ArtifactRef, TaskFailure> {
    let store = open_directly(location)?;
    let stored = async {
        let content = PendingUpload::read(path, links).await?;
        match &store {
            Some(store) => store.put(&content).await?,
            None => transfers::upload(coordinators, &content).await?,
        }
        Ok(content.blob())
    };
    let blob = stored.await.map_err(|error: Error| {
        let message = format!("cannot store artifact {name}: {error}");
        match &error {
            Error::Unsafe { .. } | Error::TooLarge { .. } => TaskFailure::permanent(message),
            Error::Changed { .. } => TaskFailure::step(message),
            other => TaskFailure::infrastructure(message).retryable(other.is_retryable()),
        }
    })?;
    Ok(ArtifactRef {
        name: name.to_owned(),
        digest: blob.digest.to_string(),
        bytes: Bytes(blob.bytes),
        directory: blob.is_directory(),
    })
}

/// Returns whether Linux can run a file. The store keeps no permissions for single files.
fn is_program(path: &Path) -> bool {
    let mut start = [0; 4];
    let read = fs::File::open(path).and_then(|mut file| file.read_exact(&mut start));
    read.is_ok() && (start.starts_with(b"#!") || start == *b"\x7fELF")
}

pub(crate) async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, TaskFailure> {
    tokio::task::spawn_blocking(work).await.map_err(|error| {
        TaskFailure::infrastructure(format!("the executor is shutting down: {error}"))
    })
}
