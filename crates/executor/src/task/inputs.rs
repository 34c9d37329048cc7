//! Provides the files that an attempt gets: as copies, or read-only from the cache.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};

use meson_artifacts::{BlobRef, BlobSource, Cached, Digest, Error, External, Wanted, fetch_input};
use meson_core::definition::{EARLIER_FILES, KEPT_CHANGES, KEPT_FILES};
use meson_core::expression::ArtifactRef;
use meson_core::run::LaunchKind;

use super::{Attempt, external, file_order, parts};
use crate::attempt::render::{LocalArtifacts, key};
use crate::client::downloads::Inputs;
use crate::client::meter::Direction;
use crate::failure::TaskFailure;
use crate::process::sys::can_protect_folders;
use crate::runtimes::reuse::Python;
use crate::setup::python;
use crate::setup::secrets::Secrets;
use crate::setup::storage::{SHARED_FROM_BYTES, blocking, now};
use crate::telemetry::metrics::SavedCurves;

/// Each shared input needs an open file, and a mount if the step runs as root.
const MAX_SHARED: usize = 64;
/// The files that the package `meson` reads for a function, which does not get their paths.
const READ_BY_LIBRARY: [&str; 2] = [".array.npy", ".table.parquet"];

/// The inputs of an attempt on its agent.
#[derive(Default)]
pub(super) struct Provided {
    pub(super) local: LocalArtifacts,
    /// From the restored checkpoint.
    pub(super) curves: SavedCurves,
    /// The entries of the cache that the step reads. They must be kept until the end of its process.
    shared: Vec<Cached>,
}

/// Returns each whole artifact with its own folder, because two artifacts may have the same name.
///
/// In a warm process, the same artifact has the same path each time, and no other artifact ever has this path.
fn with_folders(
    attempt: &Attempt<'_>,
    all: &[ArtifactRef],
    root: &Path,
) -> Vec<(PathBuf, ArtifactRef)> {
    let whole = |it: &ArtifactRef| it.as_part().map_or_else(|| it.clone(), |(whole, _)| whole);
    let files: BTreeMap<_, _> = all.iter().map(whole).map(|it| (key(&it), it)).collect();
    let place = |(index, artifact): (usize, ArtifactRef)| {
        let name = match attempt.home {
            Some(_) => Digest::of(format!("{:?}", key(&artifact)).as_bytes()).to_hex(),
            None => index.to_string(),
        };
        (root.join(name), artifact)
    };
    files.into_values().enumerate().map(place).collect()
}

/// Returns the folders of the artifacts that an attempt gets as a whole. A copy for a part may be incomplete.
pub(super) fn folders(attempt: &Attempt<'_>) -> BTreeSet<PathBuf> {
    let mut all = attempt.payload.spec.artifacts();
    all.retain(|it| it.as_part().is_none());
    let all = with_folders(attempt, &all, &attempt.layout.inputs());
    all.into_iter().map(|(folder, _)| folder).collect()
}

/// Downloads the artifacts of an attempt.
pub(super) async fn provide(
    attempt: &Attempt<'_>,
    secrets: &Secrets,
) -> Result<Provided, TaskFailure> {
    let (mut provided, all) = (Provided::default(), attempt.payload.spec.artifacts());
    provided
        .add_all(attempt, secrets, &all, &attempt.layout.inputs())
        .await?;
    Ok(provided)
}

