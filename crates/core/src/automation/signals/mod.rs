//! Signals: named messages with values. Steps wait for them, and triggers start workflows.
//!
//! The shard of a name keeps its signals in a list. Their numbers increase: they are times in milliseconds, or one
//! more than the last number. So a number is never used again, also after all signals of the name were deleted.
//!
//! Each owner has its own ids and its own share of the list, so it cannot suppress the signals of another one.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::news::{News, NewsEvent};
use super::state::Draft;
use super::{Entry, Error, Kind};
use crate::owner::{Audience, Owner};
use crate::units::{Duration, Timestamp};

/// Signals are deleted after this time.
const KEPT: Duration = Duration::from_secs(7 * 86_400);
/// Maximum number of signals with the same name and owner. A new one replaces the oldest.
const MAX_SIGNALS: u32 = 1_000;
/// Signals that are read at a time. A signal has at most 64 KiB.
pub const PAGE: usize = 8;

/// The signals with one name.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SignalList {
    newest: u64,
    count: u32,
    /// The counts of the signals that have an owner.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    by_owner: BTreeMap<Owner, u32>,
}

impl Entry for SignalList {
    const TABLE: &'static str = "signals/";
}

/// A signal. The name of its entry is that of its list and its number ([`entry_name`]).
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct Signal {
    /// Chosen by the sender. A repeated signal with the same id is not stored.
    pub id: String,
    /// The token of the sender.
    pub by: String,
    #[serde(with = "crate::json")]
    pub values: BTreeMap<String, Value>,
    /// The owner of the sender. `None`: before cluster version 3.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub owner: Option<Owner>,
    /// Fixed when the signal is sent, so that a later change of settings does not revive it.
    #[serde(default, skip_serializing_if = "Audience::is_everyone")]
    pub audience: Audience,
}

impl Entry for Signal {
    const TABLE: &'static str = "signal/";
}

/// The number of a signal without an owner. The name of the entry is that of the list and the id.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SignalId(u64);

impl Entry for SignalId {
    const TABLE: &'static str = "signal-id/";
}

/// The number of a signal. It is stored twice: under its owner and id, and under its owner and number.
#[derive(Serialize, Deserialize)]
struct OwnedSignal(u64);

impl Entry for OwnedSignal {
    const TABLE: &'static str = "signal-of/";
}

/// The highest number of a signal in this shard. Its name is empty.
#[derive(Serialize, Deserialize)]
pub struct Newest(pub u64);

impl Entry for Newest {
    const TABLE: &'static str = "signal-newest/";
}

/// Returns a number that separates the earlier signals of this shard from all later ones, whatever the clocks show.
pub(super) fn newest(d: &mut Draft<'_>) -> Result<u64, Error> {
    let newest = d.get("")?.unwrap_or(Newest(d.now.0));
    d.put("", &newest)?;
    Ok(newest.0)
}

/// Returns the first moment at which a signal is too old.
fn end_of(number: u64) -> Timestamp {
    Timestamp(number + 1).after(KEPT)
}

pub fn entry_name(name: &str, number: u64) -> String {
    format!("{name}/{number:020}")
}

/// Returns the number in the name of a signal's entry.
pub fn number_of(entry: &str) -> u64 {
    let number = entry.rsplit('/').next();
    number.and_then(|it| it.parse().ok()).unwrap_or_default()
}

fn by_id(name: &str, owner: &Owner, id: &str) -> String {
    format!("{name}/{}/id/{id}", owner.key())
}

/// Returns the list of one owner, for [`entry_name`].
fn by_number(name: &str, owner: &Owner) -> String {
    format!("{name}/{}/number", owner.key())
}

/// Stores a signal, and returns its number.
pub(super) fn send(d: &mut Draft<'_>, name: &str, signal: Signal) -> Result<u64, Error> {
    let shared_id = format!("{name}/{}", signal.id);
    if let Some(SignalId(number)) = d.get(&shared_id)? {
        return Ok(number);
    }
    if let Some(owner) = &signal.owner
        && let Some(OwnedSignal(number)) = d.get(&by_id(name, owner, &signal.id))?
    {
        return Ok(number);
    }
    let mut list = d.get::<SignalList>(name)?.unwrap_or_default();
    let after_all = d.get("")?.map_or(0, |Newest(newest)| newest + 1);
    let number = d.now.0.max(list.newest + 1).max(after_all);
    d.put("", &Newest(number))?;
    if let Some(oldest) = replaced(d, name, &list, signal.owner.as_ref())? {
        delete(d, name, &mut list, oldest)?;
    }
    match &signal.owner {
        Some(owner) => {
            *list.by_owner.entry(owner.clone()).or_default() += 1;
            d.put(&by_id(name, owner, &signal.id), &OwnedSignal(number))?;
            d.put(
                &entry_name(&by_number(name, owner), number),
                &OwnedSignal(number),
            )?;
        }
        None => d.put(&shared_id, &SignalId(number))?,
    }
    (list.newest, list.count) = (number, list.count + 1);
    d.put(name, &list)?;
    d.put(&entry_name(name, number), &signal)?;
    d.wake_at(Kind::Signals, name, end_of(number));
    let event = NewsEvent::SignalSent {
        name: name.to_owned(),
        number,
        audience: signal.audience,
    };
    d.announce(News {
        at: d.now,
        event,
        source: None,
    });
    Ok(number)
}

/// Returns the number of the signal that a new one replaces. `None`: the list has room.
fn replaced(
    d: &Draft<'_>,
    name: &str,
    list: &SignalList,
    owner: Option<&Owner>,
) -> Result<Option<u64>, Error> {
    let oldest = match owner {
        Some(owner) if list.by_owner.get(owner) >= Some(&MAX_SIGNALS) => d
            .list::<OwnedSignal>(&by_number(name, owner), 1)?
            .pop()
            .map(|it| it.0),
        None if list.count >= MAX_SIGNALS => d
            .list::<Signal>(&format!("{name}/"), 1)?
            .pop()
            .map(|it| it.0),
        _ => None,
    };
    Ok(oldest.as_deref().map(number_of))
}

fn delete(d: &mut Draft<'_>, name: &str, list: &mut SignalList, number: u64) -> Result<(), Error> {
    let Some(signal) = d.get::<Signal>(&entry_name(name, number))? else {
        return Ok(());
    };
    match &signal.owner {
        Some(owner) => {
            list.by_owner
                .entry(owner.clone())
                .and_modify(|count| *count -= 1);
            list.by_owner.retain(|_, count| *count > 0);
            d.delete::<OwnedSignal>(&by_id(name, owner, &signal.id))?;
            d.delete::<OwnedSignal>(&entry_name(&by_number(name, owner), number))?;
        }
        None => d.delete::<SignalId>(&format!("{name}/{}", signal.id))?,
    }
    list.count = list.count.saturating_sub(1);
    d.delete::<Signal>(&entry_name(name, number))
}

/// Deletes some old signals.
pub(super) fn expire(d: &mut Draft<'_>, name: &str) -> Result<(), Error> {
    let Some(mut list) = d.get::<SignalList>(name)? else {
        return Ok(());
    };
    let oldest = d.list::<Signal>(&format!("{name}/"), PAGE)?;
    if oldest.is_empty() {
        return d.delete::<SignalList>(name);
    }
    let mut next = d.now;
    for number in oldest.iter().map(|(entry, _)| number_of(entry)) {
        next = end_of(number);
        if next > d.now {
            break;
        }
        delete(d, name, &mut list, number)?;
    }
    d.wake_at(Kind::Signals, name, next);
    d.put(name, &list)
}
