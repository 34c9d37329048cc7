//! Decides with which groups and shards a node opens its data. The configuration counts only until the cluster has a topology.

use std::collections::BTreeSet;

use anyhow::Context;
use meson_artifacts::Stores;
use meson_consensus::{ClusterId, ConsensusNode, NodeId, Options, ShardId};
use meson_engine::{ShardKey, Topology};
use meson_protocol::api::{Loss, ShapePlaces, ShapePool};
use meson_protocol::survival::Missing;

use crate::config::{Config, ConfigError};

/// Returns the topology of a new cluster with this configuration, and the options that create its shards.
pub(crate) fn configured(config: &Config) -> anyhow::Result<(Topology, Options)> {
    let layout = config.layout().map_err(anyhow::Error::msg)?;
    let (cluster, own) = (
        ClusterId::new(&config.node.cluster),
        NodeId::new(config.node.id),
    );
    let mut options = Options::single(cluster, own, layout.shards());
    if let Some(cluster) = &config.cluster {
        options.members = cluster.members();
    }
    let topology;
    (topology, options.voters) = Topology::found(layout, &options.members);
    Ok((topology, options))
}

/// Returns the topology in the data folder. Fails if the configuration gives one of its groups another size.
fn stored(config: &Config) -> anyhow::Result<Option<Topology>> {
    let stored = Topology::read(&config.node.data)?.filter(Topology::is_stored);
    if let (Some(stored), Some(groups)) = (&stored, config.stated_groups()) {
        let sizes = stored.layout().check_sizes(&groups);
        sizes.map_err(|problem| {
            ConfigError::Argument(format!("cannot use the configuration: {problem}"))
        })?;
    }
    Ok(stored)
}

/// Checks the groups with which a node would start, and changes nothing.
pub(crate) fn check(config: &Config) -> anyhow::Result<()> {
    if stored(config)?.is_some() {
        return Ok(());
    }
    let (topology, options) = configured(config)?;
    let shared = options
        .voters
        .get(&topology.layout().shard_of(&ShardKey::cluster()));
    anyhow::ensure!(
        shared.is_none_or(|it| it.len() == options.members.len()),
        "the first group has the data that all nodes need, but some have no replica of it; set its `replication` to \"global\""
    );
    Ok(())
}

/// Returns a problem for each open pool and store of the shape that the configuration lacks.
pub(crate) fn missing_places(config: &Config, stores: &Stores) -> Vec<String> {
    // `check` reports a topology that cannot be read.
    let Ok(Some(topology)) = stored(config) else {
        return Vec::new();
    };
    topology.missing_places(pools(config), stores)
}

fn pools(config: &Config) -> Vec<ShapePool> {
    let pools = config.pools.iter().map(|it| ShapePool {
        name: it.name().to_owned(),
        region: it.region().to_owned(),
    });
    pools.collect()
}

pub(crate) fn places(config: &Config) -> ShapePlaces {
    ShapePlaces {
        pools: pools(config),
        stores: config.store.regions(),
    }
}

/// Returns what stops without each part of a new cluster with this configuration. Empty: it lists no other node.
pub(crate) fn losses(config: &Config) -> Vec<Loss> {
    match configured(config) {
        Ok((topology, options)) if options.members.len() > 1 => {
            let (members, voters) = (&options.members, options.voters.values());
            meson_engine::losses(
                topology.layout(),
                members,
                voters,
                places(config),
                config.pool_addresses(),
                Missing::default(),
            )
        }
        _ => Vec::new(),
    }
}

/// Returns the topology of a stopped node, and the options that open its shards. Adds new shards to its data folder.
pub(crate) fn of_node(config: &Config) -> anyhow::Result<(Topology, Options)> {
    let (configured, mut options) = configured(config)?;
    let data = &config.node.data;
    let Some(stored) = stored(config)? else {
        return Ok((configured, options));
    };
    options.shards = stored.shards_to_open();
    if !ConsensusNode::is_new(data.join("shards")) {
        let opened = ConsensusNode::add_shards(data.join("shards"), &options);
        options.shards = opened.with_context(|| format!("cannot open {}", data.display()))?;
    }
    // The change that adds a shard names its first voters.
    for shard in stored.layout().founding_shards()..options.shards {
        options.voters.insert(ShardId::new(shard), BTreeSet::new());
    }
    Ok((stored, options))
}

/// Fails if a topology that comes from the configuration would hide data of this node.
pub(crate) async fn check_data(
    topology: &Topology,
    consensus: &ConsensusNode,
) -> anyhow::Result<()> {
    if !topology.is_stored()
        && let Some(hidden) = topology.layout().hidden_in(consensus).await?
    {
        consensus.shutdown().await;
        return Err(ConfigError::Argument(format!(
            "cannot use the configuration: with its groups of shards, {hidden} could not be found; restore the former groups, and change them with `mesonctl cluster apply`"
        ))
        .into());
    }
    Ok(())
}