impl Provided {
    /// Downloads artifacts of an attempt to folders in `root`.
    pub(super) async fn add_all(
        &mut self,
        attempt: &Attempt<'_>,
        secrets: &Secrets,
        all: &[ArtifactRef],
        root: &Path,
    ) -> Result<(), TaskFailure> {
        let Attempt {
            payload, layout, ..
        } = attempt;
        let is_beside_store = attempt.context.storage.is_beside_store;
        let inputs = Inputs::new(attempt.coordinators, payload, is_beside_store);
        for (folder, artifact) in with_folders(attempt, all, root) {
            let name = file_name(&artifact)?;
            let failed = |error: String| {
                TaskFailure::infrastructure(format!("cannot fetch artifact {name}: {error}"))
            };
            let blob = BlobRef::from_parts(&artifact.digest, artifact.bytes.0, artifact.directory);
            let blob = blob.map_err(|error| failed(error.to_string()).retryable(false))?;
            let is_kept = attempt.home.is_some_and(|it| it.files.has_input(&folder));
            let path = match is_kept {
                true => Ok(folder.join(name)),
                false => self.add(attempt, &inputs, &artifact, &blob, &folder).await,
            };
            let mut path = match path {
                Ok(path) => path,
                Err(error) => {
                    let is_damaged =
                        matches!(error, Error::Mismatch { .. } | Error::NotFound { .. });
                    let cause = if is_damaged {
                        inputs.find_damage(&blob).await
                    } else {
                        None
                    };
                    let remedy = if error.is_disk_full() {
                        "; free some space on this agent, or request `disk`"
                    } else {
                        ""
                    };
                    let message = cause.unwrap_or_else(|| format!("{error}{remedy}"));
                    return Err(failed(message).retryable(error.is_retryable()));
                }
            };
            // Other paths and links lead to the cache.
            if artifact.directory && !is_kept && path.starts_with(&folder) && !folder.is_symlink() {
                file_order::restore(&payload.spec, &artifact, path.clone()).await?;
                let is_applied = payload.spec.inputs.contains_key(EARLIER_FILES)
                    || payload.spec.given.as_ref() == Some(&artifact);
                if name == KEPT_FILES && !is_applied {
                    let _ = fs::remove_file(path.join(KEPT_CHANGES));
                }
            }
            if let Some(data) = external::read(&path) {
                let folder = PathBuf::from(format!("{}-data", folder.display()));
                path = self.add_external(attempt, secrets, &data, &folder).await?;
                if data.is_reference && data.path().is_none() {
                    // A function would take a file's path for one on this machine.
                    self.local.parts.insert(key(&artifact), data.url.into());
                }
            }
            self.local.paths.insert(key(&artifact), path);
        }
        for artifact in all {
            if let Some((whole, _)) = artifact.as_part() {
                // The executor would read a file that a container must not see.
                if whole.name.ends_with(External::ENDING) {
                    return Err(TaskFailure::permanent(
                        "cannot read a part of external data; pass all of it to the step",
                    ));
                }
                if self.local.parts.contains_key(&key(artifact)) {
                    continue;
                }
                let (path, part) = (self.local.path(&whole)?.to_owned(), artifact.clone());
                let for_step = layout.of_step(&payload.spec).for_step(&path);
                let read = blocking(move || parts::read_all(&path, &for_step, &[part])).await??;
                self.local.parts.extend(read.values);
            }
        }
        Ok(())
    }

    /// Returns the path of an artifact for the step.
    async fn add(
        &mut self,
        attempt: &Attempt<'_>,
        source: &impl BlobSource,
        artifact: &ArtifactRef,
        blob: &BlobRef,
        folder: &Path,
    ) -> Result<PathBuf, Error> {
        let (storage, path) = (&attempt.context.storage, folder.join(&artifact.name));
        let mut wanted = Wanted::new(blob, &artifact.name, source.scope());
        let is_packages = python::packages(&attempt.payload.spec).as_ref() == Some(artifact);
        if is_packages && attempt.shared.is_none() {
            wanted.must_be_unchanged = false;
            let packages = storage.cache.get(source, blob, &wanted, now()).await?;
            let path = packages.path().to_owned();
            self.shared.push(packages);
            return Ok(path);
        }
        if storage.keeps(blob.bytes) || (storage.is_beside_store && !blob.is_directory()) {
            match storage.cache.get(source, blob, &wanted, now()).await {
                Ok(cached) => {
                    return self.add_cached(attempt, artifact, cached, path).await;
                }
                Err(error @ Error::Io { .. }) => tracing::warn!(%error, "cannot use the cache"),
                Err(error) => return Err(error),
            }
        }
        fetch_input(source, blob, &path).await.map(|()| path)
    }

    /// Copies no more of an entry of the cache than the step can change.
    async fn add_cached(
        &mut self,
        attempt: &Attempt<'_>,
        artifact: &ArtifactRef,
        cached: Cached,
        path: PathBuf,
    ) -> Result<PathBuf, Error> {
        let spec = &attempt.payload.spec;
        let is_same = |it: &ArtifactRef| it.digest == artifact.digest;
        let mut parts = spec.artifacts();
        parts.retain(is_same);
        let is_unused = !spec.used_artifacts().iter().any(is_same);
        let only_reads = only_reads(attempt, cached.path(), is_unused);
        let has_only_parts = parts.iter().all(|it| it.as_part().is_some());
        parts.retain(|it| {
            it.as_part()
                .is_some_and(|(whole, _)| whole.name == artifact.name)
        });
        // The file in the cache has the same path for each attempt, so it is searched only once.
        let (source, for_step) = (
            cached.path().to_owned(),
            attempt.layout.of_step(spec).for_step(&path),
        );
        if !parts.is_empty()
            && let Ok(Ok(read)) =
                blocking(move || parts::read_all(&source, &for_step, &parts)).await
        {
            self.local.parts.extend(read.values);
            match read.entries.filter(|_| has_only_parts) {
                Some(entries) if entries.is_empty() => return Ok(path),
                Some(entries) if artifact.directory && !only_reads => {
                    return cached.copy_some(&path, Some(entries)).await.map(|()| path);
                }
                _ => {}
            }
        }
        self.place(cached, artifact.bytes.0, only_reads, path).await
    }

