//! Finds the files that a step has written, gathers those to keep, and names the others.

use std::collections::BTreeSet;
use std::fs;
use std::io::{self, Read};
use std::path::{Path, PathBuf};
use std::time::Duration;

use meson_artifacts::Links;
use meson_protocol::files::open_file;
use nix::sys::statvfs::statvfs;

use super::changes::{self, Change, Changes};
use super::following::Follower;
use super::written::{self, Files, Kind, Roots};
use super::{FEW_ENTRIES, Workdir, failure, list, placing, warn};
use crate::attempt::masking::Masker;
use crate::failure::TaskFailure;
use crate::mutex::lock;
use crate::setup::secrets::Secrets;
use crate::setup::storage::blocking;
use crate::task::Attempt;
use crate::task::retention::remove_old;

/// A log grows by less than these bytes in a few seconds.
const LOG_BYTES: u64 = 16 << 10;
/// A text file up to this size is searched for secrets. A search of models and data would be slow.
const SMALL_BYTES: u64 = 1 << 20;
/// As for git, a file is a text if its first bytes have no zero.
const HEAD_BYTES: u64 = 8000;
/// A warning names this many files.
const NAMED_FILES: usize = 8;

/// How the directory differs from its start.
#[derive(Default)]
struct Written {
    kept: Files,
    others: Files,
    /// What is not kept only because `keep` does not name it.
    private: BTreeSet<PathBuf>,
    /// What later scripts must not get in its old form.
    gone: Changes,
}

/// Returns whether a small file is a text with a secret. Blocks the thread.
fn is_text_with_secret(path: &Path, masker: &Masker) -> io::Result<bool> {
    let (file, mut content) = (open_file(path)?, Vec::new());
    (&file).take(HEAD_BYTES).read_to_end(&mut content)?;
    if content.contains(&0) {
        return Ok(false);
    }
    file.take(SMALL_BYTES).read_to_end(&mut content)?;
    Ok(masker.is_in_file(&content))
}

