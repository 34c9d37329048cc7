//! Snapshot files: the state of a shard, with the last log entry and the members that it contains.
//!
//! ```text
//! "MESONSNP" version:u8 meta_bytes:u32 meta…            meta: last log id and membership
//! ( key_bytes:u32 value_bytes:u32 key… value… )*
//! END:u32 records:u64 checksum:u64                       FNV-1a of all before the checksum
//! ```
//!
//! A file is written under another name, synced and then renamed. So a file with the name of a
//! snapshot is always complete. Snapshots are written and read as streams, so memory does not grow
//! with the state.

use std::{
    fs::{self, File},
    io::{self, BufReader, BufWriter, Read, Write},
    os::unix::fs::{FileExt, MetadataExt},
    path::{Path, PathBuf},
    sync::{Arc, Mutex},
};

use bytes::Bytes;

use super::{StateSnapshot, StoreError, dir::sync_dir, lock};
use crate::{
    blocking::blocking,
    ids::ShardId,
    raft_types::{LogId, SnapshotMeta, Vote, decode, encode},
};

const MAGIC: &[u8; 8] = b"MESONSNP";
const VERSION: u8 = 1;
/// Replaces the length of a key at the end of the records. No key is that long.
const END: u32 = u32::MAX;
/// The maximum size of the metadata, which contains the members of a shard.
const MAX_META_BYTES: u32 = 1 << 20;
/// The maximum size of a key or value.
const MAX_RECORD_BYTES: u32 = 1 << 30;

/// An open snapshot file. It can still be read after a newer snapshot has replaced it.
#[derive(Clone, Debug)]
pub(crate) struct SnapshotFile {
    path: PathBuf,
    file: Arc<File>,
    len: u64,
}

impl SnapshotFile {
    pub(super) fn open(path: &Path) -> io::Result<Self> {
        let file = File::open(path)?;
        let len = file.metadata()?.len();
        Ok(Self {
            path: path.to_owned(),
            file: Arc::new(file),
            len,
        })
    }

    /// Reads the whole file and checks its checksum.
    pub(crate) fn verify(&self) -> io::Result<()> {
        read(self, |_, _| Ok(())).map(drop)
    }

    /// Deletes the file if it is damaged, so that a new snapshot is built. Does not delete a newer
    /// snapshot with the same name.
    pub(crate) fn remove_if_damaged(&self) -> io::Result<()> {
        let Err(damage) = self.verify() else {
            return Ok(());
        };
        tracing::error!(path = %self.path.display(), %damage, "deleting a damaged snapshot, a new one is built; check the disk's health");
        let current = match fs::metadata(&self.path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
            current => current?,
        };
        if current.ino() == self.file.metadata()?.ino() {
            fs::remove_file(&self.path)?;
        }
        Ok(())
    }

    /// Returns the size in bytes.
    pub(crate) fn len(&self) -> u64 {
        self.len
    }

    /// Reads up to `bytes` bytes from `offset`. Returns fewer at the end of the file.
    pub(crate) fn read_chunk(&self, offset: u64, bytes: usize) -> io::Result<Vec<u8>> {
        let left = self.len.saturating_sub(offset);
        let mut chunk = vec![0; bytes.min(usize::try_from(left).unwrap_or(bytes))];
        self.file.read_exact_at(&mut chunk, offset)?;
        Ok(chunk)
    }

    fn reader(&self) -> impl Read + use<> {
        BufReader::with_capacity(
            64 << 10,
            At {
                file: Arc::clone(&self.file),
                offset: 0,
            },
        )
    }
}

/// Reads a shared file from its own position.
struct At {
    file: Arc<File>,
    offset: u64,
}

impl Read for At {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let read = self.file.read_at(buffer, self.offset)?;
        self.offset += read as u64;
        Ok(read)
    }
}

/// The file with a shard's newest snapshot.
pub(super) struct SnapshotSlot {
    path: PathBuf,
    /// The last log entry in the file. The lock is held while the file is replaced.
    newest: Mutex<Option<LogId>>,
}

impl SnapshotSlot {
    pub(super) fn open(directory: &Path, shard: ShardId) -> Self {
        let path = directory.join(format!("shard-{shard}.snapshot"));
        let slot = Self {
            path,
            newest: Mutex::new(None),
        };
        let newest = slot.current().unwrap_or_else(|error| {
            tracing::warn!(%shard, %error, "cannot read a snapshot, a new one is built");
            None
        });
        *lock(&slot.newest) = newest.and_then(|(meta, _)| meta.last_log_id);
        slot
    }

