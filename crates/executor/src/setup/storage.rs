//! Bundles and artifacts on this agent. Both are downloaded once, verified and cached for later attempts.

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::SystemTime;

use meson_artifacts::{Cache, Digest, DigestLocks, Error, bundle, create_private};
use meson_protocol::agent_files::{INPUTS, PARTS};
use nix::sys::statvfs::statvfs;
use nix::unistd::Uid;

use crate::client::coordinators::Coordinators;
use crate::failure::TaskFailure;
use crate::settings::Settings;
use crate::setup::models::ModelCaches;

/// The number of bundles that an executor leaves in the cache when it starts.
const KEPT_BUNDLES: usize = 100;
/// The default size of the cache, unless that is more than a quarter of its disk.
const DEFAULT_CACHE_BYTES: u64 = 20 << 30;
/// The largest cache for the parts of large projects.
const PARTS_BYTES: u64 = 2 << 30;
/// A smaller file is copied as fast as it is shared.
pub(crate) const SHARED_FROM_BYTES: u64 = 1 << 20;

/// The bundles and artifacts in the cache folder of this agent.
#[derive(Debug)]
pub struct Storage {
    pub(crate) cache: Arc<Cache>,
    /// The parts of large projects. They are many, and must not push inputs out of their cache.
    pub(crate) parts: Arc<Cache>,
    /// Whether later attempts use the cache.
    is_reused: AtomicBool,
    /// Whether the store is a folder on this machine, as with `mesond dev`.
    pub(crate) is_beside_store: bool,
    pub(crate) models: ModelCaches,
    /// Has the folders whose path must be the same on each agent.
    pub(crate) fixed: PathBuf,
    bundles: PathBuf,
    /// Held while a bundle is downloaded.
    bundle_locks: DigestLocks,
}

impl Storage {
    /// # Errors
    /// The folder cannot be created.
    pub fn open(settings: &Settings) -> Result<Self, Error> {
        let user = Uid::effective().as_raw();
        let own = |parent: &PathBuf| {
            let folder = parent.join(format!("meson-cache-{user}"));
            create_private(&folder, user).map(|()| folder)
        };
        let warn = |error: &_| tracing::warn!(%error, "cannot use the lasting cache");
        let lasting = settings
            .lasting_cache
            .as_ref()
            .and_then(|it| own(it).inspect_err(warn).ok());
        let is_reused =
            lasting.is_some() || !settings.is_job || !settings.cache.starts_with(&settings.sandbox);
        let folder = lasting.map_or_else(|| own(&settings.cache), Ok)?;
        let disk = statvfs(&folder).map_or(u64::MAX, |it| {
            it.blocks().saturating_mul(it.fragment_size())
        });
        let limit = settings
            .cache_bytes
            .unwrap_or(DEFAULT_CACHE_BYTES.min(disk / 4));
        delete_old_bundles(&folder.join("bundles"));
        Ok(Self {
            cache: Cache::open(&folder.join(INPUTS), user, limit)?,
            parts: Cache::open(&folder.join(PARTS), user, PARTS_BYTES.min(limit / 4))?,
            is_reused: is_reused.into(),
            is_beside_store: settings.shells.is_some() && !settings.is_job,
            models: ModelCaches::new(&folder, settings),
            // All Pods have the same sandbox, and its size is limited.
            fixed: if settings.in_pod {
                &settings.sandbox
            } else {
                &folder
            }
            .join("resuming"),
            bundles: folder.join("bundles"),
            bundle_locks: DigestLocks::default(),
        })
    }

    /// Starts to use the cache of a job, which has become a worker.
    pub(crate) fn expect_reuse(&self) {
        self.is_reused.store(true, Ordering::Relaxed);
    }

    /// Returns whether an artifact of this size is worth a place in the cache.
    pub(crate) fn keeps(&self, bytes: u64) -> bool {
        self.is_reused.load(Ordering::Relaxed) && self.cache.fits(bytes)
    }

    /// Returns a verified bundle.
    ///
    /// # Errors
    /// No coordinator sends the bundle, or it is damaged.
    pub async fn bundle(
        &self,
        digest: &str,
        coordinators: &Coordinators,
    ) -> Result<bytes::Bytes, TaskFailure> {
        let failed = |error: String| failure(digest, &error);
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
        Ok(bytes)
    }
}

fn failure(bundle: &str, cause: &str) -> TaskFailure {
    TaskFailure::infrastructure(format!(
        "cannot unpack the workflow's files (bundle {bundle}): {cause}"
    ))
}

pub(crate) fn not_unpacked(bundle: &str, error: &Error) -> TaskFailure {
    let cause = match error {
        Error::Mismatch { .. } | Error::NotFound { .. } => {
            "a chunk is missing or damaged in the store; submit or deploy the workflow again"
                .to_owned()
        }
        _ => error.to_string(),
    };
    failure(bundle, &cause).retryable(error.is_retryable())
}

#[expect(
    clippy::disallowed_methods,
    reason = "this time is compared with those of files, which come from the same clock"
)]
pub(crate) fn now() -> SystemTime {
    SystemTime::now()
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

pub(crate) async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, TaskFailure> {
    tokio::task::spawn_blocking(work).await.map_err(|error| {
        TaskFailure::infrastructure(format!("the executor is shutting down: {error}"))
    })
}
