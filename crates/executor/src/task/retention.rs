//! Provides the folders of tasks, and deletes the files of ended ones. One executor can run thousands of tasks.
//!
//! After a success, a later task of the same owner gets the folder. A file system can take longer to create and delete it than a
//! short step runs.

use std::collections::{BTreeSet, VecDeque};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};

use meson_artifacts::project::{Index, Part};
use meson_artifacts::remove_folder;
use meson_core::run::LaunchKind;
use meson_protocol::task::TaskPayload;

use crate::attempt::layout::Layout;
use crate::mutex::lock;
use crate::runtimes::reuse::Python;
use crate::runtimes::reuse::files::{Files, Keeps};
use crate::runtimes::reuse::tree::Tree;
use crate::setup::storage::{SHARED_FROM_BYTES, blocking};

/// The folders of this number of ended tasks are kept, so that users can inspect them.
const KEPT_TASKS: usize = 200;
/// Larger inputs of a failed task are deleted. The store has them.
const KEPT_INPUT_BYTES: u64 = 64 << 20;
/// The number of folders that wait for a task.
const SPARE_FOLDERS: usize = 32;
/// The size of all unpacked large projects that wait for a task. Those of failed tasks can have the same size.
const SPARE_PROJECT_BYTES: u64 = 4 << 30;

#[derive(Debug, Default)]
pub struct Retention {
    /// The folders of ended tasks that still exist, oldest first.
    ended: Mutex<VecDeque<Vec<PathBuf>>>,
    /// The working directories of failed tasks with large projects, and the sizes of these. Oldest first.
    failed: Mutex<VecDeque<(PathBuf, u64)>>,
    /// Oldest first.
    spare: Mutex<VecDeque<(Content, Files)>>,
    /// Unpacked large projects with the keys of their owners and their folders, oldest first.
    projects: Mutex<VecDeque<(String, PathBuf, Tree)>>,
    /// Names the next spare folder.
    count: AtomicU64,
}

#[derive(Debug, PartialEq)]
struct Content {
    owner: String,
    /// Everything that decides which files are unpacked.
    code: String,
}

impl Content {
    /// Returns `None` for a container, which gets a folder with other permissions.
    fn of(payload: &TaskPayload) -> Option<Self> {
        let spec = &payload.spec;
        let code = (
            &payload.bundle,
            Python::of(spec),
            spec.env.keys(),
            spec.workdir.is_some(),
        );
        (!matches!(spec.kind, LaunchKind::Docker { .. })).then(|| Self {
            owner: spec.owner.key(),
            code: format!("{code:?}"),
        })
    }
}

/// Returns whether a task can pass on its unpacked project. A container changes the permissions.
pub(super) fn keeps_project(payload: &TaskPayload) -> bool {
    !matches!(payload.spec.kind, LaunchKind::Docker { .. })
}

/// Removes and returns the oldest items if there are too many, or if their projects are too large. `bytes` returns the size of one.
fn push<T>(queue: &Mutex<VecDeque<T>>, item: T, limit: usize, bytes: fn(&T) -> u64) -> Vec<T> {
    let (mut queue, mut surplus) = (lock(queue), Vec::new());
    queue.push_back(item);
    while queue.len() > limit || queue.iter().map(bytes).sum::<u64>() > SPARE_PROJECT_BYTES {
        surplus.extend(queue.pop_front());
    }
    surplus
}

impl Retention {
    /// Returns the folder for a task at `root`. It needs a reset. Only a bundle that comes a second time is worth keeping.
    pub(super) fn folder(&self, payload: &TaskPayload, root: &Path) -> Files {
        let reused = Content::of(payload).and_then(|wanted| {
            let mut spare = lock(&self.spare);
            let stacks = Python::of(&payload.spec).is_some();
            let (index, keeps) = match spare.iter().rposition(|it| it.0 == wanted) {
                Some(index) => (index, Keeps::Bundle { stacks }),
                None => (
                    spare.iter().position(|it| it.0.owner == wanted.owner)?,
                    Keeps::Folders,
                ),
            };
            spare.remove(index)?.1.move_to(root.to_owned(), keeps).ok()
        });
        reused.unwrap_or_else(|| Files::new(root.to_owned(), Keeps::Folders))
    }

    /// Removes the spare project of this owner that has most of these parts, and returns it with its folder.
    pub(super) fn take_project(
        &self,
        payload: &TaskPayload,
        index: &Index,
    ) -> Option<(PathBuf, Tree)> {
        let keys = Vec::from_iter(index.parts.iter().map(Part::key));
        let (owner, mut projects) = (payload.spec.owner.key(), lock(&self.projects));
        let own = projects.iter().enumerate().filter(|(_, it)| it.0 == owner);
        let best = own.map(|(at, it)| (it.2.shares(&keys), at)).max();
        let (_, folder, tree) = projects.remove(best.filter(|it| it.0 > 0)?.1)?;
        Some((folder, tree))
    }

