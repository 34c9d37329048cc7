//! The working directory of a step: links its data and its checkpoint there, keeps written files, and names the others.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::io;
use std::os::unix::fs::symlink;
use std::path::{Component, Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, OnceLock, PoisonError};

use serde::Deserialize;

use super::Attempt;
use super::retention::remove_old;
use super::written::{self, Files, Roots};
use crate::attempt::masking::Masker;
use crate::attempt::render::{LocalArtifacts, Quoting, as_file, render};
use crate::failure::TaskFailure;
use crate::setup::storage::blocking;

/// The variable with the [`Settings`] of a step, as JSON.
const VARIABLE: &str = "MESON_WORKDIR";
/// The output with the kept files.
pub(super) const OUTPUT: &str = "files";
/// The name of the checkpoint's folder among them, unless the step has chosen one.
const CHECKPOINT: &str = "meson-checkpoint";
/// A listing of this many entries is faster than the change to another thread.
const FEW_ENTRIES: usize = 64;

/// All paths are relative to the working directory.
#[derive(Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct Settings {
    /// New and changed files below these paths become [`OUTPUT`].
    keep: Vec<PathBuf>,
    /// Becomes a link to the folder of the checkpoint.
    checkpoint: Option<PathBuf>,
    /// Each path becomes a link to the input with this name.
    data: BTreeMap<PathBuf, String>,
}

impl Settings {
    fn parse(text: &str) -> Result<Self, String> {
        let mut settings: Self = serde_json::from_str(text).map_err(|error| error.to_string())?;
        for path in &mut settings.keep {
            *path = (path.components().filter(|it| *it != Component::CurDir)).collect();
        }
        let links: Vec<_> = settings.data.keys().chain(&settings.checkpoint).collect();
        for link in &links {
            let is_inside = link.file_name().is_some()
                && (link.components()).all(|it| matches!(it, Component::Normal(_)));
            if !is_inside || links.iter().filter(|it| link.starts_with(it)).count() > 1 {
                return Err(format!(
                    "{} is outside of the working directory, or in another linked folder",
                    link.display()
                ));
            }
        }
        Ok(settings)
    }
}

/// The directory before the process starts.
#[derive(Debug)]
struct Start {
    keep: Vec<PathBuf>,
    roots: Roots,
    files: Files,
}

#[derive(Debug, Default)]
pub(super) struct Workdir {
    start: OnceLock<Start>,
    /// The files and folders that are in the store.
    stored: Mutex<Vec<PathBuf>>,
    /// Whether this attempt or an earlier one has committed a checkpoint.
    pub(super) has_checkpoint: AtomicBool,
}

fn failure(error: io::Error) -> TaskFailure {
    TaskFailure::infrastructure(format!("cannot use the working directory: {error}"))
}

async fn list(roots: &Roots) -> Result<Files, TaskFailure> {
    if let Ok(files) = written::list(roots, FEW_ENTRIES) {
        return Ok(files);
    }
    let roots = Arc::clone(roots);
    let files = blocking(move || written::list(&roots, usize::MAX));
    files.await?.map_err(failure)
}

/// Replaces a path of the bundle by a link.
fn link(target: &Path, path: &Path) -> io::Result<()> {
    fs::remove_file(path).or_else(|_| remove_old(path))?;
    fs::create_dir_all(path.parent().unwrap_or(path))?;
    symlink(target, path)
}

impl Workdir {
    /// Creates the links, and remembers the files that the step has not written.
    pub(super) async fn prepare(
        &self,
        attempt: &Attempt<'_>,
        local: &LocalArtifacts,
    ) -> Result<(), TaskFailure> {
        let spec = &attempt.payload.spec;
        let layout = attempt.layout.of_step(spec);
        let invalid = |cause: String| {
            TaskFailure::permanent(format!("cannot use {VARIABLE}: {cause}; correct it"))
        };
        let settings = match spec.env.get(VARIABLE) {
            Some(_) if attempt.home.is_some() => return Err(invalid("the step is warm".into())),
            Some(text) => Settings::parse(&render(text, Quoting::Plain, local, &layout)?),
            None => Ok(Settings::default()),
        };
        let (settings, work) = (settings.map_err(invalid)?, layout.work());
        let mut roots = vec![(PathBuf::new(), work.clone())];
        for (name, input) in settings.data {
            let artifact = spec.inputs.get(&input).and_then(as_file);
            let artifact =
                artifact.ok_or_else(|| invalid(format!("input {input} is not a file")))?;
            let path = local.path(&artifact)?;
            link(&layout.for_step(path), &work.join(&name)).map_err(failure)?;
            roots.push((name, path.to_owned()));
        }
        if let Some(name) = &settings.checkpoint {
            link(&layout.for_step(&layout.checkpoint()), &work.join(name)).map_err(failure)?;
        }
        // The listing of the bundle already has all files.
        let is_listed = attempt.files.has_bundle() && !spec.env.contains_key(VARIABLE);
        let listed = match is_listed {
            true => Ok(Files::new()),
            false => list(&roots.as_slice().into()).await,
        };
        let mut files = match listed {
            // Only a note in the log depends on the listing.
            Err(_) if settings.keep.is_empty() => return Ok(()),
            files => files?,
        };
        if !settings.keep.is_empty() {
            // The files of a large project are backdated already, and another change would discard them.
            if !attempt.files.has_project() {
                files = blocking(move || written::backdate(files, &work)).await?;
            }
            // Earlier attempts have written the restored files, so they count as new.
            let name = settings.checkpoint.unwrap_or_else(|| CHECKPOINT.into());
            roots.push((name, layout.checkpoint()));
        }
        let (keep, roots) = (settings.keep, roots.into());
        self.start.get_or_init(|| Start { keep, roots, files });
        Ok(())
    }

