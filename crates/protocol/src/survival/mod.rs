//! Predicts what stops without each node, zone, region, store and pool. Everything here is pure.
//!
//! The loss of a part is a weakness if the layout has several such parts, and still stops work that does not need the lost one.

mod missing;

use std::collections::{BTreeMap, BTreeSet};

use meson_core::definition::Replication;

pub use self::missing::{Leaving, Missing};
use crate::api::{Group, Loss, PartKind, ShapeMember, ShapePool};
use crate::serving::Address;

/// A cluster, as far as its losses are concerned.
#[derive(Debug, Clone, Default)]
pub struct Cluster {
    pub members: Vec<ShapeMember>,
    /// They count as lost with each part.
    pub missing: Missing,
    pub groups: Vec<Group>,
    /// The voters of each shard.
    pub voters: Vec<Vec<u64>>,
    /// Each with the shard whose leader runs its broker.
    pub pools: Vec<(ShapePool, u16)>,
    /// By pool.
    pub addresses: BTreeMap<String, Address>,
    /// The regions of the stores, with the default first. An empty string: its region is unknown.
    pub stores: Vec<String>,
}

/// Returns whether a shard with these voters has no majority without some nodes.
pub fn lacks_majority(voters: &[u64], is_lost: impl Fn(&u64) -> bool) -> bool {
    2 * voters.iter().filter(|it| is_lost(it)).count() >= voters.len()
}

impl Cluster {
    /// Returns what stops without each part.
    #[must_use]
    pub fn losses(&self) -> Vec<Loss> {
        let nodes = |is_inside: &dyn Fn(&ShapeMember) -> bool| {
            Vec::from_iter(
                self.members
                    .iter()
                    .filter(|it| is_inside(it))
                    .map(|it| it.id),
            )
        };
        let mut parts = Vec::new();
        for member in &self.members {
            parts.push(Loss {
                nodes: vec![member.id],
                ..Loss::of(PartKind::Node, member.id.to_string())
            });
        }
        let zones = self.members.iter().filter(|it| !it.zone.is_empty());
        for (region, zone) in BTreeSet::from_iter(zones.map(|it| (&it.region, &it.zone))) {
            let inside = nodes(&|it| it.region == *region && it.zone == *zone);
            // Otherwise it is the same as its region.
            if inside != nodes(&|it| it.region == *region) {
                parts.push(Loss {
                    nodes: inside,
                    ..Loss::of(PartKind::Zone, format!("{region}/{zone}"))
                });
            }
        }
        for region in self.regions() {
            let pools = self.pools.iter().filter(|(it, _)| it.region == region);
            parts.push(Loss {
                nodes: nodes(&|it| it.region == region),
                pools: pools.map(|(it, _)| it.name.clone()).collect(),
                stores: Vec::from_iter(self.stores.iter().find(|it| *it == region).cloned()),
                ..Loss::of(PartKind::Region, region.to_owned())
            });
        }
        for region in &self.stores {
            parts.push(Loss {
                stores: vec![region.clone()],
                ..Loss::of(PartKind::Store, store_name(region).to_owned())
            });
        }
        for (pool, _) in &self.pools {
            parts.push(Loss {
                pools: vec![pool.name.clone()],
                ..Loss::of(PartKind::Pool, pool.name.clone())
            });
        }
        parts.into_iter().map(|it| self.predict(it)).collect()
    }

    fn regions(&self) -> BTreeSet<&str> {
        self.members.iter().map(|it| it.region.as_str()).collect()
    }

    /// Returns whether a member that is not `lost` can serve a pool.
    fn keeps_broker(&self, pool: &ShapePool, lost: &[u64]) -> bool {
        let address = self.addresses.get(&pool.name).copied().unwrap_or_default();
        let mut left = self.members.iter().filter(|it| !lost.contains(&it.id));
        left.any(|it| address.is_served(&pool.region, &it.region, self.regions().into_iter()))
    }

