//! Copies the topology from a configuration of `mesond`: nodes, zones, regions, groups, pools, stores and timers.
//!
//! The settings get no address, path or secret. So the copy cannot reach the real cluster.

use anyhow::{Context, Result, ensure};
use serde::Deserialize;

use crate::settings::{Group, LoadSettings, Settings, Timing};

/// Defaults of `mesond`.
const SHARDS: u16 = 8;
const REGION: &str = "local";
const POOL: &str = "default";

#[derive(Deserialize)]
struct File {
    node: Node,
    cluster: Option<Cluster>,
    failover: Option<Failover>,
    pool: Vec<Pool>,
    #[serde(default)]
    store: toml::Table,
}

#[derive(Deserialize)]
struct Node {
    region: Option<String>,
    shards: Option<u16>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Cluster {
    timing: Timing,
    group: Vec<Group>,
    member: Vec<Member>,
}

#[derive(Deserialize)]
struct Member {
    id: u64,
    region: Option<String>,
    #[serde(default)]
    zone: String,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Failover {
    after_ms: Option<u64>,
}

#[derive(Deserialize)]
struct Pool {
    name: Option<String>,
    #[serde(default)]
    region: String,
}

pub(crate) fn is_of_mesond(text: &str) -> bool {
    let sections = ["node", "cluster", "store", "pool"];
    text.parse::<toml::Table>()
        .is_ok_and(|file| sections.iter().any(|it| file.contains_key(*it)))
}

/// Returns the settings of a copy. Its nodes have the numbers from 1, in the order of their real numbers.
pub(crate) fn copy(text: &str) -> Result<Settings> {
    let (file, defaults): (File, _) = (toml::from_str(text)?, Settings::default());
    let Cluster {
        timing,
        group: mut groups,
        member: mut members,
    } = file.cluster.unwrap_or_else(|| Cluster {
        member: vec![Member {
            id: 1,
            region: file.node.region,
            zone: String::new(),
        }],
        ..Cluster::default()
    });
    ensure!(
        !members.is_empty(),
        "cluster.member: there is none; use a file that lists all nodes"
    );
    members.sort_by_key(|member| member.id);
    for witness in groups.iter_mut().flat_map(|group| &mut group.witnesses) {
        let found = (1..)
            .zip(&members)
            .find(|(_, member)| member.id == *witness);
        (*witness, _) = found
            .with_context(|| format!("cluster.group.witnesses: node {witness} is not a member"))?;
    }
    let pools = file
        .pool
        .into_iter()
        .map(|it| (it.name.unwrap_or_else(|| POOL.to_owned()), it.region));
    let mut pools: Vec<_> = pools.collect();
    // Most workflows of the load name no pool. In the region of a real pool, this one changes no verdict on the layout.
    if !pools.iter().any(|(name, _)| name == POOL) {
        let region = pools.first().map(|(_, it)| it.clone());
        pools.push((POOL.to_owned(), region.unwrap_or_default()));
    }
    let spill_ms = file
        .failover
        .and_then(|it| it.after_ms)
        .unwrap_or(defaults.spill_ms);
    let stores = file
        .store
        .iter()
        .filter_map(|(region, it)| Some((region.clone(), it.get("url")?)));
    let stores = Vec::from_iter(stores);
    let default_store = stores
        .iter()
        .find(|(_, url)| file.store.get("url") == Some(url));
    Ok(Settings {
        stores: stores.iter().map(|(region, _)| region.clone()).collect(),
        default_store: default_store.map(|(region, _)| region.clone()),
        nodes: members.len() as u64,
        agents: defaults.agents.max(pools.len() as u64),
        shards: file.node.shards.unwrap_or(SHARDS),
        zones: members.iter().map(|it| it.zone.clone()).collect(),
        regions: members
            .into_iter()
            .map(|it| it.region.unwrap_or_else(|| REGION.to_owned()))
            .collect(),
        groups,
        timing,
        spill_ms,
        copied_pools: pools,
        // All nodes share one machine.
        load: LoadSettings {
            runs_per_second: 0.5,
            runs_per_fault: 2,
            waiters: 2,
            ..LoadSettings::default()
        },
        fault_ms: defaults
            .fault_ms
            .max(timing.election_max_ms.saturating_mul(2)),
        recover_ms: spill_ms.saturating_add(60_000),
        end_ms: spill_ms.saturating_add(180_000),
        ..defaults
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    const REGIONS: &str = include_str!("../../../../cluster-config/three-regions.toml");

    #[test]
    fn copy_has_the_regions_of_the_stores_and_no_url() {
        let text = "[node]\n[[pool]]\n[store]\nurl = 's3://eu'\n[store.options]\nregion = 'x'\n[store.eu]\nurl = 's3://eu'\n[store.us]\nurl = 's3://us'";
        let copy = Settings::parse(text).unwrap();
        assert_eq!(copy.stores, ["eu", "us"]);
        assert_eq!(copy.default_store.as_deref(), Some("eu"));
        assert!(!format!("{copy:?}").contains("s3://"));
    }

    #[test]
    fn copy_has_the_topology_and_no_address() {
        let text = REGIONS.replace("id = 7", "id = 70").replace("[7]", "[70]");
        let copy = Settings::parse(&format!("\u{feff}{}", text.replace('\n', "\r\n"))).unwrap();
        assert_eq!(
            (copy.nodes, copy.all_shards(), copy.timing),
            (7, 24, Timing::REGIONS)
        );
        assert_eq!(
            (copy.region(7), &copy.groups[1].witnesses[..]),
            ("eu-west", &[7][..])
        );
        assert_eq!(
            (copy.pool_name(2).as_str(), copy.agent_region(3)),
            ("asia", "asia")
        );
        assert!(!format!("{copy:?}").contains("127.0.0.1"));
    }

    #[test]
    fn pools_of_all_kinds_are_copied() {
        for text in [
            include_str!("../../../../cluster-config/slurm.toml"),
            include_str!("../../../../cluster-config/kubernetes.toml"),
        ] {
            let copy = Settings::parse(text).unwrap();
            assert_eq!((copy.nodes, copy.pools().len()), (1, 1));
        }
    }
}
