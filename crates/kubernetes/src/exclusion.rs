//! Keeps Pods away from nodes on which launches fail.

use std::collections::{BTreeMap, BTreeSet};

use k8s_openapi::api::core::v1::{
    NodeSelectorRequirement, NodeSelectorTerm, PodSpec, PreferredSchedulingTerm,
};

/// Most nodes of a class that are remembered.
const MAX_SEEN: usize = 256;

/// The nodes that Pods have had, by class. A configured class may have fewer nodes than its `count`, and a Pod that excludes all of
/// them would never start.
#[derive(Default)]
pub(crate) struct SeenNodes(BTreeMap<String, BTreeSet<String>>);

impl SeenNodes {
    pub(crate) fn add(&mut self, class: &str, node: &str) {
        let nodes = self.0.entry(class.to_owned()).or_default();
        nodes.insert(node.to_owned());
        if nodes.len() > MAX_SEEN {
            nodes.pop_first();
        }
    }

    pub(crate) fn are_all_in(&self, class: &str, excluded: &[String]) -> bool {
        let nodes = self.0.get(class);
        nodes.is_some_and(|nodes| nodes.iter().all(|it| excluded.contains(it)))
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