    /// Adds the consequences to a lost part.
    fn predict(&self, mut loss: Loss) -> Loss {
        let stopped = (0..).zip(&self.voters);
        let stopped =
            stopped.filter(|(shard, voters)| self.missing.stops(*shard, voters, &loss.nodes));
        loss.stopped_shards = stopped.map(|(shard, _)| shard).collect();
        let mut groups = Vec::new();
        for (index, (group, shards)) in Group::numbered(&self.groups).enumerate() {
            if shards.clone().any(|it| loss.stopped_shards.contains(&it)) {
                loss.stops_cluster |= index == 0;
                groups.push(group);
            }
        }
        let mut working = 0;
        for (pool, shard) in &self.pools {
            if loss.pools.contains(&pool.name)
                || loss.stopped_shards.contains(shard)
                || !self.keeps_broker(pool, &loss.nodes)
            {
                loss.stopped_pools.push(pool.name.clone());
                continue;
            }
            working += 1;
            let own = self.stores.iter().find(|it| **it == pool.region);
            if own
                .or(self.stores.first())
                .is_some_and(|it| loss.stores.contains(it))
            {
                loss.pools_without_store.push(pool.name.clone());
            }
        }

        let mut stops = Vec::new();
        if loss.stops_cluster {
            let text = "the whole cluster stops, because its first group has no majority";
            stops.push(text.to_owned());
        } else {
            stops.extend(groups.iter().map(|it| waiting_runs(it)));
            match &loss.stopped_pools[..] {
                [] => {}
                _ if working == 0 => stops.push("no step starts".to_owned()),
                pools => stops.push(format!("steps in {} wait", named(pools))),
            }
            for store in &loss.stores {
                let name = store_name(store);
                let text =
                    format!("logs, and files without a copy, in store {name} cannot be read");
                stops.push(text);
            }
            if !loss.pools_without_store.is_empty() {
                let text = format!(
                    "steps with files in {} wait",
                    named(&loss.pools_without_store)
                );
                stops.push(text);
            }
        }

        let is_global = |it: &&Group| it.replication == Replication::Global;
        let remedy = match loss.kind {
            PartKind::Store | PartKind::Pool => None,
            PartKind::Node | PartKind::Zone if groups.is_empty() || self.members.len() == 1 => None,
            PartKind::Node => {
                Some("give each group three replicas, with further nodes or a witness")
            }
            PartKind::Zone => Some("put less than half of a group's replicas into each zone"),
            PartKind::Region if self.regions().len() == 1 => None,
            PartKind::Region if groups.iter().any(is_global) => {
                Some("use three regions, each with less than half of the nodes")
            }
            PartKind::Region if loss.stopped_pools.len() > loss.pools.len() => {
                Some("give each pool a `region` that has its own group of shards, for its broker")
            }
            PartKind::Region if working == 0 && !self.pools.is_empty() => {
                Some("add a pool with its `region` in another region")
            }
            PartKind::Region if !loss.pools_without_store.is_empty() => {
                Some("add a [store.REGION] for each region that has a pool")
            }
            PartKind::Region => None,
        };
        (loss.stops, loss.remedy) = (stops, remedy.map(str::to_owned));
        loss
    }
}

fn store_name(region: &str) -> &str {
    if region.is_empty() { "default" } else { region }
}

fn waiting_runs(group: &Group) -> String {
    let kind = match group.replication {
        Replication::Regional => "regional",
        Replication::Global => "global",
    };
    match group.home.as_str() {
        "" => format!("{kind} runs wait"),
        home => format!("{kind} runs of {home} wait"),
    }
}

fn named(names: &[String]) -> String {
    let noun = if names.len() == 1 { "pool" } else { "pools" };
    format!("{noun} {}", names.join(", "))
}

/// Returns the losses in runs of equal kind and consequences, each with a name like `node 1, 2`.
pub fn rows(losses: &[Loss]) -> impl Iterator<Item = (String, &[Loss])> {
    let is_alike =
        |a: &Loss, b: &Loss| (a.kind, &a.stops, &a.remedy) == (b.kind, &b.stops, &b.remedy);
    losses.chunk_by(is_alike).map(|row| {
        let names = Vec::from_iter(row.iter().map(|it| it.name.as_str()));
        (format!("{} {}", row[0].kind, names.join(", ")), row)
    })
}

/// Returns a table for a terminal.
#[must_use]
pub fn table(losses: &[Loss]) -> String {
    let mut lines = vec![("without".to_owned(), "what stops".to_owned())];
    lines.extend(rows(losses).map(|(name, row)| (name, row[0].summary())));
    let width = lines.iter().map(|(it, _)| it.chars().count()).max();
    let width = width.unwrap_or_default();
    let line = |(name, stops): (String, String)| format!("{name:width$}  {stops}");
    Vec::from_iter(lines.into_iter().map(line)).join("\n")
}

