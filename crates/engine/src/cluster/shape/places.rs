//! Decides which pools and stores a change opens and closes, and lists the moves that retire them.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use meson_consensus::NodeId;
use meson_core::definition::{Definition, StepKind};
use meson_protocol::api::{ShapePlaces, ShapePool};

use crate::foundation::error::listed;
use crate::foundation::places::{
    Configured, PlaceChange, PlaceMove, Places, joined, names, section, without,
};
use crate::foundation::shape_error::ShapeError;

/// The facts from which the pools and stores of a change follow.
pub(crate) struct PlacePlanner {
    /// The configuration of the node that plans.
    pub(crate) file: Configured,
    /// The configurations of all running nodes.
    pub(crate) nodes: BTreeMap<NodeId, ShapePlaces>,
    /// The regions of the wanted members.
    pub(crate) staying: BTreeSet<String>,
    /// The regions of the members that leave.
    pub(crate) leaving: BTreeSet<String>,
    /// The pools that close if the shape leaves them out. `None`: all.
    pub(crate) may_close: Option<Vec<ShapePool>>,
    /// The regions without a wanted member are lost. What the shape leaves out there is given up, and the rest stays open.
    pub(crate) give_up: bool,
}

impl fmt::Display for PlaceMove {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Announce(text) => f.write_str(text),
            Self::Drain { closed, writing } => {
                let pools = listed(closed.iter().chain(writing));
                write!(f, "wait for the running attempts in these pools: {pools}")
            }
            Self::Copy(region) => {
                write!(
                    f,
                    "copy the files and logs of {}, and check the copy",
                    section(region)
                )
            }
        }
    }
}

fn within(all: &ShapePlaces, regions: &BTreeSet<String>) -> ShapePlaces {
    let mut found = all.clone();
    found.pools.retain(|it| regions.contains(&it.region));
    found.stores.retain(|it| regions.contains(it));
    found
}

impl PlacePlanner {
    /// Returns the change from the `present` pools and stores to the `stated` ones, with its warnings.
    pub(crate) fn plan(
        &self,
        present: &Places,
        stated: &ShapePlaces,
    ) -> Result<(PlaceChange, Vec<String>), ShapeError> {
        let before = present.with(&self.file);
        let configured = self
            .nodes
            .values()
            .fold(self.file.places.clone(), |all, it| joined(&all, it));
        let wanted = self.wanted(&before, stated, &configured);
        let leaving = without(&before.open, &wanted.open);
        // No node could wait for these, or copy them.
        let lost = without(&leaving, &configured);
        let mut closing = without(&leaving, &lost);
        check_rest(&closing, &wanted.open)?;
        closing.pools.retain(|it| !self.is_lost(&it.region));
        closing.stores.retain(|it| !self.is_lost(it));
        let unstated = without(&closing, &within(&closing, &wanted.retired));
        if let Err(error) = self.check_nodes(&without(stated, &within(stated, &wanted.retired))) {
            if unstated != closing || !may_get_regions(&closing, stated) {
                return Err(error);
            }
            // A node uses a new pool or store after its restart, without any change.
            let (change, mut warnings) = self.plan(present, &ShapePlaces::default())?;
            warnings.push(format!("{}, so pools and stores stay as they are; restart the nodes with this file, one after the other, and apply it again", error.cause));
            return Ok((change, warnings));
        }
        if closing != ShapePlaces::default() {
            let mut needed = wanted.open.clone();
            let kept = needed.pools_omitted_by(stated);
            needed.pools.retain(|it| !kept.contains(it));
            self.check_nodes(&needed)?;
        }
        let mut warnings = Vec::new();
        for name in names(&lost) {
            warnings.push(format!("no running node has {name} in its configuration, so it is given up with all that only it has"));
        }
        for name in names(&within(stated, &wanted.retired)) {
            warnings.push(format!("{name} is retired with the last member of its region; remove it from the configuration after the change"));
        }
        for name in names(&unstated) {
            warnings.push(format!("the file leaves out {name}, so this change retires it; to keep it, run `mesonctl cluster cancel`, and apply a file that has it"));
        }
        let mut left = Vec::from_iter(announcement(&before.open, &wanted.open));
        left.extend(self.drain(&before, &closing));
        left.extend(closing.stores.into_iter().map(PlaceMove::Copy));
        let change = PlaceChange {
            wanted,
            left,
            ..PlaceChange::default()
        };
        Ok((change, warnings))
    }

