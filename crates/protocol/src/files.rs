//! Opens files in folders that a step can write to.

use std::fs::File;
use std::io::{self, ErrorKind};
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;

use nix::errno::Errno;
use nix::fcntl::OFlag;

/// Opens a regular file for reading. Returns an error for everything else, because a step may have
/// replaced the file: a link could lead to a file that only the reader may read, a pipe would
/// block, and a device may be endless.
///
/// # Errors
/// An error of the file system, or [`ErrorKind::InvalidData`] if it is not a regular file.
pub fn open_file(path: &Path) -> io::Result<File> {
    open(path, false)
}

/// Like [`open_file`], but also for writing.
///
/// # Errors
/// Those of [`open_file`].
pub fn open_file_to_change(path: &Path) -> io::Result<File> {
    open(path, true)
}

fn open(path: &Path, writes: bool) -> io::Result<File> {
    let no_file = || io::Error::new(ErrorKind::InvalidData, "it is not a regular file");
    let mut options = File::options();
    let flags = (OFlag::O_NONBLOCK | OFlag::O_NOFOLLOW).bits();
    let opened = options
        .read(true)
        .write(writes)
        .custom_flags(flags)
        .open(path);
    let file = opened.map_err(|error| match error.raw_os_error() {
        Some(code) if code == Errno::ELOOP as i32 => no_file(),
        _ => error,
    })?;
    if !file.metadata()?.is_file() {
        return Err(no_file());
    }
    Ok(file)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn links_pipes_and_devices_are_rejected_at_once() {
        let folder = tempfile::tempdir().unwrap();
        let pipe = folder.path().join("pipe");
        nix::unistd::mkfifo(&pipe, nix::sys::stat::Mode::S_IRWXU).unwrap();
        let link = folder.path().join("link");
        std::os::unix::fs::symlink("/etc/passwd", &link).unwrap();
        for path in [&pipe, &link, folder.path(), Path::new("/dev/zero")] {
            let error = open_file(path).unwrap_err();
            assert_eq!(error.kind(), ErrorKind::InvalidData, "{}", path.display());
        }
        let file = folder.path().join("file");
        std::fs::write(&file, "x").unwrap();
        assert!(open_file(&file).is_ok());
    }
}
