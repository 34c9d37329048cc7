//! `[cluster]`: members, shard groups and Raft timing.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

use meson_consensus::{Member, Members, NodeId, Timing};
use meson_core::definition::Replication;
use meson_engine::{Group, ShapeError, check_groups, check_members};
use meson_protocol::api::is_host_and_port;
use serde::{Deserialize, Serialize};

use super::problem::Problem;

/// The cluster. Without this section, the coordinator is a cluster with one node.
#[derive(Debug, Clone, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub(crate) struct Cluster {
    /// Address and UDP port for connections from other coordinators. Default: from `addr` of this node's
    /// `[[cluster.member]]`.
    #[serde(default)]
    pub(crate) listen: String,
    /// Folder with the certificates: a copy of the folder `coordinators` that `mesonctl certs init` creates.
    pub(crate) certificates: PathBuf,
    /// `true`: a node without data never begins a new cluster, but waits for `mesonctl cluster apply` or `join`. It has
    /// no effect on a node with data.
    #[serde(default)]
    pub(crate) join: bool,
    /// `false`: a node whose data is lost, damaged or old stays out of service, instead of copying the data of the others.
    #[serde(default = "super::pool_keys::yes")]
    pub(crate) repair: bool,
    /// Regions without a member and a pool, whose `[store.REGION]` stays in use.
    #[serde(default)]
    pub(crate) former_regions: Vec<String>,
    #[serde(default)]
    pub(crate) timing: RaftTiming,
    /// Addresses at which this node reaches others, if they differ from `addr`, for example behind a NAT. The
    /// keys are node numbers: `{ 2 = "10.1.0.2:7071" }`.
    #[serde(default)]
    pub(crate) routes: BTreeMap<String, String>,
    /// Groups of shards, for clusters in several regions. Without groups, all nodes have a replica of every
    /// shard. They found a cluster. Later, only `mesonctl cluster apply` changes them.
    #[serde(default, rename = "group")]
    pub(crate) groups: Vec<GroupEntry>,
    /// The members. A new cluster needs the same list on all of them. Later, the cluster keeps its own list, and
    /// [follows a new `addr`](../operations/nodes.md#change-addresses). A node that joins needs none.
    #[serde(default, rename = "member")]
    pub(crate) members: Vec<MemberEntry>,
}

#[derive(Debug, Clone, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub(crate) struct MemberEntry {
    /// Node number, from 1. Never use the number of a removed node again.
    pub(crate) id: u64,
    /// Address and UDP port at which other coordinators reach the node, like `"10.0.0.1:7071"`.
    pub(crate) addr: String,
    /// URL of the node's HTTP API, like `"https://10.0.0.1:7070"`.
    #[serde(default)]
    pub(crate) http: String,
    /// Region of the node.
    #[serde(default = "super::local")]
    pub(crate) region: String,
    /// Zone of the node within its region.
    #[serde(default)]
    pub(crate) zone: String,
}

#[derive(Debug, Clone, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub(crate) struct GroupEntry {
    /// Region whose nodes lead these shards while they are available. Default: any region.
    #[serde(default)]
    home: String,
    /// `regional`: the nodes of the home region have replicas, so the shards survive the loss of a node.
    /// `global`: all nodes have replicas, so the shards survive the loss of a region with less than half of them.
    #[cfg_attr(test, schemars(with = "String", extend("enum" = ["regional", "global"])))]
    replication: Replication,
    /// Number of shards.
    shards: u16,
    /// Number of replicas of each shard, with those on witnesses. They are spread over regions, zones and nodes. Default:
    /// one on each of these nodes.
    replicas: Option<u16>,
    /// Node numbers of witnesses: nodes in other regions that also have replicas of a `regional` group. With
    /// a witness, a region with two nodes survives the loss of one.
    #[serde(default)]
    witnesses: BTreeSet<u64>,
}

/// Raft timing. The defaults are for one network. In several regions, `election_min_ms` must be at least five
/// times the longest round trip, and `heartbeat_ms` a fifth of that.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields, default)]
pub(crate) struct RaftTiming {
    /// Interval of heartbeats from a leader to its followers.
    heartbeat_ms: u64,
    /// Minimum time without a heartbeat before a follower starts an election.
    election_min_ms: u64,
    /// Maximum time without a heartbeat before a follower starts an election.
    election_max_ms: u64,
}

