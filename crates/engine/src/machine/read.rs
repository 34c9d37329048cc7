//! Reads the state of a shard.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use meson_consensus::{Consistency, LogIndex, NodeId, Shard, ShardId, View};
use meson_core::automation::Entry;
use meson_core::automation::news::News;
use meson_core::ids::{self, IterPath, RunId};
use meson_core::owner::Owner;
use meson_core::run::{
    MemoryRecords, Plan, Record, RecordKey, Records, RecordsMut, Replica, RunEvent, RunHeader,
    RunStatus, Scan,
};
use meson_core::sizing::Profile;
use meson_core::units::{Duration, Timestamp};
use serde_json::Value;

use super::command::{ArtifactEntry, BundleMeta, Stuck, TokenRecord, decode};
use super::definitions::Definitions;
use super::digests::{self, DigestPage};
use super::holders::{self, HolderPage};
use super::keys::{self, Announced, RunKeys};
use super::runs::{read_event, read_retention};
use super::stored::{codec, read_error, read_number};
use super::tables::{self, Stored};
use super::tokens::MAX_TOKENS;
use crate::foundation::boxed;
use crate::foundation::error::EngineError;

/// Records loaded at a time. Then other actors on the thread may run.
const LOAD_PAGE: usize = 256;

/// Profiles returned for a workflow, including steps of earlier versions.
const PROFILES: usize = 4_096;

/// The runs whose records were loaded.
#[cfg(test)]
pub(crate) static LOADED: std::sync::Mutex<Vec<RunId>> = std::sync::Mutex::new(Vec::new());

#[derive(Debug, Clone, PartialEq)]
pub(crate) struct HistoryEntry {
    pub(crate) seq: u64,
    pub(crate) at: Timestamp,
    pub(crate) event: RunEvent,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct EndedRun {
    pub(crate) run: RunId,
    pub(crate) ended_at: Timestamp,
    /// `None`: the retention of the cluster applies.
    pub(crate) retention: Option<Duration>,
}

/// Reads one snapshot of a shard's state.
#[derive(Clone)]
pub(crate) struct Reader {
    view: Arc<View>,
}

impl Reader {
    /// Reads the state with everything that was committed before this call.
    pub(crate) async fn latest(shard: &Shard) -> Result<Self, EngineError> {
        Self::open(shard, Consistency::Linearizable).await
    }

    /// Reads the state of the local replica, which may be outdated.
    pub(crate) async fn local(shard: &Shard) -> Result<Self, EngineError> {
        Self::open(shard, Consistency::Stale).await
    }

    #[boxed]
    async fn open(shard: &Shard, consistency: Consistency) -> Result<Self, EngineError> {
        let view = shard.read(consistency).await.map_err(read_error)?;
        Ok(Self::of_view(view))
    }

    pub(crate) fn of_view(view: impl Into<Arc<View>>) -> Self {
        Self { view: view.into() }
    }

    /// Returns the header of a run, or an error if the run does not exist.
    pub(crate) fn existing_header(&self, run: &RunId) -> Result<RunHeader, EngineError> {
        self.header(run)?.ok_or_else(|| EngineError::RunNotFound {
            run: run.to_string(),
        })
    }

    /// Returns whether a run exists and has not ended.
    pub(crate) fn is_active(&self, run: &RunId) -> Result<bool, EngineError> {
        let key = keys::active(run);
        Ok(self.view.get(&key).map_err(read_error)?.is_some())
    }

    /// Returns the framework id that the resource manager assigned to a pool.
    pub(crate) fn framework_id(&self, pool: &str) -> Result<Option<String>, EngineError> {
        let stored = self.view.get(&keys::framework(pool)).map_err(read_error)?;
        Ok(stored.map(|id| String::from_utf8_lossy(&id).into_owned()))
    }

    pub(crate) fn header(&self, run: &RunId) -> Result<Option<RunHeader>, EngineError> {
        match self.record(&RunKeys::new(run), &RecordKey::Header)? {
            Some(Record::Header(header)) => Ok(Some(*header)),
            _ => Ok(None),
        }
    }

    pub(crate) fn status(&self, run: &RunId) -> Result<Option<RunStatus>, EngineError> {
        match self.record(&RunKeys::new(run), &RecordKey::Status)? {
            Some(Record::Status(status)) => Ok(Some(*status)),
            _ => Ok(None),
        }
    }

