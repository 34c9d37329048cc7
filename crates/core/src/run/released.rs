//! Finds the steps whose results a cleanup step releases, like a rented machine. A retry must not continue with them.

use std::collections::{BTreeMap, BTreeSet};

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
