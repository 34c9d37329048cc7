//! Checks the files of fjall's tables against their checksums, without opening the database.
//!
//! fjall stores a checksum for each whole file, but checks only the blocks that it reads, and its errors name no file. This
//! module reads the format of `lsm-tree/src/version/persist.rs`. Before an upgrade of fjall, compare the format.
//!
//! ```text
//! keyspaces/K/current     version:u64 checksum:u128          XXH3 of a whole file; little-endian throughout
//! keyspaces/K/vVERSION    an sfa archive with the section "tables":
//!                         levels:u8 (runs:u8 (tables:u32 (id:u64 0:u8 checksum:u128 sequence:u64)…)…)…
//! keyspaces/K/tables/ID
//! ```
//!
//! The database may be in use, and replace its files at any time. So a finding counts only if a second look confirms it.

use std::{
    fs::{self, File},
    io::{self, BufRead, BufReader, Cursor, ErrorKind},
    path::{Path, PathBuf},
};

use xxhash_rust::xxh3::{Xxh3, xxh3_128};

use super::journal::bytes;
use crate::errors::FileError;

/// A table that the database needs.
#[derive(PartialEq, Eq)]
pub(super) struct Table {
    keyspace: PathBuf,
    id: u64,
    checksum: u128,
}

/// Returns the folders of the keyspaces, including fjall's own.
pub(super) fn keyspaces(database: &Path) -> Result<Vec<PathBuf>, FileError> {
    let folder = database.join("keyspaces");
    let failed = |error| missing_or_unreadable(&folder, error);
    let mut found = Vec::new();
    for entry in fs::read_dir(&folder).map_err(failed)? {
        found.push(entry.map_err(failed)?.path());
    }
    found.retain(|it| it.is_dir());
    found.sort();
    Ok(found)
}

/// Checks the lists of tables, and returns their content.
pub(super) fn list(database: &Path) -> Result<Vec<Table>, FileError> {
    let mut tables = Vec::new();
    for keyspace in keyspaces(database)? {
        tables.extend(listed(&keyspace)?);
    }
    Ok(tables)
}

/// Reads all tables.
pub(super) fn check(database: &Path) -> Result<(), FileError> {
    list(database)?.iter().try_for_each(Table::check)
}

/// Repeats a look until it succeeds, or has the same finding twice in a row.
pub(super) fn confirmed<T>(look: impl Fn() -> Result<T, FileError>) -> Result<T, FileError> {
    let mut last = None;
    loop {
        match look() {
            Err(error) if last.as_ref() != Some(&error) => last = Some(error),
            result => return result,
        }
    }
}

fn listed(keyspace: &Path) -> Result<Vec<Table>, FileError> {
    let read = |path: &Path| fs::read(path).map_err(|error| missing_or_unreadable(path, error));
    confirmed(|| {
        let path = keyspace.join("current");
        let current = read(&path)?;
        let mut input = &current[..];
        let (Ok(version), Ok(checksum)) = (bytes(&mut input), bytes(&mut input)) else {
            return Err(damaged(&path, "is too short"));
        };
        let path = keyspace.join(format!("v{}", u64::from_le_bytes(version)));
        let archive = read(&path)?;
        if xxh3_128(&archive) != u128::from_le_bytes(checksum) {
            return Err(damaged(&path, "has a wrong checksum"));
        }
        parse(keyspace, &archive).map_err(|error| FileError::unreadable(&path, &error))
    })
}

fn parse(keyspace: &Path, archive: &[u8]) -> io::Result<Vec<Table>> {
    let input = &mut Cursor::new(archive);
    let reader = sfa::Reader::from_reader(input).map_err(io::Error::other)?;
    let section = reader.toc().section(b"tables");
    input.set_position(section.ok_or(ErrorKind::InvalidData)?.pos());
    let mut tables = Vec::new();
    for _level in 0..u8::from_le_bytes(bytes(input)?) {
        for _run in 0..u8::from_le_bytes(bytes(input)?) {
            for _table in 0..u32::from_le_bytes(bytes(input)?) {
                let id = u64::from_le_bytes(bytes(input)?);
                let [_algorithm] = bytes(input)?;
                let checksum = u128::from_le_bytes(bytes(input)?);
                let _sequence: [u8; 8] = bytes(input)?;
                tables.push(Table {
                    keyspace: keyspace.to_owned(),
                    id,
                    checksum,
                });
            }
        }
    }
    Ok(tables)
}

impl Table {
    /// Reads the file from the disk. Succeeds if the database does not need it any more.
    pub(super) fn check(&self) -> Result<(), FileError> {
        let path = self.keyspace.join(format!("tables/{}", self.id));
        confirmed(|| match checksum(&path) {
            Ok(found) if found == self.checksum => Ok(()),
            _ if !listed(&self.keyspace)?.contains(self) => Ok(()),
            Ok(_) => Err(damaged(&path, "has a wrong checksum")),
            Err(error) => Err(missing_or_unreadable(&path, error)),
        })
    }
}

fn checksum(path: &Path) -> io::Result<u128> {
    uncache(path);
    let mut input = BufReader::with_capacity(256 << 10, File::open(path)?);
    let mut sum = Xxh3::new();
    loop {
        let part = input.fill_buf()?;
        let length = part.len();
        if length == 0 {
            return Ok(sum.digest128());
        }
        sum.update(part);
        input.consume(length);
    }
}

/// Drops a file from the page cache of Linux, so that the next read reaches the disk.
pub(super) fn uncache(path: &Path) {
    #[cfg(target_os = "linux")]
    if let Ok(file) = File::open(path) {
        use nix::fcntl::{PosixFadviseAdvice::POSIX_FADV_DONTNEED, posix_fadvise};
        let _ = posix_fadvise(file, 0, 0, POSIX_FADV_DONTNEED);
    }
    #[cfg(not(target_os = "linux"))]
    let _ = path;
}

fn damaged(path: &Path, problem: &str) -> FileError {
    FileError::Damaged(format!("{} {problem}", path.display()))
}

fn missing_or_unreadable(path: &Path, error: io::Error) -> FileError {
    if error.kind() != ErrorKind::NotFound {
        return FileError::unreadable(path, &error);
    }
    let path = path.display();
    FileError::Damaged(format!(
        "tables of the database are missing: {path} does not exist"
    ))
}
