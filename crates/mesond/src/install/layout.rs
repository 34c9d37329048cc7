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
    /// The folders of stores, and the spools of the pools that this node can lead.
    pub(super) stores: Vec<PathBuf>,
    pub(super) spools: Vec<PathBuf>,
    /// The node should not start without these. The store of another region is not among them.
    pub(super) mounts: Vec<PathBuf>,
    /// The usual users of the Slurm pools. Each node looks them up, also those of other regions.
    pub(super) step_users: BTreeSet<String>,
    /// All users of the Slurm pools that this node can lead.
    pub(super) job_users: BTreeSet<String>,
    /// The URLs of the other members.
    pub(super) others: Vec<String>,
}

impl Layout {
    pub(super) fn of(configuration: &str, node: u64) -> Result<Self, ConfigError> {
        let config = Config::parse(CONFIGURATION.as_ref(), configuration)?;
        let members = config.cluster.as_ref().map_or(&[][..], |it| &it.members);
        let region = members
            .iter()
            .find(|it| it.id == node)
            .map_or("", |it| &it.region);
        let folder = |store: &StoreConfig| store.url.strip_prefix("file://").map(PathBuf::from);
        let near = folder(
            config
                .store
                .regional
                .get(region)
                .unwrap_or(&config.store.default),
        );
        let slurm = config.pools.iter().filter_map(|pool| match pool {
            AnyPool::Slurm(it) => Some(it),
            _ => None,
        });
        let led = slurm
            .clone()
            .filter(|it| it.region.is_empty() || it.region == region);
        let spools = Vec::from_iter(led.clone().map(|it| installed(&it.spool)));
        let data = installed(
            config
                .node
                .data
                .to_string_lossy()
                .replace("{node}", &node.to_string()),
        );
        Ok(Self {
            step_users: slurm.filter_map(|it| it.user.clone()).collect(),
            job_users: led
                .flat_map(|it| it.user.iter().chain(it.users.values()))
                .cloned()
                .collect(),
            stores: config.store.all().filter_map(folder).collect(),
            mounts: [data.clone()]
                .into_iter()
                .chain(near)
                .chain(spools.clone())
                .collect(),
            others: members
                .iter()
                .filter(|it| it.id != node)
                .map(|it| it.http.clone())
                .collect(),
            spools,
            data,
        })
    }
}

#[test]
fn node_does_not_wait_for_the_store_of_another_region() {
    let layout = Layout::of(
        include_str!("../../../../cluster-config/three-regions.toml"),
        3,
    )
    .unwrap();
    assert_eq!(
        layout.mounts,
        ["/etc/meson/data/3", "/var/lib/meson/store-us"].map(PathBuf::from)
    );
    assert_eq!((layout.stores.len(), layout.others.len()), (4, 6));
}
