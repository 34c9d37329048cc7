//! Access to the records of a run: the interface of a store, an implementation in memory, and an
//! overlay for uncommitted changes.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::fmt::Debug;
use std::ops::Bound;
use std::sync::Arc;

use super::key::{RecordKey, Scan};
use super::output_cache::OutputCache;
use super::record::Record;
use crate::json;

/// Read access to the records of one run.
pub trait Records {
    fn get(&self, key: &RecordKey) -> Option<Cow<'_, Record>>;

    /// Returns at most `limit` records of `scan` in order, starting after the key `after`.
    fn scan(
        &self,
        scan: &Scan,
        after: Option<&RecordKey>,
        limit: usize,
    ) -> Vec<(RecordKey, Record)>;

    /// Returns the cache for lists of outputs, if there is one.
    fn output_cache(&self) -> Option<&OutputCache> {
        None
    }
}

/// Write access to the records of one run.
pub trait RecordsMut: Records {
    fn put(&mut self, key: RecordKey, record: Record);

    fn remove(&mut self, key: &RecordKey);
}

/// The outputs of a step stay decoded up to this much [memory](json::memory). For a chunk of a list, it applies to each item.
const DECODED_MEMORY: usize = 2 << 10;

/// The stored records of a run on this coordinator.
pub trait Replica: Debug + Send + Sync {
    /// Returns a record that was committed. Does not return if it cannot read it.
    fn committed(&self, key: &RecordKey) -> Record;
}

/// Records in memory. Those with large values of users are kept encoded, or only in a replica.
#[derive(Debug, Clone, Default)]
pub struct MemoryRecords {
    records: BTreeMap<RecordKey, Kept>,
    /// The encoded records that [`Self::release`] will drop.
    encoded: Vec<RecordKey>,
    replica: Option<Arc<dyn Replica>>,
    output_cache: OutputCache,
}

#[derive(Debug, Clone)]
enum Kept {
    Decoded(Record),
    Encoded(Box<[u8]>),
    InReplica,
}

impl MemoryRecords {
    pub fn new() -> Self {
        Self::default()
    }

    pub fn of_replica(replica: Arc<dyn Replica>) -> Self {
        Self {
            replica: Some(replica),
            ..Self::default()
        }
    }

    /// Leaves large values to the replica. All records must be committed there.
    pub fn release(&mut self) {
        for key in self.encoded.drain(..) {
            if let Some(kept @ Kept::Encoded(_)) = self.records.get_mut(&key) {
                *kept = Kept::InReplica;
            }
        }
    }

    /// Returns the records in order, without those that have large outputs or items.
    pub fn iter(&self) -> impl Iterator<Item = (&RecordKey, &Record)> {
        self.records.iter().filter_map(|(key, kept)| match kept {
            Kept::Decoded(record) => Some((key, record)),
            Kept::Encoded(_) | Kept::InReplica => None,
        })
    }

    /// Returns all records in order.
    pub fn all(&self) -> impl Iterator<Item = (&RecordKey, Cow<'_, Record>)> {
        let all = self.records.iter();
        all.filter_map(|(key, kept)| Some((key, self.read(key, kept)?)))
    }

    pub fn len(&self) -> usize {
        self.records.len()
    }

    pub fn is_empty(&self) -> bool {
        self.records.is_empty()
    }

    fn read<'a>(&self, key: &RecordKey, kept: &'a Kept) -> Option<Cow<'a, Record>> {
        Some(match kept {
            Kept::Decoded(record) => Cow::Borrowed(record),
            Kept::Encoded(bytes) => Cow::Owned(Record::decode(bytes).ok()?),
            Kept::InReplica => Cow::Owned(self.replica.as_ref()?.committed(key)),
        })
    }
}

impl PartialEq for MemoryRecords {
    fn eq(&self, other: &Self) -> bool {
        self.all().eq(other.all())
    }
}

impl FromIterator<(RecordKey, Record)> for MemoryRecords {
    fn from_iter<I: IntoIterator<Item = (RecordKey, Record)>>(records: I) -> Self {
        let mut all = Self::new();
        for (key, record) in records {
            all.put(key, record);
        }
        all
    }
}