    /// Deletes the snapshot.
    pub(super) fn clear(&self) -> io::Result<()> {
        let mut newest = lock(&self.newest);
        match fs::remove_file(&self.path) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
            _ => *newest = None,
        }
        Ok(())
    }

    pub(super) fn newest(&self) -> Option<LogId> {
        *lock(&self.newest)
    }

    /// Opens the newest snapshot. Returns `None` if there is none yet.
    pub(super) fn current(&self) -> io::Result<Option<(SnapshotMeta, SnapshotFile)>> {
        let file = match SnapshotFile::open(&self.path) {
            Ok(file) => file,
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            Err(error) => return Err(error),
        };
        let meta = read_header(&mut Summed::new(file.reader()))?;
        Ok(Some((meta, file)))
    }

    /// Builds a snapshot of `state`. Keeps the existing one if it is newer.
    pub(super) fn build(&self, meta: &SnapshotMeta, state: &StateSnapshot) -> io::Result<()> {
        self.replace(meta, "building", |out| {
            write(meta, state.scan(&[], None), out)
        })
    }

    /// Stores a received snapshot. Keeps the existing one if it is newer.
    pub(super) fn keep(&self, meta: &SnapshotMeta, file: &SnapshotFile) -> io::Result<()> {
        self.replace(meta, "installing", |out| {
            io::copy(&mut file.reader(), out).map(drop)
        })
    }

    fn replace(
        &self,
        meta: &SnapshotMeta,
        doing: &str,
        write: impl FnOnce(&mut BufWriter<File>) -> io::Result<()>,
    ) -> io::Result<()> {
        let building = self.path.with_extension(doing);
        let mut out = BufWriter::with_capacity(64 << 10, File::create(&building)?);
        write(&mut out)?;
        out.into_inner()
            .map_err(io::IntoInnerError::into_error)?
            .sync_all()?;
        let mut newest = lock(&self.newest);
        if *newest > meta.last_log_id {
            return fs::remove_file(&building);
        }
        fs::rename(&building, &self.path)?;
        if let Some(directory) = self.path.parent() {
            sync_dir(directory)?;
        }
        *newest = meta.last_log_id;
        Ok(())
    }
}

/// Index and size of a shard's newest snapshot.
#[derive(Clone)]
pub(crate) struct SnapshotInfo(Arc<SnapshotSlot>);

impl SnapshotInfo {
    pub(super) fn new(slot: &Arc<SnapshotSlot>) -> Self {
        Self(Arc::clone(slot))
    }

    /// Returns whether something else can still write the snapshot: the state of the replica, or a builder.
    pub(crate) fn is_shared(&self) -> bool {
        Arc::strong_count(&self.0) > 1
    }

    /// Returns the last entry in the snapshot, or 0 without a snapshot.
    pub(crate) fn index(&self) -> u64 {
        self.0.newest().map_or(0, |id| id.index)
    }

    /// Returns the size of the file, or 0 without a snapshot.
    pub(crate) fn bytes(&self) -> u64 {
        fs::metadata(&self.0.path).map_or(0, |file| file.len())
    }
}

/// Writes a snapshot.
pub(super) fn write(
    meta: &SnapshotMeta,
    records: impl Iterator<Item = Result<(Bytes, Bytes), StoreError>>,
    out: &mut impl Write,
) -> io::Result<()> {
    let mut out = Summed::new(out);
    let bytes = encode(meta).map_err(io::Error::other)?;
    out.write_all(MAGIC)?;
    out.write_all(&[VERSION])?;
    out.write_all(&length(&bytes)?.to_be_bytes())?;
    out.write_all(&bytes)?;
    let mut count: u64 = 0;
    for record in records {
        let (key, value) = record?;
        out.write_all(&length(&key)?.to_be_bytes())?;
        out.write_all(&length(&value)?.to_be_bytes())?;
        out.write_all(&key)?;
        out.write_all(&value)?;
        count += 1;
    }
    out.write_all(&END.to_be_bytes())?;
    out.write_all(&count.to_be_bytes())?;
    let checksum = out.sum;
    out.inner.write_all(&checksum.to_be_bytes())
}

fn length(bytes: &[u8]) -> io::Result<u32> {
    u32::try_from(bytes.len()).map_err(io::Error::other)
}

/// Reads all records of a snapshot in order, and checks that it is complete.
pub(super) fn read(
    file: &SnapshotFile,
    mut record: impl FnMut(Vec<u8>, Vec<u8>) -> io::Result<()>,
) -> io::Result<SnapshotMeta> {
    let mut input = Summed::new(file.reader());
    let meta = read_header(&mut input)?;
    let mut records: u64 = 0;
    loop {
        let key_bytes = read_u32(&mut input)?;
        if key_bytes == END {
            break;
        }
        let value_bytes = read_u32(&mut input)?;
        if key_bytes > MAX_RECORD_BYTES || value_bytes > MAX_RECORD_BYTES {
            return Err(damaged("a record's length is out of range"));
        }
        let key = read_bytes(&mut input, key_bytes)?;
        let value = read_bytes(&mut input, value_bytes)?;
        record(key, value)?;
        records += 1;
    }
    if read_u64(&mut input)? != records {
        return Err(damaged("records are missing"));
    }
    let sum = input.sum;
    if read_u64(&mut input)? != sum {
        return Err(damaged("its checksum is wrong"));
    }
    Ok(meta)
}

