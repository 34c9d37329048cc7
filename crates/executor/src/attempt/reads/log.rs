//! The file to which the processes of a step append their [entries](meson_observer::entry).
//!
//! It has texts that the step has only tried, so an entry is erased as soon as it has been read.

use std::ffi::OsStr;
use std::fs::{self, File};
use std::io;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::FileExt;
use std::path::Path;

use meson_observer::entry::{FOUND, MISSED, READ, SEARCHED, UPDATED};
use nix::fcntl::{FallocateFlags, fallocate};

/// One call reads at most this much.
const BATCH_BYTES: u64 = 4 << 20;
/// The first page stays, because processes have mapped it.
const KEPT_BYTES: u64 = 64 << 10;

#[derive(Debug)]
pub struct Log {
    file: File,
    /// The start of the first unread entry.
    offset: u64,
}

/// A use of a path, or a message of Python.
#[derive(Debug, Clone, Copy)]
pub struct Entry<'e> {
    pub kind: u8,
    pub text: &'e [u8],
    /// For [`UPDATED`]: the stamp of the file before.
    pub before: &'e [u8],
}

/// Splits what [`Log::take`] has returned.
pub fn entries(bytes: &[u8]) -> impl Iterator<Item = Entry<'_>> {
    bytes.split(|it| *it == 0).filter_map(|entry| {
        let (&kind, text) = entry.split_first()?;
        let (before, text) = match kind {
            UPDATED => text
                .split_at_checked(memchr::memchr(b':', text)?)
                .map(|it| (it.0, &it.1[1..]))?,
            _ => (&[][..], text),
        };
        Some(Entry { kind, text, before })
    })
}

/// Returns what [`Log::take`] has returned, without the reads in this folder.
pub fn without_reads_in(folder: &Path, bytes: &[u8]) -> Vec<u8> {
    let is_inside = |entry: &[u8]| match entry {
        [READ | FOUND | MISSED | SEARCHED, path @ ..] => {
            Path::new(OsStr::from_bytes(path)).starts_with(folder)
        }
        _ => false,
    };
    let all = bytes.split_inclusive(|it| *it == 0);
    all.filter(|it| !is_inside(it)).flatten().copied().collect()
}

impl Log {
    /// Replaces an earlier file.
    pub fn create(path: &Path) -> io::Result<Self> {
        let _ = fs::remove_file(path);
        let file = File::create_new(path)?;
        file.write_all_at(&[0], 0)?;
        Ok(Self { file, offset: 1 })
    }

    /// Returns the number of unread bytes.
    pub fn backlog(&self) -> u64 {
        let length = self.file.metadata().map_or(0, |it| it.len());
        length.saturating_sub(self.offset)
    }

    /// Returns false if a process has lost an entry.
    pub fn is_complete(&self) -> bool {
        let mut flag = [1];
        self.file.read_exact_at(&mut flag, 0).is_ok() && flag == [0]
    }

    /// Returns the next whole entries. The file keeps its length, because a process may append to it at any time.
    pub fn take(&mut self) -> io::Result<Vec<u8>> {
        let mut bytes = vec![0; self.backlog().min(BATCH_BYTES) as usize];
        self.file.read_exact_at(&mut bytes, self.offset)?;
        bytes.truncate(memchr::memrchr(0, &bytes).map_or(0, |it| it + 1));
        self.file.write_all_at(&vec![0; bytes.len()], self.offset)?;
        self.offset += bytes.len() as u64;
        if self.offset > 2 * KEPT_BYTES && !bytes.is_empty() {
            let hole = FallocateFlags::FALLOC_FL_PUNCH_HOLE | FallocateFlags::FALLOC_FL_KEEP_SIZE;
            // It only saves space.
            let _ = fallocate(
                &self.file,
                hole,
                KEPT_BYTES as i64,
                (self.offset - KEPT_BYTES) as i64,
            );
        }
        Ok(bytes)
    }
}