fn is_large(record: &Record) -> bool {
    match record {
        Record::Outputs(all) => all.values().map(json::memory).sum::<usize>() > DECODED_MEMORY,
        Record::Items(all) => {
            all.iter().map(json::memory).sum::<usize>() > DECODED_MEMORY * all.len()
        }
        _ => false,
    }
}

fn beginning(scan: &Scan, after: Option<&RecordKey>) -> Bound<RecordKey> {
    let first = scan.first_key();
    match after {
        Some(after) if *after >= first => Bound::Excluded(after.clone()),
        _ => Bound::Included(first),
    }
}

impl Records for MemoryRecords {
    fn get(&self, key: &RecordKey) -> Option<Cow<'_, Record>> {
        self.read(key, self.records.get(key)?)
    }

    fn scan(
        &self,
        scan: &Scan,
        after: Option<&RecordKey>,
        limit: usize,
    ) -> Vec<(RecordKey, Record)> {
        self.records
            .range((beginning(scan, after), Bound::Unbounded))
            .take_while(|(key, _)| scan.contains(key))
            .take(limit)
            .filter_map(|(key, kept)| Some((key.clone(), self.read(key, kept)?.into_owned())))
            .collect()
    }

    fn output_cache(&self) -> Option<&OutputCache> {
        Some(&self.output_cache)
    }
}

impl RecordsMut for MemoryRecords {
    fn put(&mut self, key: RecordKey, record: Record) {
        let kept = match is_large(&record).then(|| record.encode()) {
            Some(Ok(bytes)) => {
                self.encoded
                    .extend(self.replica.is_some().then(|| key.clone()));
                Kept::Encoded(bytes.into())
            }
            _ => Kept::Decoded(record),
        };
        self.records.insert(key, kept);
    }

    fn remove(&mut self, key: &RecordKey) {
        self.records.remove(key);
    }
}

/// Uncommitted changes on top of other records, which stay unchanged.
pub struct RecordOverlay<'a> {
    base: &'a dyn Records,
    /// `None`: the record was removed.
    changes: BTreeMap<RecordKey, Option<Record>>,
}

impl<'a> RecordOverlay<'a> {
    pub fn new(base: &'a dyn Records) -> Self {
        Self {
            base,
            changes: BTreeMap::new(),
        }
    }

    /// Returns the changes in order. `None`: the record was removed.
    pub fn into_changes(self) -> BTreeMap<RecordKey, Option<Record>> {
        self.changes
    }
}

impl Records for RecordOverlay<'_> {
    fn get(&self, key: &RecordKey) -> Option<Cow<'_, Record>> {
        match self.changes.get(key) {
            Some(changed) => changed.as_ref().map(Cow::Borrowed),
            None => self.base.get(key),
        }
    }

    fn scan(
        &self,
        scan: &Scan,
        after: Option<&RecordKey>,
        limit: usize,
    ) -> Vec<(RecordKey, Record)> {
        let mut found: BTreeMap<RecordKey, Record> = self
            .changes
            .range((beginning(scan, after), Bound::Unbounded))
            .take_while(|(key, _)| scan.contains(key))
            .filter_map(|(key, record)| Some((key.clone(), record.clone()?)))
            .collect();
        // Read pages of the base until there are `limit` unchanged records. Changed ones come from
        // the overlay.
        let mut after = after.cloned();
        let mut unchanged = 0;
        while unchanged < limit {
            let page = self.base.scan(scan, after.as_ref(), limit);
            let last = page.len() < limit;
            after = page.last().map(|(key, _)| key.clone());
            for (key, record) in page {
                if !self.changes.contains_key(&key) {
                    unchanged += 1;
                    found.insert(key, record);
                }
            }
            if last {
                break;
            }
        }
        found.into_iter().take(limit).collect()
    }

    fn output_cache(&self) -> Option<&OutputCache> {
        self.base.output_cache()
    }
}

impl RecordsMut for RecordOverlay<'_> {
    fn put(&mut self, key: RecordKey, record: Record) {
        self.changes.insert(key, Some(record));
    }

    fn remove(&mut self, key: &RecordKey) {
        self.changes.insert(key.clone(), None);
    }
}
