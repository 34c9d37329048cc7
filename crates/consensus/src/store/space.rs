//! Free space on the disk, and the reserve that new work must leave.

use fjall::{AbstractTree, Keyspace};

use super::Store;
use crate::status::DiskSpace;

/// The part of the default reserve that is left for active work. On a small disk, it is a quarter.
const FOR_ACTIVE_WORK: u64 = 512 << 20;

impl Store {
    /// Returns `None` if the file system reports no size, and in tests of power loss, which must not depend on the real disk.
    pub(crate) fn space(&self) -> Option<DiskSpace> {
        if self.synced.is_some() {
            return None;
        }
        let disk = DiskSpace::of(&self.snapshots)?;
        // To give space back, the database writes its buffers, and then a copy of its tables.
        let copies = [&self.log, &self.state].map(|it| buffered(it) + total(it));
        let default = FOR_ACTIVE_WORK.min(disk.size / 4) + copies.iter().sum::<u64>();
        let reserve = self.reserve.unwrap_or(default);
        Some(DiskSpace { reserve, ..disk })
    }
}

/// Returns the bytes in the write buffer.
pub(super) fn buffered(keyspace: &Keyspace) -> u64 {
    keyspace.tree.active_memtable().size()
}

/// Returns the bytes in tables and write buffer, including deleted records.
pub(super) fn total(keyspace: &Keyspace) -> u64 {
    keyspace.disk_space() + buffered(keyspace)
}
