//! A task folder that serves one attempt after the other, with the same unpacked bundle.
//!
//! A reset removes what the last attempt has written, and *seals* the folder: it notes the version of each entry. While no version
//! has changed, there is nothing to search, upload or delete. The inputs, values and outputs are outside of the seal.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, MutexGuard};
use std::time::SystemTime;

use super::listing::{Listing, Version, remove};
use super::tree::Tree;
use crate::attempt::folder::Folder;
use crate::attempt::layout::{Layout, STACKS};
use crate::attempt::reads::Observation;
use crate::mutex::lock;

/// A larger bundle gets no seal, because the main thread checks it.
const MAX_SEALED: usize = 256;

/// The mode, the user and the group of a folder.
type Access = (u32, u32, u32);

/// What the next attempt can use of a folder.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Keeps {
    Folders,
    /// `stacks`: Python would create this file, and so break the seal.
    Bundle {
        stacks: bool,
    },
    /// For a warm process: also its inputs, its open file for stacks, and its own files in the root.
    Process,
}

/// The methods block.
#[derive(Debug)]
pub struct Files {
    pub layout: Layout,
    pub keeps: Keeps,
    state: Mutex<State>,
    is_untouched: AtomicBool,
    observation: Mutex<Observation>,
}

#[derive(Debug, Default)]
struct State {
    /// That of a new folder. `None` before the first reset.
    access: Option<Access>,
    /// The unpacked bundle.
    bundle: Option<Listing>,
    /// `work` has this large project, which leaves the folder after the attempt.
    project: Option<Tree>,
    /// The size of the large project in `work`, also of one that stays there.
    project_bytes: Option<u64>,
    /// The copies of inputs, by their folders.
    inputs: BTreeMap<PathBuf, Listing>,
    /// By the path from the root. Empty: there is no seal.
    seal: Vec<(PathBuf, Version)>,
}

impl State {
    fn is_like_new(&self, folder: &Path) -> bool {
        self.access.is_some() && self.access == access(folder)
    }
}

fn access(folder: &Path) -> Option<Access> {
    let meta = fs::symlink_metadata(folder).ok()?;
    Some((meta.mode(), meta.uid(), meta.gid()))
}

impl Files {
    /// The first reset creates the folder.
    pub fn new(root: PathBuf, keeps: Keeps) -> Self {
        Self {
            layout: Layout::on_host(root),
            keeps,
            state: Mutex::default(),
            is_untouched: false.into(),
            observation: Mutex::default(),
        }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        lock(&self.state)
    }

