//! Snapshots: the state of a shard, with the last log entry and the members that it contains.
//!
//! ```text
//! "MESONSNP" version:u8 meta_bytes:u32 meta…            meta: last log id and membership
//! ( key_bytes:u32 value_bytes:u32 key… value… )*
//! END:u32 records:u64 checksum:u64                       FNV-1a of all before the checksum
//! ```
//!
//! A replica keeps no file with its own snapshot, because the database has the same records. A leader encodes them while it sends
//! them. Only received snapshots and backups are files. All are streams, so memory does not grow with the state.

use std::{
    collections::VecDeque,
    fs::{self, File},
    io::{self, BufReader, Read, Write},
    os::unix::fs::FileExt,
    path::Path,
    sync::Arc,
};

use bytes::Bytes;
use lsm_tree::{AbstractTree, Guard};

use super::{StateSnapshot, StoreError, dir::sync_dir, journal, keys};
use crate::{
    ids::ShardId,
    moments::Moment,
    raft_types::{SnapshotMeta, decode, encode},
};

const MAGIC: &[u8; 8] = b"MESONSNP";
const VERSION: u8 = 1;
/// Replaces the length of a key at the end of the records. No key is that long.
const END: u32 = u32::MAX;
/// The maximum size of the metadata, which contains the members of a shard.
const MAX_META_BYTES: u32 = 1 << 20;
/// The maximum size of a key or value.
const MAX_RECORD_BYTES: u32 = 1 << 30;

/// An open snapshot file.
#[derive(Clone, Debug)]
pub(crate) struct SnapshotFile {
    file: Arc<File>,
    len: u64,
}

impl SnapshotFile {
    pub(super) fn open(path: &Path) -> io::Result<Self> {
        Self::new(Arc::new(File::open(path)?))
    }

    pub(super) fn new(file: Arc<File>) -> io::Result<Self> {
        let len = file.metadata()?.len();
        Ok(Self { file, len })
    }

    /// Reads the whole file and checks its checksum.
    pub(crate) fn verify(&self) -> io::Result<()> {
        read(self.reader(), |_, _| Ok(())).map(drop)
    }

    /// Returns the checksum at the end of the file.
    pub(super) fn checksum(&self) -> io::Result<u64> {
        let mut end = [0; 8];
        self.file
            .read_exact_at(&mut end, self.len.saturating_sub(8))?;
        Ok(u64::from_be_bytes(end))
    }

