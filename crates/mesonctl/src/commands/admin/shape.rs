//! `mesonctl cluster shape` and `apply`: print the nodes, groups, pools and stores of the cluster, and change them.

use std::path::PathBuf;
use std::time::Duration;

use meson_artifacts::StoreConfig;
use meson_core::definition::Replication;
use meson_protocol::api::{
    ClusterShape, Group, ShapeMember, ShapePlaces, ShapePlan, ShapePool, ShapeProgress, ShapeView,
    StoreView,
};
use meson_protocol::survival;
use serde::{Deserialize, Serialize};
use tokio::time::sleep;

use crate::api::client::Client;
use crate::failure::{Failure, from_toml};
use crate::output::show;

const PATH: &str = "/v1/cluster/shape";
const POLL: Duration = Duration::from_millis(250);
const CONTINUES: &str =
    "the change continues; to follow it, repeat this command with the URL of a node that stays";

#[derive(clap::Args)]
pub(crate) struct Apply {
    /// A configuration of mesond, or only its tables `cluster.member` and `cluster.group`.
    file: PathBuf,
    /// Print the moves, and change nothing.
    #[arg(long)]
    dry_run: bool,
    /// Let replicas with confined runs leave their regions, and retire a region whose store has confined files.
    #[arg(long)]
    unconfine: bool,
    /// Close the pools that the file leaves out, even if active runs or deployments need them.
    #[arg(long)]
    close_pools: bool,
    /// The regions without a member are lost. Give up their pools and stores that the file leaves out, and wait for no step and no copy.
    #[arg(long)]
    give_up: bool,
    /// Return when the change has begun.
    #[arg(long, conflicts_with = "dry_run")]
    no_wait: bool,
}

/// The part of a configuration of `mesond` that describes the shape.
#[derive(Serialize, Deserialize)]
struct File {
    #[serde(default, skip_serializing)]
    node: Node,
    #[serde(default)]
    cluster: Cluster,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pool: Vec<ShapePool>,
    #[serde(default, skip_serializing_if = "toml::Table::is_empty")]
    store: toml::Table,
}

#[derive(Default, Deserialize)]
struct Node {
    shards: Option<u16>,
}

#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
struct Cluster {
    group: Vec<Group>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    member: Vec<ShapeMember>,
    #[serde(flatten, skip_serializing)]
    others: toml::Table,
}

/// The other keys of `[cluster]`. Any further one may be a misspelled table of groups or members.
const OTHER_KEYS: [&str; 7] = [
    "certificates",
    "former_regions",
    "join",
    "listen",
    "repair",
    "routes",
    "timing",
];

/// In a printed shape, this key of `[store]` replaces the addresses. It has the region of the default store.
const DEFAULT_STORE: &str = "default";

/// Returns the regions of the stores in `[store]`, with the default first.
fn regions_of_stores(store: toml::Table) -> Result<Vec<String>, String> {
    if store.is_empty() {
        return Ok(Vec::new());
    }
    let (regional, own): (toml::Table, toml::Table) = store
        .into_iter()
        .partition(|(key, it)| key != "options" && it.is_table());
    // The error of the parser could show a credential.
    let config = |section: toml::Value| section.try_into::<StoreConfig>().ok();
    let default = match own.get(DEFAULT_STORE).and_then(toml::Value::as_str) {
        Some(region) => region.to_owned(),
        None => {
            let own = config(own.clone().into()).ok_or("[store] is invalid; give it a `url`, or name the region of the default store in `default`")?;
            let mut all = regional.clone().into_iter();
            let same = all.find(|(_, it)| config(it.clone()).is_some_and(|it| it.is_same(&own)));
            same.map(|(region, _)| region).unwrap_or_default()
        }
    };
    let mut regions = Vec::from_iter(regional.keys().filter(|it| **it != default).cloned());
    regions.insert(0, default);
    Ok(regions)
}

/// Returns the `[store]` of a printed shape.
fn store_sections(regions: &[String]) -> toml::Table {
    let mut store = toml::Table::new();
    if let Some(default) = regions.first() {
        store.insert(DEFAULT_STORE.to_owned(), default.clone().into());
    }
    for region in regions.iter().filter(|it| !it.is_empty()) {
        store.insert(region.clone(), toml::Table::new().into());
    }
    store
}