    async fn add_external(
        &mut self,
        attempt: &Attempt<'_>,
        secrets: &Secrets,
        data: &External,
        folder: &Path,
    ) -> Result<PathBuf, TaskFailure> {
        let access = external::access(attempt, secrets);
        if data.is_reference || data.path().is_some() {
            // A container sees the path only if it mounts it, and the executor may see other files there.
            if access.is_on_agent || data.path().is_none() {
                let present = External::read(&data.url, &access).await;
                let data = data.clone();
                blocking(move || data.expect(&present?))
                    .await?
                    .map_err(external::failure)?;
            }
            return Ok(PathBuf::from(&data.url));
        }
        let (storage, meter) = (&attempt.context.storage, attempt.coordinators.meter());
        let download = async |path: PathBuf| {
            meter.start(Direction::Down, data.bytes);
            let parallel = attempt.coordinators.parallel();
            data.download(&access, &path, parallel, |bytes| meter.moved(bytes))
                .await
        };
        let path = folder.join(data.name());
        let placed = async {
            if !storage.keeps(data.bytes) {
                return download(path.clone()).await.map(|()| path);
            }
            let wanted = data.wanted(&crate::client::downloads::scope(attempt.payload));
            let cached = storage.cache.get_with(&wanted, now(), &download).await?;
            let only_reads = only_reads(attempt, cached.path(), false);
            self.place(cached, data.bytes, only_reads, path).await
        };
        placed.await.map_err(external::failure)
    }

    /// Makes an entry of the cache appear at `path`.
    async fn place(
        &mut self,
        cached: Cached,
        bytes: u64,
        only_reads: bool,
        path: PathBuf,
    ) -> Result<PathBuf, Error> {
        let is_shared = bytes >= SHARED_FROM_BYTES
            && self.shared.len() < MAX_SHARED
            && only_reads
            && can_protect_folders();
        // The folder above is the link. So `cp -r` and `find` treat the input like a copy.
        if let Some((entry, link)) = cached
            .path()
            .parent()
            .zip(path.parent())
            .filter(|_| is_shared)
            && symlink(entry, link).is_ok()
        {
            self.local.read_only.push(entry.to_owned());
            self.shared.push(cached);
            return Ok(path);
        }
        cached.copy_to(&path).await.map(|()| path)
    }
}

/// Returns whether a step does not change the file or folder at `path`.
fn only_reads(attempt: &Attempt<'_>, path: &Path, is_unused: bool) -> bool {
    let spec = &attempt.payload.spec;
    // A container and Spark's workers have other users, and do not see the cache.
    if matches!(spec.kind, LaunchKind::Docker { .. }) || attempt.shared.is_some() {
        return false;
    }
    let calls_function = Python::of(spec) == Some(Python::Function);
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    let is_value = |ending: &&str| match path.is_dir() {
        // An artifact in `produces` has the file in a folder.
        true => {
            path.join(format!("{name}{ending}")).is_file()
                && fs::read_dir(path).is_ok_and(|it| it.count() == 1)
        }
        false => name.ends_with(ending),
    };
    is_unused
        || spec.options.read_only_inputs
        || (calls_function && READ_BY_LIBRARY.iter().any(is_value))
}

/// Returns the name of an artifact if it is a file name. The name may come from a step, so it must not lead to another
/// folder.
fn file_name(artifact: &ArtifactRef) -> Result<&str, TaskFailure> {
    let name = artifact.name.as_str();
    if Path::new(name).file_name().is_some_and(|file| file == name) && !name.contains('\0') {
        Ok(name)
    } else {
        Err(TaskFailure::permanent(format!(
            "cannot use artifact {name:?} ({}): its name is not a file name; rename it in the step that produces it",
            artifact.digest
        )))
    }
}

#[cfg(test)]
mod tests {
    use meson_core::units::Bytes;

    use super::*;

    #[test]
    fn artifact_names_cannot_lead_to_another_folder() {
        let named = |name: &str| ArtifactRef {
            name: name.to_owned(),
            digest: String::new(),
            bytes: Bytes(0),
            directory: false,
        };
        assert_eq!(file_name(&named("model.bin")).unwrap(), "model.bin");
        for bad in ["", ".", "..", "a/b", "../x", "/etc/passwd", "x/"] {
            assert!(file_name(&named(bad)).is_err(), "{bad:?}");
        }
    }
}
