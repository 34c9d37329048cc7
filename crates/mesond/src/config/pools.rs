//! `[[pool]]`: its `kind` decides which other keys it has.

use std::collections::BTreeMap;
use std::path::PathBuf;

use meson_protocol::serving::Address;
use serde::de::{DeserializeOwned, Error};
use serde::{Deserialize, Deserializer};

#[cfg(feature = "kubernetes")]
use super::kubernetes::KubernetesPool;
use super::prices::PoolPrices;
use super::slurm::SlurmPool;
use super::{Config, Pool};

#[derive(Debug, Clone)]
pub(crate) enum AnyPool {
    /// `kind = "mesos"`, the default.
    Mesos(Pool),
    Slurm(SlurmPool),
    #[cfg(feature = "kubernetes")]
    Kubernetes(KubernetesPool),
}

impl Config {
    pub(crate) fn pool_addresses(&self) -> BTreeMap<String, Address> {
        let all = self.pools.iter();
        all.map(|it| (it.name().to_owned(), it.address())).collect()
    }

    /// Returns the spools that this node shares with other members, by pool.
    pub(crate) fn spools(&self) -> BTreeMap<String, PathBuf> {
        let is_shared =
            |it: &&AnyPool| self.cluster.is_some() && self.is_served(it, &self.node.region);
        let spool = |pool: &AnyPool| match pool {
            AnyPool::Slurm(it) => Some((it.name.clone(), it.spool.clone())),
            _ => None,
        };
        self.pools
            .iter()
            .filter(is_shared)
            .filter_map(spool)
            .collect()
    }

    /// Returns whether a coordinator in this region can run the broker of a pool.
    pub(crate) fn is_served(&self, pool: &AnyPool, region: &str) -> bool {
        let members = self.cluster.iter().flat_map(|it| &it.members);
        pool.address()
            .is_served(pool.region(), region, members.map(|it| it.region.as_str()))
    }
}

impl AnyPool {
    pub(crate) fn name(&self) -> &str {
        match self {
            Self::Mesos(pool) => &pool.name,
            Self::Slurm(pool) => &pool.name,
            #[cfg(feature = "kubernetes")]
            Self::Kubernetes(pool) => &pool.name,
        }
    }

    pub(crate) fn region(&self) -> &str {
        match self {
            Self::Mesos(pool) => &pool.region,
            Self::Slurm(pool) => &pool.region,
            #[cfg(feature = "kubernetes")]
            Self::Kubernetes(pool) => &pool.region,
        }
    }

    fn address(&self) -> Address {
        let file = match self {
            Self::Mesos(_) => return Address::Stated,
            Self::Slurm(pool) => &pool.slurm_conf,
            #[cfg(feature = "kubernetes")]
            Self::Kubernetes(pool) => &pool.kubeconfig,
        };
        file.as_ref()
            .map_or(Address::OfMachine, |_| Address::InFile)
    }

    pub(crate) fn prices(&self) -> Option<PoolPrices> {
        match self {
            Self::Mesos(pool) => pool.prices,
            Self::Slurm(pool) => pool.prices,
            #[cfg(feature = "kubernetes")]
            Self::Kubernetes(pool) => pool.prices,
        }
    }

    /// Returns the key and the problem of an invalid value.
    pub(super) fn check(&self) -> Result<(), (&'static str, String)> {
        self.prices().map(PoolPrices::checked).transpose()?;
        match self {
            Self::Mesos(pool) => pool.check(),
            Self::Slurm(pool) => pool.check(),
            #[cfg(feature = "kubernetes")]
            Self::Kubernetes(pool) => pool.check(),
        }
    }
}

impl<'de> Deserialize<'de> for AnyPool {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let mut table = toml::Table::deserialize(deserializer)?;
        let kind = table.remove("kind");
        match kind.as_ref().map(toml::Value::as_str) {
            None | Some(Some("mesos")) => parse(table).map(Self::Mesos),
            Some(Some("slurm")) => parse(table).map(Self::Slurm),
            #[cfg(feature = "kubernetes")]
            Some(Some("kubernetes")) => parse(table).map(Self::Kubernetes),
            #[cfg(not(feature = "kubernetes"))]
            Some(Some("kubernetes")) => Err(D::Error::custom(
                "pool.kind: this mesond was built without Kubernetes; build it with the default features",
            )),
            _ => Err(D::Error::custom(
                "pool.kind: use \"mesos\", \"slurm\" or \"kubernetes\"",
            )),
        }
    }
}

/// Parses the keys of one kind of pool. An error names the pool, because a file may have several.
fn parse<T: DeserializeOwned, E: Error>(table: toml::Table) -> Result<T, E> {
    let name = match table.get("name") {
        Some(toml::Value::String(name)) => name.clone(),
        _ => "default".to_owned(),
    };
    table.try_into().map_err(|error: toml::de::Error| {
        // A parsed table has no line numbers, so the message needs the path of the key.
        let (message, whole) = (error.message(), error.to_string());
        let key = whole[message.len().min(whole.len())..].trim();
        let key = if key.is_empty() {
            String::new()
        } else {
            format!(" {key}")
        };
        E::custom(format!("pool {name:?}: {message}{key}"))
    })
}