fn parse(text: &str) -> Result<ClusterShape, String> {
    let File {
        node,
        cluster,
        pool,
        store,
    } = from_toml(text)?;
    if let Some(key) = cluster
        .others
        .keys()
        .find(|it| !OTHER_KEYS.contains(&it.as_str()))
    {
        return Err(format!(
            "unknown key `{key}` in [cluster]; write [[cluster.group]] and [[cluster.member]]"
        ));
    }
    let groups =
        match node.shards {
            None => cluster.group,
            Some(shards) if cluster.group.is_empty() => {
                vec![Group::new("", Replication::Global, shards)]
            }
            Some(_) => return Err(
                "[[cluster.group]] sets the number of shards already; remove `shards` from [node]"
                    .to_owned(),
            ),
        };
    if groups.is_empty() && cluster.member.is_empty() && pool.is_empty() && store.is_empty() {
        return Err("it has no [[cluster.group]] and no [[cluster.member]]; begin with the output of `mesonctl cluster shape`".to_owned());
    }
    Ok(ClusterShape {
        members: cluster.member,
        groups,
        places: Some(ShapePlaces {
            pools: pool,
            stores: regions_of_stores(store)?,
        }),
    })
}

/// Prints the shape in the form that [`apply`] reads.
pub(crate) async fn print(client: &Client, json: bool) -> Result<(), Failure> {
    let view: ShapeView = client.get(PATH, &[]).await?;
    show::print(json, &view, |view| {
        // A coordinator without [cluster] has no address.
        let members = view.members.iter().filter(|it| !it.addr.is_empty());
        let cluster = Cluster {
            group: view.groups.clone(),
            member: members.cloned().collect(),
            ..Cluster::default()
        };
        let places = view.places.clone().unwrap_or_default();
        let file = File {
            node: Node::default(),
            cluster,
            store: store_sections(&places.stores),
            pool: places.pools,
        };
        let text = toml::to_string(&file).unwrap_or_default();
        let change = view
            .change
            .iter()
            .map(|it| format!("# A change is in progress: {}\n", step(it)));
        String::from_iter(change) + text.trim_end()
    })
}

/// Adds to the state of each store whether it is retired. Without a quick answer, the states stay as they are.
pub(crate) async fn mark_retired(client: &Client, stores: &mut [StoreView]) {
    if stores.len() > 1
        && let Some(ShapeView {
            places: Some(open),
            change: None,
            ..
        }) = client.try_get(PATH, Duration::from_secs(1)).await
    {
        for store in stores
            .iter_mut()
            .filter(|it| !open.stores.contains(&it.region))
        {
            store.state = format!("retired, {}", store.state);
        }
    }
}

/// Returns the present move of a change, with its number.
pub(crate) fn step(change: &ShapeProgress) -> String {
    format!("[{}/{}] {}", change.done + 1, change.moves, change.current)
}

pub(crate) async fn apply(client: &Client, options: &Apply, json: bool) -> Result<(), Failure> {
    let (file, waits) = (&options.file, !options.no_wait);
    let text = std::fs::read_to_string(file).map_err(|error| error.to_string());
    let shape = text.and_then(|text| parse(&text));
    let shape = shape
        .map_err(|problem| Failure::input(format!("cannot use {}: {problem}", file.display())))?;
    let path = format!(
        "{PATH}?dry_run={}&unconfine={}&close_pools={}&give_up={}",
        options.dry_run, options.unconfine, options.close_pools, options.give_up
    );
    let plan: ShapePlan = client.put_json(&path, &shape).await?;
    let kept = (shape.places.as_ref().zip(plan.places.as_ref()))
        .map(|(stated, open)| open.pools_omitted_by(stated));
    let rest = match kept.unwrap_or_default()[..] {
        [] => "",
        _ => ", but pools that the file leaves out stay open",
    };
    if shape.members.is_empty() {
        eprintln!("note: the file has no [[cluster.member]], so the nodes stay as they are");
    }
    if !plan.losses.is_empty() && !json {
        eprintln!("{}\n", survival::table(&plan.losses));
    }
    for warning in &plan.warnings {
        eprintln!("warning: {warning}");
    }
    let must_move = plan.must_move.join(", ");
    if !must_move.is_empty() {
        eprintln!(
            "warning: these workflows must move: {must_move}; deploy them again with the `region` or `pool` of an open pool"
        );
    }
    if let Some(change) = plan.change.filter(|_| waits) {
        eprintln!("the progress leaves out quick moves");
        follow(client, change).await?;
        if !must_move.is_empty() {
            eprintln!(
                "warning: unless you have moved them, these workflows now start no run: {must_move}; --dry-run checks them again"
            );
        }
    }
    show::print(json, &plan, |plan| match plan.change {
        None if plan.moves.is_empty() => format!("the cluster has this shape already{rest}"),
        None => format!("{}\nnothing was changed", plan.moves.join("\n")),
        Some(_) if waits => {
            format!("the cluster has the new shape{rest}; if nodes have left it, stop them")
        }
        Some(_) => "the change has begun; `mesonctl cluster status` shows its progress".to_owned(),
    })
}