    pub(super) fn reader(&self) -> impl Read + use<> {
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

/// The bytes of a snapshot. They can be read once.
pub(crate) struct SnapshotData {
    pub(super) input: Box<dyn Read + Send>,
    /// The size in bytes. `None`: it is unknown, because the records are encoded while they are read.
    pub(super) len: Option<u64>,
}

impl SnapshotData {
    /// Returns a snapshot of `state`, without reading a record yet.
    pub(super) fn of(meta: &SnapshotMeta, state: &StateSnapshot) -> io::Result<Self> {
        let (shard, store) = (state.shard, Arc::clone(&state.store));
        let range = keys::state_range(shard, state.mark.generation, &[], None);
        // An open view of fjall keeps all later write buffers in memory. An iterator of its tree keeps only the present ones.
        let items = (state.keyspace.tree).range::<Vec<u8>, _>(range, state.snapshot.seqno(), None);
        let records = items.map(move |item| match item.into_inner() {
            Ok((key, value)) => {
                let key = key.get(keys::STATE_PREFIX_BYTES..).unwrap_or_default();
                Ok((fjall::Slice::from(key), value))
            }
            Err(error) => {
                let action = format!("read a snapshot of shard {shard}");
                Err(store.damage.convert(&action, error.into()))
            }
        });
        Moment::Build.report();
        Ok(Self {
            input: Box::new(Encoder::new(meta, records)?),
            len: None,
        })
    }

    /// Reads the next `bytes` bytes. Returns fewer only at the end. Blocks the thread.
    pub(crate) fn read_chunk(&mut self, bytes: usize) -> io::Result<Vec<u8>> {
        let mut chunk = Vec::with_capacity(bytes);
        (&mut self.input)
            .take(bytes as u64)
            .read_to_end(&mut chunk)?;
        Ok(chunk)
    }
}

impl From<SnapshotFile> for SnapshotData {
    fn from(file: SnapshotFile) -> Self {
        Self {
            input: Box::new(file.reader()),
            len: Some(file.len),
        }
    }
}

/// Deletes the files of a shard: an incomplete snapshot, or one that release 0.4 keeps. That release builds a missing one.
pub(super) fn delete_files(folder: &Path, shard: ShardId) -> io::Result<()> {
    let name = format!("shard-{shard}");
    for entry in fs::read_dir(folder)? {
        let path = entry?.path();
        if path.file_stem().is_some_and(|it| *it == *name) {
            fs::remove_file(path)?;
            sync_dir(folder)?;
        }
    }
    Ok(())
}

/// Writes a snapshot.
pub(super) fn write(
    meta: &SnapshotMeta,
    records: impl Iterator<Item = Result<(Bytes, Bytes), StoreError>>,
    out: &mut impl Write,
) -> io::Result<()> {
    io::copy(&mut Encoder::new(meta, records)?, out).map(drop)
}

/// Encodes records when their bytes are read.
struct Encoder<I> {
    /// `None`: the end is encoded.
    records: Option<I>,
    count: u64,
    unread: Summed<VecDeque<u8>>,
}

impl<I> Encoder<I> {
    fn new(meta: &SnapshotMeta, records: I) -> io::Result<Self> {
        let mut out = Summed::new(VecDeque::<u8>::new());
        let bytes = encode(meta).map_err(io::Error::other)?;
        out.write_all(MAGIC)?;
        out.write_all(&[VERSION])?;
        out.write_all(&length(&bytes)?.to_be_bytes())?;
        out.write_all(&bytes)?;
        Ok(Self {
            records: Some(records),
            count: 0,
            unread: out,
        })
    }
}

impl<B: AsRef<[u8]>, I: Iterator<Item = Result<(B, B), StoreError>>> Read for Encoder<I> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let out = &mut self.unread;
        while out.inner.len() < buffer.len().min(64 << 10)
            && let Some(records) = &mut self.records
        {
            if let Some((key, value)) = records.next().transpose()? {
                let (key, value) = (key.as_ref(), value.as_ref());
                out.write_all(&length(key)?.to_be_bytes())?;
                out.write_all(&length(value)?.to_be_bytes())?;
                out.write_all(key)?;
                out.write_all(value)?;
                self.count += 1;
            } else {
                out.write_all(&END.to_be_bytes())?;
                out.write_all(&self.count.to_be_bytes())?;
                out.inner.extend(out.sum.to_be_bytes());
                self.records = None;
            }
        }
        out.inner.read(buffer)
    }
}

fn length(bytes: &[u8]) -> io::Result<u32> {
    u32::try_from(bytes.len()).map_err(io::Error::other)
}

/// Reads all records of a snapshot in order, and checks that it is complete.
pub(super) fn read(
    input: impl Read,
    mut record: impl FnMut(Vec<u8>, Vec<u8>) -> io::Result<()>,
) -> io::Result<SnapshotMeta> {
    let mut input = Summed::new(input);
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
    let head: [u8; 9] = journal::bytes(input)?;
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
    journal::bytes(input).map(u32::from_be_bytes)
}

fn read_u64(input: &mut impl Read) -> io::Result<u64> {
    journal::bytes(input).map(u64::from_be_bytes)
}

/// Reads bytes. Memory grows with the received data, not with the expected length.
fn read_bytes(input: &mut impl Read, bytes: u32) -> io::Result<Vec<u8>> {
    let mut buffer = Vec::with_capacity(bytes.min(64 << 10) as usize);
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
