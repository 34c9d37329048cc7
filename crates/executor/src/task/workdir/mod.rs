//! The working directory of a step: fills it, keeps written files, and names the others.
//!
//! A script starts from the project, its data, and the [`changes`] of [`earlier`] scripts, in this order.

mod changes;
mod earlier;
mod filling;
mod keeping;
mod placing;
mod settings;
mod written;

use std::io;
use std::path::{Path, PathBuf};
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, Mutex, OnceLock, PoisonError};

use meson_artifacts::Links;
use meson_core::run::LaunchKind;

pub(super) use self::earlier::FILES as EARLIER_FILES;
use self::settings::Settings;
use self::written::{Files, Roots};
use super::Attempt;
use crate::attempt::layout::Layout;
use crate::attempt::masking::Masker;
use crate::attempt::render::{LocalArtifacts, Quoting, render};
use crate::failure::TaskFailure;
use crate::setup::storage::blocking;

/// The variable with the [`Settings`] of a step, as JSON.
const VARIABLE: &str = "MESON_WORKDIR";
/// The name of the checkpoint's folder among them, unless the step has chosen one.
const CHECKPOINT: &str = "meson-checkpoint";
/// A listing of this many entries is faster than the change to another thread.
const FEW_ENTRIES: usize = 64;

/// The directory before the process starts.
#[derive(Debug)]
struct Start {
    keep: Vec<PathBuf>,
    data: Vec<PathBuf>,
    needs_files: bool,
    roots: Roots,
    files: Files,
}

#[derive(Debug, Default)]
pub(super) struct Workdir {
    start: OnceLock<Start>,
    /// The folder of the user in which the process runs instead.
    pub(super) in_place: OnceLock<PathBuf>,
    /// The path of the checkpoint's folder in the directory, if the step has chosen one.
    pub(super) checkpoint: OnceLock<PathBuf>,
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

fn invalid(cause: String) -> TaskFailure {
    TaskFailure::permanent(format!("cannot use {VARIABLE}: {cause}; correct it"))
}

impl Workdir {
    /// Fills the directory, and remembers the files that the step has not written.
    pub(super) async fn prepare(
        &self,
        attempt: &Attempt<'_>,
        local: &LocalArtifacts,
        masker: &Masker,
    ) -> Result<(), TaskFailure> {
        let spec = &attempt.payload.spec;
        let layout = attempt.layout.of_step(spec);
        let settings = match spec.env.get(VARIABLE) {
            Some(_) if attempt.home.is_some() => return Err(invalid("the step is warm".into())),
            Some(text) => Settings::parse(&render(text, Quoting::Plain, local, &layout)?),
            None => Ok(Settings::default()),
        };
        let settings = settings.map_err(invalid)?;
        if let Some(folder) = settings.in_place {
            // The executor reads there, and a container must not choose a folder of the agent.
            if matches!(spec.kind, LaunchKind::Docker { .. }) {
                return Err(invalid("a container cannot run in place".into()));
            }
            folder
                .check(attempt.context.host())
                .map_err(TaskFailure::permanent)?;
            self.in_place.get_or_init(|| folder.path);
            return Ok(());
        }
        let mut roots = vec![(PathBuf::new(), layout.work())];
        if spec.env.contains_key(VARIABLE) {
            roots.extend(Box::pin(filling::fill(attempt, local, &settings, masker)).await?);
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
        // Earlier attempts have written the restored files, so they count as new.
        if let Some(name) = settings.checkpoint {
            files.retain(|it, _| !it.starts_with(&name));
            self.checkpoint.get_or_init(|| name);
        } else if !settings.keep.is_empty() {
            roots.push((CHECKPOINT.into(), layout.checkpoint()));
        }
        let (keep, roots) = (settings.keep, roots.into());
        self.start.get_or_init(|| Start {
            keep,
            data: settings.data.into_keys().collect(),
            needs_files: settings.needs_files,
            roots,
            files,
        });
        Ok(())
    }

    /// Returns whether the step has an output with its files.
    pub(super) fn keeps(&self) -> bool {
        self.start.get().is_some_and(|it| !it.keep.is_empty())
    }

    /// Returns the folders that may have event files of TensorBoard. The first one that has a file decides its name.
    pub(super) fn roots(&self, layout: &Layout) -> [PathBuf; 2] {
        let work = self
            .in_place
            .get()
            .cloned()
            .unwrap_or_else(|| layout.work());
        // A container could replace a folder in between by a link.
        let is_safe = |it: &&PathBuf| layout.links() != Links::Keep || it.iter().count() == 1;
        match self.checkpoint.get().filter(is_safe) {
            Some(name) => [work.join(name), work],
            None => [work, layout.checkpoint()],
        }
    }

    /// Notes that no run refers to the stored files.
    pub(super) fn forget_stored(&self) {
        self.stored
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .clear();
    }

    pub(super) fn mark_stored(&self, path: &Path) {
        let mut stored = self.stored.lock().unwrap_or_else(PoisonError::into_inner);
        stored.push(path.to_owned());
    }
}
