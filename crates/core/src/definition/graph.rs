//! The node of a flow that has edges between its children.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::ids::NodeId;
use crate::order::{Cycle, Order};

/// Runs each child as soon as the children that it waits for have succeeded. A failure stops only the children that wait
/// for the failed one. The graph ends when no child can start any more.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Graph {
    /// Each child comes after those that it waits for.
    pub children: Vec<NodeId>,
    /// For each child: the positions in `children` of those that it waits for, in ascending order.
    pub after: Vec<Vec<usize>>,
}

impl Graph {
    /// Returns the children that the child at this position waits for.
    pub fn waits_of(&self, position: usize) -> impl Iterator<Item = NodeId> {
        let after = self.after.get(position).into_iter().flatten();
        after.filter_map(|earlier| self.children.get(*earlier).copied())
    }

    /// Returns for each position whether the child at `position` waits for it, directly or indirectly.
    pub fn earlier(&self, position: usize) -> Vec<bool> {
        let mut earlier = vec![false; self.children.len()];
        for (at, after) in self.after.iter().enumerate().rev() {
            if at == position || earlier.get(at) == Some(&true) {
                for it in after.iter().filter(|it| **it < at) {
                    if let Some(is_earlier) = earlier.get_mut(*it) {
                        *is_earlier = true;
                    }
                }
            }
        }
        earlier
    }

    /// Returns the order of the positions. The graph must be [valid](crate::validate).
    pub fn order(&self) -> Result<Order, Cycle> {
        Order::new(&self.after)
    }

    pub fn edges(&self) -> usize {
        self.after.iter().map(Vec::len).sum()
    }
}
