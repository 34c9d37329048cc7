//! Repairs the end of fjall's journal after a crash, and detects damage to synced data.
//!
//! After a power loss, any part of the data since the last fsync may be missing: the end of the
//! file, or single pages in between. fjall refuses a journal in which a page is missing inside a
//! batch. If a page is missing between two batches, it drops everything behind it, even synced
//! data. So this module checks the journal before fjall opens it. It keeps all complete batches
//! before the first incomplete one. It then deletes the rest if a crash can explain it, and reports
//! damage if not.
//!
//! To decide this, each batch of the log writer contains a [`SyncMark`]: its own number, and the
//! number of the last batch that was synced before it was written. Suppose that a complete batch
//! behind the first damage has a mark with `synced = n`, and batch `n` is not among the complete
//! batches before the damage. Then synced data are damaged. (If only the very last synced batch is
//! damaged, this cannot be distinguished from an interrupted write.)
//!
//! This module reads the format of fjall's journal, version 3 (`fjall/src/journal/entry.rs`). The
//! format is not public, so the workspace pins the exact version of fjall. Before an upgrade,
//! compare the format and run the tests of this module.
//!
//! ```text
//! start  1:u8 items:u32 sequence:u64
//! item   2:u8 kind:u8 compression:u8 keyspace:u64 key_bytes:u16 value_bytes:u32 stored_bytes:u32 key… stored…
//! clear  4:u8 keyspace:u64
//! end    3:u8 checksum:u64 "FJL" 3:u8                     XXH3 of all items; little-endian throughout
//! ```

use std::{
    fs::{self, File},
    io::{self, BufReader, Read, Seek, SeekFrom},
    path::{Path, PathBuf},
};

use xxhash_rust::xxh3::Xxh3;

/// The key of the sync mark in `meta`. No other key in any keyspace has four bytes.
pub(super) const SYNC_MARK_KEY: [u8; 4] = *b"sync";
const SYNC_MARK_BYTES: usize = 16;

const START: u8 = 1;
const ITEM: u8 = 2;
const END: u8 = 3;
const CLEAR: u8 = 4;
const TRAILER: [u8; 4] = [b'F', b'J', b'L', 3];

/// A record in each batch of the log writer; see the module's documentation.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct SyncMark {
    /// The batch's number.
    pub(super) batch: u64,
    /// The last batch that was on disk when this one was written.
    pub(super) synced: u64,
}

impl SyncMark {
    pub(super) fn encode(self) -> [u8; SYNC_MARK_BYTES] {
        let mut bytes = [0; SYNC_MARK_BYTES];
        bytes[..8].copy_from_slice(&self.batch.to_be_bytes());
        bytes[8..].copy_from_slice(&self.synced.to_be_bytes());
        bytes
    }

    fn decode(bytes: [u8; SYNC_MARK_BYTES]) -> Self {
        let [batch, synced] = [0, 8].map(|at| {
            bytes[at..at + 8]
                .iter()
                .fold(0, |number, byte| (number << 8) | u64::from(*byte))
        });
        Self { batch, synced }
    }

    /// Returns the mark after the database was opened, when all existing batches are on disk.
    pub(super) fn after_open(stored: Option<&[u8]>) -> Self {
        let batch = stored
            .and_then(|bytes| bytes.try_into().ok())
            .map_or(0, |bytes| Self::decode(bytes).batch);
        Self {
            batch,
            synced: batch,
        }
    }
}

