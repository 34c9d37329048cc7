//! The pools and stores of a cluster, by name and region. Their addresses and credentials are only in the configuration.
//!
//! A node uses each pool and store of its configuration that the shape has not closed. So a new one needs only restarts.

use std::collections::BTreeSet;

use meson_artifacts::{Digest, Stores};
use meson_core::units::Timestamp;
use meson_protocol::api::{ShapePlaces, ShapePool};
use serde::{Deserialize, Serialize};

/// The pools and stores of the last shape that was applied. Empty: there was none.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Places {
    pub(crate) open: ShapePlaces,
    pub(crate) closed: ShapePlaces,
    /// Regions whose last member has left. Their pools and stores stay closed, even if a shape still has their sections.
    pub(crate) retired: BTreeSet<String>,
    /// [`Configured::digest`] of the store without a region. That store has no name by which to recognize it.
    pub(crate) digest: String,
}

/// The pools and stores in the configuration of one node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Configured {
    pub(crate) places: ShapePlaces,
    /// The digest of the URL in `[store]`.
    pub(crate) digest: String,
}

/// The part of a change that concerns pools and stores. They count from its beginning.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct PlaceChange {
    pub(crate) wanted: Places,
    /// The moves that are left.
    pub(crate) left: Vec<PlaceMove>,
    /// When all running nodes knew the change. `None`: they may not know it yet.
    pub(crate) known_at: Option<Timestamp>,
    /// Whether confined objects may stay in a closed store.
    pub(crate) unconfine: bool,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum PlaceMove {
    /// Waits until all running nodes know the change. The text describes it.
    Announce(String),
    /// Waits for the attempts in the `closed` pools, and for the earlier ones in the pools that were `writing` to a closed store.
    Drain {
        closed: Vec<String>,
        writing: Vec<String>,
    },
    /// Copies the store of this region, and checks that it has no only copy left.
    Copy(String),
}

/// Returns the section of a region's store, like `[store.eu]`.
pub(crate) fn section(region: &str) -> String {
    match region {
        "" => "[store]".to_owned(),
        region => format!("[store.{region}]"),
    }
}

/// Returns the pools and stores as a message names them.
pub(crate) fn names(places: &ShapePlaces) -> Vec<String> {
    let pools = places.pools.iter().map(ToString::to_string);
    pools
        .chain(places.stores.iter().map(|it| section(it)))
        .collect()
}

/// Returns the pools and stores of `all` that `others` lacks, in their order.
pub(crate) fn without(all: &ShapePlaces, others: &ShapePlaces) -> ShapePlaces {
    let mut rest = all.clone();
    rest.pools.retain(|it| !others.pools.contains(it));
    rest.stores.retain(|it| !others.stores.contains(it));
    rest
}

/// Returns those of `first`, and then the further ones of `second`.
pub(crate) fn joined(first: &ShapePlaces, second: &ShapePlaces) -> ShapePlaces {
    let (mut all, further) = (first.clone(), without(second, first));
    all.pools.extend(further.pools);
    all.stores.extend(further.stores);
    all
}

impl Configured {
    pub(crate) fn new(pools: Vec<ShapePool>, stores: Option<&Stores>) -> Self {
        let all = stores.map(Stores::all).unwrap_or_default();
        let url = all.first().map_or("", |it| it.blobs.url());
        let stores = all.iter().map(|it| it.region.clone()).collect();
        Self {
            places: ShapePlaces { pools, stores },
            digest: Digest::of(url.trim_end_matches('/').as_bytes()).to_hex(),
        }
    }

    /// Moves the defaults to the front. The pool `default` and the store without a region are defaults while they are open.
    pub(crate) fn sort(&self, open: &mut ShapePlaces) {
        let ShapePlaces { pools, stores } = &self.places;
        open.pools
            .sort_by_key(|it| (!pools.contains(it), it.name != ShapePool::DEFAULT));
        open.stores
            .sort_by_key(|it| (!stores.contains(it), !it.is_empty()));
    }
}

impl Places {
    pub(crate) fn is_empty(&self) -> bool {
        *self == Self::default()
    }

    /// Adds the pools and stores that a configuration has got since the shape was applied.
    pub(crate) fn with(&self, file: &Configured) -> Self {
        let mut all = self.clone();
        match (file.places.stores.first(), self.digest == file.digest) {
            (Some(default), false) if default.is_empty() => {
                // `[store]` is another store than the one that was closed.
                all.closed.stores.retain(|it| !it.is_empty());
                all.digest.clone_from(&file.digest);
            }
            (Some(default), true) if all.open.stores.contains(&String::new()) => {
                // `[store]` may have got a region.
                all.open.stores.retain(|it| !it.is_empty() && it != default);
                all.open.stores.insert(0, default.clone());
            }
            _ => {}
        }
        for pool in &mut all.open.pools {
            // The configuration may have given it another region.
            if let Some(same) = file.places.pools.iter().find(|it| it.name == pool.name) {
                pool.region.clone_from(&same.region);
            }
        }
        all.open = without(&joined(&all.open, &file.places), &all.closed);
        file.sort(&mut all.open);
        all
    }

    /// Returns a problem with its remedy for each open pool and store that a configuration lacks.
    pub(crate) fn missing_in(&self, file: &Configured) -> Vec<String> {
        let missing = without(&self.with(file).open, &file.places);
        let problem = |name: String| {
            format!(
                "the cluster uses {name}, but the configuration of this node lacks it; add it, and restart the node; to give it up with its data, run `mesonctl cluster apply` with this configuration"
            )
        };
        names(&missing).into_iter().map(problem).collect()
    }

    /// Returns what a restore keeps. The new cluster has other pools and stores, but it may need the successor of the pool `default`.
    pub(crate) fn restored(&self) -> Self {
        let mut kept = Self::default();
        let successor = self
            .open
            .pools
            .first()
            .filter(|it| it.name != ShapePool::DEFAULT);
        kept.open.pools.extend(successor.cloned());
        kept
    }
}