    /// Returns whether the step has the [`OUTPUT`].
    pub(super) fn keeps(&self) -> bool {
        self.start.get().is_some_and(|it| !it.keep.is_empty())
    }

    pub(super) fn mark_stored(&self, path: &Path) {
        let mut stored = self.stored.lock().unwrap_or_else(PoisonError::into_inner);
        stored.push(path.to_owned());
    }

    /// Returns the new and changed files: those to keep, and the others.
    async fn written(&self, attempt: &Attempt<'_>) -> Result<(Files, Files), TaskFailure> {
        let Some(start) = self.start.get() else {
            return Ok(Default::default());
        };
        let layout = attempt.layout.of_step(&attempt.payload.spec);
        // A container may have replaced a folder above its data by a link.
        let roots = start.roots.iter();
        let roots = roots.filter(|(_, path)| layout.accessible(path.clone()).is_some());
        let roots: Roots = roots.cloned().collect();
        let files = list(&roots).await?.into_iter();
        Ok(files
            .filter(|(name, file)| start.files.get(name) != Some(file))
            .filter(|(name, file)| {
                !(start.files.is_empty() && attempt.files.is_original(name, file.modified))
            })
            .partition(|(name, _)| start.keep.iter().any(|it| name.starts_with(it))))
    }

    /// Returns a new folder with the files to keep. All processes of the step must have ended.
    pub(super) async fn gather(
        &self,
        attempt: &Attempt<'_>,
        masker: &Masker,
    ) -> Result<PathBuf, TaskFailure> {
        let (kept, _) = self.written(attempt).await?;
        let note = |text: String| attempt.logs.stderr.note(&masker.mask(&text));
        for path in self.start.get().iter().flat_map(|it| &it.keep) {
            if path.file_name().is_some() && !kept.keys().any(|it| it.starts_with(path)) {
                note(format!(
                    "the step has written no file to {}",
                    path.display()
                ));
            }
        }
        if let Some(names) = written::summary(&kept, 0) {
            note(format!("keeping {names}"));
        }
        let folder = attempt.layout.kept();
        let target = folder.clone();
        let gathered =
            blocking(move || remove_old(&target).and_then(|()| written::gather(&kept, &target)));
        let left_out = gathered.await?.map_err(failure)?;
        if let Some(first) = left_out.first() {
            let (count, first) = (left_out.len(), first.display());
            note(format!(
                "leaving out {count} link(s) to files that are not kept, such as {first}"
            ));
        }
        Ok(folder)
    }

    /// Names the large files that the step has written, and that are not in the store.
    pub(super) async fn report(&self, attempt: &Attempt<'_>, masker: &Masker, succeeded: bool) {
        if attempt.files.is_untouched() {
            return;
        }
        if !self.has_checkpoint.load(Ordering::Relaxed)
            && fs::read_dir(attempt.layout.checkpoint()).is_ok_and(|mut it| it.next().is_some())
        {
            attempt.logs.stderr.note(
                "the step has never committed its checkpoint folder, so no attempt can continue from it; call \
                 meson.checkpoint() after each save",
            );
        }
        let (mut kept, mut lost) = self.written(attempt).await.unwrap_or_default();
        let stored = self.stored.lock().unwrap_or_else(PoisonError::into_inner);
        let is_kept = stored.contains(&attempt.layout.kept());
        if !is_kept {
            lost.append(&mut kept);
        }
        if written::summary(&lost, written::LARGE_BYTES).is_none() {
            return;
        }
        // The paths of outputs may contain links and `..`.
        let root = attempt.layout.root();
        let real_root = root.canonicalize().unwrap_or_default();
        let own = |path: &PathBuf| {
            Some(root.join(path.canonicalize().ok()?.strip_prefix(&real_root).ok()?))
        };
        let mut safe: BTreeSet<_> = stored.iter().filter_map(own).collect();
        safe.insert(attempt.layout.checkpoint());
        lost.retain(|_, file| !file.path.ancestors().any(|it| safe.contains(it)));
        let Some(names) = written::summary(&lost, written::LARGE_BYTES) else {
            return;
        };
        let text = match succeeded || attempt.home.is_some() {
            true if self.keeps() && !is_kept => format!(
                "deleting files that the step has written: {names}; a stopped trial, or a task other than rank 0, keeps only its checkpoint"
            ),
            true => format!(
                "deleting files that the step has written: {names}; to keep them, make them outputs, or use `keep` for a script"
            ),
            false => format!(
                "files of this attempt are not stored: {names}; until the agent deletes them, they are in {} on {}",
                attempt.layout.work().display(),
                attempt.context.host()
            ),
        };
        attempt.logs.stderr.note(&masker.mask(&text));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn links_stay_in_the_directory_and_apart() {
        for path in ["", ".", "/out", "../out", "data", "data/out"] {
            let text = format!(r#"{{"checkpoint": "{path}", "data": {{"data": "input"}}}}"#);
            assert!(Settings::parse(&text).is_err(), "{path}");
        }
        assert!(Settings::parse(r#"{"checkpoint": "runs/out"}"#).is_ok());
    }
}
