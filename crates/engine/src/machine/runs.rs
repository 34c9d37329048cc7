//! Creates runs, appends events to their history, and updates the indexes of runs.

use std::borrow::Cow;
use std::cell::RefCell;

use bytes::Bytes;
use meson_consensus::Transaction;
use meson_core::ids::RunId;
use meson_core::run::record::CodecError;
use meson_core::run::{
    Record, RecordKey, RecordOverlay, Records, RunEvent, RunHeader, RunState, RunStatus, Scan,
    apply,
};
use meson_core::units::{Duration, Timestamp};
use serde::{Deserialize, Serialize};

use super::Fault;
use super::command::{Response, Stuck, encode};
use super::keys::{self, RunKeys};
use super::stored::{read_header, read_number};
use super::{Brief, Entry, briefs, news, profiles, tables};

/// The oldest generation of the layout from which this shard accepts derived ids of runs.
#[derive(Default, Serialize, Deserialize)]
#[serde(transparent)]
pub(crate) struct Generation(pub(crate) usize);

impl Entry for Generation {
    const TABLE: &'static str = "cluster/";
}

impl Generation {
    /// The name of the entry.
    pub(crate) const NAME: &str = "generation";

    fn stored(tx: &Transaction<'_>) -> Result<usize, Fault> {
        let key = keys::entry(&[Self::TABLE, Self::NAME].concat());
        let stored = tx
            .get(&key)
            .map(|it| tables::read::<Self>(&key, &it))
            .transpose();
        let stored = stored.map_err(|error| Fault::Unreadable(error.to_string()))?;
        Ok(stored.map_or(0, |it| it.value.0))
    }
}

/// Creates a run. Does nothing if the same run exists.
pub(super) fn create(
    tx: &mut Transaction<'_>,
    header: RunHeader,
    definition: Bytes,
    indexed: bool,
    generation: Option<usize>,
) -> Result<Response, Fault> {
    let run = RunKeys::new(&header.id);
    if let Some(stored) = tx.get(&run.header()) {
        let same = match Record::decode(&stored)? {
            Record::Header(stored) => same_request(&stored, &header),
            _ => false,
        };
        return Ok(if same {
            Response::Exists
        } else {
            Response::Conflict
        });
    }
    // Records of a deleted run with this id may be left.
    if tx.get(&keys::deleted(&header.id)).is_some() {
        return Ok(Response::Conflict);
    }
    if let Some(generation) = generation
        && generation < Generation::stored(tx)?
    {
        return Ok(Response::FormerLayout);
    }
    let (id, created_at) = (header.id.clone(), header.created_at);
    let by_workflow = indexed.then(|| keys::run_of(&header.workflow, created_at, &id));
    let retention = encode_retention(header.retention);
    let (digest, brief) = (header.definition.clone(), Brief::of_new(&header)?);
    let records = meson_core::run::create(header)
        .iter()
        .map(|(key, record)| Ok((run.record(key), record.encode()?)))
        .collect::<Result<Vec<_>, CodecError>>()?;
    let definition_key = keys::definition(&digest);
    if tx.get(&definition_key).is_none() {
        tx.put(definition_key, definition);
    }
    let idle = keys::idle(&digest);
    if tx.get(&idle).is_some() {
        tx.delete(idle);
    }
    tx.put(keys::by_time(created_at, &id), Bytes::new());
    tx.put(keys::active(&id), retention);
    if let Some(brief) = brief {
        tx.put(keys::brief(&id), brief);
    }
    if let Some(key) = by_workflow {
        tx.put(key, Bytes::new());
    }
    for (key, record) in records {
        tx.put(key, record);
    }
    Ok(Response::Done)
}

/// Encodes the retention of a run for the indexes.
fn encode_retention(retention: Option<Duration>) -> Bytes {
    retention.map_or_else(Bytes::new, |it| it.0.to_be_bytes().to_vec().into())
}

