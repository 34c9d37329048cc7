//! Reads the [journal](mod@super::journal) of a dynamic workflow for its function, with the results of the calls.

use std::borrow::Cow;
use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::journal::{CallId, Cause, Entry};
use super::key::{Family, RecordKey, Scan};
use super::plan::Plan;
use super::record::{GroupState, Record, StepState};
use super::records::Records;
use super::result::Reuse;
use super::scope::Scope;
use super::state::{group, header, journal, summary};
use super::takeover::takes_over;
use super::undone;
use crate::definition::{Callee, Definition};
use crate::ids::{Attempt, Instance, NodeId};
use crate::units::Timestamp;

/// A page ends when it has this many entries, or results of this size.
const PAGE_ENTRIES: usize = 1_000;
const PAGE_BYTES: usize = 512 << 10;
const SAMPLED_ITERATIONS: usize = 16;

/// A part of the journal.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Page {
    /// Each [`Entry::Ended`] since the last retry has a result.
    pub entries: Vec<(Entry, Option<CallResult>)>,
    /// For each [`Entry::Retried`] among them: the calls that a cleanup has undone.
    #[serde(default)]
    pub undone: Option<Vec<BTreeSet<CallId>>>,
    /// The length of the journal.
    pub total: u32,
    /// Whether the attempt must end now.
    pub is_suspended: bool,
    /// Set if there is no new entry.
    pub activity: Option<Activity>,
    /// Whether the run takes over the results of an earlier one. Only the first page says so.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_continued: bool,
    /// The calls that end in `entries` with the work of an earlier run. The function gives them their earlier order.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub reused: Vec<CallId>,
    /// The requested part of the journal of an earlier run. Empty: there is no more.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub earlier: Vec<Entry>,
    /// The clock of the leader. `None`: the cluster version is too low for turns.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub now: Option<Timestamp>,
}

