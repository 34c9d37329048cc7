//! The configuration file of a coordinator. An unknown key is an error.
//!
//! [`Config::read`] parses the file, fills in values that follow from others, and checks all values. Each
//! section has a module with its keys. `docs/reference/configuration.md` is generated from these types,
//! including their comments.
//!
//! Imports: the libraries whose settings these types contain, and `system`.

mod access;
mod backups;
mod cache;
mod cluster;
mod failover;
mod http;
mod isolation;
#[cfg(feature = "kubernetes")]
mod kubernetes;
mod masters;
mod mesos;
mod notify;
mod owners;
mod pool_keys;
mod pools;
mod prices;
mod problem;
#[cfg(test)]
mod reference;
mod retention;
mod runs;
mod shared;
mod sign_on;
mod slurm;
mod snapshots;
mod spark;
mod stores;
mod syntax;
#[cfg(test)]
mod tests;
mod traces;
mod users;
mod verification;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use meson_artifacts::Stores;
use meson_core::definition::Replication;
use meson_engine::{Group, Layout};
use serde::Deserialize;

use self::backups::Backups;
pub(crate) use self::cluster::Cluster;
pub(crate) use self::failover::Failover;
pub(crate) use self::http::{Http, Tls};
#[cfg(feature = "kubernetes")]
pub(crate) use self::kubernetes::KubernetesPool;
pub(crate) use self::masters::{CredentialFile, MasterTls};
pub(crate) use self::mesos::{Executor, MemoryMode, Pool};
pub(crate) use self::notify::{Address, NotifyTarget};
pub(crate) use self::owners::{OwnerEntry, terms};
pub(crate) use self::pool_keys::{Packing, worker_life_s};
pub(crate) use self::pools::AnyPool;
pub(crate) use self::problem::Problem;
pub(crate) use self::retention::Retention;
pub(crate) use self::runs::Runs;
use self::sign_on::SignOnProvider;
pub(crate) use self::slurm::SlurmPool;
pub(crate) use self::snapshots::Snapshots;
pub(crate) use self::stores::StoreSections;
pub(crate) use self::traces::{Collector, Traces};
pub(crate) use self::users::container_variables;
pub(crate) use self::verification::Verification;

/// Number of shards of a cluster without groups.
const SHARDS: u16 = 8;

/// Errors that need a change of the configuration, or of the files that it names.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ConfigError {
    #[error("cannot read the configuration {path}: {reason}")]
    Read {
        path: PathBuf,
        reason: std::io::Error,
    },
    #[error("invalid configuration {path}: {reason}")]
    Parse { path: PathBuf, reason: String },
    #[error("invalid configuration {path}: {key}: {problem}")]
    Value {
        path: PathBuf,
        key: &'static str,
        /// Cause and remedy.
        problem: String,
    },
    /// An option of the command line.
    #[error("{0}")]
    Argument(String),
    #[error("the cluster's secret {path} {problem}")]
    Secret { path: PathBuf, problem: String },
    #[error("the certificate in {folder} is {problem}")]
    Certificate { folder: PathBuf, problem: String },
    /// This machine lacks something that the pool needs.
    #[error("cannot use pool {pool:?} on this machine: {reason}")]
    Pool { pool: String, reason: String },
}

/// The whole file.
#[derive(Debug, Clone, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub(crate) struct Config {
    pub(crate) node: Node,
    pub(crate) http: Http,
    #[serde(default)]
    pub(crate) sign_on: BTreeMap<String, SignOnProvider>,
    pub(crate) cluster: Option<Cluster>,
    #[serde(default)]
    pub(crate) snapshots: Snapshots,
    #[serde(default)]
    pub(crate) retention: Retention,
    #[serde(default)]
    pub(crate) verification: Verification,
    #[serde(default)]
    pub(crate) backups: Backups,
    #[cfg_attr(test, schemars(with = "reference::Store"))]
    pub(crate) store: StoreSections,
    /// The reference has a section for each kind of pool.
    #[serde(rename = "pool")]
    #[cfg_attr(test, schemars(skip))]
    pub(crate) pools: Vec<AnyPool>,
    #[serde(default)]
    pub(crate) runs: Runs,
    #[serde(default)]
    pub(crate) failover: Failover,
    // `None`: `mesond dev` accepts all targets, and writes their notifications to its log.
    #[serde(default = "no_targets")]
    pub(crate) notify: Option<BTreeMap<String, NotifyTarget>>,
    #[serde(default)]
    pub(crate) traces: Traces,
    // Only `mesond dev` has this folder; see `meson_protocol::shell`.
    #[serde(skip)]
    pub(crate) shells: Option<String>,
    /// Only `mesond dev` has them.
    #[serde(skip)]
    pub(crate) local: Option<meson_api::LocalFolders>,
    // The processors and the MiB of memory that the agents of `mesond dev` share.
    #[serde(skip)]
    pub(crate) machine: Option<(usize, u64)>,
    // The address of `mesond dev --slurm` for its jobs. `http.tls` then applies only there.
    #[serde(skip)]
    pub(crate) for_jobs: Option<std::net::SocketAddr>,
}

