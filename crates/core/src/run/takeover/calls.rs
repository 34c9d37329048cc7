//! What the journal of an earlier dynamic run shows about its calls: their order, and which ones have cleaned up.

use std::collections::{BTreeMap, BTreeSet};

use crate::ids::{Instance, NodeId};
use crate::run::journal::{CallId, Entry};
use crate::run::plan::Plan;
use crate::run::record::Record;
use crate::run::records::MemoryRecords;

/// The calls since the last retry. A graph has none.
#[derive(Default)]
pub(super) struct Calls {
    spans: BTreeMap<CallId, Span>,
    /// The calls in handlers, and those whose results they got.
    ///
    /// A released result is made again if a call before its release may run again. With new code, any call may. A retry knows
    /// which ones do: see `_released` in `sdk/python/src/meson/_dynamic/journal.py`.
    released: BTreeSet<CallId>,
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
    pub(super) fn of(records: &MemoryRecords) -> Self {
        let mut calls = Self::default();
        for (number, (_, record)) in records.iter().enumerate() {
            let Record::Entry(entry) = record else {
                continue;
            };
            match &**entry {
                Entry::Started(call) => {
                    let span = Span {
                        position: call.position,
                        start: number,
                        end: None,
                    };
                    calls.spans.insert(call.id, span);
                    if call.is_in_handler || !call.releases.is_empty() {
                        calls
                            .released
                            .extend(call.releases.iter().chain([&call.id]));
                    }
                }
                Entry::Ended { id, .. } => {
                    calls
                        .spans
                        .entry(*id)
                        .and_modify(|it| it.end = Some(number));
                }
                Entry::Retried { .. } => calls.spans.clear(),
                Entry::Defined { .. } | Entry::Cancelled => {}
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

    pub(super) fn is_released(&self, plan: &Plan, at: &Instance) -> bool {
        call_of(plan, at).is_some_and(|it| self.released.contains(&it))
    }
}
