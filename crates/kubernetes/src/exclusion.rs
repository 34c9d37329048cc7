//! Keeps Pods away from nodes on which launches fail.
//!
//! A preference alone can lose against other scores of the scheduler. But Karpenter adds no node for a Pod that requires a field
//! or a host name. So a Pod requires other nodes, and if it finds none, the next attempt only prefers them.

use std::collections::BTreeMap;

use k8s_openapi::api::core::v1::{
    NodeSelectorRequirement, NodeSelectorTerm, PodSpec, PreferredSchedulingTerm,
};
use meson_core::ids::{Attempt, TaskId};
use meson_core::units::{Duration, Timestamp};

/// How long a Pod with a requirement may wait for a node.
const REQUIRE_FOR: Duration = Duration::from_secs(10);
/// The same if the other nodes are full, and a Pod with the preference has failed too. Each such failure counts for the step.
const REQUIRE_WHILE_FULL: Duration = Duration::from_secs(1800);
const FORGET_AFTER: Duration = Duration::from_secs(7200);

/// For each iteration, the last attempt that found no node with its requirement, and when.
#[derive(Default)]
pub(crate) struct Stranded(BTreeMap<TaskId, (Attempt, Timestamp)>);

impl Stranded {
    /// Returns whether a Pod with a requirement has waited too long, and notes that. `why` is the message of the scheduler.
    pub(crate) fn gives_up(
        &mut self,
        task: &TaskId,
        why: &str,
        waited: Duration,
        now: Timestamp,
    ) -> bool {
        self.0.retain(|_, (_, at)| now.since(*at) < FORGET_AFTER);
        let is_full = why.contains("Insufficient ") || why.contains("Too many pods");
        let limit = match self.last(task) {
            Some(last) if last < task.attempt && is_full => REQUIRE_WHILE_FULL,
            _ => REQUIRE_FOR,
        };
        // A Pod behind a scheduling gate keeps its place in that queue.
        let gives_up = waited >= limit && !why.contains("scheduling gates");
        if gives_up {
            self.0.insert(iteration(task), (task.attempt, now));
        }
        gives_up
    }

    /// Returns whether the Pod of an attempt must only prefer other nodes.
    pub(crate) fn only_prefers(&self, task: &TaskId) -> bool {
        self.last(task)
            .is_some_and(|last| last.0 + 1 == task.attempt.0)
    }

    fn last(&self, task: &TaskId) -> Option<Attempt> {
        self.0.get(&iteration(task)).map(|(attempt, _)| *attempt)
    }
}

fn iteration(task: &TaskId) -> TaskId {
    TaskId {
        attempt: Attempt(0),
        rank: 0,
        ..task.clone()
    }
}

/// Adds a node affinity. The terms of a template are alternatives, so each one gets the requirement. A requirement for a field
/// can have only one value: <https://github.com/kubernetes/kubernetes/issues/115980>.
pub(crate) fn exclude(spec: &mut PodSpec, node: &str) {
    let affinity = spec.affinity.get_or_insert_default();
    let affinity = affinity.node_affinity.get_or_insert_default();
    let required = &mut affinity.required_during_scheduling_ignored_during_execution;
    let terms = &mut required.get_or_insert_default().node_selector_terms;
    if terms.is_empty() {
        terms.push(NodeSelectorTerm::default());
    }
    for term in terms {
        let fields = term.match_fields.get_or_insert_default();
        fields.push(other_than(node));
    }
}

/// Adds a preferred node affinity with the highest weight. The Pod still gets the node if no other one has room.
pub(crate) fn avoid(spec: &mut PodSpec, node: &str) {
    let affinity = spec.affinity.get_or_insert_default();
    let affinity = affinity.node_affinity.get_or_insert_default();
    let preferred = &mut affinity.preferred_during_scheduling_ignored_during_execution;
    preferred
        .get_or_insert_default()
        .push(PreferredSchedulingTerm {
            weight: 100,
            preference: NodeSelectorTerm {
                match_expressions: None,
                match_fields: Some(vec![other_than(node)]),
            },
        });
}

fn other_than(node: &str) -> NodeSelectorRequirement {
    NodeSelectorRequirement {
        key: "metadata.name".to_owned(),
        operator: "NotIn".to_owned(),
        values: Some(vec![node.to_owned()]),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn requirement_is_dropped_for_one_attempt() {
        let task = |attempt: u32| format!("r-1.a.{attempt}").parse::<TaskId>().unwrap();
        let (mut stranded, now) = (Stranded::default(), Timestamp(0));
        let (full, none) = (
            "0/2 nodes are available: 1 Insufficient cpu.",
            "no nodes available to schedule pods",
        );
        let gated = "Scheduling is blocked due to non-empty scheduling gates";
        assert!(!stranded.gives_up(&task(2), gated, FORGET_AFTER, now));
        assert!(!stranded.gives_up(&task(2), full, Duration(9_999), now));
        assert!(stranded.gives_up(&task(2), full, REQUIRE_FOR, now));
        assert_eq!(
            [2, 3, 4].map(|it| stranded.only_prefers(&task(it))),
            [false, true, false]
        );
        // The third attempt has failed on the avoided node.
        assert!(!stranded.gives_up(&task(4), full, REQUIRE_FOR, now));
        assert!(stranded.gives_up(&task(4), full, REQUIRE_WHILE_FULL, now));
        assert!(stranded.gives_up(&task(6), none, REQUIRE_FOR, now));
    }

    #[test]
    fn avoided_node_is_only_a_preference() {
        let mut spec = PodSpec::default();
        avoid(&mut spec, "n1");
        let not = json!({"key": "metadata.name", "operator": "NotIn", "values": ["n1"]});
        let term = json!({"weight": 100, "preference": {"matchFields": [not]}});
        assert_eq!(
            json!(spec.affinity)["nodeAffinity"],
            json!({"preferredDuringSchedulingIgnoredDuringExecution": [term]})
        );
    }

    #[test]
    fn excluded_nodes_are_requirements_of_one_term() {
        let mut spec = PodSpec::default();
        exclude(&mut spec, "n1");
        exclude(&mut spec, "n2");
        let not =
            |node: &str| json!({"key": "metadata.name", "operator": "NotIn", "values": [node]});
        assert_eq!(
            json!(spec.affinity)["nodeAffinity"]["requiredDuringSchedulingIgnoredDuringExecution"],
            json!({"nodeSelectorTerms": [{"matchFields": [not("n1"), not("n2")]}]})
        );
    }
}
