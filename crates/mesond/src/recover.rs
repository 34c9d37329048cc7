//! `mesond recover`: lets shards continue from a surviving replica, after their majority is lost for good.
//!
//! The command runs on a stopped node. It connects to the other members in its place, and compares their logs with its own.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use anyhow::Context;
use clap::Args;
use meson_consensus::{Members, NodeId, OfflineReplicas, OpenError, ShardId};
use meson_engine::error::listed;
use meson_engine::{Coordinators, Layout, Remedy, ShardMachine, Survey};
use tokio::time::{Instant, sleep};

use crate::certificates::Certificates;
use crate::claim::Claim;
use crate::cluster::ClusterNode;
use crate::config::{Config, ConfigError};
use crate::notes::Notes;
use crate::{Configuration, takeover, topology};

/// The lost nodes must be silent for this time.
const SILENT_FOR: Duration = Duration::from_secs(5);
/// The other nodes must answer within this time.
const ANSWER_WITHIN: Duration = Duration::from_secs(20);
const PAUSE: Duration = Duration::from_millis(250);

#[derive(Args)]
pub(crate) struct Options {
    #[command(flatten)]
    file: Configuration,
    /// The nodes that will never return. All other nodes must run, except this one.
    #[arg(
        long,
        required = true,
        value_delimiter = ',',
        value_name = "NUMBER,NUMBER…"
    )]
    lost: Vec<u64>,
    /// Show what would happen, and change nothing.
    #[arg(long)]
    dry_run: bool,
}

fn refused(reason: impl std::fmt::Display) -> anyhow::Error {
    ConfigError::Argument(format!("cannot recover: {reason}")).into()
}

pub(crate) async fn run(options: Options) -> anyhow::Result<()> {
    let config = Config::read(&options.file.config, options.file.node)?;
    let (own, data) = (NodeId::new(config.node.id), &config.node.data);
    let open = || {
        let (topology, raft) = topology::of_node(&config)?;
        let replicas = OfflineReplicas::open(&data.join("shards"), &raft, Arc::new(ShardMachine))?;
        anyhow::Ok((topology, replicas))
    };
    let (topology, replicas) = match open() {
        Err(error) if matches!(error.downcast_ref(), Some(OpenError::Locked { .. })) => {
            return Err(refused(format!("node {own} is running; stop it first")));
        }
        opened => opened?,
    };
    let shards = (0..topology.created_shards()).map(ShardId::new);
    let (logs, members): (Vec<_>, Vec<_>) = shards
        .clone()
        .map(|it| replicas.log(it))
        .collect::<Result<_, _>>()?;
    let mut members: Members = members.into_iter().flatten().collect();
    members.retain(|node, _| !topology.removed().contains(node));
    topology.set_folders(&mut members);
    let mut notes = Notes::read(data)?;
    // The same command on another survivor may have removed them. The stored topology learns that last.
    let stated = config.cluster.iter().flat_map(|it| &it.members);
    let mut former = topology.removed().clone();
    former.extend(
        stated
            .map(|it| NodeId::new(it.id))
            .filter(|it| !members.contains_key(it)),
    );
    let is_gone = |node: &u64| notes.lost.contains(node) || former.contains(&NodeId::new(*node));
    for node in options.lost.iter().copied().map(NodeId::new) {
        if node == own || !(members.contains_key(&node) || is_gone(&node.get())) {
            let others = listed(members.keys().filter(|it| **it != own));
            return Err(refused(format!(
                "node {node} in --lost is not one of the other members, which are {others}"
            )));
        }
    }
    let is_repeated = options.lost.iter().all(is_gone);
    notes.lost.extend(&options.lost);
    let lost: BTreeSet<_> = notes.lost.iter().copied().map(NodeId::new).collect();
    let survey = survey(&config, Survey::new(own, logs), &members, &lost).await?;
    let mut plan: BTreeMap<Remedy, Vec<ShardId>> = BTreeMap::new();
    for shard in shards {
        let mut without = lost.clone();
        without.extend(topology.awaiting_repair(shard).filter(|it| *it != own));
        plan.entry(survey.remedy(shard, &without))
            .or_default()
            .push(shard);
    }
    if plan.keys().all(|it| *it == Remedy::Nothing) {
        if is_repeated {
            println!("the recovery is done already");
            return Ok(());
        }
        return Err(refused(
            "each shard has a majority without these nodes; start this node, and use `mesonctl cluster remove`",
        ));
    }
    for (remedy, shards) in &plan {
        println!("shards {}: {}", listed(shards), describe(remedy));
    }
    if options.dry_run {
        println!("nothing was changed");
        return Ok(());
    }

    notes.write(data)?;
    let mut recovered = BTreeSet::new();
    for (remedy, shards) in plan {
        let mut voters = members.clone();
        match remedy {
            Remedy::Continue(left) => voters.retain(|node, _| left.contains(node)),
            Remedy::BeginEmpty => voters.retain(|node, _| *node == own),
            Remedy::Nothing | Remedy::Elsewhere(_) => continue,
        }
        for shard in shards {
            replicas
                .force_voters(shard, &voters)
                .await
                .with_context(|| format!("cannot recover shard {shard}"))?;
            recovered.insert(shard);
        }
    }
    if let Err(error) = update_store(&config, topology.layout(), &replicas, &recovered).await {
        eprintln!(
            "warning: cannot update the store: {error:#}; a step that runs again may show the log of its lost execution"
        );
    }
    println!(
        "nodes {} can never return, and this node can start",
        listed(&lost)
    );
    Ok(())
}

