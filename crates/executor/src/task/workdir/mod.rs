//! The working directory of a step: fills it, keeps written files, and names the others.
//!
//! A script starts from the project, its data, and the [`changes`] of [`earlier`] scripts, in this order.

mod changes;
mod earlier;
mod placing;
mod settings;
mod written;

use std::collections::BTreeSet;
use std::fs;
use std::io;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, OnceLock, PoisonError};

use meson_artifacts::Links;
use meson_core::definition::{KEPT_CHANGES, KEPT_FILES};
use meson_core::run::LaunchKind;

use self::changes::{Change, Changes};
use self::earlier::Earlier;
pub(super) use self::earlier::FILES as EARLIER_FILES;
use self::settings::Settings;
use self::written::{Files, Kind, Roots};
use super::Attempt;
use super::retention::remove_old;
use crate::attempt::layout::Layout;
use crate::attempt::masking::Masker;
use crate::attempt::render::{LocalArtifacts, Quoting, as_file, render};
use crate::failure::TaskFailure;
use crate::setup::storage::{blocking, now};

/// The variable with the [`Settings`] of a step, as JSON.
const VARIABLE: &str = "MESON_WORKDIR";
/// The output with the kept files.
pub(super) const OUTPUT: &str = KEPT_FILES;
/// The name of the checkpoint's folder among them, unless the step has chosen one.
const CHECKPOINT: &str = "meson-checkpoint";
/// A listing of this many entries is faster than the change to another thread.
const FEW_ENTRIES: usize = 64;

/// The directory before the process starts.
#[derive(Debug)]
struct Start {
    keep: Vec<PathBuf>,
    needs_files: bool,
    roots: Roots,
    files: Files,
}