/// Returns a sentence with its remedy for each weakness.
#[must_use]
pub fn weaknesses(losses: &[Loss]) -> Vec<String> {
    let sentence = |(name, row): (String, &[Loss])| {
        let (stops, remedy) = (row[0].summary(), row[0].remedy.as_ref()?);
        let each = if row.len() > 1 { "any one of " } else { "" };
        Some(format!("without {each}{name}: {stops}; {remedy}"))
    };
    rows(losses).filter_map(sentence).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns one global group on nodes like `eu/a`, with a pool and a store in each region.
    fn cluster(nodes: &[&str]) -> Cluster {
        let member = |(id, place): (u64, &&str)| {
            let (region, zone) = place.split_once('/').unwrap_or((place, ""));
            ShapeMember {
                id,
                addr: String::new(),
                http: String::new(),
                region: region.to_owned(),
                zone: zone.to_owned(),
            }
        };
        let mut cluster = Cluster {
            members: (1..).zip(nodes).map(member).collect(),
            groups: vec![Group::new("", Replication::Global, 1)],
            voters: vec![(1..=nodes.len() as u64).collect()],
            ..Cluster::default()
        };
        cluster.stores = cluster.regions().into_iter().map(str::to_owned).collect();
        for region in cluster.stores.clone() {
            let name = region.clone();
            cluster.pools.push((ShapePool { name, region }, 0));
        }
        cluster
    }

    fn weak(cluster: &Cluster) -> Vec<String> {
        let losses = cluster.losses().into_iter();
        losses
            .filter(|it| it.remedy.is_some())
            .map(|it| it.part())
            .collect()
    }

    #[test]
    fn part_with_half_of_the_nodes_is_a_weakness() {
        for (nodes, expected) in [
            (&["eu"][..], &[][..]),
            (&["eu", "eu", "eu"], &[]),
            (&["eu", "eu"], &["node 1", "node 2"]),
            (&["eu/a", "eu/b", "eu/c"], &[]),
            (&["eu/a", "eu/a", "eu/b"], &["zone eu/a"]),
            (&["eu", "us", "ap"], &[]),
            (&["eu", "eu", "us"], &["region eu"]),
            (&["eu", "eu", "us", "us"], &["region eu", "region us"]),
            (&["eu", "eu", "us", "us", "ap"], &[]),
        ] {
            assert_eq!(weak(&cluster(nodes)), expected, "{nodes:?}");
        }
    }

    #[test]
    fn regional_group_needs_a_witness_for_two_nodes() {
        let mut layout = cluster(&["eu", "eu", "us", "us", "ap"]);
        layout
            .groups
            .push(Group::new("eu", Replication::Regional, 1));
        layout.voters.push(vec![1, 2]);
        assert_eq!(weak(&layout), ["node 1", "node 2"]);
        layout.voters[1].push(5);
        assert!(weak(&layout).is_empty());
        layout.missing.unreachable.insert(5);
        assert_eq!(weak(&layout)[..2], ["node 1", "node 2"]);
    }

    #[test]
    fn region_with_the_only_pool_or_store_is_a_weakness() {
        let mut layout = cluster(&["ap", "eu", "us"]);
        layout.stores = vec!["eu".to_owned()];
        assert_eq!(
            weaknesses(&layout.losses()),
            [
                "without region eu: steps in pool eu wait; logs, and files without a copy, in store eu cannot be read; \
              steps with files in pools ap, us wait; add a [store.REGION] for each region that has a pool"
            ]
        );
        let mut layout = cluster(&["ap", "eu", "us"]);
        layout.pools.truncate(1);
        assert_eq!(weak(&layout), ["region ap"]);
    }

    #[test]
    fn pool_stops_with_the_only_node_that_reaches_it() {
        let mut layout = cluster(&["ap", "eu", "us"]);
        layout.addresses.insert("eu".to_owned(), Address::OfMachine);
        let stopped = Vec::from_iter(
            layout
                .losses()
                .into_iter()
                .take(3)
                .map(|it| it.stopped_pools),
        );
        assert_eq!(stopped, [vec![], vec!["eu"], vec![]]);
    }

    #[test]
    fn pool_stops_with_the_shard_of_its_broker() {
        let mut layout = cluster(&["ap", "eu", "us"]);
        layout
            .groups
            .push(Group::new("eu", Replication::Regional, 1));
        layout.voters.push(vec![2]);
        layout.pools[2].1 = 1;
        let losses = layout.losses();
        let eu = losses.iter().find(|it| it.part() == "region eu").unwrap();
        assert_eq!(eu.stopped_pools, ["eu", "us"]);
        assert!(eu.stopped_shards == [1] && !eu.stops_cluster);
        assert!(eu.remedy.as_ref().unwrap().contains("its own group"));
    }

    #[test]
    fn table_joins_parts_with_equal_consequences() {
        let table = table(&cluster(&["eu", "eu", "eu"]).losses());
        assert!(
            table.starts_with(
                "without       what stops\nnode 1, 2, 3  nothing\nregion eu     the whole cluster"
            ),
            "{table}"
        );
    }
}