fn describe(remedy: &Remedy) -> String {
    match remedy {
        Remedy::Nothing => "have a majority, and lose nothing".to_owned(),
        Remedy::Continue(voters) => format!(
            "continue on nodes {}; commits that only the lost nodes had are missing, so the last runs may be gone and steps may run again",
            listed(voters)
        ),
        Remedy::Elsewhere(node) => {
            format!("node {node} has the most complete replica; run this command there next")
        }
        Remedy::BeginEmpty => {
            "no replica has survived, so they begin empty and all their runs are gone".to_owned()
        }
    }
}

/// Adds the logs of all other survivors. Fails if one of them is silent, or if a lost node is not.
async fn survey(
    config: &Config,
    mut survey: Survey,
    members: &Members,
    lost: &BTreeSet<NodeId>,
) -> anyhow::Result<Survey> {
    let secret = meson_protocol::secret::read_or_create(&config.secret_file()?, rand::random())?;
    let (Some(cluster), Some(identity)) = (
        &config.cluster,
        Certificates::load(config, &secret)?.identity(),
    ) else {
        return Err(refused("the configuration has no [cluster]"));
    };
    let member = ClusterNode::join_mesh(
        config,
        cluster,
        identity,
        members.clone(),
        BTreeSet::new(),
        None,
    )?;
    let (link, began) = (member.link(), Instant::now());
    let mut silent: Vec<_> = members
        .keys()
        .filter(|it| it.get() != config.node.id && !lost.contains(it))
        .copied()
        .collect();
    let outcome = loop {
        silent = survey.ask(&*link, silent).await;
        if let Some(alive) = link
            .links()
            .iter()
            .find(|it| lost.contains(&it.node) && it.round_trip.is_some())
        {
            break Err(refused(format!(
                "node {} is running; take it out of --lost",
                alive.node
            )));
        }
        if silent.is_empty() && began.elapsed() > SILENT_FOR {
            break Ok(survey);
        }
        if began.elapsed() > ANSWER_WITHIN {
            break Err(refused(format!(
                "these nodes do not answer: {}; start them with this release, or add them to --lost",
                listed(&silent)
            )));
        }
        sleep(PAUSE).await;
    };
    member.leave().await;
    outcome
}

async fn update_store(
    config: &Config,
    layout: &Layout,
    replicas: &OfflineReplicas,
    recovered: &BTreeSet<ShardId>,
) -> anyhow::Result<()> {
    let claim = Claim::new(config, config.open_stores()?)?;
    anyhow::ensure!(!claim.notes.is_drill, "this node is a drill");
    // The store of a lost region must not keep the others from their update.
    let mut result = Ok(());
    for store in claim.stores.all() {
        let update = async {
            if let Some(mut marker) = claim.stores.ask(store, store.blobs.marker()).await? {
                anyhow::ensure!(
                    claim.matches(&marker),
                    "the {} belongs to another cluster",
                    store.name()
                );
                marker.retired.extend(&claim.notes.lost);
                store.blobs.replace_marker(&marker).await?;
            }
            takeover::move_lost_logs(
                &store.blobs,
                layout,
                replicas,
                recovered,
                SystemTime::UNIX_EPOCH,
            )
            .await
        };
        result = update.await.and(result);
    }
    result
}