    /// Returns the outputs of a step outside of loops.
    pub(crate) fn outputs(
        &self,
        run: &RunId,
        node: ids::NodeId,
    ) -> Result<BTreeMap<String, Value>, EngineError> {
        let key = RecordKey::Outputs((node, IterPath::default()).into());
        Ok(match self.record(&RunKeys::new(run), &key)? {
            Some(Record::Outputs(outputs)) => outputs,
            _ => BTreeMap::new(),
        })
    }

    fn record(&self, keys: &RunKeys, key: &RecordKey) -> Result<Option<Record>, EngineError> {
        let stored = self.view.get(&keys.record(key)).map_err(read_error)?;
        stored
            .map(|bytes| Record::decode(&bytes).map_err(codec))
            .transpose()
    }

    /// Returns the number of the run's newest event. 0: it has none.
    pub(crate) fn last_seq(&self, run: &RunId) -> Result<u64, EngineError> {
        let stored = self
            .view
            .get(&RunKeys::new(run).last_seq())
            .map_err(read_error)?;
        Ok(read_number(stored.as_deref()))
    }

    /// Returns `None` if the run is not stuck.
    pub(crate) fn stuck(&self, run: &RunId) -> Result<Option<Stuck>, EngineError> {
        let stored = self.view.get(&keys::stuck(run)).map_err(read_error)?;
        stored
            .map(|bytes| decode(&bytes).map_err(codec))
            .transpose()
    }

    pub(crate) fn brief(&self, run: &RunId) -> Result<Option<super::Brief>, EngineError> {
        let stored = self.view.get(&keys::brief(run)).map_err(read_error)?;
        stored
            .map(|bytes| decode(&bytes).map_err(codec))
            .transpose()
    }

    /// Returns all stuck runs.
    pub(crate) fn all_stuck(&self) -> Result<Vec<(RunId, Stuck)>, EngineError> {
        let all = self.view.scan_live(keys::STUCK, None, usize::MAX);
        all.map_err(read_error)?
            .into_iter()
            .filter(|(key, _)| !keys::is_invalid_id(&key[keys::STUCK.len()..]))
            .map(|(key, value)| {
                let run =
                    keys::read_run(&key).ok_or_else(|| codec("invalid key of a stuck run"))?;
                let stuck = decode(&value).unwrap_or_else(|error| Stuck {
                    reason: error.to_string(),
                    at: Timestamp::default(),
                    release: String::new(),
                });
                Ok((run, stuck))
            })
            .collect()
    }

    /// Returns the present definition of a run, from the cache or from the state.
    pub(crate) fn plan(
        &self,
        header: &RunHeader,
        cache: &Definitions,
    ) -> Result<Arc<Plan>, EngineError> {
        cache.with_callees(self.submitted(header, cache)?, &self.records(&header.id))
    }

    /// Returns the definition with which a run was created.
    pub(crate) fn submitted(
        &self,
        header: &RunHeader,
        cache: &Definitions,
    ) -> Result<Arc<Plan>, EngineError> {
        let digest = &header.definition;
        cache.get(digest, || {
            self.view.get(&keys::definition(digest)).map_err(read_error)
        })
    }

    /// Returns the plan of a run that must exist.
    pub(crate) fn plan_of(
        &self,
        run: &RunId,
        cache: &Definitions,
    ) -> Result<Arc<Plan>, EngineError> {
        self.plan(&self.existing_header(run)?, cache)
    }

    /// Returns the events of a run after number `after`, the oldest first.
    pub(crate) fn events(
        &self,
        run: &RunId,
        after: u64,
        limit: usize,
    ) -> Result<Vec<HistoryEntry>, EngineError> {
        let keys = RunKeys::new(run);
        let from = keys.event(after.saturating_add(1));
        let page = self
            .view
            .scan(&keys.events(), Some(&from), limit)
            .map_err(read_error)?;
        page.iter()
            .map(|(key, value)| {
                let seq = keys::event_seq(key).ok_or_else(|| codec("invalid key of an event"))?;
                let (at, event) =
                    read_event(value).ok_or_else(|| codec("invalid time of an event"))?;
                Ok(HistoryEntry {
                    seq,
                    at,
                    event: RunEvent::decode(event).map_err(codec)?,
                })
            })
            .collect()
    }