fn no_targets() -> Option<BTreeMap<String, NotifyTarget>> {
    Some(BTreeMap::new())
}

/// This coordinator.
#[derive(Debug, Clone, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub(crate) struct Node {
    /// Node number, from 1, unique in the cluster. `mesond start --node` overrides it, so that all nodes can
    /// use the same file.
    #[serde(default)]
    #[cfg_attr(test, schemars(extend("default" = null)))]
    pub(crate) id: u64,
    /// Name of the cluster. A coordinator refuses to start with the data of another cluster.
    pub(crate) cluster: String,
    /// Region of the node. Default: from its `[[cluster.member]]`, or `"local"`.
    #[serde(default)]
    pub(crate) region: String,
    /// Zone of the node within its region. Default: from its `[[cluster.member]]`.
    #[serde(default)]
    pub(crate) zone: String,
    /// Folder for the data of the coordinator.
    pub(crate) data: PathBuf,
    /// Free space that new runs must leave on the disk with the data folder, in MiB. Default: 512, or a quarter of a
    /// smaller disk, plus room for a copy of the database.
    pub(crate) disk_reserve_mb: Option<u64>,
    /// File with the cluster's secret, which is the same on all coordinators and has at least 16 bytes. Without
    /// `[cluster]`, the coordinator creates it. Default: `secret` in the data folder.
    pub(crate) secret: Option<PathBuf>,
    /// Number of shards (Raft groups) of a new cluster. Not allowed together with `[[cluster.group]]`, which
    /// also adds shards later. Default: 8.
    pub(crate) shards: Option<u16>,
}

fn local() -> String {
    "local".to_owned()
}

/// Sets a value that is missing in the file.
fn set_if_empty(text: &mut String, other: impl FnOnce() -> String) {
    if text.is_empty() {
        *text = other();
    }
}

impl Config {
    /// Reads and checks a file. Its relative paths start at its folder, and `{node}` in a path is replaced by
    /// the node number. `node`: number of this node, if all nodes share the file.
    pub(crate) fn read(path: &Path, node: Option<u64>) -> Result<Self, ConfigError> {
        let text = std::fs::read_to_string(path).map_err(|reason| ConfigError::Read {
            path: path.to_owned(),
            reason,
        })?;
        let mut config = Self::parse(path, &text)?;
        let folder = path.parent().unwrap_or(Path::new("."));
        if let Some(node) = node {
            config.node.id = node;
        }
        config.complete(folder);
        config
            .check()
            .map_err(|(key, problem)| ConfigError::Value {
                path: path.to_owned(),
                key,
                problem,
            })?;
        Ok(config)
    }

    /// Checks only the keys and the types, so it needs no other file. Errors name `path`.
    pub(crate) fn parse(path: &Path, text: &str) -> Result<Self, ConfigError> {
        let invalid = |reason: String| ConfigError::Parse {
            path: path.to_owned(),
            reason,
        };
        toml::from_str(text).map_err(|error| invalid(syntax::describe(text, &error)))
    }

    /// Makes paths absolute, and fills in values from the `[[cluster.member]]` of this node.
    fn complete(&mut self, folder: &Path) {
        let number = self.node.id.to_string();
        let resolve = |path: &Path| {
            let text = path.to_string_lossy().replace("{node}", &number);
            folder.join(text)
        };
        self.node.data = resolve(&self.node.data);
        self.node.secret = self.node.secret.as_deref().map(resolve);
        self.store.resolve_paths(resolve);
        self.http.resolve_paths(resolve);
        for pool in &mut self.pools {
            match pool {
                AnyPool::Mesos(pool) => pool.resolve_paths(resolve),
                AnyPool::Slurm(pool) => pool.resolve_paths(folder),
                #[cfg(feature = "kubernetes")]
                AnyPool::Kubernetes(pool) => pool.resolve_paths(folder),
            }
        }
        for target in self.notify.iter_mut().flat_map(BTreeMap::values_mut) {
            target.resolve_paths(resolve);
        }
        for provider in self.sign_on.values_mut() {
            provider.resolve_paths(resolve);
        }
        self.traces.resolve_paths(resolve);
        if let Some(cluster) = &mut self.cluster {
            cluster.certificates = resolve(&cluster.certificates);
            if let Some(own) = cluster.own(self.node.id) {
                set_if_empty(&mut self.node.region, || own.region.clone());
                set_if_empty(&mut self.node.zone, || own.zone.clone());
                set_if_empty(&mut self.http.listen, || cluster::listen_at(&own.http));
                let quic = cluster::listen_at(&own.addr);
                set_if_empty(&mut cluster.listen, || quic);
            }
            // Executors can use any coordinator.
            if self.http.advertise.is_empty() {
                self.http.follows_members = true;
                let all = cluster.members.iter().map(|member| member.http.clone());
                self.http.advertise = all.filter(|url| !url.is_empty()).collect();
            }
        }
        set_if_empty(&mut self.node.region, local);
    }