    fn wanted(&self, before: &Places, stated: &ShapePlaces, configured: &ShapePlaces) -> Places {
        let leaving = self.leaving.iter().filter(|it| !self.is_lost(it));
        let mut retired = &(&before.retired | &leaving.cloned().collect()) - &self.staying;
        let named = joined(&joined(stated, configured), &before.open);
        retired.retain(|region| {
            let has_pool = named.pools.iter().any(|it| it.region == *region);
            !matches!(region.as_str(), "" | "local") && (has_pool || named.stores.contains(region))
        });
        let returning = within(configured, &(&before.retired & &self.staying));
        let mut open = joined(&before.open, &returning);
        if !stated.pools.is_empty() {
            // No step can use a pool that has left all configurations.
            let mut kept = before.open.pools_omitted_by(stated);
            kept.retain(|it| configured.pools.contains(it) && !self.may_close(it));
            open.pools = [stated.pools.clone(), kept].concat();
        }
        if !stated.stores.is_empty() {
            open.stores.clone_from(&stated.stores);
        }
        open = without(&open, &within(&open, &retired));
        self.file.sort(&mut open);
        let closed = without(&joined(&before.closed, &before.open), &open);
        Places {
            // A pool or a store that has left all configurations can be added again like a new one.
            closed: without(&closed, &without(&closed, configured)),
            open,
            retired,
            digest: before.digest.clone(),
        }
    }

    fn may_close(&self, pool: &ShapePool) -> bool {
        self.is_lost(&pool.region) || self.may_close.as_ref().is_none_or(|it| it.contains(pool))
    }

    fn is_lost(&self, region: &str) -> bool {
        self.give_up && !region.is_empty() && !self.staying.contains(region)
    }

    fn check_nodes(&self, needed: &ShapePlaces) -> Result<(), ShapeError> {
        for (node, configured) in &self.nodes {
            let missing = without(needed, configured);
            if missing != ShapePlaces::default() {
                return Err(ShapeError::new(
                    if missing.pools.is_empty() {
                        "store"
                    } else {
                        "pool"
                    },
                    format!("node {node} runs without {}", listed(names(&missing))),
                    "add the sections to the configuration of all nodes, and restart one after the other; or remove them from the shape",
                ));
            }
        }
        Ok(())
    }

    fn drain(&self, before: &Places, closing: &ShapePlaces) -> Option<PlaceMove> {
        // An attempt may be older than the store of its region, or than the present default.
        let defaults = [before.open.stores.first(), self.file.places.stores.first()];
        let closes_default = defaults
            .into_iter()
            .flatten()
            .any(|it| closing.stores.contains(it));
        let mut others = without(&before.open, closing).pools;
        others.retain(|it| closes_default || closing.stores.contains(&it.region));
        let [closed, writing] = [&closing.pools, &others]
            .map(|pools| Vec::from_iter(pools.iter().map(|it| it.name.clone())));
        (closed.len() + writing.len() > 0).then_some(PlaceMove::Drain { closed, writing })
    }
}

/// Returns whether all that would be `closing` may be among the `stated` ones, with a new region.
fn may_get_regions(closing: &ShapePlaces, stated: &ShapePlaces) -> bool {
    let is_stated = |pool: &ShapePool| stated.pools.iter().any(|it| it.name == pool.name);
    closing.pools.iter().all(is_stated) && closing.stores.iter().all(String::is_empty)
}

/// Fails if a change closes the last pool or the last store.
fn check_rest(closing: &ShapePlaces, rest: &ShapePlaces) -> Result<(), ShapeError> {
    let (key, name, new) = match (closing.pools.first(), closing.stores.first()) {
        (Some(pool), _) if rest.pools.is_empty() => ("pool", pool.to_string(), "[[pool]]"),
        (_, Some(store)) if rest.stores.is_empty() => ("store", section(store), "[store.REGION]"),
        _ => return Ok(()),
    };
    Err(ShapeError::new(
        key,
        format!("it retires {name}, and no other {key} would be left"),
        format!(
            "add a {new} in a region that stays, and restart the nodes; or keep a member in its region"
        ),
    ))
}

/// Describes the differences. `None`: there are none.
fn announcement(before: &ShapePlaces, after: &ShapePlaces) -> Option<PlaceMove> {
    let mut parts = Vec::new();
    for (verb, places) in [
        ("close", without(before, after)),
        ("open", without(after, before)),
    ] {
        parts.extend(names(&places).iter().map(|it| format!("{verb} {it}")));
    }
    let defaults = |all: &ShapePlaces| ShapePlaces {
        pools: Vec::from_iter(all.pools.first().cloned()),
        stores: Vec::from_iter(all.stores.first().cloned()),
    };
    let new = names(&without(&defaults(after), &defaults(before)));
    parts.extend(new.iter().map(|it| format!("make {it} the default")));
    (!parts.is_empty()).then(|| PlaceMove::Announce(parts.join("; ")))
}

