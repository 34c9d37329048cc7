//! Chooses the entries for the use of a path. `folder` is the descriptor at which a relative path starts.

use core::sync::atomic::{AtomicU64, Ordering::Relaxed};

use super::known::{self, Key};
use super::log;
use super::text::{MAX_PATH, Text, after, bytes, folder_of};
use crate::entry::{self, CLIMBED, CREATED, FOUND, MADE, MISSED, PACKAGE, READ, TREE, UPDATED};
use crate::sys::{AT_FDCWD, Status};

// The further kinds of keys.
const IS_COUNTED: u8 = 1;
const ENTRIES: u8 = 2;
const IS_SKIPPED: u8 = 3;

/// Counts the changes of the working directory.
static MOVES: AtomicU64 = AtomicU64::new(0);

pub(super) fn moved() {
    MOVES.fetch_add(1, Relaxed);
}

pub(super) unsafe fn note(kind: u8, folder: usize, path: usize) {
    note_text(kind, folder, bytes(path));
}

pub(super) unsafe fn note_text(kind: u8, folder: usize, given: &[u8]) {
    if !log::is_open() || given.len() >= MAX_PATH {
        return;
    }
    // Most reads of a large data set end here, without a system call.
    let has_key = matches!(kind, READ | FOUND) && folder as i32 == AT_FDCWD as i32;
    let end = given.iter().rposition(|it| *it == b'/');
    let (start, name) = given.split_at(end.map_or(0, |it| it + 1));
    let skipped = Key::new(IS_SKIPPED).with_number(MOVES.load(Relaxed));
    let skipped = (has_key && !matches!(name, b"" | b"." | b"..")).then_some(skipped.with(start));
    if !skipped.is_some_and(Key::is_known) && resolved(kind, folder, given) == Some(Scope::Folder) {
        skipped.map(Key::add);
    }
}

/// What needs no further entry for a read.
#[derive(PartialEq)]
enum Scope {
    Path,
    Folder,
}

#[inline(never)]
unsafe fn resolved(kind: u8, folder: usize, given: &[u8]) -> Option<Scope> {
    let mut text = Text::<MAX_PATH>::new();
    if text.resolve(folder, given).is_none() {
        // Nothing is in a deleted folder, or below a closed descriptor.
        (kind != MISSED).then(|| log::give_up());
        return None;
    }
    let climbs = given.starts_with(b"..");
    let (path, is_read) = (text.get(), matches!(kind, READ | FOUND));
    let is_write = matches!(kind, CREATED | UPDATED | MADE | entry::REMOVED);
    if !path.starts_with(b"/") || entry::is_virtual(path) || (is_own(path) && !climbs) {
        return None;
    }
    if let Some(inside) = after(path, b"/site-packages").or_else(|| after(path, b"/dist-packages"))
    {
        return is_read.then(|| package(path, inside))?;
    }
    let is_of_python =
        after(path, b"/lib/python3").is_some() || after(path, b"/__pycache__").is_some();
    if is_of_python || (entry::is_of_system(path) && !is_write) {
        return None;
    }
    if climbs && Key::new(CLIMBED).with(path).add() == 1 {
        log::write(CLIMBED, b"", path);
    }
    if is_read {
        return Some(read(kind, path));
    }
    if kind == UPDATED {
        return updated(&mut text);
    }
    if matches!(kind, CREATED | MADE) {
        // What the process has created is not its input.
        for kind in [READ, FOUND, IS_COUNTED] {
            Key::new(kind).with(path).add();
        }
    }
    // The executor needs the last write of each file.
    if is_write || Key::new(kind).with(path).add() == 1 {
        log::write(kind, b"", path);
    }
    None
}

unsafe fn is_own(path: &[u8]) -> bool {
    let below = path.strip_prefix(folder_of(log::path().to_bytes()));
    let name = below.and_then(|it| it.strip_prefix(b"/")?.split(|it| *it == b'/').next());
    name.is_some_and(|name| entry::OWN_NAMES.iter().any(|it| it.as_bytes() == name))
}

fn folders_around(path: &[u8]) -> impl Iterator<Item = &[u8]> {
    let all = core::iter::successors(Some(folder_of(path)), |it| Some(folder_of(it)));
    all.take_while(|it| !it.is_empty())
}

fn is_in_tree(path: &[u8]) -> bool {
    folders_around(path).any(|it| Key::new(TREE).with(it).is_known())
}

unsafe fn read(kind: u8, path: &[u8]) -> Scope {
    if is_in_tree(path) {
        return Scope::Folder;
    }
    if Key::new(kind).with(path).add() > 1 {
        return Scope::Path;
    }
    log::write(kind, b"", path);
    let mut inner = path;
    for folder in folders_around(path) {
        if Key::new(IS_COUNTED).with(inner).add() > 1 {
            break;
        }
        if Key::new(ENTRIES).with(folder).add() > entry::PER_FOLDER as u64 {
            Key::new(TREE).with(folder).add();
            log::write(TREE, b"", folder);
        }
        inner = folder;
    }
    Scope::Path
}

/// Python reads the status of each module that it imports.
unsafe fn package(path: &[u8], inside: &[u8]) -> Option<Scope> {
    if is_in_tree(path) {
        return Some(Scope::Folder);
    }
    let is_module = inside.ends_with(b".py") || inside.ends_with(b".so");
    if is_module && Key::new(PACKAGE).with(path).add() == 1 {
        log::write(PACKAGE, b"", path);
        if inside.ends_with(b"/__init__.py") && inside != b"/__init__.py" {
            Key::new(TREE).with(folder_of(path)).add();
        }
    }
    None
}

/// Only the state before the first write shows whether a program changes a database.
unsafe fn updated(path: &mut Text) -> Option<Scope> {
    let status = Status::of(AT_FDCWD, path.terminated()?).filter(Status::is_file)?;
    let ([size, seconds, rest], mut stamp) = (status.version(), Text::<80>::new());
    stamp.add_number(size)?.add(b" ")?.add_number(seconds)?;
    stamp.add(b".")?.add_number(rest)?.add(b":")?;
    log::write(UPDATED, stamp.get(), path.get());
    None
}

/// Notes the start of a program, which may belong to the system.
pub(super) unsafe fn program(kind: u8, path: usize) {
    let mut text = Text::<MAX_PATH>::new();
    text.resolve(AT_FDCWD, bytes(path));
    if Key::new(kind).with(text.get()).add() == 1 {
        log::write(kind, b"", text.get());
    }
}

pub(super) unsafe fn variable(name: &[u8]) {
    if log::is_open() && Key::new(entry::VARIABLE).with(name).add() == 1 {
        log::write(entry::VARIABLE, b"", name);
    }
}

/// Notes that the files behind a new link may be read. Those reads do not name their real paths.
pub(super) unsafe fn linked(target: usize, folder: usize, link: usize) -> Option<()> {
    let (target, mut text) = (bytes(target), Text::<MAX_PATH>::new());
    if !target.starts_with(b"/") {
        text.resolve(folder, bytes(link))?;
        text.follow(b"..")?;
    }
    text.follow(target)?;
    note_text(TREE, AT_FDCWD, text.get());
    Some(())
}

/// Carries out a message of Python.
pub(super) unsafe fn message(kind: u8, text: &[u8]) {
    if kind == entry::SWITCH && log::is_open() {
        log::switch(text);
    } else if log::is_open() {
        if kind == entry::UNSENT {
            known::forget();
        }
        log::write(kind, b"", text);
    }
}
