//! Receives snapshots from other nodes into files, as far as the disk has room to install them.

use std::{
    fs::{self, File},
    io,
    os::unix::fs::{FileExt, MetadataExt},
    path::{Path, PathBuf},
    sync::{Arc, Mutex, Weak},
};

use bytes::Bytes;

use super::{lock, snapshot::SnapshotFile};
use crate::{
    blocking::blocking,
    ids::ShardId,
    raft_types::{LogId, Vote},
    status::DiskSpace,
};

/// The files of all shards that are not installed yet, the oldest first. A complete one has no name.
#[derive(Default)]
pub(super) struct Arrivals(Mutex<Vec<Weak<File>>>);

impl Arrivals {
    fn create(&self, path: &Path) -> io::Result<Arc<File>> {
        let mut options = File::options();
        options.read(true).write(true).create(true).truncate(true);
        let (file, mut files) = (Arc::new(options.open(path)?), lock(&self.0));
        files.retain(|it| it.strong_count() > 0);
        files.push(Arc::downgrade(&file));
        Ok(file)
    }

    /// Returns the bytes of a file, and of the complete and the older ones. So the youngest gives way on a tight disk.
    fn bytes_up_to(&self, own: &Arc<File>) -> io::Result<u64> {
        let (mut bytes, mut is_younger) = (0, false);
        for file in lock(&self.0).iter().filter_map(Weak::upgrade) {
            let metadata = file.metadata()?;
            if !is_younger || metadata.nlink() == 0 {
                bytes += metadata.len();
            }
            is_younger |= Arc::ptr_eq(&file, own);
        }
        Ok(bytes)
    }
}

/// Identifies a snapshot: the vote of the leader that sends it, and its last log entry.
type Origin = (Vote, Option<LogId>);

/// Assembles a snapshot that another node sends in parts. There is one at a time per shard. A part
/// with offset 0 starts a new one and replaces an incomplete one.
#[derive(Clone)]
pub(crate) struct SnapshotInbox {
    path: PathBuf,
    arrivals: Arc<Arrivals>,
    receiving: Arc<Mutex<Option<Receiving>>>,
}

struct Receiving {
    origin: Origin,
    file: Arc<File>,
    /// The offset of the next part.
    next: u64,
}

impl SnapshotInbox {
    pub(super) fn new(directory: &Path, shard: ShardId, arrivals: Arc<Arrivals>) -> Self {
        Self {
            arrivals,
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
                file: self.arrivals.create(&self.path)?,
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
        // Each installation writes a second copy, and a full disk would stop the node.
        let needed = self.arrivals.bytes_up_to(&current.file)? + 2 * data.len() as u64;
        if DiskSpace::of(&self.path).is_some_and(|it| it.room() < needed) {
            tracing::warn!(path = %self.path.display(), "no room for a snapshot, so this replica stays behind; enlarge the disk");
            *receiving = None;
            fs::remove_file(&self.path)?;
            return refuse("the disk has no room for it".to_owned());
        }
        current.file.write_all_at(data, offset)?;
        current.next += data.len() as u64;
        if !last {
            return Ok(None);
        }
        let whole = SnapshotFile::new(Arc::clone(&current.file))?;
        *receiving = None;
        // The open file stays readable after its name was removed, so nothing must be deleted
        // later.
        fs::remove_file(&self.path)?;
        Ok(Some(whole))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn snapshot_leaves_room_for_older_and_complete_ones() {
        let (folder, arrivals) = (tempfile::tempdir().unwrap(), Arrivals::default());
        let [old, own, young] = [1, 10, 100].map(|bytes: u64| {
            let file = arrivals
                .create(&folder.path().join(bytes.to_string()))
                .unwrap();
            file.set_len(bytes).unwrap();
            file
        });
        assert_eq!(arrivals.bytes_up_to(&own).unwrap(), 11);
        fs::remove_file(folder.path().join("100")).unwrap();
        assert_eq!(arrivals.bytes_up_to(&own).unwrap(), 111);
        drop((old, young));
        assert_eq!(arrivals.bytes_up_to(&own).unwrap(), 10);
    }
}