    /// Loads all records of a run. Those with large values stay in the replica of `shard`, from which this reader must be.
    pub(crate) async fn all_records(
        &self,
        shard: &Shard,
        run: &RunId,
    ) -> Result<MemoryRecords, EngineError> {
        #[cfg(test)]
        LOADED.lock().map_err(codec)?.push(run.clone());
        let keys = RunKeys::new(run);
        let prefix = keys.records();
        let (shard, run) = (shard.clone(), run.clone());
        let mut records = MemoryRecords::of_replica(Arc::new(RunReplica { shard, run }));
        let mut from: Option<Vec<u8>> = None;
        loop {
            let page = self
                .view
                .scan(&prefix, from.as_deref(), LOAD_PAGE)
                .map_err(read_error)?;
            for (key, value) in &page {
                let key = keys
                    .read_record(key)
                    .ok_or_else(|| codec("invalid key of a record"))?;
                records.put(key, Record::decode(value).map_err(codec)?);
                records.release();
            }
            match page.last() {
                Some((last, _)) if page.len() == LOAD_PAGE => {
                    from = Some([&last[..], &[0]].concat());
                }
                _ => return Ok(records),
            }
            tokio::task::yield_now().await;
        }
    }

    /// Returns about `bytes` bytes of the records of a run after a key, without decoding them.
    pub(crate) fn encoded_records(
        &self,
        run: &RunId,
        after: Option<&RecordKey>,
        mut bytes: usize,
    ) -> Result<Vec<(RecordKey, Bytes)>, EngineError> {
        let keys = RunKeys::new(run);
        let from = after.map(|it| [&keys.record(it)[..], &[0]].concat());
        let mut page = Vec::new();
        for item in self.view.iter(&keys.records(), from.as_deref()) {
            let (key, value) = item.map_err(read_error)?;
            bytes = bytes.saturating_sub(key.len() + value.len());
            let key = keys
                .read_record(&key)
                .ok_or_else(|| codec("invalid key of a record"))?;
            page.push((key, value));
            if bytes == 0 {
                break;
            }
        }
        Ok(page)
    }

    /// Returns access to the records of a run. Each record is read when it is requested.
    pub(crate) fn records(&self, run: &RunId) -> RunRecords<'_> {
        RunRecords {
            view: &self.view,
            keys: RunKeys::new(run),
        }
    }

    /// Returns runs after a position in the list, the newest first.
    pub(crate) fn run_index(
        &self,
        after: Option<&(Timestamp, RunId)>,
        limit: usize,
    ) -> Result<Vec<(Timestamp, RunId)>, EngineError> {
        let after = after.map(|(at, run)| keys::by_time(*at, run));
        self.newest_first(keys::BY_TIME, after, limit, |at, run, _| (at, run))
    }

    /// Returns runs of a workflow after a position in the list, the newest first.
    pub(crate) fn runs_of(
        &self,
        workflow: &str,
        after: Option<&(Timestamp, RunId)>,
        limit: usize,
    ) -> Result<Vec<(Timestamp, RunId)>, EngineError> {
        let after = after.map(|(at, run)| keys::run_of(workflow, *at, run));
        self.newest_first(&keys::runs_of(workflow), after, limit, |at, run, _| {
            (at, run)
        })
    }

    /// Returns the runs whose ids are between these texts, without `to`. Some may be partly deleted.
    pub(crate) fn runs_between(&self, from: &str, to: &str) -> Result<Vec<RunId>, EngineError> {
        let (mut runs, mut next) = (Vec::new(), [keys::RUNS, from.as_bytes()].concat());
        let first = |from: &[u8]| self.view.iter(keys::RUNS, Some(from)).next();
        while let Some(item) = first(&next) {
            let (key, _) = item.map_err(read_error)?;
            let id = key[keys::RUNS.len()..]
                .split(|it| *it == 0)
                .next()
                .unwrap_or_default();
            if id >= to.as_bytes() {
                break;
            }
            runs.extend(String::from_utf8_lossy(id).parse::<RunId>());
            next = [keys::RUNS, id, &[1]].concat();
        }
        Ok(runs)
    }

