//! Limits the large snapshots that a node sends to each other node at a time. This limits the memory of both, and the files of the receiver.

use std::{collections::BTreeMap, sync::Mutex};

use super::lock;
use crate::ids::NodeId;

/// The number of large snapshots that each node is receiving from this one.
#[derive(Default)]
pub(crate) struct Turns(Mutex<BTreeMap<NodeId, usize>>);

/// The right to send to a node, until it is dropped.
pub(crate) struct Turn<'a>(&'a Turns, NodeId);

impl Turns {
    /// Returns `None` if the node is receiving `limit` snapshots already.
    pub(crate) fn take(&self, to: NodeId, limit: usize) -> Option<Turn<'_>> {
        let mut counts = lock(&self.0);
        let count = counts.entry(to).or_default();
        (*count < limit).then(|| {
            *count += 1;
            Turn(self, to)
        })
    }
}

impl Drop for Turn<'_> {
    fn drop(&mut self) {
        lock(&self.0.0).entry(self.1).and_modify(|it| *it -= 1);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_node_has_its_own_turns() {
        let (turns, node) = (Turns::default(), NodeId::new(1));
        let taken = [turns.take(node, 1).unwrap(), turns.take(node, 2).unwrap()];
        assert!(turns.take(node, 2).is_none());
        assert!(turns.take(NodeId::new(2), 1).is_some());
        drop(taken);
        assert!(turns.take(node, 1).is_some());
    }
}
