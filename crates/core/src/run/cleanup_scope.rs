//! The work for which a cleanup step is responsible.

use super::plan::Plan;
use super::state::{State, group, step_record};
use crate::definition::NodeKind;
use crate::ids::{Instance, NodeId};

impl State<'_> {
    /// Returns whether this is a cleanup step, and its work has started again since it ran. After a forced cancel, that can be
    /// several retries ago.
    pub(super) fn is_outdated_cleanup(&self, instance: &Instance) -> bool {
        let entered = |it: &Instance| {
            let of_step = step_record(self.records, it).map(|it| it.generation);
            of_step.or_else(|| Some(group(self.records, it)?.generation))
        };
        self.plan.is_cleanup(instance.node)
            && self.step(instance).is_some_and(|ran| {
                let is_newer = |work: &Instance| entered(work) > Some(ran.generation);
                ran.skipped_by.is_none() && self.plan.work_before(instance).iter().any(is_newer)
            })
    }
}

impl Plan {
    /// Returns the earlier nodes of the sequence, without cleanup steps. In a graph: the children that the step waits for.
    pub(super) fn work_before(&self, cleanup: &Instance) -> Vec<Instance> {
        if let Some(graph) = self.graph_around(cleanup.node) {
            let earlier = graph.waits_of(self.position(cleanup.node));
            return earlier.map(|node| cleanup.at(node)).collect();
        }
        let earlier = self.siblings(cleanup).take(self.position(cleanup.node));
        let work = earlier.filter(|it| !self.is_cleanup(it.node));
        work.collect()
    }

    /// Returns all nodes of the sequence with this instance. Empty: its parent is not a sequence.
    pub(super) fn siblings<'s>(
        &'s self,
        instance: &'s Instance,
    ) -> impl Iterator<Item = Instance> + 's {
        let parent = self.definition().node(instance.node).parent;
        let nodes: &[NodeId] = match parent.map(|parent| self.kind(parent)) {
            Some(NodeKind::Sequence(children)) => children,
            _ => &[],
        };
        nodes.iter().map(|node| instance.at(*node))
    }
}