fn read_header(input: &mut impl Read) -> io::Result<SnapshotMeta> {
    let mut head = [0; 9];
    input.read_exact(&mut head)?;
    if &head[..8] != MAGIC {
        return Err(damaged("the first bytes are wrong"));
    }
    if head[8] != VERSION {
        return Err(damaged(&format!(
            "the version is {}, this release reads {VERSION}",
            head[8]
        )));
    }
    let bytes = read_u32(input)?;
    if bytes > MAX_META_BYTES {
        return Err(damaged("the length of the header is out of range"));
    }
    decode(&read_bytes(input, bytes)?).map_err(io::Error::other)
}

fn read_u32(input: &mut impl Read) -> io::Result<u32> {
    let mut bytes = [0; 4];
    input.read_exact(&mut bytes)?;
    Ok(u32::from_be_bytes(bytes))
}

fn read_u64(input: &mut impl Read) -> io::Result<u64> {
    let mut bytes = [0; 8];
    input.read_exact(&mut bytes)?;
    Ok(u64::from_be_bytes(bytes))
}

/// Reads bytes. Memory grows with the received data, not with the expected length.
fn read_bytes(input: &mut impl Read, bytes: u32) -> io::Result<Vec<u8>> {
    let mut buffer = Vec::new();
    input.take(u64::from(bytes)).read_to_end(&mut buffer)?;
    if buffer.len() == bytes as usize {
        Ok(buffer)
    } else {
        Err(damaged("the file is too short"))
    }
}

fn damaged(what: &str) -> io::Error {
    io::Error::new(
        io::ErrorKind::InvalidData,
        format!("the snapshot is damaged: {what}"),
    )
}

/// Computes the checksum (64-bit FNV-1a) of all bytes that pass through. It detects accidental
/// changes only.
struct Summed<T> {
    inner: T,
    sum: u64,
}

impl<T> Summed<T> {
    fn new(inner: T) -> Self {
        Self {
            inner,
            sum: 0xcbf2_9ce4_8422_2325,
        }
    }

    fn add(&mut self, bytes: &[u8]) {
        for byte in bytes {
            self.sum = (self.sum ^ u64::from(*byte)).wrapping_mul(0x0000_0100_0000_01b3);
        }
    }
}

impl<R: Read> Read for Summed<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let read = self.inner.read(buffer)?;
        self.add(&buffer[..read]);
        Ok(read)
    }
}

impl<W: Write> Write for Summed<W> {
    fn write(&mut self, buffer: &[u8]) -> io::Result<usize> {
        let written = self.inner.write(buffer)?;
        self.add(&buffer[..written]);
        Ok(written)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.inner.flush()
    }
}

/// Identifies a snapshot: the vote of the leader that sends it, and its last log entry.
type Origin = (Vote, Option<LogId>);

/// Assembles a snapshot that another node sends in parts. There is one at a time per shard. A part
/// with offset 0 starts a new one and replaces an incomplete one.
#[derive(Clone)]
pub(crate) struct SnapshotInbox {
    path: PathBuf,
    receiving: Arc<Mutex<Option<Receiving>>>,
}

struct Receiving {
    origin: Origin,
    file: File,
    /// The offset of the next part.
    next: u64,
}

impl SnapshotInbox {
    pub(super) fn new(directory: &Path, shard: ShardId) -> Self {
        Self {
            path: directory.join(format!("shard-{shard}.receiving")),
            receiving: Arc::new(Mutex::new(None)),
        }
    }

    /// Adds the next part. Returns the file after the last part.
    pub(crate) async fn take(
        &self,
        origin: Origin,
        offset: u64,
        data: Bytes,
        last: bool,
    ) -> io::Result<Option<SnapshotFile>> {
        let inbox = self.clone();
        blocking(move || inbox.take_now(origin, offset, &data, last))
            .await
            .map_err(io::Error::other)?
    }

    fn take_now(
        &self,
        origin: Origin,
        offset: u64,
        data: &[u8],
        last: bool,
    ) -> io::Result<Option<SnapshotFile>> {
        let refuse = |reason: String| {
            Err(io::Error::other(format!(
                "cannot receive a part of a snapshot: {reason}; start again with the first part"
            )))
        };
        let mut receiving = lock(&self.receiving);
        if offset == 0 {
            if let Some(Receiving { origin: newer, .. }) = &*receiving
                && newer.0 > origin.0
            {
                return refuse("a newer leader is sending a snapshot".to_owned());
            }
            *receiving = Some(Receiving {
                origin,
                file: File::create(&self.path)?,
                next: 0,
            });
        }
        let Some(current) = receiving.as_mut() else {
            return refuse("the first part is missing".to_owned());
        };
        if current.origin != origin {
            return refuse("another snapshot is being received".to_owned());
        }
        if current.next != offset {
            return refuse(format!("expected offset {}, got {offset}", current.next));
        }
        current.file.write_all_at(data, offset)?;
        current.next += data.len() as u64;
        if !last {
            return Ok(None);
        }
        *receiving = None;
        // The open file stays readable after its name was removed, so nothing must be deleted
        // later.
        let whole = SnapshotFile::open(&self.path)?;
        fs::remove_file(&self.path)?;
        Ok(Some(whole))
    }
}