/// How the directory differs from its [`Start`].
#[derive(Default)]
struct Written {
    kept: Files,
    others: Files,
    /// What is not kept only because `keep` does not name it.
    private: BTreeSet<PathBuf>,
    /// What later scripts must not get in its old form.
    gone: Changes,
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

/// Adds the data and the files of earlier scripts. Returns the data that stays elsewhere, with its paths on the agent.
async fn fill(
    attempt: &Attempt<'_>,
    local: &LocalArtifacts,
    settings: &Settings,
) -> Result<Vec<(PathBuf, PathBuf)>, TaskFailure> {
    let (spec, log) = (&attempt.payload.spec, &attempt.logs.stderr);
    let (layout, mut own, mut linked) = (attempt.layout.of_step(spec), Vec::new(), Vec::new());
    for (name, input) in &settings.data {
        let artifact = spec.inputs.get(input).and_then(as_file);
        let artifact = artifact.ok_or_else(|| invalid(format!("input {input} is not a file")))?;
        let (path, shown) = (local.path(&artifact)?, name.display());
        if artifact.name == OUTPUT && path.join(name).exists() {
            log.note(&format!(
                "`data` puts the {shown} of an earlier script at {shown}/{shown}; remove it from `data` to find it at {shown}"
            ));
        }
        if placing::is_own(&layout, path).map_err(failure)? {
            own.push((name.clone(), path.to_owned()));
            continue;
        }
        if path.is_dir() {
            log.note(&format!("{shown} is a link to shared data; `find` and `os.walk` enter it only if they start at {shown}/"));
        }
        let link = placing::clear(&layout.work(), name).map_err(failure)?;
        symlink(layout.for_step(path), link).map_err(failure)?;
        linked.push((name.clone(), path.to_owned()));
    }
    let checkpoint = settings.checkpoint.clone();
    let reserved = Vec::from_iter(
        linked
            .iter()
            .map(|it| it.0.clone())
            .chain(checkpoint.clone()),
    );
    let (earlier, has_project) = (Earlier::of(spec, local)?, attempt.files.has_project());
    let filled = blocking(move || {
        // The files of a large project are backdated already, and another change would discard them.
        if !has_project {
            written::backdate(&layout.work())?;
        }
        for (name, path) in &own {
            placing::move_in(&layout, path, name)?;
            written::backdate(&layout.work().join(name))?;
        }
        if let Some(name) = checkpoint {
            placing::move_in(&layout, &layout.checkpoint(), &name)?;
        }
        let notes = earlier.apply(&layout, &reserved, now())?;
        for (name, _) in own.iter().filter(|it| it.1.ends_with(OUTPUT)) {
            placing::delete_file(&layout.work(), &name.join(KEPT_CHANGES))?;
        }
        io::Result::Ok(notes)
    });
    filled
        .await?
        .map_err(failure)?
        .iter()
        .for_each(|it| log.note(it));
    Ok(linked)
}

impl Workdir {
    /// Fills the directory, and remembers the files that the step has not written.
    pub(super) async fn prepare(
        &self,
        attempt: &Attempt<'_>,
        local: &LocalArtifacts,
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
            roots.extend(Box::pin(fill(attempt, local, &settings)).await?);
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
            needs_files: settings.needs_files,
            roots,
            files,
        });
        Ok(())
    }

    /// Returns whether the step has the [`OUTPUT`].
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

    async fn written(&self, attempt: &Attempt<'_>) -> Result<Written, TaskFailure> {
        let Some(start) = self.start.get() else {
            return Ok(Default::default());
        };
        let layout = attempt.layout.of_step(&attempt.payload.spec);
        // A container may have replaced a folder above its data by a link.
        let roots = start.roots.iter();
        let roots = roots.filter(|(_, path)| layout.accessible(path.clone()).is_some());
        let roots: Roots = roots.cloned().collect();
        let mut files = list(&roots).await?;
        let deleted = start.files.keys().filter(|it| !files.contains_key(*it));
        let mut gone = Changes::from_iter(deleted.map(|it| (it.clone(), Change::Deleted)));
        files.retain(|name, file| match start.files.get(name) {
            // The user of a container gets the files after the first listing.
            Some(before) => file.differs(before, layout.links() != Links::Keep),
            None => !(start.files.is_empty() && attempt.files.is_original(name, file.modified)),
        });
        let is_wanted = |name: &Path| start.keep.iter().any(|it| name.starts_with(it));
        let mut private = written::private(&files);
        private.retain(|name| is_wanted(name) && !start.keep.iter().any(|it| it.starts_with(name)));
        let is_kept =
            |name: &Path| is_wanted(name) && !name.ancestors().any(|it| private.contains(it));
        let (kept, others): (Files, Files) = files.into_iter().partition(|it| is_kept(&it.0));
        let withheld = others.keys().filter(|it| start.files.contains_key(*it));
        gone.extend(withheld.map(|it| (it.clone(), Change::Withheld)));
        Ok(Written {
            kept,
            others,
            private,
            gone,
        })
    }

    /// Fails if the step must keep a file, and has none.
    pub(super) async fn check_files(&self, attempt: &Attempt<'_>) -> Result<(), TaskFailure> {
        match self.start.get().is_some_and(|it| it.needs_files) && !self.has_files(attempt).await {
            true => Err(TaskFailure::permanent(
                "cannot promote the files of the command: it keeps none; check --keep, and where it writes",
            )),
            false => Ok(()),
        }
    }

    /// Returns whether the step has written a file that it keeps.
    pub(super) async fn has_files(&self, attempt: &Attempt<'_>) -> bool {
        let written = self.written(attempt).await.unwrap_or_default();
        written.kept.values().any(|it| it.kind == Kind::File)
    }

    /// Returns a new folder with the files to keep. All processes of the step must have ended.
    pub(super) async fn gather(
        &self,
        attempt: &Attempt<'_>,
        masker: &Masker,
    ) -> Result<PathBuf, TaskFailure> {
        let Written {
            kept,
            private,
            mut gone,
            others,
        } = self.written(attempt).await?;
        let note = |text: String| attempt.logs.stderr.note(&masker.mask(&text));
        for path in self.start.get().iter().flat_map(|it| &it.keep) {
            if path.file_name().is_some()
                && !kept
                    .iter()
                    .any(|(name, it)| it.kind != Kind::Folder && name.starts_with(path))
            {
                note(format!(
                    "the step has written no file to {}",
                    path.display()
                ));
            }
        }
        if let Some(names) = written::summary(&kept, 0) {
            note(format!("keeping {names}"));
        }
        // `report` names large ones.
        if written::summary(&others, written::LARGE_BYTES).is_none()
            && let Some(names) = written::summary(&others, 0)
        {
            note(format!("not keeping {names}"));
        }
        for name in private.iter().take(FEW_ENTRIES) {
            note(format!(
                "leaving out {}, as for a project; to keep it, name it in `keep`",
                name.display()
            ));
        }
        let layout = attempt.layout.of_step(&attempt.payload.spec);
        let folder = layout.kept();
        let gathered = blocking(move || {
            let (target, work) = (layout.kept(), layout.for_step(&layout.work()));
            remove_old(&target)?;
            let left_out = written::gather(&kept, &target)?;
            for (name, link) in kept.iter().filter(|it| it.1.kind == Kind::Link) {
                let text = fs::read_link(&link.path)?;
                // The next script has another working directory.
                let up = PathBuf::from_iter(name.iter().skip(1).map(|_| ".."));
                let text = match text.strip_prefix(&work) {
                    Ok(_) if !left_out.contains(name) => continue,
                    Ok(inside) => Path::new(".").join(up).join(inside),
                    Err(_) => text,
                };
                if fs::read_link(target.join(name)).ok().as_ref() != Some(&text) {
                    gone.insert(name.clone(), Change::Linked(text));
                }
            }
            changes::write(&gone, &target).map(|()| left_out)
        });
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
        let Written {
            mut kept,
            others: mut lost,
            ..
        } = self.written(attempt).await.unwrap_or_default();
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
        safe.extend(own(&attempt.layout.checkpoint()));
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