    /// Returns a page of an index of runs by time, after a key. `item` gets the time, the run and the value of each key.
    fn newest_first<T>(
        &self,
        index: &[u8],
        after: Option<Vec<u8>>,
        limit: usize,
        item: fn(Timestamp, RunId, &[u8]) -> T,
    ) -> Result<Vec<T>, EngineError> {
        let from = after.map(|key| [&key[..], &[0]].concat());
        let read = |(key, value): (Bytes, Bytes)| {
            let key = &key[index.len()..];
            match keys::read_newest_first(key) {
                Some((at, run)) => Ok(Some(item(at, run, &value))),
                None if key.get(size_of::<u64>()..).is_some_and(keys::is_invalid_id) => Ok(None),
                None => Err(codec("invalid key in a list of runs")),
            }
        };
        let all = self.view.iter(index, from.as_deref());
        all.filter_map(|it| it.map_err(read_error).and_then(read).transpose())
            .take(limit)
            .collect()
    }

    /// Returns up to `limit` runs that have not ended, in no particular order.
    pub(crate) fn active_ids(&self, limit: usize) -> Result<Vec<RunId>, EngineError> {
        let (mut runs, mut from) = (Vec::new(), None::<Vec<u8>>);
        loop {
            let wanted = limit - runs.len();
            let page = self.view.scan_live(keys::ACTIVE, from.as_deref(), wanted);
            let page = page.map_err(read_error)?;
            for (key, _) in &page {
                match keys::read_run(key) {
                    Some(run) => runs.push(run),
                    None if keys::is_invalid_id(&key[keys::ACTIVE.len()..]) => {}
                    None => return Err(codec("invalid key of an active run")),
                }
            }
            if page.len() < wanted || runs.len() == limit {
                return Ok(runs);
            }
            from = page.last().map(|(key, _)| [&key[..], &[0]].concat());
        }
    }

    /// Returns all runs that have not ended, in no particular order. `None`: there are more than
    /// `limit`, or one of them cannot be read.
    pub(crate) fn active_runs(
        &self,
        limit: usize,
    ) -> Result<Option<Vec<(Timestamp, RunId)>>, EngineError> {
        let runs = self.active_ids(limit + 1)?;
        if runs.len() > limit {
            return Ok(None);
        }
        let dated = |run: RunId| Some((self.existing_header(&run).ok()?.created_at, run));
        Ok(runs.into_iter().map(dated).collect())
    }

    /// Returns whether the index of each workflow is complete. It lacks runs that were created before
    /// cluster version 2. They are older than all others, so it is enough to check the oldest run.
    pub(crate) fn has_runs_by_workflow(&self) -> Result<bool, EngineError> {
        let Some(oldest) = self.view.iter(keys::BY_TIME, None).next_back() else {
            return Ok(true);
        };
        let (key, _) = oldest.map_err(read_error)?;
        let Some((at, run)) = keys::read_newest_first(&key[keys::BY_TIME.len()..]) else {
            return Ok(false);
        };
        let Some(header) = self.header(&run)? else {
            return Ok(false);
        };
        let indexed = self.view.get(&keys::run_of(&header.workflow, at, &run));
        Ok(indexed.map_err(read_error)?.is_some())
    }

    /// Returns an entry. `None`: it does not exist.
    pub(crate) fn entry<E: Entry>(&self, name: &str) -> Result<Option<Stored<E>>, EngineError> {
        let key = keys::entry(&[E::TABLE, name].concat());
        let stored = self.view.get(&key).map_err(read_error)?;
        stored.map(|stored| tables::read(&key, &stored)).transpose()
    }

    /// Returns the entries of a table whose names start with `prefix`, in the order of their names,
    /// after the name `after`.
    pub(crate) fn entries<E: Entry>(
        &self,
        prefix: &str,
        after: Option<&str>,
        limit: usize,
    ) -> Result<Vec<Stored<E>>, EngineError> {
        let from = after.map(|name| [&keys::entry(&[E::TABLE, name].concat())[..], &[0]].concat());
        let prefix = keys::entry(&[E::TABLE, prefix].concat());
        let page = self.view.scan(&prefix, from.as_deref(), limit);
        let page = page.map_err(read_error)?;
        page.iter()
            .map(|(key, stored)| tables::read(key, stored))
            .collect()
    }

