//! The functions that take a path. The C library does not call its own ones through these, so each needs a hook.
//!
//! All arguments and results have the size of a register. The upper half of an `int` is undefined.

use super::text::{bytes, folder_of};
use super::uses::{self, note};
use super::{next, python, variables};
use crate::entry::{
    self, CREATED, FOUND, LISTED, MADE, MISSED, READ, REMOVED, SEARCHED, TREE, UPDATED,
};
use crate::sys::{AT_FDCWD as HERE, number};

const O_WRONLY: usize = 1;
const O_RDWR: usize = 2;
const O_EXCL: usize = 0o200;
const O_TRUNC: usize = 0o1000;
const O_APPEND: usize = 0o2000;
const O_PATH: usize = 0o10_000_000;
const O_TMPFILE: usize = 0o20_000_000;
const ENOENT: i32 = 2;
const EFAULT: i32 = 14;
const ENOTDIR: i32 = 20;
/// Both processors have this number.
const OPENAT2: usize = 437;

hooks! {
    open | open64 | __open_2 | __open64_2: (path, flags, mode) = |next| opened(next(), HERE, path, flags);
    openat | openat64 | __openat_2 | __openat64_2: (at, path, flags, mode) = |next| opened(next(), at, path, flags);
    creat | creat64: (path, mode) = |next| opened(next(), HERE, path, O_WRONLY | O_TRUNC);
    fopen | fopen64 | freopen | freopen64: (path, mode, stream) = |next| {
        through_pointer(next(), |result| opened(result, HERE, path, flags_of(bytes(mode))))
    };
    posix_spawn_file_actions_addopen: (actions, descriptor, path, flags, mode) = |next| {
        opened(0, HERE, path, flags);
        next()
    };
    // The loader searches in the folders of its caller, so this must be a tail call.
    dlopen: (path, flags) = |next| {
        bytes(path).contains(&b'/').then(|| note(READ, HERE, path));
        next()
    };

    stat | stat64 | lstat | lstat64 | euidaccess | eaccess | readlink: (path, a, b) = |next| used(next(), FOUND, HERE, path);
    __xstat | __xstat64 | __lxstat | __lxstat64: (version, path, to) = |next| used(next(), FOUND, HERE, path);
    fstatat | fstatat64 | statx | faccessat | readlinkat: (at, path, a, b, c) = |next| used(next(), FOUND, at, path);
    __fxstatat | __fxstatat64: (version, at, path, to, flags) = |next| used(next(), FOUND, at, path);
    realpath | __realpath_chk | canonicalize_file_name: (path, to, size) = |next| {
        through_pointer(next(), |result| used(result, FOUND, HERE, path))
    };
    access: (path, mode) = |next| {
        let result = next();
        let is_readable = result as i32 == 0 || next::errno() != EFAULT;
        match is_readable.then(|| bytes(path).strip_prefix(entry::MESSAGE)).flatten() {
            Some([kind, text @ ..]) => uses::message(*kind, text),
            _ => _ = used(result, FOUND, HERE, path),
        }
        result
    };

    opendir: (path) = |next| {
        let is_import = python::is_import();
        through_pointer(next(), |result| listed(result, is_import, HERE, path))
    };
    fdopendir: (descriptor) = |next| {
        let is_import = python::is_import();
        through_pointer(next(), |result| listed(result, is_import, descriptor, c".".as_ptr() as _))
    };
    scandir | scandir64: (path, a, b, c) = |next| used(next(), LISTED, HERE, path);
    scandirat | scandirat64: (at, path, a, b, c) = |next| used(next(), LISTED, at, path);
    ftw | ftw64 | nftw | nftw64: (path, a, b, c) = |next| {
        note(TREE, HERE, path);
        next()
    };
    fts_open | fts64_open: (paths, a, b) = |next| {
        super::log::places(paths).for_each(|it| note(TREE, HERE, *it));
        next()
    };
    glob | glob64: (pattern, a, b, c) = |next| matched(next(), bytes(pattern));

    mkdir: (path, mode) = |next| used(next(), MADE, HERE, path);
    mkdirat: (at, path, mode) = |next| used(next(), MADE, at, path);
    mkdtemp: (path) = |next| through_pointer(next(), |result| used(result, MADE, HERE, path));
    mkstemp | mkstemp64 | mkostemp | mkostemp64 | mkstemps | mkstemps64 | mkostemps | mkostemps64: (path, a, b) = |next| {
        used(next(), CREATED, HERE, path)
    };
    truncate | truncate64 | utime | utimes: (path, a) = |next| touched(next, HERE, path);
    utimensat: (at, path, a, b) = |next| touched(next, at, path);
    rename: (from, to) = |next| renamed(next(), [HERE, from, HERE, to]);
    renameat | renameat2: (a, from, b, to, flags) = |next| renamed(next(), [a, from, b, to]);
    link: (from, to) = |next| hard_linked(next(), [HERE, from, HERE, to]);
    linkat: (a, from, b, to, flags) = |next| hard_linked(next(), [a, from, b, to]);
    symlink: (target, path) = |next| linked(next(), target, HERE, path);
    symlinkat: (target, at, path) = |next| linked(next(), target, at, path);
    unlink | rmdir | remove: (path) = |next| used(next(), REMOVED, HERE, path);
    unlinkat: (at, path, flags) = |next| used(next(), REMOVED, at, path);
    chdir: (path) = |next| {
        let result = next();
        uses::moved();
        if result as i32 == 0 { result } else { used(result, FOUND, HERE, path) }
    };
    fchdir: (descriptor) = |next| (next(), uses::moved()).0;

    // Programs use it for calls that are newer than their C library.
    syscall: (call, a, b, c, d, e, f) = |next| match (call, next()) {
        (number::OPENAT, result) => opened(result, a, b, c),
        (OPENAT2, result) if result as i32 >= 0 => opened(result, a, b, *(c as *const usize)),
        (OPENAT2 | number::STATX | number::FSTATAT, result) => used(result, FOUND, a, b),
        (number::RENAMEAT2, result) => renamed(result, [a, b, c, d]),
        (_, result) => result,
    };
}

