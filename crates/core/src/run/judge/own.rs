//! Finds out whether a run has changed an outside path itself. Such a change repeats none of its steps.

use std::collections::{BTreeMap, BTreeSet};

use super::site::Stamp;
use crate::definition::StepKind;
use crate::run::key::RecordKey;
use crate::run::name_key::{NameKey, is_hidden};
use crate::run::plan::Plan;
use crate::run::reads::{Extent, Reads};
use crate::run::record::Record;
use crate::run::records::MemoryRecords;
use crate::run::state::{reads_of, status};
use crate::units::Timestamp;

/// Who has made the last change of a path.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Author {
    Run,
    /// It may be a program that the run has started.
    Unclear,
    Other,
}

/// What all attempts of an ended run have changed.
#[derive(Debug, Clone, Default)]
pub struct OwnChanges {
    pub(super) ended_at: Option<Timestamp>,
    /// See [`Reads::changed`].
    left: BTreeMap<String, BTreeSet<String>>,
    removed: BTreeSet<String>,
    /// Whether the run may have changed other paths too.
    pub(super) has_unseen: bool,
    /// Whether it may have deleted other paths. A deletion has no time, so this would excuse each later one.
    may_remove: bool,
}

impl OwnChanges {
    /// Only `for_retry`, a file that is gone may be the work of a program: new code may need that file again.
    pub(crate) fn of_run(plan: &Plan, records: &MemoryRecords, for_retry: bool) -> Self {
        let all = records.iter().filter_map(|(_, record)| match record {
            Record::Reads(reads) => Some(&**reads),
            _ => None,
        });
        let ended_at = status(records).and_then(|it| it.finished_at);
        let mut own = Self::of(all, ended_at, for_retry);
        // A lost or cancelled attempt has no record, and those of a called workflow are in its own run.
        own.has_unseen = own.has_unseen
            || records.iter().any(|entry| match entry {
                (RecordKey::Instance(at), Record::Step(record)) if record.started_at.is_some() => {
                    let kind = plan.step(at.node).map(|it| &it.kind);
                    kind.is_some_and(|it| it.has_task() || matches!(it, StepKind::Workflow { .. }))
                        && reads_of(records, at).is_none()
                }
                _ => false,
            });
        own
    }

    pub(super) fn of<'r>(
        records: impl IntoIterator<Item = &'r Reads>,
        ended_at: Option<Timestamp>,
        for_retry: bool,
    ) -> Self {
        let mut own = Self {
            ended_at,
            ..Self::default()
        };
        for reads in records {
            for (path, stamp) in &reads.changed {
                let stamps = own.left.entry(path.clone()).or_default();
                stamps.insert(stamp.clone());
            }
            own.removed.extend(reads.removed.iter().map(str::to_owned));
            own.has_unseen |= reads.extent != Extent::Whole;
        }
        own.has_unseen |= own.left.contains_key(Reads::ALL);
        own.may_remove = own.removed.remove("") && for_retry;
        own
    }

    pub(crate) fn author(&self, entry: &str, now: &Stamp, key: Option<&NameKey>) -> Author {
        let hidden = key.map_or_else(|| entry.to_owned(), |it| it.hide(entry));
        let left = self.left.get(&hidden);
        let stamp = match key {
            Some(key) if !is_hidden(entry) => key.digest(&now.text),
            _ => now.text.clone(),
        };
        // This needs no clock, and those of a file server and a coordinator can differ.
        if left.is_some_and(|it| it.contains(&stamp)) {
            return Author::Run;
        }
        let path = hidden.trim_end_matches("**");
        match now.changed_at {
            // Release 0.5.0 has plain names.
            None if self.has_removed(path) || self.has_removed(entry) => Author::Run,
            None if self.may_remove => Author::Unclear,
            None => Author::Other,
            at if at >= self.ended_at => Author::Other,
            _ if path.ends_with('/') && self.has_changed_below(path) => Author::Run,
            _ if self.has_unseen || left.is_some() => Author::Unclear,
            _ => Author::Other,
        }
    }

    pub(super) fn has_written(&self) -> bool {
        !self.left.is_empty()
    }

    fn has_removed(&self, path: &str) -> bool {
        let mut folders = path.match_indices('/').map(|(end, _)| &path[..end]);
        self.removed.contains(path) || folders.any(|it| self.removed.contains(it))
    }

    fn has_changed_below(&self, folder: &str) -> bool {
        let written = self.left.range(folder.to_owned()..).next().map(|it| it.0);
        let removed = self.removed.range(folder.to_owned()..).next();
        let mut next = written.into_iter().chain(removed);
        next.any(|it| it.starts_with(folder))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_stamp_that_a_run_has_left_is_its_own() {
        let key = NameKey::new([1; 32]);
        let mut reads = Reads {
            extent: Extent::Whole,
            ..Reads::default()
        };
        reads.add_change("/data/a.db", "left", &key);
        reads.removed.add(&key.hide("/inbox"));
        let author = |reads: &Reads, path, text: &str, at: Option<u64>| {
            let (text, changed_at) = (text.to_owned(), at.map(Timestamp));
            let own = OwnChanges::of([reads], Some(Timestamp(10)), false);
            own.author(path, &Stamp { text, changed_at }, Some(&key))
        };
        for (path, stamp, at, expected) in [
            ("/data/a.db", "left", Some(99), Author::Run),
            ("/data/a.db", "other", Some(99), Author::Other),
            ("/data/a.db", "other", Some(5), Author::Unclear),
            ("/data/a.db", "none", None, Author::Other),
            ("/data/b.csv", "other", Some(5), Author::Other),
            ("/data/", "other", Some(5), Author::Run),
            ("/data/**", "other", Some(99), Author::Other),
            ("/inbox/a", "none", None, Author::Run),
        ] {
            assert_eq!(author(&reads, path, stamp, at), expected, "{path} {at:?}");
        }
        reads.extent = Extent::Partial;
        let during_the_run = author(&reads, "/data/b.csv", "other", Some(5));
        assert_eq!(during_the_run, Author::Unclear);
    }
}
