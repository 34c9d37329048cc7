//! Deletes runs that have ended, artifacts, and unused definitions and bundles.
//!
//! The leader selects the objects, and each command contains the state in which the leader saw
//! them. An object is deleted only if it is still in this state. So a late command cannot delete an
//! object that is in use again.
//!
//! ```text
//!   run ──► header and indexes (the run disappears) ──► its other keys, in parts ──► mark
//!             └── writes a mark under `gone/`, so that an interrupted deletion is found and continued
//! ```
//!
//! The mark exists until the leader has deleted the run's logs in the object store.

use bytes::Bytes;
use meson_consensus::Transaction;
use meson_core::ids::RunId;
use meson_core::run::{RecordKey, RunState};
use meson_core::units::Timestamp;

use super::command::{ArtifactEntry, Deleted, Deletion, Response, decode};
use super::keys::{self, RunKeys};
use super::runs::read_status;
use super::stored::read_header;
use super::{Fault, profiles, stores};

/// Deletes at most `budget` keys, and a few more in the indexes.
pub(super) fn delete(
    tx: &mut Transaction<'_>,
    items: &[Deletion],
    budget: u32,
) -> Result<Response, Fault> {
    let mut budget = budget as usize;
    let mut results = Vec::with_capacity(items.len());
    for item in items {
        results.push(match item {
            _ if budget == 0 => Deleted::Part,
            Deletion::Run { run, ended_at } => delete_run(tx, run, *ended_at, &mut budget)?,
            Deletion::RunMark { run } => delete_mark(tx, run),
            Deletion::Artifact {
                name,
                id,
                created_at,
                owner,
            } => {
                budget -= 1;
                delete_artifact(tx, &keys::artifact(name, id, owner.as_ref()), *created_at)?
            }
            Deletion::Profiles { before } => profiles::delete_unused(tx, *before, &mut budget),
            Deletion::Idle { digest } => delete_idle(tx, digest, &mut budget),
        });
    }
    Ok(Response::Deleted(results))
}

fn delete_run(
    tx: &mut Transaction<'_>,
    run: &RunId,
    ended_at: Timestamp,
    budget: &mut usize,
) -> Result<Deleted, Fault> {
    let (run_keys, mark) = (RunKeys::new(run), keys::deleted(run));
    let from = match tx.get(&mark) {
        Some(next) => next,
        None => {
            let Some(status) = read_status(tx, &run_keys)? else {
                return Ok(Deleted::All);
            };
            if status.state == RunState::Running || status.finished_at != Some(ended_at) {
                return Ok(Deleted::InUse);
            }
            let header = read_header(tx, &run_keys)?;
            tx.delete(run_keys.header());
            tx.delete(run_keys.record(&RecordKey::Status));
            tx.delete(keys::by_time(header.created_at, run));
            let by_workflow = keys::run_of(&header.workflow, header.created_at, run);
            for key in [by_workflow, keys::brief(run)] {
                if tx.get(&key).is_some() {
                    tx.delete(key);
                }
            }
            tx.delete(keys::ended(ended_at, run));
            tx.put(mark.clone(), Bytes::new());
            *budget = budget.saturating_sub(4);
            Bytes::new()
        }
    };
    // Reads one key more than may be deleted. The next command starts there.
    let mut left: Vec<Bytes> = tx
        .scan_from(run_keys.all(), &from)
        .take(*budget + 1)
        .map(|(key, _)| key)
        .collect();
    let next = left.split_off((*budget).min(left.len())).pop();
    *budget -= left.len();
    for key in left {
        tx.delete(key);
    }
    match next {
        Some(next) => {
            tx.put(mark, next);
            Ok(Deleted::Part)
        }
        None => Ok(Deleted::All),
    }
}

fn delete_mark(tx: &mut Transaction<'_>, run: &RunId) -> Deleted {
    let mark = keys::deleted(run);
    let Some(from) = tx.get(&mark) else {
        return Deleted::All;
    };
    if tx
        .scan_from(RunKeys::new(run).all(), &from)
        .next()
        .is_some()
    {
        return Deleted::InUse;
    }
    tx.delete(mark);
    Deleted::All
}

fn delete_artifact(
    tx: &mut Transaction<'_>,
    key: &[u8],
    created_at: Timestamp,
) -> Result<Deleted, Fault> {
    let Some(stored) = tx.get(key) else {
        return Ok(Deleted::All);
    };
    let stored: ArtifactEntry = decode(&stored)?;
    if stored.created_at != created_at {
        return Ok(Deleted::InUse);
    }
    tx.delete(key);
    Ok(Deleted::All)
}

/// Deletes a definition or bundle. All pieces of a bundle are deleted together, even if this
/// exceeds the budget.
fn delete_idle(tx: &mut Transaction<'_>, digest: &str, budget: &mut usize) -> Deleted {
    let mark = keys::idle(digest);
    if tx.get(&mark).is_none() {
        return Deleted::InUse;
    }
    let pieces = stores::drop_pieces(tx, digest);
    *budget = budget.saturating_sub(pieces + 1);
    for key in [keys::bundle_meta(digest), keys::definition(digest), mark] {
        if tx.get(&key).is_some() {
            tx.delete(key);
        }
    }
    Deleted::All
}

/// Adds marks for data without a reference, and removes marks of data that is in use.
pub(super) fn mark_idle(
    tx: &mut Transaction<'_>,
    at: Timestamp,
    idle: &[String],
    used: &[String],
) -> Response {
    for key in used.iter().map(|digest| keys::idle(digest)) {
        if tx.get(&key).is_some() {
            tx.delete(key);
        }
    }
    for key in idle.iter().map(|digest| keys::idle(digest)) {
        if tx.get(&key).is_none() {
            tx.put(key, at.0.to_be_bytes().to_vec());
        }
    }
    Response::Done
}