/// Returns the regions of the stores that get the content of a closed one, the best first.
///
/// The store without a region is the last one, because it may be in the region that is retired.
pub(crate) fn targets(open: &ShapePlaces) -> Vec<String> {
    let (mut stores, pool) = (open.stores.clone(), open.pools.first());
    stores.sort_by_key(|store| (store.is_empty(), pool.is_none_or(|it| it.region != *store)));
    stores
}

/// The pools that a step asks for.
#[derive(Clone, Copy)]
enum Wish<'a> {
    Pool(&'a str),
    Regions(&'a [String]),
}

impl Wish<'_> {
    fn includes(self, pool: &ShapePool) -> bool {
        match self {
            Self::Pool(name) => pool.name == name,
            Self::Regions(regions) => regions.contains(&pool.region),
        }
    }

    fn includes_any(self, pools: &[ShapePool]) -> bool {
        pools.iter().any(|it| self.includes(it))
    }
}

/// Returns whether `test` holds for a step of a workflow, or of one that it calls. Leaves out the steps that accept any pool.
fn any_wish(definition: &Definition, test: &dyn Fn(Wish<'_>) -> bool) -> bool {
    let home = std::slice::from_ref(&definition.region);
    definition.steps().any(|(_, step)| match &step.kind {
        StepKind::Workflow { definition, .. } => any_wish(definition, test),
        kind if !kind.has_task() => false,
        _ if !step.pool.is_empty() => test(Wish::Pool(&step.pool)),
        _ if !step.regions.is_empty() => test(Wish::Regions(&step.regions)),
        _ => !definition.region.is_empty() && test(Wish::Regions(home)),
    })
}

/// Returns whether a step of a workflow can use none of these pools.
pub(crate) fn must_move(definition: &Definition, open: &[ShapePool]) -> bool {
    let has_regions = open.iter().any(|it| !it.region.is_empty());
    any_wish(definition, &|wish| {
        (has_regions || matches!(wish, Wish::Pool(_))) && !wish.includes_any(open)
    })
}

/// Returns whether a step of a workflow asks for this pool, and for none of the `others`.
pub(crate) fn needs_pool(definition: &Definition, pool: &ShapePool, others: &[ShapePool]) -> bool {
    any_wish(definition, &|wish| {
        wish.includes(pool) && !wish.includes_any(others)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns a pool and a store for each of these regions. The pool of `eu` has the name `default`.
    fn places(pools: &[&str], stores: &[&str]) -> ShapePlaces {
        let pool = |region: &&str| ShapePool {
            name: region.replace("eu", "default"),
            region: (*region).to_owned(),
        };
        ShapePlaces {
            pools: pools.iter().map(pool).collect(),
            stores: stores.iter().map(|it| (*it).to_owned()).collect(),
        }
    }

    fn both() -> ShapePlaces {
        places(&["eu", "us"], &["eu", "us"])
    }

    fn file(places: ShapePlaces, digest: &str) -> Configured {
        let digest = digest.to_owned();
        Configured { places, digest }
    }

    fn planner(configured: ShapePlaces, staying: &[&str], leaving: &[&str]) -> PlacePlanner {
        let regions = |all: &[&str]| BTreeSet::from_iter(all.iter().map(|it| (*it).to_owned()));
        PlacePlanner {
            nodes: [(NodeId::new(1), configured.clone())].into(),
            file: file(configured, "first"),
            staying: regions(staying),
            leaving: regions(leaving),
            may_close: None,
            give_up: false,
        }
    }

    #[test]
    fn region_is_retired_once_and_can_return() {
        for stated in [both(), ShapePlaces::default()] {
            let first = planner(both(), &["us"], &["eu"]);
            let (change, _) = first.plan(&Places::default(), &stated).unwrap();
            assert_eq!(
                Vec::from_iter(change.left.iter().map(ToString::to_string)),
                [
                    "close pool default in eu; close [store.eu]; make pool us in us the default; make [store.us] the default",
                    "wait for the running attempts in these pools: default, us",
                    "copy the files and logs of [store.eu], and check the copy",
                ]
            );
            let after = change.wanted;
            let cleaned = file(places(&["us"], &["us"]), "second");
            assert!(after.missing_in(&cleaned).is_empty());
            let (again, _) = planner(both(), &["us"], &[]).plan(&after, &stated).unwrap();
            assert!(again.left.is_empty() && again.wanted == after);
            let (back, _) = planner(both(), &["eu", "us"], &[])
                .plan(&after, &stated)
                .unwrap();
            assert_eq!(back.wanted.open.pools, both().pools);
            assert_eq!(back.wanted.closed, ShapePlaces::default());
        }
    }

    #[test]
    fn last_and_unconfigured_pools_and_stores_are_refused() {
        let (one_pool, one_store) = (
            places(&["eu"], &["eu", "us"]),
            places(&["eu", "us"], &["eu"]),
        );
        for (configured, stated, cause) in [
            (&one_pool, &one_pool, "no other pool would be left"),
            (&one_store, &one_store, "no other store would be left"),
            (&one_pool, &both(), "node 1 runs without pool us in us"),
            (&one_store, &both(), "node 1 runs without [store.us]"),
        ] {
            let planner = planner(configured.clone(), &["us"], &["eu"]);
            let error = planner.plan(&Places::default(), stated).unwrap_err();
            assert!(error.cause.contains(cause), "{error}");
        }
    }

    #[test]
    fn file_can_be_applied_before_the_restarts() {
        let mut alone = places(&["eu"], &[""]);
        alone.pools[0].region.clear();
        for running in [alone, places(&["eu"], &["eu"])] {
            let planner = planner(running.clone(), &["eu", "us"], &[]);
            let (change, warnings) = planner.plan(&Places::default(), &both()).unwrap();
            assert!(change.left.is_empty() && change.wanted.open == running);
            assert!(warnings[0].contains("restart the nodes"), "{warnings:?}");
            assert_eq!(change.wanted.with(&file(both(), "first")).open, both());
        }
    }

    #[test]
    fn omitted_pool_is_retired_with_a_warning() {
        let planner = planner(both(), &["eu", "us"], &[]);
        let plan = |pools: &[&str]| planner.plan(&Places::default(), &places(pools, &[]));
        assert!(plan(&["eu"]).unwrap().1[0].contains("leaves out pool us"));
        assert!(plan(&["eu", "usa"]).is_err());
    }

    #[test]
    fn needed_pool_closes_only_with_its_region() {
        let open = |configured, staying: &[&str], leaving: &[&str]| {
            let mut planner = planner(configured, staying, leaving);
            planner.may_close = Some(Vec::new());
            let present = Places::default().with(&file(both(), "first"));
            let planned = planner.plan(&present, &places(&["eu"], &["eu"]));
            planned.unwrap().0.wanted.open
        };
        let only_eu = places(&["eu"], &["eu"]);
        assert_eq!(
            open(both(), &["eu", "us"], &[]),
            places(&["eu", "us"], &["eu"])
        );
        assert_eq!(open(both(), &["eu"], &["us"]), only_eu);
        assert_eq!(open(only_eu.clone(), &["eu", "us"], &[]), only_eu);
    }

    #[test]
    fn lost_region_is_reported_until_it_is_given_up() {
        let present = Places::default().with(&file(both(), "first"));
        let planner = planner(places(&["us"], &["us"]), &["us"], &[]);
        assert_eq!(present.missing_in(&planner.file).len(), 2);
        let (change, warnings) = planner.plan(&present, &planner.file.places).unwrap();
        assert!(matches!(change.left[..], [PlaceMove::Announce(_)]));
        assert!(warnings[1].contains("[store.eu]"), "{warnings:?}");
        assert!(change.wanted.missing_in(&planner.file).is_empty());
    }

    #[test]
    fn lost_region_is_given_up_at_once_but_for_a_stated_store() {
        let mut planner = planner(both(), &["us"], &["eu"]);
        (planner.give_up, planner.may_close) = (true, Some(Vec::new()));
        for stated in [places(&["us"], &["us"]), places(&["us"], &["eu", "us"])] {
            let (change, _) = planner.plan(&Places::default(), &stated).unwrap();
            assert!(matches!(change.left[..], [PlaceMove::Announce(_)]));
            assert_eq!(change.wanted.open, stated);
            let (again, _) = planner.plan(&change.wanted, &stated).unwrap();
            assert!(again.left.is_empty());
        }
    }

    #[test]
    fn store_without_a_region_is_known_by_its_url() {
        let planner = planner(places(&["us"], &["", "us"]), &["us"], &[]);
        let present = Places::default().with(&planner.file);
        let named = places(&["us"], &["eu", "us"]);
        assert!(present.missing_in(&file(named.clone(), "first")).is_empty());
        assert_eq!(present.missing_in(&file(named, "second")).len(), 1);

        let (change, _) = planner.plan(&present, &places(&[], &["us"])).unwrap();
        assert_eq!(change.left.last(), Some(&PlaceMove::Copy(String::new())));
        assert_eq!(change.wanted.with(&planner.file).open.stores, ["us"]);
        let replaced = file(planner.file.places, "second");
        assert_eq!(change.wanted.with(&replaced).open.stores, ["", "us"]);
    }
}