    pub fn observation(&self) -> MutexGuard<'_, Observation> {
        lock(&self.observation)
    }

    /// Returns whether the main thread may list the bundle.
    pub fn is_small(&self) -> bool {
        !self.state().seal.is_empty()
    }

    pub(super) fn rename(&self, root: &Path) -> io::Result<()> {
        fs::create_dir_all(root.parent().unwrap_or(root))?;
        fs::rename(self.layout.root(), root)
    }

    /// Renames the folder.
    pub fn move_to(&self, root: PathBuf, keeps: Keeps) -> io::Result<Self> {
        fs::rename(self.layout.root(), &root)?;
        let (moved, mut state) = (Self::new(root, keeps), std::mem::take(&mut *self.state()));
        if keeps == Keeps::Folders {
            (state.bundle, state.seal) = Default::default();
        }
        *moved.state() = state;
        Ok(moved)
    }

    fn is_sealed(&self) -> bool {
        let (seal, root) = (&self.state().seal, self.layout.root());
        !seal.is_empty()
            && Folder::open(root).is_ok_and(|root| {
                seal.iter()
                    .all(|(name, known)| Version::below(&root, name).is_ok_and(|it| it == *known))
            })
    }

    /// Checks the seal after the end of the step.
    pub fn inspect(&self) {
        self.is_untouched.store(self.is_sealed(), Ordering::Relaxed);
    }

    /// Returns whether [`Self::inspect`] has found no file, metric, checkpoint or report of this attempt.
    pub fn is_untouched(&self) -> bool {
        self.is_untouched.load(Ordering::Relaxed)
    }

    /// Returns whether the root has only entries that a reset takes care of.
    pub fn is_reusable(&self) -> bool {
        const USUAL: [&str; 9] = [
            "work", "in", "out", "report", "training", "values", "output", "progress", "reads",
        ];
        let (state, root) = (self.state(), self.layout.root());
        let is_usual = |entry: fs::DirEntry| {
            let name = entry.file_name();
            USUAL.iter().any(|it| name == *it)
        };
        match self.keeps {
            Keeps::Process => state.access.is_some(),
            _ => {
                state.is_like_new(root)
                    && fs::read_dir(root).is_ok_and(|mut all| all.all(|it| it.is_ok_and(is_usual)))
            }
        }
    }

    /// Does the work of [`Self::reset`] if it is little. A thread or an escaped process may have written since the last attempt.
    pub fn reset_quickly(&self) -> bool {
        self.is_untouched.store(false, Ordering::Relaxed);
        let inputs = self.layout.inputs();
        let clear = || fs::read_dir(&inputs)?.try_for_each(|it| fs::remove_file(it?.path()));
        let has_copies = !self.state().inputs.is_empty();
        if has_copies || !self.is_sealed() || !self.is_reusable() {
            return false;
        }
        self.state().is_like_new(&inputs) && clear().and_then(|()| self.renew_output()).is_ok()
    }

    /// New files, because ext4 writes a truncated one to the disk at once.
    fn renew_output(&self) -> io::Result<()> {
        for file in [self.layout.values(), self.layout.output()] {
            let _ = remove(&file);
        }
        File::create_new(self.layout.output()).map(drop)
    }

    /// Removes what the last attempt has left. Keeps the bundle and the folders of these `inputs` if they are unchanged.
    pub fn reset(&self, inputs: &BTreeSet<PathBuf>) -> io::Result<()> {
        let (layout, is_reusable) = (&self.layout, self.is_reusable());
        let mut state = self.state();
        state.seal.clear();
        if !is_reusable {
            // It may belong to an executor that has died.
            create(layout.root())?;
            *state = State {
                access: access(layout.root()),
                ..State::default()
            };
        }
        let work = layout.work();
        let is_restored = |listing: &Listing| state.is_like_new(&work) && listing.restore(&work);
        if !state.bundle.as_ref().is_some_and(is_restored) {
            (state.bundle, state.project_bytes) = (None, None);
        }
        state
            .inputs
            .retain(|folder, listing| inputs.contains(folder) && listing.restore(folder));
        let (checkpoint, stacks) = (layout.checkpoint(), layout.training().join(STACKS));
        let stays = |path: &PathBuf| {
            *path == checkpoint
                || state.inputs.contains_key(path)
                || (self.keeps == Keeps::Process && *path == stacks)
        };
        let empty = |folder: &Path| {
            if !state.is_like_new(folder) {
                return create(folder);
            }
            fs::read_dir(folder)?.try_for_each(|entry| match entry?.path() {
                path if stays(&path) => Ok(()),
                path => remove(&path),
            })
        };
        if state.bundle.is_none() {
            empty(&work)?;
        }
        empty(&layout.inputs())?;
        self.result_folders().iter().try_for_each(|it| empty(it))?;
        state.inputs.retain(|folder, _| folder.exists());
        let _ = remove(&layout.progress());
        File::create_new(layout.progress())?;
        if let Some(bundle) = state.bundle.as_ref().filter(|it| it.0.len() <= MAX_SEALED) {
            state.seal = self.seal(bundle).unwrap_or_default();
        }
        self.renew_output()
    }

    fn result_folders(&self) -> [PathBuf; 4] {
        let layout = &self.layout;
        [
            layout.artifacts(),
            layout.report(),
            layout.training(),
            layout.checkpoint(),
        ]
    }

    fn seal(&self, bundle: &Listing) -> io::Result<Vec<(PathBuf, Version)>> {
        let mut paths = Vec::from(self.result_folders());
        paths.push(self.layout.progress());
        if self.keeps == (Keeps::Bundle { stacks: true }) {
            let stacks = self.layout.training().join(STACKS);
            File::create_new(&stacks)?;
            paths.push(stacks);
        }
        let (mut seal, work) = (Vec::new(), self.layout.work());
        for (name, version) in &bundle.0 {
            match version.is_folder {
                true => paths.push(work.join(name)),
                false => seal.push((work.join(name), *version)),
            }
        }
        paths.push(work);
        for path in paths {
            seal.push((path.clone(), Version::backdated(&path)?));
        }
        for (path, _) in &mut seal {
            *path = path
                .strip_prefix(self.layout.root())
                .map_err(io::Error::other)?
                .to_owned();
        }
        Ok(seal)
    }

    /// Notes the large project in `work`. With `leaves`, [`Self::take_project`] returns it.
    pub fn set_project(&self, tree: Tree, leaves: bool) {
        let mut state = self.state();
        state.project_bytes = Some(tree.bytes);
        if leaves {
            state.bundle = Some(tree.listing.clone());
            state.project = Some(tree);
        }
    }

    pub fn project_bytes(&self) -> Option<u64> {
        self.state().project_bytes
    }

    pub fn has_project(&self) -> bool {
        self.state().project.is_some()
    }

    /// Forgets the content of `work` if it is a large project. The caller may then move it away.
    pub fn take_project(&self) -> Option<Tree> {
        let mut state = self.state();
        let tree = state.project.take()?;
        (state.bundle, state.seal) = Default::default();
        Some(tree)
    }

    pub fn has_bundle(&self) -> bool {
        self.state().bundle.is_some()
    }

    /// Returns whether a file in the working directory has come with the listed bundle.
    pub fn is_original(&self, name: &Path, modified: SystemTime) -> bool {
        let state = self.state();
        let known = state.bundle.as_ref().and_then(|it| it.0.get(name));
        known.is_some_and(|it| it.modified == modified)
    }

    pub fn has_input(&self, folder: &Path) -> bool {
        self.state().inputs.contains_key(folder)
    }

    /// Returns whether [`Self::remember`] has nothing to do.
    pub fn knows(&self, inputs: &BTreeSet<PathBuf>) -> bool {
        self.keeps == Keeps::Folders
            || (self.has_bundle() && inputs.len() == self.state().inputs.len())
    }

    /// Lists the bundle and the inputs that are new. Without a listing, the next attempt gets a new copy.
    pub fn remember(&self, inputs: &BTreeSet<PathBuf>) {
        let mut state = self.state();
        if state.bundle.is_none() {
            state.bundle = Listing::of(&self.layout.work()).ok();
        }
        // A link leads to the cache, in which each attempt must lock the entry.
        for folder in inputs.iter().filter(|it| !it.is_symlink()) {
            if !state.inputs.contains_key(folder) {
                state
                    .inputs
                    .extend(Listing::of(folder).map(|it| (folder.clone(), it)));
            }
        }
    }
}

