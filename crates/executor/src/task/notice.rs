//! The file `$MESON_NOTICE`, which shows whether the step has looked at it.
//!
//! A step that has seen its notice may exit with 0 before its work is done. One that has not seen it has finished. So the file is a
//! symbolic link: each `stat` or `open` follows it, and that sets its access time.

use std::fs;
use std::io;
use std::os::unix::fs::{MetadataExt, symlink};
use std::path::Path;

use nix::fcntl::AT_FDCWD;
use nix::sys::stat::{UtimensatFlags, utimensat};
use nix::sys::time::TimeSpec;

use crate::attempt::folder::Folder;
use crate::attempt::layout::NOTICE;

const TARGET: &str = ".notice";
const NEW: &str = ".notice.new";

/// Creates the notice. It follows no link of the step.
pub(super) fn give(folder: &Folder) -> io::Result<()> {
    let [notice, target, new] = [NOTICE, TARGET, NEW].map(|it| folder.entry(it));
    for old in [&target, &new] {
        let _ = fs::remove_file(old);
    }
    fs::File::create_new(&target)?;
    // Some file systems keep no access times. There it is a plain file, which counts as seen.
    let shows_looks = symlink(TARGET, &new).is_ok()
        && reset(&new)
        && new.exists()
        && !is_reset(&new)
        && reset(&new);
    fs::rename(if shows_looks { new } else { target }, notice)
}

/// Returns whether there is a notice that no process has looked at.
pub(super) fn is_unseen(folder: &Folder) -> bool {
    is_reset(&folder.entry(NOTICE))
}

fn reset(link: &Path) -> bool {
    let (never, flags) = (TimeSpec::new(0, 0), UtimensatFlags::NoFollowSymlink);
    utimensat(AT_FDCWD, link, &never, &TimeSpec::UTIME_OMIT, flags).is_ok() && is_reset(link)
}

fn is_reset(link: &Path) -> bool {
    link.symlink_metadata()
        .is_ok_and(|it| it.is_symlink() && it.atime() == 0)
}
