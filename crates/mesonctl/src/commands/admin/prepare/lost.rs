//! Deletes lost regions from the settings.

use std::collections::{BTreeMap, BTreeSet};

use meson_artifacts::StoreConfig;
use meson_core::definition::Replication;
use meson_protocol::api::{ClusterView, Group, ShapeMember};
use toml_edit::{Array, Item, value};

use super::hosts::Settings;

/// The nodes of lost regions.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Lost {
    pub(super) nodes: BTreeSet<u64>,
    /// The survivors that have the last replicas of their groups.
    pub(super) witnesses: BTreeSet<u64>,
}

/// `known` has the members that the folder has ever had, each with the groups of its time. Without a `view` of the cluster, all stores stay.
pub(super) fn delete(
    settings: &mut Settings,
    regions: &[String],
    known: &[(ShapeMember, Vec<Group>)],
    view: Option<&ClusterView>,
    steps: &mut Vec<String>,
) -> Result<Lost, String> {
    let (present, mut lost) = (settings.members()?, Lost::default());
    for region in regions {
        // A repeated command finds the members and their witnesses only in the files of their machines.
        let earlier = Vec::from_iter(known.iter().filter(|it| it.0.region == *region));
        let groups = earlier.iter().flat_map(|it| &it.1);
        let groups = groups.filter(|it| it.home == *region);
        lost.witnesses.extend(groups.flat_map(|it| &it.witnesses));
        let own = present.iter().filter(|it| it.region == *region);
        let nodes = [
            BTreeSet::from_iter(own.map(|it| it.id)),
            BTreeSet::from_iter(earlier.iter().map(|it| it.0.id)),
        ];
        let nodes = nodes.into_iter().find(|it| !it.is_empty());
        lost.nodes.extend(nodes.ok_or_else(|| {
            let all = BTreeSet::from_iter(present.iter().map(|it| &it.region));
            format!("no coordinator is in the region {region:?}; the regions are {all:?}")
        })?);
    }
    let mut nodes = view.iter().flat_map(|it| &it.nodes);
    if let Some(node) = nodes.find(|it| lost.nodes.contains(&it.id) && it.state != "down") {
        return Err(format!(
            "node {} in {} is running; to retire a region that works, see docs/operations/shape.md",
            node.id, node.region
        ));
    }
    for member in settings.retire(&lost.nodes)? {
        let ShapeMember { id, region, .. } = member;
        steps.push(format!("delete the member {id} in {region}"));
    }
    let pools = delete_pools(settings, regions, steps)?;
    let members = settings.members()?;
    for (number, mut group) in settings.groups()?.into_iter().enumerate() {
        let before = group.clone();
        mend(&mut group, regions, &members, &pools)?;
        if let Some(table) = settings.groups_mut().nth(number) {
            if group.home != before.home {
                let (number, home) = (number + 1, &group.home);
                steps.push(format!("move group {number} to {home}"));
                table["home"] = value(home);
            }
            if group.witnesses != before.witnesses {
                let numbers = group.witnesses.iter().map(|it| it.cast_signed());
                table["witnesses"] = value(Array::from_iter(numbers));
            }
            if let Some(replicas) = group.replicas.filter(|_| group.replicas != before.replicas) {
                table["replicas"] = value(i64::from(replicas));
            }
        }
    }
    for region in regions {
        let mut stores = view.iter().flat_map(|it| &it.stores);
        let is_down = stores.any(|it| it.region == *region && it.state == "down");
        settle_store(settings, region, is_down, &pools, steps)?;
    }
    Ok(lost)
}

/// Returns the regions of the pools that are left.
fn delete_pools(
    settings: &mut Settings,
    regions: &[String],
    steps: &mut Vec<String>,
) -> Result<Vec<String>, String> {
    let mut left = Vec::new();
    if let Some(pools) = settings.0.get_mut("pool") {
        let pools = pools.as_array_of_tables_mut();
        let pools = pools.ok_or("write each pool in cluster.toml as [[pool]]")?;
        pools.retain(|pool| {
            let text = |key: &str| pool.get(key).and_then(Item::as_str);
            let region = text("region").unwrap_or_default().to_owned();
            let is_lost = regions.contains(&region);
            match is_lost {
                true => steps.push(format!(
                    "delete the pool {}",
                    text("name").unwrap_or("default")
                )),
                false => left.push(region),
            }
            !is_lost
        });
    }
    match left.is_empty() {
        true => Err("no pool would be left; add a [[pool]] of another region to cluster.toml, and install it first".to_owned()),
        false => Ok(left),
    }
}

/// Makes a group fit the remaining members. Its new home is the largest region, if possible with a pool.
fn mend(
    group: &mut Group,
    lost: &[String],
    members: &[ShapeMember],
    pools: &[String],
) -> Result<(), String> {
    let mut sizes = BTreeMap::<&String, usize>::new();
    for member in members {
        *sizes.entry(&member.region).or_default() += 1;
    }
    let (is_moved, had) = (lost.contains(&group.home), group.witnesses.len());
    if is_moved {
        let home = sizes.iter().max_by_key(|it| (pools.contains(it.0), it.1));
        let home = home.ok_or("no coordinator would be left; restore a backup instead")?;
        group.home.clone_from(home.0);
    }
    let mut nodes = members.len();
    if group.replication == Replication::Regional {
        let others = members.iter().filter(|it| it.region != group.home);
        let others = Vec::from_iter(others.map(|it| it.id));
        group.witnesses.retain(|it| others.contains(it));
        let own = sizes.get(&group.home).copied().unwrap_or_default();
        // With two nodes, a region has no majority if one fails.
        if own == 2 && group.witnesses.is_empty() && (is_moved || had > 0) {
            group.witnesses.extend(others.first());
        }
        nodes = own + group.witnesses.len();
    }
    let nodes = u16::try_from(nodes).unwrap_or(u16::MAX);
    group.replicas = group.replicas.map(|it| it.min(nodes));
    Ok(())
}

