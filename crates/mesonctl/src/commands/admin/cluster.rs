//! `mesonctl cluster`: shows the cluster, and changes its members and leaders.

use std::time::Duration;

use meson_protocol::api::{ClusterView, JoinNode, TransferShard, UpgradedCluster};
use serde_json::Value;

use crate::api::client::Client;
use crate::commands::admin::{drain, pool, prepare, shape, verify};
use crate::failure::Failure;
use crate::output::{show, terminal};

/// Time limit for adding a node, which first receives a copy of all data. The coordinator ends the request
/// earlier if the copy makes no progress.
const JOIN_TIMEOUT: Duration = Duration::from_secs(24 * 3_600);

#[derive(clap::Subcommand)]
pub(crate) enum ClusterCommand {
    /// Write the settings, the keys, your context, and a file for each machine of a cluster. `mesond install` reads such a file.
    ///
    /// Repeat it to add or replace a machine, or after you have edited `cluster.toml`. It replaces no keys.
    Prepare(Box<prepare::Options>),
    /// Show coordinators, shards and pools.
    Status,
    /// Check the files of all coordinators, and compare the replicas of all shards. --timeout does not limit that.
    ///
    /// Exit codes: 0 all data is intact, 1 data is damaged, 3 some data was not checked.
    Verify,
    /// Print the nodes and the groups of shards, in the form that `apply` reads.
    Shape,
    /// Give the cluster the nodes and the groups of shards in a file, while it works. The change continues without this command.
    Apply(shape::Apply),
    /// End the change that `apply` has begun. Its finished moves stay.
    Cancel,
    /// Move the leadership of a shard to another coordinator.
    Transfer {
        /// Shard number.
        shard: u16,
        /// Node number of the coordinator.
        node: u64,
    },
    /// Finish an upgrade, when all coordinators run the new release. Afterwards no coordinator can go back to
    /// the previous release.
    Upgrade,
    /// Move all shard leadership off a coordinator before you stop it. A restart ends the drain. Fails if a shard needs it
    /// for its majority.
    Drain {
        /// Node number of the coordinator.
        node: u64,
        /// End the drain without a restart.
        #[arg(long)]
        off: bool,
        /// Wait until each shard keeps its majority without the coordinator. --timeout does not limit that.
        #[arg(long, conflicts_with = "off")]
        wait: bool,
    },
    /// Add a coordinator that runs with `join = true`. It first copies all data; --timeout does not limit
    /// that.
    Join {
        /// Node number. Use one that this cluster never had.
        node: u64,
        /// Address for other coordinators, as in the new node's configuration.
        #[arg(long, value_name = "HOST:PORT")]
        addr: String,
        /// URL of its HTTP API.
        #[arg(long, value_name = "URL", default_value = "")]
        http: String,
        /// Region of the coordinator. Default: the one in its configuration.
        #[arg(long, default_value = "")]
        region: String,
        /// Zone of the coordinator within its region.
        #[arg(long, default_value = "")]
        zone: String,
    },
    /// Remove a coordinator permanently. No other coordinator can use its node number.
    Remove {
        /// Node number of the coordinator.
        node: u64,
    },
}

pub(crate) async fn run(
    command: ClusterCommand,
    client: &Client,
    json: bool,
) -> Result<(), Failure> {
    // Scripts use the exit code.
    let report = |text: String| {
        if !json {
            println!("{text}");
        }
    };
    match command {
        ClusterCommand::Status => {
            let mut cluster = client.cluster().await?;
            let (pools, dangers) =
                tokio::join!(pool::list(client), drain::warnings(client, &cluster));
            let pools = pools?;
            cluster.problems.extend(dangers?);
            let mut all = serde_json::to_value(&cluster).unwrap_or_default();
            all["pools"] = serde_json::to_value(&pools).unwrap_or_default();
            if !json {
                shape::mark_retired(client, &mut cluster.stores).await;
            }
            return show::print(json, &all, |_| {
                format!(
                    "{}{}\n\n{}",
                    show::cluster(&cluster),
                    remarks(&cluster),
                    pool::text(&pools)
                )
            });
        }
        ClusterCommand::Prepare(_) => unreachable!("it needs no client, so `run` has it"),
        ClusterCommand::Verify => return verify::run(client, json).await,
        ClusterCommand::Shape => return shape::print(client, json).await,
        ClusterCommand::Apply(options) => return shape::apply(client, &options, json).await,
        ClusterCommand::Cancel => {
            let _: Value = client.delete("/v1/cluster/shape/change").await?;
            report("no change is in progress any more".to_owned());
        }
        ClusterCommand::Upgrade => {
            let upgraded: UpgradedCluster = client.post("/v1/cluster/upgrade", &()).await?;
            return show::print(json, &upgraded, |upgraded| {
                format!(
                    "the upgrade is finished: cluster version {}",
                    upgraded.version
                )
            });
        }
        ClusterCommand::Transfer { shard, node } => {
            let path = format!("/v1/cluster/shards/{shard}/transfer");
            let _: Value = client.post(&path, &TransferShard { to: node }).await?;
            report(format!("node {node} leads shard {shard}"));
        }
        ClusterCommand::Drain {
            node, off: true, ..
        } => {
            drain::set(client, node, false).await?;
            report(format!("node {node} can lead shards again"));
        }
        ClusterCommand::Drain { node, wait, .. } => {
            drain::run(client, node, wait).await?;
            report(format!("node {node} leads no shards: you can stop it"));
        }
        ClusterCommand::Join {
            node,
            addr,
            http,
            region,
            zone,
        } => {
            let member = JoinNode {
                addr,
                http,
                region,
                zone,
            };
            // Selects a coordinator that responds, because the slow request is not retried elsewhere.
            let _: ClusterView = client.get("/v1/cluster", &[]).await?;
            let slow = client.for_slow_requests(JOIN_TIMEOUT)?;
            let _: Value = slow.put_json(&node_path(node), &member).await?;
            report(format!("node {node} is a member of all its shards"));
        }
        ClusterCommand::Remove { node } => {
            let cluster: ClusterView = client.get("/v1/cluster", &[]).await?;
            // Other nodes get copies of its replicas first.
            let copies = cluster.groups.iter().any(|it| it.replicas.is_some());
            let slow = copies
                .then(|| client.for_slow_requests(JOIN_TIMEOUT))
                .transpose()?;
            let _: Value = slow
                .as_ref()
                .unwrap_or(client)
                .delete(&node_path(node))
                .await?;
            report(format!(
                "node {node} is removed: stop it, and do not use its number again"
            ));
        }
    }
    Ok(())
}

/// Returns the progress of a change, and the problems of the shape.
fn remarks(cluster: &ClusterView) -> String {
    let change = cluster.change.iter().map(|change| {
        let problem = change.problem.iter().map(|it| format!("\nwaiting: {it}"));
        format!(
            "the shape is changing: {}{}",
            shape::step(change),
            String::from_iter(problem)
        )
    });
    let all = change.chain(cluster.problems.iter().cloned());
    terminal::wrap(&String::from_iter(all.map(|it| format!("\n\n{it}"))))
}

fn node_path(node: u64) -> String {
    format!("/v1/cluster/nodes/{node}")
}
