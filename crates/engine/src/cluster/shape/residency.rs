//! Compares a shape with the regions to which data is confined.

use meson_consensus::Members;
use meson_core::residency::Residency;

use super::replicas::eligible;
use crate::foundation::layout::{Group, Layout};
use crate::foundation::topology::{Confined, Topology};

/// Returns a node outside of the residency that can get replicas of a group, like `node 7 in region eu-west`.
pub(crate) fn outsider(group: &Group, members: &Members, residency: &Residency) -> Option<String> {
    let nodes = eligible(group, members);
    let (node, member) = members
        .iter()
        .find(|(node, it)| nodes.contains(node) && !residency.allows(&it.region))?;
    Some(format!("node {node} in region {}", member.region))
}

impl Confined {
    /// Removes the groups whose data would leave its regions in this shape. Returns that problem for the first one.
    pub(crate) fn release(&mut self, layout: &Layout, members: &Members) -> Option<String> {
        let mut problems = Vec::new();
        self.groups.retain(|index, residency| {
            let node = layout
                .groups()
                .get(*index)
                .and_then(|it| outsider(it, members, residency));
            problems.extend(node.iter().map(|node| {
                format!(
                    "group {} has data that is confined to {residency}, and {node} would get it",
                    index + 1
                )
            }));
            node.is_none()
        });
        problems.into_iter().next()
    }

    /// Returns why this shape would take data out of its regions.
    pub(crate) fn problem(&self, layout: &Layout, members: &Members) -> Option<String> {
        self.clone().release(layout, members)
    }
}

impl Topology {
    /// Ends the confinement of the groups whose data these members would take out of its regions. Returns the first such problem.
    pub fn unconfine(&mut self, members: &Members) -> Option<String> {
        self.confined.release(&self.layout, members)
    }
}