/// Why a journal was not repaired.
#[derive(Debug, thiserror::Error)]
pub(super) enum Error {
    #[error("cannot read or shorten the journal: {0}")]
    Io(#[from] io::Error),
    #[error("the journal {path} is damaged at byte {at}, in synced data: {evidence}")]
    Damaged {
        path: PathBuf,
        at: u64,
        evidence: String,
    },
    #[error("the journal {path} has lost synced data: {evidence}")]
    Incomplete { path: PathBuf, evidence: String },
}

/// Returns the journal files with their numbers, the oldest first.
pub(super) fn files(database: &Path) -> io::Result<Vec<(u64, PathBuf)>> {
    let mut journals = Vec::new();
    for entry in fs::read_dir(database)? {
        let path = entry?.path();
        let number = path
            .file_stem()
            .and_then(|stem| stem.to_str())
            .and_then(|stem| stem.parse::<u64>().ok());
        if let (Some(number), true) = (
            number,
            path.extension().is_some_and(|extension| extension == "jnl"),
        ) {
            journals.push((number, path));
        }
    }
    journals.sort();
    Ok(journals)
}

/// Returns a text that changes with each write to a database.
pub(super) fn fingerprint(database: &Path) -> io::Result<String> {
    let Some((number, newest)) = files(database)?.pop() else {
        return Ok(String::new());
    };
    let bytes = length(&newest)?;
    Ok(format!("journal {number} has {bytes} bytes\n"))
}

/// Checks the journal, and cuts off the remains of an interrupted write.
pub(super) fn repair(database: &Path) -> Result<(), Error> {
    if let Some((path, at, bytes)) = check(database)? {
        let file = File::options().write(true).open(&path)?;
        file.set_len(at)?;
        file.sync_all()?;
        tracing::warn!(journal = %path.display(), at, bytes, "removed an interrupted write from the journal");
    }
    Ok(())
}

/// Checks the journal without changing it. Returns the file, the position and the size of an interrupted write.
pub(super) fn check(database: &Path) -> Result<Option<(PathBuf, u64, usize)>, Error> {
    let journals = files(database)?;
    let mut last_complete = 0;
    let active = journals.len().saturating_sub(1);
    for (place, (_, path)) in journals.iter().enumerate() {
        let complete = complete_batches(path)?;
        last_complete = last_complete.max(complete.last_mark.unwrap_or(0));
        let Some(tail) = tail(path, complete.end)? else {
            continue;
        };
        if place != active {
            // fjall syncs a journal file before it starts the next one.
            let evidence = "fjall synced this file before it started a later one".to_owned();
            return Err(Error::Damaged {
                path: path.clone(),
                at: complete.end,
                evidence,
            });
        }
        if let Some(mark) = latest_mark(&tail).filter(|mark| mark.synced > last_complete) {
            let SyncMark { batch, synced } = mark;
            let evidence = format!(
                "batch {batch} behind it is complete, and was written after batch {synced} was synced"
            );
            return Err(Error::Damaged {
                path: path.clone(),
                at: complete.end,
                evidence,
            });
        }
        return Ok(Some((path.clone(), complete.end, tail.len())));
    }
    Ok(None)
}

/// Removes the zeros that fjall reserves at the end of a new journal. All batches must be written completely.
pub(super) fn remove_reserve(path: &Path) -> io::Result<()> {
    let end = length(path)?;
    File::options().write(true).open(path)?.set_len(end)
}

/// Returns the size of the complete batches at the beginning of a journal file.
pub(super) fn length(path: &Path) -> io::Result<u64> {
    Ok(complete_batches(path)?.end)
}

/// The complete batches at the beginning of a journal file.
struct CompleteBatches {
    /// The end of the last one.
    end: u64,
    /// The number of the log writer's last batch among them.
    last_mark: Option<u64>,
}

fn complete_batches(path: &Path) -> io::Result<CompleteBatches> {
    let mut input = BufReader::with_capacity(64 << 10, File::open(path)?);
    let mut complete = CompleteBatches {
        end: 0,
        last_mark: None,
    };
    while let Some(batch) = read_batch(&mut input)? {
        complete.end += batch.bytes;
        complete.last_mark = batch.mark.map(|mark| mark.batch).max(complete.last_mark);
    }
    Ok(complete)
}

/// Returns the bytes after `from`, without the zeros at the end, or `None` if there are only zeros.
/// A new journal file is preallocated with zeros.
fn tail(path: &Path, from: u64) -> io::Result<Option<Vec<u8>>> {
    let mut file = File::open(path)?;
    file.seek(SeekFrom::Start(from))?;
    let (mut buffer, zeros) = (vec![0; 64 << 10], vec![0; 64 << 10]);
    let (mut at, mut end) = (0, 0);
    loop {
        let read = file.read(&mut buffer)?;
        if read == 0 {
            break;
        }
        if buffer[..read] != zeros[..read]
            && let Some(last) = buffer[..read].iter().rposition(|byte| *byte != 0)
        {
            end = at + last as u64 + 1;
        }
        at += read as u64;
    }
    if end == 0 {
        return Ok(None);
    }
    file.seek(SeekFrom::Start(from))?;
    let mut tail = Vec::new();
    file.take(end).read_to_end(&mut tail)?;
    Ok(Some(tail))
}

/// Returns the mark with the highest `synced` in all complete batches anywhere in `bytes`.
fn latest_mark(bytes: &[u8]) -> Option<SyncMark> {
    let mut latest: Option<SyncMark> = None;
    let mut at = 0;
    while let Some(start) = bytes
        .get(at..)
        .and_then(|rest| rest.iter().position(|byte| *byte == START))
    {
        at += start;
        match read_batch(&mut &bytes[at..]) {
            Ok(Some(batch)) => {
                if let Some(mark) = batch.mark
                    && latest.is_none_or(|other| mark.synced > other.synced)
                {
                    latest = Some(mark);
                }
                at += usize::try_from(batch.bytes).unwrap_or(usize::MAX);
            }
            // Reading from memory fails only at the end.
            Ok(None) | Err(_) => at += 1,
        }
    }
    latest
}

struct Batch {
    bytes: u64,
    mark: Option<SyncMark>,
}

/// Reads a batch. Returns `None` if the bytes are not a complete batch.
fn read_batch(input: &mut impl Read) -> io::Result<Option<Batch>> {
    match try_read_batch(input) {
        Ok(batch) => Ok(batch),
        Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => Ok(None),
        Err(error) => Err(error),
    }
}

fn try_read_batch(input: &mut impl Read) -> io::Result<Option<Batch>> {
    let [tag] = bytes(input)?;
    if tag != START {
        return Ok(None);
    }
    let items = u32::from_le_bytes(bytes(input)?);
    let _sequence: [u8; 8] = bytes(input)?;
    let mut sum = Xxh3::new();
    let mut length: u64 = 1 + 4 + 8;
    let mut mark = None;
    for _ in 0..items {
        let [tag] = bytes(input)?;
        match tag {
            ITEM => {
                let head: [u8; 20] = bytes(input)?;
                // It ends with `key_bytes`, `value_bytes` and `stored_bytes`.
                let [.., k0, k1, _, _, _, _, s0, s1, s2, s3] = head;
                let key = u16::from_le_bytes([k0, k1]);
                let stored = u32::from_le_bytes([s0, s1, s2, s3]);
                sum.update(&[tag]);
                sum.update(&head);
                if usize::from(key) == SYNC_MARK_KEY.len() && stored as usize == SYNC_MARK_BYTES {
                    let key: [u8; 4] = bytes(input)?;
                    let value: [u8; SYNC_MARK_BYTES] = bytes(input)?;
                    sum.update(&key);
                    sum.update(&value);
                    mark = (key == SYNC_MARK_KEY)
                        .then(|| SyncMark::decode(value))
                        .or(mark);
                } else {
                    skip(input, u64::from(key) + u64::from(stored), &mut sum)?;
                }
                length += 1 + 20 + u64::from(key) + u64::from(stored);
            }
            CLEAR => {
                let keyspace: [u8; 8] = bytes(input)?;
                sum.update(&[tag]);
                sum.update(&keyspace);
                length += 1 + 8;
            }
            _ => return Ok(None),
        }
    }
    let [tag] = bytes(input)?;
    let checksum = u64::from_le_bytes(bytes(input)?);
    let trailer: [u8; 4] = bytes(input)?;
    length += 1 + 8 + 4;
    let complete = tag == END && trailer == TRAILER && checksum == sum.digest();
    Ok(complete.then_some(Batch {
        bytes: length,
        mark,
    }))
}

pub(super) fn bytes<const N: usize>(input: &mut impl Read) -> io::Result<[u8; N]> {
    let mut bytes = [0; N];
    input.read_exact(&mut bytes)?;
    Ok(bytes)
}

/// Reads `left` bytes into the checksum without keeping them.
fn skip(input: &mut impl Read, mut left: u64, sum: &mut Xxh3) -> io::Result<()> {
    let mut buffer = [0; 4_096];
    while left > 0 {
        let step = usize::try_from(left)
            .unwrap_or(usize::MAX)
            .min(buffer.len());
        input.read_exact(&mut buffer[..step])?;
        sum.update(&buffer[..step]);
        left -= step as u64;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::FileExt;

    use fjall::{Database, KeyspaceCreateOptions, PersistMode};
    use proptest::prelude::*;
    use tempfile::TempDir;

    use super::*;

    /// Writes a journal of ten batches like the log writer's, with batches of state between them.
    /// Returns the end of each of the ten. The last one is not synced.
    fn journal() -> (TempDir, PathBuf, Vec<u64>) {
        let dir = TempDir::new().unwrap();
        let path = dir.path().join("db/0.jnl");
        // The first start leaves a preallocated file; the second one shortens it.
        drop(Database::builder(dir.path().join("db")).open().unwrap());
        let database = Database::builder(dir.path().join("db")).open().unwrap();
        let keyspace = database
            .keyspace("meta", KeyspaceCreateOptions::default)
            .unwrap();
        let mut ends = Vec::new();
        for batch in 1..=10_u64 {
            let mut write = database.batch();
            let mark = SyncMark {
                batch,
                synced: batch - 1,
            };
            write.insert(&keyspace, SYNC_MARK_KEY, mark.encode());
            write.insert(&keyspace, batch.to_be_bytes(), vec![batch as u8; 3_000]);
            write.insert(&keyspace, [0xff, batch as u8], vec![1; 7]);
            write.remove(&keyspace, "gone");
            write.commit().unwrap();
            ends.push(fs::metadata(&path).unwrap().len());
            if batch < 10 {
                database.persist(PersistMode::SyncData).unwrap();
            }
            keyspace.insert("state", vec![0; 200]).unwrap();
        }
        drop((keyspace, database));
        (dir, path, ends)
    }

    #[test]
    fn a_complete_journal_is_not_changed() {
        let (dir, path, _) = journal();
        let before = fs::read(&path).unwrap();
        repair(&dir.path().join("db")).unwrap();
        assert!(fs::read(&path).unwrap() == before);
        let complete = complete_batches(&path).unwrap();
        assert_eq!(
            (complete.end, complete.last_mark),
            (before.len() as u64, Some(10))
        );
    }

    #[test]
    fn a_preallocated_journal_is_not_changed() {
        let dir = TempDir::new().unwrap();
        drop(Database::builder(dir.path().join("db")).open().unwrap());
        repair(&dir.path().join("db")).unwrap();
        assert_eq!(
            fs::metadata(dir.path().join("db/0.jnl")).unwrap().len(),
            64 << 20
        );
    }

    #[test]
    fn damage_before_a_later_synced_batch_is_reported() {
        let (dir, path, ends) = journal();
        let file = File::options().write(true).open(&path).unwrap();
        // A page of zeros at the start of a batch: fjall would drop everything behind it.
        file.write_all_at(&[0; 3_200], ends[4]).unwrap();
        let length = file.metadata().unwrap().len();
        assert!(matches!(
            repair(&dir.path().join("db")),
            Err(Error::Damaged { .. })
        ));
        assert_eq!(
            file.metadata().unwrap().len(),
            length,
            "the file is not changed"
        );
    }

    #[test]
    fn damage_to_an_older_journal_file_is_reported() {
        let (dir, path, ends) = journal();
        let file = File::options().write(true).open(&path).unwrap();
        file.write_all_at(&[1], ends[9] - 20).unwrap();
        fs::write(dir.path().join("db/1.jnl"), vec![0; 1_000]).unwrap();
        assert!(matches!(
            repair(&dir.path().join("db")),
            Err(Error::Damaged { .. })
        ));
    }

    proptest! {
        #![proptest_config(ProptestConfig { cases: 40, ..ProptestConfig::default() })]

        #[test]
        fn a_crash_never_removes_synced_batches(
            holes in prop::collection::vec((0.0..1.0_f64, 1_usize..2_000), 0..4),
            cut in prop::option::of(0.0..1.0_f64),
        ) {
            let (dir, path, ends) = journal();
            let file = File::options().write(true).open(&path).unwrap();
            let length = file.metadata().unwrap().len();
            let at = |share: f64| ends[8] + ((length - ends[8]) as f64 * share) as u64;
            for (share, bytes) in holes {
                let bytes = bytes.min((length - at(share)) as usize);
                file.write_all_at(&vec![0; bytes], at(share)).unwrap();
            }
            if let Some(share) = cut {
                file.set_len(at(share)).unwrap();
            }
            repair(&dir.path().join("db")).unwrap();
            let database = Database::builder(dir.path().join("db")).open().unwrap();
            let keyspace = database.keyspace("meta", KeyspaceCreateOptions::default).unwrap();
            for batch in 1..=9_u64 {
                prop_assert_eq!(keyspace.get(batch.to_be_bytes()).unwrap().map(|value| value.len()), Some(3_000));
            }
        }

        #[test]
        fn damage_to_synced_batches_is_always_reported(
            share in 0.0..1.0_f64,
            flip in 1_u8..=255,
        ) {
            let (dir, path, ends) = journal();
            let file = File::options().read(true).write(true).open(&path).unwrap();
            // Everything up to the end of batch 9 is synced, and batch 10 proves it.
            let at = (ends[8] as f64 * share) as u64;
            let mut byte = [0];
            file.read_exact_at(&mut byte, at).unwrap();
            file.write_all_at(&[byte[0] ^ flip], at).unwrap();
            match repair(&dir.path().join("db")) {
                Err(Error::Damaged { .. }) => {}
                // The checksum does not cover the sequence number of a batch.
                other => prop_assert!(
                    other.is_ok() && complete_batches(&path).unwrap().last_mark == Some(10),
                    "{other:?}"
                ),
            }
        }
    }
}
