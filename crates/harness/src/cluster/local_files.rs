//! Finds temporary files that one step writes and another one reads, and hides them as another machine would.
//!
//! All agents of a copy share one disk, so such a file would always be there. The harness sees each path that a step opens. A file
//! counts as written by a step if its modification time is within that step's attempt.

use std::collections::BTreeMap;
use std::ffi::OsStr;
use std::fs::{self, File};
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use anyhow::Result;
use meson_launcher::left;
use nix::libc;
use nix::poll::PollTimeout;

use super::syscalls::{self, Listener, Next};
use crate::history::Millis;

/// The folders that each machine has for itself.
const LOCAL: [&str; 3] = ["/tmp", "/var/tmp", "/dev/shm"];
/// The times of files are from a coarse clock, which is behind by up to this time.
const COARSE_MS: Millis = 20;
/// The calls whose second argument is a path. A step must not see a hidden file with `stat` either.
const CALLS: [libc::c_long; 5] = [
    libc::SYS_openat,
    libc::SYS_newfstatat,
    libc::SYS_statx,
    libc::SYS_faccessat,
    libc::SYS_faccessat2,
];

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
    began: Millis,
    ended: Millis,
}

#[derive(Default)]
struct Watched {
    /// The folder of the cluster. Meson moves the files in it.
    own: PathBuf,
    attempts: BTreeMap<usize, Attempt>,
    hides: bool,
    /// In the newest run.
    passed: Vec<Passed>,
    /// In the newest run that has hidden files.
    hidden: Vec<Passed>,
}

/// Cheap to clone.
#[derive(Clone, Default)]
pub(crate) struct LocalFiles(Arc<Mutex<Watched>>);

/// Dropping it ends the watch of a run, and brings the hidden files back.
pub(crate) struct Watch(LocalFiles);

fn aside(path: &Path) -> PathBuf {
    path.with_added_extension("hidden-by-mesonctl-chaos")
}

impl Drop for Watch {
    fn drop(&mut self) {
        let mut watched = self.0.lock();
        watched.attempts.clear();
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
        files.lock().own = own.to_owned();
        Some(files)
    }

    fn lock(&self) -> MutexGuard<'_, Watched> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Begins to watch a run. With `hides`, a step does not find the files of other steps.
    pub(crate) fn watch(&self, hides: bool) -> Watch {
        let mut watched = self.lock();
        watched.hides = hides;
        watched.passed.clear();
        if hides {
            watched.hidden.clear();
        }
        Watch(self.clone())
    }

    pub(crate) fn begin(&self, number: usize, step: String, folder: PathBuf, now: Millis) {
        let (began, ended) = (now, Millis::MAX);
        self.lock().attempts.insert(
            number,
            Attempt {
                step,
                folder,
                began,
                ended,
            },
        );
    }

    pub(crate) fn end(&self, number: usize, now: Millis) {
        self.lock()
            .attempts
            .entry(number)
            .and_modify(|it| it.ended = now);
    }

    pub(crate) fn passed(&self) -> Vec<Passed> {
        self.lock().passed.clone()
    }

    pub(crate) fn hidden(&self) -> Vec<Passed> {
        self.lock().hidden.clone()
    }

    /// Watches the process that `spawn` starts, and its children.
    pub(super) fn around<T: Send>(&self, spawn: impl FnOnce() -> Result<T> + Send) -> Result<T> {
        let files = self.clone();
        syscalls::intercept(&CALLS, spawn, move |it| files.serve(&it))
    }

    fn serve(&self, listener: &Listener) {
        loop {
            match listener.next(PollTimeout::NONE) {
                Next::Ended => return,
                Next::Nothing => {}
                Next::Call(call) => {
                    self.lock().see(&call);
                    listener.let_continue(call.id);
                }
            }
        }
    }
}

impl Watched {
    fn see(&mut self, call: &libc::seccomp_notif) -> Option<()> {
        let is_open = libc::c_long::from(call.data.nr) == libc::SYS_openat;
        let is_read = is_open && call.data.args[2] as i32 & libc::O_ACCMODE != libc::O_WRONLY;
        if self.attempts.len() < 2 || !(is_read || (self.hides && !is_open)) {
            return None;
        }
        let path = path_at(call.pid, call.data.args[1])?;
        if path.starts_with(&self.own) || !LOCAL.iter().any(|it| path.starts_with(it)) {
            return None;
        }
        let file = fs::symlink_metadata(&path).ok();
        let file = file.filter(|it| it.is_file() && it.uid() == nix::unistd::geteuid().as_raw())?;
        let written = u64::try_from(file.mtime() * 1_000 + file.mtime_nsec() / 1_000_000).ok()?;
        let covers =
            |it: &&Attempt| (it.began.saturating_sub(COARSE_MS)..=it.ended).contains(&written);
        let writer = self.attempts.values().rfind(covers)?;
        let reader = self.attempt_of(i32::try_from(call.pid).ok()?)?;
        if self
            .attempts
            .values()
            .filter(covers)
            .any(|it| it.step == reader.step)
        {
            return None;
        }
        let (writer, reader) = (writer.step.clone(), reader.step.clone());
        let passed = Passed {
            path,
            writer,
            reader,
        };
        if self.hides {
            fs::rename(&passed.path, aside(&passed.path)).ok()?;
            self.hidden.push(passed);
        } else if !self.passed.contains(&passed) {
            self.passed.push(passed);
        }
        Some(())
    }

    /// Returns the running attempt in whose folder a process or one of its ancestors works.
    fn attempt_of(&self, pid: i32) -> Option<&Attempt> {
        let ancestors = std::iter::successors(Some(pid), |it| left::parent(*it));
        ancestors
            .filter_map(left::working_directory)
            .find_map(|folder| {
                let mut running = self.attempts.values().filter(|it| it.ended == Millis::MAX);
                running.find(|it| folder.starts_with(&it.folder))
            })
    }
}

/// Reads a path in the memory of a process.
fn path_at(pid: u32, address: u64) -> Option<PathBuf> {
    let mut bytes = [0; libc::PATH_MAX as usize];
    let count = File::open(format!("/proc/{pid}/mem"))
        .ok()?
        .read_at(&mut bytes, address)
        .ok()?;
    let end = bytes[..count].iter().position(|it| *it == 0)?;
    Some(OsStr::from_bytes(&bytes[..end]).into())
}
