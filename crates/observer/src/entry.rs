//! The format of the log. Its first byte is zero until a process loses an entry.
//!
//! Each entry is a letter, a text, and a zero byte. Paths are absolute, and have no `.` or `..`.
//! Any text may be a secret that the program has tried as a path.

/// A file was opened for reading.
pub const READ: u8 = b'r';
/// The status of a file or folder was read.
pub const FOUND: u8 = b'p';
pub const MISSED: u8 = b'm';
pub const LISTED: u8 = b'l';
/// Python has listed a folder to find modules.
pub const SEARCHED: u8 = b'f';
/// All files below the path may be read. Further [`READ`] and [`FOUND`] entries can be left out.
pub const TREE: u8 = b't';
/// The first file of an installed Python package.
pub const PACKAGE: u8 = b'i';
/// A file or folder was created, emptied, or moved to the path.
pub const CREATED: u8 = b'w';
/// A file was opened for writing, and has kept its content. Its size and time, and a colon, precede the path.
pub const UPDATED: u8 = b'a';
/// An empty folder was created.
pub const MADE: u8 = b'd';
pub const REMOVED: u8 = b'x';
/// The path of another entry began with `..`.
pub const CLIMBED: u8 = b'^';
/// A program has started with the library.
pub const STARTED: u8 = b's';
/// The same for a program that reports each [`VARIABLE`].
pub const REPORTING: u8 = b'e';
/// A program has started without it.
pub const UNSEEN: u8 = b'u';
/// The name of a variable that the process can read, or [`ALL`].
pub const VARIABLE: u8 = b'v';
pub const ALL: &[u8] = b"*";

/// Python sends variables and the remaining entries. It passes this text and the entry to `access`.
pub const MESSAGE: &[u8] = b"/dev/null/meson/";
/// The interpreter has started.
pub const PYTHON: u8 = b'b';
/// From now on, a look for this unsent path of the project fails the step.
pub const UNSENT: u8 = b'k';
/// It is not written. The process continues with the log at this path, or with none.
pub const SWITCH: u8 = b'@';

/// A folder with more used entries stands for all of them, as a [`TREE`].
pub const PER_FOLDER: usize = 32;

/// The names beside the log that Meson uses itself. They get no entries, unless the program reaches them with `..`.
pub const OWN_NAMES: [&str; 14] = [
    "calls",
    "exception",
    "external",
    "function-time",
    "in",
    "kept",
    "out",
    "output",
    "progress",
    "report",
    "results",
    "training",
    "values",
    "warning",
];

/// Returns whether a path belongs to the system. These differ between the machines of a cluster, so reads of them do not count.
#[must_use]
pub fn is_of_system(path: &[u8]) -> bool {
    const FOLDERS: &[u8] =
        b"/etc/ /lib/ /lib64/ /bin/ /sbin/ /usr/lib /usr/share/ /usr/bin/ /usr/sbin/ /usr/include/";
    let mut folders = FOLDERS.split(|it| *it == b' ');
    is_virtual(path) || folders.any(|it| starts_in(path, it))
}

/// Returns whether the kernel makes up the content of a path.
#[must_use]
pub fn is_virtual(path: &[u8]) -> bool {
    let is_device = starts_in(path, b"/dev/") && !path.starts_with(b"/dev/shm/");
    is_device || starts_in(path, b"/proc/") || starts_in(path, b"/sys/")
}

fn starts_in(path: &[u8], folder: &[u8]) -> bool {
    path.starts_with(folder) || folder.strip_suffix(b"/") == Some(path)
}
