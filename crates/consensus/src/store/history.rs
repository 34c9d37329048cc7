//! A short record of the entries that a replica has applied. It outlasts the log, so that replicas can always compare.
//!
//! It has the first and last entry of each term. A node that has forgotten its votes can elect a second leader in a term, so
//! it also has checksums of the entries 1, 2, 4, 8… after the first one.
//!
//! Each point is a fact about a committed entry. So a record with gaps is still true, for example after the run of a release
//! that does not write it.

use std::sync::Mutex;

use fjall::OwnedWriteBatch;
use openraft::EntryPayload;
use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::xxh3_64_with_seed;

use super::{Store, StoreError, keys, lock};
use crate::{
    ids::ShardId,
    raft_types::{Entry, decode_plain, encode_plain},
};

/// The number of points that are stored. A term has up to about 30.
const KEPT: usize = 1_024;
/// The number of points that a replica reports.
const REPORTED: usize = 16;

/// A log entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Point {
    pub(crate) term: u64,
    pub(crate) index: u64,
    /// The checksum of its commands. `None`: unknown.
    pub(crate) sum: Option<u64>,
}

impl Point {
    fn at((term, index): (u64, u64)) -> Self {
        Self {
            term,
            index,
            sum: None,
        }
    }

    pub(super) fn of(entry: &Entry) -> Self {
        let sum = match &entry.payload {
            EntryPayload::Normal(commands) => commands
                .0
                .iter()
                .fold(0, |sum, it| xxh3_64_with_seed(&it.body, sum)),
            EntryPayload::Blank | EntryPayload::Membership(_) => 0,
        };
        Self {
            term: entry.log_id.leader_id.term,
            index: entry.log_id.index,
            sum: Some(sum),
        }
    }

    /// Returns whether no log can contain both entries.
    pub(crate) fn contradicts(self, other: Self) -> bool {
        if self.term == other.term {
            self.index == other.index && differ(self.sum, other.sum)
        } else {
            self.term.cmp(&other.term) != self.index.cmp(&other.index)
        }
    }
}

fn differ(one: Option<u64>, other: Option<u64>) -> bool {
    one.zip(other).is_some_and(|(one, other)| one != other)
}

#[derive(Clone, Default, Serialize, Deserialize)]
pub(crate) struct History {
    /// The checksum of the backup that the shard was restored from. `None`: there is none, or it is unknown.
    origin: Option<u64>,
    /// In the order of the log.
    points: Vec<Point>,
    /// The last applied entry.
    pub(crate) last: Option<Point>,
}

impl History {
    /// Returns the history of a restored shard.
    pub(super) fn with_origin(origin: u64) -> Self {
        Self {
            origin: Some(origin),
            ..Self::default()
        }
    }

    /// Returns the history of a recovered shard, which overrules the entries of all other survivors.
    pub(super) fn recovered(self) -> Self {
        Self {
            origin: self.origin,
            ..Self::default()
        }
    }

    /// Reads the history of a state with this last term and index. An empty state has none.
    pub(super) fn read(
        store: &Store,
        shard: ShardId,
        applied: Option<(u64, u64)>,
    ) -> Result<Self, StoreError> {
        let stored = store.get_meta(shard, keys::Meta::History)?;
        let stored = stored
            .map(|bytes| decode_plain::<Self>(&bytes))
            .transpose()
            .map_err(|error| {
                StoreError::new(format!("read the history of shard {shard}"), error)
            })?;
        Ok(stored.unwrap_or_default().up_to(applied))
    }

    pub(super) fn write(
        &self,
        store: &Store,
        shard: ShardId,
        batch: &mut OwnedWriteBatch,
    ) -> Result<(), StoreError> {
        let bytes =
            encode_plain(self).map_err(|error| StoreError::new("write the history", error))?;
        batch.insert(&store.meta, keys::meta(shard, keys::Meta::History), bytes);
        Ok(())
    }

    fn up_to(mut self, applied: Option<(u64, u64)>) -> Self {
        let Some(last) = applied.map(Point::at) else {
            return Self::default();
        };
        self.points.retain(|it| it.index <= last.index);
        self.last = Some(last);
        self
    }