impl Workdir {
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
        files.extend(
            self.authored
                .get()
                .map(|it| it.0.clone())
                .unwrap_or_default(),
        );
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
        let has_secret = |name: &Path| self.with_secrets.get().is_some_and(|it| it.contains(name));
        let is_kept = |name: &Path| {
            is_wanted(name) && !has_secret(name) && !name.ancestors().any(|it| private.contains(it))
        };
        let (mut kept, others): (Files, Files) = files.into_iter().partition(|it| is_kept(&it.0));
        let outside = match self.follower.get().map(|it| lock(it)).as_deref() {
            Some(Follower::Copy(it)) => it.outside(&layout),
            _ => Vec::new(),
        };
        kept.extend(
            list(&outside.into())
                .await?
                .into_iter()
                .filter(|it| !has_secret(&it.0)),
        );
        let withheld = others
            .keys()
            .filter(|it| start.files.contains_key(*it) || has_secret(it));
        gone.extend(withheld.map(|it| (it.clone(), Change::Withheld)));
        let has_kept = |folder: &&PathBuf| {
            kept.keys()
                .any(|it| it != *folder && it.starts_with(folder))
        };
        for folder in start.data.iter().filter(has_kept) {
            gone.entry(folder.clone()).or_insert(Change::InData);
        }
        Ok(Written {
            kept,
            others,
            private,
            gone,
        })
    }

    /// Deletes the largest files of a step that has filled the disk, because the agent needs room to report its end.
    pub(in crate::task) async fn make_room(&self, attempt: &Attempt<'_>) -> Option<TaskFailure> {
        let disk = statvfs(attempt.layout.root())
            .ok()
            .filter(|it| it.blocks() > 0 && self.in_place().is_none())?;
        let free = u128::from(disk.blocks_available()) * u128::from(disk.fragment_size());
        if free >= written::LARGE_BYTES.into() {
            return None;
        }
        let Written { kept, others, .. } = Box::pin(self.written(attempt)).await.ok()?;
        let mut files = Vec::from_iter(
            kept.into_iter()
                .chain(others)
                .filter(|it| it.1.kind == Kind::File),
        );
        files.retain(|it| it.1.path.starts_with(attempt.layout.root()));
        files.sort_by_key(|it| it.1.bytes);
        let all: u64 = files.iter().map(|it| it.1.bytes).sum();
        let (mut deleted, mut freed) = (Files::new(), 0);
        // The rest needs as much again in the store. A step with little data has not filled the disk.
        while let Some((name, file)) =
            files.pop_if(|_| all >= written::LARGE_BYTES && 2 * freed < all + written::LARGE_BYTES)
        {
            freed += file.bytes;
            deleted.insert(name, file);
        }
        let (names, host) = (written::summary(&deleted, 0)?, attempt.context.host());
        let _ = blocking(move || {
            deleted
                .values()
                .for_each(|it| drop(fs::remove_file(&it.path)))
        })
        .await;
        Some(TaskFailure::bad_result(format!(
            "cannot keep the files of the step: the disk of {host} is full, so Meson has deleted {names}; write less, or use a larger disk"
        )))
    }

    /// Returns when the step has not seemed to save for some time: it has created no file, and none has grown more than a log.
    pub(in crate::task) async fn await_quiet(&self, time: Duration) {
        let Some(start) = self.start.get() else {
            return;
        };
        let mut before = Files::new();
        loop {
            // A listing can fail while the step deletes a folder.
            if let Ok(now) = list(&start.roots).await {
                let is_like_before = |(name, file): (&PathBuf, &written::Entry)| {
                    (before.get(name)).is_some_and(|it| it.bytes.abs_diff(file.bytes) < LOG_BYTES)
                };
                if now.len() == before.len() && now.iter().all(is_like_before) {
                    return;
                }
                before = now;
            }
            tokio::time::sleep(time).await;
        }
    }

    /// Fails if the step must keep a file, and has none.
    pub(in crate::task) async fn check_files(
        &self,
        attempt: &Attempt<'_>,
    ) -> Result<(), TaskFailure> {
        let needs_files = self.start.get().is_some_and(|it| it.needs_files);
        if let Some((_, Some(gap))) = self.authored.get().filter(|_| needs_files) {
            return Err(TaskFailure::permanent(format!(
                "cannot promote the files of the command: it {gap}"
            )));
        }
        match needs_files && !self.has_files(attempt).await? {
            true => Err(TaskFailure::permanent(
                "cannot promote the files of the command: it keeps none; check --keep, and where it writes",
            )),
            false => Ok(()),
        }
    }

    /// Returns whether the step has written a file that it keeps.
    pub(in crate::task) async fn has_files(
        &self,
        attempt: &Attempt<'_>,
    ) -> Result<bool, TaskFailure> {
        Ok(self.keeps()
            && self
                .written(attempt)
                .await?
                .kept
                .values()
                .any(|it| it.kind == Kind::File))
    }

    /// Finds the small text files with a secret that `keep` does not name themselves, and lists them in the run.
    async fn withhold_secrets(
        &self,
        attempt: &Attempt<'_>,
        secrets: &Secrets,
    ) -> Result<(), TaskFailure> {
        let Some(start) = self.start.get().filter(|_| !secrets.variables().is_empty()) else {
            return Ok(());
        };
        let (mut files, masker) = (self.written(attempt).await?.kept, secrets.masker());
        files.retain(|name, file| {
            file.kind == Kind::File && file.bytes <= SMALL_BYTES && !start.keep.contains(name)
        });
        let found = blocking(move || {
            let mut found = BTreeSet::new();
            for (name, file) in files {
                if is_text_with_secret(&file.path, &masker)? {
                    found.insert(name);
                }
            }
            Ok(found)
        });
        let found = found.await?.map_err(failure)?;
        if !found.is_empty() {
            let names = found.iter().take(NAMED_FILES);
            let mut names = Vec::from_iter(names.map(|it| it.display().to_string()));
            if found.len() > NAMED_FILES {
                names.push(format!("and {} more", found.len() - NAMED_FILES));
            }
            let text = format!(
                "has written a secret to files, which are not kept: {}; leave the secret out, or name the file itself in `keep` (--keep)",
                names.join(", ")
            );
            self.with_secrets.get_or_init(|| found);
            warn(attempt, &text, secrets).await;
        }
        Ok(())
    }

    /// Returns a new folder with the files to keep. All processes of the step must have ended.
    pub(in crate::task) async fn gather(
        &self,
        attempt: &Attempt<'_>,
        secrets: &Secrets,
    ) -> Result<PathBuf, TaskFailure> {
        Box::pin(self.withhold_secrets(attempt, secrets)).await?;
        let masker = secrets.masker();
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
        let (folder, is_own) = (layout.kept(), self.in_place().is_none());
        let gathered = blocking(move || {
            let (target, work) = (layout.kept(), layout.for_step(&layout.work()));
            remove_old(&target)?;
            let left_out = written::gather(&kept, &target, is_own)?;
            for (name, link) in kept.iter().filter(|it| it.1.kind == Kind::Link) {
                let text = fs::read_link(&link.path)?;
                // The next script has another working directory.
                let text = match text.strip_prefix(&work) {
                    Ok(_) if !left_out.contains(name) => continue,
                    Ok(inside) => Path::new(".").join(placing::link_text(name, inside)),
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
    pub(in crate::task) async fn report(
        &self,
        attempt: &Attempt<'_>,
        masker: &Masker,
        succeeded: bool,
    ) {
        if attempt.files.is_untouched() {
            return;
        }
        if !attempt.has_checkpoint()
            && fs::read_dir(attempt.layout.checkpoint()).is_ok_and(|mut it| it.next().is_some())
        {
            attempt.logs.stderr.note(
                "the step has never committed its checkpoint folder, so no attempt can continue from it; call \
                 meson.checkpoint() after each save",
            );
        }
        if self.in_place().is_some() {
            return;
        }
        let Written {
            mut kept,
            others: mut lost,
            ..
        } = self.written(attempt).await.unwrap_or_default();
        let stored = lock(&self.stored);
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
            false if !attempt.is_in_sandbox => format!("deleting files of this attempt: {names}"),
            false => format!(
                "files of this attempt are not stored: {names}; until the agent deletes them, they are in {} on {}",
                attempt.layout.work().display(),
                attempt.context.host()
            ),
        };
        attempt.logs.stderr.note(&masker.mask(&text));
    }
}
