//! Decodes the system calls with which a step opens or renames a file, or creates a folder.

use std::ffi::OsStr;
use std::fs::{self, File};
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::FileExt;
use std::path::{Component, PathBuf};
use std::sync::Arc;

use nix::libc;

use super::syscalls::Listener;

/// The calls that the harness sees. A step must not see a hidden file with `stat` either.
pub(super) const CALLS: &[libc::c_long] = &[
    libc::SYS_openat,
    libc::SYS_newfstatat,
    libc::SYS_statx,
    libc::SYS_faccessat,
    libc::SYS_faccessat2,
    libc::SYS_renameat,
    libc::SYS_renameat2,
    #[cfg(target_arch = "x86_64")]
    libc::SYS_rename,
    libc::SYS_mkdirat,
    #[cfg(target_arch = "x86_64")]
    libc::SYS_mkdir,
];

/// What a call does with its file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Access {
    /// With the flags of `open`.
    Open(i32),
    /// Another file gets this name.
    Rename,
    NewFolder,
    Stat,
}

impl Access {
    pub(super) fn of(call: &libc::seccomp_notif) -> Self {
        match libc::c_long::from(call.data.nr) {
            libc::SYS_openat => Self::Open(call.data.args[2] as i32),
            libc::SYS_newfstatat | libc::SYS_statx | libc::SYS_faccessat | libc::SYS_faccessat2 => {
                Self::Stat
            }
            libc::SYS_mkdirat => Self::NewFolder,
            #[cfg(target_arch = "x86_64")]
            libc::SYS_mkdir => Self::NewFolder,
            _ => Self::Rename,
        }
    }

    pub(super) fn reads(self) -> bool {
        matches!(self, Self::Open(flags) if flags & libc::O_ACCMODE != libc::O_WRONLY && flags & libc::O_TRUNC == 0)
    }

    pub(super) fn writes(self) -> bool {
        self == Self::Rename
            || matches!(self, Self::Open(flags) if flags & libc::O_ACCMODE != libc::O_RDONLY)
    }
}

/// Returns the absolute path of a call's file.
pub(super) fn path_of(call: &libc::seccomp_notif) -> Option<PathBuf> {
    let (pid, arguments) = (call.pid, call.data.args);
    let (folder, address) = match libc::c_long::from(call.data.nr) {
        libc::SYS_renameat | libc::SYS_renameat2 => (arguments[2] as i32, arguments[3]),
        #[cfg(target_arch = "x86_64")]
        libc::SYS_rename => (libc::AT_FDCWD, arguments[1]),
        #[cfg(target_arch = "x86_64")]
        libc::SYS_mkdir => (libc::AT_FDCWD, arguments[0]),
        _ => (arguments[0] as i32, arguments[1]),
    };
    let mut bytes = [0; libc::PATH_MAX as usize];
    let memory = File::open(format!("/proc/{pid}/mem")).ok()?;
    let count = memory.read_at(&mut bytes, address).ok()?;
    let end = bytes[..count].iter().position(|it| *it == 0)?;
    let given = PathBuf::from(OsStr::from_bytes(&bytes[..end]));
    let mut path = match folder {
        _ if given.is_absolute() => PathBuf::new(),
        libc::AT_FDCWD => fs::read_link(format!("/proc/{pid}/cwd")).ok()?,
        _ => fs::read_link(format!("/proc/{pid}/fd/{folder}")).ok()?,
    };
    for part in given.components() {
        match part {
            Component::ParentDir => drop(path.pop()),
            Component::CurDir => {}
            part => path.push(part),
        }
    }
    Some(path)
}

/// A call that has not begun. Dropping it lets the call continue.
pub(super) struct Held {
    pub(super) listener: Arc<Listener>,
    pub(super) id: u64,
}

impl Drop for Held {
    fn drop(&mut self) {
        self.listener.let_continue(self.id);
    }
}

/// A step is about to use a file in its working directory. It waits until this is dropped.
pub(crate) struct FileCall {
    /// The number of its attempt.
    pub(crate) attempt: usize,
    /// Relative to that directory.
    pub(crate) name: PathBuf,
    pub(super) path: PathBuf,
    pub(super) access: Access,
    pub(super) _held: Held,
}

impl FileCall {
    /// Returns whether the step reads a file that exists.
    pub(crate) fn reads(&self) -> bool {
        self.access.reads() && self.path.is_file()
    }

    pub(crate) fn writes(&self) -> bool {
        self.access.writes() || (self.access == Access::NewFolder && !self.path.exists())
    }

    /// Opens the file or creates the folder in the place of the step. If the step dies now, the disk is as after a kill before its first write.
    pub(crate) fn begin_write(&self) {
        if self.access == Access::NewFolder {
            let _ = fs::create_dir(&self.path);
        } else if let Access::Open(flags) = self.access {
            let _ = File::options()
                .write(true)
                .create(flags & libc::O_CREAT != 0)
                .truncate(flags & libc::O_TRUNC != 0)
                .open(&self.path);
        }
    }
}
