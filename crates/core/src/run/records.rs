//! Access to the records of a run: the interface of a store, an implementation in memory, and an
//! overlay for uncommitted changes.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::ops::Bound;

use super::key::{RecordKey, Scan};
use super::output_cache::OutputCache;
use super::record::Record;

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

/// Records in memory.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct MemoryRecords {
    records: BTreeMap<RecordKey, Record>,
    output_cache: OutputCache,
}

impl MemoryRecords {
    pub fn new() -> Self {
        Self::default()
    }

    /// Returns all records in order.
    pub fn iter(&self) -> impl Iterator<Item = (&RecordKey, &Record)> {
        self.records.iter()
    }

    pub fn len(&self) -> usize {
        self.records.len()
    }

    pub fn is_empty(&self) -> bool {
        self.records.is_empty()
    }
}

impl FromIterator<(RecordKey, Record)> for MemoryRecords {
    fn from_iter<I: IntoIterator<Item = (RecordKey, Record)>>(records: I) -> Self {
        Self {
            records: records.into_iter().collect(),
            output_cache: OutputCache::default(),
        }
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
        self.records.get(key).map(Cow::Borrowed)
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
            .map(|(key, record)| (key.clone(), record.clone()))
            .collect()
    }

    fn output_cache(&self) -> Option<&OutputCache> {
        Some(&self.output_cache)
    }
}

impl RecordsMut for MemoryRecords {
    fn put(&mut self, key: RecordKey, record: Record) {
        self.records.insert(key, record);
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
