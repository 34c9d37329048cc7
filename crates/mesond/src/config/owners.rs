//! `[pool.owner.NAME]`: weights and quotas of owners in a pool.

use std::collections::BTreeMap;

use meson_broker::OwnerTerms;
use meson_core::resources::{MilliCpus, Resources};
use meson_core::units::Bytes;
use serde::{Deserialize, Serialize};

/// Share and quota of an owner in this pool. Owners without an entry have weight 1 and no quota.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub(crate) struct OwnerEntry {
    /// Weight for fair sharing: an owner with weight 2 gets twice the share of an owner with weight 1 while
    /// both have waiting steps.
    #[serde(default = "one")]
    pub(crate) weight: u32,
    /// Quota: maximum number of processors that steps of this owner use at the same time.
    #[serde(default)]
    pub(crate) cpus: Option<f64>,
    /// Quota for memory, like `"400g"`.
    #[serde(default)]
    pub(crate) mem: Option<String>,
    /// Quota for GPUs.
    #[serde(default)]
    pub(crate) gpus: Option<u32>,
    /// Quota for ports.
    #[serde(default)]
    pub(crate) ports: Option<u32>,
    /// The highest priority of this owner's steps. Steps that state a higher one get this one.
    #[serde(default)]
    pub(crate) max_priority: Option<i32>,
}

fn one() -> u32 {
    1
}

/// Converts the owners of a pool for the broker. Returns the key and the problem of an invalid value.
pub(crate) fn terms(
    owners: &BTreeMap<String, OwnerEntry>,
) -> Result<BTreeMap<String, OwnerTerms>, (&'static str, String)> {
    owners
        .iter()
        .map(|(name, entry)| Ok((name.clone(), entry.terms(name)?)))
        .collect()
}

impl OwnerEntry {
    fn terms(&self, name: &str) -> Result<OwnerTerms, (&'static str, String)> {
        if self.weight == 0 {
            let problem = format!("the weight of {name:?} is 0; use at least 1");
            return Err(("pool.owner.weight", problem));
        }
        let cpus = match self.cpus {
            Some(cpus) if !(cpus.is_finite() && cpus >= 0.0) => {
                let problem = format!("{cpus} of {name:?} is not a number of processors");
                return Err(("pool.owner.cpus", problem));
            }
            // The match arm above has checked the range.
            cpus => cpus.map(|cpus| MilliCpus((cpus * 1000.0).round() as u64)),
        };
        let mem = self
            .mem
            .as_deref()
            .map(str::parse::<Bytes>)
            .transpose()
            .map_err(|error| ("pool.owner.mem", format!("of {name:?}: {error}")))?;
        let limited =
            cpus.is_some() || mem.is_some() || self.gpus.is_some() || self.ports.is_some();
        Ok(OwnerTerms {
            weight: self.weight,
            max_priority: self.max_priority,
            quota: limited.then(|| Resources {
                cpus: cpus.unwrap_or(MilliCpus(u64::MAX)),
                mem: mem.unwrap_or(Bytes(u64::MAX)),
                disk: Bytes(u64::MAX),
                gpus: self.gpus.unwrap_or(u32::MAX),
                ports: self.ports.unwrap_or(u32::MAX),
                stated: true,
            }),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(text: &str) -> Result<BTreeMap<String, OwnerTerms>, (&'static str, String)> {
        terms(&toml::from_str(text).unwrap())
    }

    #[test]
    fn quotas_without_a_value_are_unlimited() {
        let owners = read("[ml]\nweight = 2\n[etl]\ncpus = 1.5\nmem = \"4g\"").unwrap();
        assert_eq!(owners["ml"].weight, 2);
        assert_eq!(owners["ml"].quota, None);
        let quota = owners["etl"].quota.unwrap();
        assert_eq!((quota.cpus, quota.mem), (MilliCpus(1500), Bytes(4 << 30)));
        assert_eq!((quota.gpus, quota.ports), (u32::MAX, u32::MAX));
        let few = read("[etl]\nports = 8").unwrap()["etl"].quota.unwrap();
        assert_eq!((few.ports, few.gpus), (8, u32::MAX));
    }

    #[test]
    fn errors_name_the_key_and_the_owner() {
        for (text, key) in [
            ("[ml]\nweight = 0", "pool.owner.weight"),
            ("[ml]\ncpus = -1.0", "pool.owner.cpus"),
            ("[ml]\nmem = \"4\"", "pool.owner.mem"),
        ] {
            let (found, problem) = read(text).unwrap_err();
            assert_eq!(found, key);
            assert!(problem.contains("ml"), "{problem}");
        }
    }
}