    /// Returns the file with the secret. A node of a cluster does not create it, because all nodes need the same one.
    pub(crate) fn secret_file(&self) -> Result<PathBuf, ConfigError> {
        let path = self.node.secret.clone();
        let path = path.unwrap_or_else(|| self.node.data.join("secret"));
        if self.cluster.is_none() || path.exists() {
            return Ok(path);
        }
        Err(ConfigError::Secret {
            path,
            problem: "is missing: copy it from another node; for a new cluster, create it with `mesonctl certs \
                      init` and copy it to all nodes; `secret` in [node] sets its path"
                .to_owned(),
        })
    }

    fn check(&self) -> Result<(), Problem> {
        if self.node.id == 0 {
            return Err((
                "node.id",
                "the node number is missing: write it here, or start with --node NUMBER".to_owned(),
            ));
        }
        meson_certs::check_cluster(&self.node.cluster)
            .map_err(|error| ("node.cluster", error.to_string()))?;
        self.layout().map_err(|problem| ("node.shards", problem))?;
        self.snapshots.check()?;
        self.retention.read()?;
        self.verification.every()?;
        self.backups.every()?;
        self.runs.check()?;
        self.failover.check()?;
        self.traces.collector()?;
        for (name, target) in self.notify.iter().flatten() {
            target.address(name)?;
        }
        if let Some(cluster) = &self.cluster {
            cluster.check(self.node.id)?;
            self.check_own_region(cluster)?;
        }
        self.http.check(self.cluster.as_ref())?;
        self.http.check_access()?;
        self.providers()?;
        if self.pools.is_empty() {
            return Err(("pool", "it is missing: add a [[pool]] section".to_owned()));
        }
        for (index, pool) in self.pools.iter().enumerate() {
            pool.check()?;
            if self.pools[..index]
                .iter()
                .any(|other| other.name() == pool.name())
            {
                return Err((
                    "pool.name",
                    format!("there are two pools {:?}", pool.name()),
                ));
            }
        }
        let members = self
            .cluster
            .iter()
            .flat_map(|it| &it.members)
            .map(|it| it.region.as_str());
        let former = self.cluster.iter().flat_map(|it| &it.former_regions);
        let regions = members
            .chain(former.map(String::as_str))
            .chain(self.pools.iter().map(AnyPool::region))
            .chain([self.node.region.as_str()]);
        self.store
            .check(&regions.filter(|it| !it.is_empty()).collect())
    }

    pub(crate) fn open_stores(&self) -> Result<Stores, meson_artifacts::Error> {
        Stores::open(&self.store.default, &self.store.regional, &self.node.region)
    }

    /// Returns the groups of shards. `None`: the file has neither groups nor a number of shards.
    pub(crate) fn stated_groups(&self) -> Option<Vec<Group>> {
        let groups = self.cluster.as_ref().map(Cluster::groups);
        let single = |shards| vec![Group::new("", Replication::Global, shards)];
        groups
            .filter(|it| !it.is_empty())
            .or(self.node.shards.map(single))
    }

    /// Returns the layout of a new cluster.
    pub(crate) fn layout(&self) -> Result<Layout, String> {
        if self.node.shards.is_some() && self.cluster.iter().any(|it| !it.groups.is_empty()) {
            return Err(
                "[[cluster.group]] sets the number of shards already: remove this key".to_owned(),
            );
        }
        self.stated_groups()
            .map_or(Ok(Layout::single(SHARDS)), Layout::new)
            .map_err(|error| error.to_string())
    }

    /// Checks that the node's region is the same in `[node]` and in its `[[cluster.member]]`, which other
    /// nodes use.
    fn check_own_region(&self, cluster: &Cluster) -> Result<(), Problem> {
        let Some(own) = cluster.own(self.node.id) else {
            return Ok(());
        };
        if own.region != self.node.region {
            return Err((
                "node.region",
                format!(
                    "{:?} differs from the region in [[cluster.member]] {}: {:?}",
                    self.node.region, own.id, own.region
                ),
            ));
        }
        Ok(())
    }
}