    /// Returns an entry without decoding it. `key` begins with its table.
    pub(crate) fn encoded_entry(&self, key: &str) -> Result<Option<Stored<Vec<u8>>>, EngineError> {
        let key = keys::entry(key);
        let stored = self.view.get(&key).map_err(read_error)?;
        Ok(stored.map(|stored| tables::split(&key, &stored)))
    }

    /// Returns the entries whose table and name begin with `prefix`, without decoding them.
    pub(crate) fn encoded_entries(
        &self,
        prefix: &str,
        limit: usize,
    ) -> Result<Vec<Stored<Vec<u8>>>, EngineError> {
        let page = self
            .view
            .scan_live(&keys::entry(prefix), None, limit)
            .map_err(read_error)?;
        Ok(page
            .iter()
            .map(|(key, stored)| tables::split(key, stored))
            .collect())
    }

    /// Returns the names of all entries of a table. Reads on a blocking thread.
    pub(crate) async fn entry_names(
        &self,
        table: &'static str,
    ) -> Result<Vec<String>, EngineError> {
        let reader = self.clone();
        let names = meson_consensus::blocking(move || {
            let prefix = keys::entry(table);
            let name =
                |(key, _): (Bytes, _)| String::from_utf8_lossy(&key[prefix.len()..]).into_owned();
            let found = reader.view.scan_live(&prefix, None, usize::MAX);
            Ok(found.map_err(read_error)?.into_iter().map(name).collect())
        });
        names.await.map_err(codec)?
    }

    /// Returns the number of the newest item of the news. 0: there is none.
    pub(crate) fn newest_news(&self) -> Result<u64, EngineError> {
        let stored = self.view.get(keys::NEWEST_NEWS).map_err(read_error)?;
        Ok(read_number(stored.as_deref()))
    }

    /// Returns news with their numbers, after the number `after`, the oldest first.
    pub(crate) fn news(&self, after: u64, limit: usize) -> Result<Vec<(u64, News)>, EngineError> {
        let from = keys::news(after.saturating_add(1));
        let page = self.view.scan(keys::NEWS, Some(&from), limit);
        let page = page.map_err(read_error)?;
        page.iter()
            .map(|(key, value)| {
                let number = keys::event_seq(key).ok_or_else(|| codec("invalid key of an item"))?;
                Ok((number, decode(value).map_err(codec)?))
            })
            .collect()
    }

    /// Returns ended runs after a position in the index, the latest first.
    pub(crate) fn ended(
        &self,
        after: Option<&(Timestamp, RunId)>,
        limit: usize,
    ) -> Result<Vec<EndedRun>, EngineError> {
        let after = after.map(|(at, run)| keys::ended(*at, run));
        self.newest_first(keys::ENDED, after, limit, |ended_at, run, value| EndedRun {
            run,
            ended_at,
            retention: read_retention(value),
        })
    }

    /// Returns deleted runs with remaining keys.
    pub(crate) fn deleted(&self, limit: usize) -> Result<Vec<RunId>, EngineError> {
        let page = self
            .view
            .scan_live(keys::DELETED, None, limit)
            .map_err(read_error)?;
        page.iter()
            .map(|(key, _)| {
                keys::read_deleted(key).ok_or_else(|| codec("invalid mark of a deleted run"))
            })
            .collect()
    }

    /// Returns the digests in a part of the state. Reads about `bytes` bytes on a blocking thread.
    pub(crate) async fn digests(
        self,
        from: Option<Bytes>,
        bytes: usize,
    ) -> Result<DigestPage, EngineError> {
        let page =
            meson_consensus::blocking(move || digests::page(&self.view, from.as_deref(), bytes));
        page.await.map_err(codec)?
    }

    /// See [`holders::page`].
    pub(crate) async fn holders(
        self,
        from: Option<Bytes>,
        word: &'static str,
    ) -> Result<HolderPage, EngineError> {
        let page =
            meson_consensus::blocking(move || holders::page(&self.view, from.as_deref(), word));
        page.await.map_err(codec)?
    }

    /// Returns whether a definition, bundle or blob is marked as unused.
    pub(crate) fn is_idle(&self, digest: &str) -> Result<bool, EngineError> {
        Ok(self
            .view
            .get(&keys::idle(digest))
            .map_err(read_error)?
            .is_some())
    }

