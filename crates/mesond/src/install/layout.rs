//! The paths and the members in a configuration. Its values can only be checked when its user and its keys exist.

use std::collections::BTreeSet;
use std::path::PathBuf;

use meson_artifacts::StoreConfig;
use meson_protocol::machine_file::CONFIGURATION;

use super::installed;
use crate::config::{AnyPool, Config, ConfigError};

#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Layout {
    pub(super) data: PathBuf,
    /// The folders of stores, and the spools of the pools that this node can serve.
    pub(super) stores: Vec<Shared>,
    pub(super) spools: Vec<Shared>,
    /// The usual users of the Slurm pools. Each node looks them up, also those of other regions.
    pub(super) step_users: BTreeSet<String>,
    /// All users of the Slurm pools that this node can serve.
    pub(super) job_users: BTreeSet<String>,
}

/// A folder, with the URLs of the other members that use it.
pub(super) type Shared = (PathBuf, Vec<String>);

impl Layout {
    pub(super) fn of(configuration: &str, node: u64) -> Result<Self, ConfigError> {
        let config = Config::parse(CONFIGURATION.as_ref(), configuration)?;
        let members = config.cluster.as_ref().map_or(&[][..], |it| &it.members);
        let region = members
            .iter()
            .find(|it| it.id == node)
            .map_or("", |it| &it.region);
        let others = |uses: &dyn Fn(&str) -> bool| {
            let all = members
                .iter()
                .filter(|it| it.id != node && uses(&it.region));
            Vec::from_iter(all.map(|it| it.http.clone()))
        };
        let folder = |store: &StoreConfig| {
            Some((store.url.strip_prefix("file://")?.into(), others(&|_| true)))
        };
        let slurm = config.pools.iter().filter_map(|pool| match pool {
            AnyPool::Slurm(it) => Some((pool, it)),
            _ => None,
        });
        let served = slurm
            .clone()
            .filter(|(pool, _)| config.is_served(pool, region));
        let spools = Vec::from_iter(served.clone().map(|(pool, it)| {
            (
                installed(&it.spool),
                others(&|region| config.is_served(pool, region)),
            )
        }));
        let data = installed(
            config
                .node
                .data
                .to_string_lossy()
                .replace("{node}", &node.to_string()),
        );
        Ok(Self {
            step_users: slurm.filter_map(|(_, it)| it.user.clone()).collect(),
            job_users: served
                .flat_map(|(_, it)| it.user.iter().chain(it.users.values()))
                .cloned()
                .collect(),
            stores: config.store.all().filter_map(folder).collect(),
            spools,
            data,
        })
    }
}

#[test]
fn layout_has_the_paths_of_its_node() {
    let layout = Layout::of(
        include_str!("../../../../cluster-config/three-regions.toml"),
        3,
    )
    .unwrap();
    assert_eq!(layout.data, PathBuf::from("/etc/meson/data/3"));
    assert_eq!((layout.stores.len(), layout.stores[0].1.len()), (4, 6));
}
