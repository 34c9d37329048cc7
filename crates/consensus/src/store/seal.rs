//! Detects a journal that has lost its end. The journal itself cannot show this, so two files next to the database do.
//!
//! * `seal` has the length and checksum of each journal file at the last clean stop.
//! * `reached` has the number of a batch that was synced a moment ago. It covers a node that was killed.
//!
//! Both describe only synced data, and a journal only grows. So they stay true if they are outdated, for example after a crash
//! or the run of a release that does not know them. For the same reason they need no sync, and are ignored if incomplete.

use std::{
    fs::{self, File},
    io::{self, BufRead, BufReader, Read},
    os::unix::fs::FileExt,
    path::{Path, PathBuf},
    time::Duration,
};

use serde::{Deserialize, Serialize};
use tokio::time::Instant;
use xxhash_rust::xxh3::Xxh3;

use super::journal::{self, Error};

const SEAL: &str = "seal";
const REACHED: &str = "reached";
const NOTE_EVERY: Duration = Duration::from_secs(1);

/// The beginning of a journal file.
#[derive(PartialEq, Serialize, Deserialize)]
struct Prefix {
    journal: u64,
    bytes: u64,
    checksum: u64,
}

impl Prefix {
    fn read(journal: u64, path: &Path, limit: u64) -> io::Result<Self> {
        let mut input = BufReader::with_capacity(64 << 10, File::open(path)?.take(limit));
        let (mut sum, mut bytes) = (Xxh3::new(), 0);
        while let read @ 1.. = input.fill_buf()?.len() {
            sum.update(input.buffer());
            input.consume(read);
            bytes += read as u64;
        }
        Ok(Self {
            journal,
            bytes,
            checksum: sum.digest(),
        })
    }
}

/// Returns no bytes if the file does not exist.
fn read(database: &Path, name: &str) -> io::Result<Vec<u8>> {
    match fs::read(database.with_file_name(name)) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Vec::new()),
        result => result,
    }
}

/// Checks that the journal still has all bytes of the last clean stop. Changes nothing.
pub(super) fn check(database: &Path) -> Result<(), Error> {
    let seal: Vec<Prefix> = serde_json::from_slice(&read(database, SEAL)?).unwrap_or_default();
    let files = journal::files(database)?;
    for sealed in seal {
        let path = database.join(format!("{}.jnl", sealed.journal));
        let evidence = if path.try_exists()? {
            match Prefix::read(sealed.journal, &path, sealed.bytes)? {
                found if found == sealed => continue,
                found if found.bytes == sealed.bytes => {
                    "its content has changed since the node stopped".to_owned()
                }
                found => format!(
                    "it has {} bytes, but had {} when the node stopped",
                    found.bytes, sealed.bytes
                ),
            }
        } else if files.first().is_some_and(|it| it.0 > sealed.journal) {
            // fjall deletes the oldest file when tables contain its writes.
            continue;
        } else {
            "the file is missing".to_owned()
        };
        return Err(Error::Incomplete { path, evidence });
    }
    Ok(())
}

/// Writes both files.
pub(super) struct Sealer {
    database: PathBuf,
    /// The batch for the next note, and when it was chosen. With this delay, a quick copy of a running node's folder does not
    /// get a note that is newer than its journal.
    next: (u64, Instant),
}

impl Sealer {
    /// Fails if `last`, the last batch in the opened database, is older than the noted one.
    pub(super) fn open(database: &Path, last: u64) -> Result<Self, Error> {
        let note = read(database, REACHED)?;
        if let Some(noted) = note.first_chunk::<8>().map(|it| u64::from_be_bytes(*it))
            && note == encode(noted)
            && noted > last
        {
            let (_, path) = journal::files(database)?.pop().unwrap_or_default();
            let evidence = format!("it ends with batch {last}, but batch {noted} was synced");
            return Err(Error::Incomplete { path, evidence });
        }
        Ok(Self {
            database: database.to_owned(),
            next: (last, Instant::now()),
        })
    }

    /// Takes the last synced batch, and now and then writes a note.
    pub(super) fn note(&mut self, synced: u64) {
        if self.next.1.elapsed() < NOTE_EVERY {
            return;
        }
        let (batch, _) = std::mem::replace(&mut self.next, (synced, Instant::now()));
        let path = self.database.with_file_name(REACHED);
        let file = File::options()
            .create(true)
            .truncate(false)
            .write(true)
            .open(path);
        if let Err(error) = file.and_then(|it| it.write_all_at(&encode(batch), 0)) {
            tracing::debug!(%error, "cannot note the synced batch");
        }
    }

    /// Seals the journal, which must be synced.
    pub(super) fn seal(&self) -> io::Result<()> {
        let mut seal = Vec::new();
        for (number, path) in journal::files(&self.database)? {
            match journal::length(&path).and_then(|bytes| Prefix::read(number, &path, bytes)) {
                // fjall has just deleted it.
                Err(error) if error.kind() == io::ErrorKind::NotFound => {}
                prefix => seal.push(prefix?),
            }
        }
        fs::write(
            self.database.with_file_name(SEAL),
            serde_json::to_vec(&seal)?,
        )
    }
}

fn encode(batch: u64) -> Vec<u8> {
    [batch.to_be_bytes(), (!batch).to_be_bytes()].concat()
}
