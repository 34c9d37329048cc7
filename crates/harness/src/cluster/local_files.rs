//! Finds temporary files that one step writes and another one reads, and hides them as another machine would.
//!
//! All agents of a copy share one disk, so such a file would always be there. The harness sees each path that a step opens.
//!
//! The same calls show the [`OutsideFiles`], and the saves of a script that resumes by itself.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use std::time::SystemTime;

use anyhow::Result;
use meson_launcher::left;
use nix::libc;
use nix::poll::PollTimeout;
use tokio::sync::mpsc;

use super::file_calls::{Access, CALLS, FileCall, Held, path_of};
use super::outside_files::OutsideFiles;
use super::syscalls::{self, Listener, Next};
use crate::locks::locked;

/// The folders that each machine has for itself.
const LOCAL: [&str; 3] = ["/tmp", "/var/tmp", "/dev/shm"];
/// Each thread of a step has at most one call that waits.
const MOST_WAITING: usize = 4_096;

/// A file that one step has left for another one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Passed {
    pub(crate) path: PathBuf,
    pub(crate) writer: String,
    pub(crate) reader: String,
}

struct Attempt {
    step: String,
    folder: PathBuf,
    /// The calls for the files in this folder are reported.
    reported: Option<PathBuf>,
}

struct Writer {
    step: String,
    /// The time of the file before this run. SQLite opens for writing also to read.
    modified: Option<SystemTime>,
}

fn modified(path: &Path) -> Option<SystemTime> {
    let file = fs::symlink_metadata(path)
        .ok()
        .filter(fs::Metadata::is_file);
    file?.modified().ok()
}

#[derive(Default)]
struct Watched {
    /// The folder of the cluster. Meson moves the files in it.
    own: PathBuf,
    /// Those that run.
    attempts: BTreeMap<usize, Attempt>,
    /// The local files that the newest run has opened for writing.
    writers: BTreeMap<PathBuf, Writer>,
    hides: bool,
    /// In the newest run.
    passed: Vec<Passed>,
    /// In the newest run that has hidden files.
    hidden: Vec<Passed>,
    outside: OutsideFiles,
    reports: Option<mpsc::Sender<FileCall>>,
}

/// Cheap to clone.
#[derive(Clone, Default)]
pub(crate) struct LocalFiles(Arc<Mutex<Watched>>);

/// Dropping it ends the watch of a run, and brings the hidden files back.
pub(crate) struct Watch {
    files: LocalFiles,
    reports: mpsc::Receiver<FileCall>,
}

impl Watch {
    /// Returns the next call for a file in a reported folder. A cancelled call loses nothing.
    pub(crate) async fn next(&mut self) -> Option<FileCall> {
        self.reports.recv().await
    }
}

fn aside(path: &Path) -> PathBuf {
    path.with_added_extension("hidden-by-mesonctl-chaos")
}

impl Drop for Watch {
    fn drop(&mut self) {
        let mut watched = locked(&self.files.0);
        watched.attempts.clear();
        watched.writers.clear();
        if std::mem::take(&mut watched.hides) {
            for Passed { path, .. } in &watched.hidden {
                let _ = match path.exists() {
                    true => fs::remove_file(aside(path)),
                    false => fs::rename(aside(path), path),
                };
            }
        }
    }
}

impl LocalFiles {
    /// `None`: this system does not allow it.
    pub(super) fn new(own: &Path) -> Option<Self> {
        let files = syscalls::is_possible().then(Self::default)?;
        locked(&files.0).own = own.to_owned();
        Some(files)
    }

    /// Begins to watch a run. With `hides`, a step does not find the files of other steps.
    pub(crate) fn watch(&self, hides: bool) -> Watch {
        let mut watched = locked(&self.0);
        watched.hides = hides;
        watched.passed.clear();
        if hides {
            watched.hidden.clear();
        }
        watched.outside.begin_run();
        let (sender, reports) = mpsc::channel(MOST_WAITING);
        watched.reports = Some(sender);
        let files = self.clone();
        Watch { files, reports }
    }

    /// Begins an attempt in `folder`. The [`Watch`] gets its calls for the files in `reported`.
    pub(crate) fn begin(
        &self,
        number: usize,
        step: String,
        folder: PathBuf,
        reported: Option<PathBuf>,
    ) {
        let attempt = Attempt {
            step,
            folder,
            reported,
        };
        locked(&self.0).attempts.insert(number, attempt);
    }

