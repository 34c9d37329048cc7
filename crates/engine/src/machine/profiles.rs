//! The resource usage of steps. The record of a step covers all runs of its workflow and owner in this
//! shard, and is updated by the command that ends an attempt.
//!
//! Before cluster version 3, a profile has no owner and does not expire. [`assign_owners`] converts it.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;

use bytes::Bytes;
use meson_consensus::Transaction;
use meson_core::owner::Owner;
use meson_core::run::{RunEvent, RunHeader};
use meson_core::sizing::Profile;
use meson_core::units::Timestamp;
use meson_core::version::ClusterVersion;

use super::command::{Deleted, decode, encode};
use super::keys::{self, RunKeys};
use super::stored::read_header;
use super::{Fault, version};

/// The newest runs that [`assign_owners`] reads for workflows without an index.
const RECENT_RUNS: usize = 10_000;

/// A key with its new value. `None`: it is deleted.
pub(super) type Update = (Vec<u8>, Option<Vec<u8>>);

/// Returns the changes after these events of a run. Each profile is read and written once per command.
pub(super) fn updates(
    tx: &Transaction<'_>,
    header: &RunHeader,
    at: Timestamp,
    events: &[RunEvent],
) -> Result<Vec<Update>, Fault> {
    let owner = version::has(tx, ClusterVersion::OWNERS).then_some(&header.owner);
    // Each profile with the time of its last stored use.
    let mut profiles: BTreeMap<Vec<u8>, (Profile, Option<Timestamp>)> = BTreeMap::new();
    for event in events {
        let RunEvent::AttemptMeasured {
            step,
            asked_cpus,
            asked_mem,
            usage,
            end,
            ..
        } = event
        else {
            continue;
        };
        let (profile, _) = match profiles.entry(keys::profile(&header.workflow, owner, step)) {
            Entry::Occupied(known) => known.into_mut(),
            Entry::Vacant(new) => {
                let stored = tx.get(new.key());
                let stored: Option<Profile> = stored.map(|bytes| decode(&bytes)).transpose()?;
                let used_at = stored.as_ref().map(|it| it.last_at);
                new.insert((stored.unwrap_or_default(), used_at))
            }
        };
        profile.owner = owner.cloned();
        profile.add(*end, (*asked_cpus, *asked_mem), usage, at);
    }
    let mut updates = Vec::new();
    for (key, (profile, used_at)) in profiles {
        let before = used_at.map(|at| keys::profile_use(at, &key));
        let after = keys::profile_use(profile.last_at, &key);
        if owner.is_some() && before.as_ref() != Some(&after) {
            updates.extend(before.map(|before| (before, None)));
            updates.push((after, Some(Vec::new())));
        }
        updates.push((key, Some(encode(&profile)?)));
    }
    Ok(updates)
}

/// Deletes profiles that were last used on a day before that of `before`.
pub(super) fn delete_unused(
    tx: &mut Transaction<'_>,
    before: Timestamp,
    budget: &mut usize,
) -> Deleted {
    let end = keys::profile_use(before, b"");
    let uses = tx.scan(keys::PROFILE_USES).map(|(key, _)| key);
    let expired: Vec<Bytes> = uses.take_while(|key| *key < end).take(*budget).collect();
    *budget -= expired.len();
    for key in expired {
        tx.delete(key.slice(end.len()..));
        tx.delete(key);
    }
    match budget {
        0 => Deleted::Part,
        _ => Deleted::All,
    }
}

/// Gives each profile without an owner that of the newest run of its workflow. If these runs are deleted, it gets
/// the only owner in this shard, or else the default owner.
pub(super) fn assign_owners(tx: &mut Transaction<'_>) -> Result<(), Fault> {
    let ownerless: Vec<(Bytes, Bytes)> = tx.scan(keys::OWNERLESS_PROFILES).collect();
    if ownerless.is_empty() {
        return Ok(());
    }
    let mut recent: BTreeMap<String, Owner> = BTreeMap::new();
    for header in newest_runs(tx, keys::BY_TIME, RECENT_RUNS) {
        recent.entry(header.workflow).or_insert(header.owner);
    }
    let only = recent.values().next();
    let only = only.filter(|first| recent.values().all(|owner| owner == *first));
    let mut moved = Vec::new();
    for (key, value) in ownerless {
        let name = String::from_utf8_lossy(&key[keys::OWNERLESS_PROFILES.len()..]);
        let (workflow, step) = name.split_once('\0').unwrap_or_default();
        let indexed = || newest_runs(tx, &keys::runs_of(workflow), 1).pop();
        let owner = recent.get(workflow).cloned();
        let owner = owner.or_else(|| Some(indexed()?.owner));
        let mut profile: Profile = decode(&value)?;
        profile.owner = Some(owner.or_else(|| only.cloned()).unwrap_or_default());
        let new = keys::profile(workflow, profile.owner.as_ref(), step);
        moved.push((key.clone(), new, profile.last_at, encode(&profile)?));
    }
    for (old, new, used_at, value) in moved {
        tx.delete(old);
        tx.put(keys::profile_use(used_at, &new), Bytes::new());
        tx.put(new, value);
    }
    Ok(())
}

/// Returns the first runs of an index. Leaves out damaged ones.
fn newest_runs(tx: &Transaction<'_>, index: &[u8], limit: usize) -> Vec<RunHeader> {
    let header = |(key, _): (Bytes, Bytes)| {
        let (_, run) = keys::read_newest_first(&key[index.len()..])?;
        Some(*read_header(tx, &RunKeys::new(&run)).ok()?)
    };
    tx.scan(index).take(limit).filter_map(header).collect()
}
