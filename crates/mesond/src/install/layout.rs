//! Reads the paths and the members in a configuration. The whole file can only be read when its user and its keys exist.

use std::path::PathBuf;

use toml::{Table, Value};

use super::installed;

#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Layout {
    pub(super) data: PathBuf,
    /// The folders of stores, and the spools of the pools that this node can lead.
    pub(super) stores: Vec<PathBuf>,
    pub(super) spools: Vec<PathBuf>,
    /// The node should not start without these. The store of another region is not among them.
    pub(super) mounts: Vec<PathBuf>,
    /// The URLs of the other members.
    pub(super) others: Vec<String>,
}

fn text<'v>(table: &'v Value, key: &str) -> Option<&'v str> {
    table.get(key)?.as_str()
}

fn list(value: Option<&Value>) -> &[Value] {
    value.and_then(Value::as_array).map_or(&[], Vec::as_slice)
}

impl Layout {
    pub(super) fn of(configuration: &str, node: u64) -> Result<Self, String> {
        let file = configuration
            .parse::<Table>()
            .map_err(|error| format!("invalid configuration: {}", error.message()))?;
        let data = file
            .get("node")
            .and_then(|it| text(it, "data"))
            .ok_or("the configuration has no `data` in [node]")?;
        let members = list(file.get("cluster").and_then(|it| it.get("member")));
        let is_own =
            |member: &&Value| member.get("id").and_then(Value::as_integer) == node.try_into().ok();
        let region = members
            .iter()
            .find(is_own)
            .and_then(|it| text(it, "region"))
            .unwrap_or("local");
        let folder =
            |store: &Value| Some(PathBuf::from(text(store, "url")?.strip_prefix("file://")?));
        let default = file.get("store");
        let regional = default
            .and_then(Value::as_table)
            .into_iter()
            .flat_map(Table::values);
        let near = default
            .and_then(|it| it.get(region))
            .or(default)
            .and_then(folder);
        let pools = list(file.get("pool"))
            .iter()
            .filter(|it| text(it, "region").is_none_or(|it| it == region));
        let spools = Vec::from_iter(pools.filter_map(|it| text(it, "spool")).map(installed));
        let data = installed(&data.replace("{node}", &node.to_string()));
        let others = members
            .iter()
            .filter(|it| !is_own(it))
            .filter_map(|it| text(it, "http"));
        Ok(Self {
            stores: default
                .into_iter()
                .chain(regional)
                .filter_map(folder)
                .collect(),
            mounts: [data.clone()]
                .into_iter()
                .chain(near)
                .chain(spools.clone())
                .collect(),
            others: others.map(str::to_owned).collect(),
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
