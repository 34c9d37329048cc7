//! A folder of the user in which a script runs. Meson only reads there.

use std::fs::File;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};

use meson_core::definition::InPlace;
use meson_core::ids::RunId;
use nix::fcntl::{FcntlArg, fcntl};
use nix::libc;

pub(super) fn check(place: &InPlace, host: &str) -> Result<(), String> {
    let cause = match std::fs::metadata(&place.path) {
        Ok(found) if found.is_dir() && found.ino() == place.inode => return Ok(()),
        Ok(_) => "it is another folder than the one that you have submitted".to_owned(),
        Err(error) => error.to_string(),
    };
    Err(format!(
        "cannot run in {} on {host}: {cause}; use a folder that the pool shares, or run in a copy",
        place.path
    ))
}

/// Returns the paths to search for the kept ones, by their names. A folder for results is often a link to a larger disk.
pub(super) fn roots(place: &InPlace, keep: &[PathBuf]) -> Vec<(PathBuf, PathBuf)> {
    let root = |name: &PathBuf| {
        let path = Path::new(&place.path).join(name);
        (name.clone(), path.canonicalize().unwrap_or(path))
    };
    keep.iter().map(root).collect()
}

/// Shows other runs that a run uses a folder, until it is dropped.
///
/// It is a read lock on one byte of the folder itself, so it needs no file and blocks no program:
/// <https://man7.org/linux/man-pages/man2/fcntl_locking.2.html>.
#[derive(Debug)]
pub(super) struct Presence {
    folder: File,
    /// Each run has its own.
    byte: libc::off_t,
    has_seen_other_run: AtomicBool,
}

fn range(kind: libc::c_int, start: libc::off_t, length: libc::off_t) -> libc::flock {
    libc::flock {
        l_type: kind as libc::c_short,
        l_whence: libc::SEEK_SET as libc::c_short,
        l_start: start,
        l_len: length,
        l_pid: 0,
    }
}

impl Presence {
    /// Returns `None` if the file system has no such locks.
    pub(super) fn show(place: &InPlace, run: &RunId) -> Option<Self> {
        let mut hasher = DefaultHasher::new();
        run.hash(&mut hasher);
        let byte = 1 + (hasher.finish() >> 34) as libc::off_t;
        let folder = File::open(&place.path).ok()?;
        fcntl(
            &folder,
            FcntlArg::F_OFD_SETLK(&range(libc::F_RDLCK, byte, 1)),
        )
        .ok()?;
        Some(Self {
            folder,
            byte,
            has_seen_other_run: false.into(),
        })
    }

    /// Returns whether this call or an earlier one has found another run.
    pub(super) fn sees_other_run(&self) -> bool {
        let is_locked = |(start, length)| {
            let mut lock = range(libc::F_WRLCK, start, length);
            fcntl(&self.folder, FcntlArg::F_OFD_GETLK(&mut lock)).is_ok()
                && libc::c_int::from(lock.l_type) != libc::F_UNLCK
        };
        // The length 0 reaches to the end.
        let sees = is_locked((0, self.byte)) || is_locked((self.byte + 1, 0));
        self.has_seen_other_run.fetch_or(sees, Ordering::Relaxed) || sees
    }
}
