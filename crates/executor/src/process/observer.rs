//! Brings the [library that observes steps](meson_observer) into a new process.

use std::ffi::CString;
use std::fs::File;
use std::io::Write;
use std::os::fd::AsRawFd;
use std::os::unix::ffi::OsStrExt;
use std::path::Path;
use std::sync::LazyLock;

use meson_observer::{LOG, PRELOAD};
use nix::sys::memfd::{MFdFlags, memfd_create};

/// The library in memory, and its path. A folder could forbid programs, or have a space, which ends a path in `LD_PRELOAD`.
static LIBRARY: LazyLock<Option<(File, String)>> = LazyLock::new(|| {
    let mut file = File::from(memfd_create("meson-observer", MFdFlags::MFD_CLOEXEC).ok()?);
    file.write_all(meson_observer::LIBRARY).ok()?;
    let process = std::fs::read_link("/proc/self").ok()?;
    let path = format!("/proc/{}/fd/{}", process.display(), file.as_raw_fd());
    Some((file, path))
});

/// Returns the variables for a program. `preloaded` is the value of its own `LD_PRELOAD`.
pub fn variables(library: &str, log: &Path, preloaded: Option<&str>) -> [(String, String); 2] {
    let libraries = Vec::from_iter(preloaded.into_iter().chain([library]));
    [
        (PRELOAD.to_owned(), libraries.join(":")),
        (LOG.to_owned(), log.display().to_string()),
    ]
}

/// Returns the path of the library, if it can enter the program.
pub(super) fn library_for(program: &Path) -> Option<&'static str> {
    let program = CString::new(program.as_os_str().as_bytes()).ok()?;
    let (_, path) = LIBRARY.as_ref()?;
    meson_observer::program::can_enter(&program).then_some(path)
}