    /// Returns the artifact of each owner with this name and id, the newest first.
    pub(crate) fn artifacts_with(
        &self,
        name: &str,
        id: &str,
    ) -> Result<Vec<ArtifactEntry>, EngineError> {
        let key = keys::artifact(name, id, None);
        let ownerless = self.view.get(&key).map_err(read_error)?;
        let owned = self.view.scan(&[&key[..], &[0]].concat(), None, usize::MAX);
        let owned = owned
            .map_err(read_error)?
            .into_iter()
            .map(|(_, value)| value);
        let found = owned
            .chain(ownerless)
            .map(|value| decode(&value).map_err(codec));
        let mut found: Vec<ArtifactEntry> = found.collect::<Result<_, _>>()?;
        // An id can contain a zero byte.
        found.retain(|entry| entry.id == id);
        found.sort_by(|a, b| b.recency().cmp(&a.recency()));
        Ok(found)
    }

    /// Returns artifacts after this name and id, sorted by name and id. After `limit` of them, returns only those
    /// with the name and id of the last one.
    pub(crate) fn artifacts(
        &self,
        name: Option<&str>,
        after: Option<&(String, String)>,
        limit: usize,
    ) -> Result<Vec<ArtifactEntry>, EngineError> {
        let prefix = name.map_or_else(|| keys::ARTIFACTS.to_vec(), keys::artifacts_named);
        let from = after.map(|(name, id)| [&keys::artifact(name, id, None)[..], &[1]].concat());
        let mut page: Vec<ArtifactEntry> = Vec::new();
        for item in self.view.iter(&prefix, from.as_deref()) {
            let entry: ArtifactEntry = decode(&item.map_err(read_error)?.1).map_err(codec)?;
            if page.len() >= limit && page.last().is_none_or(|last| !last.has_id_of(&entry)) {
                break;
            }
            page.push(entry);
        }
        Ok(page)
    }

    /// Returns the bytes of a bundle. `None`: it does not exist or is incomplete.
    pub(crate) fn bundle(&self, digest: &str) -> Result<Option<Bytes>, EngineError> {
        let Some(meta) = self
            .view
            .get(&keys::bundle_meta(digest))
            .map_err(read_error)?
        else {
            return Ok(None);
        };
        let meta: BundleMeta = decode(&meta).map_err(codec)?;
        if !meta.missing.is_empty() {
            return Ok(None);
        }
        let mut bytes = BytesMut::with_capacity(usize::try_from(meta.bytes).unwrap_or(0));
        for piece in self.view.iter(&keys::bundle_pieces(digest), None) {
            bytes.extend_from_slice(&piece.map_err(read_error)?.1);
        }
        Ok(Some(bytes.freeze()))
    }

    /// Returns the resource usage of a workflow's steps in this shard's runs. `owner` leaves out other owners.
    pub(crate) fn profiles(
        &self,
        workflow: &str,
        owner: Option<&Owner>,
    ) -> Result<Vec<(String, Profile)>, EngineError> {
        let owned = owner.map_or_else(
            || keys::profiles(workflow),
            |_| keys::profile(workflow, owner, ""),
        );
        let mut found = Vec::new();
        for prefix in [owned, keys::profile(workflow, None, "")] {
            for (key, value) in self
                .view
                .scan(&prefix, None, PROFILES)
                .map_err(read_error)?
            {
                let profile: Profile = decode(&value).map_err(codec)?;
                let step = &key[keys::profile(workflow, profile.owner.as_ref(), "").len()..];
                found.push((String::from_utf8_lossy(step).into_owned(), profile));
            }
        }
        Ok(found)
    }

    /// Returns whether a profile was last used on an earlier day.
    pub(crate) fn has_profiles_before(&self, time: Timestamp) -> Result<bool, EngineError> {
        let oldest = self
            .view
            .scan(keys::PROFILE_USES, None, 1)
            .map_err(read_error)?;
        Ok(oldest
            .first()
            .is_some_and(|(key, _)| *key < keys::profile_use(time, b"")))
    }