/// Decodes the retention of a run. `None`: the retention of the cluster applies.
pub(super) fn read_retention(stored: &[u8]) -> Option<Duration> {
    stored
        .try_into()
        .ok()
        .map(|bytes| Duration(u64::from_be_bytes(bytes)))
}

/// Returns whether a request to create a run is the repetition of an earlier one.
pub(crate) fn same_request(stored: &RunHeader, again: &RunHeader) -> bool {
    let RunHeader {
        id,
        workflow,
        definition,
        bundle,
        params,
        owner,
        force,
        created_at: _,
        parent,
        version,
        tags,
        scheduled_at,
        breakpoints,
        from,
        context,
        // These may change between two identical requests.
        code: _,
        learned: _,
        retention: _,
        due_at: _,
        started_by: _,
        max_runs: _,
        dates_children: _,
        signals_before: _,
        refusal: _,
        flags: _,
    } = stored;
    *id == again.id
        && *workflow == again.workflow
        && *definition == again.definition
        && *bundle == again.bundle
        && *params == again.params
        && *owner == again.owner
        && *force == again.force
        && *parent == again.parent
        && *version == again.version
        && *tags == again.tags
        && *scheduled_at == again.scheduled_at
        && *breakpoints == again.breakpoints
        && *from == again.from
        && context.as_ref().and_then(|it| it.key.as_ref())
            == again.context.as_ref().and_then(|it| it.key.as_ref())
}

/// Appends events to the history of a run and updates its records. Changes nothing if a part of it
/// fails.
pub(super) fn append(
    tx: &mut Transaction<'_>,
    run: &RunId,
    first_seq: u64,
    at: Timestamp,
    events: &[Bytes],
) -> Result<Response, Fault> {
    let keys = RunKeys::new(run);
    let Some(before) = read_status(tx, &keys)? else {
        return Ok(Response::NoSuchRun);
    };
    let last = read_number(tx.get(&keys.last_seq()).as_deref());
    if first_seq != last + 1 {
        return Ok(Response::OutOfSequence { expected: last + 1 });
    }
    let base = Stored {
        tx,
        keys: &keys,
        unreadable: RefCell::default(),
    };
    let mut records = RecordOverlay::new(&base);
    let (mut measured, mut ended) = (Vec::new(), false);
    for event in events {
        let event = RunEvent::decode(event)?;
        apply(&mut records, &event);
        match event {
            RunEvent::AttemptMeasured { .. } => measured.push(event),
            RunEvent::RunEnded { .. } => ended = true,
            _ => {}
        }
    }
    let changes = records.into_changes();
    if let Some(error) = base.unreadable.take() {
        return Err(error.into());
    }
    let header = if measured.is_empty() && !ended {
        None
    } else {
        Some(read_header(tx, &keys)?)
    };
    let profiles = match &header {
        Some(header) if !measured.is_empty() => profiles::updates(tx, header, at, &measured)?,
        _ => Vec::new(),
    };
    let changes = changes
        .into_iter()
        .map(|(key, record)| Ok((key, record.map(|record| record.encode()).transpose()?)))
        .collect::<Result<Vec<_>, CodecError>>()?;
    // Nothing can fail from here on, so the changes are complete.
    for (key, record) in changes {
        match record {
            Some(record) => tx.put(keys.record(&key), record),
            None => tx.delete(keys.record(&key)),
        }
    }
    for (key, value) in profiles {
        match value {
            Some(value) => tx.put(key, value),
            None => tx.delete(key),
        }
    }
    let mut seq = last;
    for event in events {
        seq += 1;
        tx.put(keys.event(seq), [&at.0.to_be_bytes()[..], event].concat());
    }
    tx.put(keys.last_seq(), seq.to_be_bytes().to_vec());
    let Some(after) = read_status(tx, &keys)? else {
        return Ok(Response::NoSuchRun);
    };
    update_indexes(tx, run, &before, &after);
    briefs::update(tx, run, &before, &after);
    if let Some(header) = header.filter(|_| ended) {
        news::run_ended(tx, &header, &after);
    }
    Ok(Response::Done)
}