/// The tasks of the calls, while their function waits.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Activity {
    /// These wait for resources, perhaps for those of the function.
    pub queued: u32,
    pub running: u32,
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum CallResult {
    Outputs(#[serde(with = "crate::json")] Value),
    Failure {
        /// The first step that has failed, with its iteration.
        step: Option<(String, String)>,
        message: String,
        cause: Option<Cause>,
        #[serde(default, skip_serializing_if = "Option::is_none")]
        exit_code: Option<i32>,
    },
}

/// Returns the entries after the first `seen`, for an attempt of the function.
pub fn page(plan: &Plan, records: &dyn Records, attempt: Attempt, seen: u32) -> Page {
    let journal = journal(records);
    let (mut entries, mut undone, mut bytes) = (Vec::new(), Vec::new(), 0);
    for number in (seen..journal.entries).take(PAGE_ENTRIES) {
        let Some(Record::Entry(entry)) =
            records.get(&RecordKey::Entry(number)).map(Cow::into_owned)
        else {
            break;
        };
        let result = match *entry {
            Entry::Ended {
                id, has_succeeded, ..
            } if number >= journal.outdated => result(plan, records, id, has_succeeded),
            _ => None,
        };
        if let Entry::Retried { from, reuse } = &*entry {
            let mut calls = undone_before(plan, records, number, from.as_deref());
            let kept = Vec::from_iter(reuse.iter().filter_map(|it| callee_of(plan, it)));
            calls.retain(|it| !kept.contains(&(it.0 as usize)));
            bytes += calls.len() * 8;
            undone.push(calls);
        }
        if let Entry::Turn(turn) = &*entry {
            bytes += turn.size() as usize * 32;
        }
        bytes += serde_json::to_vec(&result).map_or(0, |it| it.len());
        entries.push((*entry, result));
        if bytes >= PAGE_BYTES {
            break;
        }
    }
    let is_continued = header(records).is_some_and(|it| it.from.is_some());
    let reused = entries.iter().filter_map(|it| match it {
        (Entry::Ended { id, .. }, Some(CallResult::Outputs(_))) => Some(*id),
        _ => None,
    });
    let reused = Vec::from_iter(reused.filter(|it| is_continued && is_reused(plan, records, *it)));
    Page {
        reused,
        earlier: Vec::new(),
        activity: entries.is_empty().then(|| activity(plan, records)),
        entries,
        undone: Some(undone),
        total: journal.entries,
        is_continued: seen == 0 && is_continued,
        now: None,
        is_suspended: journal.suspension.is_some_and(|it| it.attempt == attempt),
    }
}

/// Returns the next entries after the first `seen`, without results.
pub fn entries_after(records: &dyn Records, seen: u32) -> Vec<Entry> {
    let (mut entries, mut bytes) = (Vec::new(), 0);
    for number in (seen..journal(records).entries).take(PAGE_ENTRIES) {
        let Some(Record::Entry(entry)) =
            records.get(&RecordKey::Entry(number)).map(Cow::into_owned)
        else {
            break;
        };
        if let Entry::Turn(turn) = &*entry {
            bytes += turn.size() as usize * 32;
        }
        entries.push(*entry);
        if bytes >= PAGE_BYTES {
            break;
        }
    }
    entries
}

/// Returns whether the steps of a call have the work of an earlier run. Of a loop, the first iterations count.
fn is_reused(plan: &Plan, records: &dyn Records, id: CallId) -> bool {
    let Some((_, body)) = plan.call(id) else {
        return false;
    };
    let mut has_step = false;
    for node in plan.subtree(body.node) {
        if !plan.step(node).is_some_and(takes_over) {
            continue;
        }
        let scan = Scan::below(Family::Instance, node, body.path.clone());
        for (_, record) in records.scan(&scan, None, SAMPLED_ITERATIONS) {
            if let Record::Step(step) = record {
                let is_called = matches!(step.reuse.as_deref(), Some(Reuse::Called(_)));
                if step.attempt.0 > 0 && !is_called {
                    return false;
                }
                has_step = true;
            }
        }
    }
    has_step
}

/// Returns the undone calls for the retry with this number in the journal. It repeats all calls `from` the first one of a step.
fn undone_before(
    plan: &Plan,
    records: &dyn Records,
    number: u32,
    from: Option<&str>,
) -> BTreeSet<CallId> {
    let entries =
        (0..number).filter_map(
            |it| match records.get(&RecordKey::Entry(it))?.into_owned() {
                Record::Entry(entry) => Some(*entry),
                _ => None,
            },
        );
    let entries = Vec::from_iter(entries);
    let callee = from.and_then(|it| callee_of(plan, it));
    let latest = entries.iter().rev();
    let latest = latest.take_while(|it| !matches!(it, Entry::Retried { .. }));
    let named = latest.filter_map(|it| match it {
        Entry::Started(call) if Some(call.id.0 as usize) == callee => Some(call.position),
        _ => None,
    });
    let first = named.min().unwrap_or(u32::MAX);
    let undone = undone::calls(&entries, |call| call.position >= first);
    undone.into_keys().collect()
}

fn callee_of(plan: &Plan, step: &str) -> Option<usize> {
    let around = plan.loops(plan.step_named(step)?).first()?;
    plan.callees().iter().position(|it| it == around)
}

/// Returns a definition with all callees of its run. `None`: a record is damaged.
pub fn with_callees(definition: &Definition, records: &dyn Records) -> Option<Definition> {
    let mut definition = definition.clone();
    definition.remove_callees();
    for number in 0..journal(records).callees {
        let Record::Callee(callee) = &*records.get(&RecordKey::Callee(number))? else {
            return None;
        };
        definition.add_callee(Callee::from_stored(&callee.nodes).ok()?);
    }
    Some(definition)
}

fn activity(plan: &Plan, records: &dyn Records) -> Activity {
    let mut activity = Activity::default();
    let steps = plan.definition().steps();
    for (node, _) in steps.filter(|(_, it)| it.kind.has_task() && it.dynamic.is_none()) {
        let summary = summary(records, node);
        activity.queued += summary.count(StepState::Requested);
        activity.running += summary.count(StepState::Running);
    }
    activity
}

fn result(
    plan: &Plan,
    records: &dyn Records,
    id: CallId,
    has_succeeded: bool,
) -> Option<CallResult> {
    let (_, body) = plan.call(id)?;
    let without_step = |message: String| CallResult::Failure {
        step: None,
        message,
        cause: None,
        exit_code: None,
    };
    if has_succeeded {
        let Record::Callee(callee) = &*records.get(&RecordKey::Callee(id.0))? else {
            return None;
        };
        let outputs = Scope::new(plan, records, &body).all_outputs(callee.result);
        return Some(
            outputs.map_or_else(|error| without_step(error.to_string()), CallResult::Outputs),
        );
    }
    let mut nodes = plan.subtree(body.node).into_iter();
    Some(
        nodes
            .find_map(|node| failure(plan, records, node, &body))
            .unwrap_or_else(|| {
                without_step(match group(records, &body).map(|it| it.state.clone()) {
                    Some(GroupState::Failed(error)) => error.into(),
                    _ => "it has not succeeded".to_owned(),
                })
            }),
    )
}

/// Returns the failure of the first iteration of a step within a call.
fn failure(
    plan: &Plan,
    records: &dyn Records,
    node: NodeId,
    body: &Instance,
) -> Option<CallResult> {
    let (name, scan) = (
        &plan.step(node)?.name,
        Scan::below(Family::Instance, node, body.path.clone()),
    );
    let pages = std::iter::successors(Some(records.scan(&scan, None, PAGE_ENTRIES)), |page| {
        Some(records.scan(&scan, Some(&page.last()?.0), PAGE_ENTRIES))
    });
    let (instance, step) = pages.flatten().find_map(|(key, record)| match record {
        Record::Step(step) if step.failure.is_some() && step.state.is_ended() => {
            Some((key.instance()?.clone(), step))
        }
        _ => None,
    })?;
    let cause = match records.get(&RecordKey::Cause(instance.clone())).as_deref() {
        _ if step.state == StepState::TimedOut => Some(Cause::Timeout),
        Some(Record::Cause { attempt, cause }) if *attempt == step.attempt => Some(cause.clone()),
        _ => None,
    };
    Some(CallResult::Failure {
        step: Some((name.clone(), instance.path.to_string())),
        exit_code: step.failure.as_ref()?.exit_code(),
        message: step.failure?.message,
        cause,
    })
}
