//! What the stand-in for a dynamic function knows of its run, like `meson._dynamic.journal` in Python.

use std::collections::{BTreeMap, BTreeSet};

use meson_core::run::calls::CallResult;
use meson_core::run::journal::{Call, CallId, Entry};

use crate::combinations::dynamic::program::State;

#[derive(Default)]
pub(super) struct Journal {
    pub(super) seen: u32,
    /// The key of each callee, which is also the name of its step.
    pub(super) callees: Vec<String>,
    /// Since the last retry.
    pub(super) calls: Vec<Call>,
    /// Each has its own number, so a lost or repeated turn shows.
    pub(super) moments: Vec<i64>,
    pub(super) states: BTreeMap<CallId, State>,
    /// The calls before the last retry that the function can continue.
    earlier: Vec<Call>,
}

impl Journal {
    /// `undone` has an item for each retry in the page.
    pub(super) fn add(
        &mut self,
        entry: Entry,
        result: Option<CallResult>,
        undone: &mut impl Iterator<Item = BTreeSet<CallId>>,
    ) {
        self.seen += 1;
        match entry {
            Entry::Defined { key, .. } => self.callees.push(key),
            Entry::Started(call) => {
                self.earlier.retain(|it| it.id != call.id);
                self.states.insert(call.id, State::Running);
                self.calls.push(call);
            }
            Entry::Ended {
                id, has_succeeded, ..
            } => {
                let state = match result {
                    Some(CallResult::Outputs(outputs)) => {
                        State::Returned(outputs["v"].as_u64().unwrap_or_default() as u32)
                    }
                    // Entries before a retry have no result.
                    None if has_succeeded => State::Returned(u32::MAX),
                    _ => State::Failed,
                };
                self.states.insert(id, state);
            }
            Entry::Turn(turn) => self.moments.extend(turn.moments.iter().map(|it| it[1])),
            Entry::Retried { from, .. } => self.retry(from, &undone.next().unwrap_or_default()),
            Entry::Cancelled => self
                .states
                .values_mut()
                .filter(|it| **it == State::Running)
                .for_each(|it| *it = State::Killed),
        }
    }

    /// Returns the id of an equal call before a retry, or that of the next iteration.
    pub(super) fn id_for(&self, callee: u32, fingerprint: &str) -> CallId {
        let next = self.states.keys().filter(|it| it.0 == callee).count();
        let equal = self.earlier.iter().find(|it| it.fingerprint == fingerprint);
        equal.map_or(CallId(callee, next as u32), |it| it.id)
    }

    fn retry(&mut self, from: Option<String>, undone: &BTreeSet<CallId>) {
        self.moments.clear();
        let mut calls = std::mem::take(&mut self.calls);
        calls.append(&mut self.earlier);
        if let Some(step) = from {
            let first = calls
                .iter()
                .position(|it| self.callees[it.id.0 as usize] == step);
            calls.truncate(first.unwrap_or_default());
        }
        calls.retain(|it| !undone.contains(&it.id));
        self.earlier = calls;
    }
}
