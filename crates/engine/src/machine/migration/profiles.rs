//! Converts the profiles from before cluster version 3. They have no owner, and do not expire.

use std::collections::BTreeMap;

use bytes::Bytes;
use meson_consensus::Transaction;
use meson_core::owner::Owner;
use meson_core::run::RunHeader;
use meson_core::sizing::Profile;

use crate::machine::Fault;
use crate::machine::command::{decode, encode};
use crate::machine::keys::{self, RunKeys};
use crate::machine::stored::read_header;

/// The newest runs that [`assign_owners`] reads for workflows without an index.
const RECENT_RUNS: usize = 10_000;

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