/// Returns the progress of a change. `None`: the cluster has its shape.
fn progress(view: ShapeView, id: u64) -> Result<Option<ShapeProgress>, Failure> {
    let reason = match view.change.filter(|it| it.id == id) {
        Some(change) => return Ok(Some(change)),
        None if view.finished == id => return Ok(None),
        None if view.finished > id => "a later change has replaced this one",
        None => "the change was cancelled",
    };
    Err(Failure::RunFailed(format!(
        "{reason}; see `mesonctl cluster shape`"
    )))
}

/// Prints the progress of a change until it ends.
async fn follow(client: &Client, id: u64) -> Result<(), Failure> {
    let client = client.patient(CONTINUES.to_owned());
    let mut last = ShapeProgress::default();
    loop {
        let Some(change) = progress(client.get(PATH, &[]).await?, id)? else {
            return Ok(());
        };
        if change.current != last.current {
            eprintln!("{}", step(&change));
        }
        if let Some(problem) = change
            .problem
            .as_ref()
            .filter(|_| change.problem != last.problem)
        {
            eprintln!("  waiting: {problem}");
        }
        last = change;
        sleep(POLL).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn end_of_a_later_change_is_not_a_success() {
        let view = |finished| ShapeView {
            members: Vec::new(),
            retired: [].into(),
            groups: Vec::new(),
            change: None,
            finished,
            places: None,
        };
        let succeeds = [3, 5, 8].map(|it| progress(view(it), 5).is_ok());
        assert_eq!(succeeds, [false, true, false]);
    }

    #[test]
    fn shipped_files_are_shapes() {
        let regions = parse(include_str!(
            "../../../../../cluster-config/three-regions.toml"
        ))
        .unwrap();
        assert_eq!((regions.members.len(), regions.groups.len()), (7, 7));
        assert_eq!(regions.groups[1].witnesses, [7].into());
        let three = parse(include_str!(
            "../../../../../cluster-config/three-nodes.toml"
        ))
        .unwrap();
        assert_eq!(three.groups, [Group::new("", Replication::Global, 8)]);
        assert_eq!(
            (&*three.members[2].region, &*three.members[2].zone),
            ("local", "c")
        );
    }

    #[test]
    fn default_store_is_first_in_files_and_printed_shapes() {
        for (url, expected) in [("b", vec!["us", "eu"]), ("c", vec!["", "eu", "us"])] {
            let text = format!("[store]\nurl = '{url}'\neu.url = 'a'\nus.url = 'b'");
            let stores = parse(&text).unwrap().places.unwrap().stores;
            assert_eq!(stores, expected);
            assert_eq!(
                regions_of_stores(store_sections(&stores)).unwrap(),
                expected
            );
        }
    }

    #[test]
    fn misspelled_keys_are_refused() {
        let group = "[[cluster.group]]\nreplication = 'global'\nshards = 2\n";
        let member = "[[cluster.member]]\nid = 1\naddr = 'a:1'\n";
        parse(&format!("[cluster]\nrepair = false\n{member}")).unwrap();
        for (text, reason) in [
            (format!("{group}replica = 3"), "unknown field `replica`"),
            (group.replace("cluster.", ""), "it has no [[cluster.group]]"),
            (
                member.to_owned() + &group.replace("group", "groups"),
                "unknown key `groups` in [cluster]",
            ),
        ] {
            let problem = parse(&text).unwrap_err();
            assert!(problem.contains(reason), "{problem}");
        }
        let problem = parse("[store]\noptions = { key = hunter2 }").unwrap_err();
        assert!(
            problem.starts_with("line 2") && !problem.contains("hunter2"),
            "{problem}"
        );
    }
}
