//! Selects the node that works for one which lacks a store or a spool.

use std::collections::BTreeMap;

use meson_artifacts::Sight;
use meson_consensus::NodeId;

use super::{Cluster, other_nodes};

pub(super) type Sights = BTreeMap<String, Sight>;

/// Returns whether `other` has a store that `own` lacks, and lacks no further one. So no node gets its own work back.
fn has_more(other: &Sights, own: &Sights) -> bool {
    let lacks = |all: &Sights, section: &str| all.get(section).is_some_and(Sight::is_missing);
    let helps =
        |(section, it): (&String, &Sight)| matches!(it, Sight::Uses(_)) && lacks(own, section);
    other.iter().any(helps) && other.keys().all(|it| !lacks(other, it) || lacks(own, it))
}

impl Cluster {
    /// Leaves out retired stores.
    pub(super) fn own_sights(&self) -> Sights {
        let open = self.stores().iter().filter(|it| !it.is_closed());
        let mut all = self.inner.spools.borrow().clone();
        all.extend(open.map(|it| (it.section(), it.sight())));
        all
    }

    pub(crate) fn set_spool_sight(&self, section: &str, sight: Sight) {
        self.inner
            .spools
            .send_modify(|all| drop(all.insert(section.to_owned(), sight)));
    }

    pub(crate) fn lacks_store(&self) -> bool {
        self.stores().iter().any(|it| it.sight().is_missing())
    }

    /// Returns the region and the sights of a node that works.
    fn sights_of(&self, node: NodeId) -> Option<(String, Sights)> {
        if node == self.consensus().node_id() {
            return Some((self.options().region.clone(), self.own_sights()));
        }
        let state = self
            .peer_table()
            .get(node)
            .filter(|_| self.is_up(node))?
            .state;
        Some((state.region, state.sights?))
    }

    /// Returns one of the `others` that has a store which `node` lacks. With several stores, data may be confined to the region.
    pub(crate) fn stand_in_for(&self, node: NodeId, others: &[NodeId]) -> Option<NodeId> {
        let (region, own) = self.sights_of(node)?;
        if !own.values().any(Sight::is_missing) {
            return None;
        }
        let fitting = others.iter().filter_map(|other| {
            let (its_region, its) = self.sights_of(*other)?;
            let is_far = its_region != region;
            (has_more(&its, &own) && !(is_far && self.stores().len() > 1))
                .then_some((is_far, *other))
        });
        fitting.min().map(|(_, other)| other)
    }

    /// Returns a problem for each spool that a node lacks, and for each store that another node lacks.
    pub(super) fn peers_without_store(&self) -> Vec<String> {
        let mut problems = Vec::new();
        let own = (
            self.consensus().node_id(),
            self.inner.spools.borrow().clone(),
        );
        let of_other = |node| (node, self.sights_of(node).unwrap_or_default().1);
        for (node, sights) in other_nodes(self).into_iter().map(of_other).chain([own]) {
            let missing = sights.into_iter().filter(|(_, it)| it.is_missing());
            problems.extend(missing.map(|(section, _)| format!(
                "node {node} does not see the cluster's [{section}], and writes nothing there; mount it on that node, or correct its settings; `mesond check` there has the details"
            )));
        }
        problems
    }
}

#[test]
fn only_a_node_with_more_stores_stands_in() {
    let uses = || Sight::Uses("id".to_owned());
    let sights =
        |all: [Sight; 2]| Sights::from_iter(["eu", "us"].map(str::to_owned).into_iter().zip(all));
    let own = sights([Sight::Lacks, uses()]);
    for (other, expected) in [
        ([uses(), uses()], true),
        ([uses(), Sight::Silent], true),
        ([uses(), Sight::Lacks], false),
        ([Sight::Lacks, uses()], false),
        ([Sight::Unknown, uses()], false),
    ] {
        assert_eq!(
            has_more(&sights(other.clone()), &own),
            expected,
            "{other:?}"
        );
    }
}
