//! Finds the work that a cleanup undoes, like a rented machine or a filled folder. No run may continue with it.
//!
//! A cleanup undoes the steps whose results it gets, and the steps between them and itself. A graph shows which of the latter
//! use these results. A dynamic function does not, so all of its calls in between count.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;

use super::journal::{Call, CallId, Entry};
use crate::definition::Definition;
use crate::ids::NodeId;

/// A step whose output a cleanup step uses, or a step between both that uses such an output.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Release {
    pub(super) step: NodeId,
    pub(super) cleanup: NodeId,
    /// The other released steps whose outputs the step uses.
    pub(super) sources: Vec<NodeId>,
}

/// Returns the releases of each step, and those of the steps in each node. A node and its cleanup step are in the same loops.
pub(super) fn by_node(definition: &Definition) -> BTreeMap<NodeId, Vec<Release>> {
    let nodes: BTreeMap<_, _> = definition
        .steps()
        .map(|(node, step)| (step.name.as_str(), node))
        .collect();
    let sources = definition.steps().map(|(node, step)| {
        let used = step
            .references()
            .into_iter()
            .filter_map(|it| nodes.get(it.step()?).copied());
        (node, BTreeSet::from_iter(used))
    });
    let sources: BTreeMap<_, _> = sources.collect();
    let upwards = |node| std::iter::successors(Some(node), |it| definition.node(*it).parent);
    let loop_around = |node| upwards(node).find(|it| definition.node(*it).kind.is_loop());
    let mut found: BTreeMap<NodeId, Vec<Release>> = BTreeMap::new();
    for (&cleanup, used) in sources
        .iter()
        .filter(|(node, _)| definition.is_cleanup(**node))
    {
        let mut released = used.clone();
        // A step comes after its sources.
        for (node, used) in sources.range(..cleanup) {
            if !used.is_disjoint(&released) && !definition.is_cleanup(*node) {
                released.insert(*node);
            }
        }
        released.retain(|it| loop_around(*it) == loop_around(cleanup));
        for &step in &released {
            let release = Release {
                step,
                cleanup,
                sources: sources[&step].intersection(&released).copied().collect(),
            };
            // A finished node with the cleanup step inside stays finished, even if it has a branch that lost a race.
            let is_plain = |node: &NodeId| upwards(cleanup).all(|it| it != *node);
            for node in upwards(step).take_while(is_plain) {
                found.entry(node).or_default().push(release.clone());
            }
        }
    }
    found
}

/// The cleanup that repeats a call.
#[derive(Debug, Clone, Copy)]
pub(super) struct Cleanup {
    pub(super) id: CallId,
    /// Whether its arguments show what it has released. Otherwise, it may also have undone nothing.
    pub(super) has_source: bool,
}

/// Returns the calls of a journal that have succeeded, and must run again because of a cleanup.
///
/// `repeats` says whether a call runs again for another reason. That undoes a cleanup around it.
pub(super) fn calls<'e>(
    journal: impl IntoIterator<Item = &'e Entry>,
    repeats: impl Fn(&Call) -> bool,
) -> BTreeMap<CallId, Cleanup> {
    let (mut calls, mut succeeded) = (Vec::new(), BTreeSet::new());
    for entry in journal {
        match entry {
            Entry::Started(call) => calls.push(call),
            Entry::Ended {
                id, has_succeeded, ..
            } if *has_succeeded => drop(succeeded.insert(*id)),
            Entry::Retried { .. } => calls.clear(),
            _ => {}
        }
    }
    calls.sort_by_key(|it| it.position);
    let places = BTreeMap::from_iter(calls.iter().enumerate().map(|(at, it)| (it.id, at)));
    let cleans_up = |call: &Call| call.is_in_handler || !call.releases.is_empty();
    // From a source to its cleanup. Those that overlap are one, with the cleanup that reaches furthest back.
    let mut spans: Vec<(RangeInclusive<usize>, Cleanup)> = Vec::new();
    for (at, call) in calls.iter().enumerate().filter(|(_, it)| cleans_up(it)) {
        // Without a known source, it may have released anything.
        let sources = call.releases.iter().map(|it| places.get(it).copied());
        let source = sources.min().flatten();
        let mut first = source.unwrap_or(0).min(at);
        let mut widest = Cleanup {
            id: call.id,
            has_source: source.is_some() && !call.releases.contains(&call.id),
        };
        while let Some((inner, cleanup)) = spans.pop_if(|it| *it.0.end() >= first) {
            if *inner.start() <= first {
                (first, widest) = (*inner.start(), cleanup);
            }
        }
        spans.push((first..=at, widest));
    }
    let is_repeated =
        |call: &&Call| !cleans_up(call) && (!succeeded.contains(&call.id) || repeats(call));
    // The function has failed or was cancelled in this one.
    let is_open =
        |span: &RangeInclusive<usize>| calls[*span.end()..].iter().all(|it| it.is_in_handler);
    spans.retain(|(it, _)| is_open(it) || calls[it.clone()].iter().any(is_repeated));
    // A cleanup that names itself as its source has declared that it undoes nothing.
    let is_wide = |at: &usize| calls[*at].releases != [calls[*at].id];
    let wide = spans
        .iter()
        .find(|(it, _)| it.clone().any(|at| is_wide(&at)));
    let cleanup_of = |id: &CallId| match places.get(id) {
        Some(at) => {
            let next = spans.get(spans.partition_point(|it| it.0.end() < at));
            next.filter(|it| it.0.contains(at)).map(|it| it.1)
        }
        // The function may still make a call from before an earlier retry, and its place is unknown.
        None => wide.map(|it| it.1),
    };
    let undone = succeeded.into_iter();
    undone
        .filter_map(|id| Some((id, cleanup_of(&id)?)))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each call is `ok` or `failed`. A cleanup is `handler` or `finally`, with the position of its source if that is known.
    fn undone(program: &str) -> Vec<u32> {
        let entries = (0..).zip(program.split(", ")).flat_map(|(position, text)| {
            let (word, source) = text.split_once(' ').unzip();
            let (id, word) = (CallId(position, 0), word.unwrap_or(text));
            let call = Call {
                id,
                position,
                fingerprint: String::new(),
                place: String::new(),
                is_in_handler: word == "handler",
                releases: Vec::from_iter(source.map(|it| CallId(it.parse().unwrap(), 0))),
                is_guarded: false,
            };
            let has_succeeded = word != "failed";
            [
                Entry::Started(call),
                Entry::Ended {
                    id,
                    has_succeeded,
                    at: None,
                },
            ]
        });
        let found = calls(&Vec::from_iter(entries), |_| false);
        found.into_keys().map(|it| it.0).collect()
    }

    #[test]
    fn cleanup_undoes_the_calls_from_its_source_on() {
        assert_eq!(undone("ok, ok, ok, failed, handler 1"), [1, 2, 4]);
        assert_eq!(undone("ok, ok, failed, handler"), [0, 1, 3]);
        assert_eq!(undone("ok, ok, failed, handler 3"), [3]);
        assert_eq!(undone("ok, ok, handler 0, handler 3"), [0, 1, 2, 3]);
        assert_eq!(undone("ok, ok, finally 0, failed"), [0; 0]);
        assert_eq!(
            undone("ok, finally 0, ok, failed, finally 2, failed"),
            [2, 4]
        );
        assert_eq!(undone("ok, ok, finally 0, failed, handler 1"), [0, 1, 2, 4]);
    }
}
