//! `mesonctl cluster shape` and `apply`: print the nodes and groups of the cluster, and change them.

use std::path::Path;
use std::time::Duration;

use meson_core::definition::Replication;
use meson_protocol::api::{
    ClusterShape, Group, ReshapeOptions, ShapeMember, ShapePlan, ShapeProgress, ShapeView,
};
use serde::{Deserialize, Serialize};
use tokio::time::{Instant, sleep};

use crate::api::client::Client;
use crate::failure::Failure;
use crate::output::show;

const PATH: &str = "/v1/cluster/shape";
const POLL: Duration = Duration::from_millis(250);
/// The command stops following a change if no coordinator answers for this time. A restart is shorter.
const GIVE_UP_AFTER: Duration = Duration::from_secs(120);

const NO_ANSWER: &str = "no answer; if this node has left the cluster, repeat the command with the URL of a node that stays";

/// The part of a configuration of `mesond` that describes the shape.
#[derive(Serialize, Deserialize)]
struct File {
    #[serde(default, skip_serializing)]
    node: Node,
    #[serde(default)]
    cluster: Cluster,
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
const OTHER_KEYS: [&str; 5] = ["certificates", "join", "listen", "routes", "timing"];

fn parse(text: &str) -> Result<ClusterShape, String> {
    let File { node, cluster } = toml::from_str(text).map_err(|error| error.to_string())?;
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
    if groups.is_empty() && cluster.member.is_empty() {
        return Err("it has no [[cluster.group]] and no [[cluster.member]]; begin with the output of `mesonctl cluster shape`".to_owned());
    }
    Ok(ClusterShape {
        members: cluster.member,
        groups,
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
        let node = Node::default();
        let text = toml::to_string(&File { node, cluster }).unwrap_or_default();
        let change = view
            .change
            .iter()
            .map(|it| format!("# A change is in progress: {}\n", step(it)));
        String::from_iter(change) + text.trim_end()
    })
}

/// Returns the present move of a change, with its number.
pub(crate) fn step(change: &ShapeProgress) -> String {
    format!("[{}/{}] {}", change.done + 1, change.moves, change.current)
}

pub(crate) async fn apply(
    client: &Client,
    file: &Path,
    ReshapeOptions { dry_run, unconfine }: ReshapeOptions,
    waits: bool,
    json: bool,
) -> Result<(), Failure> {
    let text = std::fs::read_to_string(file).map_err(|error| error.to_string());
    let shape = text.and_then(|text| parse(&text));
    let shape = shape
        .map_err(|problem| Failure::input(format!("cannot use {}: {problem}", file.display())))?;
    let plan: ShapePlan = client
        .put_json(
            &format!("{PATH}?dry_run={dry_run}&unconfine={unconfine}"),
            &shape,
        )
        .await?;
    if shape.members.is_empty() {
        eprintln!("note: the file has no [[cluster.member]], so the nodes stay as they are");
    }
    for warning in &plan.warnings {
        eprintln!("warning: {warning}");
    }
    if let Some(change) = plan.change.filter(|_| waits) {
        follow(client, change).await?;
    }
    show::print(json, &plan, |plan| match plan.change {
        None if plan.moves.is_empty() => "the cluster has this shape already".to_owned(),
        None => format!("{}\nnothing was changed", plan.moves.join("\n")),
        Some(_) if waits => {
            "the cluster has the new shape; if nodes have left it, stop them".to_owned()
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
    let (mut last, mut answered) = (ShapeProgress::default(), Instant::now());
    loop {
        match client.get::<ShapeView>(PATH, &[]).await {
            Ok(view) => {
                let Some(change) = progress(view, id)? else {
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
                (last, answered) = (change, Instant::now());
            }
            Err(Failure::Unreachable(reason)) if answered.elapsed() > GIVE_UP_AFTER => {
                return Err(Failure::unreachable(format!(
                    "{reason}\nhelp: the change goes on; to follow it, repeat this command with the URL of a node that stays"
                )));
            }
            Err(Failure::Unreachable(_)) if last.problem.as_deref() != Some(NO_ANSWER) => {
                eprintln!("  waiting: {}", last.problem.insert(NO_ANSWER.to_owned()));
            }
            Err(Failure::Unreachable(_)) => {}
            Err(other) => return Err(other),
        }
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
            groups: Vec::new(),
            change: None,
            finished,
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
    fn misspelled_keys_are_refused() {
        let group = "[[cluster.group]]\nreplication = 'global'\nshards = 2\n";
        let member = "[[cluster.member]]\nid = 1\naddr = 'a:1'\n";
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
    }
}