    /// Returns the objects that have changed after a position, and the position after these changes.
    /// Each object is named once, in the order of the last changes. `None`: some of the changes are
    /// not known any more. `shard` is the shard of this state.
    pub(crate) fn changed(
        &self,
        shard: &Shard,
        after: u64,
        limit: usize,
    ) -> Option<(Vec<Announced>, u64)> {
        let (after, until) = (LogIndex::new(after), LogIndex::new(self.applied()));
        let found = shard.changes().between(after, until, limit)?;
        let mut seen = BTreeSet::new();
        let keys = found.keys.iter().rev();
        let mut objects: Vec<_> = keys
            .filter_map(|key| keys::read_announced(key))
            .filter(|object| seen.insert(object.clone()))
            .collect();
        objects.reverse();
        Some((objects, found.position.get()))
    }

    /// Returns the index of the newest log entry in this state. 0: there is none.
    pub(crate) fn applied(&self) -> u64 {
        self.view.applied().map_or(0, |index| index.get())
    }

    pub(crate) fn shard(&self) -> ShardId {
        self.view.shard()
    }

    /// Returns whether the number was ever registered.
    pub(crate) fn knows_node(&self, node: NodeId) -> Result<bool, EngineError> {
        Ok(self
            .view
            .get(&keys::node(node))
            .map_err(read_error)?
            .is_some())
    }

    pub(crate) fn token(&self, name: &str) -> Result<Option<TokenRecord>, EngineError> {
        let stored = self.view.get(&keys::token(name)).map_err(read_error)?;
        stored
            .map(|bytes| decode(&bytes).map_err(codec))
            .transpose()
    }

    /// Returns all tokens, sorted by name.
    pub(crate) fn tokens(&self) -> Result<Vec<TokenRecord>, EngineError> {
        let page = self.view.scan(keys::TOKENS, None, MAX_TOKENS);
        let page = page.map_err(read_error)?;
        page.iter()
            .map(|(_, value)| decode(value).map_err(codec))
            .collect()
    }

    /// Returns whether a bundle is complete.
    pub(crate) fn has_bundle(&self, digest: &str) -> Result<bool, EngineError> {
        let meta = self
            .view
            .get(&keys::bundle_meta(digest))
            .map_err(read_error)?;
        let meta: Option<BundleMeta> = meta
            .map(|bytes| decode(&bytes).map_err(codec))
            .transpose()?;
        Ok(meta.is_some_and(|meta| meta.missing.is_empty()))
    }
}

/// The records of one run. Only the requested records are read.
pub(crate) struct RunRecords<'v> {
    view: &'v View,
    keys: RunKeys,
}

/// The newest records of a run on this coordinator.
struct RunReplica {
    shard: Shard,
    run: RunId,
}

impl std::fmt::Debug for RunReplica {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "replica of {}", self.run)
    }
}

impl Replica for RunReplica {
    /// Crashes the actor, because it must not decide without the record.
    fn committed(&self, key: &RecordKey) -> Record {
        let view = self.shard.read_local().map_err(read_error);
        match view.and_then(|it| Reader::of_view(it).record(&RunKeys::new(&self.run), key)) {
            Ok(Some(record)) => record,
            Ok(None) => meson_actors::crash(format!("run {} has lost a record", self.run)),
            Err(error) => meson_actors::crash(error.to_string()),
        }
    }
}

impl Records for RunRecords<'_> {
    fn get(&self, key: &RecordKey) -> Option<Cow<'_, Record>> {
        match self.view.get(&self.keys.record(key)) {
            Ok(bytes) => Record::decode(&bytes?).ok().map(Cow::Owned),
            Err(error) => {
                tracing::error!(%error, "cannot read a record");
                None
            }
        }
    }

    fn scan(
        &self,
        scan: &Scan,
        after: Option<&RecordKey>,
        limit: usize,
    ) -> Vec<(RecordKey, Record)> {
        let prefix = self.keys.records_under(&scan.prefix_bytes());
        let from = after
            .filter(|after| **after >= scan.first_key())
            .map(|after| [&self.keys.record(after)[..], &[0]].concat());
        match self.view.scan(&prefix, from.as_deref(), limit) {
            Ok(page) => page
                .iter()
                .filter_map(|(key, value)| {
                    Some((self.keys.read_record(key)?, Record::decode(value).ok()?))
                })
                .collect(),
            Err(error) => {
                tracing::error!(%error, "cannot read records");
                Vec::new()
            }
        }
    }
}