/// Marks an active run as stuck, or removes the mark. A run that has ended is not marked.
pub(super) fn mark_stuck(
    tx: &mut Transaction<'_>,
    run: &RunId,
    stuck: Option<&Stuck>,
) -> Result<Response, Fault> {
    let key = keys::stuck(run);
    match stuck {
        None => tx.delete(key),
        Some(stuck) if tx.get(&keys::active(run)).is_some() => tx.put(key, encode(stuck)?),
        Some(_) => return Ok(Response::NoSuchRun),
    }
    Ok(Response::Done)
}

/// Moves a run between the indexes of active and ended runs when its state changes.
fn update_indexes(tx: &mut Transaction<'_>, run: &RunId, before: &RunStatus, after: &RunStatus) {
    if before.state == after.state && before.finished_at == after.finished_at {
        let has_started = before.is_new() && !after.is_new();
        if before.paused != after.paused || has_started && is_limited(tx, run) {
            announce(tx, run);
        }
        return;
    }
    let key = |status: &RunStatus| match status.state {
        RunState::Running => keys::active(run),
        _ => keys::ended(status.finished_at.unwrap_or_default(), run),
    };
    // The entries in both indexes contain the retention.
    let retention = tx.get(&key(before)).unwrap_or_default();
    tx.delete(key(before));
    tx.put(key(after), retention);
    if after.state != RunState::Running {
        tx.delete(keys::stuck(run));
    }
}

/// Returns whether the run could have been queued before its start.
fn is_limited(tx: &Transaction<'_>, run: &RunId) -> bool {
    read_header(tx, &RunKeys::new(run)).is_ok_and(|header| header.max_runs.is_some())
}

/// Writes the index entry of an active run again, because the event stream follows the index.
fn announce(tx: &mut Transaction<'_>, run: &RunId) {
    if let Some(retention) = tx.get(&keys::active(run)) {
        tx.put(keys::active(run), retention);
    }
}

pub(super) fn read_status(
    tx: &Transaction<'_>,
    keys: &RunKeys,
) -> Result<Option<RunStatus>, Fault> {
    let Some(bytes) = tx.get(&keys.record(&RecordKey::Status)) else {
        return Ok(None);
    };
    match Record::decode(&bytes)? {
        Record::Status(status) => Ok(Some(*status)),
        other => Err(Fault::Refused(format!(
            "expected a status, found {other:?}"
        ))),
    }
}

/// Splits a stored event into its time and its encoding.
pub(crate) fn read_event(stored: &[u8]) -> Option<(Timestamp, &[u8])> {
    let (at, event) = stored.split_first_chunk::<8>()?;
    Some((Timestamp(u64::from_be_bytes(*at)), event))
}

/// The records of a run before the current command.
struct Stored<'t, 'a> {
    tx: &'t Transaction<'a>,
    keys: &'t RunKeys,
    /// The error of the first record that this release cannot read. Until the command fails because
    /// of it, the record counts as missing.
    unreadable: RefCell<Option<CodecError>>,
}

impl Stored<'_, '_> {
    fn decode(&self, bytes: &[u8]) -> Option<Record> {
        Record::decode(bytes)
            .map_err(|error| {
                self.unreadable.borrow_mut().get_or_insert(error);
            })
            .ok()
    }
}

impl Records for Stored<'_, '_> {
    fn get(&self, key: &RecordKey) -> Option<Cow<'_, Record>> {
        let bytes = self.tx.get(&self.keys.record(key))?;
        self.decode(&bytes).map(Cow::Owned)
    }

    fn scan(
        &self,
        scan: &Scan,
        after: Option<&RecordKey>,
        limit: usize,
    ) -> Vec<(RecordKey, Record)> {
        let prefix = self.keys.records_under(&scan.prefix_bytes());
        self.tx
            .scan(&prefix)
            .filter_map(|(key, value)| Some((self.keys.read_record(&key)?, self.decode(&value)?)))
            .filter(|(key, _)| after.is_none_or(|after| key > after))
            .take(limit)
            .collect()
    }
}