    fn add(&mut self, entry: &Entry) -> bool {
        let (term, index) = (entry.log_id.leader_id.term, entry.log_id.index);
        let previous = self.last.replace(Point::at((term, index)));
        let first = self.points.partition_point(|it| it.term < term);
        match self
            .points
            .get(first)
            .map(|it| index.saturating_sub(it.index))
        {
            Some(distance) if !distance.is_power_of_two() => return false,
            Some(_) => {}
            None => {
                let known = self.points.last().map(|it| it.index);
                self.points
                    .extend(previous.filter(|it| Some(it.index) > known));
            }
        }
        self.points.push(Point::of(entry));
        let surplus = self.points.len().saturating_sub(KEPT);
        self.points.drain(..surplus);
        true
    }

    fn all(&self) -> impl Iterator<Item = Point> {
        self.points.iter().copied().chain(self.last)
    }

    pub(crate) fn has_other_origin(&self, other: &Self) -> bool {
        differ(self.origin, other.origin)
    }

    pub(crate) fn contradicts(&self, other: &Self) -> bool {
        self.all()
            .any(|own| other.all().any(|it| own.contradicts(it)))
    }
}

/// The history of a running replica.
pub(crate) struct SharedHistory {
    own: Mutex<History>,
    /// That of the sender of the last snapshot.
    offered: Mutex<Option<History>>,
}

impl SharedHistory {
    pub(super) fn new(history: History) -> Self {
        Self {
            own: Mutex::new(history),
            offered: Mutex::default(),
        }
    }

    pub(crate) fn whole(&self) -> History {
        lock(&self.own).clone()
    }

    pub(crate) fn recent(&self) -> History {
        let own = lock(&self.own);
        History {
            origin: own.origin,
            points: own.points[own.points.len().saturating_sub(REPORTED)..].to_vec(),
            last: own.last,
        }
    }

    /// Adds the next committed entry. Returns whether the history must be written.
    pub(super) fn add(&self, entry: &Entry) -> bool {
        lock(&self.own).add(entry)
    }

    /// Takes the history that came with a snapshot. It counts only if the snapshot is installed.
    pub(crate) fn offer(&self, history: Option<History>) {
        *lock(&self.offered) = history;
    }

    /// Continues after a snapshot with this last term and index.
    pub(super) fn adopt(&self, last: Option<(u64, u64)>) {
        let offered = lock(&self.offered).take();
        let history = offered.unwrap_or_else(|| self.whole()).up_to(last);
        *lock(&self.own) = history;
    }
}

#[cfg(test)]
mod tests {
    use openraft::entry::RaftEntry;

    use super::*;
    use crate::raft_types::{Command, Commands, LogId};

    /// Each word is an entry: the digit of its term, and its content. `-` is an entry that was not recorded.
    fn history(log: &str) -> History {
        let mut history = History::default();
        for (index, word) in (0..).zip(log.split(' ')).filter(|it| it.1 != "-") {
            let fence: u64 = word[..1].parse().unwrap();
            let body = word.to_owned().into();
            let payload = EntryPayload::Normal(Commands(vec![Command { fence, body }]));
            history.add(&Entry::new(LogId::new_term_index(fence, index), payload));
        }
        history
    }

    #[test]
    fn only_different_commits_are_a_contradiction() {
        let own = history("1 1a 1b 1c 3 3d 3e");
        for (log, expected) in [
            ("1 1a", false),
            ("1 1a 1b 1c 3 3d 3e 3f 4", false),
            ("- - 1b - - 3d", false),
            ("1 1a 1b 1c 1x", true),
            ("1 1a 1b 2", true),
            ("1 1a 1b 3", true),
            ("1 1a 1b 1c 3 3d 3x", true),
            ("- - - - - - - - 2", true),
        ] {
            assert_eq!(own.contradicts(&history(log)), expected, "{log}");
            assert_eq!(history(log).contradicts(&own), expected, "{log}");
        }
    }
}