/// Replaces anything at this path by an empty folder.
fn create(folder: &Path) -> io::Result<()> {
    if folder.symlink_metadata().is_ok() {
        remove(folder)?;
    }
    fs::create_dir_all(folder)
}

impl Drop for Files {
    fn drop(&mut self) {
        // Without a runtime, the executor is exiting, and its folder is deleted later.
        if let (Keeps::Process, Ok(runtime)) = (self.keeps, tokio::runtime::Handle::try_current()) {
            let folder = self.layout.root().to_owned();
            runtime.spawn_blocking(move || remove(&folder));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_write_prevents_a_quick_reset_and_is_undone() {
        let (folder, none) = (tempfile::tempdir().unwrap(), BTreeSet::new());
        let root = folder.path().join("t");
        for name in [
            "work/lib/a",
            "work/lib/b",
            "out/a",
            "report/a",
            "training/stacks",
            "training/checkpoint/a",
            "progress",
            "a",
        ] {
            // It finds the files of a dead executor.
            let files = Files::new(root.clone(), Keeps::Bundle { stacks: true });
            files.reset(&none).unwrap();
            fs::create_dir(root.join("work/lib")).unwrap();
            fs::write(root.join("work/lib/a"), "a").unwrap();
            files.remember(&none);
            files.reset(&none).unwrap();
            assert!(files.reset_quickly());
            fs::write(root.join(name), "b").unwrap();
            assert!(!files.reset_quickly(), "{name}");
            files.reset(&none).unwrap();
            assert_eq!(fs::read(root.join(name)).unwrap_or_default(), b"", "{name}");
        }
    }
}
