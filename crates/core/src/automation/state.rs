//! The state that a decision reads, and the decision while it is made.

use std::collections::BTreeMap;

use serde::Serialize;
use serde::de::DeserializeOwned;

use super::news::News;
use super::{Decision, Error, Kind, Question, Reply, Subject};
use crate::ids::RunId;
use crate::run::{RunHeader, RunStatus, codec};
use crate::units::{Duration, Timestamp};

/// A type that is stored as entries: small values with a name.
pub trait Entry: Serialize + DeserializeOwned {
    /// The first part of the keys. Must end with a slash, and must never change.
    const TABLE: &'static str;
}

/// New values of entries, by table and name. `None`: the entry is deleted.
pub type Changes = BTreeMap<String, Option<Vec<u8>>>;

/// The committed state of a shard. A key is a table and a name.
pub trait Store {
    fn get(&self, key: &str) -> Result<Option<Vec<u8>>, Error>;

    /// Returns the first entries whose keys begin with `prefix`.
    fn scan(&self, prefix: &str, limit: usize) -> Result<Vec<(String, Vec<u8>)>, Error>;

    /// Returns a run of this shard. `None`: it does not exist.
    fn run(&self, run: &RunId) -> Result<Option<RunFacts>, Error>;
}

/// What notifications need to know about a run.
#[derive(Debug, Clone)]
pub struct RunFacts {
    pub header: RunHeader,
    pub status: RunStatus,
    /// Since when and why the run is stuck.
    pub stuck: Option<(Timestamp, String)>,
    /// Empty unless the run has failed.
    pub failed_steps: Vec<String>,
}

#[derive(Debug, Clone, Copy)]
pub struct Timing {
    /// How often a limit checks whether its holders still exist.
    pub check_holders: Duration,
    /// Pause after the first failed attempt to deliver a notification.
    pub notify_retry: Duration,
}

/// Everything that a decision depends on, apart from its input.
pub struct State<'s> {
    pub store: &'s dyn Store,
    /// The changes of earlier decisions that are committed together with this one.
    pub pending: &'s Changes,
    pub now: Timestamp,
    /// The number of shards of the cluster.
    pub shards: u16,
    pub timing: Timing,
}

/// An unfinished decision. It reads its own changes.
pub(super) struct Draft<'s> {
    pub(super) state: &'s State<'s>,
    pub(super) now: Timestamp,
    pub(super) decision: Decision,
}

impl<'s> Draft<'s> {
    pub(super) fn new(state: &'s State<'s>) -> Self {
        Self {
            state,
            now: state.now,
            decision: Decision::default(),
        }
    }

    pub(super) fn finish(self, reply: Reply) -> Decision {
        Decision {
            reply,
            ..self.decision
        }
    }

    /// Returns the encoded entry with this key.
    pub(super) fn bytes(&self, key: &str) -> Result<Option<Vec<u8>>, Error> {
        let changed = self.decision.changes.get(key);
        match changed.or_else(|| self.state.pending.get(key)) {
            Some(value) => Ok(value.clone()),
            None => self.state.store.get(key),
        }
    }

    pub(super) fn get<E: Entry>(&self, name: &str) -> Result<Option<E>, Error> {
        let bytes = self.bytes(&key::<E>(name))?;
        bytes.map(|bytes| decode(&bytes)).transpose()
    }

    /// Returns the first entries whose names begin with `prefix`, with their names.
    pub(super) fn list<E: Entry>(
        &self,
        prefix: &str,
        limit: usize,
    ) -> Result<Vec<(String, E)>, Error> {
        let found = self.scan(&key::<E>(prefix), limit)?.into_iter();
        found
            .map(|(key, bytes)| Ok((key[E::TABLE.len()..].to_owned(), decode(&bytes)?)))
            .collect()
    }

    fn scan(&self, prefix: &str, limit: usize) -> Result<Vec<(String, Vec<u8>)>, Error> {
        let layers = [self.state.pending, &self.decision.changes].into_iter();
        let changed = layers.flat_map(|changes| {
            let from = changes.range(prefix.to_owned()..);
            from.take_while(|(key, _)| key.starts_with(prefix))
        });
        let changed: Vec<_> = changed.collect();
        let stored = self
            .state
            .store
            .scan(prefix, limit.saturating_add(changed.len()))?;
        let mut found = BTreeMap::from_iter(stored);
        for (key, value) in changed {
            match value {
                Some(value) => found.insert(key.clone(), value.clone()),
                None => found.remove(key),
            };
        }
        Ok(found.into_iter().take(limit).collect())
    }

    /// Stores an entry. An equal value is no change.
    pub(super) fn put<E: Entry>(&mut self, name: &str, value: &E) -> Result<(), Error> {
        self.set(key::<E>(name), Some(codec::encode("an entry", value)?))
    }

    pub(super) fn delete<E: Entry>(&mut self, name: &str) -> Result<(), Error> {
        self.set(key::<E>(name), None)
    }

    pub(super) fn set(&mut self, key: String, value: Option<Vec<u8>>) -> Result<(), Error> {
        if self.bytes(&key)? != value {
            self.decision.changes.insert(key, value);
        }
        Ok(())
    }

    pub(super) fn announce(&mut self, news: News) {
        self.decision.news.push(news);
    }

    /// Wakes a subject at this time, or earlier if it has an earlier timer.
    pub(super) fn wake_at(&mut self, kind: Kind, name: &str, at: Timestamp) {
        self.decision.timers.push((kind.named(name), at));
    }

    /// Wakes a subject after the commit.
    pub(super) fn wake(&mut self, kind: Kind, name: &str) {
        self.wake_at(kind, name, Timestamp(0));
    }

    /// Asks for the subject of the input.
    pub(super) fn ask(&mut self, question: Question) {
        self.decision.question = Some(question);
    }

    pub(super) fn wake_subject(&mut self, subject: Subject) {
        self.decision.timers.push((subject, Timestamp(0)));
    }
}

pub(super) fn key<E: Entry>(name: &str) -> String {
    [E::TABLE, name].concat()
}

pub(super) fn decode<E: Entry>(bytes: &[u8]) -> Result<E, Error> {
    Ok(codec::decode("an entry", bytes)?)
}