/// Lets `note` treat a null pointer like the result -1.
fn through_pointer(pointer: usize, note: impl FnOnce(usize) -> usize) -> usize {
    note(if pointer == 0 { usize::MAX } else { 0 });
    pointer
}

/// Notes the use or the miss of a path, and returns the result of the call.
unsafe fn used(result: usize, kind: u8, folder: usize, path: usize) -> usize {
    let kind = match result as i32 {
        0.. => kind,
        // A write that fails is no look for an old file.
        _ if matches!(kind, CREATED | UPDATED | MADE | REMOVED) => return result,
        _ if matches!(next::errno(), ENOENT | ENOTDIR) => MISSED,
        _ => return result,
    };
    // Without a path, the call is about a descriptor.
    if !bytes(path).is_empty() {
        note(kind, folder, path);
    }
    result
}

/// An import that misses a folder has also read its status, which is the miss.
unsafe fn listed(result: usize, is_import: bool, folder: usize, path: usize) -> usize {
    match (is_import, result) {
        (false, _) => used(result, LISTED, folder, path),
        (true, 0) => used(result, SEARCHED, folder, path),
        (true, _) => result,
    }
}

unsafe fn opened(result: usize, folder: usize, path: usize, flags: usize) -> usize {
    let (reads, writes) = (flags & O_WRONLY == 0, flags & (O_WRONLY | O_RDWR) != 0);
    if flags & (O_PATH | O_TMPFILE) != 0 {
        return used(result, FOUND, folder, path);
    }
    if writes && flags & (O_TRUNC | O_EXCL) != 0 {
        return used(result, CREATED, folder, path);
    }
    if reads {
        used(result, READ, folder, path);
    }
    if !writes && result as i32 >= 0 {
        variables::opened(result as u32 as usize, bytes(path));
    }
    if writes {
        used(result, UPDATED, folder, path);
    }
    result
}

fn flags_of(mode: &[u8]) -> usize {
    let access = if mode.contains(&b'+') {
        O_RDWR
    } else {
        O_WRONLY
    };
    match mode.first() {
        Some(b'w') => access | O_TRUNC,
        Some(b'a') => access | O_APPEND,
        _ => access & O_RDWR,
    }
}

/// The entry needs the state before the call.
unsafe fn touched(next: impl FnOnce() -> usize, folder: usize, path: usize) -> usize {
    used(0, UPDATED, folder, path);
    used(next(), UPDATED, folder, path)
}

unsafe fn renamed(result: usize, [from_folder, from, to_folder, to]: [usize; 4]) -> usize {
    match result as i32 {
        0.. => used(
            used(result, REMOVED, from_folder, from),
            CREATED,
            to_folder,
            to,
        ),
        _ => used(result, FOUND, from_folder, from),
    }
}

/// inotify reports only the new name, so a file of the project also needs [`FOUND`].
unsafe fn hard_linked(result: usize, [from_folder, from, to_folder, to]: [usize; 4]) -> usize {
    used(result, FOUND, from_folder, from);
    used(result, READ, from_folder, from);
    used(result, CREATED, to_folder, to)
}

unsafe fn linked(result: usize, target: usize, folder: usize, path: usize) -> usize {
    if result as i32 == 0 {
        uses::linked(target, folder, path);
    }
    used(result, CREATED, folder, path)
}

unsafe fn matched(result: usize, pattern: &[u8]) -> usize {
    let plain = pattern.split(|it| b"*?[{".contains(it)).next();
    let plain = plain.unwrap_or_default();
    let is_deep = pattern.iter().skip(plain.len()).any(|it| *it == b'/');
    match plain.len() == pattern.len() {
        true => uses::note_text(if result as i32 == 0 { FOUND } else { MISSED }, HERE, plain),
        false => uses::note_text(if is_deep { TREE } else { LISTED }, HERE, folder_of(plain)),
    }
    result
}