    pub(crate) fn end(&self, number: usize) {
        locked(&self.0).attempts.remove(&number);
    }

    pub(crate) fn passed(&self) -> Vec<Passed> {
        locked(&self.0).passed.clone()
    }

    pub(crate) fn hidden(&self) -> Vec<Passed> {
        locked(&self.0).hidden.clone()
    }

    /// Returns the outside files that the newest run has read, and only an earlier one has written. Each has its step.
    pub(crate) fn left_over(&self) -> Vec<(String, PathBuf)> {
        locked(&self.0).outside.left_over()
    }

    /// Watches the process that `spawn` starts, and its children.
    pub(super) fn around<T: Send>(&self, spawn: impl FnOnce() -> Result<T> + Send) -> Result<T> {
        let files = self.clone();
        syscalls::intercept(CALLS, spawn, move |it| files.serve(&Arc::new(it)))
    }

    fn serve(&self, listener: &Arc<Listener>) {
        loop {
            match listener.next(PollTimeout::NONE) {
                Next::Ended => return,
                Next::Nothing => {}
                Next::Call(call) => {
                    let (listener, id) = (Arc::clone(listener), call.id);
                    locked(&self.0).see(&call, Held { listener, id });
                }
            }
        }
    }
}

impl Watched {
    fn see(&mut self, call: &libc::seccomp_notif, held: Held) -> Option<()> {
        let access = Access::of(call);
        if self.attempts.is_empty() || (access == Access::Stat && !self.hides) {
            return None;
        }
        let (path, pid) = (path_of(call)?, i32::try_from(call.pid).ok()?);
        let name_in =
            |it: &Attempt| Some(path.strip_prefix(it.reported.as_ref()?).ok()?.to_owned());
        if access != Access::Stat && self.attempts.values().any(|it| name_in(it).is_some()) {
            let (number, attempt) = attempt_of(&self.attempts, pid)?;
            let call = FileCall {
                attempt: number,
                name: name_in(attempt)?,
                path,
                access,
                _held: held,
            };
            return self.reports.as_ref()?.try_send(call).ok();
        }
        if path.starts_with(&self.own) {
            return None;
        }
        let step = || Some(attempt_of(&self.attempts, pid)?.1.step.clone());
        if access.reads() {
            self.outside.read(&path);
        }
        if access.writes() {
            self.outside.write(&path, step);
        }
        LOCAL.iter().find(|it| path.starts_with(it))?;
        if access.reads() || access == Access::Stat {
            self.find_passed(&path, pid);
        }
        if access.writes() {
            let step = &attempt_of(&self.attempts, pid)?.1.step;
            let writer = self.writers.entry(path).or_insert_with_key(|path| Writer {
                step: step.clone(),
                modified: modified(path),
            });
            if !access.reads() {
                writer.step.clone_from(step);
            }
        }
        Some(())
    }

    /// Takes a local file that a process is about to read.
    fn find_passed(&mut self, path: &Path, pid: i32) -> Option<()> {
        // A step can rename a whole folder.
        let writer = path.ancestors().find_map(|it| self.writers.get(it))?;
        let reader = &attempt_of(&self.attempts, pid)?.1.step;
        if *reader == writer.step || Some(modified(path)?) == writer.modified {
            return None;
        }
        let passed = Passed {
            path: path.to_owned(),
            writer: writer.step.clone(),
            reader: reader.clone(),
        };
        if self.hides {
            fs::rename(&passed.path, aside(&passed.path)).ok()?;
            self.hidden.push(passed);
        } else if !self.passed.contains(&passed) {
            self.passed.push(passed);
        }
        Some(())
    }
}

/// Returns the running attempt in whose folder a process or one of its ancestors works, with its number.
fn attempt_of(attempts: &BTreeMap<usize, Attempt>, pid: i32) -> Option<(usize, &Attempt)> {
    let ancestors = std::iter::successors(Some(pid), |it| left::parent(*it));
    let found = ancestors
        .filter_map(left::working_directory)
        .find_map(|folder| {
            let is_in = |it: &PathBuf| folder.starts_with(it);
            let mut running = attempts.iter();
            running.find(|(_, it)| is_in(&it.folder) || it.reported.as_ref().is_some_and(is_in))
        });
    found.map(|(number, it)| (*number, it))
}
