//! The resource usage of steps. The record of a step covers all runs of its workflow and owner in this
//! shard, and is updated by the command that ends an attempt.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;

use bytes::Bytes;
use meson_consensus::Transaction;
use meson_core::run::{RunEvent, RunHeader};
use meson_core::sizing::Profile;
use meson_core::units::Timestamp;

use super::command::{Deleted, decode, encode};
use super::migration::has_owners;
use super::{Fault, keys};

/// A key with its new value. `None`: it is deleted.
pub(super) type Update = (Vec<u8>, Option<Vec<u8>>);

/// Returns the changes after these events of a run. Each profile is read and written once per command.
pub(super) fn updates(
    tx: &Transaction<'_>,
    header: &RunHeader,
    at: Timestamp,
    events: &[RunEvent],
) -> Result<Vec<Update>, Fault> {
    let owner = has_owners(tx).then_some(&header.owner);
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
