//! `[[pool]]`: its `kind` decides which other keys it has.

use serde::de::{DeserializeOwned, Error};
use serde::{Deserialize, Deserializer};

use super::Pool;
#[cfg(feature = "kubernetes")]
use super::kubernetes::KubernetesPool;
use super::prices::PoolPrices;
use super::slurm::SlurmPool;

#[derive(Debug, Clone)]
pub(crate) enum AnyPool {
    /// `kind = "mesos"`, the default.
    Mesos(Pool),
    Slurm(SlurmPool),
    #[cfg(feature = "kubernetes")]
    Kubernetes(KubernetesPool),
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

    /// Returns whether it names a kubeconfig that this machine does not have.
    pub(crate) fn lacks_kubeconfig(&self) -> bool {
        match self {
            Self::Mesos(_) | Self::Slurm(_) => false,
            #[cfg(feature = "kubernetes")]
            Self::Kubernetes(pool) => pool.kubeconfig.as_ref().is_some_and(|it| !it.exists()),
        }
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
