//! What the journal of an earlier dynamic run shows about its calls: their order, and which ones have cleaned up.

use std::collections::{BTreeMap, BTreeSet};

use crate::ids::{Instance, NodeId};
use crate::run::journal::{CallId, Entry};
use crate::run::plan::Plan;
use crate::run::record::Record;
use crate::run::records::MemoryRecords;
use crate::run::undone;

/// The calls since the last retry. A graph has none.
#[derive(Default)]
pub(crate) struct Calls {
    spans: BTreeMap<CallId, Span>,
    /// See [`undone::calls`].
    undone: BTreeMap<CallId, undone::Cleanup>,
    /// The calls in `except`, `finally` or the end of a `with`.
    in_handlers: BTreeSet<CallId>,
    /// The finished calls with effects that the new run has not made, by their end. Each has its position and its step.
    missing: BTreeMap<usize, (u32, NodeId)>,
}

/// The position of a call in the program, and the numbers of its entries in the journal.
struct Span {
    position: u32,
    start: usize,
    end: Option<usize>,
}

fn call_of(plan: &Plan, at: &Instance) -> Option<CallId> {
    let around = plan.loops(at.node).first()?;
    let callee = plan.callees().iter().position(|it| it == around)?;
    Some(CallId(callee.try_into().ok()?, *at.path.0.first()?))
}

impl Calls {
    /// With `has_new_code`, any call may run again.
    pub(crate) fn of(records: &MemoryRecords, has_new_code: bool) -> Self {
        let entries = || {
            records.iter().filter_map(|(_, record)| match record {
                Record::Entry(entry) => Some(&**entry),
                _ => None,
            })
        };
        let mut calls = Self {
            undone: undone::calls(entries(), |_| has_new_code),
            ..Self::default()
        };
        for (number, entry) in entries().enumerate() {
            match entry {
                Entry::Started(call) => {
                    let span = Span {
                        position: call.position,
                        start: number,
                        end: None,
                    };
                    calls.spans.insert(call.id, span);
                    calls
                        .in_handlers
                        .extend(call.is_in_handler.then_some(call.id));
                }
                Entry::Ended { id, .. } => {
                    calls
                        .spans
                        .entry(*id)
                        .and_modify(|it| it.end = Some(number));
                }
                Entry::Retried { .. } => calls.spans.clear(),
                Entry::Defined { .. } | Entry::Cancelled | Entry::Turn(_) => {}
            }
        }
        calls
    }

    fn span(&self, plan: &Plan, at: &Instance) -> Option<&Span> {
        self.spans.get(&call_of(plan, at)?)
    }

    /// Notes that later calls may have read what this instance has written.
    pub(super) fn expect(&mut self, plan: &Plan, at: &Instance) {
        if let Some(&Span {
            position,
            end: Some(end),
            ..
        }) = self.span(plan, at)
        {
            self.missing.insert(end, (position, at.node));
        }
    }

    /// Notes that the new run has a counterpart of this instance.
    pub(super) fn meet(&mut self, plan: &Plan, at: &Instance) {
        if let Some(end) = self.span(plan, at).and_then(|it| it.end) {
            self.missing.remove(&end);
        }
    }

    /// Returns the step of a call that had ended before this instance, and that the new run lacks.
    pub(super) fn missing_before(&self, plan: &Plan, at: &Instance) -> Option<NodeId> {
        let own = self.span(plan, at)?;
        let mut ended = self.missing.range(..own.start).map(|(_, it)| it);
        ended.find(|it| it.0 < own.position).map(|it| it.1)
    }

    /// Returns the number of a call in the order of its program.
    pub(crate) fn position(&self, plan: &Plan, at: &Instance) -> Option<u32> {
        Some(self.span(plan, at)?.position)
    }

    /// Returns why a cleanup repeats a call.
    pub(crate) fn undone(&self, plan: &Plan, at: &Instance) -> Option<String> {
        let (id, cleanup) = self.undone.get_key_value(&call_of(plan, at)?)?;
        let nodes = plan.subtree(*plan.callees().get(cleanup.id.0 as usize)?);
        let name = &nodes.into_iter().find_map(|it| plan.step(it))?.name;
        Some(match *id == cleanup.id {
            true => "it is called in `except`, `finally` or the end of a `with`".to_owned(),
            false => format!(
                "the cleanup {name} may have undone its work (if {name} undoes nothing, give it `undoes=False`)"
            ),
        })
    }

    /// Does the same if it is unknown what that cleanup has released. A cleanup itself always runs again.
    pub(crate) fn unclear(&self, plan: &Plan, at: &Instance) -> Option<String> {
        let (id, cleanup) = self.undone.get_key_value(&call_of(plan, at)?)?;
        let is_clear = cleanup.has_source || *id == cleanup.id || self.in_handlers.contains(id);
        self.undone(plan, at).filter(|_| !is_clear)
    }

    /// Returns true for a call that an earlier retry has replaced.
    pub(crate) fn is_replaced(&self, plan: &Plan, at: &Instance) -> bool {
        call_of(plan, at).is_some_and(|it| !self.spans.contains_key(&it))
    }
}

/// Returns why a cleanup step of a graph repeats a step.
pub(crate) fn released(plan: &Plan, step: NodeId) -> Option<String> {
    let cleanup = plan.step(plan.releases(step).first()?.cleanup)?;
    Some(format!(
        "the cleanup {} may have undone its work",
        cleanup.name
    ))
}