impl Default for RaftTiming {
    fn default() -> Self {
        let lan = Timing::lan();
        let ms = |duration: Duration| u64::try_from(duration.as_millis()).unwrap_or(u64::MAX);
        Self {
            heartbeat_ms: ms(lan.heartbeat),
            election_min_ms: ms(lan.election_min),
            election_max_ms: ms(lan.election_max),
        }
    }
}

/// Returns the address to listen on for a given address or URL: the same address if it has an IP address, or
/// its port on all addresses if it has a host name.
pub(super) fn listen_at(address: &str) -> String {
    let (_, address) = address.split_once("://").unwrap_or(("", address));
    let address = address.trim_end_matches('/');
    if address.parse::<SocketAddr>().is_ok() {
        return address.to_owned();
    }
    match address.rsplit_once(':') {
        Some((_, port)) => format!("0.0.0.0:{port}"),
        None => String::new(),
    }
}

impl Cluster {
    pub(crate) fn own(&self, id: u64) -> Option<&MemberEntry> {
        self.members.iter().find(|member| member.id == id)
    }

    /// Returns the key and the problem of an invalid value. `own`: number of this node.
    pub(super) fn check(&self, own: u64) -> Result<(), Problem> {
        let problem = |error: ShapeError| (error.key, error.to_string());
        let members = check_members(self.listed()).map_err(problem)?;
        if !members.contains_key(&NodeId::new(own)) && !self.join {
            return Err((
                "cluster.member",
                format!(
                    "this node ({own}) is not among them: add it, or write `join = true` to join an existing cluster"
                ),
            ));
        }
        if self.listen.parse::<SocketAddr>().is_err() {
            return Err((
                "cluster.listen",
                format!(
                    "invalid address {:?}: write it like \"0.0.0.0:7071\"",
                    self.listen
                ),
            ));
        }
        check_groups(&self.groups(), (!self.join).then_some(&members)).map_err(problem)?;
        for (node, addr) in &self.routes {
            if node.parse::<u64>().is_err() {
                return Err(("cluster.routes", format!("invalid node number {node:?}")));
            }
            if !is_host_and_port(addr) {
                return Err((
                    "cluster.routes",
                    format!("invalid address {addr:?}: write host:port"),
                ));
            }
        }
        let RaftTiming {
            heartbeat_ms,
            election_min_ms,
            election_max_ms,
        } = self.timing;
        if heartbeat_ms == 0 || 2 * heartbeat_ms > election_min_ms {
            return Err((
                "cluster.timing.heartbeat_ms",
                format!(
                    "{heartbeat_ms} is not between 1 and half of election_min_ms ({election_min_ms}): one lost heartbeat must not start an election"
                ),
            ));
        }
        if election_min_ms >= election_max_ms {
            return Err((
                "cluster.timing.election_max_ms",
                format!(
                    "{election_max_ms} is not greater than election_min_ms ({election_min_ms})"
                ),
            ));
        }
        Ok(())
    }

    /// Returns the groups in the order of their shards.
    pub(crate) fn groups(&self) -> Vec<Group> {
        self.groups
            .iter()
            .map(|entry| Group {
                home: entry.home.clone(),
                replication: entry.replication,
                shards: entry.shards,
                replicas: entry.replicas,
                witnesses: entry.witnesses.clone(),
            })
            .collect()
    }

    pub(crate) fn members(&self) -> Members {
        self.listed().collect()
    }

    fn listed(&self) -> impl Iterator<Item = (NodeId, Member)> {
        self.members.iter().map(|entry| {
            let member = Member {
                addr: entry.addr.clone(),
                http: entry.http.clone(),
                region: entry.region.clone(),
                zone: entry.zone.clone(),
                ..Member::default()
            };
            (NodeId::new(entry.id), member)
        })
    }

    pub(crate) fn timing(&self) -> Timing {
        Timing {
            heartbeat: Duration::from_millis(self.timing.heartbeat_ms),
            election_min: Duration::from_millis(self.timing.election_min_ms),
            election_max: Duration::from_millis(self.timing.election_max_ms),
        }
    }

    /// Returns the addresses of `routes` by node number.
    pub(crate) fn routes(&self) -> BTreeMap<u64, String> {
        self.routes
            .iter()
            .filter_map(|(node, addr)| Some((node.parse().ok()?, addr.clone())))
            .collect()
    }
}
