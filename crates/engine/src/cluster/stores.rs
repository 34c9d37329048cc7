//! Selects the store for new data. The store of a region is used once all running coordinators can read it.

use std::collections::BTreeSet;

use meson_artifacts::{Store, Stores};
use meson_consensus::NodeId;
use meson_core::residency::Residency;
use meson_protocol::token::DataPlace;

use super::{Cluster, other_nodes};

/// Returns the regions without a working member. A region `with_store` may have had members if the cluster `has_removed` some.
fn lost_regions<'a>(
    members: impl Iterator<Item = (&'a str, bool)>,
    with_store: &'a [String],
    has_removed: bool,
) -> BTreeSet<&'a str> {
    let (up, down): (Vec<_>, Vec<_>) = members.partition(|it| it.1);
    let former = with_store.iter().filter(|_| has_removed);
    let all = down.iter().map(|it| it.0).chain(former.map(String::as_str));
    all.filter(|region| up.iter().all(|it| it.0 != *region))
        .collect()
}

impl Cluster {
    pub(crate) fn stores(&self) -> &[Store] {
        self.options().stores.as_ref().map_or(&[], Stores::all)
    }

    pub(super) fn regions_with_store(&self) -> Vec<String> {
        self.stores()
            .iter()
            .map(|it| it.region.clone())
            .filter(|it| !it.is_empty())
            .collect()
    }

    /// Returns a running node whose configuration has no store for this region.
    fn node_without_store(&self, region: &String) -> Option<NodeId> {
        let lacks = |node: &NodeId| {
            self.peer_table()
                .get(*node)
                .is_some_and(|it| !it.state.stores.contains(region))
        };
        other_nodes(self).into_iter().find(lacks)
    }

    /// Returns why new data cannot go to the store of a region, with a remedy.
    fn store_problem(&self, region: &String) -> Option<String> {
        if !self.regions_with_store().contains(region) {
            return Some(format!(
                "region {region} has no store; add [store.{region}] to the configuration of all coordinators"
            ));
        }
        if self
            .stores()
            .iter()
            .any(|it| it.region == *region && it.is_closed())
        {
            return Some(format!(
                "[store.{region}] is retired; use another region, or open it with `mesonctl cluster apply`"
            ));
        }
        let node = self.node_without_store(region)?;
        Some(format!(
            "[store.{region}] is not in the configuration of node {node}; give all nodes the same stores, and restart them"
        ))
    }

    /// Returns why stores in the configuration get no data.
    pub(super) fn store_problems(&self) -> Vec<String> {
        self.stores()
            .iter()
            .filter(|it| !it.region.is_empty() && !it.is_closed())
            .filter_map(|it| self.store_problem(&it.region))
            .collect()
    }

    /// Returns the region of the default store. Empty: it is `[store]`, which all nodes have.
    fn default_store(&self) -> String {
        match &self.options().stores {
            Some(all) if all.open_for("").region != all.of("").region => {
                all.open_for("").region.clone()
            }
            _ => String::new(),
        }
    }

    /// Returns the place for data that arises in a region, or why it would leave its residency, with a remedy.
    pub(crate) fn data_place(
        &self,
        region: &str,
        residency: &Residency,
    ) -> Result<DataPlace, String> {
        if self.options().is_one_machine || (residency.is_anywhere() && self.stores().len() < 2) {
            return Ok(DataPlace::default());
        }
        if !residency.allows(region) {
            let place = if region.is_empty() {
                "a pool without a region"
            } else {
                region
            };
            return Err(format!(
                "it would run in {place}, but its data must stay in {residency}; change its `region` or `pool`"
            ));
        }
        let (store, residency) = (region.to_owned(), residency.clone());
        match self.store_problem(&store) {
            None => Ok(DataPlace { store, residency }),
            Some(_) if residency.is_anywhere() => Ok(DataPlace {
                store: self.default_store(),
                residency,
            }),
            Some(problem) => Err(problem),
        }
    }

    /// Returns whether each store that is down was lost together with all coordinators of a region that uses it.
    pub(crate) fn has_lost_stores_with_regions(&self, stores: &Stores) -> bool {
        let members = self.consensus().members().borrow().clone();
        let members = members
            .iter()
            .map(|(node, it)| (&*it.region, self.is_up(*node)));
        let with_store = self.regions_with_store();
        let lost = lost_regions(members, &with_store, !self.topology().removed.is_empty());
        let mut down = stores
            .all()
            .iter()
            .filter(|it| !it.is_up() && !it.is_closed())
            .peekable();
        down.peek().is_some()
            && down.all(|store| {
                lost.iter()
                    .any(|it| stores.open_for(it).region == store.region)
            })
    }
}

#[test]
fn region_stays_lost_after_the_removal_of_its_members() {
    let stores = ["eu", "us"].map(str::to_owned);
    let lost = |members: &[(&'static str, bool)], has_removed| {
        Vec::from_iter(lost_regions(members.iter().copied(), &stores, has_removed))
    };
    assert_eq!(
        lost(&[("eu", false), ("us", true), ("us", false)], false),
        ["eu"]
    );
    assert_eq!(lost(&[("us", true), ("us", false)], true), ["eu"]);
    assert!(lost(&[("us", true)], false).is_empty());
}
