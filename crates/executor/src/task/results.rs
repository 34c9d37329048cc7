//! Stores the files that an attempt returns, and keeps the large ones in the cache for the next steps.

use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use meson_artifacts::{BlobRef, Error, Linkable, Wanted, send};
use meson_core::expression::ArtifactRef;
use meson_core::units::Bytes;
use nix::unistd::Uid;

use super::Attempt;
use crate::attempt::layout::Layout;
use crate::client::downloads::scope;
use crate::client::uploads::Outputs;
use crate::failure::TaskFailure;
use crate::setup::storage::{SHARED_FROM_BYTES, now};

/// The stored files of an attempt.
pub(super) struct Results<'a> {
    attempt: &'a Attempt<'a>,
    /// That of the step.
    layout: &'a Layout,
    /// The files that move to the cache at the end. Until then, they can also be a part of a folder.
    movable: Vec<(PathBuf, Wanted)>,
}

impl<'a> Results<'a> {
    pub(super) fn new(attempt: &'a Attempt<'a>, layout: &'a Layout) -> Self {
        Self {
            attempt,
            layout,
            movable: Vec::new(),
        }
    }

    /// Stores a file or a directory as an artifact. It is durable when this returns.
    pub(super) async fn store(
        &mut self,
        name: &str,
        path: &Path,
    ) -> Result<ArtifactRef, TaskFailure> {
        let stored = self.upload(name, path).await;
        self.attempt.coordinators.meter().finish();
        let blob = stored.map_err(|error: Error| {
            let message = format!("cannot store artifact {name}: {error}");
            match &error {
                Error::Unsafe { .. } | Error::TooLarge { .. } => TaskFailure::permanent(message),
                Error::Changed { .. } => TaskFailure::bad_result(message),
                other => TaskFailure::infrastructure(message).retryable(other.is_retryable()),
            }
        })?;
        self.attempt.workdir.mark_stored(path);
        if let Ok(inside) = path.strip_prefix(self.layout.work()) {
            let mut observation = self.attempt.files.observation();
            observation.note_result(&inside.to_string_lossy());
        }
        Ok(ArtifactRef {
            name: name.to_owned(),
            digest: blob.digest.to_string(),
            bytes: Bytes(blob.bytes),
            directory: blob.is_directory(),
        })
    }

    async fn upload(&mut self, name: &str, path: &Path) -> Result<BlobRef, Error> {
        let (outputs, storage) = (
            Outputs(self.attempt.coordinators),
            &self.attempt.context.storage,
        );
        let wanted = |blob: &BlobRef| Wanted::new(blob, name, &scope(self.attempt.payload));
        let own = self.own_file(path);
        if let Some(own) = own.as_ref().filter(|_| storage.is_beside_store) {
            let file = Linkable::read(own, now()).await?;
            if let Some(target) = outputs.local_file(&file.blob).await {
                self.movable.push((own.clone(), wanted(&file.blob)));
                match file.link(target).await {
                    Ok(()) => return Ok(file.blob),
                    Err(error) => tracing::warn!(%error, "cannot link an output into the store"),
                }
            }
        }
        let blob = send(&outputs, path, self.layout.links()).await?;
        let own = own.filter(|_| storage.keeps(blob.bytes));
        self.movable.extend(own.map(|own| (own, wanted(&blob))));
        Ok(blob)
    }

    /// Returns the real path of a large file that only this attempt can change. Its processes have ended.
    fn own_file(&self, path: &Path) -> Option<PathBuf> {
        // A warm process or a dynamic function may still have the file open.
        let path = path.canonicalize().ok().filter(|_| {
            self.attempt.home.is_none() && self.attempt.payload.spec.dynamic.is_none()
        })?;
        let meta = fs::metadata(&path).ok()?;
        let is_own = meta.is_file() && meta.nlink() == 1 && meta.uid() == Uid::effective().as_raw();
        let is_inside = path.starts_with(self.layout.root().canonicalize().ok()?);
        (is_own && is_inside && meta.len() >= SHARED_FROM_BYTES).then_some(path)
    }

    /// Moves files to the cache, after all are stored.
    pub(super) async fn keep(self) {
        let cache = &self.attempt.context.storage.cache;
        for (path, wanted) in &self.movable {
            if let Err(error) = cache.adopt(wanted.clone(), path.clone(), now()).await {
                tracing::debug!(%error, "cannot move an output to the cache");
            }
        }
    }
}

impl Drop for Results<'_> {
    /// The folder of a failed attempt stays for its user, who must not change the store through a link in it.
    fn drop(&mut self) {
        for (path, _) in &self.movable {
            if fs::metadata(path).is_ok_and(|it| it.nlink() > 1) {
                let _ = fs::remove_file(path);
            }
        }
    }
}