    /// Moves a large project out of the folder of a task, without all that the task has written.
    async fn keep_project(&self, payload: &TaskPayload, files: &Files) -> Option<()> {
        let (mut tree, folder) = (files.take_project()?, self.spare_path(files));
        let (work, target) = (files.layout.work(), folder.clone());
        let moved = move || {
            tree.clean(&work).ok()?;
            std::fs::rename(work, target).ok().map(|()| tree)
        };
        let tree = blocking(moved).await.ok()??;
        let project = (payload.spec.owner.key(), folder, tree);
        let surplus = push(&self.projects, project, SPARE_FOLDERS, |it| it.2.bytes);
        if !surplus.is_empty() {
            delete(surplus.into_iter().map(|it| it.1).collect()).await;
        }
        Some(())
    }

    /// Deletes the unpacked projects that wait for a task. The sandbox outlives this executor, and no other one uses them.
    pub async fn delete_projects(&self) {
        let projects = std::mem::take(&mut *lock(&self.projects));
        delete(projects.into_iter().map(|it| it.1).collect()).await;
    }

    /// Notes the large project that a failed task leaves for inspection, and deletes the oldest ones.
    pub(super) async fn limit_failed(&self, work: PathBuf, bytes: u64) {
        let surplus = push(&self.failed, (work, bytes), KEPT_TASKS, |it| it.1);
        delete(surplus.into_iter().map(|it| it.0).collect()).await;
    }

    fn spare_path(&self, files: &Files) -> PathBuf {
        let name = format!(".spare-{}", self.count.fetch_add(1, Ordering::Relaxed));
        files.layout.root().with_file_name(name)
    }

    /// Takes back the folder of a task that has succeeded. `None`: it stays in its place.
    pub(super) async fn recycle(&self, payload: &TaskPayload, files: &Files) -> Option<()> {
        self.keep_project(payload, files).await;
        let content = Content::of(payload).filter(|_| files.is_reusable())?;
        let mut spare = files.move_to(self.spare_path(files), files.keeps).ok()?;
        if !files.is_untouched() || input_bytes(payload) >= SHARED_FROM_BYTES {
            let reset = blocking(move || (spare.reset(&BTreeSet::new()), spare));
            spare = match reset.await.ok()? {
                (Ok(()), spare) => spare,
                (Err(_), spare) => {
                    delete(vec![spare.layout.root().to_owned()]).await;
                    return Some(());
                }
            };
        }
        for (_, oldest) in push(&self.spare, (content, spare), SPARE_FOLDERS, |_| 0) {
            delete(vec![oldest.layout.root().to_owned()]).await;
        }
        Some(())
    }

    /// Deletes the large files of a task, and all files of the oldest task if there are too many. `left` is the task's folder,
    /// unless later attempts use it.
    pub(super) async fn task_ended(
        &self,
        payload: &TaskPayload,
        left: Option<Layout>,
        logs: PathBuf,
        succeeded: bool,
    ) {
        let (mut kept, mut surplus) = (Vec::from_iter(logs.exists().then_some(logs)), Vec::new());
        if let Some(layout) = left {
            kept.push(layout.root().to_owned());
            // The store has the checkpoint.
            surplus.extend([layout.training(), layout.kept()]);
            if succeeded {
                surplus.extend([layout.work(), layout.inputs(), layout.artifacts()]);
            } else if input_bytes(payload) > KEPT_INPUT_BYTES {
                surplus.push(layout.inputs());
            }
        }
        if !kept.is_empty() {
            surplus.extend(push(&self.ended, kept, KEPT_TASKS, |_| 0).concat());
        }
        if !surplus.is_empty() {
            delete(surplus).await;
        }
    }
}

fn input_bytes(payload: &TaskPayload) -> u64 {
    let inputs = payload.spec.artifacts().into_iter().map(|it| it.bytes.0);
    inputs.fold(0, u64::saturating_add)
}

async fn delete(folders: Vec<PathBuf>) {
    let deletion = blocking(move || {
        for folder in folders {
            if let Err(error) = remove_old(&folder) {
                tracing::warn!(folder = %folder.display(), %error, "cannot delete the files of an ended task");
            }
        }
    });
    let _ = deletion.await;
}

/// Deletes a folder if it exists.
pub(super) fn remove_old(path: &Path) -> io::Result<()> {
    match remove_folder(path) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
        _ => Ok(()),
    }
}