/// Deletes the store of a lost region if it is down. Otherwise it stays in use, with its files.
fn settle_store(
    settings: &mut Settings,
    region: &str,
    is_down: bool,
    pools: &[String],
    steps: &mut Vec<String>,
) -> Result<(), String> {
    let all = settings.table().remove("store");
    let all = all.and_then(|it| it.try_into::<toml::Table>().ok());
    let (mut regional, default): (toml::Table, toml::Table) =
        (all.into_iter().flatten()).partition(|(key, it)| key != "options" && it.is_table());
    let Some(own) = regional.remove(region) else {
        return Ok(());
    };
    if !is_down {
        steps.push(format!(
            "keep [store.{region}] in use, because the cluster does not report it as down"
        ));
        let former = settings.0["cluster"]["former_regions"].or_insert(value(Array::new()));
        let former = former.as_array_mut();
        let former = former.ok_or("`former_regions` in cluster.toml must be a list")?;
        if former.iter().all(|it| it.as_str() != Some(region)) {
            former.push(region);
        }
        return Ok(());
    }
    steps.push(format!("delete [store.{region}], which is down"));
    let config = |it: toml::Value| it.try_into::<StoreConfig>().ok();
    let is_default =
        (config(own).zip(config(default.into()))).is_some_and(|it| it.0.is_same(&it.1));
    let Some(store) = settings.0["store"].as_table_like_mut() else {
        return Ok(());
    };
    store.remove(region);
    if is_default {
        let heir = (pools.iter().chain(regional.keys())).find(|it| regional.contains_key(*it));
        let heir = heir.ok_or("no store would be left; add a [store.REGION] of another region to cluster.toml, and install it first")?;
        steps.push(format!("make [store.{heir}] the default"));
        for key in ["url", "options"] {
            let item = store.get(heir).and_then(|it| it.get(key)).cloned();
            match item.and_then(|it| it.into_value().ok()) {
                Some(item) => store.insert(key, Item::Value(item)),
                None => store.remove(key),
            };
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    const FILE: &str = r"
[[cluster.group]]
replication = 'global'
shards = 2
replicas = 5
[[cluster.group]]
home = 'eu'
replication = 'regional'
witnesses = [5]
shards = 4
[[cluster.group]]
home = 'us'
replication = 'regional'
witnesses = [1]
shards = 4
[store]
url = 's3://eu'
options = { region = 'eu' }
[store.eu]
url = 's3://eu'
options = { region = 'eu' }
[store.us]
url = 's3://us'
[store.us.options]
region = 'us'
[[pool]]
region = 'eu'
[[pool]]
name = 'us'
region = 'us'
";

    fn without(regions: &[&str], state: &str, store: &str) -> Result<(Settings, Lost), String> {
        let members = (1..).zip(["eu", "eu", "us", "us", "asia"]);
        let member = |(id, it)| {
            format!(
                "[[cluster.member]]
id = {id}
addr = 'a:1'
region = '{it}'
"
            )
        };
        let mut settings = Settings::parse(&(String::from_iter(members.map(member)) + FILE))?;
        let view = serde_json::json!({
            "nodes": [{"id": 1, "region": "eu", "addr": "", "state": state}],
            "shards": [],
            "stores": [{"region": "eu", "state": store}],
        });
        let view = serde_json::from_value(view).unwrap();
        let regions = Vec::from_iter(regions.iter().map(|it| (*it).to_owned()));
        let groups = settings.groups()?;
        let known = Vec::from_iter(
            settings
                .members()?
                .into_iter()
                .map(|it| (it, groups.clone())),
        );
        let lost = delete(
            &mut settings,
            &regions,
            &known,
            Some(&view),
            &mut Vec::new(),
        )?;
        let text = settings.to_string();
        let again = delete(
            &mut settings,
            &regions,
            &known,
            Some(&view),
            &mut Vec::new(),
        )?;
        assert_eq!((settings.to_string(), &again), (text, &lost));
        Ok((settings, lost))
    }

    #[test]
    fn nothing_of_a_lost_region_is_left() {
        let (settings, lost) = without(&["eu"], "down", "down").unwrap();
        assert_eq!((lost.nodes, lost.witnesses), ([1, 2].into(), [5].into()));
        assert!(!settings.to_string().contains("eu"), "{settings}");
        let groups = settings.groups().unwrap();
        assert_eq!(groups[0].replicas, Some(3));
        assert!(groups[1] == groups[2] && groups[1].witnesses == [5].into());
        let store = &settings.table()["store"];
        assert_eq!(store["options"]["region"].as_str(), Some("us"));
        assert_eq!(store["url"].as_str(), Some("s3://us"));
    }

    #[test]
    fn store_that_answers_stays() {
        let all = without(&["eu"], "down", "up").unwrap().0.table();
        assert_eq!(all["store"]["url"], all["store"]["eu"]["url"]);
        assert_eq!(all["cluster"]["former_regions"][0].as_str(), Some("eu"));
    }

    #[test]
    fn region_that_works_or_is_needed_is_refused() {
        for (regions, state, expected) in [
            (&["eu"][..], "up", "node 1 in eu is running"),
            (&["europe"], "down", "no coordinator is in the region"),
            (&["eu", "us"], "down", "no pool would be left"),
        ] {
            let problem = without(regions, state, "down").err().unwrap();
            assert!(problem.contains(expected), "{problem}");
        }
    }
}
