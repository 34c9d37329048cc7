//! What a script has done to its folder: its kept files, and among them a list of the changes that files cannot show.
//!
//! Each entry of that list is a letter, a path, a zero byte, the target of a link, and a zero byte. All functions block the thread.

use std::collections::BTreeMap;
use std::ffi::OsStr;
use std::fs::{self, File};
use std::io::{self, BufRead, BufReader, Read};
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};

use meson_core::definition::KEPT_CHANGES as LIST;
use meson_protocol::files::open_file;

use super::placing::{clear, is_inside};
use super::written::{self, Entry, Kind};

const MAX_LIST_BYTES: u64 = 256 << 20;

pub(super) type Changes = BTreeMap<PathBuf, Change>;

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Change {
    /// A file, or an empty folder.
    Written(Entry),
    Linked(PathBuf),
    Deleted,
    /// The file has changed, but is not kept.
    Withheld,
    /// The script has got this folder as `data`, and has written to it.
    InData,
}

impl Change {
    /// Returns whether both leave the same.
    pub(super) fn agrees_with(&self, other: &Self) -> bool {
        match (self, other) {
            (Self::Written(a), Self::Written(b)) => {
                (a.kind, a.bytes, a.mode) == (b.kind, b.bytes, b.mode)
                    && (a.kind == Kind::Folder || are_equal(&a.path, &b.path).unwrap_or(false))
            }
            _ => self == other,
        }
    }
}

/// Compares two files of the same size.
fn are_equal(a: &Path, b: &Path) -> io::Result<bool> {
    let (mut a, mut b) = (
        BufReader::with_capacity(1 << 16, File::open(a)?),
        File::open(b)?,
    );
    loop {
        let mut block = vec![0; a.fill_buf()?.len()];
        b.read_exact(&mut block)?;
        if block.is_empty() || block != a.buffer() {
            return Ok(block.is_empty());
        }
        a.consume(block.len());
    }
}

/// Adds the list to the folder of kept files, unless it is empty.
pub(super) fn write(changes: &Changes, kept: &Path) -> io::Result<()> {
    let mut list = Vec::new();
    for (name, change) in changes {
        let (letter, target) = match change {
            Change::Written(_) => continue,
            Change::Linked(target) => (b'l', target.as_os_str().as_bytes()),
            Change::Deleted => (b'd', &[][..]),
            Change::Withheld => (b'w', &[][..]),
            Change::InData => (b'i', &[][..]),
        };
        list.extend(
            [
                &[letter][..],
                name.as_os_str().as_bytes(),
                &[0],
                target,
                &[0],
            ]
            .concat(),
        );
    }
    let file = clear(kept, Path::new(LIST))?;
    if list.is_empty() {
        Ok(())
    } else {
        fs::write(file, list)
    }
}

/// Reads a folder of kept files. It is from a step, so it must not change the files that Meson reads.
pub(super) fn read(kept: &Path) -> io::Result<Changes> {
    let mut changes = Changes::new();
    for (name, entry) in written::list(&[(PathBuf::new(), kept.to_owned())].into(), usize::MAX)? {
        let change = match entry.kind {
            Kind::Link => Change::Linked(fs::read_link(&entry.path)?),
            _ => Change::Written(entry),
        };
        changes.insert(name, change);
    }
    let mut list = Vec::new();
    if changes.contains_key(Path::new(LIST)) {
        open_file(&kept.join(LIST))?
            .take(MAX_LIST_BYTES)
            .read_to_end(&mut list)?;
    }
    if list.len() as u64 == MAX_LIST_BYTES {
        return Err(io::ErrorKind::FileTooLarge.into());
    }
    let path = |bytes: &[u8]| PathBuf::from(OsStr::from_bytes(bytes));
    let mut fields = list.split(|it| *it == 0);
    while let (Some([letter, name @ ..]), Some(target)) = (fields.next(), fields.next()) {
        let change = match letter {
            b'l' => Change::Linked(path(target)),
            b'd' => Change::Deleted,
            b'i' => Change::InData,
            _ => Change::Withheld,
        };
        changes.insert(path(name), change);
    }
    changes.retain(|name, _| {
        is_inside(name)
            && !name.as_os_str().as_bytes().starts_with(b".meson-")
            && !name.starts_with(super::CHECKPOINT)
    });
    Ok(changes)
}
